"""What a directory of kept/ has beyond the types that c0ae976 knew: commands that write it, and commands that read it back.

kept/write.py keeps the replies to READS in features.json, and test_kept.py expects the same replies of today's server."""
import redis
from pymemcache.client.base import Client

FAR_MS = 9000000000000
LIBRARY = "#!lua name=kept\nredis.register_function('kept_get', function(keys) return redis.call('GET', keys[1]) end)"
SCRIPT, SCRIPT_SHA = "return 1", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
REVOKED_S = 10 * 365 * 86400  # about the longest that REVOKE allows


def run(client, lines):
    for line in lines.strip().splitlines():
        client.execute_command(*line.split())


def write(client, name, memcached):
    """Written by each of two nodes that do not hear each other."""
    run(client, f"""
        RPUSH list {name}1 {name}2 {name}3
        LPUSH list {name}0
        ZADD zset 1.5 both {len(name)} {name}
        ZINCRBY zset 2 sum
        GEOADD places 13.361389 38.115556 palermo 15.087269 37.502669 {name}
        PFADD hll {name} both one two
        SETBIT bits:{name} 77 1
        XADD stream:{name} 1-1 f one
        XADD stream:{name} 2-1 f two
        XADD stream:{name} 3-1 f three
        XGROUP CREATE stream:{name} workers 0
        XREADGROUP GROUP workers {name} COUNT 2 STREAMS stream:{name} >
        SET page:{name} x TAG stays
        SET purged:{name} x TAG goes
        SET soft:{name} x TAG softens
        SET stale:{name} x
        HSET tagged:{name} f v
        TAG tagged:{name} stays
        SET revoked:{name} x
        INCR limit
        PEXPIREAT limit {FAR_MS}
        RPUSH list:expires x
        PEXPIREAT list:expires {FAR_MS}
        SET persisted:{name} x PXAT {FAR_MS}
        SET expired:{name} x PX 1
        SELECT 3
        SET text {name}
        SADD in-three {name}
        SELECT 4
        SET flushed {name}
        SELECT 5
        SET swapped:{name} x
        SELECT 0""")
    client.script_load(SCRIPT)
    client.execute_command("FUNCTION", "LOAD", "REPLACE", LIBRARY)
    assert memcached.set(f"flagged:{name}", b"x", flags=77, noreply=False)


def change(client):
    """Written after the checkpoint, so it is in logs and segments."""
    run(client, f"""
        LPOP list
        LSET list 1 changed
        ZREM zset a
        PFADD hll three
        XACK stream:a workers 1-1
        XDEL stream:b 3-1
        PURGE goes
        PURGE softens SOFT
        STALE stale:a
        REVOKE revoked:a EX {REVOKED_S}
        PERSIST persisted:a
        SELECT 4
        FLUSHDB
        SELECT 0
        SWAPDB 5 6""")


READS = f"""
    PFCOUNT hll
    GEOHASH places palermo a b
    XPENDING stream:a workers
    XPENDING stream:b workers
    XINFO GROUPS stream:a
    EVALSHA {SCRIPT_SHA} 0
    FCALL kept_get 1 text
    SET revoked:a again
    GET revoked:a
    SELECT 3
    GET text
    SORT in-three ALPHA
    SELECT 4
    DBSIZE
    SELECT 5
    DBSIZE
    SELECT 6
    MGET swapped:a swapped:b
    SELECT 0""".strip().splitlines()


def read(port, memcached):
    client = redis.Redis("127.0.0.1", port, single_connection_client=True, decode_responses=True)
    client.response_callbacks.clear()
    seen = [[line.strip(), client.execute_command(*line.split())] for line in READS]
    seen += [[f"{key} is stale", client.execute_command("GETLEASE", key, 1)[1]] for key in ("soft:a", "stale:a", "stale:b")]
    return seen + [["flags", memcached.get("flagged:a")]]


class Flags:
    """Makes pymemcache return the flags of a value."""

    def serialize(self, key, value):
        return value, 0

    def deserialize(self, key, value, flags):
        return flags


def memcached_of(cluster, i):
    return Client(("127.0.0.1", cluster.memcached[i]), serde=Flags(), timeout=30)
