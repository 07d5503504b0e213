"""Groups at rest: any node serves any key. test_groups_moves.py moves slots."""
import os
import signal
import socket
import subprocess
import threading

import pytest
import redis
from groups import PATIENT, SLOTS, add, client, group_of, grouped, key_in, overview, serve, slot_of, slots
from servers import Cluster, freeze, until

A, B, C = (key_in(i, 3) for i in range(3))


@pytest.fixture(scope="module")
def three():
    with grouped("aabbc", "--notify-keyspace-events", "KEA", memcached=True, clocks=dict.fromkeys(range(5), 0)) as found:
        yield found


@pytest.fixture
def cluster(three):
    three[1][0].flushall()
    until(lambda: not any(c.dbsize() for c in three[1]))
    return three[0]


@pytest.fixture
def c(cluster):
    """One connection to a node of the group a."""
    return client(cluster, 0, single_connection_client=True)


def error_of(ask, *arguments):
    with pytest.raises(redis.ResponseError) as caught:
        ask(*arguments)
    return str(caught.value)


def direct(cluster, i):
    return redis.Redis(port=cluster.cluster_ports[i], decode_responses=True, single_connection_client=True)


def served(c):
    return c.info("groups")["groups_commands_served"]


def test_each_group_holds_its_own_keys_and_any_node_serves_all(cluster, c):
    keys = [f"k{n}" for n in range(600)]
    pipeline = c.pipeline(transaction=False)
    for key in keys:
        pipeline.set(key, key).incr("n" + key).get(key)
    assert pipeline.execute() == [reply for key in keys for reply in (True, 1, key)]
    everything = keys + ["n" + key for key in keys]
    for i, group in enumerate((0, 0, 1, 1, 2)):
        own = sorted(key for key in everything if group_of(key, 3) == group)
        until(lambda: sorted(direct(cluster, i).keys()) == own)
        until(lambda: client(cluster, i).mget(keys) == keys)
    assert c.dbsize() == 1200 and sorted(c.keys()) == sorted(everything) == sorted(c.scan_iter(count=50))
    assert {group_of(c.randomkey(), 3) for _ in range(100)} == {0, 1, 2}


def test_commands_with_keys_in_several_groups(three, cluster, c):
    assert c.mset({A: 1, B: 2, C: 3}) and c.mget(C, "none", A, B, C) == ["3", None, "1", "2", "3"]
    assert (c.exists(A, B, C, B, "none"), c.touch(A, C), c.delete(A, B, "none"), c.unlink(B, C)) == (4, 2, 2, 1)
    assert "wrong number" in error_of(c.execute_command, "MSET", A, 1, B)
    assert c.mset({A: 1, B: 2}) and c.execute_command("REVOKE", A, B, "PX", 300_000) == 2 and not c.set(B, 1)
    cluster.pass_time(three[1], 400)
    until(lambda: c.set(A, 1) and c.set(B, 1))
    assert f"the keys '{A}' and '{B}' are in different groups; give keys that are used together one {{tag}}" in error_of(c.sunion, A, B)
    assert "different groups" in error_of(c.pipeline().incr(A).incr(B).execute) and c.mget(A, B) == ["1", "1"]
    assert "all groups" in error_of(c.pipeline().flushdb().execute) and c.dbsize() == 2
    assert c.rename(B, f"{{{B}}}x") and c.pipeline().incr(B).incr(f"{{{B}}}x").execute() == [1, 2]
    assert c.rpush(C, 2, 1) and c.mset({f"{{{C}}}1": "x", f"{{{C}}}2": "y"}) and c.sort(C, get=f"{{{C}}}*") == ["x", "y"]
    assert "a pattern may name keys of any group" in error_of(lambda: c.sort(C, by="w*"))


def test_watch_and_blocking_pops_in_another_group(cluster, c):
    other = client(cluster, 4)
    with c.pipeline() as p:
        p.watch(C)
        other.set(C, 1)
        p.multi()
        with pytest.raises(redis.WatchError):
            p.incr(C).execute()
        p.watch(C)
        p.multi()
        assert p.incr(C).execute() == [2]
        p.watch(C)
        p.multi()
        assert "watched keys" in error_of(p.incr(A).execute)
    queue, got = key_in(2, 3, "q"), []
    waiter = threading.Thread(target=lambda: got.extend(c.pipeline(transaction=False).blpop(queue, 0).set(A, "after").execute()))
    waiter.start()
    until(lambda: other.info("clients")["blocked_clients"] == 1)
    assert other.get(A) is None
    other.rpush(queue, "job")
    waiter.join()
    assert got == [(queue, "job"), True]


def test_a_full_group_refuses_only_its_own_keys(cluster, c):
    assert c.set(A, "x" * 1_000_000) and c.config_set("maxmemory", 1000)
    assert "maxmemory" in error_of(c.append, A, "y") and c.set(C, 1) and c.pipeline().incr(C).incr(C).execute() == [2, 3]
    assert "maxmemory" in error_of(c.mset, {A: 1, C: 4}) and c.config_set("maxmemory", 0)


def test_a_transaction_waits_for_a_pause_in_its_group(cluster, c):
    home = client(cluster, 4)
    home.execute_command("CLIENT", "PAUSE", 100, "WRITE")
    assert c.pipeline().get(C).incr(C).incr(C).execute() == [None, 1, 2]


def test_scripts_run_in_the_group_of_their_keys(c):
    sha = c.script_load("return redis.call('incrby', KEYS[1], ARGV[1])")
    assert [c.evalsha(sha, 1, key, 5) for key in (A, B, C, B)] == [5, 5, 5, 10]
    assert [c.eval("return redis.call('incr', ARGV[1])", 0, key) for key in (B, A, C, B)] == [11, 6, 6, 12]
    assert "key of another group" in error_of(c.eval, "return redis.call('get', ARGV[1])", 1, B, C)
    assert "all groups" in error_of(c.eval, "return redis.call('keys', '*')", 0)
    c.execute_command("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function(k) return redis.call('get', k[1]) end)")
    assert c.execute_command("FCALL", "f", 1, C) == "6"


def test_a_client_sees_its_purge_its_swap_and_its_rights_in_other_groups(c):
    for _ in range(20):
        assert c.execute_command("SET", B, "page", "TAG", "t") and c.execute_command("PURGE", "t") and c.get(B) is None
    assert c.set(C, 1) and c.swapdb(0, 1) and c.get(C) is None and c.swapdb(0, 1) and c.get(C) == "1"
    c.execute_command("ACL", "SETUSER", "app", "on", "nopass", f"~{B}", "+@all")
    assert c.execute_command("AUTH", "app", "x") and c.set(B, 1) and "permission" in error_of(c.get, C)
    assert "No permissions to access a key" in error_of(c.eval, "return redis.call('get', ARGV[1])", 1, B, f"{{{B}}}x")
    c.connection.disconnect()


def test_wait_and_tokens_cover_the_groups_that_a_client_has_used(cluster, c):
    assert c.set(B, 1) and c.execute_command("WAIT", 1, 0) == 1 and [direct(cluster, i).get(B) for i in (2, 3)] == ["1", "1"]
    assert c.set(A, 1) and c.set(C, 1) and c.execute_command("WAIT", 1, 20) == 0  # the group c has one node
    for n in range(20):
        assert c.set(A, n) and c.set(B, n)
        token, there = c.execute_command("ANNEAL", "TOKEN"), client(cluster, 1 + n % 4)
        assert sorted(part[0] for part in token.split(",")) == ["a", "b", "c"]
        assert there.execute_command("ANNEAL", "AWAIT", token, 0) == 1 and there.mget(A, B) == [str(n)] * 2
    assert "invalid token" in error_of(c.execute_command, "ANNEAL", "AWAIT", token + ",x", 0)
    assert "invalid token" in error_of(c.execute_command, "ANNEAL", "AWAIT", "b:x", 0)


def test_a_hot_key_is_read_from_a_copy_until_it_changes(cluster, c):
    home = client(cluster, 4)
    home.hset(C, "f", 0)
    before = served(home)
    for _ in range(50):
        pipeline = c.pipeline(transaction=False)
        for _ in range(100):
            pipeline.hgetall(C)
        assert pipeline.execute() == [{"f": "0"}] * 100
    assert served(home) - before < 2500
    for n in range(1, 200):
        assert c.hincrby(C, "f") == n and [c.hgetall(C) for _ in range(4)] == [{"f": str(n)}] * 4
        assert c.pipeline(transaction=False).hset(C, "g", n).hgetall(C).hdel(C, "g").execute()[1]["g"] == str(n)
    assert [c.hgetall(C) for _ in range(9)] and home.delete(C)
    assert c.get(key_in(2, 3, "other")) is None and c.hgetall(C) == {}  # a later reply comes behind the news
    assert c.set(C, 1, px=150)
    while c.pttl(C) > 0:
        c.get(C)
    until(lambda: not home.exists(C))
    assert c.get(C) is None


def test_without_a_budget_every_read_goes_to_its_group(cluster, c):
    home = client(cluster, 4)
    c.config_set("hot-copies-bytes", 0)

    def all_arrive():
        before = served(home)
        return [c.strlen(C) for _ in range(50)] and served(home) - before == 50

    until(all_arrive)
    c.config_set("hot-copies-bytes", "32mb")


def test_events_and_invalidations_of_other_groups_arrive_once(three, cluster, c):
    events, listener = c.pubsub(ignore_subscribe_messages=True), client(cluster, 0, single_connection_client=True)
    events.subscribe("__keyevent@0__:set", "__keyevent@0__:expired")
    assert events.get_message(timeout=60) is None and events.get_message(timeout=60) is None
    for key in A, B, C:
        c.set(key, 1, ex=300)
    heard = [events.get_message(timeout=60) for _ in range(3)]
    cluster.pass_time(three[1], 400)
    heard += [events.get_message(timeout=60) for _ in range(3)]
    assert sorted((m["channel"][15:], m["data"]) for m in heard) == sorted((what, key) for what in ("set", "expired") for key in (A, B, C))
    c.set(C, "last")
    assert events.get_message(timeout=60)["data"] == C
    events.close()
    c.execute_command("CLIENT", "TRACKING", "ON", "REDIRECT", listener.client_id())
    listener.execute_command("SUBSCRIBE", "__redis__:invalidate")
    assert c.get(C) == "last" and client(cluster, 4).set(C, "changed")
    assert listener.connection.read_response() == ["message", "__redis__:invalidate", [C]]
    listener.connection.disconnect()


def test_memcached_clients_use_all_groups(cluster, c):
    with socket.create_connection(("127.0.0.1", cluster.memcached[0]), 60) as s, s.makefile("rb") as replies:
        sets = "".join(f"set {key} 7 0 1 noreply\r\n1\r\n" for key in (A, B, C))
        s.sendall(f"{sets}incr {B} 4\r\nget {C} none {B} {A}\r\n".encode())
        expected = f"5\r\nVALUE {C} 7 1\r\n1\r\nVALUE {B} 7 1\r\n5\r\nVALUE {A} 7 1\r\n1\r\nEND\r\n".encode()
        assert replies.read(len(expected)) == expected
        s.sendall(f"flush_all\r\nget {C} {B} {A}\r\n".encode())
        assert replies.read(9) == b"OK\r\nEND\r\n"


def test_cluster_clients_are_sent_to_the_group_of_their_key(cluster):
    here = direct(cluster, 1)
    until(lambda: [len(r) for r in here.execute_command("CLUSTER", "SLOTS")] == [4, 4, 3])
    ranges = here.execute_command("CLUSTER", "SLOTS")
    assert [(r[0], r[1], r[2][1]) for r in ranges] == list(zip((0, 5461, 10922), (5460, 10921, 16383), cluster.cluster_ports[::2]))
    assert here.set(A, 1) and error_of(here.get, C).endswith(f"{slot_of(C)} 127.0.0.1:{cluster.cluster_ports[4]}")
    assert here.pipeline().incr(C).incr(C).execute() == [1, 2] and here.dbsize() == 1
    smart = redis.RedisCluster(host="127.0.0.1", port=cluster.cluster_ports[3], decode_responses=True)
    assert smart.set(B, 5) and smart.get(C) == "2"
    entry = f"127.0.0.1:{cluster.cluster_ports[0]}"
    check = subprocess.run(["redis-cli", "--cluster", "check", entry], capture_output=True, text=True, timeout=60)
    assert check.returncode == 0 and "All 16384 slots covered" in check.stdout and "in 3 masters" in check.stdout


def test_operators_get_clear_errors(cluster, c):
    assert c.execute_command("ANNEAL", "REBALANCE") == 0
    assert "no such group" in error_of(c.execute_command, "ANNEAL", "DRAIN", "x")
    assert "bytes a second" in error_of(c.execute_command, "ANNEAL", "REBALANCE", "LIMIT", "fast")
    assert "syntax" in error_of(c.execute_command, "ANNEAL", "DRAIN", "a", "now")
    assert [line.split()[1] for line in overview(c)["c"]["members"]] == [f"127.0.0.1:{cluster.gossip[4]}"]
    with Cluster(1) as plain:
        assert "without the option group" in error_of(client(plain, 0).execute_command, "ANNEAL", "REBALANCE")


def test_a_group_that_is_down_costs_only_its_own_keys():
    with grouped("abc", "--appendonly", "yes") as (cluster, (c, _, _)):
        assert c.mset({A: 1, B: 2, C: 3})
        cluster.nodes[2].kill()
        until(lambda: overview(c)["c"]["state"] == "down")
        assert "the group 'c' is needed, and this node reaches none of its nodes" in error_of(c.get, C)
        replies = c.pipeline(transaction=False).get(B).incr(C).get(A).execute(raise_on_error=False)
        assert replies[::2] == ["2", "1"] and "'c'" in str(replies[1]) and "'c'" in error_of(c.dbsize)
        assert "reaches no node of the group 'c'" in error_of(c.execute_command, "ANNEAL", "DRAIN", "c")
        ranges = direct(cluster, 0).execute_command("CLUSTER", "SLOTS")
        assert sum(r[1] - r[0] + 1 for r in ranges) == SLOTS and "'c'" in error_of(direct(cluster, 0).get, C)
        cluster.start(2, *PATIENT)
        serve([c], cluster.names)
        assert c.mget(A, B, C) == ["1", "2", "3"]


def test_a_rolling_restart_of_another_group_fails_no_command():
    with grouped("abb") as (cluster, (c, _, _)):
        key, counts, stops = key_in(1, 2), [], threading.Event()

        def count():
            one = client(cluster, 0, single_connection_client=True)
            while not stops.is_set():
                counts.append(one.incr(key))

        counter = threading.Thread(target=count)
        counter.start()
        for i in 1, 2:
            until(lambda before=len(counts): len(counts) > before + 20)
            assert cluster.nodes[i].stop() == 0
            cluster.start(i, *PATIENT)
            serve([c], cluster.names)
        assert counter.is_alive()
        stops.set()
        counter.join()
        assert counts == list(range(1, len(counts) + 1))


@pytest.mark.long
def test_a_write_that_a_silent_node_may_have_run_closes_the_connection():
    with grouped("abb") as (cluster, (c, *others)):
        key = key_in(1, 2)
        writer, reader = (client(cluster, 0, single_connection_client=True) for _ in range(2))
        assert writer.incr(key) == 1 and writer.execute_command("WAIT", 1, 0) == 1
        pid = cluster.nodes[1 if served(others[0]) > served(others[1]) else 2].pid()
        freeze(pid)
        try:
            writer.connection.send_command("INCR", key)
            assert reader.get(key) == "1"
            with pytest.raises(redis.ConnectionError):
                writer.connection.read_response()
        finally:
            os.kill(pid, signal.SIGCONT)


def test_a_new_cluster_waits_for_its_groups():
    with Cluster(1, "--groups", "2", "--shards", "8", own={0: ["--group", "a"]}) as cluster:
        cluster.cluster_ports, cluster.names = [0], ["a"]
        c = client(cluster, 0)
        assert "no group has slots yet" in error_of(c.set, "k", 1) and "fewer groups have joined" in cluster.nodes[0].output()
        serve([c, add(cluster, "b")], cluster.names)
        assert slots(c) == {"a": 8192, "b": 8192} and c.set("k", 1)


def test_decided_keys_beside_groups():
    with grouped("ab", "--decided-keys", "lock:", "--voters", "1", own={1: ["--voter", "yes"]}) as (cluster, (a, b)):
        assert a.set("lock:x", 1, nx=True) and not b.set("lock:x", 2, nx=True) and a.mset({A: 1, C: 2})
        assert a.pipeline(transaction=False).incr(C).incr("lock:x").get(A).get("lock:x").execute() == [3, 2, "1", "2"]
        for c in a, b:
            assert c.dbsize() == 3 and sorted(c.keys()) == sorted(c.scan_iter(count=1)) == sorted([A, C, "lock:x"])
        assert [direct(cluster, i).dbsize() for i in (0, 1)] == [2, 1] and direct(cluster, 0).get("lock:x") == "2"
        assert a.flushall() and b.dbsize() == 0


def test_an_import_outlasts_transactions_over_all_places_and_a_group_that_is_down():
    with grouped("ab", "--decided-keys", "lock:", "--voters", "1", "--appendonly", "yes", own={0: ["--voter", "yes"]},
                 redis=True) as (cluster, (a, _)):
        source = redis.Redis(port=cluster.redis.port)
        source.config_set("repl-diskless-sync-delay", 0)
        source.mset({A: 1, C: 2})
        a.execute_command("ANNEAL", "IMPORT", f"redis://127.0.0.1:{cluster.redis.port}")
        until(lambda: a.info("replication")["import_state"] == "following")
        source.pipeline().incr(A).incr("lock:x").incr(C).execute()
        until(lambda: a.get(C) == "3")
        assert cluster.nodes[1].stop() == 0
        source.pipeline().incr(A).incr(C).incr("lock:x").execute()
        until(lambda: "CLUSTERDOWN" in str(a.info("replication")["import_last_error"]))
        for listing in a.keys, lambda: list(a.scan_iter()):
            with pytest.raises(redis.ResponseError, match="CLUSTERDOWN"):
                listing()
        cluster.start(1)
        until(lambda: a.get("lock:x") == "2")
        assert a.mget(A, C) == ["3", "4"] and a.info("replication")["import_failed"] == 0


def test_a_client_with_bcast_hears_of_each_change_in_another_group_once():
    with grouped("ab") as (cluster, (a, b)):
        listener, tracker = (client(cluster, 0, single_connection_client=True) for _ in range(2))
        tracker.execute_command("CLIENT", "TRACKING", "ON", "REDIRECT", listener.client_id(), "BCAST")
        listener.execute_command("SUBSCRIBE", "__redis__:invalidate")
        far = key_in(1, 2)
        until(lambda: b.set(f"{{{far}}}first", 1) and listener.connection.can_read())
        keys, heard = [f"{{{far}}}{n}" for n in range(20)], []
        for key in keys:
            b.set(key, 1)
            while key not in heard:
                heard += listener.connection.read_response()[2] or []
        assert heard[heard.index(keys[0]):] == keys
        tracker.execute_command("CLIENT", "TRACKING", "OFF")
        until(lambda: a.info()["tracking_clients"] == b.info()["tracking_clients"] == 0)


@pytest.mark.long
@pytest.mark.parametrize("round_", range(3))
def test_the_first_commands_of_a_new_cluster_wait_for_all_groups(round_):
    own = {i: ["--group", name] for i, name in enumerate("abc")}
    with Cluster(3, "--groups", "3", "--shards", "8", own=own, awaits_peers=False) as cluster:
        connections = [client(cluster, i).connection_pool.get_connection("MSET") for i in range(3)]
        for connection in connections:
            connection.send_command("MSET", A, round_, B, round_, C, round_)
        assert [connection.read_response() for connection in connections] == ["OK"] * 3
