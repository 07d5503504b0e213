"""CPU time of many commands and features through each interface, beside Redis, Valkey and memcached: make bench-breadth.

It finds what is slow because no other benchmark times it. README.md has the method, and breadth_rows.py the commands."""
import argparse
import contextlib
import functools
import itertools
import os
import re
import signal
import statistics
import sys

import breadth_rows as tables
import breadth_systems as systems
import servers
import spread
from breadth_features import FEATURES, Start, Turn
from breadth_rows import Row
from breadth_systems import DEPTH, Refused, System, batches
from deployed import positive
from full import some_of

TURN_US = 25000  # for each server of a system
SLOW_US = 1000  # a slower operation is sent alone
WORST = 20
# name: how a system starts, its rows, and their data
SETUPS = {"one": (systems.one, tables.COMMANDS, tables.DATA),
          "three": (systems.three, [row for row in tables.COMMANDS if tables.WRITES.search(row.timed)], tables.DATA),
          "ordered": (systems.ordered, tables.ORDERED, tables.DATA),
          "leaf": (systems.leaf, tables.LEAF, tables.DATA),
          "http": (systems.http, tables.HTTP, tables.DATA),
          "memcached": (systems.memcached, tables.MEMCACHED, tables.MEMCACHED_DATA)}


def title(setup: str, row: Row) -> str:
    return f"{setup}: {row.timed[:72]}" + (f"  (after {row.before[:36]})" if row.before else "")


def summary(ratios: list[float]) -> str:
    return (f"{len(ratios)} rows, geometric mean {statistics.geometric_mean(ratios):.2f}, {sum(r <= 0.5 for r in ratios)} at most 0.5, "
            f"{sum(r > 1 for r in ratios)} above 1, {sum(r > 2 for r in ratios)} above 2, {sum(r > 3 for r in ratios)} above 3")


class Bench:
    def __init__(self, names: list[str], turns: int, only: str) -> None:
        self.names, self.turns, self.only = names, turns, re.compile(only)
        self.results: list[tuple[list[float], str, str]] = []  # the ratios to the peers, the row's name, and its line
        self.refusals = 0

    def compare(self, name: str, group: list[System], turn: Turn) -> None:
        times: dict[System, list[float]] = {system: [] for system in group}
        for system in spread.in_turns(group, self.turns):
            times[system].append(turn(system, len(times[system])))
        ours, *others = times.values()
        ratios = [sorted(a / b for a, b in zip(ours, theirs)) for theirs in others]
        cells = [f"{statistics.median(r):7.2f} [{r[0]:6.2f}, {r[-1]:6.2f}]" for r in ratios]
        line = " ".join([*cells, *(f"{statistics.median(us):10.2f}" for us in times.values()), "", name])
        self.results.append(([statistics.median(r) for r in ratios], name, line))
        print(line, flush=True)

    def command(self, name: str, group: list[System], row: Row) -> None:
        @functools.lru_cache(len(group))
        def requests(protocol: type[systems.Resp], count: int, depth: int, _turn: int) -> list[list[bytes]]:
            return [batches(protocol, row.before, count), batches(protocol, row.timed, count, depth), batches(protocol, row.after, count)]

        def play(count: int, depth: int, system: System, number: int) -> float:
            before, timed, after = requests(system.protocol, count, depth, number)
            system.client.send(before)
            us = system.timed(lambda: system.client.send(timed))
            system.client.send(after)
            return us / count

        count, us, turn_us = 0, 0.0, TURN_US * len(group[0].nodes)
        while count < row.most and us * count < turn_us / 3:
            count = min(row.most, count * 16 or 1)
            us = max(play(count, DEPTH, system, -1) for system in group)
        self.compare(name, group, functools.partial(play, max(1, min(row.most, int(turn_us / us))), DEPTH if us < SLOW_US else 1))

    def table(self, setup: str) -> None:
        start, table, data = SETUPS[setup]
        for stored, rows in itertools.groupby((row for row in table if self.only.search(title(setup, row))), lambda row: row.data):
            with contextlib.ExitStack() as stack:
                group = self.start(stack, start)
                for count, template in data[stored]:
                    load = batches(group[0].loader.protocol, template, count, 100)
                    for system in group:
                        system.loader.send(load)
                for row in rows:
                    try:
                        self.command(title(setup, row), group, row)
                    except Refused as error:
                        self.refusals += 1
                        print(f"refused: {title(setup, row)}: {error}", flush=True)

    def start(self, stack: contextlib.ExitStack, start: Start) -> list[System]:
        return [start(stack, name) for name in self.names]

    def features(self) -> None:
        for name, start, turn in FEATURES:
            if self.only.search("features: " + name):
                with contextlib.ExitStack() as stack:
                    self.compare("features: " + name, self.start(stack, start), turn)

    def report(self) -> None:
        setups = list(dict.fromkeys(name.split(":")[0] for _, name, _ in self.results))
        for i, peer in enumerate(self.names[1:]):
            print(f"\nbeside {peer}: {summary([ratios[i] for ratios, _, _ in self.results])}")
            for setup in setups:
                print(f"  {setup}: {summary([ratios[i] for ratios, name, _ in self.results if name.startswith(setup)])}")
        print("\nThe worst:", *(line for _, _, line in sorted(self.results, reverse=True)[:WORST]), sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--setups", **some_of([*SETUPS, "features"]))
    parser.add_argument("--only", default="", help="a regular expression for the names of rows")
    parser.add_argument("--peers", **some_of(["redis", "valkey", "anneal-beside"]) | {"default": ["redis", "valkey"]})
    parser.add_argument("--turns", type=positive, default=5)
    args = parser.parse_args()
    names = list(dict.fromkeys(["anneal", *args.peers] + ["anneal-beside"] * bool(os.environ.get("BESIDE"))))
    if missing := [name for name in names + ["memcached"] * ("memcached" in args.setups) if not servers.find(name)]:
        sys.exit("not found: " + ", ".join(missing))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    print(*map(servers.version, names), "The rows of memcached have memcached in place of Redis and Valkey.", sep="\n")
    print(f"The ratio [least, most] to {', '.join(names[1:])}; then µs of {', '.join(names)}")
    bench = Bench(names, args.turns, args.only)
    for setup in args.setups:
        bench.features() if setup == "features" else bench.table(setup)
    if not bench.results:
        sys.exit("no row was timed: see ONLY and SETUPS")
    bench.report()
    sys.exit(f"{bench.refusals} rows were refused" if bench.refusals else 0)


if __name__ == "__main__":
    main()
