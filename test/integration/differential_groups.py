"""differential.py through a node that passes commands on: first to one group that has all slots, then to three that share them.

differential_groups.py [COMMANDS] [SEED]
"""

import contextlib
import random
import re
import sys

import differential
import grammar
from groups import add, group_of, grouped, serve

SPLIT = {b"MGET", b"MSET", b"DEL", b"UNLINK", b"EXISTS", b"TOUCH", b"RENAME", b"RENAMENX", b"COPY"}

differential.ACCEPTED[:0] = [
    ("a transaction that runs in another group cannot change the scripts, or swap databases if it is split", True,
     lambda c, a, _: c[0] == b"EXEC" and differential.is_error(a)
     and re.search(rb"'(swapdb|(script|function)\|\w+)' cannot be part of it", a)),
    ("transactions and scripts cannot use the keys of all groups", True,
     lambda c, a, _: differential.is_error(a) and b"the keys of all groups" in a),
    ("keys that are used together, or by a pattern, must be in one group", True,
     lambda c, a, _: differential.is_error(a) and b"CROSSSLOT" in a and b"set split-transactions" not in a
     and (c[0] not in SPLIT or b"the script uses" in a)),
]


def crosses(command):
    """Most of these would be refused, and the comparison would begin anew too often."""
    groups = {group_of(word.decode("latin-1"), 3) for word in command[1:] if word in grammar.ALL_KEYS}
    return len(groups) > 1 and command[0] not in SPLIT


@contextlib.contextmanager
def to_one_group(program):
    with grouped("a", redis=program) as (cluster, clients):
        serve(clients + [add(cluster, "b")], cluster.names)
        yield cluster.ports[1], cluster.redis.port


@contextlib.contextmanager
def to_three_groups(program):
    with grouped("abc", "--split-transactions", "yes", redis=program) as (cluster, _):
        yield cluster.ports[1], cluster.redis.port


if __name__ == "__main__":
    number = int(sys.argv[1]) if len(sys.argv) > 1 else 100000
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else random.SystemRandom().randrange(1 << 32)
    is_alike = differential.run(number // 2, seed, servers=to_one_group)
    grammar.LEFT_OUT.append(crosses)
    sys.exit(0 if is_alike and differential.run(number // 2, seed, servers=to_three_groups) else 1)
