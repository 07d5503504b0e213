"""What a node shows of its first copy and of other regions, and a node that its peers cannot dial."""
import pytest
import redis

from servers import Cluster, connected, free_port, until
from test_fitting import assert_does_not_fit, newcomer
from test_http import Web, get, metrics, state


def test_info_metrics_and_the_page_show_each_other_region():
    with Web(2, own={0: ["--region", "eu"], 1: ["--region", "us"]}) as cluster:
        clients = [redis.Redis(port=port) for port in cluster.ports]
        connected(clients)
        until(lambda: clients[0].info("replication")["region0"]["received_bytes_per_second"])
        info = clients[0].info()
        assert (info["region0"]["name"], info["missing_values"], info["joining_stage"]) == ("us", 0, "done")
        assert [region["name"] for region in state(cluster.http[1])["regions"]] == ["eu"]
        values = metrics(cluster.http[0])[1]
        for name in "behind_seconds", "sent_bytes_per_second", "received_bytes_per_second":
            assert (f"anneal_region_{name}", '{region="us"}') in values


def test_a_node_that_is_not_ready_says_how_far_it_is(tmp_path):
    with newcomer(tmp_path, free_port(), "--region", "eu", "--new-cluster-ms", "600000") as node:
        until(lambda: "\nwaiting for peers" in get(node.http, "/readyz")[2])
        assert state(node.http)["first_copy"].startswith("waiting for peers")
        assert node.client.info("persistence")["joining_stage"] == "peers"
        with pytest.raises(redis.BusyLoadingError, match="others: waiting for peers"):
            node.client.get("k")


@pytest.mark.long
def test_a_node_that_cannot_be_dialled_is_not_ready_and_both_logs_say_so(tmp_path):
    wrong = f"127.0.0.1:{free_port()}"
    with Cluster(1) as cluster, newcomer(tmp_path, cluster.gossip[0], "--gossip-advertise", wrong) as node:
        until(lambda: f"cannot connect to this one at {wrong}" in node.output(), 60)
        until(lambda: f"at {wrong} reaches this node, but this node cannot connect to it" in cluster.nodes[0].output())
        assert_does_not_fit(node, "gossip-advertise", "cannot dial it")
