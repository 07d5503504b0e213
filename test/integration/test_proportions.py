"""Disk, memory and traffic follow the job: what was missed, and how many have written. None follows the size of all data."""
import os
import signal

import pytest
import redis

from servers import Cluster, agree, connected, digest, freeze, until
from voters import voting


def clients_of(cluster):
    clients = [redis.Redis(port=port, socket_timeout=60) for port in cluster.ports]
    connected(clients)
    return clients


def fill(client, prefix, count):
    for at in range(0, count, 100):
        client.mset({f"{prefix}:{i}": os.urandom(400) for i in range(at, at + 100)})


@pytest.mark.parametrize("sync", ["everysec", "always"])
def test_a_node_logs_only_what_it_has_missed_and_recovers_it_alone(sync):
    with Cluster(2, "--appendonly", "yes", "--appendfsync", sync, "--auto-aof-rewrite-percentage", "0") as cluster:
        a, b = clients_of(cluster)
        fill(a, "old", 20000)
        agree([a, b])
        b.execute_command("DEBUG", "GOSSIP", "PAUSE")
        fill(a, "missed", 1000)
        a.delete(*(f"old:{i}" for i in range(300)))
        b.mset({f"own:{i}": i for i in range(300)})
        b.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: b.dbsize() == 21000)
        b.delete(*(f"missed:{i}" for i in range(300)))
        agree([a, b])
        right = digest(b)
        cluster.nodes[0].kill()
        cluster.nodes[1].stop()  # pulled writes may be logged a second later
        cluster.start(1)
        assert digest(b) == right and b.dbsize() == 20700
        assert b.info("persistence")["aof_current_size"] < 1.4 * 21000 * 400 and "from 0 checkpoints" in cluster.nodes[1].output()


def test_each_writer_adds_a_few_bytes_to_a_counter():
    with Cluster(2, "--appendonly", "yes") as cluster:
        a, b = clients_of(cluster)
        a.execute_command("DEBUG", "GOSSIP", "PAUSE")  # no old replica id can be retired
        sizes = []
        for _ in range(18):
            b.pipeline().incr("n").hincrby("h", "views").execute()
            sizes.append((b.memory_usage("n"), b.memory_usage("h")))
            cluster.nodes[1].kill()
            cluster.start(1)
        assert (b.get("n"), b.hget("h", "views")) == (b"18", b"18")
        assert all(last - first <= 17 * 32 for first, last in zip(sizes[0], sizes[-1])), sizes


@pytest.mark.long
def test_a_peer_that_falls_behind_a_queue_gets_only_the_writes():
    with Cluster(2) as cluster:
        a, b = clients = clients_of(cluster)
        for _ in range(200):
            a.lpush("queue", *(os.urandom(100) for _ in range(1000)))
        agree(clients)
        before = b.info("gossip")["gossip_bytes_received"]
        freeze(cluster.nodes[1].pid())
        until(lambda: a.info("replication")["peers_up"] == 0, 60)
        for _ in range(50):
            a.pipeline(transaction=False).lpush("queue", *(os.urandom(100) for _ in range(1000))).rpop("queue", 1000).execute()
        os.kill(cluster.nodes[1].pid(), signal.SIGCONT)
        agree(clients)
        assert b.info("gossip")["gossip_bytes_received"] - before < 50000 * 300  # the queue has 20 MB


def test_a_lazy_flush_of_decided_keys_leaves_none_on_any_voter():
    with voting(3, 3, rule=("--decided-keys", "d:")) as (cluster, clients):
        c = clients[0]
        c.mset({f"d:{i}": i for i in range(10000)})
        c.pipeline().incr("d:counter").sadd("d:set", *range(1000)).setex("d:timed", 900, 1).execute()
        assert len(c.keys("d:*")) == 10003
        with c.pipeline() as watching:
            watching.watch("d:7")
            assert clients[1].flushall()
            watching.multi()
            watching.set("d:7", 1)
            with pytest.raises(redis.WatchError):
                watching.execute()
        assert c.dbsize() == 0 and c.incr("d:counter") == 1
        for i in range(3):
            cluster.nodes[i].stop()
            cluster.start(i)
            until(lambda: has_one_key(clients[i]))


def has_one_key(client):
    try:
        return client.dbsize() == 1 and int(client.get("d:counter")) == 1
    except redis.RedisError:
        return False
