"""Types the commands of one page, as its reader would, and compares what they print: reader.py PAGE FOLDER.

It runs as the first process of namespaces of its own (ALONE). So a page uses the very ports that it shows, it reaches no other
machine, and all that it has started ends with this process."""
import fcntl
import os
import pathlib
import pty
import re
import select
import socket
import struct
import subprocess
import sys
import time

import pages

ALONE = ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--fork", "--kill-child"]
SERVER = pathlib.Path(os.environ.get("ANNEAL_SERVER", pages.ROOT / os.environ.get("BUILD", "build") / "anneal-server")).resolve()
PORTS_OF_RUN = 7001, 7002, 7003
NOT_RUN = re.compile(r"Could not connect|LOADING ")
# The recipes wrap redis-cli in a function: cli USER ADDRESS COMMAND.
NAME_OF_COMMAND = re.compile(r"(?:redis-cli(?: +(?:-[phan] +\S+|-\S+))*|(?<!-)\bcli \w+ \S+) +(\w+)")
SIOCSIFFLAGS, IFF_UP = 0x8914, 1


def switch_loopback_on():
    with socket.socket() as s:
        fcntl.ioctl(s, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


def ask(port, *words):
    return subprocess.run(["redis-cli", "-p", str(port), *words], capture_output=True, text=True, timeout=60).stdout


class Reader:
    def __init__(self, folder, patience_s):
        self.folder, self.patience_s = folder, patience_s
        self.cluster = ()
        self.writes = set()
        (folder / "home").mkdir()
        (folder / "home/build").symlink_to(SERVER.parent)
        (folder / "home/net").symlink_to(pages.ROOT / "net")
        (folder / "shell").write_text(f"cd '{folder}/home'\n")
        self.env = {name: value for name, value in os.environ.items()
                    if not name.startswith(("AWS_", "ANNEAL_", "REDISCLI_")) and not name.lower().endswith("_proxy")}
        self.env.update(PATH=f"{SERVER.parent}:{os.environ['PATH']}", HOME=str(folder / "home"), AWS_EC2_METADATA_DISABLED="true")

    def until(self, what):
        deadline = time.monotonic() + self.patience_s
        while not (done := what()) and time.monotonic() < deadline:
            time.sleep(0.02)
        return done

    def shell(self, command, out):
        """Variables, functions, the umask and the directory last from one command to the next."""
        state = f"'{self.folder}/shell'"
        dump = r'export -p; declare -f; umask -p; printf "cd %q\n" "$PWD"'
        keep = "" if command.endswith("&") else f"status=$?; ({dump}) >{state}; exit $status"
        return subprocess.Popen(["bash", "-c", f". {state}; set -a\n{command}\n{keep}"], env=self.env, stdin=subprocess.DEVNULL,
                                stdout=out, stderr=out)

    def start(self, command):
        with open(self.folder / "log", "ab") as log:
            self.shell(command, log).wait()

    def type(self, command):
        """Exit code and output. The output goes to a terminal, since redis-cli prints other replies into a pipe."""
        ours, theirs = pty.openpty()
        process, output = self.shell(command, theirs), b""
        while True:
            ended = process.poll() is not None
            if select.select([ours], [], [], 0 if ended else 0.005)[0]:
                output += os.read(ours, 65536)
            elif ended:
                break
        os.close(ours)
        os.close(theirs)
        return process.returncode, output.decode(errors="replace").replace("\r", "")

    def start_cluster(self):
        """The nodes of `make run`."""
        self.cluster = PORTS_OF_RUN
        join = ",".join(f"127.0.0.1:{port + 10000}" for port in self.cluster)
        for port in self.cluster:
            (self.folder / f"run/{port}").mkdir(parents=True)
            self.start(f"anneal-server --port {port} --http-port {port + 1000} --rest-port {port + 2000} --join {join} "
                       f"--dir '{self.folder}/run/{port}' "
                       f"--enable-debug-command local --appendonly yes --object-store 'file://{self.folder}/run/store' &")
        ready = {"peers_up:2", "loading:0", "format_level:3"}
        if not self.until(lambda: all(ready <= set(ask(port, "INFO").split()) for port in self.cluster)):
            sys.exit("the nodes of `make run` did not start")

    def agree(self):
        """A person types more slowly than the nodes of `make run` replicate."""
        heard = [port for port in self.cluster if "gossip_paused:0" in ask(port, "INFO")]
        return len({ask(port, "ANNEAL", "DIGEST") for port in heard}) <= 1

    def may_repeat(self, command):
        """A write runs once, or a counter would reach any number that the page shows."""
        names = NAME_OF_COMMAND.findall(command)
        if not names:
            return True
        if not self.writes:
            self.writes = names_of_writes(self)
        return not self.writes & {name.lower() for name in names}

    def follow(self, step):
        """What is wrong, or None."""
        if step.command.endswith("&"):
            return self.start(step.command)
        if not self.until(self.agree):
            return "the nodes do not agree before this command"
        repeats, deadline = self.may_repeat(step.command), time.monotonic() + self.patience_s
        pause_s = 0.05
        while True:
            code, output = self.type(step.command)
            if pages.matches(step.shown, output) and (step.shown or code == 0):
                return None
            if time.monotonic() > deadline or not (repeats or NOT_RUN.search(output)):
                return "\n".join(["the page shows:", *step.shown, f"but the command ends with {code}, and prints:", output])
            time.sleep(pause_s)
            pause_s = min(1.5 * pause_s, 0.5)

    def read(self, page):
        blocks = pages.split(page.read_text())[1]
        typed = "\n".join(step.command for block in blocks if block.runs for step in pages.steps(block))
        if re.search(r"\b[78]00[123]\b", typed) and not re.search(r"--port[ =]700[123]\b", typed):
            self.start_cluster()
        for block in blocks:
            if "file" in block.marks:
                path = pathlib.Path(self.type("pwd")[1].strip(), block.marks["file"].lstrip("/"))
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text("\n".join(block.lines) + "\n")
            for step in pages.steps(block) if block.runs else ():
                if wrong := self.follow(step):
                    sys.exit(f"{page}:{step.line}: $ {step.command}\n{wrong}")


def names_of_writes(reader):
    """From a node on a port that no page uses."""
    port = 29999
    (reader.folder / "lister").mkdir()
    node = subprocess.Popen([SERVER, "--port", str(port), "--dir", reader.folder / "lister"], env=reader.env, stderr=subprocess.DEVNULL)
    reader.until(lambda: "PONG" in ask(port, "PING"))
    names = set(ask(port, "COMMAND", "LIST", "FILTERBY", "ACLCAT", "write").split())
    node.kill()
    node.wait()
    assert "incr" in names, names
    return names | {"eval", "evalsha", "fcall"}


if __name__ == "__main__":
    if os.getpid() != 1:
        sys.exit("run this behind: " + " ".join(ALONE))
    switch_loopback_on()
    Reader(pathlib.Path(sys.argv[2]).resolve(), float(os.environ.get("PATIENCE_S", 60))).read(pathlib.Path(sys.argv[1]))
