"""Receipts for a forgotten member keep their budget, and delete no live key."""
import itertools

import pytest
import redis
from groups import PATIENT, add, group_of, grouped, overview, plan, serve, settle
from servers import agree, until
from test_groups_stale_maps import KEYS, TAG, drain_without, forget

pytestmark = pytest.mark.long
MB = 1 << 20
WARNING = "the tombstones of migrated keys exceed their budget"


def receipt_bytes(c):
    return c.info()["groups_receipt_bytes"]


def fill(c, half, count):
    keys = (key for key in map(str, itertools.count()) if group_of(key, 2) == half)
    for _ in range(count // 1000):
        c.mset(dict.fromkeys(itertools.islice(keys, 1000), "v"))


def test_receipts_for_a_dead_member_are_hidden_and_delete_nothing():
    with grouped("aab", "--appendonly", "yes") as (cluster, (a, dead, b)):
        node = forget(dead, a)
        fill(a, 0, 30000)
        plan(a, "DRAIN", "a", "FORCE")
        settle([a, b])
        until(lambda: 30 * 30000 < receipt_bytes(a) < 45 * 30000)
        until(lambda: [overview(b)["a"][field] for field in ("state", "keys")] == ["empty", 0])
        assert a.memory_stats()["keys.count"] == 0 and not a.info("keyspace")
        new = add(cluster, "a")
        until(lambda: receipt_bytes(new) > 30 * 30000)
        cluster.nodes[3].kill()
        cluster.start(3, *PATIENT)
        serve([a, b, new], "aab")
        a.execute_command("ANNEAL", "FORGET", node, "FINAL")
        until(lambda: not receipt_bytes(a) and not receipt_bytes(new), 60)
        assert a.dbsize() == len(set(a.scan_iter(count=5000))) == 30000


def test_receipts_keep_their_budget_and_give_way_to_keys():
    limit = ["--maxmemory", "4mb", "--maxmemory-policy", "noeviction"]
    with grouped("aa", own={0: limit}, shards=32) as (cluster, (a, dead)):
        b = add(cluster, "b")
        serve([a, dead, b], "aab")
        forget(dead, a)
        fill(a, 1, 60000)
        plan(a, "REBALANCE", "FORCE")
        settle([a, b])
        assert b.info()["db0"]["keys"] == 60000
        until(lambda: MB < receipt_bytes(a) <= 4 * MB / 3)
        assert WARNING in cluster.nodes[0].output()

        def takes(key):
            try:
                return a.set(key, "v" * 4000)
            except redis.ResponseError as error:
                assert "maxmemory" in str(error)
                return False

        for n in range(900):
            until(lambda: takes(f"{TAG}{n}"))
        until(lambda: 0 < receipt_bytes(a) <= 4 * MB / 16)


def test_values_that_the_member_has_evicted_stay():
    with grouped("aab", own={1: ["--maxmemory", "3mb", "--maxmemory-policy", "allkeys-lru"]}) as (cluster, (a, stale, b)):
        value = "v" * 10000
        for key in KEYS[::2]:
            a.hset(key, mapping={"a": value, "b": value})
        for key in KEYS[1::2]:
            a.rpush(key, value, value)
        agree([a, stale])
        until(lambda: stale.info()["evicted_keys"])
        drain_without(stale, [a, b])
        until(lambda: receipt_bytes(a))
        stale.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: not receipt_bytes(a), 60)
        assert {b.hlen(key) for key in KEYS[::2]} == {b.llen(key) for key in KEYS[1::2]} == {2}
