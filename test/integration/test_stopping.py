"""A node that is stopped loses no write that it has acknowledged, or it says so."""
import contextlib
import os
import re
import signal

import pytest
import redis

from servers import LOST_WRITES, NO_DISK, Cluster, agree, connected, freeze, until
from stores import on_directory

PATIENT = "--shutdown-timeout", "600"


def clients_of(cluster):
    clients = [redis.Redis("127.0.0.1", port) for port in cluster.ports]
    connected(clients)
    return clients


def write(client, count, size=1):
    pipeline = client.pipeline(transaction=False)
    for i in range(count):
        pipeline.set(f"key:{i}", "x" * size)
    assert pipeline.execute() == [True] * count


@contextlib.contextmanager
def stalled(node):
    freeze(node.pid())
    try:
        yield
    finally:
        os.kill(node.pid(), signal.SIGCONT)


def begin_to_stop(node, words="stopping: waiting"):
    os.kill(node.pid(), signal.SIGTERM)
    until(lambda: words in node.output())


def lost(node):
    return [int(count) for count in re.findall(r"up to (\d+) writes are lost", node.output())]


def test_a_node_waits_for_a_peer_that_stalls_also_after_a_second_sigterm():
    with Cluster(2, *PATIENT, *NO_DISK) as cluster:
        a, b = clients_of(cluster)
        with stalled(cluster.nodes[1]):
            write(a, 10000, 2000)
            begin_to_stop(cluster.nodes[0], "waiting for other nodes to confirm 10000 writes")
            os.kill(cluster.nodes[0].pid(), signal.SIGTERM)
        assert cluster.nodes[0].process.wait(60) == 0
        assert b.dbsize() == 10000
        until(lambda: "is left" in cluster.nodes[1].output())


def test_a_peer_that_stalls_is_waited_for_although_another_has_the_writes():
    with Cluster(3, *PATIENT) as cluster:
        _, b, c = clients_of(cluster)  # the sequencer would first hand over, until the stalled peer counts as down
        with stalled(cluster.nodes[2]):
            write(b, 5000, 2000)
            begin_to_stop(cluster.nodes[1], "waiting for 1 nodes")
            cluster.nodes[0].kill()
        assert cluster.nodes[1].process.wait(60) == 0
        assert c.dbsize() == 5000


@pytest.mark.parametrize("end", ["timeout", "SIGINT", "NOW"])
def test_writes_that_are_left_are_counted_and_change_the_exit_code(end):
    with Cluster(2, *NO_DISK, "--shutdown-timeout", "1" if end == "timeout" else "600") as cluster:
        a, _ = clients_of(cluster)
        node = cluster.nodes[0]
        write(a, 50)
        assert a.wait(1, 0) == 1
        with stalled(cluster.nodes[1]):
            write(a, 7)
            if end == "NOW":
                a.shutdown(now=True)
            else:
                begin_to_stop(node, "stopping")
            if end == "SIGINT":
                os.kill(node.pid(), signal.SIGINT)
            assert node.process.wait(60) == LOST_WRITES
        assert lost(node) == [7] and "in time (shutdown-timeout)" in node.output()
        cluster.start(0)


@pytest.mark.parametrize("kept_in", ["log", "checkpoint", "store"])
def test_writes_on_the_disk_or_in_the_store_are_not_lost(kept_in, tmp_path):
    options = {"log": ["--appendonly", "yes"], "checkpoint": NO_DISK, "store": [*NO_DISK, *on_directory(tmp_path)]}[kept_in]
    with Cluster(2, "--shutdown-timeout", "0", *options) as cluster:
        a, _ = clients_of(cluster)
        if kept_in == "checkpoint":
            a.save()
        with stalled(cluster.nodes[1]):
            write(a, 7)
            assert cluster.nodes[0].stop() == 0
            assert "no other node has confirmed 7 writes. They are" in cluster.nodes[0].output()
            cluster.start(0)
            assert redis.Redis("127.0.0.1", cluster.ports[0]).dbsize() == 7


def test_a_node_leaves_only_when_a_peer_has_its_writes():
    with Cluster(2, "--shutdown-timeout", "1") as cluster:
        a, b = clients_of(cluster)
        with stalled(cluster.nodes[1]):
            write(a, 5000, 2000)
            with pytest.raises(redis.ResponseError, match="has not left"):
                a.execute_command("ANNEAL", "LEAVE")
        a.config_set("shutdown-timeout", 600)
        assert a.execute_command("ANNEAL", "LEAVE") == b"OK"
        assert b.dbsize() == 5000
        assert cluster.nodes[0].stop() == 0


def test_what_a_node_removes_by_itself_after_it_has_left_is_no_lost_write():
    with Cluster(2, *PATIENT, "--maxmemory-policy", "allkeys-lru", own={0: ["--maxmemory", "64mb"], 1: ["--maxmemory", "2mb"]}) as cluster:
        a, _ = clients_of(cluster)
        write(a, 5000, 2000)
        assert a.execute_command("ANNEAL", "LEAVE") == b"OK"
        a.config_set("maxmemory", "2mb")
        until(lambda: a.info("memory")["used_memory"] < 3 << 20)
        assert cluster.nodes[0].stop() == 0


@pytest.mark.long
@pytest.mark.parametrize("kept_in", ["log", "store", "both"])
def test_a_restart_after_cuts_that_have_healed_logs_no_warning(kept_in, tmp_path):
    options = list(NO_DISK) * (kept_in == "store") + list(on_directory(tmp_path)) * (kept_in != "log")
    with Cluster(3, *options) as cluster:
        clients = clients_of(cluster)
        for cut in 0, 1, 0, 1, 0, 1, 0:
            for client in clients * cut:
                client.execute_command("DEBUG", "GOSSIP", "PAUSE")
            for i in range(600):
                clients[i % 3].incr(f"n{i % 200}")
            for client in clients * cut:
                client.execute_command("DEBUG", "GOSSIP", "RESUME")
            agree(clients)
        for i in range(3):
            assert cluster.nodes[i].stop() == 0
            cluster.start(i)
            agree(clients_of(cluster))
        assert [node.stop() for node in cluster.nodes] == [0] * 3
        for i in range(3):
            cluster.start(i)
        agree(clients_of(cluster))
        assert clients[0].get("n0") == b"21"
        assert [line for node in cluster.nodes for line in node.output().splitlines() if " # " in line] == []


def test_all_nodes_may_be_stopped_at_once():
    with Cluster(4, *PATIENT) as cluster:
        for client in clients_of(cluster):
            write(client, 500)
        for node in cluster.nodes:
            os.kill(node.pid(), signal.SIGTERM)
        assert [node.process.wait(60) for node in cluster.nodes] == [0] * 4
        assert [node.output() for node in cluster.nodes if " # " in node.output()] == []


@pytest.mark.long
def test_a_member_that_is_down_is_not_waited_for_and_counts_with_what_it_had():
    with Cluster(2, *PATIENT, own={0: NO_DISK}) as cluster:
        a, b = clients_of(cluster)
        write(a, 50)
        agree([a, b])
        assert cluster.nodes[1].stop() == 0
        until(lambda: "is down" in cluster.nodes[0].output())
        write(a, 7)
        assert cluster.nodes[0].stop() == LOST_WRITES
        assert lost(cluster.nodes[0]) == [7]
        cluster.start(0)


@pytest.mark.long
def test_a_rolling_restart_without_disks_logs_no_warning():
    with Cluster(2, *NO_DISK, "--join-patience-ms", "60000") as cluster:
        clients = clients_of(cluster)
        for i in 0, 1:
            write(clients[i], 100)
            assert cluster.nodes[i].stop() == 0
            cluster.start(i)
            clients = clients_of(cluster)
            agree(clients)
        assert clients[0].dbsize() == 100
        assert [node.output() for node in cluster.nodes if " # " in node.output()] == []
