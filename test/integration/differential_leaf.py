"""differential.py through a leaf: first in pipelines, then one command at a time, with each read twice so that a copy answers it.

differential_leaf.py [COMMANDS] [SEED]
"""

import contextlib
import random
import sys

import differential
from connection import Connection
from leaves import Leaf, members


class Repeating(differential.Generator):
    reads = set()

    def commands(self, count):
        return [command for command in super().commands(count) for _ in range(1 + (command[0].lower() in self.reads))]


class Stepping(Connection):
    """In a pipeline, a leaf forwards the reads that stand between writes."""

    def __init__(self, port):
        self.inner, self.unsent = Connection(port), []

    def send(self, commands):
        self.unsent += commands

    def reply(self):
        return self.inner.ask(*self.unsent.pop(0))


def run(count, seed):
    hits = []

    @contextlib.contextmanager
    def through_a_leaf(program):
        with members(1, redis=program) as cluster, Leaf(cluster.ports, "--leaf-stale-ms", "600000") as leaf:
            Repeating.reads = {name.encode() for name in leaf.client.acl_cat("read")}
            yield leaf.port, cluster.redis.port
            hits.append(leaf.info()["leaf_hits"])

    if not differential.run(count // 2, seed, servers=through_a_leaf):
        return False
    differential.Generator, differential.Connection = Repeating, Stepping
    if not differential.run(count // 2, seed, servers=through_a_leaf):
        return False
    print(f"copies have answered {hits[-1]} of these; a tenth is required")
    return hits[-1] >= count // 20


if __name__ == "__main__":
    number = int(sys.argv[1]) if len(sys.argv) > 1 else 100000
    sys.exit(0 if run(number, int(sys.argv[2]) if len(sys.argv) > 2 else random.SystemRandom().randrange(1 << 32)) else 1)
