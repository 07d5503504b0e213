"""The figures of groups: make bench-groups. README.md says how each is measured."""

import argparse
import collections
import contextlib
import gc
import logging
import multiprocessing
import os
import random
import selectors
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

import redis
import redis.cluster
import spread

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../integration"))
import groups  # noqa: E402
from servers import NEWER, NO_DISK, Server, free_port, until  # noqa: E402
from spread import in_turns, ratio  # noqa: E402

KEYS = [f"key:{n:012d}" for n in range(100_000)]
VALUE = "v" * 64
REPLIES = {"SET": b"+OK\r\n", "GET": f"${len(VALUE)}\r\n{VALUE}\r\n".encode()}
CLIENTS = 48
TURNS, TURN_COMMANDS = 10, 75_000  # of `forwarding`, in each round
MOVED_KEYS = [f"cold:{n:012d}" for n in range(400_000)]
WRITERS, WRITE_EVERY_S = 8, 0.02  # of each kind of client
PROMPT_PERCENT: dict[str, list[float]] = collections.defaultdict(list)  # of the writes under 50 ms, in each round
REDIS = NEWER["redis"] if os.path.exists(NEWER["redis"]) else str(shutil.which("redis-server"))

Stream = tuple[int, Sequence[str]]  # a port, and the keys that its clients choose from


def request(op: str, key: str) -> bytes:
    words = [op, key] + [VALUE] * (op == "SET")
    return (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode()


def cpu_s(nodes: Sequence[Server]) -> float:
    return sum(time.clock_gettime(~node.pid() << 3 | 2) for node in nodes)


def exchange(work: Sequence[tuple[int, list[bytes]]], reply: bytes) -> None:
    """Each entry is a connection to a port, with one of its pipelines under way. All must get this reply."""
    with selectors.DefaultSelector() as watch:
        for port, pipelines in work:
            connection = socket.create_connection(("127.0.0.1", port), 60)
            connection.sendall(pipelines.pop())
            watch.register(connection, selectors.EVENT_READ, (connection, pipelines, bytearray()))
        while watch.get_map():
            events = watch.select(60)
            assert events, "no reply"
            for connection, pipelines, got in (key.data for key, _ in events):
                got += connection.recv(1 << 16) or b"closed"
                assert reply.startswith(got), set(bytes(got).splitlines())
                if len(got) == len(reply) and pipelines:
                    got.clear()
                    connection.sendall(pipelines.pop())
                elif len(got) == len(reply):
                    watch.unregister(connection)
                    connection.close()


def fill(streams: Sequence[Stream]) -> None:
    for port, keys in streams:
        requests = [request("SET", key) for key in [*keys, *keys[:-len(keys) % 100]]]
        exchange([(port, [b"".join(requests[at:at + 100]) for at in range(0, len(requests), 100)])], REPLIES["SET"] * 100)


def keys_by_group(count: int, keys: Sequence[str] = KEYS) -> list[list[str]]:
    shares: list[list[str]] = [[] for _ in range(count)]
    for key in keys:
        shares[groups.group_of(key, count)].append(key)
    return shares


class Grouped:
    """A new cluster that has all keys. `direct` has the streams of a cluster client."""

    def __init__(self, stack: contextlib.ExitStack, count: int, size: int, keys: Sequence[str] = KEYS) -> None:
        names = "".join(name * size for name in "abcd"[:count])
        self.cluster, self.clients = stack.enter_context(groups.grouped(names, "--threads", "1", *NO_DISK, shards=256))
        self.size, self.shares = size, keys_by_group(count, keys)
        self.direct = list(zip(self.cluster.cluster_ports[::size], self.shares))
        fill(self.direct)
        self.spread()

    def spread(self) -> None:
        """Waits until all nodes have the writes of their groups."""
        for at in range(0, len(self.clients), self.size):
            token = self.clients[at].execute_command("ANNEAL", "TOKEN")
            for peer in self.clients[at + 1:at + self.size]:
                assert peer.execute_command("ANNEAL", "AWAIT", token, 60000)

    def cost_us(self, op: str, streams: Sequence[Stream], pipeline: int, count: int) -> float:
        """CPU time of all nodes for one command."""
        turns = count // CLIENTS // pipeline
        work = [
            (port, [b"".join(request(op, key) for key in random.choices(keys, k=pipeline)) for _ in range(turns)])
            for port, keys in list(streams) * (CLIENTS // len(streams))
        ]
        before = cpu_s(self.cluster.nodes)
        exchange(work, REPLIES[op] * pipeline)
        self.spread()
        return (cpu_s(self.cluster.nodes) - before) * 1e6 / (turns * CLIENTS * pipeline)


def compare(title: str, turns: int, measured: Callable[[], float], base: Callable[[], float]) -> None:
    ours: list[float] = []
    theirs: list[float] = []
    for costs, cost in in_turns([(ours, measured), (theirs, base)], turns):
        costs.append(cost())
    print(f"{title}: {statistics.median(ours):.2f} against {statistics.median(theirs):.2f} µs, ratio {ratio(ours, theirs)}")


def share(_: int) -> None:
    def changes() -> list[int]:
        return [c.info("persistence")["rdb_changes_since_last_save"] for c in four.clients]

    with contextlib.ExitStack() as stack:
        four = Grouped(stack, 4, 3)
        before = changes()
        fill([(four.cluster.ports[0], KEYS)])
        four.spread()
        applied = max(a - b for a, b in zip(changes(), before))
        held = max(c.info("keyspace")["db0"]["keys"] for c in four.clients)
    print(f"four groups of 3: a node holds at most {held / len(KEYS):.3f} of the keys, and applies {applied / len(KEYS):.3f} of the writes")


def writes(rounds: int) -> None:
    def measure(pipeline: int, count: int) -> None:
        def in_turn() -> float:
            return statistics.mean(four.cost_us("SET", [stream], pipeline, count // 4) for stream in four.direct)

        def at_once() -> float:
            return four.cost_us("SET", four.direct, pipeline, count)

        for title, cost in ("in turn", in_turn), ("at once", at_once):
            title = f"SET of cluster clients, P{pipeline}, four groups of 3 {title} against one"
            compare(title, rounds, cost, lambda: one.cost_us("SET", one.direct, pipeline, count))

    with contextlib.ExitStack() as stack:
        one, four = Grouped(stack, 1, 3), Grouped(stack, 4, 3)
        measure(16, 200_000)
        measure(1, 30_000)


def forwarding(rounds: int) -> None:
    def measure(title: str, op: str, keys: Sequence[str], local: Sequence[str], turns: int = 2) -> None:
        port = two.cluster.ports[0]
        compare(
            f"two groups of {two.size}, P16, {title} against a local one",
            rounds * turns,
            lambda: two.cost_us(op, [(port, keys)], 16, TURN_COMMANDS),
            lambda: two.cost_us(op, [(port, local)], 16, TURN_COMMANDS),
        )

    for size in 1, 3:
        with contextlib.ExitStack() as stack:
            two = Grouped(stack, 2, size)
            here, there = two.shares
            measure("forwarded SET", "SET", there, here, TURNS if size == 1 else 2)
            if size == 1:  # reads cost the other members nothing
                measure("forwarded GET", "GET", there, here, TURNS)
                measure("GET of any key", "GET", KEYS, here)
                measure("GET of a hot key", "GET", there[:1], here[:1])


def hot(_: int) -> None:
    def reads() -> int:
        return int(two.clients[1].info("groups")["groups_commands_served"])

    with contextlib.ExitStack() as stack:
        two, count = Grouped(stack, 2, 1), 400 * 16 * CLIENTS
        for budget in "32mb", "0":
            two.clients[0].config_set("hot-copies-bytes", budget)
            time.sleep(1.5)  # earlier copies end
            before, before_cpu, began = reads(), cpu_s(two.cluster.nodes[1:]), time.monotonic()
            two.cost_us("GET", [(two.cluster.ports[0], two.shares[1][:1])], 16, count)
            print(
                f"hot-copies-bytes {budget}: {count} GETs of one key in {time.monotonic() - began:.1f} s cost its group "
                f"{reads() - before} reads and {(cpu_s(two.cluster.nodes[1:]) - before_cpu) * 1e3:.0f} ms"
            )


def write_on(connect: Callable[[], Any], pipe: Connection) -> None:
    """Writes at a fixed rate, between two messages on the pipe. A write's time counts from when it was due."""
    client, took_s, errors = connect(), [], []
    pipe.send("ready")
    pipe.recv()
    due = time.monotonic() + random.random() * WRITE_EVERY_S
    while due < time.monotonic() or not pipe.poll(due - time.monotonic()):
        try:
            client.set(random.choice(MOVED_KEYS), VALUE)
        except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
            errors.append(repr(error))
        took_s.append(time.monotonic() - due)
        due += WRITE_EVERY_S
    pipe.send((took_s, errors))


def start_writer(stack: contextlib.ExitStack, client: Callable[..., Any], port: int) -> Connection:
    """Each has a process. In threads, one client that rebuilds its table of slots would stop all others."""
    ours, theirs = multiprocessing.Pipe()
    gc.freeze()  # or the writer's collector would walk the benchmark's keys
    process = multiprocessing.get_context("fork").Process(target=write_on, args=(lambda: client("127.0.0.1", port), theirs), daemon=True)
    process.start()
    stack.callback(process.kill)
    theirs.close()
    ours.recv()
    return ours


@contextlib.contextmanager
def writing(title: str, ports: Sequence[int], cluster_port: int) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        kinds = {
            "plain": [start_writer(stack, redis.Redis, ports[n % len(ports)]) for n in range(WRITERS * bool(ports))],
            "cluster": [start_writer(stack, redis.cluster.RedisCluster, cluster_port) for _ in range(WRITERS)],
        }
        for pipe in kinds["plain"] + kinds["cluster"]:
            pipe.send("start")
        yield
        for pipe in kinds["plain"] + kinds["cluster"]:
            pipe.send("stop")
        for kind in filter(kinds.get, kinds):
            took, errors = ([item for items in column for item in items] for column in zip(*(pipe.recv() for pipe in kinds[kind])))
            PROMPT_PERCENT[f"{title}, {kind} clients"].append(percent := 100 * sum(s < 0.05 for s in took) / len(took))
            print(
                f"  {title}, {kind} clients: {percent:.2f} % of {len(took)} writes under 50 ms, "
                f"the longest {max(took) * 1e3:.0f} ms; {len(errors)} failed",
                *errors[:1],
            )


class Move(NamedTuple):
    seconds: float
    cpu_s: float


def timed(nodes: Sequence[Server], move: Callable[[], object]) -> Move:
    began, before = time.monotonic(), cpu_s(nodes)
    move()
    return Move(time.monotonic() - began, cpu_s(nodes) - before)


def rebalance() -> Move:
    def move() -> None:
        groups.plan(added[0], "REBALANCE")
        while groups.slots(added[0])["d"] < groups.SLOTS // 4:
            time.sleep(0.05)
        groups.settle(three.clients + added)

    with contextlib.ExitStack() as stack:
        three = Grouped(stack, 3, 2, MOVED_KEYS)
        cluster = three.cluster
        added = [groups.add(cluster, "d") for _ in range(2)]
        groups.serve(three.clients + added, cluster.names)
        with writing("anneal, at rest", cluster.ports, cluster.cluster_ports[0]):
            time.sleep(3)
        with writing("anneal, moving", cluster.ports, cluster.cluster_ports[0]):
            took = timed(cluster.nodes, move)
        until(lambda: added[0].dbsize() == len(MOVED_KEYS))
        return took


def redis_cluster(stack: contextlib.ExitStack) -> tuple[list[Server], list[Any]]:
    """Four masters and then their replicas, and a client of each. The first three have the slots, and the keys."""
    nodes = []
    for port in [free_port() for _ in range(8)]:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="anneal-bench-"))
        options = ["--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", folder, "--repl-diskless-sync-delay", "0"]
        nodes.append(Server([REDIS, *options, "--cluster-enabled", "yes", "--cluster-port", str(free_port())], port, folder))
        stack.callback(nodes[-1].kill)
    clients = [redis.Redis("127.0.0.1", node.port, decode_responses=True) for node in nodes]
    for n, master in enumerate(clients[:3]):
        master.execute_command("CLUSTER", "ADDSLOTS", *range(n * groups.SLOTS // 3, (n + 1) * groups.SLOTS // 3))
    for c in clients[1:]:
        c.execute_command("CLUSTER", "MEET", "127.0.0.1", nodes[0].port, clients[0].config_get("cluster-port")["cluster-port"])
    until(lambda: all(c.execute_command("CLUSTER", "NODES").count("master") == 8 for c in clients))
    for master, replica in zip(clients, clients[4:]):
        replica.execute_command("CLUSTER", "REPLICATE", master.execute_command("CLUSTER", "MYID"))
    until(lambda: all(c.execute_command("CLUSTER", "NODES").count("slave") == 4 for c in clients))
    until(lambda: all("cluster_state:ok" in c.execute_command("CLUSTER", "INFO") for c in clients))
    fill(list(zip((node.port for node in nodes), keys_by_group(3, MOVED_KEYS))))
    until(lambda: all(master.dbsize() == replica.dbsize() for master, replica in zip(clients, clients[4:])))
    return nodes, clients


def reshard() -> Move:
    with contextlib.ExitStack() as stack:
        nodes, clients = redis_cluster(stack)
        command = [os.path.join(os.path.dirname(REDIS), "redis-cli"), "--cluster", "reshard", f"127.0.0.1:{nodes[0].port}", "--cluster-yes"]
        command += ["--cluster-from", "all", "--cluster-to", clients[3].execute_command("CLUSTER", "MYID")]
        command += ["--cluster-slots", str(groups.SLOTS // 4), "--cluster-pipeline", "1000"]
        with writing("Redis, moving", [], nodes[0].port):
            return timed(nodes, lambda: subprocess.run(command, stdout=subprocess.DEVNULL, check=True, timeout=500))


def moves(rounds: int) -> None:
    """Redis has one round, since it takes ten times as long."""
    theirs = reshard()
    for ours in (rebalance() for _ in range(rounds)):
        print(
            f"a quarter of {len(MOVED_KEYS)} keys moves in {ours.seconds:.1f} s, with {ours.cpu_s:.1f} s of CPU time; in Redis in "
            f"{theirs.seconds:.1f} s, with {theirs.cpu_s:.1f} s: {theirs.seconds / ours.seconds:.2f} times as fast"
        )
    for title, percents in PROMPT_PERCENT.items():
        print(f"{title}, percent of the writes under 50 ms: {spread.estimate([percents])}")


def main() -> None:
    parts = {part.__name__: part for part in (share, writes, forwarding, hot, moves)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default=",".join(parts), help="%(default)s")
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    logging.getLogger("redis.cluster").disabled = True  # it logs each MOVED with a traceback
    if not set(args.only.split(",")) <= set(parts) or args.rounds < 1:
        parser.error("the parts are " + ", ".join(parts) + ", and there is at least one round")
    for name in args.only.split(","):
        parts[name](args.rounds)
        print(f"  load of the machine: {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")


if __name__ == "__main__":
    main()
