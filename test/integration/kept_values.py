"""The values and users in the clusters of kept/f74675ce and later releases: the commands that wrote them, and what clients must see.

The data never change, so neither do these. A later format gets values of its own."""
import hashlib

import kept_features as features
import pytest
import redis
from servers import until
from stores import SLOW_S, connect, contents

FAR = features.FAR_MS
COLD = "cold" * 100  # a shorter value would not move to the SSD
LONG = "x" * 1500  # the log has only the changed bytes of such a string

# These are in checkpoints, snapshots and SSD files, and have moved between groups.
EARLY = f"""
    SET text {COLD}
    SET expires {COLD} PXAT {FAR}
    SET extended x PXAT {FAR}
    SET overwritten {COLD}
    SET deleted {COLD}
    SET long {LONG}
    INCRBY counter 7
    PEXPIREAT counter {FAR}
    INCRBYFLOAT float 0.25
    HSET hash a {COLD} b 2
    HSET fields early 1 late 2 persisted 3 expired 4
    HPEXPIREAT fields {FAR} FIELDS 2 early persisted
    HEXPIRE fields 3600 FIELDS 1 expired
    SET expired x EX 3600
    SADD set a {COLD}
    ZADD zset 1.5 a -2 {COLD}
    RPUSH list a {COLD}
    RPUSH queue a b c
    XADD stream 1-1 f one
    XADD stream 2-1 f two
    XGROUP CREATE stream workers 0
    XREADGROUP GROUP workers anna STREAMS stream >
    SET revoked:early x
    REVOKE revoked:early EX {features.REVOKED_S}
    SELECT 3
    SET text three{COLD}
    SELECT 4
    SET flushed {COLD}
    SELECT 0
    ACL SETUSER shop on >old ~text %R~counter &news +@read max-connections=100
    ACL SETUSER idle off
    ACL SETUSER gone on"""

# These are only in logs and segments.
LATE = f"""
    PEXPIREAT extended {FAR + 1}
    SET overwritten new
    DEL deleted
    APPEND long a
    APPEND long b
    SETRANGE long 1 patch
    INCR counter
    HPEXPIREAT fields {FAR + 2} FIELDS 1 late
    HPERSIST fields FIELDS 1 persisted
    LPOP queue
    XACK stream workers 1-1
    REVOKE revoked:late EX {features.REVOKED_S}
    SELECT 4
    FLUSHDB
    SELECT 0
    ACL SETUSER shop >secret <old
    ACL DELUSER gone"""

# Decided keys cannot have tags, so the keys page:* are merged in every cluster.
EARLY += f"""
    SET page:tagged {COLD} TAG stays
    SET page:purged {COLD} TAG goes
    SET page:stale x TAG softens"""
LATE += """
    PURGE goes
    PURGE softens SOFT"""

cold = COLD.encode()
CONTENTS = {
    0: {
        b"text": (b"string", cold, -1),
        b"expires": (b"string", cold, FAR),
        b"extended": (b"string", b"x", FAR + 1),
        b"overwritten": (b"string", b"new", -1),
        b"long": (b"string", b"xpatch" + b"x" * 1494 + b"ab", -1),
        b"counter": (b"string", b"8", FAR),
        b"float": (b"string", b"0.25", -1),
        b"flagged": (b"string", cold, -1),
        b"hash": (b"hash", [(b"a", cold), (b"b", b"2")], -1),
        b"fields": (b"hash", [(b"early", b"1"), (b"late", b"2"), (b"persisted", b"3")], -1),
        b"set": (b"set", [b"a", cold], -1),
        b"zset": (b"zset", [(cold, -2), (b"a", 1.5)], -1),
        b"list": (b"list", [b"a", cold], -1),
        b"queue": (b"list", [b"b", b"c"], -1),
        b"stream": (b"stream", [(b"1-1", {b"f": b"one"}), (b"2-1", {b"f": b"two"})], -1),
        b"page:tagged": (b"string", cold, -1),
        b"page:stale": (b"string", b"x", -1),
    },
    3: {b"text": (b"string", b"three" + cold, -1)},
}
USERS = [
    "user default on nopass ~* &* +@all",
    "user idle off resetchannels -@all",
    f"user shop on #{hashlib.sha256(b'secret').hexdigest()} ~text %R~counter resetchannels &news -@all +@read max-connections=100",
]


def write_early(cluster):
    client = connect(cluster, 0)
    features.run(client, EARLY)
    client.script_load(features.SCRIPT)
    client.execute_command("FUNCTION", "LOAD", features.LIBRARY)
    assert features.memcached_of(cluster, 0).set("flagged", cold, flags=77, noreply=False)


def write_late(cluster):
    features.run(connect(cluster, 0), LATE)


def check_values(cluster, i):
    databases = [contents(redis.Redis("127.0.0.1", cluster.ports[i], db, socket_timeout=SLOW_S)) for db in range(16)]
    assert {db: keys for db, keys in enumerate(databases) if keys} == CONTENTS
    client = connect(cluster, i)
    assert client.execute_command("HPEXPIRETIME", "fields", "FIELDS", 3, "early", "late", "persisted") == [FAR, FAR + 2, -1]
    assert [(p["message_id"], p["consumer"]) for p in client.xpending_range("stream", "workers", "-", "+", 9)] == [(b"2-1", b"anna")]
    assert [client.execute_command("GETLEASE", key, 1)[1] for key in ("page:stale", "page:tagged")] == [1, 0]
    assert features.memcached_of(cluster, i).get("flagged") == 77
    assert client.evalsha(features.SCRIPT_SHA, 0) == 1
    assert client.execute_command("FCALL", "kept_get", 1, "text") == cold
    for key in "revoked:early", "revoked:late":
        client.set(key, "again")
        assert client.get(key) is None


def check_tags(client):
    """Only a purge shows a tag, so this removes a key."""
    client.execute_command("PURGE", "stays")
    assert client.mget("page:tagged", "page:stale") == [None, b"x"]


def check_users(cluster, i):
    client = connect(cluster, i)
    until(lambda: len(client.acl_users()) > 1)
    assert client.acl_list() == USERS
    client.execute_command("AUTH", "shop", "secret")
    with pytest.raises(redis.exceptions.NoPermissionError):
        client.get("long")
