"""leaf-defer-refresh and leaf-serve-expired. A stalled link shows that a command is local."""
import pytest
import redis

from leaves import Leaf, Wire, members, wired
from servers import until

OPTIONS = "--leaf-stale-ms", "600000", "--leaf-defer-refresh", "sess:", "--leaf-serve-expired", "page:"


def go_offline(leaf, wire):
    wire.cut()
    leaf.await_state("offline")


def test_a_refresh_is_local_and_reaches_the_upstream():
    with wired(*OPTIONS) as (member, leaf, wire):
        c, at = leaf.client, member.time()[0] + 1500
        refreshes = {"EXPIRE {} 1500": 1, "PEXPIRE {} 1500000 XX": 1, f"EXPIREAT {{}} {at}": 1, f"PEXPIREAT {{}} {at}000": 1,
                     "GETEX {} EX 1500": b"v", f"GETEX {{}} PXAT {at}000": b"v"}
        keys = [f"sess:{n}" for n in range(len(refreshes))]
        for key in *keys, "sess:unread", "sess:piped":
            member.set(key, "v", ex=1000)
        member.hset("sess:hash", "f", "v"), member.expire("sess:hash", 1000)
        c.mget(*keys, "sess:hash", "sess:absent")
        wire.stall()
        for key, (words, reply) in zip(keys, refreshes.items()):
            assert c.execute_command(*words.format(key).split()) == reply
            assert c.ttl(key) > 1400 and c.get(key) == b"v" and member.ttl(key) <= 1000
        assert c.getex("sess:absent", ex=1500) is None
        with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
            c.getex("sess:hash", ex=1500)
        assert c.ttl("sess:hash") <= 1000 and c.expire("sess:hash", 1500)
        wire.heal()
        assert c.getex("sess:unread", ex=1500) == b"v"
        assert c.pipeline(transaction=False).get("sess:piped").expire("sess:piped", 1500).execute() == [b"v", True]
        keys += "sess:unread", "sess:piped", "sess:hash"
        until(lambda: leaf.info()["leaf_unchanged"] == len(keys))
        assert all(1400 < member.ttl(key) <= 1501 for key in keys)
        wire.stall()
        assert c.exists(*keys) == len(keys) and leaf.info()["leaf_commands_forwarded"] == 0
        wire.heal()


def test_only_a_safe_extension_is_deferred():
    with wired(*OPTIONS) as (member, leaf, _):
        c = leaf.client
        for key, before, after in ("other", 1000, 1500), ("sess:shorter", 1000, 500), ("sess:old", 700, 1500), ("sess:new", None, 1500):
            member.set(key, "v", ex=before)
            assert c.get(key) and c.expire(key, after) and after - 100 < member.ttl(key) <= after
        assert not c.get("sess:absent") and not c.expire("sess:absent", 1500)
        assert c.get("sess:old") and not c.expire("sess:old", 1600, nx=True)
        for wrong in "soon", 2 ** 63 - 1:
            with pytest.raises(redis.ResponseError):
                c.expire("sess:old", wrong)
        assert leaf.info()["leaf_deferred_refreshes"] == 0

        for n, (later, ttl) in enumerate([("EXPIRE {} 1200", 1200), ("SET {} w EX 500", 500), ("PERSIST {}", -1), ("DEL {}", -2)]):
            member.set(key := f"sess:{n}", "v", ex=1000)
            assert c.get(key) and c.pipeline(transaction=False).expire(key, 1500).execute_command(*later.format(key).split()).execute()
            assert leaf.info()["leaf_deferred_refreshes"] == n + 1
            assert c.ttl(key) in range(ttl - 100 * (ttl > 0), ttl + 1) and c.pexpiretime(key) == member.pexpiretime(key)


def test_an_offline_leaf_refreshes_sessions_and_serves_expired_pages():
    with members(1) as cluster, Wire(cluster.ports[0]) as wire:
        member = cluster.clients[0]
        member.execute_command("ACL", "SETUSER", "edge", "on", ">secret", "~*", "+anneal|leaf", "+get", "+mget", "+expire", "+ttl")
        with Leaf([wire.port], *OPTIONS, user="edge", password="secret") as leaf:
            c, sessions = leaf.client, ("sess:deleted", "sess:shortened", "sess:persisted", "sess:extended", "sess:kept")
            for key in sessions:
                member.set(key, "v", ex=1000)
            c.mget(sessions)

            def has_copies_offline():
                wire.heal()
                leaf.await_state("online")
                member.set("page:a", "v", px=400), member.set("other", "v", px=400)
                copies = c.mget("page:a", "other", *sessions)
                wire.cut()
                is_in_time = all(copies) and member.exists("page:a")
                go_offline(leaf, wire)
                return is_in_time

            until(has_copies_offline)
            assert all(c.expire(key, 1500) for key in sessions)
            member.delete("sess:deleted"), member.expire("sess:shortened", 500), member.persist("sess:persisted")
            member.expire("sess:extended", 1200)
            with pytest.raises(redis.ResponseError, match="no upstream"):
                until(lambda: not c.get("other"))
            assert c.get("page:a") == b"v" and c.pipeline().mget("page:a", "sess:kept").ttl("page:a").execute()[0] == [b"v", b"v"]
            wire.heal()
            until(lambda: min(member.ttl("sess:kept"), member.ttl("sess:extended")) > 1400)
            for server in c, member:
                assert server.mget("page:a", "sess:deleted") == [None, None]
                assert server.ttl("sess:shortened") <= 500 and server.ttl("sess:persisted") == -1
