"""Keys live as long as their clients have asked, whatever happens to other nodes, and expired ones give their memory back."""
import contextlib
import os
import signal

import pymemcache
import pytest
import redis

from differential import Connection
from servers import LOCAL, NO_DISK, Cluster, agree, connected, freeze, until

VALUE = b"x" * 200
HOUR = 3600
WARNING = "expired keys were removed before all members had confirmed their expiry"
TYPES = {  # how a key is made, how it is read, and the reply
    "string": (("SET", "v"), ("STRLEN",), 1),
    "counter": (("INCRBY", 7), ("INCRBY", 0), 7),
    "hash": (("HSET", "a", 1, "b", 2), ("HLEN",), 2),
    "set": (("SADD", *range(300)), ("SCARD",), 300),
    "zset": (("ZADD", 1, "a", 2, "b"), ("ZCARD",), 2),
    "list": (("RPUSH", "a", "b", "c"), ("LLEN",), 3),
    "stream": (("XADD", "*", "a", 1), ("XLEN",), 1),
}


@contextlib.contextmanager
def nodes(count, *options, **more):
    with Cluster(count, *options, **more) as cluster:
        cluster.clients = [redis.Redis("127.0.0.1", port=port, socket_timeout=60) for port in cluster.ports]
        connected(cluster.clients)
        yield cluster


@contextlib.contextmanager
def cut_off(cluster, i):
    cluster.clients[i].execute_command("DEBUG", "GOSSIP", "PAUSE")
    yield
    cluster.clients[i].execute_command("DEBUG", "GOSSIP", "RESUME")


@contextlib.contextmanager
def frozen(cluster, i):
    pid = cluster.nodes[i].pid()
    freeze(pid)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def stat(client, name):
    return client.info("everything")[name]


def held(client):
    return stat(client, "expired_keys_held")


def run(client, key, command):
    return client.execute_command(command[0], key, *command[1:])


def fill(client, count, name="key:%d", **expiry):
    with client.pipeline(transaction=False) as p:
        for i in range(count):
            p.set(name % i, VALUE, **expiry)
        p.execute()


def lifetimes(clients):
    """Milliseconds for attempts that must be done before keys expire. A slow machine needs a later attempt."""
    for ms in (1500, 6000, 24000):
        yield ms
        agree(clients)
        clients[0].flushall()
        have_removed_all(clients)
    pytest.fail("the keys expired before the test had used them")


def have_removed_all(clients):
    until(lambda: not any(held(c) or stat(c, "expired_keys_held_bytes") for c in clients))
    agree(clients)


def prolong(cluster, i):
    """True if all keys were still there."""
    c = cluster.clients[i]
    with contextlib.closing(pymemcache.Client(("127.0.0.1", cluster.memcached[i]), default_noreply=False)) as memcached:
        done = [memcached.touch("touch", HOUR), c.getex("getex", ex=HOUR), c.persist("persist")]
    done += [c.eval("return redis.call('EXPIRE', KEYS[1], ARGV[1])", 1, "script", HOUR)]
    return all(done + [c.expire(key, HOUR) for key in TYPES])


@pytest.mark.long
@pytest.mark.parametrize("cut, writer, prolongs", [(cut_off, 2, 0), (frozen, 2, 0), (cut_off, 0, 2)], ids=["cut off", "frozen", "minority"])
def test_prolonged_sessions_stay_whole(cut, writer, prolongs):
    strings = ["touch", "getex", "persist", "script"]
    with nodes(3, *LOCAL, memcached=True) as cluster:
        clients = cluster.clients
        for ms in lifetimes(clients):
            for key in [*TYPES, *strings, "left"]:
                run(clients[writer], key, TYPES.get(key, TYPES["string"])[0])
                clients[writer].pexpire(key, ms)
            agree(clients)
            with cut(cluster, 2):
                if in_time := prolong(cluster, prolongs):
                    until(lambda: held(clients[prolongs]) == 1 and stat(clients[0], "peers_up") == 1)
                    if cut is cut_off:
                        until(lambda: held(clients[writer]) == len(TYPES) + len(strings) + 1)
                        assert clients[writer].dbsize() == 0 and clients[writer].keys() == []
            if in_time:
                break
        have_removed_all(clients)
        for c in clients:
            assert c.dbsize() == len(TYPES) + len(strings) and c.mget(strings) == [b"v"] * len(strings) and not c.exists("left")
            assert all(run(c, key, read) == reply for key, (_, read, reply) in TYPES.items())
            assert c.ttl("persist") == -1 and all(c.ttl(key) > HOUR / 2 for key in [*TYPES, "touch", "getex", "script"])
            assert stat(c, "expired_keys_early") == 0


def test_a_rate_limit_ends_although_an_incr_met_its_expiry():
    with nodes(3) as cluster:
        a, _, c = clients = cluster.clients
        for ms in lifetimes(clients):
            a.pipeline().incr("limit").pexpire("limit", ms).execute()
            agree(clients)
            with cut_off(cluster, 2):
                in_time = c.incr("limit") == 2
                until(lambda: not a.exists("limit") and (not in_time or held(a)))
            if in_time:
                break
        have_removed_all(clients)
        assert [x.get("limit") for x in clients] == [None] * 3 and a.incr("limit") == 1


@pytest.mark.parametrize("removal", [("DEL", "limit"), ("FLUSHALL",)], ids=lambda command: command[0])
def test_an_incr_beside_a_removal_keeps_its_expiry(removal):
    with nodes(3) as cluster:
        a, _, c = clients = cluster.clients
        a.pipeline().incrby("limit", 5).expire("limit", HOUR).execute()
        agree(clients)
        with cut_off(cluster, 2):
            a.execute_command(*removal)
            assert c.incr("limit") == 6
        until(lambda: all(x.get("limit") == b"1" for x in clients))
        assert all(HOUR / 2 < x.ttl("limit") <= HOUR for x in clients)


def test_of_two_sets_the_expiry_of_the_winner_counts():
    pairs = [(ours, theirs) for ours in (None, HOUR, 9 * HOUR) for theirs in (None, HOUR, 9 * HOUR)]
    with nodes(2) as cluster:
        a, b = clients = cluster.clients
        with cut_off(cluster, 1):
            for i, seconds in enumerate(pairs):
                for c, ex in zip(clients, seconds):
                    c.set(f"k{i}", ex or -1, ex=ex)  # the value says which expiry its writer asked for
        until(lambda: a.mget(f"k{i}" for i in range(9)) == b.mget(f"k{i}" for i in range(9)))
        agree(clients)
        for c in clients:
            for i in range(len(pairs)):
                asked, ttl = int(c.get(f"k{i}")), c.ttl(f"k{i}")
                assert ttl == -1 if asked == -1 else asked - HOUR / 2 < ttl <= asked, pairs[i]


def pushed(connection):
    """What has come until now."""
    connection.send([(b"PING",)])
    return list(iter(connection.reply, b"+PONG"))


def test_clients_hear_of_an_expiry_at_once_and_only_once():
    with nodes(3, "--notify-keyspace-events", "Exg") as cluster:
        clients = cluster.clients
        listeners = [Connection(port) for port in cluster.ports]
        for listener in listeners:
            listener.ask(b"HELLO", b"3")
            listener.ask(b"SUBSCRIBE", b"__keyevent@0__:expired")
            listener.ask(b"SUBSCRIBE", b"__keyevent@0__:del")
            listener.ask(b"CLIENT", b"TRACKING", b"ON")
        for ms in (1500, 6000, 24000):
            key = b"k%d" % ms
            clients[0].set(key, "v", px=ms)
            agree(clients)
            clients[2].execute_command("DEBUG", "GOSSIP", "PAUSE")
            for listener in listeners:
                listener.send([(b"GET", key)])
            if [next(r for r in iter(x.reply, ...) if not isinstance(r, list)) for x in listeners] == [b"v"] * 3:
                break
            clients[2].execute_command("DEBUG", "GOSSIP", "RESUME")
        wanted = [[b"invalidate", [key]], [b"message", b"__keyevent@0__:expired", key]]
        for c, listener in zip(clients, listeners):
            about_key = (m for m in iter(listener.reply, ...) if m[-1] in (key, [key]))
            assert sorted([next(about_key), next(about_key)], key=len) == wanted
            assert held(c) and c.dbsize() == 0
            assert listener.ask(b"GET", key) is None  # so the key is tracked again
        clients[2].execute_command("DEBUG", "GOSSIP", "RESUME")
        have_removed_all(clients)
        clients[0].publish("__keyevent@0__:del", "the end")
        for listener in listeners:
            before = list(iter(listener.reply, [b"message", b"__keyevent@0__:del", b"the end"]))
            assert [m for m in before + pushed(listener) if m[-1] in (key, [key])] == []


@pytest.mark.long
def test_memory_comes_back_when_all_are_heard():
    with nodes(3) as cluster:
        a, b, _ = clients = cluster.clients
        a.set("stays", "v")
        with cut_off(cluster, 2):
            fill(a, 10000, px=300)
            until(lambda: held(a) == held(b) == 10000)
            assert a.dbsize() == b.dbsize() == 1 and a.info("keyspace")["db0"]["expires"] == 0 and a.randomkey() == b"stays"
            assert a.eval("return {redis.call('EXISTS', 'key:1'), redis.call('PTTL', 'key:1'), redis.call('DBSIZE')}", 0) == [0, -2, 1]
            assert a.expire("key:1", HOUR) is False
            full = stat(a, "used_memory")
        have_removed_all(clients)
        until(lambda: all(stat(c, "used_memory") < full - 10000 * len(VALUE) for c in clients))
        assert [(c.dbsize(), stat(c, "expired_keys_early")) for c in clients] == [(1, 0)] * 3


@pytest.mark.long
def test_held_keys_keep_a_budget_while_a_member_is_down():
    with nodes(3, "--maxmemory", "16mb", "--maxmemory-policy", "volatile-lru") as cluster:
        a, b, _ = cluster.clients
        cluster.nodes[2].kill()
        fill(a, 15000, px=300)
        budget = stat(a, "expired_keys_budget_bytes")
        assert budget == (16 << 20) // 8
        until(lambda: all(c.dbsize() == 0 and stat(c, "expired_keys_held_bytes") <= budget for c in (a, b)))
        until(lambda: stat(a, "expired_keys_early") + stat(b, "expired_keys_early") >= 15000 - budget // len(VALUE))
        until(lambda: any(WARNING in node.output() for node in cluster.nodes))
        assert held(a) and held(b)


@pytest.mark.long
def test_a_node_that_is_partitioned_drops_nothing_until_it_is_full():
    with nodes(3, *NO_DISK, "--maxmemory", "8mb", "--maxmemory-policy", "volatile-lru") as cluster:
        a, b, c = cluster.clients
        with cut_off(cluster, 2):
            fill(c, 10000, px=300)
            fill(a, 10000, "other:%d", px=300)
            until(lambda: c.dbsize() == 0)
            until(lambda: stat(a, "expired_keys_early") + stat(b, "expired_keys_early"))  # the majority has lost its patience
            assert stat(c, "expired_keys_held_bytes") > stat(c, "expired_keys_budget_bytes")
            assert held(c) == 10000 and stat(c, "expired_keys_early") == 0 and WARNING not in cluster.nodes[2].output()
            c.config_set("maxmemory", stat(c, "used_memory"))
            fill(c, 4000, "new:%d")
            assert c.dbsize() == 4000 and stat(c, "expired_keys_early") > 0 and stat(c, "evicted_keys") == 0
            until(lambda: WARNING in cluster.nodes[2].output())


@pytest.mark.long
def test_a_small_node_does_not_end_what_a_large_one_has_prolonged():
    with nodes(2, "--evicted-reads-ms", "30000") as cluster:
        large, small = clients = cluster.clients
        small.execute_command("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru")
        for ms in lifetimes(clients):
            fill(large, 5000, px=2 * ms)
            agree(clients)
            until(lambda: stat(small, "evicted_keys"))
            with cut_off(cluster, 1):
                with large.pipeline(transaction=False) as p:
                    for i in range(0, 5000, 10):
                        p.expire(f"key:{i}", HOUR)
                    in_time = all(p.execute())
                until(lambda: not in_time or large.dbsize() == 500 and small.dbsize() == 0 and held(small))
            if in_time:
                break
        have_removed_all(clients)
        assert stat(small, "expired_keys_early") == 0
        for c in clients:
            assert [c.get(f"key:{i}") for i in range(0, 5000, 5)] == [VALUE, None] * 500


@pytest.mark.long
def test_a_late_write_on_a_node_that_has_evicted_the_session_keeps_its_values():
    """A member that has prolonged the session may have evicted them, too."""
    with nodes(3, "--evicted-reads-ms", "30000") as cluster:
        large, small, _ = clients = cluster.clients
        small.execute_command("CONFIG", "SET", "maxmemory", "10mb", "maxmemory-policy", "allkeys-lru")
        large.hset("session", "user", 100 * VALUE)
        agree(clients)
        with cut_off(cluster, 2):
            large.pexpire("session", 200)
            agree([large, small])
            until(lambda: small.pipeline(False).execute_command("DEBUG", "EVICT").execute(False) == [0])
            until(lambda: not large.exists("session"))
            small.hset("session", "page", 1)
            until(lambda: large.hkeys("session") == [b"page"])
            until(lambda: stat(large, "expired_keys_held_bytes") > 100 * len(VALUE))


def test_a_node_that_starts_from_its_log_still_waits_for_the_others():
    with nodes(2, "--appendonly", "yes", "--appendfsync", "always") as cluster:
        a, b = clients = cluster.clients
        for ms in lifetimes(clients):
            b.pipeline().hset("session", mapping={"a": 1, "b": 2}).pexpire("session", ms).set("left", "v", px=ms).execute()
            agree(clients)
            with cut_off(cluster, 0):
                if in_time := a.expire("session", HOUR):
                    until(lambda: held(b) == 2)
                    cluster.nodes[1].kill()
                    cluster.start(1)
                    b.connection_pool.disconnect()
                    until(lambda: held(b) == 2)
                    assert b.dbsize() == 0
            if in_time:
                break
        have_removed_all(clients)
        for c in clients:
            assert c.hgetall("session") == {b"a": b"1", b"b": b"2"} and c.dbsize() == 1
