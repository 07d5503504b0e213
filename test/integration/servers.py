"""Servers under test: started on loopback on free ports, ended by their process id."""
import collections
import contextlib
import functools
import os
import random
import re
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
SERVER = os.environ.get("ANNEAL_SERVER", os.path.join(ROOT, os.environ.get("BUILD", "build"), "anneal-server"))
# The detector of lock orders gives up beyond 64 locks at once, which one MGET may hold; shards are locked in the order of indexes.
os.environ.setdefault("TSAN_OPTIONS", "detect_deadlocks=0:suppressions=" + os.path.join(ROOT, "test/unit/nng-races.supp"))
os.environ.setdefault("LSAN_OPTIONS", "print_suppressions=0:suppressions=" + os.path.join(ROOT, "test/unit/nng-leaks.supp"))
# Nodes use none of the developer's AWS settings, and ask no metadata service for a role.
for _name in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[_name]
os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull)
CLOCK = os.path.join(os.path.dirname(SERVER), "test", "integration", "clock.so")
LOST_WRITES = 2  # the exit code of a node whose writes no peer has confirmed
PEERS_UNSEEN = {"--join", "--logfile"}  # with these options, a node may not print that it has met the others
NO_DISK = ("--appendonly", "no", "--save", "")  # a node that runs from memory alone
LOCAL = ("--local-keys", "match *")  # each node runs all commands itself, as it does in a partition
KEYED = ("--cluster-key-file", os.path.join(ROOT, "test/integration/cluster.key"))  # a cluster needs a key if its clients must log in
LIFETIME_S = "600"  # whatever happens to the test


def ports_of_servers():
    """Not those that the system gives outgoing connections: one of them may take it before the server does."""
    with open("/proc/sys/net/ipv4/ip_local_port_range") as f:
        first = int(f.read().split()[0])
    return range(20000, first) if first > 25000 else range(20000, 65536)


def share_of_worker(ports):
    """`pytest -n` runs tests in several processes, gw0, gw1 and so on. Each has ports of its own."""
    worker, workers = os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:], os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")
    return ports[int(worker)::int(workers)]


def with_room_above(ports):
    """0.5.0 takes the port 1000 higher for the broadcast port of an address without `@port`. So every other thousand is left out."""
    return [port for port in ports if port // 1000 % 2 == 0 and port + 1000 in ports]


PORTS = share_of_worker(with_room_above(ports_of_servers()))
PORT_DICE = random.SystemRandom()  # ports are no input of a test, and two runs at once need different ones
given = collections.deque(maxlen=len(PORTS) * 3 // 4)  # the oldest are used again, or a long run would search for ever


def is_free(port):
    with socket.socket() as s:
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            return False
    return port not in given


def free_port():
    """One that was not given lately."""
    port = next(port for port in iter(lambda: PORT_DICE.choice(PORTS), None) if is_free(port) and is_free(port + 1000))
    given.append(port)
    return port


PATIENCE = 10 if os.environ.get("SAN") else 3  # other work on the machine makes everything slower, and sanitizers do so too


def until(what, seconds=20):
    """Waits for what() to be true, and fails if it does not become so. It should take far less than so many seconds."""
    deadline = time.monotonic() + seconds * PATIENCE
    while time.monotonic() < deadline:
        if what():
            return
        time.sleep(0.02)
    assert what()


def freeze(pid):
    """SIGSTOP, and waits until it has reached all threads. Until then one of them may still confirm a write."""
    def state(thread):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{thread}/stat") as f:
            return f.read().rpartition(")")[2].split()[0]

    os.kill(pid, signal.SIGSTOP)
    until(lambda: all(state(thread) in ("T", "t", None) for thread in os.listdir(f"/proc/{pid}/task")))


def digest(client):
    return client.execute_command("ANNEAL", "DIGEST")


def calls(client, command):
    return client.info("commandstats").get(f"cmdstat_{command}", {"calls": 0})["calls"]


def keys_in_memory(client):
    return int(client.info("memory")["keys_in_memory"])


def connected(clients):
    """All nodes hear all others; clients: one of each."""
    until(lambda: all(c.info("replication")["peers_up"] == len(clients) - 1 for c in clients))


def agree(clients, seconds=30):
    until(lambda: len({digest(c) for c in clients}) == 1, seconds)


@contextlib.contextmanager
def all_keys_local(*clients):
    """For a test that cuts nodes off, and does not wait until each side has its own sequencer."""
    for client in clients:
        client.config_set("local-keys", "match *")
    try:
        yield
    finally:
        for client in clients:
            client.config_set("local-keys", "")


def with_hosts(folder):
    """Put this in front of a command. Names are then looked up in the file `hosts` of the folder, and nowhere else. Change that file in place."""
    for name, text in ("nsswitch.conf", "hosts: files\n"), ("host.conf", "multi on\n"):
        if not os.path.exists(os.path.join(folder, name)):
            with open(os.path.join(folder, name), "w") as f:
                f.write(text)
    script = 'for f in hosts nsswitch.conf host.conf; do mount --bind "$0/$f" "/etc/$f" || exit 1; done; exec "$@"'
    return ["unshare", "-rm", "sh", "-c", script, str(folder)]


@functools.cache
def hosts_are_private():
    """False if this machine does not allow with_hosts."""
    with tempfile.TemporaryDirectory() as folder, open(os.path.join(folder, "hosts"), "w"):
        return bool(shutil.which("unshare")) and subprocess.run(with_hosts(folder) + ["true"], capture_output=True, timeout=60).returncode == 0


# Current releases, which differential_newer.py installs
NEWER = {name: os.path.abspath(f"{os.path.dirname(__file__)}/../../build/conda/{name}/bin/{name}-server") for name in ("redis", "valkey")}
# The servers that tests can compare with. versions.py says how they differ.
REDIS_PROGRAMS = {"7.0": "redis-server", "7.4": f"{ROOT}/build/conda/redis-7.4/bin/redis-server", "8": NEWER["redis"],
                  "valkey": NEWER["valkey"], "6.2": f"{ROOT}/build/conda/redis-6.2/bin/redis-server"}
REDIS_VERSION = os.environ.get("BESIDE", "7.0")


class Server:
    """A process that listens for RESP clients."""

    def __init__(self, command, port, directory):
        self.port = port
        self.dir = directory
        self.password = command[command.index("--requirepass") + 1] if "--requirepass" in command else None
        self.log = open(os.path.join(directory, "log"), "ab")
        self.process = subprocess.Popen(["timeout", "-k", "5", LIFETIME_S] + command, stdout=self.log, stderr=self.log)
        self._wait()

    def _wait(self):
        deadline = time.monotonic() + 20 * PATIENCE
        while time.monotonic() < deadline:
            if self.process.poll() is not None:
                raise RuntimeError("server ended: " + self.output()[-2000:])
            try:
                socket.create_connection(("127.0.0.1", self.port), 1).close()
                return
            except OSError:
                time.sleep(0.02)
        raise RuntimeError("server does not listen: " + self.output()[-2000:])

    def has_loaded(self):
        """What it had; it answers LOADING before."""
        with socket.create_connection(("127.0.0.1", self.port), 20 * PATIENCE) as s:
            if self.password:
                s.sendall(f'AUTH "{self.password}"\r\n'.encode())
                s.recv(1000)
            s.sendall(b"PING\r\n")
            return not s.recv(100).startswith(b"-LOADING")

    def output(self):
        with open(os.path.join(self.dir, "log"), errors="replace") as f:
            return f.read()

    def pid(self):
        """Of the server itself: the child of `timeout`."""
        with open(f"/proc/{self.process.pid}/task/{self.process.pid}/children") as f:
            return int(f.read().split()[0])

    killed = False

    def kill(self):
        self.killed = True
        os.kill(self.pid(), signal.SIGKILL)
        self.process.wait(20 * PATIENCE)

    def kill_group(self):
        """Also the workers that it has forked. `timeout` leads their process group."""
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait(20 * PATIENCE)
        self.log.close()

    def signal_if_running(self, number):
        """The server may end by itself a moment before `timeout` does."""
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, IndexError):
            os.kill(self.pid(), number)

    def stop(self):
        """Ends it as an operator would; its exit code."""
        if self.process.poll() is None:
            self.signal_if_running(signal.SIGTERM)
        code = self.process.wait(20 * PATIENCE)
        self.log.close()
        return code

    def discard(self):
        """Ends it, and lets it wait for no peer; its exit code."""
        if self.process.poll() is None:
            self.signal_if_running(signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(1)
            self.signal_if_running(signal.SIGINT)
        code = self.process.wait(20 * PATIENCE)
        self.log.close()
        return code


class Cluster:
    """Nodes of anneal that know each other; `with` ends them and removes their directories."""

    def __init__(self, nodes, *options, redis=False, clocks=None, memcached=False, own=None, awaits_peers=True, binary=SERVER):
        """clocks: by how many seconds those of some nodes are ahead, by node. memcached: each node has a memcached-port.
        own: options that only some nodes get, by node. redis: True, or the program that runs in place of redis-server.
        awaits_peers: False if the nodes do not meet, or if the test must begin before they do."""
        self.dir = tempfile.mkdtemp(prefix="anneal-test-")
        self.clocks, self.passed_s = set(), 0
        for i, seconds in (clocks or {}).items():
            self.set_clock(i, seconds)
        self.ports = [free_port() for _ in range(nodes)]
        self.gossip = [free_port() for _ in range(nodes)]
        self.memcached = [free_port() for _ in range(nodes)] if memcached else []
        self.options, self.own, self.binary = list(options), own or {}, binary
        self.nodes = [None] * nodes
        for i in range(nodes):
            self.start(i)
        if awaits_peers:
            self.await_peers()
        self.redis = None
        if redis:
            port = free_port()
            directory = os.path.join(self.dir, "redis")
            os.mkdir(directory)
            program = REDIS_PROGRAMS[REDIS_VERSION] if redis is True else redis
            self.redis = Server([program, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no",
                                 "--dir", directory], port, directory)

    def await_peers(self):
        """Until each node has met all others and has a sequencer, so that a test may stop one or cut it off."""
        def peers_met(node):
            return len(set(re.findall(r"member (\w{16}) .*is up", node.output())))

        def follows(node):
            return re.findall(r"the sequencer is (node|this)", node.output())[-1:] == ["node"]

        options = self.options + [word for own in self.own.values() for word in own]
        if not PEERS_UNSEEN.intersection(options):
            until(lambda: all(peers_met(node) >= len(self.nodes) - 1 for node in self.nodes))
            groups = {name for option, name in zip(options, options[1:]) if option == "--group" or name == "only"}  # `voter only` is in none
            ordering = [node for node in self.nodes if SERVER in node.process.args]
            until(lambda: sum(map(follows, ordering)) >= len(ordering) - max(1, len(groups)))

    def set_clock(self, i, seconds):
        """Of a node that runs, if it was started with a clock that may be wrong; else from its next start on."""
        self.clocks.add(i)
        fd = os.open(self.clock_of(i), os.O_WRONLY | os.O_CREAT, 0o600)
        os.write(fd, struct.pack("q", int(seconds * 1000)))
        os.close(fd)

    def pass_time(self, clients, seconds):
        """Puts all clocks forward, and waits until the nodes of these clients go by them. All nodes must be in `clocks`, with 0."""
        self.passed_s += seconds
        then = int(time.time()) + self.passed_s
        for i in range(len(self.nodes)):
            self.set_clock(i, self.passed_s)
        until(lambda: all(c.time()[0] >= then for c in clients))

    def clock_of(self, i):
        return os.path.join(self.dir, f"clock{i}")

    def start(self, i, *options, loaded=True, binary=None):
        """loaded: comes back once it has what it had."""
        binary = binary or self.binary
        directory = os.path.join(self.dir, f"n{i}")
        os.makedirs(directory, exist_ok=True)
        join = ",".join(f"127.0.0.1:{p}" for p in self.gossip)
        command = [binary, "--port", str(self.ports[i]), "--gossip-port", str(self.gossip[i]), "--dir", directory,
                   "--enable-debug-command", "local", "--join-patience-ms", "0"]
        command += [] if "--join" in self.options else ["--join", join]  # a second one would replace it, with a warning
        command += ["--new-cluster-ms", "0", *self.options, *self.own.get(i, []), *options]
        if self.memcached:
            command += ["--memcached-port", str(self.memcached[i])]
        if i in self.clocks:  # address sanitizers want to be loaded first, and need not be
            sanitizer = "ASAN_OPTIONS=" + os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
            command = ["env", sanitizer, f"LD_PRELOAD={CLOCK} {os.environ.get('LD_PRELOAD', '')}", "WRONG_CLOCK=" + self.clock_of(i)] + command
        self.nodes[i] = Server(command, self.ports[i], directory)
        if loaded:
            until(self.nodes[i].has_loaded, 180)
        return self.nodes[i]

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        killed = [n for n in self.nodes if n and n.killed]
        codes = [n.discard() for n in self.nodes if n not in killed]
        codes = [code for code in codes if code != LOST_WRITES]  # a test may end with peers that are killed, cut off, or behind
        if self.redis:
            self.redis.stop()
        if kind or any(codes):
            for i, node in enumerate(self.nodes):
                print(f"--- log of node {i}\n{node.output()[-4000:]}")
        shutil.rmtree(self.dir)
        assert all(code == 0 for code in codes), f"exit codes {codes}"
