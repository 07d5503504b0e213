"""differential.py with all databases decided, through a node that is no voter.

differential_decided.py [COMMANDS] [SEED]
"""

import contextlib
import random
import re
import sys

import differential
from voters import voting

differential.ACCEPTED.append(
    (
        "a transaction or script that runs at the leader cannot flush the keys of the client's node",
        True,
        lambda c, a, _: differential.is_error(a)
        and (c[0] == b"EXEC" or b"this script runs on decided keys" in a)
        and re.search(rb"'flushall' uses (decided and )?merged", a),
    )
)


@contextlib.contextmanager
def through_a_peer(program):
    with voting(2, 1, rule=["--decided-databases", " ".join(map(str, range(16)))], redis=program) as (cluster, _):
        yield cluster.ports[1], cluster.redis.port


if __name__ == "__main__":
    number = int(sys.argv[1]) if len(sys.argv) > 1 else 100000
    seed = int(sys.argv[2]) if len(sys.argv) > 2 else random.SystemRandom().randrange(1 << 32)
    sys.exit(0 if differential.run(number, seed, servers=through_a_peer) else 1)
