"""Voters that restart in turn, have slow disks or are full, and nodes that reach no majority."""

import os
import pathlib
import socket

import pytest
import redis
from servers import CLOCK, Cluster, free_port, until
from test_backup import tool
from test_export import cli, exported
from test_http import get
from voters import PATIENT, RULE, client, leader_of, node_of, retried, settled, status, voting, wipe


@pytest.fixture
def disks(monkeypatch):
    """Returns a function that sets how long the syncs of a node's Raft log take; see slow_sync.c."""
    monkeypatch.setenv("LD_PRELOAD", os.path.join(os.path.dirname(CLOCK), "slow_sync.so"), prepend=" ")
    monkeypatch.setenv("ASAN_OPTIONS", "verify_asan_link_order=0", prepend=":")

    def set_syncs(node, ms, mark="sync-ms"):
        with pathlib.Path(node.dir, mark).open("a") as f:
            f.truncate(ms)

    return set_syncs


def start(cluster, i):
    """Returns a function that asks the node's /readyz."""
    port = free_port()
    cluster.start(i, "--http-port", str(port))
    return lambda: get(port, "/readyz")[2].strip()


@pytest.mark.long
def test_a_rolling_restart_that_follows_readiness_keeps_the_majority(disks):
    with voting(3, 3) as (cluster, nodes):
        nodes[0].set("lock:a", "held")
        for i, loses_log, reason in (2, True, "vote: the node has lost"), (1, False, "vote: the node is still getting"):
            cluster.nodes[i].stop()
            assert nodes[0].get("lock:a") == "held"
            if loses_log:
                os.remove(os.path.join(cluster.nodes[i].dir, "anneal-votes"))
            disks(cluster.nodes[i], 600_000)
            readiness = start(cluster, i)
            until(lambda ask=readiness, reason=reason: ask().startswith(reason))
            disks(cluster.nodes[i], 0)
            until(lambda ask=readiness: ask() == "ok")

        old = node_of(nodes[0])
        wipe(cluster, 0)
        assert nodes[1].get("lock:a") == "held"
        readiness = start(cluster, 0)
        until(lambda: "ANNEAL VOTER REPLACE" in readiness())
        retried(nodes[1].execute_command, "ANNEAL", "VOTER", "REPLACE", old, node_of(nodes[0]), errors=("not heard", "for a majority"))
        until(lambda: readiness() == "ok")

        for node in cluster.nodes:
            node.kill()
        for i in 0, 1:  # the first one has no majority
            readiness = start(cluster, i)
            until(lambda ask=readiness: ask() == "ok")
            assert nodes[i].set("page", i)
        assert nodes[0].get("lock:a") == "held"


def test_a_node_without_a_majority_lists_and_flushes_its_merged_keys():
    with voting(2, 1, memcached=True) as (cluster, nodes):
        shared, cache, decided = nodes[1], client(cluster, 1, db=1), client(cluster, 1, db=2)
        shared.set("lock:a", "held")
        cluster.nodes[0].kill()
        shared.config_set("decided-timeout-ms", 1000)
        for c in shared, cache:
            c.set("page", 1)
            assert (c.keys("p*"), list(c.scan_iter("p*")), c.dbsize(), c.randomkey()) == (["page"], ["page"], 1, "page")
        assert cache.keys() == list(cache.scan_iter()) == ["page"]
        assert cache.flushdb() and not cache.exists("page")
        for c, flush in (shared, shared.flushdb), (cache, cache.flushall):
            c.set("page", 1)
            with pytest.raises(redis.ResponseError, match="merged keys are flushed, but decided keys may be left"):
                flush()
            assert not c.exists("page")
        shared.set("page", 1)
        with socket.create_connection(("127.0.0.1", cluster.memcached[1]), 120) as s:
            s.sendall(b"flush_all\r\n")
            assert s.makefile().readline().startswith("SERVER_ERROR TRYAGAIN the merged keys are flushed")
        assert not shared.exists("page")
        for ask in decided.dbsize, decided.flushdb, lambda: shared.keys("lock:*"), shared.keys, lambda: list(shared.scan_iter()):
            with pytest.raises(redis.ResponseError, match="^TRYAGAIN decided keys need a majority"):
                ask()
        cluster.start(0)
        assert retried(shared.get, "lock:a") == "held"


@pytest.mark.long
def test_backups_exports_and_restores_fail_without_a_majority(tmp_path):
    with voting(2, 1, rule=["--decided-keys", "lock:"]) as (cluster, (_, c)):
        port = cluster.ports[1]
        c.set("page", 1)
        c.set("lock:a", "old")
        tool("backup", tmp_path / "whole", port)
        c.delete("page")
        cluster.nodes[0].kill()
        c.config_set("decided-timeout-ms", 1000)
        code, said, _ = cli(port)
        assert code and "need a majority" in said
        tool("backup", tmp_path / "part", port, "--patience", 0, "--partial", fails_with="need a majority")
        tool("restore", tmp_path / "whole", port, "--patience", 0, fails_with="need a majority")
        assert not c.exists("page")


@pytest.mark.long
def test_syncs_that_outlast_all_default_timeouts_fail_no_write_and_no_election(disks):
    with Cluster(3, "--voter", "yes", *RULE) as cluster:
        nodes = [client(cluster, i) for i in range(3)]
        settled(nodes, 3)
        leader = leader_of(nodes)
        c = nodes[leader - 1]
        term = status(c)["decided_term"]
        for node in cluster.nodes:
            disks(node, 2500)
        assert c.incr("q:n") == 1
        cluster.nodes[leader].kill()
        assert c.incr("q:n") == 2
        assert status(c)["decided_term"] <= term + 3 and status(c)["decided_sync_ms"] >= 2500
        for node in cluster.nodes:
            disks(node, 0)


@pytest.mark.long
def test_a_leader_serves_while_its_slow_disk_takes_a_snapshot_and_gives_it_back(disks):
    with voting(3, 3, "--decided-election-ms", "2000") as (cluster, nodes):
        leader = leader_of(nodes)
        c, node, follower = nodes[leader], cluster.nodes[leader], (leader + 1) % 3
        disks(node, 600_000, "dir-ms")
        c.set("q:large", os.urandom(3 << 20))
        assert len(exported(cluster.ports[leader])) > 3 << 20  # it takes a temporary file, as a snapshot does
        disks(node, 0, "dir-ms")

        cluster.nodes[follower].kill()
        for _ in range(24):  # more than the Raft log keeps
            c.set("q:other", os.urandom(3 << 19))
        term = status(c)["decided_term"]
        disks(node, 300, "read-ms")
        readiness = start(cluster, follower)
        until(lambda: c.incr("q:n") and readiness() == "ok")
        assert status(c)["decided_term"] == term


@pytest.mark.long
def test_a_leader_hands_over_when_its_disk_hangs_and_when_it_is_full(disks):
    with voting(3, 3, "--maxmemory", "1gb") as (cluster, nodes):
        def counts_until_another_leads(i):
            numbers = []
            until(lambda: numbers.append(nodes[i].incr("q:n")) or leader_of(nodes) != i)
            assert numbers + [nodes[i].incr("q:n")] == list(range(numbers[0], numbers[-1] + 2))

        def transfers():
            return sum(node.output().count("transfers the leadership") for node in cluster.nodes)

        hung = leader_of(nodes)
        disks(cluster.nodes[hung], 600_000)
        counts_until_another_leads(hung)
        disks(cluster.nodes[hung], 0)

        full = leader_of(nodes)
        nodes[full].mset({f"page:{n}": "p" * 4000 for n in range(1000)})
        nodes[full].config_set("maxmemory", "2mb")
        counts_until_another_leads(full)

        leader = leader_of(nodes)
        for i in leader - 1, leader - 2, leader:
            nodes[i].config_set("maxmemory", "2mb")
        until(lambda: status(nodes[leader])["decided_voters_full"] == 3)
        before = transfers()
        assert nodes[leader].blpop("q:none", 2) is None  # time for a needless transfer
        with pytest.raises(redis.ResponseError, match="maxmemory"):
            nodes[leader].incr("q:n")
        assert transfers() == before


@pytest.mark.long
def test_a_voter_without_the_cache_leads_only_while_the_others_are_full():
    data = ["--group", "main", "--voter", "yes"]
    with Cluster(3, *RULE, *PATIENT, own={0: data, 1: data, 2: ["--voter", "only"]}) as cluster:
        nodes = [client(cluster, i) for i in range(3)]
        settled(nodes, 3)
        retried(nodes[0].mset, {f"page:{n}": "p" * 4000 for n in range(1000)}, errors=("TRYAGAIN", "CLUSTERDOWN"))
        for count, (maxmemory, leaders) in enumerate([("2mb", [2]), ("1gb", [0, 1])]):
            for c in nodes[:2]:
                c.config_set("maxmemory", maxmemory)
            until(lambda leaders=leaders: leader_of(nodes) in leaders)
            assert nodes[0].incr("q:n") == count + 1
