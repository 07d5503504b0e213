"""SELECT on several nodes: each database has its own keys, and FLUSHDB and SWAPDB mean the same everywhere."""
import json
import subprocess
import threading

import pytest
import redis

from servers import SERVER, Cluster, agree, connected

INSPECT = SERVER.replace("anneal-server", "anneal-inspect")


@pytest.fixture(scope="module")
def three():
    with Cluster(3) as cluster:
        connected([redis.Redis("127.0.0.1", port=port) for port in cluster.ports])
        yield cluster


def clients(cluster, database):
    return [redis.Redis("127.0.0.1", port=port, db=database, socket_timeout=30) for port in cluster.ports]


def pause(cs, how):
    for c in cs:
        c.execute_command("DEBUG", "GOSSIP", how)


def test_a_cache_is_cleared_and_nobody_is_logged_out(three):
    """As Laravel does it: sessions in database 0, the cache in 1."""
    sessions, cache = clients(three, 0), clients(three, 1)
    for i, (s, c) in enumerate(zip(sessions, cache)):
        with s.pipeline(transaction=False) as p:
            [p.set(f"user:{i}:{n}", "in", ex=1000) for n in range(500)]
            p.execute()
        c.mset({f"user:{i}:{n}": "cached" for n in range(500)})
    agree(sessions)
    assert [c.dbsize() for c in sessions + cache] == [1500] * 6
    cache[1].flushdb()
    agree(sessions)
    assert [c.dbsize() for c in sessions + cache] == [1500] * 3 + [0] * 3
    assert [c.get("user:2:7") for c in sessions + cache] == [b"in"] * 3 + [None] * 3


def test_flushdb_removes_what_its_node_had_seen(three):
    zero, one = clients(three, 0), clients(three, 1)
    zero[0].flushall()
    agree(zero)
    one[0].mset({f"old{n}": "x" for n in range(100)})
    one[0].incrby("count", 100)
    zero[0].mset({f"old{n}": "x" for n in range(100)})
    agree(zero)
    pause(zero, "PAUSE")
    one[1].flushdb()
    one[2].set("old1", "again"), one[2].incr("count"), one[2].set("new", "y"), zero[2].set("old2", "z")
    pause(zero, "RESUME")
    agree(zero)
    assert [sorted(c.keys()) for c in one] == [[b"count", b"new", b"old1"]] * 3
    assert [c.get("count") for c in one] == [b"1"] * 3
    assert [c.dbsize() for c in zero] == [100] * 3 and [c.get("old2") for c in zero] == [b"z"] * 3


@pytest.mark.long
def test_writes_go_on_while_databases_are_flushed(three):
    """No client ever sees a value of another database, and in the end all nodes agree."""
    zero = clients(three, 0)
    zero[0].flushall()
    agree(zero)
    wrong = []

    def work(node, database):
        c = redis.Redis("127.0.0.1", port=three.ports[node], db=database, socket_timeout=30)
        for n in range(400):
            c.set(f"k{n % 20}", database)
            found = {v for v in c.mget([f"k{i}" for i in range(20)]) if v is not None}
            if found - {b"%d" % database}:
                wrong.append((node, database, found))
            if n % 50 == 49 and database:
                c.flushdb()

    threads = [threading.Thread(target=work, args=(node, database)) for node in range(3) for database in range(4)]
    [t.start() for t in threads]
    [t.join() for t in threads]
    agree(zero)
    assert not wrong
    assert [c.dbsize() for c in zero] == [20] * 3
    for database in range(1, 4):
        assert len({tuple(sorted(c.keys())) for c in clients(three, database)}) == 1


def test_swapdb_holds_on_all_nodes(three):
    zero, one = clients(three, 0), clients(three, 1)
    zero[0].flushall()
    agree(zero)
    zero[0].set("k", "zero"), one[0].set("k", "one")
    agree(zero)
    zero[1].swapdb(0, 1)
    agree(zero)
    assert [c.get("k") for c in zero + one] == [b"one"] * 3 + [b"zero"] * 3
    zero[2].flushdb()
    agree(zero)
    assert [c.get("k") for c in zero + one] == [None] * 3 + [b"zero"] * 3
    zero[2].swapdb(0, 1)
    agree(zero)
    assert [c.get("k") for c in zero + one] == [b"zero"] * 3 + [None] * 3


@pytest.mark.long
def test_databases_are_there_again_after_a_start():
    with Cluster(1, "--appendonly", "yes") as cluster:
        zero, five = clients(cluster, 0)[0], clients(cluster, 5)[0]
        zero.set("k", "zero"), five.set("k", "five"), five.swapdb(5, 6)
        cluster.nodes[0].kill()
        cluster.start(0)
        assert [c.get("k") for db in (0, 5, 6) for c in clients(cluster, db)] == [b"zero", None, b"five"]
        shown = subprocess.run([INSPECT, cluster.nodes[0].dir, "dump"], capture_output=True, text=True).stdout
        assert sorted((line.get("database", 0), line["key"], line["value"]) for line in map(json.loads, shown.splitlines())) == [(0, "k", "zero"), (6, "k", "five")]
