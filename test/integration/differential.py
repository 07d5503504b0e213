"""Random commands to anneal and to a real redis-server: the replies must be the same, byte for byte.

    differential.py [COMMANDS] [SEED]

Commands come from grammar.py in batches. Replies whose order is nobody's promise are sorted first.
What hangs on chance (SPOP, SRANDMEMBER, HRANDFIELD, ZRANDMEMBER, RANDOMKEY) or takes several calls (the SCANs) is
asked between the batches, and judged by what it may say. ACCEPTED lists the differences that are none,
each with its reason, and versions.py those of single versions of Redis. Everything else is a bug of ours.
The seed of a run is printed, and replays it.
"""
import contextlib
import random
import re
import sys
import time

from connection import Connection, Error, is_error, none_is_error, shape
from consumer_versions import in_groups, without_active_times
from grammar import ALL_KEYS, GRAMMAR, KEYS, MAX, Generator, without_script
from servers import REDIS_VERSION, Cluster
from versions import SCANS, explain_by_version, translated

BATCH = 100
UNORDERED = {b"SMEMBERS", b"SINTER", b"SUNION", b"SDIFF", b"HKEYS", b"HVALS", b"KEYS", b"SPOP", b"SRANDMEMBER", b"ZRANDMEMBER"}
PAIRED = {b"HGETALL"}
TIMES = {b"TTL": 2, b"PTTL": 2000, b"EXPIRETIME": 2, b"PEXPIRETIME": 2000}  # how far the clocks of two processes may be apart


def key_of(item):
    return repr(item)


def pairs(reply):
    if reply and isinstance(reply[0], list):
        return sorted(map(tuple, reply), key=key_of)
    return sorted(zip(reply[::2], reply[1::2]), key=key_of)


def without_times(command, reply):
    """Replies about consumer groups without the times when consumers were seen and entries delivered, which two servers do not share."""
    name, what = command[0].upper(), command[1].upper() if len(command) > 1 else b""
    if name == b"XPENDING" and len(command) > 3:
        return [[entry[0], entry[1], int(entry[2][1:]) > 1000000, entry[3]] for entry in reply]
    if name == b"XINFO" and what == b"CONSUMERS":
        return [[consumer[2 * consumer[::2].index(field) + 1] for field in (b"name", b"pending")] + [b"idle" in consumer[::2]]
                + [dict(zip(consumer[::2], consumer[1::2])).get(b"inactive") == b":-1"] * (REDIS_VERSION != "7.0")
                for consumer in reply]  # in a script, fields come in the order of a Lua table
    if name == b"XINFO" and what == b"STREAM" and b"entries" in reply:
        groups = reply.index(b"groups") + 1  # the last field, but in a script fields come in the order of a Lua table
        return reply[:groups] + [[full_group(dict(zip(group[::2], group[1::2]))) for group in reply[groups]]] + reply[groups + 1:]
    return reply


def full_group(group):
    group[b"pending"] = [[entry[0], entry[1], entry[3]] for entry in group[b"pending"]]
    consumers = [dict(zip(c[::2], c[1::2])) for c in group[b"consumers"]]
    group[b"consumers"] = [(c[b"name"], c[b"pel-count"], [[entry[0], entry[2]] for entry in c[b"pending"]]) for c in consumers]
    return group


def normal(command, reply):
    name = command[0].upper()
    if not isinstance(reply, list):
        return reply
    if name in (b"XPENDING", b"XINFO"):
        return without_times(command, reply)
    if name == b"COMMAND" and reply and isinstance(reply[0], list) and len(reply[0]) == 2:
        return [[key, sorted(flags, key=key_of)] for key, flags in reply]  # in a script, each flag is a table, and they have no order
    if name in SCANS:
        paired = name in (b"HSCAN", b"ZSCAN") and not {b"NOVALUES", b"NOSCORES"} & {word.upper() for word in command}
        return [reply[0], pairs(reply[1]) if paired else sorted(reply[1], key=key_of)]
    if name in PAIRED or (name in (b"HRANDFIELD", b"ZRANDMEMBER") and len(command) == 4):
        return pairs(reply)
    if name in UNORDERED or name == b"HRANDFIELD":
        return sorted(reply, key=key_of)
    return reply


def without_place(reply):
    """An error says in which script, and where, it was raised."""
    return Error(re.split(rb"(?<! in) script: ", reply)[0]) if isinstance(reply, Error) else reply


def said_in_script(command, reply):
    """What the command has said that a script runs."""
    script = command[1]
    if isinstance(reply, list) and len(reply) == 2 and b"{type(r), r}" in script:
        return reply[1]
    if isinstance(reply, list) and len(reply) == 2 and b"{pcall(" in script:
        return reply[1] if reply[0] == b":1" else Error(reply[1])
    return without_place(reply)


# ------------------------------------------------------------------- what may differ

def floats(ours, theirs):
    return abs(float(ours) - float(theirs)) <= 1e-6 * max(1, abs(float(theirs)))


class Lag:
    """Two servers run a command at different moments: at most as far apart as the longest batch took."""

    def __init__(self):
        self.began, self.longest_s = None, 0

    def seconds(self):
        return max(self.longest_s, time.monotonic() - self.began) if self.began else 0

    def begin_batch(self):
        self.longest_s, self.began = self.seconds(), time.monotonic()

    def widen(self, name, margin):
        """The margin for a reply of this command. The lag counts twice: when an expiry is set, and when it is read."""
        return max(margin, (1 + 2 * self.seconds()) * (1000 if name.startswith((b"P", b"HP")) else 1))


lag = Lag()


def times_are_near(c, a, b):
    return (c[0] in TIMES and none_is_error(a, b) and int(a[1:]) > 0 < int(b[1:])
            and abs(int(a[1:]) - int(b[1:])) <= lag.widen(c[0], TIMES[c[0]]))


def without_sign(reply):
    if isinstance(reply, (list, tuple)):
        return type(reply)(map(without_sign, reply))
    return b"0" if reply == b"-0" else reply


def named(c, reply):
    """What was found, without the empty name."""
    found = reply[1] if c[0] in SCANS else reply
    return [f for f in found if (f[0] if isinstance(f, tuple) else f) != b""]


NIL_ENDS = b"(a nil ends the reply)"  # is added to a command that a script runs in RESP3: there a nil ends a table


def sort_has_ties(c, a, b):
    """SORT by texts, of which some are equal (for Redis a text ends at a zero byte), or of a set that is not sorted: no order is promised.
    Without LIMIT, the same must be found."""
    words = [w.upper() for w in c]
    if words[0] not in (b"SORT", b"SORT_RO") or not isinstance(a, list) or not isinstance(b, list):
        return False
    weighed, zeros = b"BY" in words, any(w and b"\0" in w for w in a + b)
    loose = b"ALPHA" in words and (weighed or zeros or b"GET" in words) or weighed and b"*" not in c[words.index(b"BY") + 1]
    if loose and b"GET" in words and NIL_ENDS in c:
        return True
    return loose and len(a) == len(b) and (b"LIMIT" in words or sorted(a, key=key_of) == sorted(b, key=key_of))


# reason, whether the states may differ from there on, and when it holds of (command, ours, theirs)
ACCEPTED = [
    ("two clocks", False, times_are_near),
    ("elements that are sorted by equal texts, or not at all", False, sort_has_ties),
    ("Redis forgets to reset errno, so after a number like 1e400 in any command the next SORT fails", True,
     lambda c, a, b: c[0] in (b"SORT", b"SORT_RO") and not is_error(a) and b == Error(b"ERR One or more scores can't be converted into double")),
    ("stars match the empty name too here", False,
     lambda c, a, b: (c[0] == b"KEYS" or c[0] in SCANS) and none_is_error(a, b) and any(set(w) == {42} for w in c if len(w) > 1) and named(c, a) == named(c, b)),
    ("bytes beyond 127 are in order here, negative there (on x86)", False,
     lambda c, a, b: (c[0] == b"KEYS" or c[0] in SCANS) and none_is_error(a, b) and any(b"[" in w and b"-" in w and b"\xff" in w for w in c)),
    ("Redis turns the sign of the least number, which has no other, so LPOS ignores its COUNT", False,
     lambda c, a, b: c[0] == b"LPOS" and b"%d" % -2**63 in c and none_is_error(a, b)),
    ("a scan that is not over after one call", False,
     lambda c, a, b: c[0] in SCANS and none_is_error(a, b) and (a[0] != b"0" or b[0] != b"0")),
    ("collections are small up to another size here, and a set's history does not count", False,
     lambda c, a, b: c[:2] == [b"OBJECT", b"ENCODING"] and {a, b} <= {b"listpack", b"hashtable", b"skiplist", b"intset"}),
    ("a string's encoding goes by its value here, by its history there", False,
     lambda c, a, b: c[:2] == [b"OBJECT", b"ENCODING"] and {a, b} <= {b"int", b"embstr", b"raw"}),
    ("small numbers are one shared object there, and a transaction may still hold a value", False,
     lambda c, a, b: c[:2] == [b"OBJECT", b"REFCOUNT"] and a == b":1" and b in (b":2147483647", b":2")),
    ("increments of scores are summed exactly here; from 2^51 on, Redis rounds each sum", True,
     lambda c, a, b: c[0] in (b"ZINCRBY", b"ZADD") and isinstance(a, bytes) and isinstance(b, bytes) and none_is_error(a, b)
     and a[:1] != b":" and abs(float(b)) >= 2**51 and abs(float(a) - float(b)) <= 1),
    ("of a repeated STORE, Redis names the first key and writes the last; all are named here", False,
     lambda c, a, b: c[0] == b"COMMAND" and c[1].startswith(b"GETKEYS") and c[2].upper().startswith((b"GEORADIUS", b"SORT")) and none_is_error(a, b)
     and all(key in a for key in b) and len(b) < len(a)),
    ("Redis searches the keys of XREADGROUP from its fourth argument on, whatever stands before", False,
     lambda c, a, b: c[0] == b"COMMAND" and c[1].startswith(b"GETKEYS") and c[2].upper() == b"XREADGROUP" and c[3].upper() != b"GROUP" and none_is_error(b)),
    ("idle times depend on the clock", False,
     lambda c, a, b: c[:2] == [b"OBJECT", b"IDLETIME"] and a[:1] == b[:1] == b":"),
    ("how much of an unknown command is quoted", False,
     lambda c, a, b: is_error(a, b) and b"args beginning with" in a and a.split()[:2] == b.split()[:2]),
    ("Redis stores the last count in a HyperLogLog; reads write nothing here", False,
     lambda c, a, b: isinstance(a, bytes) and isinstance(b, bytes) and a[:4] == b"HYLL" and len(a) > 16 and a[15] & 128 and a[:8] + a[16:] == b[:8] + b[16:]),
    ("Redis does not say which key a PFMERGE without sources has", False,
     lambda c, a, b: c[0] == b"COMMAND" and len(c) == 4 and c[2].upper() == b"PFMERGE" and is_error(b)
     and a == {b"GETKEYS": c[3:], b"GETKEYSANDFLAGS": [[c[3], [b"+RW", b"+access", b"+insert"]]]}.get(c[1])),
    ("DUMP writes plain forms here, and compact or compressed ones there", False,
     lambda c, a, b: c[0] == b"DUMP" and none_is_error(a, b) and a and b and a[-10:-8] == b[-10:-8]),
    ("Redis may keep a node of its radix tree for entries that are gone", False,
     lambda c, a, b: c[:2] == [b"XINFO", b"STREAM"] and none_is_error(a, b) and a[:3:2] + a[6:] == b[:3:2] + b[6:] and a[1] == b[1]),
    ("a cursor that no scan gave", False, lambda c, a, b: c[0] in SCANS and none_is_error(a, b) and c[SCANS[c[0]]].strip(b"0")),
    ("a cursor may not hold a zero byte here", False, lambda c, a, b: c[0] in SCANS and a == Error(b"ERR invalid cursor") and b"\0" in c[SCANS[c[0]]]),
    ("the last millisecond of 64 bits is no expiry here", True,
     lambda c, a, b: is_error(a) and b"invalid expire time" in a and none_is_error(b) and MAX in c),
    ("what is beyond long double is no number there", False,
     lambda c, a, b: is_error(a, b) and b"would produce NaN or Infinity" in a and b.endswith((b"is not a valid float", b"is not a float"))),
    ("a border may not hold a zero byte here", True,
     lambda c, a, b: a == Error(b"ERR min or max is not a float") and any(b"\0" in w for w in c[2:5])),
    ("0 has no sign here", False, lambda c, a, b: none_is_error(a, b) and (isinstance(b, list) or c[0][:1] == b"Z") and without_sign(b) == a),
    ("exact decimals here, long double there", True,
     lambda c, a, b: c[0] in (b"INCRBYFLOAT", b"HINCRBYFLOAT") and none_is_error(a, b) and floats(a, b)),
    ("PFCOUNT writes nothing here, so scripts that only read may call it", False,
     lambda c, a, b: c[0] == b"PFCOUNT" and b == Error(b"ERR Write commands are not allowed from read-only scripts.")),
    ("XSETID changes a stream, but Redis forgets to tell the clients that watch it", True,
     lambda c, a, b: c[0] == b"EXEC" and b"XSETID" in c and a is None and isinstance(b, list)),
    ("for Redis, an LTRIM that removes nothing changes a watched key", True,
     lambda c, a, b: c[0] == b"EXEC" and b"LTRIM" in c and b is None and isinstance(a, list)),
    ("SWAPDBs that undo each other before EXEC change no watched key here", True,
     lambda c, a, b: c[0] == b"EXEC" and c.count(b"SWAPDB") > 1 and b is None and isinstance(a, list)),
    ("GETKEYS of Redis takes words like 1e-3 for a number of keys, which the command itself refuses", False,
     lambda c, a, b: c[0] == b"COMMAND" and c[1].startswith(b"GETKEYS") and none_is_error(b) and a == Error(b"ERR Invalid arguments specified for command")
     and any(re.match(rb"\s*\+?\d", w) and not re.fullmatch(rb"0|[1-9]\d*", w) for w in c[3:5])),
    ("Redis takes the word STREAMS for the start of the keys also where it stands in place of a number", False,
     lambda c, a, b: c[0] == b"COMMAND" and c[1].startswith(b"GETKEYS") and none_is_error(b)
     and any(w.upper() in (b"COUNT", b"BLOCK") and after.upper() == b"STREAMS" for w, after in zip(c, c[1:]))),
    ("counters reach to 1.7e21 here", True,
     lambda c, a, b: c[0] in (b"INCRBYFLOAT", b"HINCRBYFLOAT") and is_error(a) and none_is_error(b) and abs(float(b)) > 1e20),
]


def accepted(command, ours, theirs):
    """(reason, whether the states may differ now), or None."""
    folded = [a.upper() for a in command[:2]] + command[2:]
    return next(((why, apart) for why, apart, holds in ACCEPTED if holds(folded, ours, theirs)), None)


# ------------------------------------------------------- what hangs on chance, or goes on

class Difference(Exception):
    pass


def must(condition, *what):
    if not condition:
        raise Difference(what)


def repeats(r, key, command, ours, theirs, population):
    """SRANDMEMBER, HRANDFIELD: as many as asked for, of those there, without repeats unless asked for."""
    count = r.choice([1, 2, 3, 5, 100, -1, -3, -20])
    ask = [command, key, b"%d" % count]
    a, b = ours.ask(*ask), theirs.ask(*ask)
    if is_error(b):
        must(a == b, ask, a, b)
    else:
        must(len(a) == len(b) and set(a) <= population and (count < 0 or len(set(a)) == len(a)), ask, a, b)


def check_random_members(r, ours, theirs):
    key = r.choice(ALL_KEYS)
    for command, listing in ((b"SRANDMEMBER", b"SMEMBERS"), (b"HRANDFIELD", b"HKEYS")):
        there = theirs.ask(listing, key)
        a, b = ours.ask(command, key), theirs.ask(command, key)
        must((a == b) if is_error(b) or b is None else a in there, command, key, a, b)
        repeats(r, key, command, ours, theirs, set() if is_error(there) else set(there))


def check_random_values(r, ours, theirs):
    key, count = r.choice(ALL_KEYS), r.choice([b"2", b"100", b"-9"])
    there, a = theirs.ask(b"HGETALL", key), ours.ask(b"HRANDFIELD", key, count, b"WITHVALUES")
    b = theirs.ask(b"HRANDFIELD", key, count, b"WITHVALUES")
    must((a == b) if is_error(b) else len(a) == len(b) and set(pairs(a)) <= set(pairs(there)), b"HRANDFIELD WITHVALUES", key, a, b)


def check_random_key(r, ours, theirs):
    key = ours.ask(b"RANDOMKEY")
    must((theirs.ask(b"DBSIZE") == b":0") if key is None else theirs.ask(b"EXISTS", key) == b":1", b"RANDOMKEY", key)


def check_pop(r, ours, theirs):
    """From a copy, so that what was popped does not show in what follows."""
    key, pop = r.choice(ALL_KEYS), [b"SPOP", b"popped"] + r.choice([[], [b"1"], [b"2"], [b"5"], [b"100"]])
    for server in (ours, theirs):
        server.ask(b"COPY", key, b"popped", b"REPLACE")
    before, a, b = theirs.ask(b"SMEMBERS", b"popped"), ours.ask(*pop), theirs.ask(*pop)
    left = ours.ask(b"SMEMBERS", b"popped")
    if is_error(b) or b is None or not before:
        must(a == b, pop, key, a, b)
    else:
        gone = [a] if len(pop) == 2 else a
        must(len(gone) == (1 if len(pop) == 2 else len(b)) and sorted(gone + left) == sorted(before), pop, key, before, a, left)
    for server in (ours, theirs):
        server.ask(b"DEL", b"popped")


def scan_all(server, head, tail):
    found, cursor = [], b"0"
    for _ in range(100000):
        cursor, page = server.ask(*head, cursor, *tail)
        found += page
        if cursor == b"0":
            return found
    raise Difference(("a scan without an end", head, tail))


def check_scans(r, ours, theirs):
    """Nothing changes meanwhile: each is found, and here exactly once."""
    tail = [b"COUNT", r.choice([b"1", b"2", b"7", b"100"])]
    must(sorted(scan_all(ours, [b"SCAN"], tail)) == sorted(theirs.ask(b"KEYS", b"*")), b"SCAN", tail)
    key = r.choice(ALL_KEYS)
    for scan, listing in ((b"SSCAN", b"SMEMBERS"), (b"HSCAN", b"HGETALL")):
        there = theirs.ask(listing, key)
        if not is_error(there):
            found = scan_all(ours, [scan, key], tail)
            must(sorted(found) == sorted(there), scan, key, tail, found, there)


def check_moves(r, ours, theirs):
    """A stream with its groups is the same after it went from one server to the other, and back."""
    key, ask = r.choice(KEYS["kx"]), [b"XINFO", b"STREAM", b"moved", b"FULL", b"COUNT", b"0"]
    for source, target in ((theirs, ours), (ours, theirs)):
        dump = source.ask(b"DUMP", key)
        if dump is None:
            continue
        must(target.ask(b"RESTORE", b"moved", b"0", dump) == b"+OK", b"RESTORE", key, dump)
        before, after = source.ask(*ask[:2], key, *ask[3:]), target.ask(*ask)
        if source is ours or REDIS_VERSION == "7.0":
            before, after = without_active_times(before), without_active_times(after)
        if REDIS_VERSION == "7.0":  # its lag counts entries that were removed
            after = in_groups(lambda a, _: {b"lag": a[b"lag"]})(before, after)
        if REDIS_VERSION == "8":
            before, after = translated(ask, None, before), translated(ask, None, after)
        must((before if is_error(before) else before[6:]) == (after if is_error(after) else after[6:]), ask, key, before, after)
        target.ask(b"DEL", b"moved")


CHECKS = [check_random_members, check_random_values, check_random_key, check_pop, check_scans, check_moves]


# ------------------------------------------------------------------------------- runs

def start_over(batch, at, *connections):
    """The states differ from here on, for a reason: let the batch pass and begin again."""
    for c in connections:
        for _ in batch[at + 1:]:
            c.reply()
        must(c.ask(b"FLUSHALL") == c.ask(b"SELECT", b"0") == b"+OK", b"FLUSHALL")


class Transaction:
    """Follows which keys the client watches, and which commands wait for EXEC."""

    def __init__(self):
        self.queue, self.watched, self.users = [], set(), []  # users: names of the commands that have used a watched key

    def answers(self, command, a, b):
        """[(command, ours, theirs)]. The reply of EXEC has one for each command in the queue."""
        name, inner, found = command[0].upper(), without_script(command), [(command, a, b)]
        if name == b"EXEC" and isinstance(a, list) and isinstance(b, list) and len(a) == len(b) == len(self.queue):
            found = list(zip(self.queue, a, b))
        elif name == b"EXEC" and (a is None) != (b is None):
            found = [(command + self.users, a, b)]
        if b == b"+QUEUED":
            self.queue.append(command)
        elif is_error(b):
            pass
        elif name == b"MULTI":
            self.queue = []
        elif name == b"WATCH":
            self.watched.update(command[1:])
        elif name in (b"EXEC", b"DISCARD", b"UNWATCH"):
            self.watched, self.users = set(), []
        elif self.watched & set(inner[1:2]) or (self.watched and inner[0].upper() == b"SWAPDB"):
            self.users.append(inner[0].upper())
        return found


def judge(command, a, b, allowed, before):
    """Whether the states may differ now."""
    shapes = shape(a), shape(b)
    inner = without_script(command)
    if inner is not command:
        a, b = said_in_script(command, a), said_in_script(command, b)
        command = inner + [NIL_ENDS] * (b"setresp(3)" in command[1] and inner[0].upper().startswith(b"SORT"))
    a, b = normal(command, a), normal(command, b)
    if a == b:
        must(shapes[0] == shapes[1], command, *shapes, "are the types for", a)
        return False
    b, rows = explain_by_version(command, a, b)
    excuses = [("in this version, " + row.reason, row.apart) for row in rows] + ([] if a == b else [accepted(command, a, b)])
    must(all(excuses), command, a, b, "after", before)
    for why, _ in excuses:
        allowed[why] = allowed.get(why, 0) + 1
    return any(apart for _, apart in excuses)


def compare(batch, protocol, ours, theirs, tally, allowed):
    """How many replies were compared."""
    transaction = Transaction()
    must(len(ours.ask(b"HELLO", protocol)) == len(theirs.ask(b"HELLO", protocol)), b"HELLO", protocol)
    lag.begin_batch()
    ours.send(batch)
    theirs.send(batch)
    for i, command in enumerate(batch):
        tally[command[0].upper()] = tally.get(command[0].upper(), 0) + 1
        if any(judge(*answer, allowed, batch[max(0, i - 12):i]) for answer in transaction.answers(command, ours.reply(), theirs.reply())):
            start_over(batch, i, ours, theirs)
            return i + 1
    return len(batch)


def short(value):
    text = repr(value)
    return text if len(text) < 2000 else text[:1000] + " ... " + text[-500:]


def explain(seed, done, difference):
    print(f"seed {seed}, after {done} commands:")
    for label, value in zip(("command", "anneal", "redis"), difference.args[0]):
        print(f"  {label:8}{short(value)}")
    for value in difference.args[0][3:]:
        print("         ", *map(short, value if isinstance(value, list) else [value]), sep="\n    ")


@contextlib.contextmanager
def one_node(program):
    with Cluster(1, redis=program) as cluster:
        yield cluster.ports[0], cluster.redis.port


def run(count, seed, lines=GRAMMAR, program=True, checks=CHECKS, servers=one_node):
    r = random.Random(seed)
    generator, tally, allowed, done = Generator(r, lines), {}, {}, 0
    with servers(program) as ports:
        ours, theirs = map(Connection, ports)
        theirs.ask(b"CONFIG", b"SET", b"hz", b"500")  # else a BLPOP that waits for 1 ms takes 100 there
        started, shown = time.monotonic(), 0.0
        try:
            while done < count:
                done += compare(generator.commands(BATCH), r.choice([b"2", b"3"]), ours, theirs, tally, allowed)
                if checks:
                    r.choice(checks)(r, ours, theirs)
                if sys.stdout.isatty() and time.monotonic() - shown > 1:
                    shown = time.monotonic()
                    print(f"\r{done} of {count}", end="", flush=True)
        except Difference as difference:
            explain(seed, done, difference)
            return False
    print(f"{done} commands compared, of {len(tally)} names, seed {seed}, {time.monotonic() - started:.0f} s; accepted:")
    for why, n in sorted(allowed.items(), key=lambda item: -item[1]):
        print(f"{n:10}  {why}")
    return True


if __name__ == "__main__":
    number = int(sys.argv[1]) if len(sys.argv) > 1 else 100000
    sys.exit(0 if run(number, int(sys.argv[2]) if len(sys.argv) > 2 else random.SystemRandom().randrange(1 << 32)) else 1)
