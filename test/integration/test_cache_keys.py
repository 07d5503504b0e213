"""cache-keys on real nodes: no fill outlives an invalidation that came over a second after it. test/unit/net_cache_keys.c has the rule."""
import os
import signal
import time

import pytest
from groups import PATIENT, add, grouped, key_in, plan, settle
from leaves import Leaf, connect, members
from pymemcache.client.base import Client as Memcached
from rest import Rest, serving
from servers import NO_DISK, agree, connected, freeze, until
from test_health import expect
from test_http import Web
from test_ssd import EDGE, LOG, cool, nodes, ssd
from voters import client

pytestmark = pytest.mark.long
RULE = ("--cache-keys", "c:")
KEYS = [f"c:{n}" for n in range(20)]
OLD = "old" * 2000


def gossip(c, what):
    c.execute_command("DEBUG", "GOSSIP", what)


def fill(c):
    """Returns when the fills are over a second old."""
    for key in KEYS + ["cart"]:
        c.set(key, OLD)
    time.sleep(1.3)


def cut_off_and_fill(clients):
    connected(clients)
    gossip(clients[-1], "PAUSE")
    fill(clients[-1])


def fills_go(*clients):
    for c in clients:
        until(lambda c=c: c.exists("cart") and not c.exists(*KEYS))


@pytest.mark.parametrize("command", [("DEL", *KEYS), ("GET", KEYS[0]), ("SMEMBERS", "c:tag"), ("FLUSHALL",)], ids=lambda words: words[0])
def test_an_invalidation_survives_a_crash_in_the_partition(command):
    with members(2, *RULE, *LOG) as cluster:
        home, far = cluster.clients
        cut_off_and_fill(cluster.clients)
        home.execute_command(*command)
        cluster.nodes[0].kill()
        far.set("c:later", "v")
        gossip(far, "RESUME")
        cluster.start(0, *PATIENT)
        assert not home.exists(*KEYS)
        fills_go(far, home)
        assert home.get("c:later") == b"v"


def test_a_peer_takes_over_from_a_member_that_has_died():
    with members(3, *RULE) as cluster:
        home, neighbour, far = cluster.clients
        cut_off_and_fill(cluster.clients)
        home.delete(*KEYS)
        agree([home, neighbour])
        cluster.nodes[0].kill()
        time.sleep(1.5)  # if the neighbour has just pulled, it counts as caught up a second later
        gossip(far, "RESUME")
        fills_go(far, neighbour)


def test_a_frozen_member_invalidates_before_it_has_caught_up():
    with members(2, *RULE) as cluster:
        home, far = cluster.clients
        connected(cluster.clients)
        waiting = home.connection_pool.get_connection("DEL")
        freeze(cluster.nodes[0].pid())
        fill(far)
        waiting.send_command("DEL", *KEYS)
        os.kill(cluster.nodes[0].pid(), signal.SIGCONT)
        waiting.read_response()
        fills_go(far, home)


@pytest.mark.parametrize("disk", [LOG, NO_DISK], ids=["log", "empty"])
def test_a_rolling_restart_keeps_the_cache_warm(disk):
    with members(2, *RULE, *disk) as cluster:
        connected(cluster.clients)
        for i, other in (0, 1), (1, 0):
            cluster.clients[i].delete("c:changed")
            assert cluster.nodes[i].stop() == 0
            fill(cluster.clients[other])
            cluster.clients[other].delete("c:changed")
            cluster.start(i, *PATIENT)
            agree(cluster.clients)
            assert [c.exists(*KEYS) for c in cluster.clients] == [len(KEYS)] * 2


@pytest.mark.parametrize("kind", ["SSD", "small"])
def test_fills_that_arrive_without_names_from_an_ssd(tmp_path, kind):
    with nodes(ssd(tmp_path / "home") if kind == "SSD" else EDGE, ssd(tmp_path / "far"), options=RULE) as (_, home, far):
        gossip(home, "PAUSE")
        fill(far)
        cool(far)
        home.delete(*KEYS)
        home.execute_command("DEBUG", "EVICT")  # like a node that is full, it then fetches no values by itself
        gossip(home, "RESUME")
        fills_go(far, home)


@pytest.mark.parametrize("command", [("DEL", *KEYS), ("GET", KEYS[0]), ("SMEMBERS", "c:tag")], ids=lambda command: command[0])
def test_through_leaves(command):
    with members(2, *RULE) as cluster, Leaf(cluster.ports[:1]) as home, Leaf(cluster.ports[1:]) as far:
        connected(cluster.clients)
        home.client.smembers("c:tag"), home.client.get(KEYS[0])  # the next ones are answered from the leaf's copies
        gossip(cluster.clients[1], "PAUSE")
        for key in KEYS + ["cart"]:
            far.client.pipeline().set(key, OLD).sadd("c:tag", key).execute()
        assert far.client.mget(KEYS) == [OLD.encode()] * len(KEYS)
        time.sleep(1.3)
        assert not home.client.execute_command(*command)
        gossip(cluster.clients[1], "RESUME")
        fills_go(far.client, home.client)


@pytest.mark.parametrize("lagging", ["entry and tag", "tag"])
def test_a_tag_and_its_entry_in_two_groups(lagging):
    with grouped("aabb", *RULE, "--threads", "1") as (_, clients):
        home_a, far_a, _, far_b = clients
        tag, entry = key_in(0, 2, "c:tag:"), key_in(1, 2, "c:page:")
        cut = [far_a] if lagging == "tag" else [far_a, far_b]
        for c in cut:
            gossip(c, "PAUSE")
        assert far_b.set(entry, "old") and far_a.sadd(tag, entry if lagging == "tag" else "an id that names no key")
        time.sleep(1.3)
        assert not home_a.smembers(tag)
        for c in cut:
            gossip(c, "RESUME")
        until(lambda: not far_b.exists(entry) and home_a.scard(tag))


def test_a_migration_keeps_the_cache_warm():
    with grouped("a", *RULE, "--threads", "1") as (cluster, clients):
        fill(clients[0])
        clients += [add(cluster, "b"), add(cluster, "b")]
        clients[0].keys("c:*")
        until(lambda: len(clients[0].execute_command("ANNEAL", "GROUPS")) == 2)
        plan(clients[0], "REBALANCE")
        settle(clients)
        assert [c.exists(*KEYS) for c in clients] == [len(KEYS)] * 3


def test_an_empty_member_of_a_group_that_serves_before_its_initial_sync_deletes_nothing():
    with grouped("aa", *RULE, *NO_DISK, "--threads", "1") as (cluster, clients):
        cluster.nodes[1].kill()
        fill(clients[0])
        gossip(clients[0], "PAUSE")
        cluster.start(1)
        time.sleep(0.3)
        gossip(clients[0], "RESUME")
        agree(clients)
        assert [c.exists(*KEYS) for c in clients] == [len(KEYS)] * 2


@pytest.mark.parametrize("command", ["get", "gets", "touch", "replace"])
def test_a_miss_of_a_memcached_client_is_an_invalidation(command):
    with members(2, *RULE, memcached=True) as cluster:
        cut_off_and_fill(cluster.clients)
        home = Memcached(("127.0.0.1", cluster.memcached[0]), default_noreply=False)
        getattr(home, command)(KEYS[0], *{"touch": [60], "replace": ["invalid"]}.get(command, []))
        gossip(cluster.clients[1], "RESUME")
        fills_go(*cluster.clients)


def test_a_miss_over_http_is_an_invalidation():
    with serving(2, *RULE) as cluster:
        clients = [connect(port) for port in cluster.ports]
        cut_off_and_fill(clients)
        assert Rest(cluster.rest[0])("GET", KEYS[0]) is None
        gossip(clients[1], "RESUME")
        fills_go(*clients)


def test_memcached_add_and_delete():
    with members(2, "--cache-keys", "c: patient: 3600000", memcached=True) as cluster:
        home, far = (Memcached(("127.0.0.1", port), default_noreply=False) for port in cluster.memcached)
        cut_off_and_fill(cluster.clients)
        assert home.set("patient:k", "new") and not home.delete(KEYS[0])
        time.sleep(0.05)
        assert far.add("patient:k", "old")
        gossip(cluster.clients[1], "RESUME")
        fills_go(*cluster.clients)
        until(lambda: far.get("patient:k") != b"old")
        assert sum(c.info("stats")["cache_keys_nx_conflicts"] for c in cluster.clients) > 0


def test_a_link_that_keeps_lagging_is_a_health_condition():
    def lag():
        gossip(far, "PAUSE")
        far.set("c:k", "old")
        time.sleep(0.2)
        home.delete("c:k")
        gossip(far, "RESUME")
        until(lambda: not far.exists("c:k"))

    with Web(2, "--cache-keys", "c: 50") as cluster:
        home, far = client(cluster, 0), client(cluster, 1)
        connected([home, far])
        expect(home, cluster.http[0], cluster.nodes[0], {"dropped_fills": "cache-keys PREFIX 5000"}, lag)
        assert home.info("stats")["cache_keys_dropped"] > 2
