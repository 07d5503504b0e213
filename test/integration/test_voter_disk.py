"""Voters whose disk takes no snapshot, or loses the Raft log."""

import os
import pathlib

import pytest
import redis
from servers import until
from voters import leader_of, retried, status, voting


def block_snapshots(node):
    """Returns a directory that has the name of the next Raft log file."""
    obstacle = pathlib.Path(node.dir, "anneal-votes.new")
    obstacle.mkdir()
    return obstacle


def write(c):
    return c.set("q:large", os.urandom(1 << 20))


def test_a_lone_voter_refuses_writes_until_it_can_write_its_snapshot():
    with voting(1, 1) as (cluster, (c,)):
        c.set("lock:a", "held")
        obstacle = block_snapshots(cluster.nodes[0])
        with pytest.raises(redis.ResponseError, match="MISCONF .* free disk space"):
            until(lambda: not write(c))
        for refused in c.flushall, c.pipeline().delete("lock:a").execute, lambda: c.eval("redis.call('del', KEYS[1])", 1, "lock:a"):
            with pytest.raises(redis.ResponseError, match="MISCONF"):
                refused()
        assert c.get("lock:a") == "held" and c.set("page", 1) and status(c)["decided_disk_failed"]
        until(lambda: c.info("health")["health_failing_saves"] and c.info("health")["health_refused_writes"])
        obstacle.rmdir()
        assert retried(write, c, errors=["MISCONF"])


@pytest.mark.long
def test_a_leader_that_cannot_write_its_snapshot_hands_over():
    with voting(3, 3) as (cluster, nodes):
        leader = leader_of(nodes)
        block_snapshots(cluster.nodes[leader])
        until(lambda: write(nodes[leader]) and "cannot write a snapshot" in cluster.nodes[leader].output())
        until(lambda: nodes[leader].incr("q:n") and status(nodes[leader])["decided_role"] == "follower")


def test_a_voter_starts_although_it_cannot_write_its_raft_log():
    with voting(1, 1) as (cluster, (c,)):
        c.set("lock:a", "held")
        cluster.nodes[0].kill()
        obstacle = block_snapshots(cluster.nodes[0])
        cluster.start(0, "--decided-timeout-ms", "1000")
        until(lambda: (status(c)["decided_voters"], status(c)["decided_voters_up"]) == (1, 0))
        with pytest.raises(redis.ResponseError, match="a voter has a full disk"):
            c.get("lock:a")
        assert c.set("page", 1)
        obstacle.rmdir()
        assert retried(c.get, "lock:a") == "held"


def test_a_raft_log_that_is_removed_is_written_again():
    with voting(1, 1) as (cluster, (c,)):
        file = pathlib.Path(cluster.nodes[0].dir, "anneal-votes")
        first = file.stat().st_ino
        c.set("q:kept", "k" * (3 << 20))  # so large a snapshot is only in the file
        until(lambda: write(c) and file.stat().st_ino != first)
        file.unlink()
        until(file.exists)
        c.set("lock:a", "held")
        cluster.nodes[0].kill()
        cluster.start(0)
        assert retried(c.mget, "lock:a", "q:kept") == ["held", "k" * (3 << 20)]


def test_the_only_voter_leads_in_a_new_term_after_a_crash():
    """A joining voter may have an entry that the crash has lost. Only the term tells it from the next entry with that index."""
    with voting(1, 1) as (cluster, (c,)):
        c.set("lock:a", "held")
        term = status(c)["decided_term"]
        cluster.nodes[0].kill()
        cluster.start(0)
        assert retried(c.get, "lock:a") == "held" and status(c)["decided_term"] > term
