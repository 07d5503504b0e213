"""With the long wait for missing writes, a leaf never goes back to an older value, also when it changes its upstream."""
import contextlib
import itertools
import socket
import time

import pytest
import redis

import leaves
from groups import grouped, key_in
from leaves import Leaf, Wire, connect
from servers import LOCAL, NO_DISK, PATIENCE, agree, connected, until
from test_ordered import await_sequencer, sequencer

pytestmark = pytest.mark.long
BEHIND = "lacks writes that this leaf has seen"
READ = "return redis.call('get', KEYS[1] or ARGV[1])"
LONG_WAIT = "--leaf-missing-writes-ms", "0"


def members(count, *options):
    """Most tests cut a member off, and do not wait until each side has its own sequencer."""
    return leaves.members(count, *LONG_WAIT, *LOCAL, *options)


def gossip(client, how):
    client.execute_command("DEBUG", "GOSSIP", how)


def outcome(client, *command):
    try:
        return client.execute_command(*command)
    except redis.ResponseError as error:
        return BEHIND if BEHIND in str(error) else error


@contextlib.contextmanager
def moving(port, *options, **more):
    """Yields a leaf with one address, and a function that puts another member behind that."""
    with Wire(port) as wire, Leaf([wire.port], "--leaf-stale-ms", "100", *options, **more) as leaf:
        def move(to):
            before = leaf.info()["upstream_connections"]
            wire.target = to
            wire.cut()
            time.sleep(0.1)  # so old copies answer no read
            wire.heal()
            until(lambda: (i := leaf.info())["upstream_connections"] > before and i["upstream_online"])
        yield leaf, move


def isolate_first(cluster):
    connected(cluster.clients)
    agree(cluster.clients)
    gossip(cluster.clients[0], "PAUSE")


@pytest.mark.long
def test_a_leaf_that_keeps_refusing_a_key_says_so():
    with members(3) as cluster, moving(cluster.ports[0]) as (leaf, move):
        isolate_first(cluster)
        leaf.client.set("written", "new")
        move(cluster.ports[1])
        until(lambda: outcome(leaf.client, "GET", "written") == BEHIND and leaf.client.info("health")["health_leaf_blocked"])
        gossip(cluster.clients[0], "RESUME")


def test_only_keys_with_missing_writes_are_refused_over_several_upstreams():
    with members(3) as cluster, moving(cluster.ports[0]) as (leaf, move):
        a, b, _ = cluster.clients
        c = leaf.client
        a.mset({f"{{t}}{name}": "old" for name in ("written", "read", "scripted", "session", "same", "unused", "replaced")})
        a.hset("{t}other", "f", "old")
        a.incrby("{t}count", 0)
        a.hset("{t}hash", mapping={"f": "old", "g": "old"})
        isolate_first(cluster)
        c.mset({"{t}written": "new", "{t}replaced": "new", "{t}fresh": "new"})
        a.mset({"{t}read": "new", "{t}scripted": "new"})
        assert c.get("{t}read") == c.eval(READ, 0, "{t}scripted") == b"new"
        assert c.delete("{t}session") == c.hdel("{t}hash", "g") == c.incr("{t}count") == 1
        assert c.get("{t}same") == c.hget("{t}other", "f") == b"old"
        b.hset("{t}other", "f", "changed")
        agree(cluster.clients[1:])
        for port in cluster.ports[1:]:
            move(port)
            assert "syntax" in str(outcome(c, "SET", "{t}written", "x", "NONSENSE"))
            for key in "{t}written", "{t}read", "{t}scripted", "{t}fresh":
                for command in ("GET",), ("DUMP",), ("DEL",), ("EVAL", READ, 0), ("EVAL", READ, 1):
                    assert outcome(c, *command, key) == BEHIND, (command, key)
            assert outcome(c, "HGETALL", "{t}hash") == outcome(c, "INCR", "{t}count") == BEHIND
            with pytest.raises(redis.ResponseError, match=BEHIND):
                c.pipeline().set("{t}unused", "half").get("{t}written").execute()
            assert c.mget("{t}session", "{t}same", "{t}unused") == [None, b"old", b"old"]
            assert c.hget("{t}other", "f") == b"changed"
        assert c.set("{t}replaced", "newer") and c.get("{t}replaced") == b"newer"
        assert outcome(c, "DEL", "{t}replaced") == outcome(c, "FLUSHALL") == BEHIND  # "new" would come back
        assert leaf.info()["upstream_behind_refusals"] and "ANNEAL FORGET" in leaf.output()
        gossip(a, "RESUME")
        agree(cluster.clients)
        assert c.mget("{t}written", "{t}read", "{t}session", "{t}replaced") == [b"new", b"new", None, b"newer"]
        assert c.incr("{t}count") == 2 and leaf.info()["upstream_lost_writes"] == 0


@contextlib.contextmanager
def moved_behind_other_sequencer():
    """A leaf has taken a lock and a code through the second of four members. It then moves to the fourth, which lacks that, as does its
    sequencer."""
    with leaves.members(4, *LONG_WAIT) as cluster, contextlib.ExitStack() as stack:
        leaf, move = stack.enter_context(moving(cluster.ports[1]))
        near, far = cluster.clients[:2], cluster.clients[2:]
        until(lambda: await_sequencer(cluster.clients) == 0)
        near[0].set("code", "123")
        agree(cluster.clients)
        for client in far:
            gossip(client, "PAUSE")
        assert leaf.client.set("lock", "mine", nx=True) and leaf.client.getdel("code") == b"123"
        for client in near:
            gossip(client, "PAUSE")
        for client in far:
            gossip(client, "RESUME")
        until(lambda: sequencer(near[0]) not in map(sequencer, far))
        move(cluster.ports[3 - await_sequencer(far)])
        yield leaf.client


def test_ordered_commands_keep_a_leaf_from_going_back():
    with moved_behind_other_sequencer() as c:
        assert outcome(c, "GET", "lock") == outcome(c, "SET", "lock", "again", "NX") == outcome(c, "EVAL", READ, 1, "lock") == BEHIND
        assert c.get("code") is None and c.getdel("code") is None


@pytest.mark.xfail(strict=True, reason="known defect: undeclared key behind a leaf")
def test_an_undeclared_key_at_another_home_keeps_a_leaf_from_going_back():
    with moved_behind_other_sequencer() as c:
        assert outcome(c, "EVAL", READ, 0, "lock") == BEHIND


@pytest.mark.parametrize("may_write", [True, False])
def test_a_logout_holds_although_its_member_restarts_without_it(may_write):
    with members(1, "--appendonly", "no", "--user", f"edge on >secret ~* +anneal|leaf {'+@all' if may_write else '+@read'}") as cluster:
        a = cluster.clients[0]
        a.mset({"session": "old", "revoked": "old", "page": "old", "same": "old"})
        a.incr("count")
        a.save()
        with moving(cluster.ports[0], user="edge", password="secret") as (leaf, move):
            a.pipeline().delete("session").set("page", "new").incr("count").execute_command("REVOKE", "revoked", "EX", 600).execute()
            read = "MGET", "session", "revoked", "page", "same", "count"
            assert outcome(leaf.client, *read) == [None, None, b"new", b"old", b"2"]
            cluster.nodes[0].kill()
            cluster.start(0)
            move(cluster.ports[0])
            until(lambda: outcome(leaf.client, *read) != BEHIND)
            assert outcome(leaf.client, *read) == [None, None, None, b"old", b"1"]
            assert leaf.info()["upstream_lost_writes"] == 1
            a = connect(cluster.ports[0])
            assert a.mget("session", "page") == [None if may_write else b"old", b"old"]
            assert bool(a.set("revoked", "late")) != may_write
            a.set("page", "newer")
            until(lambda: leaf.client.mget("page", "revoked") == [b"newer", None])


def test_a_lost_logout_holds_for_a_value_on_the_ssd(tmp_path):
    with members(1, *NO_DISK, "--maxmemory", "64mb", "--ssd-dir", str(tmp_path), "--ssd-max-size", "64mb") as cluster:
        a, old = cluster.clients[0], b"old" * 500
        a.mset({"session": old, "page": old, "same": old})
        a.save()
        with moving(cluster.ports[0]) as (leaf, move):
            assert leaf.client.pipeline().delete("session").set("page", "new").get("same").execute() == [1, True, old]
            cluster.nodes[0].kill()
            cluster.start(0)
            until(lambda: connect(cluster.ports[0]).execute_command("DEBUG", "EVICT") == 0)
            move(cluster.ports[0])
            until(lambda: outcome(leaf.client, "TOUCH", "page") != BEHIND)
            assert [leaf.client.get(key) for key in ("page", "session", "same")] == [None, None, old]


def test_a_repeated_deletion_spares_newer_writes():
    with members(2) as cluster, moving(cluster.ports[0]) as (leaf, move):
        (a, b), c = cluster.clients, leaf.client
        a.pipeline().hset("hash", "old", 1).sadd("set", *range(600)).rpush("list", "old").hset("extended", "old", 1).execute()
        a.set("lifted", "old")
        b.incr("count")
        isolate_first(cluster)
        assert c.delete("hash", "set", "list", "count") == 4 and c.execute_command("REVOKE", "lifted", "EX", 600)
        a.pexpire("extended", 1)
        until(lambda: not c.exists("extended"))
        assert a.execute_command("UNREVOKE", "lifted") and a.set("lifted", "new")
        b.pipeline().hset("hash", "new", 1).sadd("set", "new").rpush("list", "new").incr("count").expire("extended", 600).execute()
        move(cluster.ports[1])
        assert c.hget("hash", "old") is None and c.get("lifted") is None
        assert c.hset("hash", "own", 1) == c.sadd("set", "own") == c.hset("extended", "own", 1) == 1
        assert sorted(c.hkeys("hash")) == sorted(c.smembers("set")) == [b"new", b"own"]
        assert outcome(c, "INCR", "count") == outcome(c, "RPUSH", "list", "own") == BEHIND
        gossip(a, "RESUME")
        agree(cluster.clients)
        assert c.hlen("extended") == c.hlen("hash") == c.incr("count") == c.rpush("list", "own") == 2
        assert b.get("lifted") == b"new"


def test_an_evicted_key_does_not_come_back_in_part_on_another_member():
    def fill(client, names):
        for name in names:
            client.set(name, "x" * 100_000, ex=9000)

    with members(2, "--maxmemory", "32mb", "--maxmemory-policy", "volatile-ttl") as cluster, moving(cluster.ports[0]) as (leaf, move):
        (a, b), c = cluster.clients, leaf.client
        a.pipeline().hset("session", "user", 1).expire("session", 600).execute()
        fill(a, range(200))
        isolate_first(cluster)
        b.hset("session", "seen", 1)
        more = itertools.count(200)
        until(lambda: fill(a, itertools.islice(more, 100)) or not c.exists("session"))
        move(cluster.ports[1])
        assert c.hset("session", "own", 1) == 1
        assert sorted(c.hkeys("session")) == [b"own"]


def test_lost_expiries_are_repeated_although_a_third_member_stays_down():
    with members(3, *NO_DISK, "--gossip-replaced-ms", "1000") as cluster, moving(cluster.ports[0]) as (leaf, move):
        (a, b, _), c = cluster.clients, leaf.client
        a.pipeline().hset("hash", "f", 1).expire("hash", 600).execute()
        for key in "string", "shortened", "ended", "page", "logout":
            a.set(key, "old", ex=600)
        isolate_first(cluster)
        cluster.nodes[2].kill()
        assert all(c.expire(key, 9000) for key in ("hash", "string", "shortened", "logout"))
        assert c.pexpire("ended", 50) and c.set("page", "new")
        b.expire("shortened", 500)
        move(cluster.ports[1])
        assert c.get("string") == b"old" and c.hlen("hash") == c.delete("logout") == 1 and outcome(c, "GET", "page") == BEHIND
        until(lambda: outcome(c, "GET", "ended") is None)
        cluster.nodes[0].kill()
        cluster.start(0)
        until(lambda: outcome(c, "GET", "page") is None)
        assert c.touch("hash", "string", "shortened") == 3
        assert b.ttl("hash") > 600 and b.ttl("string") > 600 and b.ttl("shortened") <= 500


def test_an_extended_session_does_not_expire_on_a_lagging_member():
    with members(2) as cluster, moving(cluster.ports[0]) as (leaf, move):
        cluster.clients[1].set("session", "old", ex=600)
        isolate_first(cluster)
        leaf.client.expire("session", 9000)
        move(cluster.ports[1])
        assert leaf.client.get("session") == b"old"
        cluster.clients[1].pexpire("session", 1)
        until(lambda: not cluster.clients[1].exists("session"))  # a read before that would see a newer TTL than the extension
        until(lambda: outcome(leaf.client, "GET", "session") == BEHIND)
        gossip(cluster.clients[0], "RESUME")
        until(lambda: outcome(leaf.client, "GET", "session") == b"old")


def test_a_rolling_restart_refuses_no_key_of_a_busy_leaf():
    with members(2, "--appendonly", "yes", "--retire-after-ms", "1") as cluster, moving(cluster.ports[0]) as (leaf, move):
        keys = [f"k{i}" for i in range(16000)]
        for i in 0, 1:
            connected(cluster.clients)
            leaf.client.mset(dict.fromkeys(keys, i))
            assert cluster.nodes[i].stop() == 0
            move(cluster.ports[1 - i])
            assert set(leaf.client.mget(keys[::50])) == {b"%d" % i}
            cluster.start(i)
        assert leaf.info()["upstream_behind_refusals"] == leaf.info()["upstream_lost_writes"] == 0


def test_purges_flushes_and_invalidations_hold_after_their_member_is_killed():
    with members(2) as cluster, moving(cluster.ports[0]) as (leaf, move):
        cluster.clients[0].execute_command("SET", "page", "old", "TAG", "news")
        cluster.clients[0].execute_command("SET", "heard", "old", "TAG", "sports")
        cluster.clients[0].mset({"deleted": "old", "revoked": "old"})
        assert leaf.client.mget("heard", "deleted", "revoked") == [b"old"] * 3
        cluster.clients[0].set("kept", "old")
        connect(cluster.ports[0], db=1).set("flushed", "old")
        isolate_first(cluster)
        other = connect(leaf.port, db=1)
        cluster.clients[0].pipeline().delete("deleted").execute_command("REVOKE revoked EX 600").execute_command("PURGE sports").execute()
        leaf.client.execute_command("PURGE", "news")
        other.flushdb()
        cluster.nodes[0].kill()
        move(cluster.ports[1])
        assert leaf.client.mget("page", "heard", "deleted", "revoked", "kept") == [None] * 4 + [b"old"]
        assert not leaf.client.set("revoked", "late")
        assert other.get("flushed") is None
        assert other.set("flushed", "new", nx=True) and other.get("flushed") == b"new"


def test_folded_dependencies_still_hold():
    with members(2) as cluster, moving(cluster.ports[0]) as (leaf, move):
        cluster.clients[0].set("session", "old")
        isolate_first(cluster)
        leaf.client.delete("session")
        leaf.client.mset({f"k{i}": "new" for i in range(30000)})
        assert 1000 < leaf.info()["upstream_dependencies"] < 20000
        move(cluster.ports[1])
        assert leaf.client.get("session") is None and outcome(leaf.client, "GET", "k0") == BEHIND
        gossip(cluster.clients[0], "RESUME")
        agree(cluster.clients)
        assert leaf.client.mget("session", "k0") == [None, b"new"]


def test_dependencies_hold_in_another_group():
    with grouped("abb", *LONG_WAIT) as (cluster, _), moving(cluster.ports[1]) as (leaf, move):
        clients = [connect(port) for port in cluster.ports]
        written, session, same = (key_in(1, 2, name) for name in ("written", "session", "same"))
        clients[1].mset({written: "old", session: "old", same: "old"})
        agree(clients[1:])
        gossip(clients[2], "PAUSE")
        until(lambda: outcome(clients[0], "GET", same) == b"old")
        leaf.client.set(written, "new")
        move(cluster.ports[0])
        assert leaf.client.delete(session) == 1
        piped = key_in(1, 2, "piped")
        with socket.create_connection(("127.0.0.1", leaf.port), 20 * PATIENCE) as s, s.makefile("rb") as replies:
            s.sendall(f"XADD {piped} 5-0 f v\r\nXREAD BLOCK 0 STREAMS {piped} 5-0\r\n".encode())
            until(lambda: clients[1].exists(piped) and leaf.client.touch(same))
            cluster.nodes[1].kill()
            gossip(clients[2], "RESUME")
            assert replies.read() == b"$3\r\n5-0\r\n"  # the read is not resent to a node that lacks the write
        until(lambda: outcome(leaf.client, "GET", same) == b"old")
        assert clients[2].mget(written, session) == [b"old", b"old"]
        assert outcome(leaf.client, "GET", written) == outcome(leaf.client, "TOUCH", written, key_in(0, 2)) == BEHIND
        assert leaf.client.get(session) is None


def test_a_leaf_leaves_a_partitioned_member_if_it_knows_a_better_one():
    with members(3) as cluster, Leaf(cluster.ports) as leaf, Leaf(cluster.ports[:1]) as stuck:
        cluster.clients[0].set("session", "old")
        isolate_first(cluster)
        assert leaf.client.get("session") == b"old"
        cluster.clients[1].delete("session")
        until(lambda: outcome(leaf.client, "GET", "session") is None)
        until(lambda: stuck.info()["upstream_members_reached"] == 1)
        assert stuck.client.get("session") == b"old"
        assert (leaf.info()["upstream_connections"], stuck.info()["upstream_connections"]) == (2, 1)


@pytest.mark.parametrize("has_disk", ["yes", "no"])
def test_a_leaf_that_has_missed_a_restart_undoes_no_later_write(has_disk):
    with members(1, "--appendonly", has_disk, "--retire-after-ms", "1") as cluster, Wire(cluster.ports[0]) as wire, \
            Leaf([wire.port], "--leaf-stale-ms", "0") as leaf:
        keys = "written", "deleted", "revoked"
        leaf.client.pipeline().flushall().mset(dict.fromkeys(keys, "old")).delete("deleted").hset("hash", "old", 1).execute()
        leaf.client.execute_command("REVOKE revoked EX 600")
        wire.cut()
        cluster.clients[0].execute_command("UNREVOKE revoked")
        cluster.nodes[0].kill()
        cluster.start(0)
        connect(cluster.ports[0]).pipeline().mset(dict.fromkeys(keys, "new")).hset("hash", "new", 1).execute()
        wire.heal()
        until(lambda: outcome(leaf.client, "HEXISTS", "hash", "new") is True)
        assert [leaf.client.append(key, "er") for key in keys] == [5] * 3
