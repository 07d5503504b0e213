"""The servers of make bench-breadth, and its client for RESP, memcached's protocol and HTTP."""
import contextlib
import json
import re
import socket
import time
from collections.abc import Callable, Iterable, Sequence

import loads
import servers
from breadth_rows import expand
from peaks import CPUS, PATIENCE_S, until

DEPTH = 16
TOKEN = "bench:" + "5" * 64


class Refused(Exception):
    pass


class Resp:
    """A batch ends with a request whose reply is known, so that the client parses nothing."""
    ask, end, depth = loads.resp("ECHO", "the-end").encode(), b"the-end\r\n", DEPTH

    @staticmethod
    def encode(commands: list[list[str]]) -> str:
        return "".join(loads.resp(*words) for words in commands)

    @classmethod
    def is_whole(cls, replies: bytearray) -> bool:
        return replies.endswith(cls.end)


class Memcache(Resp):
    ask, end = b"mn\r\n", b"MN\r\n"

    @staticmethod
    def encode(commands: list[list[str]]) -> str:
        return "".join(" ".join(words) + "\r\n" for words in commands)


class Http(Resp):
    ask, depth = b"", 1

    @staticmethod
    def encode(commands: list[list[str]]) -> str:
        path, body = ("/", json.dumps(commands[0])) if len(commands) == 1 else ("/pipeline", json.dumps(commands))
        return f"POST {path} HTTP/1.1\r\nHost: bench\r\nAuthorization: Bearer {TOKEN}\r\nContent-Length: {len(body)}\r\n\r\n{body}"

    @classmethod
    def is_whole(cls, replies: bytearray) -> bool:
        length = re.search(rb"Content-Length: *(\d+).*?\r\n\r\n", replies[:1000], re.S)
        return length is not None and len(replies) >= length.end() + int(length[1])


class SingleResp(Resp):
    """As many round trips as over HTTP."""
    depth = 1


def batches(protocol: type[Resp], template: str, count: int, depth: int = DEPTH) -> list[bytes]:
    depth = min(depth, protocol.depth) if protocol.depth == 1 else depth
    return ["".join(protocol.encode(expand(template, i)) for i in range(first, min(count, first + depth))).encode()
            for first in range(0, count if template else 0, depth)]


class Client:
    def __init__(self, port: int, protocol: type[Resp]) -> None:
        self.socket, self.protocol = socket.create_connection(("127.0.0.1", port), PATIENCE_S), protocol
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def exchange(self, requests: bytes) -> bytearray:
        self.socket.sendall(requests + self.protocol.ask)
        replies = bytearray()
        while not self.protocol.is_whole(replies):
            part = self.socket.recv(1 << 20)
            if not part:
                raise ConnectionError(f"closed after {bytes(replies[-200:])!r}")
            replies += part
        return replies

    def run(self, template: str) -> bytearray:
        return self.exchange(batches(self.protocol, template, 1)[0])

    def send(self, requests: Iterable[bytes]) -> None:
        for batch in requests:
            if error := re.search(rb'(?:^|\r\n)(-[A-Z]{3,} .*|\w*ERROR.*|\[?{"error".*)', self.exchange(batch)[:2000]):
                raise Refused(error[1].decode(errors="replace").strip())

    def close(self) -> None:
        self.socket.close()


class System:
    """Servers whose CPU time counts together. `loader` stores the data, and `client` sends what is timed."""

    def __init__(self, stack: contextlib.ExitStack, nodes: list[servers.Server], port: int, protocol: type[Resp] = Resp) -> None:
        self.nodes, self.port, self.protocol = nodes, port, protocol
        self.client = stack.enter_context(self.connect())
        self.loader = stack.enter_context(contextlib.closing(Client(nodes[0].port, Memcache if protocol is Memcache else Resp)))

    def connect(self) -> contextlib.closing[Client]:
        return contextlib.closing(Client(self.port, self.protocol))

    def cpu_us(self) -> float:
        return sum(node.cpu_us() for node in self.nodes)

    def quiet_cpu_us(self) -> float:
        """Waits until the servers are idle, so that the work which they put off counts."""
        now = self.cpu_us()
        for _ in range(500):
            before = now
            time.sleep(0.012 * len(self.nodes))
            now = self.cpu_us()
            if now - before < 250 * len(self.nodes) ** 2:
                break
        return now

    def timed(self, work: Callable[[], object]) -> float:
        before = self.quiet_cpu_us()
        work()
        return self.quiet_cpu_us() - before


def start(stack: contextlib.ExitStack, name: str, options: Sequence[str] = (), join: Sequence[int] = ()) -> servers.Server:
    node = stack.enter_context(servers.Server(name, join, options, cpus=CPUS))
    stack.callback(node.kill)
    return node


def is_anneal(name: str) -> bool:
    return name.startswith("anneal")


def one(stack: contextlib.ExitStack, name: str, *options: str) -> System:
    node = start(stack, name, options)
    return System(stack, [node], node.port)


def three(stack: contextlib.ExitStack, name: str, served_by: int = 0) -> System:
    """Three peers, of which the first is the sequencer, or a primary with two replicas."""
    first = start(stack, name)
    nodes = [first, start(stack, name, join=[first.port]), start(stack, name, join=[first.port])]
    system = System(stack, nodes, nodes[served_by if is_anneal(name) else 0].port)
    until("two peers confirm a write", lambda: b":2\r\n$" in system.client.run("SET x 1 ; DEL x ; WAIT 2 100"))
    return system


def ordered(stack: contextlib.ExitStack, name: str) -> System:
    system = three(stack, name, served_by=1)
    system.client.run("LPOP none")  # waits for the sequencer
    return system


def leaf(stack: contextlib.ExitStack, name: str) -> System:
    """The leaf and its member count together. Redis is alone."""
    if not is_anneal(name):
        return one(stack, name)
    member = start(stack, name)
    nodes = [member, start(stack, f"{name}-leaf", join=[member.port])]
    system = System(stack, nodes, nodes[1].port)
    until("the leaf has its member", lambda: system.client.run("DEL x").startswith(b":"))
    return system


def http(stack: contextlib.ExitStack, name: str) -> System:
    """Redis has no HTTP, so it gets the same round trips in RESP."""
    port = servers.free_port()
    node = start(stack, name, ["--rest-port", str(port), "--user", TOKEN.replace(":", " on >") + " ~* &* +@all"] * is_anneal(name))
    return System(stack, [node], port, Http) if is_anneal(name) else System(stack, [node], node.port, SingleResp)


def memcached(stack: contextlib.ExitStack, name: str) -> System:
    node = start(stack, f"{name}-memcached" if is_anneal(name) else "memcached")
    return System(stack, [node], node.port, Memcache)
