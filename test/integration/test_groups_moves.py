"""Slots move between groups while clients work and nodes fail. The simulator has the rare orders of events."""
import contextlib
import os
import random
import shutil
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from groups import PATIENT, SLOTS, add, client, group_of, grouped, key_in, overview, plan, serve, settle, slots
from servers import Cluster, connected, free_port, freeze, until
from slow_links import linked

MOVING = key_in(1, 2)  # goes to the second group, when the first one shares its slots


def own_keys(cluster, i):
    """Also those that clients do not see."""
    return sum(row["keys"] for row in client(cluster, i).info("keyspace").values())


def fill(c, count, value="v"):
    keys = [f"key:{n}" for n in range(count)]
    assert c.mset(dict.fromkeys(keys, value))
    return keys


def grow(cluster, clients, names, *options):
    clients += [add(cluster, name, *options) for name in names]
    serve(clients, cluster.names)


def has_begun(c):
    rows = overview(c).values()
    return any(0 < row["slots-to-give"] < row["slots"] - row["slots-planned"] for row in rows)


class Load:
    """Each thread has keys of its own, so it knows what they must hold after each reply."""

    def __init__(self, cluster, nodes):
        self.stops, self.errors, self.rounds, self.expected = threading.Event(), [], [0] * len(nodes), [{} for _ in nodes]
        self.threads = [threading.Thread(target=self.work, args=(client(cluster, node, single_connection_client=True), i))
                        for i, node in enumerate(nodes)]

    def work(self, c, i):
        dice = random.Random(i)
        try:
            while not self.stops.is_set():
                self.act(c, self.expected[i], [f"load:{i}:{dice.randrange(200)}" for _ in range(4)])
                self.rounds[i] += 1
        except (AssertionError, redis.RedisError) as error:
            self.errors.append(error)

    @staticmethod
    def act(c, counts, keys):
        pipeline, expected = c.pipeline(transaction=False), []
        for key in keys:
            counts[key] = counts.get(key, 0) + 1
            pipeline.incr(key).get(key)
            expected += [counts[key], str(counts[key])]
        assert pipeline.execute() == expected
        counts[keys[0]] += 2
        assert c.pipeline().incr(keys[0]).eval("return redis.call('incr', KEYS[1])", 1, keys[0]).execute()[1] == counts[keys[0]]
        assert c.delete(keys[1]) == 1
        del counts[keys[1]]
        assert c.mget(keys) == [str(counts[key]) if key in counts else None for key in keys]

    def goes_on(self):
        before = list(self.rounds)
        until(lambda: self.errors or all(now > then + 3 for now, then in zip(self.rounds, before)))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        self.goes_on()
        return self

    def __exit__(self, *_):
        self.stops.set()
        for thread in self.threads:
            thread.join()
        assert not self.errors

    def is_in(self, c):
        expected = {key: str(count) for counts in self.expected for key, count in counts.items()}
        keys = c.keys("load:*")
        return dict(zip(keys, c.mget(keys))) == expected


@pytest.mark.long
def test_no_command_fails_while_a_cluster_grows_and_shrinks():
    with grouped("aa", "--appendonly", "yes", shards=16) as (cluster, clients):
        keys = fill(clients[0], 3000)
        grow(cluster, clients, "bbc")
        with Load(cluster, [0, 2, 4]) as load:
            assert plan(clients[1], "REBALANCE") == SLOTS * 2 // 3
            settle(clients)
            assert sorted(slots(clients[0]).values()) == [5461, 5461, 5462]
            assert all(800 < own_keys(cluster, i) < 1500 for i in range(5))
            load.goes_on()
            plan(clients[4], "DRAIN", "a")
            settle(clients)
        assert slots(clients[0]) == {"a": 0, "b": 8192, "c": 8192}
        until(lambda: all(load.is_in(c) and c.mget(keys) == ["v"] * 3000 for c in clients))
        until(lambda: own_keys(cluster, 0) == own_keys(cluster, 1) == 0)
        until(lambda: own_keys(cluster, 2) + own_keys(cluster, 4) == clients[0].dbsize())
        infos = [c.info("groups") for c in clients]
        assert sum(i["groups_moved_keys_sent"] for i in infos) == sum(i["groups_moved_keys_received"] for i in infos)


def test_a_write_of_many_keys_follows_them_through_all_batches_of_a_move():
    def write(number):
        c, values = client(cluster, 0), {f"{number}:{n}": "v" for n in range(1000)}
        while slots(c)["a"]:
            assert c.pipeline(transaction=number % 2).mset(values).execute() == [True]

    with linked("ab", "--shards", "256", "--split-transactions", "yes") as (cluster, clients, links), ThreadPoolExecutor(8) as pool:
        links.delay_s = 0.02
        plan(clients[0], "DRAIN", "a")
        list(pool.map(write, range(8)))
        assert clients[0].info("groups")["groups_commands_delayed"]


def test_waiting_watching_and_listening_clients_follow_their_keys():
    with grouped("a", "--notify-keyspace-events", "KEA") as (cluster, clients):
        grow(cluster, clients, "b")
        queues, got = [key_in(1, 2, f"queue{i}:") for i in range(2)], []
        waiters = [threading.Thread(target=lambda i=i: got.append(client(cluster, i).blpop(queues[i], 0))) for i in range(2)]
        for waiter in waiters:
            waiter.start()
        clients[0].set(MOVING, 1)
        events = clients[0].pubsub()
        events.psubscribe("__keyevent*")
        assert events.get_message(timeout=60)["type"] == "psubscribe"
        until(lambda: clients[0].info("clients")["blocked_clients"] >= 1 and clients[1].info("clients")["blocked_clients"] == 1)
        with clients[0].pipeline() as near, clients[1].pipeline() as far:
            near.watch(MOVING)
            far.watch(MOVING)
            plan(clients[0], "REBALANCE")
            settle(clients)
            assert clients[1].set(MOVING, 2)
            for p in near, far:
                p.multi()
                with pytest.raises(redis.WatchError):
                    p.incr(MOVING).execute()
        assert events.get_message(timeout=60)["channel"] == "__keyevent@0__:set"  # and no "del" before
        for queue in queues:
            clients[0].rpush(queue, "job")
        for waiter in waiters:
            waiter.join()
        assert sorted(got) == [(queue, "job") for queue in queues]


def test_a_move_keeps_its_limit_and_hides_no_key_from_scan_keys_or_flushall():
    with grouped("b", shards=16) as (cluster, clients):
        keys = fill(clients[0], 2000, "v" * 100)
        grow(cluster, clients, "a")  # a scan comes to this one first
        cursor, seen = clients[1].scan(0, count=1)
        plan(clients[0], "DRAIN", "b", "LIMIT", 1)
        until(lambda: has_begun(clients[0]))
        assert clients[0].info("groups")["groups_moved_keys_sent"] < 250 and overview(clients[0])["b"]["state"] == "giving"
        cursor, some = clients[1].scan(cursor, count=1000)
        seen += some
        plan(clients[0], "DRAIN", "b", "LIMIT", "400kb")
        while overview(clients[1])["b"]["slots"]:
            assert sorted(clients[1].keys()) == sorted(keys)
        while cursor:
            cursor, some = clients[1].scan(cursor, count=300)
            seen += some
        assert set(seen) == set(keys)
        settle(clients)
        plan(clients[0], "REBALANCE", "LIMIT", "400kb")
        assert clients[1].flushall() and clients[0].keys() == []
        settle(clients)
        assert own_keys(cluster, 0) == own_keys(cluster, 1) == 0


def test_evicted_values_move_and_a_full_group_stops_the_move():
    with grouped("aa", "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru") as (cluster, clients):
        keys = fill(clients[0], 2000, "v" * 1000)
        until(lambda: clients[1].dbsize() == 2000)
        driver = min(range(2), key=lambda i: overview(clients[0])["a"]["members"][0].split()[1] != f"127.0.0.1:{cluster.gossip[i]}")
        until(lambda: clients[driver].execute_command("DEBUG", "EVICT") == 0)
        grow(cluster, clients, "b", "--maxmemory", "600kb", "--maxmemory-policy", "noeviction")
        plan(clients[2], "DRAIN", "a", "FORCE")
        until(lambda: "has no room for more keys (maxmemory)" in overview(clients[2])["a"]["waits-for"])
        clients[2].config_set("maxmemory", 0)
        settle(clients)
        assert own_keys(cluster, 2) == len(keys)
        clients[1 - driver].config_set("evicted-reads-ms", 60000)
        assert clients[1 - driver].mget(keys) == ["v" * 1000] * 2000


def test_an_existing_cluster_becomes_the_first_group_without_moving_a_key():
    with Cluster(2, "--shards", "8") as cluster:
        cluster.cluster_ports, cluster.names = [free_port(), free_port()], ["old", "old"]
        clients = [client(cluster, i) for i in range(2)]
        connected(clients)
        keys = fill(clients[0], 500)
        for i in range(2):
            assert cluster.nodes[i].stop() == 0
            cluster.own[i] = ["--group", "old", "--groups", "3"]
            cluster.start(i, *PATIENT)
            assert clients[i].incr("restarts") == i + 1 and clients[i].mget(keys) == ["v"] * 500
            until(lambda i=i: clients[1 - i].get("restarts") == str(i + 1))
        grow(cluster, clients, ["new"])
        assert slots(clients[2]) == {"new": 0, "old": SLOTS} and own_keys(cluster, 2) == 0
        plan(clients[2], "REBALANCE")
        settle(clients)
        assert clients[2].mget(keys) == ["v"] * 500 and own_keys(cluster, 2) > 200


def test_two_operators_on_two_sides_of_a_cut_give_no_slot_away_twice():
    with grouped("abc") as (cluster, clients):
        keys = fill(clients[0], 900)
        clients[2].execute_command("DEBUG", "GOSSIP", "PAUSE")
        with contextlib.suppress(redis.ResponseError):  # unless it has noticed the cut
            clients[2].execute_command("ANNEAL", "DRAIN", "a")
        with contextlib.suppress(redis.ResponseError):
            clients[0].execute_command("ANNEAL", "DRAIN", "b")
        clients[2].execute_command("DEBUG", "GOSSIP", "RESUME")
        serve(clients, cluster.names)
        settle(clients)
        assert sum(slots(clients[0]).values()) == SLOTS == sum(row["slots-planned"] for row in overview(clients[2]).values())
        assert clients[2].mget(keys) == ["v"] * 900 and sum(own_keys(cluster, i) for i in range(3)) == 900


@pytest.mark.long
@pytest.mark.parametrize("how", ["killed", "silent"])
def test_a_move_outlives_each_of_its_nodes(how):
    with grouped("aa", "--appendonly", "yes", "--appendfsync", "always", shards=64) as (cluster, clients):
        keys = fill(clients[0], 6000, "v" * 100)
        grow(cluster, clients, "bb")
        plan(clients[0], "DRAIN", "a", "LIMIT", "100kb")
        probes = [f"probe:{n}" for n in range(400)]
        for count, i in enumerate(range(4) if how == "killed" else random.sample(range(4), 2), 1):
            witness = clients[i ^ 1]
            until(lambda w=witness, left=overview(witness)["a"]["slots-to-give"]: overview(w)["a"]["slots-to-give"] < left or not left)
            pid = cluster.nodes[i].pid()
            if how == "killed":
                cluster.nodes[i].kill()
            else:
                freeze(pid)
            until(lambda w=witness, i=i: overview(w)[cluster.names[i]]["nodes-up"] == 1)
            until(lambda w=witness: is_done(lambda: w.mset(dict.fromkeys(probes, count))))  # no shard stays frozen
            if how == "killed":
                cluster.start(i, *PATIENT)
            else:
                os.kill(pid, signal.SIGCONT)
            serve(clients, cluster.names)
        plan(clients[0], "DRAIN", "a")
        settle(clients)
        until(lambda: all(c.mget(keys + probes) == ["v" * 100] * 6000 + [str(count)] * 400 for c in clients))
        until(lambda: [own_keys(cluster, i) for i in range(4)] == [0, 0, 6400, 6400])


def is_done(ask):
    try:
        return ask()
    except redis.ConnectionError:
        return False


def forget_the_lost(c):
    for row in c.execute_command("ANNEAL", "NODES")[1:]:
        until(lambda node=row[1]: c.pipeline(transaction=False).execute_command("ANNEAL", "FORGET", node).execute(False) == ["OK"])


@pytest.mark.long
def test_a_moment_within_a_move_is_restored_from_the_store(tmp_path):
    def in_store(name):
        return "--object-store", f"file://{tmp_path}/{name}", "--object-store-keep", "3600"

    with grouped("a", *in_store("old"), shards=16) as (cluster, clients):
        keys = fill(clients[0], 2000, "v" * 100)
        grow(cluster, clients, "b")
        plan(clients[0], "REBALANCE", "LIMIT", "80kb")
        until(lambda: has_begun(clients[0]) or slots(clients[0])["b"] == SLOTS // 2)  # a test that stalls misses the move
        seconds, us = clients[0].time()
        settle(clients)
        assert clients[0].flushall()
    moment = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + f".{us // 1000:03}Z"
    restoring = ["--restore-from", f"file://{tmp_path}/old", "--restore-to", moment]
    with grouped("ab", *in_store("new"), *restoring, shards=16) as (cluster, clients):
        assert clients[0].mget(keys) == ["v" * 100] * 2000  # the taker would wait if a shard was frozen at that moment
        for c in clients:
            forget_the_lost(c)
        settle(clients, 10)
        assert clients[1].mget(keys) == ["v" * 100] * 2000
        assert own_keys(cluster, 1) == sum(group_of(key, 2) for key in keys) == 2000 - own_keys(cluster, 0)
        for i in range(2):
            assert cluster.nodes[i].stop() == 0
            shutil.rmtree(cluster.nodes[i].dir)
        cluster.options = ["--shards", "16", *in_store("new")]
        for i in range(2):
            cluster.start(i)
        serve(clients, cluster.names)
        assert clients[0].mget(keys) == ["v" * 100] * 2000 and slots(clients[1]) == {"a": 8192, "b": 8192}
