"""Deletes win on real nodes with default options. test/unit/net_last_deletes.c has the rules."""
import time

import pytest
from groups import grouped, key_in
from leaves import Leaf, members
from pymemcache.client.base import Client as Memcached
from servers import LOCAL, agree, connected, until
from test_ssd import EDGE, LOG, cool, nodes, ssd

PAGE = "old" * 2000
BEYOND_MARGIN_S = 0.06
ENDED = ["price", "sess:string", "sess:hash"]


def gossip(c, what):
    c.execute_command("DEBUG", "GOSSIP", what)


def log_in(c):
    c.set("sess:string", "user", ex=600)
    c.hset("sess:hash", mapping={"user": 7, "seen": 1})
    c.expire("sess:hash", 600)


def race(home, far):
    """The far client stores a price before the deletes, and saves the sessions after them."""
    far.set("price", PAGE)
    time.sleep(BEYOND_MARGIN_S)
    assert home.delete(*ENDED) == 2
    time.sleep(BEYOND_MARGIN_S)
    assert far.set("sess:string", "user", ex=600, xx=True) and not far.hset("sess:hash", "seen", 2)
    far.set("later", "v")


def race_in_partition(clients, cut=-1):
    connected(clients)
    log_in(clients[0])
    agree(clients)
    gossip(clients[cut], "PAUSE")
    race(clients[0], clients[-1])


def deletes_hold(*clients):
    for c in clients:
        until(lambda c=c: c.exists("later") and not c.exists(*ENDED))


@pytest.mark.parametrize("from_checkpoint", [False, True], ids=["log", "checkpoint"])
@pytest.mark.parametrize("restarted", [0, 1], ids=["deleter", "writer"])
def test_a_delete_outlasts_a_crash_in_the_partition(restarted, from_checkpoint):
    with members(2, *LOG) as cluster:
        race_in_partition(cluster.clients)
        if from_checkpoint:
            cluster.clients[restarted].save()
        cluster.nodes[restarted].kill()
        if restarted == 0:
            gossip(cluster.clients[1], "RESUME")
        cluster.start(restarted)
        deletes_hold(*cluster.clients)


def test_a_peer_remembers_the_delete_of_a_member_that_has_died():
    with members(3) as cluster:
        race_in_partition(cluster.clients)
        agree(cluster.clients[:2])
        cluster.nodes[0].kill()
        gossip(cluster.clients[2], "RESUME")
        deletes_hold(*cluster.clients[1:])


@pytest.mark.long
def test_a_delete_outlasts_the_replication_log():
    with members(2, "--gossip-log-bytes", "1mb") as cluster:
        race_in_partition(cluster.clients)
        for c in cluster.clients:
            for _ in range(200):
                c.mset({f"other:{n}": n for n in range(1000)})
        gossip(cluster.clients[1], "RESUME")
        deletes_hold(*cluster.clients)


@pytest.mark.long
@pytest.mark.parametrize("home_kind", ["SSD", "small"])
def test_values_that_are_on_an_ssd(tmp_path, home_kind):
    with nodes(ssd(tmp_path / "home") if home_kind == "SSD" else EDGE, ssd(tmp_path / "far")) as (_, home, far):
        race_in_partition([home, far], cut=0)
        cool(far)
        gossip(home, "RESUME")
        deletes_hold(far, home)


@pytest.mark.long
def test_a_writer_with_an_ssd_hears_of_the_delete_from_a_node_that_has_kept_its_update(tmp_path):
    """That happens only if the third node pulls before the writer does, so there are several rounds."""
    with nodes([], [], ssd(tmp_path / "far")) as (_, home, third, far):
        for key in (f"login:{n}" for n in range(6)):
            home.hset(key, mapping={"user": 7, "seen": 1})
            home.expire(key, 600)
            agree([home, third, far])
            gossip(home, "PAUSE")
            gossip(third, "PAUSE")
            home.delete(key)
            time.sleep(BEYOND_MARGIN_S)
            assert not far.hset(key, "seen", 2)
            cool(far)
            for away, pair in (far, [home, third]), (home, [third, far]):
                gossip(away, "PAUSE")
                for c in pair:
                    gossip(c, "RESUME")
                agree(pair)
            gossip(home, "RESUME")
            for c in home, third, far:
                until(lambda c=c, key=key: not c.hgetall(key))


@pytest.mark.long
def test_through_leaves():
    with members(2) as cluster, Leaf(cluster.ports[:1]) as home, Leaf(cluster.ports[1:]) as far:
        connected(cluster.clients)
        log_in(home.client)
        agree(cluster.clients)
        gossip(cluster.clients[1], "PAUSE")
        race(home.client, far.client)
        assert far.client.get("price") and far.client.get("sess:string")
        gossip(cluster.clients[1], "RESUME")
        deletes_hold(far.client, home.client)


@pytest.mark.long
def test_a_delete_that_is_forwarded_to_another_group():
    with grouped("abb", "--threads", "1") as (_, (other, *owners)):
        price, later = key_in(1, 2, "price:"), key_in(1, 2, "later:")
        assert other.delete(later) == 0
        home, far = sorted(owners, key=lambda c: -c.info("everything")["groups_commands_served"])
        gossip(far, "PAUSE")
        far.set(price, "old")
        time.sleep(BEYOND_MARGIN_S)
        assert other.delete(price) == 0
        far.set(later, "v")
        gossip(far, "RESUME")
        for c in other, home, far:
            until(lambda c=c: c.exists(later) and not c.exists(price))


def test_memcached_deletes_and_adds():
    with members(2, *LOCAL, memcached=True) as cluster:
        home, far = (Memcached(("127.0.0.1", port), default_noreply=False) for port in cluster.memcached)
        connected(cluster.clients)
        gossip(cluster.clients[1], "PAUSE")
        assert far.set("price", "old") and home.add("name", "first", flags=7)
        time.sleep(BEYOND_MARGIN_S)
        assert not home.delete("price") and far.add("name", "second")
        gossip(cluster.clients[1], "RESUME")
        for c in home, far:
            until(lambda c=c: c.get_many(["price", "name"]) == {"name": b"first"})


def test_a_delete_of_an_absent_key_is_no_event():
    with members(2, *LOCAL, "--notify-keyspace-events", "KA") as cluster:
        home, far = cluster.clients
        connected(cluster.clients)
        events = far.pubsub(ignore_subscribe_messages=True)
        events.psubscribe("__keyspace@0__:*")
        with far.pipeline() as watcher:
            watcher.watch("cart")
            gossip(far, "PAUSE")
            assert home.delete("cart", "list") == 0
            far.rpush("list", "item")
            watcher.watch("list")
            gossip(far, "RESUME")
            agree(cluster.clients)
            watcher.multi()
            assert watcher.set("done", 1).execute() == [True]
        messages = events.listen()
        assert [next(messages)["data"] for _ in range(2)] == [b"rpush", b"set"]
