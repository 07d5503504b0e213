"""Random writes of all types beside an SSD. A node that starts again, with far less memory, must show what it showed before."""
import random

import pytest
import redis

import stores
from servers import NO_DISK, until
from test_ssd import LOG, ask, nodes, restored, saved, started

DATABASES, KEYS = (0, 1), 40
LATE_MS = 4000000000000
READS = {b"string": "GET {k}", b"hash": "HGETALL {k}", b"set": "SMEMBERS {k}", b"zset": "ZRANGE {k} 0 -1 WITHSCORES",
         b"list": "LRANGE {k} 0 -1", b"stream": "XRANGE {k} - +"}
# k and o are keys of the type, v is a long text, m one of a few long names, n a small number, and t a time.
WRITES = {
    "string": "SET {k} {v}|SET {k} {v} PXAT {t}|SET {k} {v} KEEPTTL|SET {k} {v} TAG t{n}|APPEND {k} {v}|APPEND {k} x|SETRANGE {k} {n} x|"
              "SETBIT {k} {n} 1|BITOP OR {k} {k} {o}|GETEX {k} PERSIST",
    "sketch": "PFADD {k} {v} {m}|PFMERGE {k} {o}",
    "hash": "HSET {k} {n} {v}|HSET {k} {m} {v}|HDEL {k} {n}|HINCRBY {k} count {n}|"
            "HPEXPIREAT {k} {t} FIELDS 1 {n}|HPERSIST {k} FIELDS 1 {n}",
    "set": "SADD {k} {m} {v}|SREM {k} {m}|SPOP {k}|SMOVE {k} {o} {m}|SUNIONSTORE {k} {o}",
    "zset": "ZADD {k} {n} {m} 1 {v}|ZINCRBY {k} {n} {m}|ZREM {k} {m}|ZPOPMIN {k}",
    "list": "RPUSH {k} {v} {m}|LPUSH {k} {v}|LPOP {k}|LSET {k} 0 {v}|LREM {k} 1 {m}|LTRIM {k} 1 -1|LMOVE {k} {o} LEFT RIGHT",
    "stream": "XADD {k} * a {v}|XADD {k} MAXLEN 3 * a {v}|XGROUP CREATE {k} g 0|XREADGROUP GROUP g c COUNT 1 STREAMS {k} >",
}
OF_ANY = "DEL {k}|PEXPIREAT {k} {t}|PERSIST {k}|RENAME {k} {o}|COPY {k} {o} REPLACE|MOVE {k} 1|TAG {k} t{n}"
RARE = ["DEBUG EVICT"] * 20 + ["PURGE t{n}", "SWAPDB 0 1", "FLUSHDB"]


def commands(r, count):
    for _ in range(count):
        kind, share = r.choice(list(WRITES)), r.random()
        line = r.choice(RARE if share < 0.01 else (OF_ANY if share < 0.12 else WRITES[kind]).split("|"))
        yield "SELECT", r.choice(DATABASES)
        yield line.format(k=f"{kind}{r.randrange(KEYS)}", o=f"{kind}{r.randrange(KEYS)}", v=r.randbytes(r.choice((300, 900))).hex(),
                          m=str(r.randrange(5)) * 700, n=r.randrange(8), t=LATE_MS + r.randrange(1000)).split()


def play(client, r, count):
    pipe = client.pipeline(transaction=False)
    for command in commands(r, count):
        pipe.execute_command(*command)
    errors = [str(reply) for reply in pipe.execute_command("SELECT", 0).execute(raise_on_error=False) if isinstance(reply, Exception)]
    assert len(errors) < count // 2 and not [error for error in errors if "TRYAGAIN" in error], errors


def shown(port):
    found = {}
    for database in DATABASES:
        with redis.Redis(port=port, db=database) as client:
            keys = sorted(client.keys())
            for key, kind in zip(keys, ask(client, (["TYPE", key] for key in keys))):
                found[database, key] = ask(client, [READS[kind].format(k=key.decode()).split(), ["PEXPIRETIME", key]])
                if kind == b"hash":
                    found[database, key] += [client.execute_command("HPEXPIRETIME", key, "FIELDS", 8, *range(8))]
                if kind == b"stream":
                    found[database, key] += [[(group["pending"], group["last-delivered-id"]) for group in client.xinfo_groups(key)]]
    return found


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("source", ["log", "store"])
def test_a_node_shows_the_same_after_each_start(tmp_path, source, seed):
    def options(memory, folder):
        return ["--maxmemory", memory, "--ssd-dir", str(tmp_path / folder), "--ssd-max-size", "64mb"]

    r = random.Random(seed)
    kept = LOG if source == "log" else [*NO_DISK, *stores.on_directory(tmp_path / "store")]
    with nodes(options("64mb", "ssd"), options=kept) as (cluster, a):
        for start in range(4):
            a.config_set("maxmemory", r.choice(("64mb", "1mb")))
            play(a, r, 4000)
            if r.random() < 0.5:
                saved(a) if source == "log" else stores.checkpointed(a)
                play(a, r, 2000)
            before = shown(cluster.ports[0])
            if source == "log":
                assert a.execute_command("WAITAOF", 1, 0, 0)[0] == 1
                cluster.nodes[0].kill()
                cluster.own[0] = options("300kb", "ssd")
                a = started(cluster, 0)
            else:
                stores.flushed(a)
                a = restored(cluster, options("300kb", f"ssd{start}"))
            until(lambda a=a: a.info("ssd")["ssd_state"] == "ok")
            after = shown(cluster.ports[0])
            assert {key: (before.get(key), after.get(key)) for key in before | after if before.get(key) != after.get(key)} == {}
            assert len(before) > KEYS and a.info("ssd")["ssd_moved_bytes"] > 0
