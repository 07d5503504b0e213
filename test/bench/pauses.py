"""How long commands and background work hold up clients of other keys: on a node and its peer, beside Redis and its replica.

Two numbers for each server, in milliseconds. `wait` is the longest that a read took, of a client that asks every millisecond.
`busy` is the most CPU time that a client thread used in one turn, or that any thread used while it had a shard locked
(holds.c). Only `wait` depends on other work on the machine."""
import argparse
import collections
import contextlib
import multiprocessing
import os
import re
import resource
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from multiprocessing.sharedctypes import Synchronized
from typing import Any

import redis

import servers

BATCH = 500
# Where a hold must have ended to count. Locks count unless they are known not to be those of shards.
COUNTED = {"turn": r"run@server_epoll\.c", "lock": r"(?!gossip_|gather@|log_changed@|batches_resume@|continue_image@|\S*@journal\.c)"}
Steps = Iterator[str]  # a scene yields the name of each step when it is over; "" for one that is not measured


def probe(port: int, longest: "Synchronized[float]") -> None:
    """One key is in the shard of the large ones, and the others go through all shards."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as s:
        for i in range(1 << 60):
            began = time.monotonic()
            s.sendall(b"MGET {big}probe probe:%d\r\n" % (i % 1000))
            if not s.recv(4096):
                return
            longest.value = max(longest.value, (time.monotonic() - began) * 1e3)
            time.sleep(0.001)


class Watched:
    """A server with a client that measures."""

    def __init__(self, name: str, stack: contextlib.ExitStack, join: list[int], options: list[str]) -> None:
        self.holds = stack.enter_context(tempfile.NamedTemporaryFile("r"))
        os.environ.update(HOLDS=self.holds.name, LD_PRELOAD=os.path.abspath(ARGS.library))
        self.server = stack.enter_context(servers.Server(name, join, options, cpus=f"0-{(os.cpu_count() or 1) - 1}", patience_s=120))
        del os.environ["LD_PRELOAD"]
        self.client = redis.Redis("127.0.0.1", self.server.port, socket_timeout=300)
        self.longest = multiprocessing.Value("d", 0.0)
        prober = multiprocessing.Process(target=probe, args=(self.server.port, self.longest), daemon=True)
        prober.start()
        stack.callback(prober.kill)

    def places(self, offsets: list[str]) -> str:
        found = subprocess.run(["addr2line", "-fips", "-e", servers.ANNEAL, *offsets], capture_output=True, text=True, check=True).stdout
        return " ".join(line.replace("(inlined by)", "").split(":")[0].strip().replace(" at ", "@") for line in found.splitlines())

    def take(self) -> tuple[float, float, list[str]]:
        """Since the last call: wait, busy, and where the longest holds ended."""
        holds: dict[tuple[str, ...], float] = collections.defaultdict(float)
        for kind, us, *callers in map(str.split, self.holds.readlines()):
            holds[(kind, *callers)] = max(holds[(kind, *callers)], int(us) / 1e3)
        wait, self.longest.value = self.longest.value, 0.0
        if self.server.name != "anneal":
            return wait, max((ms for where, ms in holds.items() if where[0] == "turn"), default=0.0), []
        longest = sorted(holds.items(), key=lambda one: -one[1])[:12]
        named = [(ms, where[0], self.places(list(where[1:]))) for where, ms in longest]
        counted = [ms for ms, kind, names in named if re.match(COUNTED[kind], names)]
        places = [f"{ms:8.1f} {kind} {re.sub('@[^ ]*', '', names)[:150]}" for ms, kind, names in named[:5] if ms >= 5]
        return wait, max(counted, default=0.0), places


class Pair:
    def __init__(self, name: str, stack: contextlib.ExitStack, options: list[str]) -> None:
        self.name, self.stack, self.options = name, stack, options
        self.remark = ""
        self.nodes = [Watched(name, stack, [], options)]
        self.client = self.nodes[0].client
        self.link = stack.enter_context(socket.create_connection(("127.0.0.1", self.nodes[0].server.port)))

    def add_peer(self) -> None:
        self.nodes.append(Watched(self.name, self.stack, [self.nodes[0].server.port], self.options))
        self.settle()

    def partition(self, begins: bool) -> None:
        """Cuts the peer off, which then also takes a write."""
        peer = self.nodes[1].client
        if self.name == "anneal":
            peer.execute_command("DEBUG", "GOSSIP", "PAUSE" if begins else "RESUME")
        else:
            peer.execute_command("REPLICAOF", *(("NO", "ONE") if begins else ("127.0.0.1", self.nodes[0].server.port)))
        if begins:
            peer.incr("{big}partitions")

    def call(self, line: str) -> Any:
        return self.client.execute_command(*line.split())

    def repeat(self, line: str, count: int) -> None:
        """Sends the line for each number, which stands for #."""
        for first in range(0, count, BATCH):
            lines = "".join(line.replace("#", str(i)) + "\r\n" for i in range(first, min(count, first + BATCH)))
            self.link.sendall(lines.encode() + b"ECHO done\r\n")
            got = b""
            while not got.endswith(b"done\r\n"):
                got += self.link.recv(1 << 16)

    def until(self, is_done: Callable[[redis.Redis], bool]) -> None:
        for node in self.nodes:
            deadline = time.monotonic() + 600
            while time.monotonic() < deadline:
                with contextlib.suppress(redis.BusyLoadingError):
                    if is_done(node.client):
                        break
                time.sleep(0.1)
            else:
                raise TimeoutError(self.name)

    def save(self) -> None:
        self.call("BGSAVE")
        self.until(lambda c: not c.info("persistence")["rdb_bgsave_in_progress"])

    def settle(self) -> None:
        """Waits until the peer has all writes, and both have done what follows from them."""
        mark = str(time.monotonic()).encode()
        self.client.set("{big}mark", mark)
        self.until(lambda c: c.get("{big}mark") == mark)
        if self.name == "anneal":
            self.until(lambda c: c.execute_command("ANNEAL", "DIGEST") == self.call("ANNEAL DIGEST"))
        for _ in range(100):
            before = sum(node.server.cpu_us() for node in self.nodes)
            time.sleep(1.2)
            if sum(node.server.cpu_us() for node in self.nodes) - before < 200000:
                break


def strings(p: Pair, n: int) -> Steps:
    p.add_peer()
    p.client.set("{big}s", os.urandom(10 * n))
    yield ""
    for _ in range(20):
        p.call("APPEND {big}s 0123456789")
    yield "APPEND of 10 bytes to 10 n"


def collection(name: str, add: str, *commands: str) -> Callable[[Pair, int], Steps]:
    def scene(p: Pair, n: int) -> Steps:
        p.add_peer()
        yield ""
        p.repeat(add, n)
        yield f"filling a {name}"
        p.save()
        yield "  a checkpoint"
        for command in commands:
            p.call(command)
            yield f"  {command.split()[0]}"
    return scene


def keys(prefix: str, where: str) -> Callable[[Pair, int], Steps]:
    def scene(p: Pair, n: int) -> Steps:
        p.repeat(f"SET {prefix}# v EX 1#000", n)
        yield f"filling keys with expiries{where}"
        p.add_peer()
        yield "  a peer joins"
        for line in ("INFO everything", "MEMORY STATS", "DBSIZE", "RANDOMKEY", "SCAN 0 COUNT 1000"):
            p.call(line)
        yield "  INFO, SCAN and the like"
        p.call("KEYS nothing*")
        yield "  KEYS"
        p.save()
        yield "  a checkpoint"
        p.call("FLUSHALL ASYNC")
        yield "  FLUSHALL ASYNC"
    return scene


def catch_up(what: str, write: str) -> Callable[[Pair, int], Steps]:
    """`write` is a command with # for a number and $ for a value. A tenth of the data is more than the replication log keeps."""
    def scene(p: Pair, n: int) -> Steps:
        p.repeat(write.replace("$", "1"), n)
        yield ""
        p.add_peer()
        yield f"a peer joins: {what}"
        for value, share, count in (("2", "a tenth", n // 10), ("3", "all", n)):
            p.partition(True)
            p.repeat(write.replace("$", value), count)
            for node in p.nodes:
                node.take()
            p.partition(False)
            yield f"  a partition heals: {share} rewritten"
    return scene


def expiry(prefix: str, where: str) -> Callable[[Pair, int], Steps]:
    def scene(p: Pair, n: int) -> Steps:
        p.add_peer()
        yield ""
        began = time.time()
        p.repeat(f"SET {prefix}# v", n)
        at = time.time() + 2 * (time.time() - began) + 3
        p.repeat(f"PEXPIREAT {prefix}# {int(at * 1000)}", n)
        yield f"keys get one expiry{where}"
        p.until(lambda c: time.time() > at and c.dbsize() < 5 and not c.info("everything").get("expired_keys_held"))
        yield "  they expire together"
    return scene


def eviction(prefix: str, where: str) -> Callable[[Pair, int], Steps]:
    def scene(p: Pair, n: int) -> Steps:
        p.add_peer()
        p.repeat(f"SET {prefix}# {'v' * 100}", n)
        yield ""
        limit = p.client.info("memory")["used_memory"] // 2
        for node in p.nodes:
            node.client.execute_command("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", limit)
        p.repeat(f"SET {prefix}new# {'v' * 100}", n // 10)
        yield f"maxmemory is halved{where}"
    return scene


def idle_readers(p: Pair, n: int) -> Steps:
    p.add_peer()
    p.call("XGROUP CREATE jobs g $ MKSTREAM")
    for i in range(n // 250):
        reader = p.stack.enter_context(socket.create_connection(("127.0.0.1", p.nodes[0].server.port)))
        reader.sendall(b"XREADGROUP GROUP g c%d BLOCK 0 STREAMS jobs >\r\n" % i)
    yield ""
    before_us = p.nodes[0].server.cpu_us()
    time.sleep(2)
    p.remark = f"{(p.nodes[0].server.cpu_us() - before_us) / 1e3:.0f} ms of CPU in 2 s"
    yield "n / 250 idle clients in XREADGROUP"


SCENES = {
    "string": strings,
    "zset": collection("sorted set", "ZADD {big}z # m#", "UNLINK {big}z"),
    "hash": collection("hash", "HSET {big}h f# v", "EXPIRE {big}h 9000", "PERSIST {big}h", "RENAME {big}h {big}i", "DEL {big}i"),
    "list": collection("list", "RPUSH {big}l i#", "LTRIM {big}l 0 0"),
    "stream": collection("stream", "XADD {big}x * f #", "XTRIM {big}x MAXLEN 1"),
    "keys": keys("k", ""),
    "tag-keys": keys("{big}", ", in one shard"),
    "catch-up-keys": catch_up("keys in one shard", "SET {big}# $ EX 1#000"),
    "catch-up-hash": catch_up("one hash", "HSET {big}h f# $"),
    "catch-up-zset": catch_up("one sorted set", "ZADD {big}z $# m#"),
    "expiry": expiry("k", ""),
    "tag-expiry": expiry("{big}", ", in one shard"),
    "eviction": eviction("k", ""),
    "tag-eviction": eviction("{big}", ", in one shard"),
    "readers": idle_readers,
}


def measure(name: str, scene: Callable[[Pair, int], Steps]) -> Iterator[tuple[str, str, list[str]]]:
    with contextlib.ExitStack() as stack:
        pair = Pair(name, stack, ["--enable-debug-command", "yes", *ARGS.options.split()] if name == "anneal" else [])
        for step in scene(pair, ARGS.size):
            pair.settle()
            taken = [node.take() for node in pair.nodes]
            cells = "".join(f"{wait:7.0f}{busy:6.0f}" for wait, busy, _ in taken).ljust(26)
            if pair.remark:
                cells += f"  ({pair.remark})"
            if step:
                yield step, cells, [f"    {side}{line}" for side, one in zip(("node", "peer"), taken) for line in one[2]]


def main() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    if not ARGS.alone:
        print(servers.version("redis"))
    print(f"n = {ARGS.size:<38}{'node':>13}{'peer':>13}{'Redis':>13}{'replica':>13}\n{'':42}" + "   wait  busy" * 4)
    for name in ARGS.only.split(",") if ARGS.only else SCENES:
        theirs = [cells for _, cells, _ in measure("redis", SCENES[name])] if not ARGS.alone else []
        for step, cells, places in measure("anneal", SCENES[name]):
            print(f"{step:42}{cells}{theirs.pop(0) if theirs else ''}", *(places if ARGS.places else []), sep="\n", flush=True)


PARSER = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
PARSER.add_argument("library", help="holds.so")
PARSER.add_argument("--alone", action="store_true", help="without Redis")
PARSER.add_argument("--size", type=int, default=1000000)
PARSER.add_argument("--only", help=",".join(SCENES))
PARSER.add_argument("--options", default="", help="of the nodes")
PARSER.add_argument("--places", action="store_true", help="print the functions in which long holds ended")
ARGS = PARSER.parse_args()

if __name__ == "__main__":
    main()
