"""Nodes that are replaced, copied, or do not fit their cluster."""
import contextlib
import json
import os
import shutil
import signal
import urllib.error
import urllib.request

import pytest
import redis

from servers import NO_DISK, SERVER, Cluster, Server, connected, free_port, freeze, until


def client(cluster, i):
    return redis.Redis(port=cluster.ports[i], decode_responses=True, socket_timeout=30)


def nodes(c):
    return c.execute_command("ANNEAL", "NODES")


@pytest.mark.long
def test_killed_nodes_without_a_disk_are_forgotten_once_replaced():
    with Cluster(3, *NO_DISK, "--retire-after-ms", "100") as cluster:
        clients = [client(cluster, i) for i in range(3)]
        for i in range(3):
            connected(clients)
            clients[i].incr("n")
            assert clients[i].wait(2, 0) == 2
            cluster.nodes[i].kill()
            os.remove(os.path.join(cluster.nodes[i].dir, "node-id"))
            cluster.start(i)
            until(lambda: clients[i].get("n") == str(i + 1))
        until(lambda: all(len(nodes(c)) == 3 for c in clients), 30)
        assert [c.get("n") for c in clients] == ["3"] * 3


def get(port, path):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=30) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


@contextlib.contextmanager
def newcomer(directory, contact, *options):
    """A node with the usual patience that joins by a gossip port."""
    port, http = free_port(), free_port()
    os.makedirs(directory, exist_ok=True)
    node = Server([SERVER, "--port", str(port), "--gossip-port", str(free_port()), "--http-port", str(http), "--dir", str(directory),
                   "--join", f"127.0.0.1:{contact}", *options], port, str(directory))
    node.http, node.client = http, redis.Redis(port=port, decode_responses=True, socket_timeout=30)
    try:
        until(lambda: "clients on port" in node.output())
        yield node
    finally:
        node.stop()


def assert_does_not_fit(node, option, words):
    until(lambda: get(node.http, "/readyz")[1].startswith(option + ":"), 40)
    assert get(node.http, "/readyz")[0] == 503
    assert node.client.info("replication")["unfit"] == option
    assert words in json.loads(get(node.http, "/state.json")[1])["unfit"]
    with pytest.raises(redis.BusyLoadingError, match=words):
        node.client.get("k")


@pytest.mark.parametrize("option, value, default", [("shards", "64", "256"), ("cluster-name", "other", "anneal")])
def test_a_node_of_another_cluster_is_not_ready_and_both_logs_name_the_option(tmp_path, option, value, default):
    with Cluster(1) as cluster:
        client(cluster, 0).set("k", "v")
        with newcomer(tmp_path, cluster.gossip[0], "--" + option, value) as node:
            assert_does_not_fit(node, option, option)
            assert f"has {option} {value}," in cluster.nodes[0].output().replace('"', "")
            assert f"has {option} {default}," in node.output().replace('"', "")
            assert "key-file" not in node.output() + cluster.nodes[0].output()
            assert client(cluster, 0).get("k") == "v"


@pytest.mark.long
def test_a_node_with_another_key_is_never_ready(tmp_path):
    (tmp_path / "key").write_text("ab" * 32)
    with Cluster(1) as cluster, newcomer(tmp_path, cluster.gossip[0], "--cluster-key-file", str(tmp_path / "key")) as node:
        assert_does_not_fit(node, "cluster-key-file", "cluster-key-file")
        assert "another cluster-key-file" in node.output() and "another cluster-key-file" in cluster.nodes[0].output()
        assert client(cluster, 0).set("k", "v")


def test_options_that_should_be_equal_are_compared(tmp_path):
    def differences(c):
        return [dict(zip(node[::2], node[1::2]))["options-differ"] for node in nodes(c)]

    with Cluster(1, "--databases", "32") as cluster, newcomer(tmp_path, cluster.gossip[0]) as node:
        first = client(cluster, 0)
        until(lambda: differences(first) == ["", "databases"])
        first.config_set("final-deletes", "sess: 600")
        until(lambda: differences(first) == differences(node.client) == ["", "databases,final-deletes"])
        assert json.loads(get(node.http, "/state.json")[1])["nodes"][1]["differs"] == "databases,final-deletes"
        assert first.info("replication")["peers_differing"] == 1
        assert 'has databases "32", and this node has "16"' in node.output()


@pytest.mark.parametrize("stands_still", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_copied_directory_is_refused_and_no_write_is_lost(tmp_path, stands_still):
    with Cluster(2, "--appendonly", "yes", "--appendfsync", "always") as cluster:
        third, original = client(cluster, 0), client(cluster, 1)
        connected([third, original])
        original.incr("n")
        until(lambda: original.info("server")["uptime_in_seconds"] >= 1)  # of two that start together, either may stay
        shutil.copytree(cluster.nodes[1].dir, tmp_path / "copy", ignore=shutil.ignore_patterns("log"))
        if stands_still:
            freeze(cluster.nodes[1].pid())
            until(lambda: third.info("replication")["peers_up"] == 0)
        with newcomer(tmp_path / "copy", cluster.gossip[0], "--appendonly", "yes") as copy:
            if stands_still:
                until(lambda: get(copy.http, "/readyz")[0] == 200)
                copy.client.incr("n")
                os.kill(cluster.nodes[1].pid(), signal.SIGCONT)
            original.incr("n")
            assert_does_not_fit(copy, "node-id", "empty dir")
            third.incr("n")
            until(lambda: third.get("n") == original.get("n") == str(3 + stands_still))
            until(lambda: all("node id" in node.output() for node in cluster.nodes + [copy]))
            assert "resync" not in cluster.nodes[1].output()


def test_a_directory_that_was_moved_after_a_kill_goes_on_at_another_address(tmp_path):
    with Cluster(2, "--appendonly", "yes", "--appendfsync", "always") as cluster:
        connected([client(cluster, 0), client(cluster, 1)])
        client(cluster, 1).incr("n")
        cluster.nodes[1].kill()
        shutil.copytree(cluster.nodes[1].dir, tmp_path / "moved", ignore=shutil.ignore_patterns("log"))
        with newcomer(tmp_path / "moved", cluster.gossip[0], "--appendonly", "yes") as node:
            until(lambda: get(node.http, "/readyz")[0] == 200)
            assert node.client.incr("n") == 2
            until(lambda: client(cluster, 0).get("n") == "2")
            assert len(nodes(node.client)) == 2 and "node id" not in node.output() + cluster.nodes[0].output()
