"""Commands on collections that are too large for one step. Other clients must see all or nothing of them, here and on a peer."""
import socket
import threading

import pytest
import redis

from servers import LOCAL, NO_DISK, Cluster, agree, connected, until

MANY = 12000  # one step takes up to 8,192 elements
FILL = {"set": "redis.call('SADD', KEYS[1], ARGV[2] .. i)", "hash": "redis.call('HSET', KEYS[1], ARGV[2] .. i, i)",
        "zset": "redis.call('ZADD', KEYS[1], i, ARGV[2] .. i)", "list": "redis.call('RPUSH', KEYS[1], ARGV[2] .. i)",
        "stream": "redis.call('XADD', KEYS[1], i .. '-1', 'f', ARGV[2])", "counters": "redis.call('ZINCRBY', KEYS[1], i, ARGV[2] .. i)",
        "timed": "redis.call('HSETEX', KEYS[1], 'PXAT', 4000000000000 + i, 'FIELDS', 1, ARGV[2] .. i, i)"}
READ = {"set": lambda c, k: c.smembers(k), "hash": lambda c, k: c.hgetall(k), "list": lambda c, k: c.lrange(k, 0, -1),
        "zset": lambda c, k: c.zrange(k, 0, -1, withscores=True), "counters": lambda c, k: c.zrange(k, 0, -1, withscores=True),
        "stream": lambda c, k: (c.xrange(k), c.xinfo_groups(k)),
        "timed": lambda c, k: (c.hgetall(k), c.execute_command("HPEXPIRETIME", k, "FIELDS", 2, "m1", f"m{MANY}"))}


def fill(c, kind, key, name="m", count=MANY):
    c.eval(f"for i = 1, ARGV[1] do {FILL[kind]} end", 1, key, count, name)


def connect(cluster):
    cs = [redis.Redis("127.0.0.1", port=p, socket_timeout=60) for p in cluster.ports]
    connected(cs)
    return cs


@pytest.fixture(scope="module")
def pair():
    with Cluster(2, "--notify-keyspace-events", "KA") as cluster:
        yield connect(cluster)


def events(c, pattern, act):
    heard = []
    with c.pubsub() as sub:
        sub.psubscribe(f"__keyspace@0__:{pattern}")
        sub.get_message(timeout=30)
        act()
        c.publish(f"__keyspace@0__:{pattern[:-1]}", "end")
        while not heard or heard[-1] != b"end":
            heard.append(sub.get_message(timeout=30)["data"])
    return heard[:-1]


@pytest.mark.long
@pytest.mark.parametrize("kind", FILL)
def test_a_renamed_collection_is_whole_and_then_deleted_everywhere(pair, kind):
    a, b = pair
    old, new = f"{kind}:old", f"{kind}:new"
    fill(a, kind, old)
    fill(b, "counters", new, "replaced")
    if kind == "stream":
        a.xgroup_create(old, "g", "5-1")
    agree(pair)
    whole = READ[kind](a, old)
    assert events(a, f"{kind}:*", lambda: a.rename(old, new)) == [b"rename_from", b"rename_to"]
    agree(pair)
    for c in pair:
        assert (READ[kind](c, new), c.ttl(new), c.exists(old)) == (whole, -1, 0)
    assert events(b, f"{kind}:*", lambda: b.unlink(new, "absent", new) == 1 or pytest.fail("one key was there")) == [b"del"]
    agree(pair)
    assert not a.exists(new)
    until(lambda: all(c.info("memory")["lazyfree_pending_objects"] == 0 for c in pair))


@pytest.mark.long
def test_readers_on_all_nodes_see_one_whole_edition(pair):
    seen, done = set(), threading.Event()

    def read(c):
        while not done.is_set():
            seen.update([c.scard("live"), *c.pipeline().scard("live").execute(), c.eval("return redis.call('SCARD', KEYS[1])", 1, "live")])

    fill(pair[0], "set", "live", "a")
    agree(pair)
    readers = [threading.Thread(target=read, args=(c,)) for c in pair]
    for reader in readers:
        reader.start()
    try:
        for more, name in enumerate("bc", 1):
            fill(pair[0], "set", "draft", name, MANY + more)
            pair[0].expire("draft", 1000)
            pair[0].rename("draft", "live")
            agree(pair)
    finally:
        done.set()
        for reader in readers:
            reader.join()
    assert MANY + 2 == pair[1].scard("live") and seen <= {MANY, MANY + 1, MANY + 2}
    assert 900 < pair[1].ttl("live") <= 1000


@pytest.mark.long
def test_trims_reply_as_in_one_step_and_spare_what_peers_add_meanwhile(pair):
    a, b = pair
    for kind in ("list", "zset", "stream"):
        fill(a, kind, f"trim:{kind}")
    agree(pair)
    pushes = threading.Thread(target=lambda: [b.lpush("trim:list", f"new{i}") for i in range(50)])
    assert events(a, "trim:*", lambda: (a.ltrim("trim:list", -10, -6), pushes.start(), pushes.join()))[0] == b"ltrim"
    assert a.zremrangebyscore("trim:zset", 3, MANY - 1) == MANY - 3
    assert a.xtrim("trim:stream", 2, approximate=False) == MANY - 2
    agree(pair)
    for c in pair:
        assert c.lrange("trim:list", 49, -1) == [b"new0"] + [b"m%d" % i for i in range(MANY - 9, MANY - 4)]
        assert c.zrange("trim:zset", 0, -1) == [b"m1", b"m2", b"m%d" % MANY]
        assert [entry[0] for entry in c.xrange("trim:stream")] == [b"%d-1" % (MANY - 1), b"%d-1" % MANY]


def test_a_command_in_slices_ends_though_its_client_has_left():
    with Cluster(1, "--appendonly", "yes") as cluster:
        c, = connect(cluster)
        fill(c, "hash", "old")
        with socket.create_connection(("127.0.0.1", cluster.ports[0])) as s:
            s.sendall(b"CLIENT SETNAME leaves\r\nMOVE old 1\r\n")
            s.recv(5)
            c.client_kill_filter(_id=next(one["id"] for one in c.client_list() if one["name"] == "leaves"))
        assert not c.exists("old")
        c.set("after", "it")
        cluster.nodes[0].kill()
        cluster.start(0)
        other = redis.Redis("127.0.0.1", port=cluster.ports[0], db=1)
        assert (c.exists("old"), other.hlen("old"), other.ttl("old")) == (0, MANY, -1)


@pytest.mark.long
def test_a_command_in_slices_ends_though_its_user_loses_the_right():
    with Cluster(1, "--threads", "1") as cluster:
        c, = connect(cluster)
        fill(c, "list", "old", count=20 * MANY)
        c.execute_command("ACL", "SETUSER", "app", "on", "nopass", "~*", "+@all")
        with socket.create_connection(("127.0.0.1", cluster.ports[0])) as s, s.makefile("rb") as replies:
            s.sendall(b"AUTH app x\r\n")
            assert replies.readline() == b"+OK\r\n"
            s.sendall(b"PING\r\nLTRIM old 0 0\r\n")
            assert replies.readline() == b"+PONG\r\n"  # it comes after the first slice
            c.execute_command("ACL", "SETUSER", "app", "-ltrim")
            assert (replies.readline(), c.llen("old")) == (b"+OK\r\n", 1)


@pytest.mark.long
def test_flushes_and_expiries_remove_large_counters(pair):
    a, b = pair
    fill(a, "counters", "board")
    a.pexpire("board", 50)
    until(lambda: all(c.info("stats")["expired_keys_held"] == 0 and not c.exists("board") for c in pair))
    fill(b, "counters", "board", "other", 3)
    fill(b, "counters", "flushed")
    a.mset({f"k{i}": i for i in range(MANY)})
    agree(pair)
    assert a.zcard("board") == 3
    assert a.flushall()
    agree(pair)
    assert a.dbsize() == b.dbsize() == 0


def test_a_full_node_evicts_one_large_collection_and_not_all_other_keys():
    with Cluster(1, *NO_DISK, "--maxmemory-policy", "volatile-lru") as cluster:
        c, = connect(cluster)
        fill(c, "hash", "large")
        c.expire("large", 1000)
        c.config_set("maxmemory", c.info("memory")["used_memory"])
        for i in range(100):
            c.set(f"k{i}", "v" * 1000)
        assert (c.exists("large"), c.dbsize(), c.info("stats")["evicted_keys"]) == (0, 100, 1)


@pytest.mark.long
def test_clients_see_all_or_nothing_of_a_large_shard_that_catches_up():
    keys = ["{t}%d" % i for i in range(1, 2 * MANY, 97)]

    def write_edition(c, number):
        c.eval("redis.call('DEL', KEYS[1]) for i = 1, ARGV[1] do redis.call('SET', '{t}' .. i, ARGV[2]) "
               "redis.call('HSET', KEYS[1], ARGV[2] .. i, 1) end", 1, "{t}hash", 2 * MANY, number)

    with Cluster(2, "--appendonly", "yes", "--gossip-log-bytes", "1mb") as cluster:
        sender, asker = cs = connect(cluster)
        write_edition(sender, 1)
        agree(cs)
        asker.execute_command("DEBUG", "GOSSIP", "PAUSE")
        write_edition(sender, 2)
        asker.execute_command("DEBUG", "GOSSIP", "RESUME")
        counted = []

        def shows_new_edition():
            counted.extend(c.incr("{t}count") for c in cs)
            (edition,) = set(asker.mget(keys))
            if edition == b"2":
                assert asker.delete("{t}2") and asker.get("{t}3") == b"2"
            assert asker.hlen("{t}hash") == 2 * MANY
            return edition == b"2"

        until(shows_new_edition, 60)
        agree(cs)
        assert asker.mget("{t}2", "{t}count") == [None, b"%d" % len(counted)]
        digest = asker.execute_command("ANNEAL", "DIGEST")
        for node in cluster.nodes:
            node.stop()
        cluster.start(1, "--join-patience-ms", "0")
        assert redis.Redis("127.0.0.1", cluster.ports[1]).execute_command("ANNEAL", "DIGEST") == digest


@pytest.mark.long
@pytest.mark.parametrize("policy", ["everysec", "always"])
def test_writes_during_a_catch_up_survive_a_crash(policy):
    fill = "for i = 1, ARGV[1] do redis.call('SET', '{t}' .. i, ARGV[2]) end"
    with Cluster(2, *LOCAL, "--appendonly", "yes", "--appendfsync", policy, "--gossip-log-bytes", "1mb") as cluster:
        sender, asker = cs = connect(cluster)
        sender.eval(fill, 1, "{t}", 2 * MANY, "old")
        agree(cs)
        asker.execute_command("DEBUG", "GOSSIP", "PAUSE")
        sender.eval(fill, 1, "{t}", 2 * MANY, "new")
        asker.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: any(asker.get("{t}1") == b"new" for _ in range(1000)), 60)
        writes = asker.pipeline(transaction=False).execute_command("DEBUG", "GOSSIP", "PAUSE")
        writes.delete("{t}1").execute_command("REVOKE", "{t}2", "EX", 600).append("{t}3", "er").execute()
        cluster.nodes[1].kill()
        cluster.start(1)
        agree(cs := connect(cluster))
        for c in cs:
            assert c.mget("{t}1", "{t}2", "{t}3", "{t}4") == [None, None, b"newer", b"new"]
            assert c.dbsize() == 2 * MANY - 2
