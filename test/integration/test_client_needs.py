"""Details of Redis on which applications and their tools rely: consumers' times, functions' names, pauses, INFO and the order of hashes."""
import hashlib
import random

import pytest
import redis

from connection import Connection, Error
from servers import NO_DISK, Cluster, agree, connected, until

pytestmark = pytest.mark.long
DECIDED = ["--voters", "1", "--decided-keys", "decided", "--decided-timeout-ms", "60000"]


def clients_of(cluster):
    return [redis.Redis("127.0.0.1", port, decode_responses=True, socket_timeout=60) for port in cluster.ports]


@pytest.fixture(scope="module")
def pair():
    with Cluster(2, "--shards", "4", *DECIDED, own={0: ["--voter", "yes"]}, clocks={0: 0, 1: 0}) as cluster:
        clients = clients_of(cluster)
        connected(clients)
        yield cluster, *clients


@pytest.fixture
def alone():
    with Cluster(1, "--shards", "4") as cluster:
        yield cluster, *clients_of(cluster)


@pytest.mark.parametrize("key", ["merged", "decided"])
def test_a_janitor_on_another_node_tells_polling_workers_from_dead_ones(pair, key):
    cluster, janitor, worker = pair
    worker.xgroup_create(key, "g", mkstream=True)
    for name in "dead", "polls":
        worker.xadd(key, {"job": name})
        assert worker.xreadgroup("g", name, {key: ">"})
    cluster.pass_time([janitor, worker], 1500)
    assert not worker.xreadgroup("g", "polls", {key: ">"})
    assert not worker.xautoclaim(key, "g", "claims", 10**9)[1]
    blocked = Connection(cluster.ports[1])
    blocked.send([f"XREADGROUP GROUP g waits BLOCK 0 STREAMS {key} >".encode().split()])

    def thousands_of_seconds():
        return {c["name"]: (c["idle"] // 10**6, c["inactive"] // 10**6) for c in janitor.xinfo_consumers(key, "g")}
    until(lambda: janitor.exists(key) and thousands_of_seconds() == {"dead": (1, 1), "polls": (0, 1), "claims": (0, -1), "waits": (0, -1)})
    janitor.delete(key)
    assert blocked.reply().startswith(b"NOGROUP")


def test_lag_and_entries_read_are_those_of_redis_while_no_entry_is_removed():
    """The differential cannot compare them beside Redis 7.0, which counts removed entries."""
    r = random.Random(1)
    with Cluster(1, "--shards", "4", redis=True) as cluster:
        servers = [redis.Redis("127.0.0.1", port) for port in (cluster.ports[0], cluster.redis.port)]
        for key in range(20):
            steps = [f"XADD {key} 1-* f v"] * 3 + [f"XREADGROUP GROUP g c {how} STREAMS {key} >" for how in ("NOACK", "COUNT 1", "COUNT 2")]
            steps.append(f"XGROUP SETID {key} g {r.choice(['0', '$', '1-0', '1-2'])}")
            for line in [f"XGROUP CREATE {key} g 0 MKSTREAM", f"XGROUP CREATECONSUMER {key} g c", *r.choices(steps, k=25)]:
                ours, theirs = (c.pipeline(False).execute_command(*line.split()).xinfo_groups(key).execute() for c in servers)
                assert ours == theirs, line


@pytest.mark.parametrize("db, prefix", [(1, "merged"), (2, "decided")])
def test_info_estimates_the_ttls_of_each_database(pair, db, prefix):
    c = redis.Redis("127.0.0.1", pair[0].ports[1], db)
    c.mset({f"{prefix}:lasting:{i}": 1 for i in range(10000)})
    c.set(prefix + ":a", 1, ex=1500)
    c.set(prefix + ":b", 1, ex=7500)
    c.hset(prefix + ":h", mapping={"f": 1, "g": 2})
    c.execute_command("HEXPIRE", prefix + ":h", 9000, "FIELDS", 2, "f", "g")
    until(lambda: c.info("keyspace").get(f"db{db}", {}).get("subexpiry"))
    line = c.info("keyspace")[f"db{db}"]
    assert list(line) == ["keys", "expires", "avg_ttl", "subexpiry"]
    assert (line["expires"], line["avg_ttl"] // 10**6, line["subexpiry"]) == (2, 4, 1)


def test_info_tells_the_memory_by_which_exporters_divide(pair):
    memory = pair[1].info("memory")
    assert memory["total_system_memory"] > memory["used_memory_rss"]


def library(name, function, flags=""):
    callback = f"function() return '{name}' end"
    return f"#!lua name={name}\nredis.register_function{{function_name='{function}', callback={callback}, flags={{{flags}}}}}"


def test_functions_are_found_whatever_their_capitals(alone):
    _, c = alone
    c.function_load(library("shop", "cartTotal"))
    assert c.fcall("CARTTOTAL", 0) == "shop"
    with pytest.raises(redis.ResponseError, match="Function carttotal already exists"):
        c.function_load(library("old", "carttotal"))
    c.function_load(library("old", "carttotal"), replace=True)  # as a backup of 0.2.0 is restored
    assert [c.fcall(name, 0) for name in ("cartTotal", "carttotal")] == ["shop", "old"]


def test_scripts_and_functions_may_have_the_flag_allow_key_locking(alone):
    _, c = alone
    script = "#!lua flags=allow-key-locking\nreturn redis.call('INCR', KEYS[1])"
    assert c.eval(script, 1, "n") == 1 and c.evalsha(hashlib.sha1(script.encode()).hexdigest(), 1, "n") == 2
    c.function_load(library("shop", "total", "'allow-key-locking', 'no-writes'"))
    assert c.fcall_ro("total", 0) == "shop"


def test_a_write_pause_holds_what_redis_holds():
    reads = "#!lua flags=no-writes\nreturn 1"
    with Cluster(1, "--shards", "4", redis=True) as cluster:
        for port in cluster.redis.port, cluster.ports[0]:
            c = redis.Redis("127.0.0.1", port, socket_timeout=60)
            c.function_load(library("a", "reads", "'no-writes'"))
            c.function_load(library("b", "writes"))
            held = ["PUBLISH c m", "SPUBLISH c m", "PFCOUNT k", "EVAL return 0", f"EVALSHA {c.script_load('return')} 0", "FCALL writes 0"]
            free = [("EVAL", reads, 0), ("EVALSHA", c.script_load(reads), 0), ("EVAL_RO", "return 1", 0), ("FCALL", "reads", 0),
                    ("SCRIPT", "FLUSH"), ("SCRIPT", "LOAD", "return")]
            waiting = [(Connection(port), line.encode().split()) for line in held + ["EXEC"] * len(held)]
            for (other, _), line in zip(waiting[len(held):], held):
                assert (other.ask(b"MULTI"), other.ask(*line.encode().split())) == (b"+OK", b"+QUEUED")
            c.execute_command("CLIENT", "PAUSE", 600000, "WRITE")
            for other, command in waiting:
                other.send([command])
            until(lambda: c.info("clients")["blocked_clients"] == len(waiting))
            assert all(c.execute_command(*command) and c.pipeline().execute_command(*command).execute() for command in free)
            c.client_unpause()
            assert not any(isinstance(other.reply(), Error) for other, _ in waiting)


def test_a_small_hash_keeps_its_order_on_peers_and_after_a_restart():
    fields = [f"field{i * 7 % 20}" for i in range(20)]
    with Cluster(2, *NO_DISK, "--shards", "4") as cluster:
        a, b = clients = clients_of(cluster)
        connected(clients)
        a.hset("h", mapping=dict.fromkeys(fields[:15], 1))
        for field in fields[15:]:
            a.hset("h", field, 2)
        agree(clients)
        assert b.hkeys("h") == fields
        a.save()
        for node in cluster.nodes:
            node.kill()
        for i in 0, 1:  # one loads its checkpoint, and the other pulls
            cluster.start(i, loaded=False)
        connected(clients)
        until(lambda: not any(c.info("persistence")["loading"] for c in clients) and b.hlen("h") == 20)
        assert a.hkeys("h") == b.hkeys("h") == fields
