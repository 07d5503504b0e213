"""Random commands to a server that a node imports: after each batch the node must have the same keys, expiries, consumer groups and
functions, and END must answer OK. The node is alone, then one of three groups, and then has some decided keys.

    differential_import.py [COMMANDS] [SEED] [SOURCE...]

A source is 6.2, 7.0, 7.4, 8 or valkey; by default each that can be installed. Redis does not replicate all of a consumer group, so a real
replica runs too. A key in which that differs from the source may be like either, and is then deleted.
"""
import contextlib
import random
import sys
import tempfile

import differential_newer
import grammar
import newer_commands
import newer_fields
from differential import Connection, Difference, explain, is_error, must, pairs
from groups import grouped
from servers import Cluster, until
from test_import import LIBRARY, caught_up, follow, plain, source, status
from voters import voting

BATCH = 200
SOURCES = ["6.2", "7.0", "7.4", "8", "valkey"]
PACKAGES = {"6.2": "redis-server=6.2"}  # differential_newer.py has the others
# With commands whose effect depends on chance or time. A source refuses those that it lacks.
LINES = grammar.GRAMMAR + "".join(getattr(part, name, "") for part in (newer_commands, newer_fields)
                                  for name in ("REDIS_7_4", "REDIS_8", "VALKEY")) + """
SPOP km
SPOP km two
XADD kx * m v
XADD kx MINID ~ id LIMIT lim * m v
XTRIM kx MAXLEN ~ lim [LIMIT lim]
XADD kx IDMP m m * m v
XADD kx IDMPAUTO m * m v
FUNCTION LOAD library
FUNCTION DELETE name
SCRIPT LOAD script
"""
POOLS = {**newer_commands.POOLS, **newer_fields.POOLS, "name": [b"one", b"two"],
         "library": [LIBRARY.format(name).encode() for name in ("one", "two")], "script": grammar.SCRIPTS}
READS = {b"+string": b"GET key", b"+list": b"LRANGE key 0 -1", b"+set": b"SMEMBERS key", b"+hash": b"HGETALL key",
         b"+zset": b"ZRANGE key 0 -1 WITHSCORES", b"+stream": b"XINFO STREAM key FULL COUNT 0"}
SOON_MS = 50_000
LAST_FIELD_END_MS = 2**46 - 1  # in the year 4199; only Valkey takes later ones
# Words that a source is not sent. Redis 6.2 waits for ever for a millisecond, rounds distances differently, and crashes at
# a huge LIMIT. Redis 8 and Valkey lower an ENTRIESREAD that exceeds the stream's entries, while 7.4 and anneal keep it.
LEFT_OUT = {"6.2": {b"0.001", b"1E-3", b"STOREDIST", grammar.MAX, grammar.MIN}, "8": {b"ENTRIESREAD"}, "valkey": {b"ENTRIESREAD"}}


def ask_all(server, commands):
    """In pieces, since Valkey 9.1 has stopped reading in the middle of longer pipelines."""
    server.send(commands[:100])
    return [server.reply() for _ in commands[:100]] + (ask_all(server, commands[100:]) if commands[100:] else [])


def named(reply):
    return dict(zip(reply[::2], reply[1::2]))


def stream_of(info, has_counts):
    """A DUMP gives released entries a consumer without a name. A claim drops the pending id of a deleted entry, except in Redis 6.2."""
    ids = {entry[0] for entry in info[b"entries"]}
    groups = [(g[b"name"], g[b"last-delivered-id"], has_counts and g[b"entries-read"],
               [(p[0], p[1], p[3]) for p in g[b"pending"] if has_counts or p[0] in ids],
               [c[1] for c in g[b"consumers"] if c[1]]) for g in map(named, info[b"groups"])]
    return info[b"entries"], info[b"last-generated-id"], has_counts and (info[b"entries-added"], info[b"max-deleted-entry-id"]), groups


def normal(server, version, key, kind, value):
    if kind == b"+hash":
        fields = sorted(value[::2])
        ends = server.ask(b"HPEXPIRETIME", key, b"FIELDS", b"%d" % len(fields), *fields) if version >= "7.4" else []
        return pairs(value), [min(int(end[1:]), LAST_FIELD_END_MS) for end in ends]
    if kind == b"+zset":
        return value[::2], list(map(float, value[1::2]))
    if kind == b"+stream":
        return stream_of(named(value), version != "6.2")
    if kind == b"+string" and value.startswith(b"HYLL"):  # Redis keeps the last count in it
        return value[:8] + value[16:]
    return sorted(value) if kind == b"+set" else value


def content(server, version):
    """Redis 6 replicates TTLs as they were given, so for it only their presence is compared."""
    found = {(None, b"functions"): version != "6.2" and sorted(server.ask(b"FUNCTION", b"LIST", b"WITHCODE"))}
    listed = ask_all(server, [c for n in range(16) for c in ([b"SELECT", b"%d" % n], [b"KEYS", b"*"])])[1::2]
    for database, keys in filter(lambda pair: pair[1], enumerate(listed)):
        kinds = ask_all(server, [[b"SELECT", b"%d" % database]] + [[b"TYPE", key] for key in keys])[1:]
        values = ask_all(server, [[key if w == b"key" else w for w in READS[kind].split()] for key, kind in zip(keys, kinds)])
        ends = ask_all(server, [[b"PTTL" if version == "6.2" else b"PEXPIRETIME", key] for key in keys])
        for key, kind, value, end in zip(keys, kinds, values, ends):
            end = end != b":-1" if version == "6.2" else min(int(end[1:]), 2**63 - 2)
            found[database, key] = kind, normal(server, version, key, kind, value), end
    return found


def extend_brief_keys(origin):
    """Nothing may expire during the comparison."""
    origin.eval("""for db = 0, 15 do redis.call('select', db) for _, key in ipairs(redis.call('keys', '*')) do
        local function is_soon(ms) return ms >= 0 and ms < tonumber(ARGV[1]) end
        if is_soon(redis.call('pttl', key)) then redis.call('persist', key) end
        for _, field in ipairs(redis.pcall('hkeys', key)) do
            if is_soon(redis.pcall('hpttl', key, 'FIELDS', 1, field)[1] or -1) then redis.call('hpersist', key, 'FIELDS', 1, field) end
        end end end""", 0, SOON_MS)


def compare(readers, version, batch):
    ours, theirs, replica = (content(reader, version) for reader in readers)
    for place in {*ours, *theirs, *replica}:
        a, b, c = (found.get(place) for found in (ours, theirs, replica))
        if a != b and a != c:
            must(False, place, a, b, "its replica has", [c], "after", [command for command in batch if place[1] in command])
        if b != c:
            ask_all(readers[1], [[b"SELECT", b"%d" % place[0]], [b"SET", place[1], b""], [b"DEL", place[1]]])


@contextlib.contextmanager
def one_node():
    with Cluster(1, "--final-deletes", "s 3600 h 3600 q 3600") as cluster:
        yield cluster.ports[0]


@contextlib.contextmanager
def three_groups():
    with grouped("abc", "--final-deletes", "s 3600 q 3600") as (cluster, _):
        yield cluster.ports[1]


@contextlib.contextmanager
def decided_keys():
    with voting(1, 1, "--final-deletes", "s 3600", rule=["--decided-keys", "match ?0 match ?2"]) as (cluster, _):
        yield cluster.ports[0]


def play(generator, count, version, ports):
    node, origin, replica = map(plain, ports)
    writer, readers = Connection(ports[1]), list(map(Connection, ports))
    ask_all(writer, generator.commands(5 * BATCH))
    follow(node, origin, f"redis://127.0.0.1:{ports[1]}")
    for _ in range(0, count, BATCH):
        batch = generator.commands(BATCH)
        ask_all(writer, batch)
        extend_brief_keys(origin)
        caught_up(node, origin)
        until(lambda: replica.info("replication")["slave_repl_offset"] >= origin.info("replication")["master_repl_offset"])
        compare(readers, version, batch)
    reply = readers[0].ask(b"ANNEAL", b"IMPORT", b"END")
    must(not is_error(reply), "ANNEAL IMPORT END", reply, "OK")
    return status(node)


def run(count, seed, version, target):
    grammar.LEFT_OUT[:] = newer_commands.LEFT_OUT + [lambda command: any(word.upper() in LEFT_OUT.get(version, ()) for word in command)]
    generator = grammar.Generator(random.Random(f"{seed} {version} {target.__name__}"), LINES)
    print(f"from {version} into {target.__name__.replace('_', ' ')}: ", end="", flush=True)
    try:
        with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second, target() as node, \
                source(first, version, "--hz", "500") as origin, \
                source(second, version, "--replicaof", "127.0.0.1", str(origin)) as replica:
            end = play(generator, count, version, (node, origin, replica))
    except Difference as difference:
        explain(seed, f"at most {count}", difference)
        return False
    print(f"{count} commands, {end['commands']} writes applied, {end['fetched_keys']} keys fetched, seed {seed}")
    return True


def main(count, seed, versions):
    grammar.POOLS.update(POOLS)
    grammar.hangs_on_chance = lambda command: command[0].upper().endswith((b"RANDMEMBER", b"RANDFIELD"))
    installed = [version for version in versions if version == "7.0" or differential_newer.install(version, PACKAGES.get(version))]
    results = [run(count // share, seed, version, target)
               for version in installed for target, share in ((one_node, 2), (three_groups, 4), (decided_keys, 4))]
    print(f"{results.count(True)} passed, {results.count(False)} failed, {3 * (len(versions) - len(installed))} skipped")
    return all(results)


if __name__ == "__main__":
    number = int(sys.argv[1]) if len(sys.argv) > 1 else 100000
    sys.exit(0 if main(number, int(sys.argv[2]) if len(sys.argv) > 2 else random.SystemRandom().randrange(1 << 32),
                       sys.argv[3:] or SOURCES) else 1)
