"""A running cluster with decided keys and no groups gets a voter at a third site, by the steps of the manual."""
import shutil
import subprocess

import pytest
import redis
from groups import PATIENT
from servers import SERVER, Cluster, free_port, until
from voters import client, leader_of, node_of, retried, settled, status, voting

pytestmark = pytest.mark.long
OPTIONS = "--shards", "8", "--appendonly", "yes"


def give_group(cluster, i, *options):
    assert cluster.nodes[i].stop() == 0
    cluster.own[i] = [*cluster.own.get(i, []), "--group", "main", *options]
    cluster.start(i, *PATIENT)


def add_third_site(cluster):
    i = len(cluster.nodes)
    cluster.ports.append(free_port())
    cluster.gossip.append(free_port())
    cluster.nodes.append(None)
    cluster.own[i] = ["--voter", "only"]
    cluster.start(i)
    return client(cluster, i)


def test_all_nodes_serve_decided_keys_at_each_step():
    with voting(4, 3, *OPTIONS) as (cluster, clients):
        clients[0].set("merged", "v")
        tickets = []
        for i in 0, 1, 2, 3:
            give_group(cluster, i)
            settled(clients, 3)
            tickets += [c.incr("q:tickets") for c in clients]
        assert tickets == list(range(1, 17))

        third = add_third_site(cluster)
        until(lambda: all(node_of(third) in str(c.execute_command("ANNEAL", "VOTERS")) for c in clients))
        retried(clients[0].execute_command, "ANNEAL", "VOTER", "REPLACE", node_of(clients[2]), node_of(third))
        settled([*clients, third], 3)
        for i in 0, 2:
            cluster.nodes[i].kill()
        assert clients[3].incr("q:tickets") == 17
        assert retried(third.get, "merged", errors=("CLUSTERDOWN",)) == "v"


@pytest.mark.parametrize("grouped", [0, 1], ids=["leader", "other node"])
def test_a_new_rule_waits_for_a_node_on_the_other_side(grouped):
    with voting(2, 1, *OPTIONS) as (cluster, clients):
        give_group(cluster, grouped)
        settled(clients, 1)
        retried(clients[1].set, "stock:tea", 1, errors=("CLUSTERDOWN",))
        assert clients[1].wait(1, 60000) == 1
        clients[1].execute_command("DEBUG", "GOSSIP", "PAUSE")
        clients[1].set("stock:tea", 2)
        for c in clients:
            c.config_set("decided-keys", "lock: q: stock:")
        until(lambda: f"{node_of(clients[1])} is unreachable" in cluster.nodes[0].output())
        clients[1].execute_command("DEBUG", "GOSSIP", "RESUME")
        assert [retried(c.get, "stock:tea") for c in clients] == ["2", "2"]


def test_new_voters_do_not_replace_the_decided_keys_of_the_old_one():
    with voting(2, 1, *OPTIONS) as (cluster, clients):
        clients[0].set("lock:a", "anna")
        third = add_third_site(cluster)
        until(lambda: "waits for nodes that have the option group" in cluster.nodes[2].output())
        with pytest.raises(redis.ResponseError, match="waits for nodes that have the option group"):
            third.get("merged")
        give_group(cluster, 1, "--voter", "yes")
        until(lambda: status(clients[1])["decided_available"])
        give_group(cluster, 0)
        settled([*clients, third], 1)
        assert [c.get("lock:a") for c in (*clients, third)] == ["anna"] * 3 and leader_of([*clients, third]) == 0


def test_an_old_dump_at_the_third_site_overwrites_nothing(tmp_path):
    with voting(1, 1, *OPTIONS, groups="a") as (cluster, [c]):
        retried(c.set, "k", "old", errors=("CLUSTERDOWN",))
        subprocess.run(["redis-cli", "-p", str(cluster.ports[0]), "--rdb", tmp_path / "dump.rdb"], check=True, timeout=60)
        c.set("k", "new")
        shutil.copytree(tmp_path, f"{cluster.dir}/n1")
        assert retried(add_third_site(cluster).get, "k", errors=("CLUSTERDOWN",)) == "new"
        assert "dump.rdb is not loaded" in cluster.nodes[1].output()


def test_a_dir_with_merged_keys_is_refused():
    with Cluster(1, *OPTIONS) as cluster:
        client(cluster, 0).set("k", "v")
        assert cluster.nodes[0].stop() == 0
        ports = "--port", str(cluster.ports[0]), "--gossip-port", str(cluster.gossip[0])
        done = subprocess.run([SERVER, *ports, "--dir", cluster.nodes[0].dir, *OPTIONS, "--voter", "only"],
                              capture_output=True, text=True, timeout=30)
        assert done.returncode and "voter only holds no merged keys" in done.stdout + done.stderr
        cluster.start(0)
        assert client(cluster, 0).get("k") == "v"
