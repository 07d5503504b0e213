"""The SSD is invisible: a node alone that moves all values to its files before each command must answer as redis-server does.

The rounds are those of differential_evicted.py, where "large" is here a second client of the same node. They also have the commands
that list and count keys. The seed of a run is printed, and replays it."""
import sys
import tempfile

from differential import CHECKS, must
from differential_evicted import Sides, Small, arguments, compare, number_in_info
from evicted_grammar import SEVERAL, Rounds, lines
from servers import Cluster

LISTINGS = "DBSIZE\nKEYS *\nSCAN 0 COUNT 100000 [TYPE type]"


class Alone(Small):
    peers = 0


class ListingRounds(Rounds):
    def __init__(self, r):
        super().__init__(r)
        self.lines += lines(LISTINGS) * 6


def plainly(server, *command):
    return server.ask(*command)


def in_transaction(server, *command):
    return [server.ask(*one) for one in ([b"MULTI"], command, [b"EXEC"])][-1][0]


def in_script(server, *command):
    return server.ask(b"EVAL", SEVERAL, b"0", b"%d" % len(command), *command)[0]


def check_listings(r, ours, theirs):
    """The pages of SCAN and the reply of RANDOMKEY differ from Redis's, so rounds cannot judge them."""
    ask = r.choice([plainly, in_transaction, in_script])
    narrowed = r.choice([[], [b"MATCH", b"*[1s]*"], [b"TYPE", r.choice([b"string", b"hash", b"set", b"zset", b"list", b"stream"])]])
    cursor, found, count = None, [], r.choice([b"1", b"7", b"100"])
    while cursor != b"0":
        cursor, page = ask(ours, b"SCAN", cursor or b"0", b"COUNT", count, *narrowed)
        found += page
    wanted = theirs.ask(b"SCAN", b"0", b"COUNT", b"100000", *narrowed)[1]
    must(sorted(found) == sorted(wanted), [ask.__name__, b"SCAN", count, *narrowed], sorted(found), sorted(wanted))
    key, keys = ask(ours, b"RANDOMKEY"), theirs.ask(b"KEYS", b"*")
    must(key in (keys or [None]), [ask.__name__, b"RANDOMKEY"], key, keys)


class SsdSides(Sides):
    new_small, new_rounds, checks, fetches = Alone, ListingRounds, CHECKS + [check_listings] * len(CHECKS), b"ssd_reads"

    def held_keys(self):
        """The keys that a command finds without reading the files."""
        def is_read_back(key):
            self.small.evict()
            before = number_in_info(self.small.control, b"ssd", b"ssd_hits")
            self.small.client.ask(b"DUMP", key)
            return number_in_info(self.small.control, b"ssd", b"ssd_hits") > before

        return [key for key in self.redis["small"].ask(b"KEYS", b"*") if not is_read_back(key)]


def main():
    args = arguments(__doc__)
    with tempfile.TemporaryDirectory(prefix="anneal-test-") as folder:
        with Cluster(1, "--shards", "16", "--maxmemory", "1gb", "--ssd-dir", folder, "--ssd-max-size", "16mb",
                     "--evicted-writes-ms", "20000", redis=True) as cluster:
            return compare(cluster, args.commands, args.seed, not args.keep, SsdSides)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
