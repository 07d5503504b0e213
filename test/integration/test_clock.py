"""Nodes whose clocks are wrong. Lifetimes are long and clocks wrong by more, so nothing here depends on how fast a test runs."""
import time

import pytest
import redis

from servers import Cluster, agree, connected, until

HOUR = 3600
NEAR = 30  # seconds that a test may take between two looks at a clock


def clients(cluster):
    return [redis.Redis("127.0.0.1", port=p, socket_timeout=30) for p in cluster.ports]


def know_the_time(cs):
    connected(cs)
    until(lambda: all(c.info("replication")["time_from"] == "majority" for c in cs))


def offsets_ms(client):
    return [dict(zip(n[::2], n[1::2]))[b"clock-offset-ms"] for n in client.execute_command("ANNEAL", "NODES")]


def lives_for(client, key, seconds):
    return abs(client.pexpiretime(key) / 1000 - time.time() - seconds) < NEAR


@pytest.mark.parametrize("ahead", [60, HOUR, -HOUR])
def test_one_wrong_clock_among_three(ahead):
    with Cluster(3, clocks={1: ahead}) as cluster:
        cs = clients(cluster)
        know_the_time(cs)
        until(lambda: all(None not in offsets_ms(c) for c in cs))  # a majority is two of the three clocks
        for i, c in enumerate(cs):
            c.set(f"set{i}", "v", ex=50)
            c.set(f"expire{i}", "v")
            c.expire(f"expire{i}", 50)
            c.set(f"at{i}", "v", exat=int(time.time()) + 50)
        agree(cs)
        for c in cs:
            for i in range(3):
                for key in (f"set{i}", f"expire{i}", f"at{i}"):
                    assert c.get(key) == b"v"
                    assert lives_for(c, key, 50)
                    assert 50 - NEAR < c.ttl(key) <= 50
            assert abs(c.time()[0] - time.time()) < NEAR
            until(lambda: sorted(round(ms / 1000) for ms in offsets_ms(c)) == sorted([0, 0, ahead]))
        until(lambda: abs(cs[1].info("replication")["clock_offset_ms"] / 1000 - ahead) < 1)
        until(lambda: "the clock of this node is" in cluster.nodes[1].output())


def test_a_peer_whose_clock_is_ahead_joins():
    with Cluster(1) as cluster:
        first = clients(cluster)[0]
        first.set("session", "v", ex=50)
        with Cluster(1, "--join", f"127.0.0.1:{cluster.gossip[0]}", clocks={0: 60}) as other:
            second = clients(other)[0]
            connected([first, second])
            until(lambda: second.get("session") == b"v")
            second.set("of the second", "v", ex=50)
            agree([first, second])
            for c in (first, second):
                assert c.get("session") == b"v"
                assert c.get("of the second") == b"v"
                assert c.ttl("of the second") > 50  # at least as long as asked, by either clock
                assert c.info("replication")["time_from"] == "undecided"
            for node in (cluster.nodes[0], other.nodes[0]):
                until(lambda: "the clocks of the members differ by" in node.output())


def test_a_clock_that_is_set_while_its_node_runs():
    with Cluster(3, clocks={0: 0}) as cluster:
        cs = clients(cluster)
        know_the_time(cs)
        for ahead in (HOUR, -HOUR, 0):
            cluster.set_clock(0, ahead)
            until(lambda: abs(cs[0].info("replication")["clock_offset_ms"] / 1000 - ahead) < 1)
            cs[0].set("k", "v", ex=50)
            agree(cs)
            assert all(c.get("k") == b"v" and lives_for(c, "k", 50) for c in cs)


def test_a_restarted_node_hides_what_it_may_not_remove():
    with Cluster(3, "--appendonly", "yes") as cluster:
        cs = clients(cluster)
        know_the_time(cs)
        for n in range(100):
            cs[0].set(f"k{n}", "v", ex=600)
        agree(cs)
        for node in cluster.nodes:
            node.kill()
        cluster.set_clock(1, HOUR)
        cluster.start(1)
        assert cs[1].get("k1") is None
        assert cs[1].info("replication")["removes_expired"] == 0
        until(lambda: "hidden and not removed" in cluster.nodes[1].output())
        cs[1].set("own", "v", px=1)
        until(lambda: cs[1].info("stats")["expired_keys_held"] == 101)  # with its own, which a member might have prolonged
        assert cs[1].info("stats")["expired_keys"] == 0
        cluster.start(0)
        cluster.start(2)
        know_the_time(cs)
        agree(cs)
        for c in cs:
            assert c.mget([f"k{n}" for n in range(100)]) == [b"v"] * 100
        assert cs[1].info("replication")["removes_expired"] == 1
