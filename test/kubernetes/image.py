"""Unpacks an OCI archive, and runs programs in it as a container runtime does."""
import contextlib
import json
import pathlib
import shlex
import subprocess
import tarfile

from control import BOUNDED, end, run
from network import GATEWAY


class Image:
    def __init__(self, archive, folder):
        self.archive, self.root, self.unpacked_bytes = archive, folder / "root", 0
        self.root.mkdir()
        run("tar", "-xf", archive, "-C", folder)

        def blob(descriptor):
            return folder / "blobs" / descriptor["digest"].replace(":", "/")

        manifest = json.loads(blob(json.loads((folder / "index.json").read_text())["manifests"][0]).read_text())
        self.config = json.loads(blob(manifest["config"]).read_text())["config"]
        for layer in manifest["layers"]:
            run("tar", "--numeric-owner", "-xf", blob(layer), "-C", self.root)
            with tarfile.open(blob(layer)) as files:
                self.unpacked_bytes += sum(file.size for file in files)
        self.resolver = folder / "resolv.conf"
        self.resolver.write_text(f"nameserver {GATEWAY}\nsearch cluster.local\n")

    def _mount(self, source, path, mode):
        target = self.root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if pathlib.Path(source).is_dir():
            target.mkdir(exist_ok=True)
        else:
            target.touch()
        return ["mount", "--bind", "-o", mode, str(source), str(target)]

    @contextlib.contextmanager
    def container(self, enter, log, command=None, arguments=(), env=(), mounts=(), user=None):
        """Yields the process. Its root is read-only, and it gains no privileges. mounts: (source, path, "ro" or "rw")."""
        mounts = [(self.root, "/", "ro"), ("/proc", "/proc", "rw"), ("/dev/null", "/dev/null", "rw"),
                  ("/dev/urandom", "/dev/urandom", "rw"), (self.resolver, "/etc/resolv.conf", "ro"), *mounts]
        env = {**dict(entry.split("=", 1) for entry in self.config["Env"]), **dict(env), "AWS_EC2_METADATA_DISABLED": "true"}
        uid, gid = (user or self.config["User"]).split(":")
        start = ["exec", "setpriv", "--no-new-privs", "env", "-i", *(f"{name}={value}" for name, value in env.items()),
                 "unshare", f"--root={self.root}", "--wd=" + self.config["WorkingDir"], f"--setuid={uid}", f"--setgid={gid}",
                 *(command or self.config["Entrypoint"]), *arguments]
        script = " && ".join(shlex.join(words) for words in [*(self._mount(*mount) for mount in mounts), start])
        with open(log, "a") as out:
            process = subprocess.Popen([*BOUNDED, *enter, "unshare", "--mount", "sh", "-c", script],
                                       stdin=subprocess.DEVNULL, stdout=out, stderr=out)
        try:
            yield process
        finally:
            end(process)
