"""Random rounds for differential_evicted.py: a stock of keys of all types in several databases, and then commands on them.

The commands are those of grammar.py. Transactions, scripts and commands that reach beyond their declared keys or their database are
more frequent here."""
import collections

from grammar import ALL_KEYS, KEYS, POOLS, WAITS, Generator, parse, without_script

# `who` is the node that gets the command, "small" or "large". Keys are evicted before each step, unless it belongs to the stock.
Step = collections.namedtuple("Step", "who command is_stock", defaults=[False])

DATABASES = [b"0", b"1", b"2", b"15"]
# Runs several commands, and returns their replies. ARGV has the number of words of each command, and then these words.
SEVERAL = (b"local replies, at = {}, 1 while at <= #ARGV do local words = tonumber(ARGV[at]) "
           b"replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + words)) at = at + words + 1 end return replies")

FREQUENT = """
SELECT db
SELECT db
MOVE k db
COPY k k DB db [REPLACE]
SWAPDB db db
RENAME k k
SORT ss BY w_* [DESC|GET pat|GET u_*->n]
SORT ss BY u_*->w GET # GET w_* [DESC|STORE so]
SORT so BY nosort GET w_* GET u_*->n
SORT_RO ss BY {t}w_* [DESC|GET {t}w_*]
BLPOP kl kl wait
BLMOVE kl kl end end wait
BZPOPMIN kz kz wait
XREAD BLOCK ms STREAMS kx 0
"""
# Members are new. Adding an existing member changes nothing in Redis, but is a write here, which a WATCH on another node notices.
WRITES = """
SET ks v
APPEND ks v
INCR ks
HSET kh m v
HDEL kh m
HINCRBY kh m 1
SADD km new
SREM km m
ZADD kz 7 new
ZINCRBY kz 1 m
RPUSH kl m
LPOP kl
XADD kx id m v
DEL k
EXPIREAT k 9999999999
PERSIST k
"""


def lines(text):
    return [parse(line) for line in text.strip().splitlines()]


def words(text, *values):
    return (text % values).split()


def values(r):
    """For each key of the grammar, the commands that write a value of the key's type. None of them is an increment."""
    def some(pool):
        return r.sample(POOLS[pool], r.randint(1, 5))

    found = [[[b"SET", key, r.choice(POOLS["v"])]] for key in KEYS["ks"] + KEYS["k"][:3]]
    found += [[[b"SADD", key, *some("m")]] for key in KEYS["km"]]
    found += [[[b"HSET", key, field, r.choice(POOLS["v"])] for field in some("m")] for key in KEYS["kh"]]
    found += [[[b"ZADD", key, b"%d" % r.randrange(5), member] for member in some("m")] for key in KEYS["kz"]]
    found += [[[b"RPUSH", key, *some("m") * r.choice([1, 1, 40])]] for key in KEYS["kl"]]
    found += [[words(b"GEOADD %s 13.361389 38.115556 a 15.087269 37.502669 b", key)] for key in KEYS["kg"]]
    found += [stream(r, key) for key in KEYS["kx"] + POOLS["xs"]]
    found += [[[b"PFADD", key, *some("hm")]] for key in POOLS["hl"]]
    found += [[words(b"ZADD %s 0 a 0 c 0 d", key)] for key in POOLS["nl"]]
    found += [[[b"SADD", key, *some("sv")]] for key in POOLS["sn"]]
    found += [[words(b"ZADD y0 1 10 2 1 3 2")], [[b"RPUSH", b"o0", *some("sv")]]]
    weights = iter(r.sample(range(100), 20))
    found.append([words(b"SET %s%s %d", tag, key, next(weights)) for key in POOLS["sw"] for tag in (b"", b"{t}")])
    found.append([words(b"HSET %s w %d n of%s", key, next(weights), key) for key in POOLS["su"]])
    return found


def stream(r, key):
    commands = [words(b"XADD %s 1-1 a 1", key), words(b"XADD %s 2-1 b 2", key), words(b"XGROUP CREATE %s g1 0", key),
                words(b"XREADGROUP GROUP g1 c1 COUNT 1 STREAMS %s >", key)]
    return commands[:r.randint(1, 4)]


def several_of(command):
    """The commands that the script SEVERAL runs, or None if this is another command."""
    if command[1:2] != [SEVERAL]:
        return None
    rest, commands = command[3 + int(command[2]):], []
    while rest:
        commands.append(rest[1:1 + int(rest[0])])
        rest = rest[1 + int(rest[0]):]
    return commands


class Rounds(Generator):
    def __init__(self, r):
        super().__init__(r)
        self.lines += lines(FREQUENT) * 4 + lines("FLUSHDB") * 20  # grammar.RARE lets one FLUSHDB in 20 pass
        self.writes = lines(WRITES)

    def word(self, w):
        return b"new%d" % next(self.times) if w == "new" else super().word(w)

    def is_comparable(self, command):
        """OBJECT FREQ tells how an eviction policy counts, which differs from Redis by design."""
        inner = [word.upper() for word in without_script(command)]
        return inner[:2] != [b"OBJECT", b"FREQ"]

    def single(self, wrong):
        return next(filter(self.is_comparable, iter(lambda: Generator.command(self, wrong), None)))

    def command(self, wrong=0.05):
        return self.script() if self.r.random() < 0.12 else self.single(wrong)

    def write(self):
        return self.valid(self.r.choice(self.writes))

    def script(self):
        """Every second script begins with a write. A script declares all of its keys, some, or none."""
        commands = [self.write()] * self.r.randrange(2) + [without_script(self.single(0.02)) for _ in range(self.r.randint(1, 3))]
        if any(command[0].upper() in WAITS or b"BLOCK" in map(bytes.upper, command) for command in commands):
            return self.script()  # Redis 7.0 refuses these in scripts
        share = self.r.choice([0, 0.5, 1])
        keys = [word for command in commands for word in command[1:] if word in ALL_KEYS and self.r.random() < share]
        return [b"EVAL", SEVERAL, b"%d" % len(keys), *keys] + [word for command in commands for word in [b"%d" % len(command), *command]]

    def stock(self):
        """Most keys in three databases, written at one of the nodes. Some keys have an expiry, or increments."""
        commands = []
        for database in DATABASES[:3]:
            commands.append([b"SELECT", database])
            for writes in values(self.r):
                if self.r.random() < 0.7:
                    commands += writes + [[b"EXPIREAT", writes[0][1], b"9999999999"]] * (self.r.random() < 0.2)
            commands += [self.valid(line) for line in lines("INCR ks\nHINCRBY kh m 1\nZINCRBY kz 1 m")]
        who = self.r.choice(["small", "large"])
        return [Step(who, command, True) for command in commands]

    def round(self, count):
        """The stock, and about so many steps. A few of them are writes at the large node, to keys that the small one has evicted."""
        steps, database = self.stock(), self.r.choice(DATABASES[:3])
        steps += [Step(who, [b"SELECT", database]) for who in ("small", "large")]
        count += len(steps)
        while len(steps) < count:
            for command in self.transaction() if self.r.random() < 0.12 else [self.command()]:
                steps += [Step("large", self.write())] if self.r.random() < 0.05 else []
                steps.append(Step("small", command))
        return steps
