"""Voters that die, are cut off, are replaced, and lose their majority."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from servers import Cluster, until
from voters import RULE, client, leader_of, node_of, retried, settled, status, voting, wipe


def voter(c, *words, errors=("is unreachable", "is needed for a majority")):
    return retried(c.execute_command, "ANNEAL", "VOTER", *words, errors=errors)


def roles(c):
    return {line[1]: line[3] for line in c.execute_command("ANNEAL", "VOTERS")}


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_a_new_leader_is_only_a_pause_for_the_clients_of_other_nodes(how):
    ends = threading.Event()

    def count(c):
        return list(iter(lambda: None if ends.is_set() else c.incr("q:n"), None))

    with voting(4, 3) as (cluster, nodes), ThreadPoolExecutor(5) as pool:
        counted = [pool.submit(count, nodes[3]) for _ in range(4)]
        popped = pool.submit(nodes[3].blpop, "q:list")
        try:
            for _ in range(2):
                leader, before = leader_of(nodes), int(nodes[3].get("q:n") or 0)
                until(lambda before=before: int(nodes[3].get("q:n") or 0) > before + 50)
                getattr(cluster.nodes[leader], how)()
                nodes[3].incr("q:served")
                cluster.start(leader)
                until(lambda: status(nodes[3])["decided_voters_up"] == 3)
        finally:
            ends.set()
            nodes[3].rpush("q:list", "job")
        numbers = sorted(n for some in counted for n in some.result())
        assert numbers == list(range(1, int(nodes[0].get("q:n")) + 1))
        assert popped.result() == ("q:list", "job")


@pytest.mark.long
def test_all_voters_are_killed_at_once_and_lose_nothing():
    with voting(3, 3) as (cluster, nodes):
        for n in range(40):  # enough for a snapshot
            nodes[n % 3].set(f"q:{n % 4}", str(n) * 200_000)
        nodes[0].set("lock:a", "0123456789" * 300_000, ex=1000)  # takes many entries
        for node in cluster.nodes:
            node.kill()
        for i in range(3):
            cluster.start(i, loaded=False)
        until(lambda: all(node.has_loaded() for node in cluster.nodes))
        assert nodes[1].mget([f"q:{n}" for n in range(4)]) == [str(n) * 200_000 for n in range(36, 40)]
        assert 0 < nodes[2].ttl("lock:a") <= 1000 and nodes[2].get("lock:a") == "0123456789" * 300_000


def test_a_leader_that_is_partitioned_answers_nothing():
    with voting(3, 3) as (_, nodes):
        leader = leader_of(nodes)
        old, other = nodes[leader], nodes[leader - 1]
        old.set("q:a", "old")
        old.execute_command("DEBUG", "GOSSIP", "PAUSE")
        old.config_set("decided-timeout-ms", 1000)
        other.set("q:a", "new")
        with pytest.raises(redis.ResponseError, match="need a majority"):
            old.get("q:a")
        with pytest.raises(redis.ResponseError, match="need a majority"):
            old.set("q:a", "refused")
        assert old.set("plain", 1) and old.get("plain") == "1"
        old.config_set("decided-timeout-ms", 60000)
        old.execute_command("DEBUG", "GOSSIP", "RESUME")
        assert old.get("q:a") == "new"


def test_a_write_whose_outcome_is_unknown_closes_the_connection():
    with voting(2, 1) as (cluster, nodes):
        sent = status(nodes[1])["decided_commands"]
        with ThreadPoolExecutor(1) as pool:
            write = pool.submit(client(cluster, 1, single_connection_client=True).blpop, "q:list")
            until(lambda: status(nodes[1])["decided_commands"] > sent)
            nodes[1].get("q:a")  # it follows BLPOP on the line, so the leader has that
            nodes[0].execute_command("DEBUG", "GOSSIP", "PAUSE")
            nodes[1].config_set("decided-timeout-ms", 1000)
            assert isinstance(write.exception(), redis.ConnectionError)
        assert status(nodes[1])["decided_commands_unknown"] == 1


def test_no_election_before_the_voters_have_met():
    with Cluster(2, "--voter", "yes", "--decided-timeout-ms", "1000", *RULE) as cluster:
        with pytest.raises(redis.ResponseError, match="have not met"):
            client(cluster, 0).set("lock:a", 1)
        assert client(cluster, 0).set("plain", 1)


@pytest.mark.long
def test_a_voter_that_lost_its_disk_is_replaced_and_gets_a_snapshot():
    with voting(3, 3) as (cluster, nodes):
        old = node_of(nodes[2])
        wipe(cluster, 2)
        for n in range(60):  # the log no longer begins at its first entry
            nodes[0].set(f"q:{n % 4}", str(n) * 200_000)
        cluster.start(2)
        new = node_of(nodes[2])
        until(lambda: roles(nodes[0]).get(new) == "spare")
        assert voter(nodes[0], "REPLACE", old, new) == "OK"
        settled(nodes, 3)
        until(lambda: all(old not in roles(c) for c in nodes))
        for i in 0, 1:
            assert voter(nodes[2], "REMOVE", node_of(nodes[i])) == "OK"
        until(lambda: status(nodes[2])["decided_role"] == "leader" and status(nodes[2])["decided_voters"] == 1)
        with pytest.raises(redis.ResponseError, match="last voter"):
            voter(nodes[0], "REMOVE", new)
        assert nodes[0].mget([f"q:{n}" for n in range(4)]) == [str(n) * 200_000 for n in range(56, 60)]
        until(lambda: status(nodes[0])["decided_role"] == "spare" and roles(nodes[2]).get(node_of(nodes[0])) == "spare")
        assert voter(nodes[1], "ADD", node_of(nodes[0])) == "OK"
        settled(nodes, 2)


def test_a_voter_is_not_removed_just_after_another_one_has_died():
    with voting(3, 3) as (cluster, nodes):
        leader = leader_of(nodes)
        healthy = node_of(nodes[leader - 1])
        cluster.nodes[leader - 2].kill()
        with pytest.raises(redis.ResponseError, match="is needed for a majority"):
            nodes[leader].execute_command("ANNEAL", "VOTER", "REMOVE", healthy)
        assert retried(nodes[leader].set, "lock:a", 1) and status(nodes[leader])["decided_voters"] == 3


def test_a_voter_with_a_damaged_file_gets_a_new_log_before_it_votes_again():
    with voting(3, 3) as (cluster, nodes):
        for n in range(20):
            nodes[2].set("q:n", n)
        settled(nodes, 3)
        cluster.nodes[2].kill()
        with open(os.path.join(cluster.nodes[2].dir, "anneal-votes"), "r+b") as f:
            f.seek(40)
            f.write(b"damaged")
        cluster.start(2)
        assert "is damaged" in cluster.nodes[2].output()
        assert nodes[2].get("q:n") == "19"
        until(lambda: "this node is added" in cluster.nodes[2].output())
        until(lambda: os.path.exists(os.path.join(cluster.nodes[2].dir, "anneal-votes.aside")))
        assert voter(nodes[2], "ADD", node_of(nodes[2])) == "OK"  # waits until the change is complete
        settled(nodes, 3)


def test_recovery_warns_first_and_the_old_voters_follow_it():
    with voting(3, 3) as (cluster, nodes):
        with pytest.raises(redis.ResponseError, match="leads"):
            voter(nodes[0], "RECOVER", errors=["FORCE", "longer log"])
        nodes[0].set("q:a", 1)
        nodes[0].set("q:b", 2)
        until(lambda: status(nodes[0])["decided_keys"] == 2)
        settled(nodes, 3)
        left = leader_of(nodes)
        c, others = nodes[left], [i for i in range(3) if i != left]
        for i in others:
            cluster.nodes[i].kill()
        until(lambda: status(c)["decided_leader"] == "none" and status(c)["decided_voters_up"] == 1)
        with pytest.raises(redis.ResponseError, match="FORCE"):
            voter(c, "RECOVER")
        assert voter(c, "RECOVER", "FORCE") == "OK"
        assert c.incr("q:a") == 2
        for i in others:
            cluster.start(i)
        until(lambda: all(status(nodes[i])["decided_role"] == "spare" for i in others))
        assert [node.mget("q:a", "q:b") for node in nodes] == [["2", "2"]] * 3
