"""The parts of make bench that clients in C drive: what users do (users.c), and how long a write takes to a peer (seen.c)."""

import collections
import contextlib
import functools
import json
import os
import statistics
import subprocess
import time
from collections.abc import Iterator
from typing import Any

import counted
import loads
import report
import servers
import spread

PROGRAMS = os.path.join(os.environ.get("BUILD") or "build", "test/bench")
# The name for ONLY, and that for users.c.
LOADS = {"ycsb-a": "a", "ycsb-b": "b", "ycsb-c": "c", "ycsb-f": "f", "limiter": "limiter", "sessions": "sessions"}
KEYS, ANY_CPU = 100000, "0,1"
SEEN_TURNS, TRIES = 6, 50
TURN_MS, LIMITER_WINDOW_MS = 200, 1000
# Under callgrind, servers keep up with this rate, so that most operations still wake them.
COUNTED_RATE, COUNTED_MS = 1000, 3000
Group = list[servers.Server]


class Latencies:
    """A turn gives a sample of p50. It has too few operations for the tail, so a whole round gives one sample of that."""

    def __init__(self, figures: report.Figures) -> None:
        self.figures = figures
        self.times: dict[tuple[str, str], list[int]] = collections.defaultdict(list)

    def add_turn(self, figure: str, name: str, times: list[int]) -> None:
        self.figures.add(figure + " p50", "us", name, statistics.median(times))
        self.times[figure, name] += times

    def end_round(self, *percentiles: float) -> None:
        for (figure, name), times in self.times.items():
            for percentile in percentiles:
                self.figures.add(f"{figure} p{percentile}", "us", name, sorted(times)[int(len(times) * percentile / 100)])


def run(program: str, cpus: str, *arguments: object) -> list[dict[str, Any]]:
    command = ["taskset", "-c", cpus, os.path.join(PROGRAMS, program), *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    if done.returncode:
        raise RuntimeError(f"{program}: {done.stderr.strip()}")
    return [json.loads(line) for line in done.stdout.splitlines()]


def await_equal(group: Group) -> None:
    """Until the others show a new write of the first server, and have as many keys. Keys may expire meanwhile."""
    mark, until = str(time.monotonic_ns()), time.monotonic() + 30
    with loads.connect(group[0]) as first:
        loads.ask(first, "SET", "mark", mark)
        for server in group[1:]:
            with loads.connect(server) as other:
                while mark.encode() not in loads.ask(other, "GET", "mark") or loads.dbsize(other) != loads.dbsize(first):
                    if time.monotonic() > until:
                        raise RuntimeError(f"{server.name}: a peer does not get all writes")
                    time.sleep(0.02)


@contextlib.contextmanager
def groups_of(names: list[str], size: int, cpus: str) -> Iterator[list[Group]]:
    """For each name so many servers: peers of anneal, or a primary and its replicas."""
    with contextlib.ExitStack() as stack:
        groups: list[Group] = [[] for _ in names]
        for name, group in zip(names, groups):
            for _ in range(size):
                group.append(stack.enter_context(servers.Server(name, [s.port for s in group[:1]], cpus=cpus)))
        for group in groups:
            await_equal(group)
        yield groups


def fill(groups: list[Group], load: str) -> None:
    for group in groups:
        run("users", servers.CLIENT_CPU, group[0].port, load, KEYS, 1, 1)
        await_equal(group)


def prepared_loads(groups: list[Group], only: list[str]) -> Iterator[str]:
    fill(groups, "fill")
    for load in [load for load in LOADS if load in only]:
        if load == "sessions":
            fill(groups, "fill-sessions")
        yield load


def drive(server: servers.Server, load: str, rate: int, ms: int) -> list[int]:
    return run("users", servers.CLIENT_CPU, server.port, LOADS[load], KEYS, rate, ms)[0]["times"]


def measure_load(figures: report.Figures, groups: list[Group], load: str, rate: int, seconds: int) -> None:
    """All clients use the first server of a group. The CPU time is that of all its servers."""
    size, latencies = len(groups[0]), Latencies(figures)
    figure = load + {1: " alone", 3: " with two peers"}.get(size, f" on {size} nodes")
    ms = LIMITER_WINDOW_MS if load == "limiter" else TURN_MS

    def add_cpu(group: Group, us: float) -> None:
        figures.add(figure + " cpu", "us", group[0].name, us / (rate * ms / 1000))

    for group in servers.in_metered_turns(groups, seconds * 1000 // ms, add_cpu, rest_s=ms / 1000):
        latencies.add_turn(figure, group[0].name, drive(group[0], load, rate, ms))
    latencies.end_round(99, 99.9)
    for group in groups:
        await_equal(group)


def measure_users(figures: report.Figures, names: list[str], only: list[str], rate: int, seconds: int, sizes: list[int]) -> None:
    for size in sizes:
        with groups_of(names, size, servers.SERVER_CPU) as groups:
            for load in prepared_loads(groups, only):
                measure_load(figures, groups, load, rate, seconds)


def count_users(figures: report.Figures, name: str, only: list[str]) -> None:
    with counted.Server(name) as server:
        for load in prepared_loads([[server]], only):
            count = server.instructions(functools.partial(drive, server, load, COUNTED_RATE, COUNTED_MS))
            figures.add(f"{load} alone instructions", "/op", name, count / (COUNTED_RATE * COUNTED_MS // 1000))


def add_seen(figures: report.Figures, groups: list[Group], cpus: str, how: str, other_writes: int = 0) -> None:
    latencies = Latencies(figures)
    for writer, reader in spread.in_turns(groups, SEEN_TURNS):
        with loads.writing(writer, other_writes) if other_writes else contextlib.nullcontext():
            for way in run("seen", cpus, writer.port, reader.port, TRIES):
                latencies.add_turn(f"{way['what']}, {how}", writer.name, way["times"])
    latencies.end_round(99)


def measure_seen(figures: report.Figures, names: list[str]) -> None:
    with groups_of(names, 2, ANY_CPU) as groups:
        add_seen(figures, groups, ANY_CPU, "any core")
    with groups_of(names, 2, servers.SERVER_CPU) as groups:
        add_seen(figures, groups, servers.CLIENT_CPU, "one core")
        add_seen(figures, groups, servers.CLIENT_CPU, "busy", other_writes=20000)
