"""Bare Debian systems, made by debootstrap from the mirror that this machine uses, and kept in build/bare.

A test gets a copy. Each command runs in mount and process namespaces of its own, so its mounts and processes end with it."""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
KEPT = ROOT / "build/bare"
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive",
               "AWS_EC2_METADATA_DISABLED": "true", **{name: value for name, value in os.environ.items() if name.endswith("_proxy")}}
UNSHARE = ["unshare", "--mount", "--pid", "--fork", "--kill-child"]


def deb():
    """The package that make deb has built."""
    version = re.search(r'ANNEAL_VERSION "(.+)"', (ROOT / "core/version.h").read_text())[1]
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    return ROOT / f"build/anneal_{version}_{architecture}.deb"


def bootstrapped(suite):
    """The folder of a minimal system without lists of packages."""
    if not (KEPT / suite).exists():
        mirror = subprocess.check_output(["sh", "-c", ". net/package/deps/apt.sh && debian_mirror"], cwd=ROOT, text=True).strip()
        assert mirror, "apt knows no Debian mirror: run apt-get update"
        fresh = KEPT / f"{suite}.new"
        shutil.rmtree(fresh, ignore_errors=True)
        fresh.mkdir(parents=True)
        subprocess.run([*UNSHARE, "debootstrap", "--variant=minbase", suite, fresh, mirror], check=True, timeout=1200)
        for path in [*fresh.glob("var/cache/apt/archives/*.deb"), *fresh.glob("var/lib/apt/lists/*_*")]:
            path.unlink()
        fresh.rename(KEPT / suite)
    return KEPT / suite


class System:
    def __init__(self, root):
        self.root = root

    def command(self, script, alone=False):
        """alone: in a network of its own, which has only loopback."""
        enter = 'ip link set lo up && ' * alone + 'mount -t proc proc "$0/proc" && exec chroot "$0" bash -ec "$1"'
        return [*UNSHARE, *["--net"] * alone, "sh", "-c", enter, str(self.root), script]

    def run(self, script, alone=False):
        """What the script has printed. It must succeed."""
        done = subprocess.run(self.command(script, alone), env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=1200)
        assert done.returncode == 0, f"{script}\n{done.stdout}"
        return done.stdout

    @contextlib.contextmanager
    def started(self, script):
        """The process of a script, which is killed with all its children in the end, or after half an hour."""
        with subprocess.Popen(self.command(f"timeout 1800 {script}"), env=ENVIRONMENT, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    def clone(self):
        """Copies the working tree to /src, without what git ignores."""
        names = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
        for name in filter(lambda name: name and os.path.lexists(ROOT / name), names.split("\0")):
            (self.root / "src" / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, self.root / "src" / name, follow_symlinks=False)

    def add_compiler(self):
        """Puts GCC 16 where make would install it, since the system has no micromamba."""
        subprocess.run(["sh", "net/package/deps/gcc.sh", KEPT / "gcc"], cwd=ROOT, check=True)
        shutil.copytree(KEPT / "gcc", self.root / "src/build/gcc", symlinks=True)

    def packages(self):
        """The megabytes of each installed package, as apt counts them."""
        rows = [line.split() for line in self.run("dpkg-query -W -f '${db:Status-Status} ${Package} ${Installed-Size}\n'").splitlines()]
        return {row[1]: int(row[2]) * 1024 / 1e6 for row in rows if row[0] == "installed"}

    def enabled_services(self):
        return {path.name for pattern in ("etc/systemd/system/*.wants/*", "etc/rc?.d/S*") for path in self.root.glob(pattern)}


@contextlib.contextmanager
def system(suite):
    base = bootstrapped(suite)
    with tempfile.TemporaryDirectory(dir=KEPT) as folder:
        subprocess.run(["cp", "-a", base, f"{folder}/root"], check=True)
        yield System(pathlib.Path(folder, "root"))


def cpu_seconds(pid):
    """Of a running process and all its descendants, ended or not."""
    try:
        ticks = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:15]
        children = pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK") + sum(map(cpu_seconds, children))
