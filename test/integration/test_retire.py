"""Past starts cost nothing, and retiring them changes nothing that clients see."""

import shutil
import subprocess
from pathlib import Path

import pytest

from servers import NO_DISK, SERVER, Cluster, agree, connected, until
from stores import checkpointed, connect, flushed, on_directory

SOON = ("--retire-after-ms", "1")
INSPECT = str(Path(SERVER).with_name("anneal-inspect"))


def retired(clients):
    return sum(client.info("everything")["gossip_replicas_retired"] for client in clients)


def restart_and_count(cluster, node, times):
    for _ in range(times):
        client = connect(cluster, node)
        client.incr("visits")
        client.hincrby("stock", "apples", 2)
        assert cluster.nodes[node].stop() == 0
        cluster.start(node)


def is_small(client):
    return client.memory_usage("visits") < 100


def fill(client):
    client.set("page", "text", ex=1000)
    client.execute_command("SET", "tagged", "text", "TAG", "news")
    client.set("later", "text")
    client.expire("later", 1000)
    client.rpush("list", "a", "b")
    client.xgroup_create("jobs", "workers", mkstream=True)
    client.xadd("jobs", {"job": "done"})
    client.xreadgroup("workers", "one", {"jobs": ">"})
    client.xadd("jobs", {"job": "open"})
    client.incr("limit")
    client.expire("limit", 1000)


def assert_filled(client):
    assert all(900 < client.ttl(key) <= 1000 for key in ("page", "later", "limit"))
    assert client.lrange("list", 0, -1) == [b"a", b"b"]
    [[_, entries]] = client.xreadgroup("workers", "two", {"jobs": ">"})
    assert [fields for _, fields in entries] == [{b"job": b"open"}]
    client.execute_command("PURGE", "news")
    assert client.get("tagged") is None


@pytest.mark.long
def test_values_of_retired_starts_stay_what_they_were():
    with Cluster(2, "--appendonly", "yes", *SOON) as cluster:
        fill(connect(cluster, 1))
        restart_and_count(cluster, 1, 5)
        clients = [connect(cluster, i) for i in range(2)]
        until(lambda: retired(clients) and all(map(is_small, clients)))
        for i in range(2):
            assert cluster.nodes[i].stop() == 0
        for i in range(2):
            cluster.start(i)
        clients = [connect(cluster, i) for i in range(2)]
        agree(clients)
        assert [(client.get("visits"), client.hget("stock", "apples")) for client in clients] == [(b"5", b"10")] * 2
        assert_filled(clients[0])
        clients[0].delete("visits", "list")
        until(lambda: clients[1].exists("visits", "list") == 0)


@pytest.mark.long
@pytest.mark.parametrize("options", [("--appendonly", "yes"), ("--appendonly", "no")])
def test_a_backup_from_before_a_step_brings_nothing_back(options, tmp_path):
    with Cluster(2, *options, *SOON) as cluster:
        directory = Path(cluster.dir, "n1")
        connect(cluster, 1).set("deleted", "text")
        restart_and_count(cluster, 1, 2)
        cluster.nodes[1].stop()
        shutil.copytree(directory, tmp_path / "backup")
        cluster.start(1)
        restart_and_count(cluster, 1, 3)
        first = connect(cluster, 0)
        until(lambda: first.get("visits") == b"5" and first.delete("deleted"))
        until(lambda: is_small(first))
        cluster.nodes[1].stop()
        shutil.rmtree(directory)
        shutil.copytree(tmp_path / "backup", directory)
        cluster.start(1)
        clients = [first, connect(cluster, 1)]
        connected(clients)
        agree(clients)
        assert [client.mget("visits", "deleted") for client in clients] == [[b"5", None]] * 2


@pytest.mark.long
def test_clients_that_watch_a_counter_notice_no_step():
    with Cluster(2, "--appendonly", "yes", "--notify-keyspace-events", "EA", "--retire-after-ms", "4000") as cluster:
        restart_and_count(cluster, 1, 4)
        clients = [connect(cluster, i) for i in range(2)]
        agree(clients)
        listeners = [client.pubsub(ignore_subscribe_messages=True) for client in clients]
        transactions = [client.pipeline() for client in clients]
        for listener, transaction in zip(listeners, transactions):
            listener.psubscribe("__keyevent*")
            transaction.watch("visits", "stock")
        until(lambda: all(client.pubsub_numpat() for client in clients))
        until(lambda: all(map(is_small, clients)))
        for client, listener, transaction in zip(clients, listeners, transactions):
            transaction.multi()
            assert transaction.get("visits").execute() == [b"4"]
            client.set("end", "now")
            assert next(listener.listen())["data"] == b"end"


@pytest.mark.long
def test_a_checkpoint_that_an_operator_made_is_not_replaced_unasked():
    with Cluster(2, *NO_DISK, *SOON) as cluster:
        first = connect(cluster, 0)
        first.save()
        for _ in range(4):
            last = connect(cluster, 1)
            connected([first, last])
            restart_and_count(cluster, 1, 1)
        until(lambda: "until this node writes its next checkpoint" in cluster.nodes[0].output())
        assert first.info("persistence")["rdb_saves"] == 1
        until(lambda: first.save() and is_small(first))


@pytest.mark.long
def test_an_object_store_has_what_was_retired(tmp_path):
    store = tmp_path / "store"
    with Cluster(1, *NO_DISK, *on_directory(store), *SOON) as cluster:
        fill(connect(cluster, 0))
        restart_and_count(cluster, 0, 4)
        client = connect(cluster, 0)
        until(lambda: is_small(client))
        client.hdel("stock", "apples")
        flushed(client)
        checkpointed(client)
        cluster.nodes[0].stop()
        subprocess.run([INSPECT, f"file://{store}", "verify"], check=True, timeout=60)
        cluster.start(0)
        client = connect(cluster, 0)
        assert (client.get("visits"), client.exists("stock")) == (b"4", 0)
        assert_filled(client)


@pytest.mark.long
def test_nothing_is_retired_while_a_member_is_down():
    with Cluster(3, "--appendonly", "yes", *SOON) as cluster:
        last = connect(cluster, 2)
        connected([connect(cluster, 0), connect(cluster, 1), last])
        last.execute_command("DEBUG", "GOSSIP", "PAUSE")
        last.incr("visits")
        cluster.nodes[2].kill()
        restart_and_count(cluster, 1, 4)
        first = connect(cluster, 0)
        until(lambda: first.info("everything")["peers_up"] == 1, 30)
        assert retired([first, connect(cluster, 1)]) == 0
        cluster.start(2)
        until(lambda: first.get("visits") == b"5" and is_small(first))
