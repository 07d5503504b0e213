"""A voter that holds no merged keys."""
import subprocess

import pytest
import redis
from groups import PATIENT, SLOTS, client, plan, serve, slots
from servers import SERVER, Cluster, until

pytestmark = pytest.mark.long
DECIDED = ("--shards", "8", "--decided-keys", "lock:")
DATA, ONLY = ["--group", "main", "--voter", "yes"], ["--voter", "only"]


def works(ask):
    try:
        return ask()
    except (redis.ResponseError, redis.ConnectionError):
        return False


def await_voters(clients):
    until(lambda: all(c.info("decided")["decided_voters_up"] == 3 and works(lambda: c.set("lock:a", "anna")) for c in clients), 60)


def test_it_votes_and_forwards_and_the_others_lose_no_feature(tmp_path):
    with Cluster(3, *DECIDED, "--object-store", f"file://{tmp_path}/store", own={0: DATA, 1: DATA, 2: ONLY}) as cluster:
        a, b, only = clients = [client(cluster, i) for i in range(3)]
        await_voters(clients)
        serve(clients, ["main"] * 2)
        only.mset({f"k{n}": "v" * 10000 for n in range(300)})
        assert only.wait(1, 20000) == 1 and a.execute_command("ANNEAL", "AWAIT", only.execute_command("ANNEAL", "TOKEN"), 20000) == 1
        assert a.execute_command("ANNEAL", "AWAIT", client(cluster, 2).execute_command("ANNEAL", "TOKEN"), 20000) == 1
        assert only.dbsize() == b.dbsize() == len(set(only.scan_iter(count=100))) == 301
        assert only.info()["used_memory"] < 1 << 20 < a.info()["used_memory"]
        assert plan(only, "REBALANCE") == 0 and slots(a) == {"main": SLOTS}

        cluster.nodes[2].kill()
        until(lambda: works(lambda: a.set("lock:a", "ben")) and a.info("decided")["decided_voters_up"] == 2, 60)
        assert a.pipeline().rename("k1", "other").keys("oth*").execute() == [True, ["other"]] and a.wait(1, 20000) == 1
        assert a.sentinel_get_master_addr_by_name("mymaster")[1] in cluster.ports[:2]
        subprocess.run(["redis-cli", "-p", str(cluster.ports[0]), "--rdb", tmp_path / "all.rdb"], check=True, timeout=60)
        assert all(key in (tmp_path / "all.rdb").read_bytes() for key in (b"lock:a", b"other"))
        assert [a.info("groups")[name] for name in ("groups_count", "groups_down")] == [1, 0]
        assert len(a.execute_command("ANNEAL", "NODES")) == 2

        cluster.nodes[1].kill()
        cluster.start(1, *PATIENT)
        until(lambda: works(lambda: b.exists("other")))
        cluster.start(2, *PATIENT)
        await_voters([a, b, client(cluster, 2)])
        for i in range(3):
            client(cluster, i).config_set("decided-keys", "lock: other")
        until(lambda: client(cluster, 2).info("decided")["decided_keys"] == 2, 60)
        cluster.nodes[0].kill()
        until(lambda: works(lambda: b.get("lock:a") == "anna" and b.set("lock:b", "ben")), 60)


def test_a_node_that_starts_alone_serves_merged_keys_without_it():
    with Cluster(3, *DECIDED, "--appendonly", "yes", "--appendfsync", "always", own={0: DATA, 1: DATA, 2: ONLY}) as cluster:
        clients = [client(cluster, i) for i in range(3)]
        await_voters(clients)
        serve(clients, ["main"] * 2)
        clients[0].set("k", "v")
        clients[2].script_load("return 1")  # shared state in its dir does not count as merged keys
        clients[2].execute_command("PURGE", "tag")
        assert [node.stop() for node in cluster.nodes] == [0] * 3
        cluster.start(0)
        until(lambda: works(lambda: client(cluster, 0).append("k", "w")) == 2)
        cluster.start(2)
        until(lambda: works(lambda: client(cluster, 2).get("k")) == "vw")


def test_it_waits_until_the_others_have_a_group():
    with Cluster(3, *DECIDED, own={0: DATA[2:], 1: DATA[2:], 2: ONLY}, awaits_peers=False) as cluster:
        until(lambda: "all others need the option group" in cluster.nodes[2].output())
        a = client(cluster, 0)
        until(lambda: a.set("k", "v") and a.wait(1, 1000) == 1)
        assert client(cluster, 2).info("keyspace") == {}
        for i in range(2):
            assert cluster.nodes[i].stop() == 0
            cluster.own[i] = DATA
            cluster.start(i, *PATIENT)
        clients = [client(cluster, i) for i in range(3)]
        await_voters(clients)
        until(lambda: works(lambda: clients[2].get("k")) == "v")


def test_it_cannot_be_in_a_group(tmp_path):
    done = subprocess.run([SERVER, "--port", "0", "--dir", tmp_path, *ONLY, "--group", "a"], capture_output=True, text=True, timeout=60)
    assert done.returncode and "set group only on the other nodes" in done.stdout + done.stderr
