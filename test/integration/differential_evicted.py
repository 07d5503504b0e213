"""Eviction is invisible while another node has the value: a small node in front of a large one must answer as redis-server does.

The small node evicts all keys before each command, transaction and script. Rounds come from evicted_grammar.py, and differential.py
judges the replies. After each round, the large node must have Redis's keys and values in all databases. A round that fails is
shortened before it is printed. The seed of a run is printed, and replays it."""
import argparse
import collections
import functools
import itertools
import random
import shlex
import sys
import time

from differential import CHECKS, Connection, Difference, Transaction, explain, is_error, judge, lag, must
from evicted_grammar import DATABASES, SEVERAL, Rounds, Step, several_of, values, words
from grammar import SCRIPTS
from servers import PATIENCE, Cluster, until

ROUND = 100
SMALL = ["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"]
SHORTEN_S = 60
READS = {b"+string": b"GET", b"+hash": b"HGETALL", b"+set": b"SMEMBERS", b"+zset": b"ZRANGE 0 -1 WITHSCORES", b"+list": b"LRANGE 0 -1",
         b"+stream": b"XRANGE - +"}


def ask_all(connection, commands):
    connection.send(commands)
    return [connection.reply() for _ in commands]


def number_in_info(connection, section, name):
    return int(dict(line.split(b":", 1) for line in connection.ask(b"INFO", section).split(b"\r\n") if b":" in line)[name])


class Small:
    """A client of the small node. Before each of its commands, the large node gets the client's writes and the small one evicts."""

    peers = 1

    def __init__(self, port, evicts):
        self.client, self.control = Connection(port), Connection(port)
        self.eviction = [b"DEBUG", b"EVICT"] if evicts else [b"EXISTS", b"no such key"]
        self.wait, self.waited = [b"WAIT", b"%d" % self.peers, b"20000"], b":%d" % self.peers
        self.in_transaction = False

    def evict(self):
        deadline = time.monotonic() + 10 * PATIENCE
        while True:
            # WAIT counts the writes of its own connection. A transaction would queue it, but has written nothing yet.
            peers, left = ask_all(self.control if self.in_transaction else self.client, [self.wait, self.eviction])
            must(peers == self.waited and not is_error(left), [self.wait, self.eviction], [peers, left])
            if left == b":0":
                return
            must(time.monotonic() < deadline, self.eviction, left, "(keys stay in memory, although they could go)")
            time.sleep(0.001)

    def ask(self, *command):
        self.evict()
        name = command[0].upper()
        reply = self.client.ask(*command)
        if name == b"EXEC" or name in (b"MULTI", b"DISCARD") and not is_error(reply):
            self.in_transaction = name == b"MULTI"
        return reply


class ScriptedTransaction(Transaction):
    """Also takes the reply of the script SEVERAL apart, and sees which watched keys its commands use."""

    def answers(self, command, a, b):
        found = []
        for outer, ours, theirs in super().answers(command, a, b):
            inner = several_of(outer)
            if inner and isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs) == len(inner):
                for one, *replies in zip(inner, ours, theirs):
                    found += super().answers([b"EVAL", SCRIPTS[1], b"0", *one], *replies)
            else:
                found.append((outer, ours, theirs))
        return found


class Sides:
    """The two nodes and redis-server. Each client of a node has a twin at Redis."""

    new_small, new_rounds, checks = Small, Rounds, CHECKS
    fetches = b"gossip_fetches_answered"  # the field of INFO that counts the values that came back

    def __init__(self, cluster, evicts):
        self.large, self.waiter = Connection(cluster.ports[-1]), Connection(cluster.ports[0])
        self.small = self.new_small(cluster.ports[0], evicts)
        self.redis = {who: Connection(cluster.redis.port) for who in ("small", "large", "waiter")}
        self.allowed = {}

    def twins(self):
        return [(self.small.client, self.redis["small"]), (self.large, self.redis["large"]), (self.waiter, self.redis["waiter"])]

    def select(self, database):
        for connection in itertools.chain(*self.twins()):
            must(connection.ask(b"SELECT", database) == b"+OK", b"SELECT", database)

    def end_transaction(self):
        for connection in self.twins()[0]:
            ask_all(connection, [[b"DISCARD"], [b"UNWATCH"]])
        self.small.in_transaction = False

    def begin(self, protocol):
        self.end_transaction()
        for connection in self.twins()[0]:
            ask_all(connection, [[b"HELLO", protocol], [b"FLUSHALL"]])
        self.select(b"0")
        self.small.evict()

    def stock(self, who, commands):
        ours = ask_all(self.small.client if who == "small" else self.large, commands + [self.small.wait])
        must(ours[-1] == self.small.waited, self.small.wait, ours[-1])
        return any(judge(*answer, self.allowed, []) for answer in zip(commands, ours, ask_all(self.redis[who], commands)))

    def at_large(self, command):
        self.small.evict()
        return self.stock("large", [command])

    def play(self, protocol, steps):
        """Returns the steps that were compared, and whether the states are still equal: some accepted differences end a round."""
        self.begin(protocol)
        lag.begin_batch()
        stock, rest = [step for step in steps if step.is_stock], [step for step in steps if not step.is_stock]
        if stock and self.stock(stock[0].who, [step.command for step in stock]):
            return [], False
        transaction = ScriptedTransaction()
        for i, (who, command, _) in enumerate(rest):
            if who == "large":
                apart = self.at_large(command)
            else:
                answers = transaction.answers(command, self.small.ask(*command), self.redis["small"].ask(*command))
                apart = any(judge(*answer, self.allowed, []) for answer in answers)
            if apart:
                return rest[:i + 1], False
        self.end_transaction()
        self.compare_large()
        return rest, True

    def compare_large(self):
        """A wrong write shows here, also if no later command of the round reads its key."""
        self.small.evict()
        theirs, commands = self.redis["large"], []
        for database in DATABASES:
            keys = ask_all(theirs, [[b"SELECT", database], [b"KEYS", b"*"]])[1]
            commands += [[b"SELECT", database], [b"KEYS", b"*"]]
            for key, kind in zip(keys, ask_all(theirs, [[b"TYPE", key] for key in keys])):
                name, *rest = READS[kind].split()
                commands += [[name, key, *rest], [b"EXPIRETIME", key]]
        for answer in zip(commands, ask_all(self.large, commands), ask_all(theirs, commands)):
            judge(*answer, self.allowed, ["the round, at the large node"])

    def both(self, command):
        judge(command, self.small.ask(*command), self.redis["small"].ask(*command), self.allowed, [])

    def held_keys(self):
        """How many keys are in the small node's memory."""
        return number_in_info(self.small.control, b"memory", b"keys_in_memory")


# ------------------------------------------------------------------- clients that wait

# What is written first, what a client waits in, and what wakes it. The client is in database 0, and all keys are evicted while it waits.
WAKES = [
    (b"RPUSH to a b", b"BLMOVE from to LEFT RIGHT 20", b"RPUSH from c"),
    (b"SET to text", b"BLMOVE from to LEFT RIGHT 20", b"RPUSH from c"),
    (b"RPUSH old a b", b"BLPOP new 20", b"RENAME old new"),
    (b"ZADD old 1 a 2 b", b"BZPOPMIN new 20", b"COPY old new"),
    (b"SADD old 2 1", b"BLMPOP 20 1 new LEFT", b"SORT old STORE new"),
    (b"SELECT 1; RPUSH jobs a b", b"BLPOP jobs 20", b"MOVE jobs 0"),
    (b"SELECT 1; RPUSH jobs a b", b"BRPOP jobs 20", b"SWAPDB 0 1"),
    (b"XADD log 1-1 a 1", b"XREAD BLOCK 20000 STREAMS log 1-1", b"XADD log 2-1 b 2"),
    (b"XADD log 1-1 a 1; XGROUP CREATE log g $", b"XREADGROUP GROUP g c BLOCK 20000 STREAMS log >", b"XADD log 2-1 b 2"),
]


def check_waiter(sides, first, waits, wakes):
    sides.begin(b"2")
    for command in first.split(b";"):
        sides.both(command.split())
    sides.small.evict()
    for waiter, other in ((sides.waiter, sides.small.control), (sides.redis["waiter"], sides.redis["small"])):
        waiter.send([waits.split()])
        until(lambda: number_in_info(other, b"clients", b"blocked_clients") == 1)
    sides.both(wakes.split())
    judge(waits.split(), sides.waiter.reply(), sides.redis["waiter"].reply(), sides.allowed, [first, wakes])
    must(sides.waiter.ask(*sides.small.wait) == sides.small.waited, sides.small.wait)
    sides.compare_large()


# -------------------------------------------------------------------------------- runs

# Sequences that are too rare for a short run to draw. The first ones meet a node that has not run any script yet.
KEPT = [
    b"SET k v; MULTI; SETEX k -1 w; GET k; EXEC",
    b"RPUSH list 1; HSET u_1 n v; MULTI; SORT list BY nosort GET u_*->n; EXEC",
    b"SET k v; SELECT 1; WATCH k; SWAPDB 0 1; MULTI; EXEC",
    b"SET k v; SELECT 1; MULTI; EVAL redis.call('SWAPDB',0,1) 0; GET k; EXEC",
]


def check_that_all_is_evicted(r, sides):
    """Keys of all types leave the small node in every database. Otherwise equal replies would prove nothing."""
    sides.begin(b"2")
    for database in DATABASES:
        sides.stock("small", [[b"SELECT", database], *itertools.chain(*values(r))])
        sides.small.evict()
        held = sides.held_keys()
        must(not held, words(b"DEBUG EVICT"), held, "(the small node still holds keys of database %s)" % database.decode())


def difference_in(connect, protocol, steps):
    """Plays the steps on new connections, since a difference may leave replies unread."""
    try:
        connect().play(protocol, steps)
    except Difference as difference:
        return difference
    except (EOFError, OSError):
        show("a server has ended, or does not answer, in this part of the round", protocol, steps)
        raise
    return None


def shortened(connect, protocol, steps, difference):
    """Leaves out ever smaller runs of steps, as long as some difference remains. Returns the steps and their difference."""
    deadline, size = time.monotonic() + SHORTEN_S, len(steps)
    while size > 1:
        size = (size + 1) // 2
        for at in reversed(range(0, len(steps), size)):
            fewer = steps[:at] + steps[at + size:]
            found = time.monotonic() < deadline and difference_in(connect, protocol, fewer)
            if found:
                steps, difference = fewer, found
    return steps, difference


def show(title, protocol, steps):
    print(f"{title} (RESP{protocol.decode()}; SEVERAL is a script of evicted_grammar.py):")
    for step in steps:
        line = " ".join("SEVERAL" if word == SEVERAL else shlex.quote(repr(word)[2:-1]) for word in step.command)
        print(f"  {step.who}{'' if step.is_stock else ', evicted'}> {line}")


def compare(cluster, count, seed, evicts, kind=Sides):
    r, connect = random.Random(seed), functools.partial(kind, cluster, evicts)
    Connection(cluster.redis.port).ask(b"CONFIG", b"SET", b"hz", b"500")  # else a BLPOP that waits for 1 ms takes 100 there
    rounds, sides, names, started = kind.new_rounds(r), connect(), collections.Counter(), time.monotonic()
    playing = None
    try:
        if evicts:
            check_that_all_is_evicted(r, sides)
        for sequence in KEPT:
            playing = b"2", [Step("small", command.split()) for command in sequence.split(b";")]
            sides.play(*playing)
        while names.total() < count:
            playing = r.choice([b"2", b"3"]), rounds.round(ROUND)
            compared, states_are_equal = sides.play(*playing)
            playing = None
            names.update(step.command[0].upper() for step in compared)
            if states_are_equal:
                sides.select(r.choice(DATABASES[:3]))
                r.choice(sides.checks)(r, sides.small, sides.redis["small"])
        for story in WAKES:
            check_waiter(sides, *story)
        fetched = number_in_info(sides.small.control, b"all", sides.fetches)
        must(fetched >= count // 10 or not evicts, b"INFO", fetched, "(too few values came back)")
    except Difference as difference:
        explain(seed, names.total(), difference)
        if playing:
            steps, last = shortened(connect, *playing, difference)
            show("the round, shortened", playing[0], steps)
            explain(seed, names.total(), last)
        return False
    except (EOFError, OSError):
        print(f"seed {seed}, after {names.total()} commands: a server has ended, or does not answer")
        if playing:
            show("the round", *playing)
        raise
    print(f"{names.total()} commands compared, of {len(names)} names, {fetched} evicted values fetched, seed {seed}, "
          f"{time.monotonic() - started:.0f} s; {sum(sides.allowed.values())} accepted differences")
    return True


def arguments(description):
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commands", nargs="?", type=int, default=20000)
    parser.add_argument("seed", nargs="?", type=int, default=random.SystemRandom().randrange(1 << 32))
    parser.add_argument("--keep", action="store_true", help="evict nothing: a difference that remains has another cause")
    return parser.parse_args()


def main():
    args = arguments(__doc__)
    with Cluster(2, "--evicted-reads-ms", "20000", redis=True, own={0: SMALL}) as cluster:
        nodes = [Connection(port) for port in cluster.ports]
        until(lambda: all(number_in_info(node, b"replication", b"peers_up") == 1 for node in nodes))
        until(lambda: args.keep or nodes[0].ask(b"DEBUG", b"EVICT") == b":0")  # refused until the node knows its peer's limit
        return compare(cluster, args.commands, args.seed, not args.keep)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
