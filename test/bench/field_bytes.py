"""Bytes for a field of a hash and for its expiry, by MEMORY USAGE and by the growth of the process."""
import os
import socket
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import redis

import loads
import servers
from footprint import SETTLE_S

FIELDS = int(os.environ.get("FIELDS", 500_000))
PEERS = os.environ.get("PEERS", "redis,valkey").replace(",", " ").split()
EACH, BATCH, TTL_S = 10, 50, 3600  # fields in a command, commands in a pipeline
WAYS = {
    "no expiry": ["HSET"],
    "HSETEX": ["HSETEX"],
    "HEXPIRE": ["HSET", "HEXPIRE"],
    "HSETEX 5 times": ["HSETEX"] * 5,
    "HEXPIRE 5 times": ["HSET"] + ["HEXPIRE"] * 5,
    "HSETEX, HEXPIRE": ["HSETEX", "HEXPIRE"],
}
PLACES = "writer", "peer", "restarted"
STARTING = threading.Lock()  # two servers that start at once could choose one port
Bytes = tuple[float, float]  # for a field: by MEMORY USAGE, and resident


def start(name: str, **more: object) -> servers.Server:
    """The backlog of Redis and Valkey would count as resident."""
    with STARTING:
        return servers.Server(name, options=() if name == "anneal" else ("--repl-backlog-size", "16kb"), **more)


def key_of(number: int) -> str:
    return f"key:{number:012}"


def shape_of(command: str, first: int) -> str:
    """The command for ten fields, with a placeholder for the key."""
    names = [f"f{n:09}" for n in range(first, first + EACH)]
    pairs = [word for name in names for word in (name, "v" * 10)]
    rest = {"HSET": pairs, "HSETEX": ["EX", TTL_S, "FIELDS", EACH, *pairs], "HEXPIRE": [TTL_S, "FIELDS", EACH, *names]}
    return loads.resp(command, key_of(0), *rest[command]).replace(key_of(0), "%s")


def write_all(server: servers.Server, command: str, size: int) -> None:
    shapes = [shape_of(command, first) for first in range(0, size, EACH)]
    answers = {"HSET": b":%d\r\n" % EACH, "HSETEX": b":1\r\n", "HEXPIRE": b"*%d\r\n" % EACH + b":1\r\n" * EACH}[command] * BATCH
    with loads.connect(server) as client:
        client.settimeout(60)
        for first in range(0, FIELDS // EACH, BATCH):
            client.sendall("".join(shapes[n % len(shapes)] % key_of(n // len(shapes)) for n in range(first, first + BATCH)).encode())
            if loads.receive(client, len(answers)) != answers:
                raise RuntimeError(f"{server.name} refuses {command}")
            await_peer(client)


def await_peer(client: socket.socket) -> None:
    """Keeps the buffers for replication small, which would count as resident."""
    answer = loads.ask(client, "WAIT", 1, 50000)
    if answer != b":1\r\n":
        raise RuntimeError(f"the peer does not follow: {answer!r}")


def bytes_of(server: servers.Server, empty: int, size: int) -> Bytes:
    keys = FIELDS // size
    with redis.Redis("127.0.0.1", server.port, socket_timeout=60) as client:
        if client.dbsize() != keys:
            raise RuntimeError(f"{server.name} lacks keys")
        usages = [client.memory_usage(key_of(n), samples=0) for n in range(0, keys, max(1, keys // 200))]
    return sum(usages) / len(usages) / size, (server.rss() - empty) / FIELDS


def measure(name: str, size: int, commands: list[str]) -> Iterator[Bytes]:
    """Yields the bytes at each of PLACES."""
    with tempfile.TemporaryDirectory(prefix="anneal-bench-") as folder:
        with start(name, folder=folder) as writer, start(name, join=[writer.port], cpus=servers.CLIENT_CPU) as peer:
            time.sleep(SETTLE_S)
            empty = writer.rss(), peer.rss()
            for command in commands:
                write_all(writer, command, size)
            time.sleep(2 * SETTLE_S)
            yield bytes_of(writer, empty[0], size)
            yield bytes_of(peer, empty[1], size)
            with redis.Redis("127.0.0.1", writer.port, socket_timeout=60) as client:
                client.save()
        with start(name, folder=folder, patience_s=60) as restarted:
            time.sleep(SETTLE_S)
            yield bytes_of(restarted, empty[0], size)


def report(name: str, size: int) -> None:
    with ThreadPoolExecutor(len(WAYS)) as pool:
        plain, *timed = pool.map(list, [measure(name, size, commands) for commands in WAYS.values()])
    added = [[(usage - base[0], resident - base[1]) for (usage, resident), base in zip(row, plain)] for row in timed]
    for way, row in zip(WAYS, [plain, *added]):
        sign = "" if row is plain else "+"
        cells = [f"{place} {usage:{sign}3.0f} / {resident:{sign}3.0f}" for place, (usage, resident) in zip(PLACES, row)]
        print(f"{name:7}{size:6} fields  {way:16}", *cells, sep="  ", flush=True)


def main() -> None:
    print("bytes for a field, and what its expiry adds: MEMORY USAGE / resident")
    for name in filter(servers.find, ["anneal", *PEERS]):
        with servers.Server(name) as server, loads.connect(server) as client:
            has_expiries = b"unknown command" not in loads.ask(client, "HSETEX")
        print(servers.version(name) + ("" if has_expiries else ", and has no HSETEX"), flush=True)
        for size in (10, 10_000) if has_expiries else ():
            report(name, size)


if __name__ == "__main__":
    main()
