"""The servers compared: one table says how each starts; processes, memory and CPU by pid."""
import contextlib
import os
import random
import shutil
import socket
import subprocess
import tempfile
import time

SERVER_CPU, CLIENT_CPU = "0", "1"
ANNEAL = os.environ.get("ANNEAL_SERVER", "build/anneal-server")
# Nodes use none of the developer's AWS settings, and ask no metadata service for a role.
for _name in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[_name]
os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)
# nng spins while it closes a socket. With valgrind's usual scheduler, it starves the thread that it waits for.
CALLGRIND = ["valgrind", "--tool=callgrind", "--fair-sched=yes"]
AUTHORITY = tempfile.TemporaryDirectory(prefix="anneal-bench-")
NO_DISK = ["--save", "", "--appendonly", "no"]  # for anneal and Redis alike; a benchmark's own options come later
REDIS = ["--bind", "127.0.0.1", *NO_DISK, "--repl-diskless-sync-delay", "0"]


def redis_like(binary):
    def command(port, folder, join):
        replica = ["--replicaof", "127.0.0.1 %d" % join[0]] if join else []
        return [binary, "--port", str(port), "--dir", folder] + REDIS + replica
    return command


def redis_sealed(binary):
    """Clients use plain TCP, and replicas TLS."""
    def command(port, folder, join):
        authority = os.path.join(AUTHORITY.name, "both.pem")
        if not os.path.exists(authority):
            subprocess.run(["openssl", "req", "-x509", "-subj", "/CN=bench", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                            "-keyout", authority, "-out", authority], capture_output=True, check=True)
        files = [word for name in ("key", "cert", "ca-cert") for word in (f"--tls-{name}-file", authority)]
        return redis_like(binary)(port, folder, [p + 1 for p in join]) + files + ["--tls-port", str(port + 1), "--tls-replication", "yes"]
    return command


def anneal(binary):
    def command(port, folder, join):
        peers = ["--join", ",".join("127.0.0.1:%d" % (p + 1) for p in join), "--join-patience-ms", "0"] if join else []
        return [binary, "--port", str(port), "--bind", "127.0.0.1", "--threads", "1",
                "--dir", folder, "--gossip-port", str(port + 1), "--new-cluster-ms", "0"] + NO_DISK + peers
    return command


def anneal_memcached(binary):
    return lambda port, folder, join: anneal(binary)(port, folder, join) + ["--port", "0", "--memcached-port", str(port)]


def anneal_leaf(binary):
    return lambda port, folder, join: [binary, "--port", str(port), "--threads", "1", "--upstream", "127.0.0.1:%d" % join[0]]


def memcached(binary):
    def command(port, folder, join):
        user = ["-u", "root"] if os.getuid() == 0 else []
        return [binary, "-l", "127.0.0.1", "-p", str(port), "-U", "0", "-t", "1", "-m", "2048"] + user
    return command


# name: binaries (the first that exists is taken), command line, protocol; a name is a peer of PEERS=
TABLE = {
    "anneal": ([ANNEAL], anneal, "resp"),
    "anneal-beside": ([os.environ.get("BESIDE") or ANNEAL], anneal, "resp"),
    "redis": (["build/conda/redis/bin/redis-server", "redis-server"], redis_like, "resp"),
    "redis-again": (["build/conda/redis/bin/redis-server", "redis-server"], redis_like, "resp"),
    "redis-tls": (["build/conda/redis/bin/redis-server", "redis-server"], redis_sealed, "resp"),
    "redis-debian": (["redis-server"], redis_like, "resp"),
    "valkey": (["build/conda/valkey/bin/valkey-server", "valkey-server", "build/valkey/usr/bin/valkey-server"], redis_like, "resp"),
    "anneal-memcached": ([ANNEAL], anneal_memcached, "memcache"),
    "anneal-beside-memcached": ([os.environ.get("BESIDE") or ANNEAL], anneal_memcached, "memcache"),
    "anneal-leaf": ([ANNEAL], anneal_leaf, "resp"),
    "anneal-beside-leaf": ([os.environ.get("BESIDE") or ANNEAL], anneal_leaf, "resp"),
    "memcached": (["memcached"], memcached, "memcache"),
}


def find(name):
    return next((path for path in map(shutil.which, TABLE[name][0]) if path), None)


def version(name):
    text = subprocess.run([find(name), "--version"], capture_output=True, text=True).stdout
    return "%s is %s" % (name, text.split(" sha=")[0].strip())


def free_port():
    """Gossip listens on the next port, and 1000 above that: these are free as well.

    They are below the ports that the kernel gives to connections, which could take one before the server listens."""
    while True:
        with socket.socket() as a, socket.socket() as b, socket.socket() as c:
            try:
                a.bind(("127.0.0.1", random.SystemRandom().randrange(2000, 5000, 2)))
                b.bind(("127.0.0.1", a.getsockname()[1] + 1))
                c.bind(("127.0.0.1", a.getsockname()[1] + 1001))
                return a.getsockname()[1]
            except (OSError, OverflowError):
                continue


def usage(folder):
    """The bytes and the number of its files. A server may delete files meanwhile."""
    sizes = []
    for path, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                sizes.append(os.path.getsize(os.path.join(path, name)))
    return sum(sizes), len(sizes)


class Server:
    def __init__(self, name, join=(), options=(), folder=None, patience_s=10, cpus=SERVER_CPU, port=None):
        """In a folder that is removed with it, unless it is given one."""
        _, make, self.protocol = TABLE[name]
        self.name, self.port, self.process = name, port or free_port(), None
        self.kept = folder is not None
        self.folder = folder or tempfile.mkdtemp(prefix="anneal-bench-")
        command = ["setpriv", "--pdeathsig", "TERM", "taskset", "-c", cpus] + self.wrapper()
        command += make(find(name))(self.port, self.folder, join) + list(options)
        began = time.monotonic()
        try:
            with tempfile.TemporaryFile() as self.log:
                self.process = subprocess.Popen(command, stdout=self.log, stderr=self.log)
                self.await_answer(began + patience_s)
        except BaseException:
            self.stop()
            raise
        self.start_ms = (time.monotonic() - began) * 1e3

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def wrapper(self):
        """The command that the server runs under."""
        return []

    def probe(self):
        """What is asked until it answers, and how the answer begins."""
        return (b"get x\r\n", b"END") if self.protocol == "memcache" else (b"PING\r\n", b"+")

    def await_answer(self, until):
        question, answer = self.probe()
        while time.monotonic() < until:
            try:
                with socket.create_connection(("127.0.0.1", self.port), 1) as s:
                    s.sendall(question)
                    if s.recv(64).startswith(answer):
                        return
            except OSError:
                pass
            if self.process.poll() is not None:
                break
            time.sleep(0.001)
        self.log.seek(0)
        raise RuntimeError("%s does not answer (exit code %s): %r" % (self.name, self.process.poll(), self.log.read()[-1000:]))

    def cpu_us(self):
        """User and system time so far, by the clock that clock_getcpuclockid gives for the process."""
        return time.clock_gettime(~self.process.pid << 3 | 2) * 1e6

    def rss(self):
        with open("/proc/%d/statm" % self.process.pid) as f:
            return int(f.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def peak_rss(self):
        with open("/proc/%d/status" % self.process.pid) as f:
            return next(int(line.split()[1]) << 10 for line in f if line.startswith("VmHWM:"))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        if self.process is not None and self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(5)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
        if not self.kept:
            shutil.rmtree(self.folder, ignore_errors=True)


def in_metered_turns(groups, turns, add_cpu, rest_s=0):
    """Yields groups of servers in turn. add_cpu(group, us) gets the CPU time from the start of a turn to that of the group's next one,
    so that work which a server puts off counts too. The order is fixed, so that all turns leave equal time for it; the last one leaves rest_s."""
    metered = [(group, []) for group in groups]
    for group, readings in metered * turns:
        readings.append(sum(server.cpu_us() for server in group))
        yield group
    time.sleep(rest_s)
    for group, readings in metered:
        readings.append(sum(server.cpu_us() for server in group))
        for before, after in zip(readings, readings[1:]):
            add_cpu(group, after - before)
