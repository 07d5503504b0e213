"""Leaves under test.

    with members(1) as cluster, Wire(cluster.ports[0]) as wire, Leaf([wire.port], "--leaf-stale-ms", "60000") as leaf:
        leaf.client.get("k")
        wire.cut()
        leaf.await_state("offline")
"""
import contextlib
import queue
import shutil
import socket
import tempfile
import threading
import time

import redis

from servers import PATIENCE, SERVER, Cluster, Server, free_port, until
from slow_links import spawn


def connect(port, **options):
    return redis.Redis(host="127.0.0.1", port=port, socket_timeout=20 * PATIENCE, **options)


def members(count=1, *options, **more):
    """A small Cluster, with a client of each node in `clients`."""
    cluster = Cluster(count, "--shards", "8", "--threads", "1", *options, **more)
    cluster.clients = [connect(port) for port in cluster.ports]
    return cluster


class Leaf(Server):
    """upstreams: ports or addresses. user, password: for the upstream. prefix: words in front of the command.
    Unless the options have upstream-timeout-ms, it is so long that a busy machine ends no connection."""

    def __init__(self, upstreams, *options, user=None, password=None, online=True, memcached=False, prefix=(), binary=SERVER):
        port, directory = free_port(), tempfile.mkdtemp(prefix="anneal-test-")
        addresses = ",".join(one if isinstance(one, str) else f"127.0.0.1:{one}" for one in upstreams)
        self.memcached = free_port() if memcached else None
        usual = {"--threads": 1, "--enable-debug-command": "local", "--upstream-timeout-ms": 20000, "--upstream-user": user,
                 "--memcached-port": self.memcached, "--upstream-password-file": password and f"{directory}/password"}
        if password:
            with open(f"{directory}/password", "w") as f:
                print(password, file=f)
        words = [word for name, value in usual.items() if value and name not in options for word in (name, value)]
        command = [str(word) for word in (*prefix, binary, "--port", port, "--upstream", addresses, *words, *options)]
        super().__init__(command, port, directory)
        self.client = connect(port, password=options[options.index("--requirepass") + 1] if "--requirepass" in options else None)
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            if online:
                self.await_state("online")
            on_failure.pop_all()

    def info(self):
        return self.client.info("leaf")

    def await_state(self, state):
        until(lambda: self.info()["upstream_state"] == state)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        code = self.stop()
        if kind or code:
            print(f"--- log of the leaf\n{self.output()[-4000:]}")
        shutil.rmtree(self.dir)
        assert self.killed or code == 0, f"exit code {code}"


class Wire:
    """A TCP proxy on `port` in front of the port `target`. delay_s and bytes_per_second hold for each direction. All three may change.
    `up` and `down` count the bytes to the target and from it. Its queue has no limit."""

    def __init__(self, target, delay_s=0, bytes_per_second=float("inf")):
        self.target, self.delay_s, self.bytes_per_second = target, delay_s, bytes_per_second
        self.port, self.up, self.down = free_port(), 0, 0
        self.door = socket.create_server(("127.0.0.1", self.port))
        self.sockets, self.lock = [], threading.Lock()
        self.flows = {"up": threading.Event(), "down": threading.Event()}
        self.heal()
        spawn(self._accept)

    def cut(self):
        """Closes all connections, and each new one."""
        with self.lock:
            self.is_cut = True
            while self.sockets:
                self._end(self.sockets.pop())

    def stall(self, *directions):
        """Keeps bytes back, "up" or "down" or in both directions. The connections stay."""
        for direction in directions or self.flows:
            self.flows[direction].clear()

    def heal(self):
        self.is_cut = False
        for flow in self.flows.values():
            flow.set()

    @staticmethod
    def _end(end):
        with contextlib.suppress(OSError), end:
            end.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                self._join(self.door.accept()[0], socket.socket())

    def _join(self, near, far):
        with self.lock:
            if self.is_cut or far.connect_ex(("127.0.0.1", self.target)):
                near.close()
                far.close()
                return
            self.sockets += near, far
            for end in near, far:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for source, sink, direction in (near, far, "up"), (far, near, "down"):
            chunks = queue.SimpleQueue()
            spawn(self._read, source, chunks)
            spawn(self._write, sink, chunks, direction)

    def _read(self, source, chunks):
        free_at = 0
        with contextlib.suppress(OSError):
            while data := source.recv(int(min(1 << 18, self.bytes_per_second / 500 + 1))):
                free_at = max(free_at, time.monotonic()) + len(data) / self.bytes_per_second
                chunks.put((free_at + self.delay_s, data))
        chunks.put(None)

    def _write(self, sink, chunks, direction):
        with contextlib.suppress(OSError):
            for due, data in iter(chunks.get, None):
                time.sleep(max(0, due - time.monotonic()))
                self.flows[direction].wait()
                setattr(self, direction, getattr(self, direction) + len(data))
                sink.sendall(data)
        self.flows[direction].wait()
        self._end(sink)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._end(self.door)
        self.cut()
        self.heal()


@contextlib.contextmanager
def wired(*options, member=(), **more):
    """Yields the client of a single member, a leaf with these options, and the Wire between them. member: that node's options."""
    with members(1, *member) as cluster, Wire(cluster.ports[0]) as wire, Leaf([wire.port], *options, **more) as leaf:
        yield cluster.clients[0], leaf, wire
