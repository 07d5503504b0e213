"""Memory and CPU time of what applications store, beside Redis and Valkey: make bench-shapes. README.md has the method.

Progress goes to stderr, and Markdown tables to stdout."""
import argparse
import collections
import contextlib
import itertools
import os
import shutil
import signal
import statistics
import sys
import time
from collections.abc import Callable, Sequence

import report
import servers
import shapes_data
import spread
import uses
from deployed import positive
from full import some_of
from peaks import CPUS
from report import progress
from shapes_cluster import Cluster, Setup
from shapes_data import Command, Shape

SETUPS = {"one": Setup(nodes=1, depth=16), "three": Setup(nodes=3, depth=16), "writers": Setup(nodes=3, depth=16, writers=3),
          "single": Setup(nodes=1, depth=1, turn_length=1 / 8)}
PEERS = ["redis", "valkey"]
PULL_FIELDS = ("gossip_pulls_sent", "gossip_pieces_received")
MEMORY_REST_S, PEERS_REST_S = 1.0, 0.1


class Results:
    """A row is a shape or one of its commands, and a column is a setup or "memory"."""

    def __init__(self) -> None:
        self.figures = report.Figures()
        self.pulls: dict[tuple[str, str, str], collections.Counter[str]] = collections.defaultdict(collections.Counter)

    def add(self, row: str, column: str, system: str, value: float) -> None:
        self.figures.add((row, column), "", system, value)

    def median(self, row: str, column: str, system: str) -> str:
        values = self.figures.samples.get((row, column), {}).get(system)
        return report.number(statistics.median(values)) if values else ""

    def ratio(self, row: str, column: str, peer: str) -> str:
        has_both = {"anneal", peer} <= set(self.figures.samples.get((row, column), {}))
        ratio = self.figures.ratio((row, column), "anneal", peer) if has_both else None
        return f"{ratio.median:.2f} ({ratio.low:.2f}-{ratio.high:.2f})" if ratio else ""

    def pulled(self, row: str, column: str, system: str) -> str:
        counts = self.pulls.get((row, column, system))
        return ", ".join(str(counts[field]) for field in PULL_FIELDS) if counts else ""

    def tables(self, systems: Sequence[str]) -> list[str]:
        def by_setup(title: str, cell: Callable[[str, str, str], str], system: str) -> str:
            return markdown([title, *SETUPS], [[row, *(cell(row, setup, system) for setup in SETUPS)] for row in rows])

        rows, peers = list(dict.fromkeys(row for row, _ in self.figures.samples)), systems[1:]
        memory = [[row, self.median(row, "memory", "anneal"), *(self.ratio(row, "memory", peer) for peer in peers)] for row in rows]
        tables = [markdown(["memory", "anneal, bytes", *(f"ratio to {peer}" for peer in peers)], memory),
                  by_setup("CPU time of anneal, µs", self.median, "anneal")]
        tables += [by_setup(f"CPU time, ratio to {peer}", self.ratio, peer) for peer in peers]
        tables += [by_setup(f"pulls, pieces of long answers: {system}", self.pulled, system) for system in systems]
        return [table for table in tables if table]


def markdown(head: list[str], rows: list[list[str]]) -> str:
    """Leaves out rows and columns without figures."""
    rows = [row for row in rows if any(row[1:])]
    columns = [column for column in zip(head, *rows) if any(column[1:])]
    lines = ["| " + " | ".join(cells) + " |" for cells in zip(*columns)]
    return "\n".join([lines[0], "|" + "---|" * len(columns), *lines[1:]]) if lines else ""


def store(results: Results, clusters: list[Cluster], name: str, shape: Shape, batches: list[bytes], has_memory: bool) -> None:
    empty = [cluster.nodes[0].rss() for cluster in clusters]
    for cluster in clusters:
        cluster.store(shape, batches)
    if has_memory:
        time.sleep(MEMORY_REST_S)
        row = f"{name}, {'an item' if shape.has_one_key else 'a key'}"
        for cluster, before in zip(clusters, empty):
            results.add(row, "memory", cluster.name, (cluster.nodes[0].rss() - before) / shape.size)


def count_pulls(cluster: Cluster) -> dict[str, int]:
    return {field: cluster.total("gossip", field) for field in PULL_FIELDS}


def measure_command(results: Results, clusters: list[Cluster], name: str, shape: Shape, command: Command, column: str,
                    args: argparse.Namespace) -> None:
    row, setup = f"{name} {command[0]}", SETUPS[column]
    requests = setup.requests(args.requests * args.scale * shape.turn_length)
    by_name = {cluster.name: cluster for cluster in clusters}
    pulls = {cluster: count_pulls(cluster) for cluster in clusters if cluster.is_anneal and setup.nodes > 1}

    def add_cpu(nodes: uses.Group, us: float) -> None:
        results.add(row, column, nodes[0].name, us / requests)

    with contextlib.ExitStack() as stack:
        for cluster in clusters:
            stack.enter_context(cluster.checked(shape, row))
            stack.enter_context(cluster.counted(command, setup, requests * args.turns))
        for nodes in servers.in_metered_turns([c.nodes for c in clusters], args.turns, add_cpu, PEERS_REST_S * (setup.nodes > 1)):
            by_name[nodes[0].name].take_turn(shape, command, setup, requests)
    for cluster, earlier in pulls.items():
        results.pulls[row, column, cluster.name].update({field: now - earlier[field] for field, now in count_pulls(cluster).items()})


def measure_round(results: Results, systems: list[str], name: str, shape: Shape, batches: list[bytes], args: argparse.Namespace) -> None:
    """Setups with the same number of nodes share their servers, since loading takes longer than the turns."""
    for nodes in sorted({SETUPS[column].nodes for column in args.setups}):
        columns = [column for column, setup in SETUPS.items() if column in args.setups and setup.nodes == nodes]
        commands = shape.writes if nodes > 1 else shape.reads + shape.writes
        if not commands and "one" not in columns:
            continue
        with contextlib.ExitStack() as stack:
            clusters = [Cluster(stack, group) for group in stack.enter_context(uses.groups_of(systems, nodes, CPUS))]
            store(results, clusters, name, shape, batches, has_memory="one" in columns)
            for column, command in itertools.product(columns, commands):
                measure_command(results, clusters, name, shape, command, column, args)


def measure_shape(results: Results, systems: list[str], name: str, shape: Shape, args: argparse.Namespace) -> None:
    batches = shapes_data.batches(shape)
    order = spread.in_turns(systems, args.rounds)
    for number in range(args.rounds):
        progress(f"{name}: round {number + 1} of {args.rounds}")
        results.figures.round = number
        measure_round(results, list(itertools.islice(order, len(systems))), name, shape, batches, args)


def scale(text: str) -> float:
    if not 0 < float(text) <= 10:
        raise argparse.ArgumentTypeError("must be above 0, and at most 10")
    return float(text)


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", **some_of(list(shapes_data.shapes(1))))
    parser.add_argument("--setups", **some_of(list(SETUPS)))
    parser.add_argument("--peers", **some_of([*PEERS, "redis-tls", "redis-debian", "anneal-beside"]) | {"default": PEERS})
    parser.add_argument("--rounds", type=positive, default=5)
    parser.add_argument("--turns", type=positive, default=2, help="of each command in a round")
    parser.add_argument("--requests", type=positive, default=24000, help="in a turn of most shapes, with pipelines")
    parser.add_argument("--scale", type=scale, default=1.0, help="multiplies the keys, the items and the requests")
    return parser.parse_args()


def main() -> None:
    args = options()
    systems = list(dict.fromkeys(["anneal", *args.peers] + ["anneal-beside"] * bool(os.environ.get("BESIDE"))))
    missing = [servers.TABLE[system][0][0] for system in systems if not servers.find(system)]
    if missing := missing + ["redis-benchmark"] * (not shutil.which("redis-benchmark")):
        sys.exit("not found: " + ", ".join(missing))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    notes = [*map(servers.version, systems), f"load of the machine before the run: {os.getloadavg()[0]:.1f}",
             f"ROUNDS={args.rounds} TURNS={args.turns} REQUESTS={args.requests} SCALE={args.scale:g}",
             f"in brackets: the 95 % interval, or the range if there are fewer than {spread.FEWEST} samples"]
    results = Results()
    try:
        for name, shape in shapes_data.shapes(args.scale).items():
            if name in args.only:
                measure_shape(results, systems, name, shape, args)
    finally:  # an interrupted run keeps its rounds
        print("\n".join("- " + note for note in notes), *results.tables(systems), sep="\n\n")


if __name__ == "__main__":
    main()
