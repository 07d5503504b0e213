"""Large keys migrate in slices, and migration works beside eviction and SSDs."""
import os
import random

import pytest
from groups import grouped, key_in, overview, plan, settle
from servers import until
from slow_links import linked

TAG = "{" + key_in(0, 2) + "}"  # of keys that begin in the group a
FAR_MS = 4000000000000
MB = 1 << 20
FILL = """for i = tonumber(ARGV[1]), ARGV[1] + 999 do
    local words = {}
    for n = 3, #ARGV do words[n - 2] = #ARGV[n] > 20 and ARGV[n] or string.gsub(ARGV[n], '#', i) end
    redis.call(ARGV[2], KEYS[1], unpack(words))
end"""


def fill(c, name, count, *words):
    """Runs a command for 1 to `count`, in thousands. The number replaces each #."""
    for first in range(1, count, 1000):
        c.eval(FILL, 1, TAG + name, first, *words)


def own_keys(c):
    """Also those that clients do not see."""
    return sum(row["keys"] for row in c.info("keyspace").values())


def peak_bytes(cluster, i):
    with open(f"/proc/{cluster.nodes[i].pid()}/status") as status:
        return next(int(line.split()[1]) << 10 for line in status if line.startswith("VmHWM"))


def make_all_types(c):
    fill(c, "counters", 10000, "HINCRBY", "f#", "#")
    fill(c, "timed", 3000, "HSET", "f#", "v#")
    fill(c, "timed", 2000, "HEXPIRE", "1000#", "FIELDS", 1, "f#")
    fill(c, "set", 3000, "SADD", "m#")
    fill(c, "zset", 3000, "ZADD", "#.5", "m#")
    fill(c, "list", 3000, "LPUSH", "i#")
    fill(c, "stream", 3000, "XADD", "#-1", "job", "#")
    c.xdel(TAG + "stream", "7-1", "3000-1")
    for group, taken in ("busy", 2500), ("idle", 1):
        c.xgroup_create(TAG + "stream", group, 0)
        c.xreadgroup(group, "first", {TAG + "stream": ">"}, taken)
        c.xgroup_createconsumer(TAG + "stream", group, "second")
    c.set(TAG + "string", random.Random(1).randbytes(5 * MB // 2).hex(), pxat=FAR_MS)
    c.pexpireat(TAG + "list", FAR_MS + 1)
    for name in "set", "string":
        c.execute_command("TAG", TAG + name, "marked")


def read_all_types(c):
    stream = TAG + "stream"
    pending = [(p["message_id"], p["consumer"], p["times_delivered"]) for p in c.xpending_range(stream, "busy", "-", "+", 5000)]
    return {"counters": c.hgetall(TAG + "counters"), "timed": c.hgetall(TAG + "timed"), "set": c.smembers(TAG + "set"),
            "field expiries": c.execute_command("HPEXPIRETIME", TAG + "timed", "FIELDS", 3000, *(f"f{n + 1}" for n in range(3000))),
            "zset": c.zrange(TAG + "zset", 0, -1, withscores=True), "list": c.lrange(TAG + "list", 0, -1), "string": c.get(TAG + "string"),
            "entries": c.xrange(stream), "last id": c.xinfo_stream(stream)["last-generated-id"], "groups": c.xinfo_groups(stream),
            "never active": [consumer["inactive"] == -1 for consumer in c.xinfo_consumers(stream, "busy")],
            "pending": pending, "expiries": {key: c.execute_command("PEXPIRETIME", key) for key in c.keys()}}


@pytest.mark.long
def test_large_keys_of_all_types_arrive_whole():
    with grouped("abb", shards=32) as (_, clients):
        make_all_types(clients[0])
        before = read_all_types(clients[0])
        plan(clients[0], "DRAIN", "a")
        settle(clients)
        for c in clients[1:]:
            assert [what for what, value in read_all_types(c).items() if value != before[what]] == []
        assert own_keys(clients[0]) == 0
        assert clients[2].xreadgroup("busy", "second", {TAG + "stream": ">"}, 1)[0][1][0][0] == "2502-1"
        clients[1].execute_command("PURGE", "marked")
        assert clients[1].exists(TAG + "set", TAG + "string", TAG + "list") == 1


@pytest.mark.long
@pytest.mark.skipif(bool(os.environ.get("SAN")), reason="sanitizers keep freed memory")
def test_large_key_takes_no_second_copy_at_either_end():
    with grouped("ab") as (cluster, clients):
        fill(clients[0], "pages", 16000, "HSET", "f#", "x" * 4000)
        source = peak_bytes(cluster, 0)
        plan(clients[0], "DRAIN", "a")
        settle(clients)
        assert clients[1].hlen(TAG + "pages") == 16000
        assert peak_bytes(cluster, 0) < source + 32 * MB
        assert peak_bytes(cluster, 1) < source + 32 * MB


@pytest.mark.long
def test_hash_arrives_while_its_fields_expire():
    with grouped("ab") as (_, clients):
        fill(clients[0], "timed", 30000, "HSET", "f#", "v")
        fill(clients[0], "timed", 20000, "HPEXPIRE", "#", "FIELDS", 1, "f#")
        plan(clients[0], "DRAIN", "a")
        settle(clients)
        assert clients[1].hmget(TAG + "timed", [f"f{n + 1}" for n in range(20000, 30000)]) == ["v"] * 10000
        assert clients[1].hget(TAG + "timed", "f1") is None


@pytest.mark.long
def test_no_part_stays_at_a_target_that_runs_out_of_room():
    with grouped("ab", "--move-bytes-per-second", "1") as (_, (source, target)):
        source.mset({key_in(0, 2, f"first:{n}:"): "x" * 100 for n in range(100)})
        target.set(key_in(1, 2), "x" * 8 * MB)
        plan(source, "DRAIN", "a")
        late = next(name for name in map(str, range(100)) if source.set(TAG + name, 1) and is_held_by(source, TAG + name))
        fill(source, late, 8000, "RPUSH", "x" * 1000)
        target.config_set("maxmemory-policy", "noeviction")
        target.config_set("maxmemory", 14 * MB)
        used = target.info()["used_memory"]
        source.config_set("move-bytes-per-second", 0)
        until(lambda: "no room" in str(overview(source)["a"]["waits-for"]))
        until(lambda: target.info()["used_memory"] < used + 2 * MB)
        assert target.llen(TAG + late) == 8000
        target.config_set("maxmemory", 0)
        settle([source, target])
        assert (target.llen(TAG + late), own_keys(source)) == (8000, 0)


def is_held_by(c, key):
    """Deletes the key to find out."""
    before = own_keys(c)
    c.delete(key)
    return own_keys(c) < before


@pytest.mark.long
def test_largest_nodes_send_and_receive():
    """The small node of the target is in the region of the source's large one."""
    sizes = [("200mb", "west"), ("2mb", "east"), ("2mb", "west"), ("200mb", "east")]
    own = {i: ["--maxmemory", size, "--region", region] for i, (size, region) in enumerate(sizes)}
    with grouped("aabb", "--maxmemory-policy", "allkeys-lru", own=own, shards=4) as (_, clients):
        pages = {f"{TAG}{n}": random.Random(n).randbytes(25000).hex() for n in range(200)}
        for key, page in pages.items():
            clients[0].set(key, page)
        plan(clients[0], "DRAIN", "a")
        settle(clients)
        assert [key for key, page in pages.items() if clients[3].get(key) != page] == []
        assert (clients[1].info()["groups_moved_keys_sent"], clients[2].info()["groups_moved_keys_received"]) == (0, 0)


@pytest.mark.long
def test_hot_keys_of_both_groups_stay_in_memory_beside_ssds(tmp_path):
    own = {i: ["--ssd-dir", str(tmp_path / str(i))] for i in range(2)}
    with grouped("ab", "--maxmemory", "6mb", "--ssd-max-size", "200mb", own=own, shards=16) as (_, clients):
        keys = [[f"{{{key_in(i, 2)}}}{n}" for n in range(3000)] for i in range(2)]
        for c, its in zip(clients, keys):
            for at in range(0, len(its), 50):
                c.mset({key: key.ljust(4000) for key in its[at:at + 50]})
            for _ in range(30):
                c.mget(its[:100])
        plan(clients[0], "DRAIN", "a")
        settle(clients)
        reads = []
        for its in keys:
            before = clients[1].info()["ssd_reads"]
            clients[1].mget(its[:100])
            reads.append(clients[1].info()["ssd_reads"] - before)
        assert max(reads) <= 10, reads
        assert [key for key in keys[0] + keys[1] if clients[1].get(key) != key.ljust(4000)] == []


@pytest.mark.long
def test_a_limited_migration_to_a_far_group_takes_several_shards_at_once():
    with linked("ab", "--shards", "64") as (_, clients, links):
        clients[0].mset({f"page:{n}": "x" * 1000 for n in range(2400)})
        links.delay_s, steps = 0.05, set()
        plan(clients[0], "DRAIN", "a", "LIMIT", "300kb")
        until(lambda: steps.add(overview(clients[0])["a"]["slots-to-give"]) or 0 in steps, 120)
        assert len(steps) < 40
