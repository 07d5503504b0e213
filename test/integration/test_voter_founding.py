"""New voters that do not reach the existing ones."""

import contextlib

import pytest
import redis
from servers import Cluster, until
from voters import ONE_VOTER, PATIENT, RULE, client, retried, settled, status, voting, wipe


def test_a_new_voter_waits_while_its_join_is_silent():
    with voting(2, 1) as (cluster, (old, new)):
        old.set("lock:a", "anna")
        cluster.nodes[0].kill()
        cluster.nodes[1].kill()
        cluster.start(1, *ONE_VOTER, "--decided-timeout-ms", "2500")
        with pytest.raises(redis.ResponseError, match="TRYAGAIN"):
            new.set("lock:a", "ben", nx=True)
        assert status(new)["decided_role"] == "spare"
        cluster.start(0)
        assert retried(new.get, "lock:a") == "anna"


def test_a_voter_whose_join_is_its_own_name_begins_alone():
    with Cluster(1, "--join", "localhost", *ONE_VOTER, *RULE, *PATIENT) as cluster:
        assert retried(client(cluster, 0).set, "lock:a", 1)


@contextlib.contextmanager
def rivals(new_keys):
    """Two lone voters meet. The second one has begun later."""
    with Cluster(2, "--join", "", *ONE_VOTER, *RULE, *PATIENT) as cluster:
        old, new = nodes = [client(cluster, i) for i in range(2)]
        retried(old.set, "lock:a", "anna")
        wipe(cluster, 1)
        cluster.start(1)
        retried(new.get, "lock:a")
        assert all(new.set(key, "ben") for key in new_keys)
        cluster.nodes[1].stop()
        cluster.start(1, "--join", f"127.0.0.1:{cluster.gossip[0]}")
        yield nodes


def test_later_voters_without_keys_give_way():
    with rivals([]) as (old, new):
        until(lambda: old.incr("q:n") and retried(new.get, "lock:a") == "anna")
        assert status(new)["decided_role"] == "spare"


def is_refused(c):
    try:
        return not c.set("q:n", 1)
    except redis.ResponseError as error:
        return "two sets of voters" in str(error)


@pytest.mark.parametrize("chosen, holder", [(0, "anna"), pytest.param(1, "ben", marks=pytest.mark.long)])
def test_only_a_forced_recovery_displaces_voters_with_keys(chosen, holder):
    with rivals(["lock:a"]) as nodes:
        until(lambda: all(map(is_refused, nodes)))
        assert [c.get("lock:a") for c in nodes] == ["anna", "ben"]
        until(lambda: status(nodes[0])["decided_split_brain"])
        with pytest.raises(redis.ResponseError, match="FORCE drops their decided keys"):
            retried(nodes[chosen].execute_command, "ANNEAL", "VOTER", "RECOVER", errors=["a majority is there"])
        retried(nodes[chosen].execute_command, "ANNEAL", "VOTER", "RECOVER", "FORCE", errors=["a majority is there"])
        until(lambda: status(nodes[1 - chosen])["decided_role"] == "spare")
        settled(nodes, 1)
        assert [retried(c.getset, "lock:a", holder) for c in nodes] == [holder] * 2
