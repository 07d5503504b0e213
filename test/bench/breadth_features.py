"""The rows of make bench-breadth that need more than one client's commands: listeners, connections, expiry, eviction and idleness."""
import contextlib
import functools
import time
from collections.abc import Callable

from breadth_rows import KEYS
from breadth_systems import Resp, System, batches, one, three
from peaks import until

Turn = Callable[[System, int], float]  # gets the turn's number, and returns the CPU time of one operation
Start = Callable[[contextlib.ExitStack, str], System]


def time_of(system: System, template: str, count: int) -> float:
    requests = batches(Resp, template, count)
    return system.timed(lambda: system.client.send(requests)) / count


def listening(listeners: int, hello: str, template: str, count: int) -> Turn:
    """Times a command while other connections, which have sent `hello`, get messages."""
    def turn(system: System, _: int) -> float:
        with contextlib.ExitStack() as stack:
            for request in batches(Resp, hello, listeners, 1):
                listener = stack.enter_context(system.connect())
                listener.socket.sendall(request)
                if not hello.startswith("BLPOP"):
                    listener.socket.recv(1 << 16)
            return time_of(system, template, count)
    return turn


def tracking(system: System, _: int) -> float:
    reads, writes = batches(Resp, "GET k:{i}", 4000), batches(Resp, "SET k:{i} {V}", 4000)
    with system.connect() as reader:
        reader.run("HELLO 3 ; CLIENT TRACKING ON")
        return (system.timed(lambda: reader.send(reads)) + system.timed(lambda: system.client.send(writes))) / 4000


def connecting(template: str) -> Turn:
    def connect(system: System) -> None:
        for request in batches(Resp, template, 300, 1):
            with system.connect() as client:
                client.send([request])

    def turn(system: System, _: int) -> float:
        system.client.run("ACL SETUSER app on >secret ~* +@all")
        return system.timed(lambda: connect(system)) / 300
    return turn


def expiring(system: System, _: int) -> float:
    system.client.send(batches(Resp, "SET t:{i} {V}", KEYS, 1000))
    system.client.send(batches(Resp, "PEXPIRE t:{i} 1000", KEYS, 1000))
    before = system.cpu_us()
    time.sleep(1)
    until("all keys have expired", lambda: b":0\r\n" in system.client.run("DBSIZE"))
    if len(system.nodes) > 1:
        time.sleep(5)  # anneal holds expired keys until its peers have confirmed them
    return (system.quiet_cpu_us() - before) / KEYS


def evicting(policy: str, template: str, filling: int, count: int) -> tuple[Start, Turn]:
    def turn(system: System, number: int) -> float:
        system.client.send(batches(Resp, template, 0 if number else filling, 200))
        return time_of(system, template, count)
    return with_options("--maxmemory", "32mb", "--maxmemory-policy", policy), turn


def idle(template: str, connections: int) -> Turn:
    def turn(system: System, number: int) -> float:
        system.client.send(batches(Resp, template, 0 if number else KEYS, 1000))
        with contextlib.ExitStack() as stack:
            for _ in range(connections):
                stack.enter_context(system.connect()).run("PING")
            return system.timed(functools.partial(time.sleep, 1))
    return turn


def with_options(*options: str) -> Start:
    return lambda stack, name: one(stack, name, *options)


FEATURES: list[tuple[str, Start, Turn]] = [
    ("PUBLISH to 1 subscriber", one, listening(1, "SUBSCRIBE news", "PUBLISH news {V}", 4000)),
    ("PUBLISH to 200 subscribers", one, listening(200, "SUBSCRIBE news", "PUBLISH news {V}", 320)),
    ("PUBLISH of 1 kB to 200 subscribers", one, listening(200, "SUBSCRIBE news", "PUBLISH news {KB}", 64)),
    ("PUBLISH beside 500 patterns", one, listening(500, "PSUBSCRIBE user:{i}:*", "PUBLISH user:7:x {V}", 1600)),
    ("RPUSH that wakes one of 500 BLPOPs", one, listening(500, "BLPOP jobs 0", "RPUSH jobs {V}", 496)),
    ("SET beside 500 BLPOPs", one, listening(500, "BLPOP jobs:{i} 0", "SET k:{s} {V}", 8000)),
    ("SET with keyspace events", with_options("--notify-keyspace-events", "KEA"), listening(1, "PSUBSCRIBE *", "SET k:{s} {V}", 4000)),
    ("SET with broadcast tracking", one, listening(10, "HELLO 3 ; CLIENT TRACKING ON BCAST PREFIX k:", "SET k:{s} {V}", 4000)),
    ("SET beside MONITOR", one, listening(1, "MONITOR", "SET k:{s} {V}", 4000)),
    ("tracked GET, and SET that invalidates", one, tracking),
    ("connect, AUTH, close", one, connecting("AUTH app secret")),
    ("connect, HELLO, SETINFO, SELECT, GET, close", one,
     connecting("HELLO 3 AUTH app secret ; CLIENT SETINFO LIB-NAME x ; SELECT 1 ; GET k")),
    ("SET with a write-ahead log", with_options("--appendonly", "yes"), listening(0, "", "SET k:{k} {V}", 16000)),
    ("expiry of 100,000 keys at once, for each", one, expiring),
    ("expiry on three nodes, for each key", three, expiring),
    ("SET that evicts, allkeys-lru", *evicting("allkeys-lru", "SET t:{u} {V}{V}{V}{V}", 150000, 16000)),
    ("SET that evicts, allkeys-lfu", *evicting("allkeys-lfu", "SET t:{u} {V}{V}{V}{V}", 150000, 16000)),
    ("SET that evicts, volatile-ttl", *evicting("volatile-ttl", "SET t:{u} {V}{V}{V}{V} EX 9{s}0", 150000, 16000)),
    ("HSET that evicts", *evicting("allkeys-lru", "HSET t:{u} [5:f{j} {V}]", 100000, 8000)),
    ("an idle second, empty", one, idle("", 0)),
    ("an idle second, keys with a TTL and 500 clients", one, idle("SET k:{i} {V} EX 9000", 500)),
    ("an idle second, three nodes", three, idle("SET k:{i} {V} EX 9000", 0)),
]
