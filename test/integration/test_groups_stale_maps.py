"""A member is forgotten behind a partition, and keeps serving keys that migrate without it."""
import pytest
import redis
from groups import client, grouped, key_in, plan, settle
from servers import agree, until

TAG = "{%s}" % key_in(0, 2)
KEYS = [key_in(0, 2, f"k{n}:") for n in range(300)]
END = 5_000_000_000


def forget(member, peer):
    node = member.info()["node_id"]

    def is_forgotten():
        try:
            return peer.execute_command("ANNEAL", "FORGET", node)
        except redis.ResponseError:  # it does not count as down yet
            return False

    member.execute_command("DEBUG", "GOSSIP", "PAUSE")
    until(is_forgotten, 60)
    return node


def drain_without(member, clients):
    forget(member, clients[0])
    plan(clients[0], "DRAIN", "a", "FORCE")
    settle(clients)


@pytest.mark.long
def test_writes_of_all_kinds_reach_the_owner():
    members = [f"m{n}" for n in range(6000)]
    with grouped("aab") as (cluster, (a, stale, b)):
        a.mset(dict.fromkeys(KEYS + [TAG + "from", TAG + "ttl", TAG + "long"], "old"))
        a.sadd(TAG + "set", *members)
        a.sadd(TAG + "deleted", *members)
        a.rpush(TAG + "list", *members)
        a.eval("for n = 1, 10000 do redis.call('HINCRBY', KEYS[1], n, 1) end", 1, TAG + "counts")
        stale.incrby(TAG + "count", 100)
        agree([a, stale])
        drain_without(stale, [a, b])
        assert stale.delete(*KEYS[:200], TAG + "deleted") == 201
        stale.rename(TAG + "from", TAG + "to")
        stale.expireat(TAG + "ttl", END)
        stale.set(TAG + "long", "x" * 2_000_000)
        stale.srem(TAG + "set", *members[::2])
        stale.lpop(TAG + "list", 4000)
        stale.rpush(TAG + "list", "last")
        stale.incrby(TAG + "count", 20)
        stale.eval("for n = 1, 10000 do redis.call('HINCRBY', KEYS[1], n, 2) end", 1, TAG + "counts")
        b.incrby(TAG + "count", 3)
        b.mset(dict.fromkeys(KEYS[100:200], "new"))
        stale.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: b.mget(KEYS) == [None] * 100 + ["new"] * 100 + ["old"] * 100, 60)
        until(lambda: b.mget(TAG + "from", TAG + "to", TAG + "count") == [None, "old", "123"] and not b.exists(TAG + "deleted"))
        until(lambda: b.smembers(TAG + "set") == set(members[1::2]) and b.lrange(TAG + "list", 0, -1) == members[4000:] + ["last"])
        until(lambda: b.execute_command("EXPIRETIME", TAG + "ttl") == END and b.strlen(TAG + "long") == 2_000_000)
        until(lambda: b.hvals(TAG + "counts") == ["3"] * 10000)
        assert b.dbsize() == 207


@pytest.mark.long
def test_deletes_in_another_database_reach_keys_on_an_ssd(tmp_path):
    ssds = {i: ["--ssd-dir", str(tmp_path / str(i)), "--ssd-max-size", "256mb", "--maxmemory", "4mb"] for i in (1, 2)}
    with grouped("aab", own=ssds) as (cluster, clients):
        a, stale, b = (client(cluster, i, db=3) for i in range(3))
        for key in KEYS:
            a.set(key, "v" * 20000)
        agree([a, stale])
        drain_without(stale, [a, b])
        until(lambda: b.info()["ssd_keys"] and stale.info()["ssd_keys"])
        assert stale.delete(*KEYS[::2]) == 150
        stale.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: not b.exists(*KEYS[::2]), 60)
        assert b.exists(*KEYS) == 150


@pytest.mark.long
def test_a_member_of_the_target_keeps_its_writes():
    own = "{%s}" % key_in(1, 2)
    with grouped("abb") as (cluster, (a, b, stale)):
        a.mset(dict.fromkeys(KEYS, "old"))
        a.rpush(TAG + "list", "x", "y")
        b.mset({own + "deleted": 1, own + "count": 100})
        agree([b, stale])
        drain_without(stale, [b, a])
        assert b.info()["members_in_grace"] == 1
        stale.set(own + "new", "kept")
        stale.delete(own + "deleted")
        stale.incrby(own + "count", 20)
        b.incrby(own + "count", 3)
        b.delete(*KEYS[:100])
        stale.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: b.mget(own + "new", own + "deleted", own + "count") == ["kept", None, "123"], 60)
        agree([b, stale])
        settle([a, b, stale])
        for node in (a, b, stale):
            assert node.mget(KEYS) == [None] * 100 + ["old"] * 200
            assert node.lrange(TAG + "list", 0, -1) == ["x", "y"]
