"""Keys that the leader has on its SSD or has evicted, when the rule first names them."""

import time

import pytest
from servers import Cluster, until
from voters import client, retried, settled, status

pytestmark = pytest.mark.long
OPTIONS = ["--voters", "1", "--decided-keys", "lock:"]
VOTER = ["--voter", "yes", "--maxmemory", "8mb"]
VALUE = "v" * 4000


def with_ssd(folder):
    return Cluster(1, *OPTIONS, *VOTER, "--maxmemory-policy", "noeviction", "--ssd-dir", str(folder), "--ssd-max-size", "256mb")


def fill(cluster):
    clients = [client(cluster, i) for i in range(len(cluster.ports))]
    settled(clients, 1)
    for i in range(200):
        clients[-1].pipeline().hset(f"job:{i}", mapping={"id": i, "text": VALUE}).expire(f"job:{i}", 900).execute()
    for i in range(5000):
        clients[-1].pipeline().set(f"page:{i}", VALUE).get(f"page:{i}").get(f"page:{i}").execute()  # hotter than the jobs
    until(lambda: clients[0].exists("page:4999"))
    return clients


def decide(clients, rule, keys):
    for c in clients:
        c.config_set("decided-keys", rule)
    until(lambda: status(clients[0])["decided_keys"] == keys)


@pytest.mark.parametrize("place", ["ssd", "peer"])
def test_cold_keys_move_to_the_voters_and_leave_no_copy(tmp_path, place):
    with with_ssd(tmp_path) if place == "ssd" else Cluster(2, *OPTIONS, own={0: [*VOTER, "--maxmemory-policy", "allkeys-lru"]}) as cluster:
        clients = fill(cluster)
        last, jobs = clients[-1], [f"job:{i}" for i in range(200)]
        decide(clients, "lock: job:", 200)
        assert [retried(last.hgetall, job) for job in jobs] == [{"id": str(i), "text": VALUE} for i in range(200)]
        assert all(last.ttl(job) > 0 for job in jobs)
        last.delete(*jobs[1:])
        decide(clients, "lock:", 0)
        until(lambda: retried(last.exists, *jobs) == 1)


def test_requests_wait_for_the_first_rule(tmp_path):
    with Cluster(1, "--maxmemory", "8mb", "--appendonly", "yes", "--ssd-dir", str(tmp_path), "--ssd-max-size", "256mb") as cluster:
        node = client(cluster, 0)
        for i in range(100):
            node.mset({f"lock:{i}": VALUE} | {f"page:{i}:{n}": VALUE for n in range(100)})
        cluster.nodes[0].stop()
        cluster.start(0, *OPTIONS, "--voter", "yes", "--decided-timeout-ms", "60000")
        assert client(cluster, 0).get("lock:0") == VALUE


def test_a_rule_that_adds_no_key_reads_no_cold_one(tmp_path):
    with with_ssd(tmp_path) as cluster:
        (node,) = fill(cluster)
        node.set("lock:b", 1)
        until(lambda: status(node)["decided_keys"] == 1)
        reads = node.info()["ssd_reads"]
        decide([node], "lock:a", 0)
        assert node.info()["ssd_reads"] < reads + 100


def test_the_rule_waits_until_its_cold_keys_fit(tmp_path):
    with with_ssd(tmp_path) as cluster:
        (node,) = fill(cluster)
        node.config_set("decided-keys", "lock: page:")
        time.sleep(2)
        assert status(node)["decided_keys"] == 0 and node.set("other", VALUE)
        node.config_set("maxmemory", "128mb")
        until(lambda: status(node)["decided_keys"] == 5000)


def test_a_change_of_the_rule_fetches_only_the_evicted_keys_that_move():
    with Cluster(2, *OPTIONS, "--maxmemory", "64mb", "--maxmemory-policy", "allkeys-lru", own={0: ["--voter", "yes"]}) as cluster:
        clients = fill(cluster)
        until(lambda: clients[0].execute_command("DEBUG", "EVICT") == 0)
        decide(clients, "lock: job:", 200)
        assert retried(clients[0].hget, "job:0", "id") == "0"
        assert 200 <= clients[0].info()["gossip_fetches_answered"] < 1000
