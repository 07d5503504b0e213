"""The members of groups: each group gossips by itself, and all nodes meet in the mesh. test/unit/gossip_groups.c has the slow cases."""
import os
import shutil
import signal
import subprocess

import pytest
import redis
from servers import NO_DISK, SERVER, Cluster, connected, digest, free_port, until
from voters import voting

PATIENT = ("--join-patience-ms", "60000")


def client(cluster, i):
    return redis.Redis(port=cluster.ports[i], decode_responses=True)


def node_id(cluster, i):
    return cluster.nodes[i].output().split(", node ")[-1][:16]


def groups(*names):
    return {i: ["--group", name] for i, name in enumerate(names)}


def in_mesh(cluster, at, of):
    """The last word of one node's log on a node of another group."""
    lines = [line for line in cluster.nodes[at].output().splitlines()
             if f"member {node_id(cluster, of)} at " in line and " of group " in line]
    return lines[-1].split()[-1] if lines else None


def in_group(cluster, at):
    return {row[1]: row[9] for row in client(cluster, at).execute_command("ANNEAL", "NODES")}


def all_meet(cluster, names):
    pairs = [(i, k) for i, own in enumerate(names) for k, other in enumerate(names) if own != other]
    until(lambda: all(in_mesh(cluster, i, k) == "up" for i, k in pairs))
    for name in set(names):
        connected([client(cluster, i) for i, own in enumerate(names) if own == name])


def refusal(*options):
    ended = subprocess.run([SERVER, "--port", str(free_port()), "--gossip-port", str(free_port()), *options],
                           capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1
    return ended.stderr


@pytest.mark.long
def test_nodes_find_their_group_through_another_and_an_address_changes_its_group():
    with Cluster(4, *NO_DISK, own=groups(*"aabb")) as c:
        all_meet(c, "aabb")
        for i in 2, 3:
            assert c.nodes[i].stop() == 0
        until(lambda: in_mesh(c, 0, 2) == in_mesh(c, 0, 3) == "left")
        for i in 2, 3:
            c.start(i, "--join", f"127.0.0.1:{c.gossip[i - 2]}", *PATIENT)
        all_meet(c, "aabb")
        for i in range(4):
            assert f"of group {'aabb'[i]} is" not in c.nodes[i].output()
            assert client(c, i).info("gossip")["gossip_frames_cluster"] == 0
        before = set(in_group(c, 0))
        c.nodes[1].kill()
        c.own[1] = ["--group", "b", "--dir", os.path.join(c.dir, "other")]
        os.mkdir(c.own[1][-1])
        c.start(1, *PATIENT)
        all_meet(c, "abbb")
        assert set(in_group(c, 0)) == before
        assert set(in_group(c, 1)) == {node_id(c, i) for i in (1, 2, 3)}


def test_a_cluster_becomes_one_group_and_keeps_its_data():
    with Cluster(3, "--appendonly", "yes") as c:
        clients = [client(c, i) for i in range(3)]
        connected(clients)
        clients[0].mset({f"k{n}": n for n in range(100)})
        assert clients[0].wait(2, 20000) == 2
        assert c.nodes[0].stop() == 0
        c.start(0, "--group", "a", *PATIENT)
        assert c.nodes[1].stop() == 0
        c.start(1, "--group", "b", *PATIENT, loaded=False)
        until(lambda: "this node is not ready" in c.nodes[1].output())
        assert 'group "a", and this node has group "b"' in c.nodes[1].output()
        assert clients[1].info("replication")["unfit"] == "group"
        with pytest.raises(redis.BusyLoadingError):
            clients[1].get("k1")
        for i in 1, 2:
            c.nodes[i].discard()
            c.start(i, "--group", "a", *PATIENT)
        connected(clients)
        until(lambda: len({digest(each) for each in clients}) == 1)
        assert [each.dbsize() for each in clients] == [100] * 3
        assert not any(each.info("gossip")["gossip_resets"] for each in clients)
        assert c.nodes[2].stop() == 0
        for options in ["--group", "b"], []:
            assert 'dir has the data of group "a"' in refusal("--dir", c.nodes[2].dir, "--appendonly", "yes", *options)


def test_a_wrong_name_is_refused(tmp_path):
    assert 'group: "a/b" is not a name' in refusal("--dir", str(tmp_path), "--group", "a/b")


def test_a_copy_that_joins_through_another_group_is_refused_and_both_sides_say_why():
    with Cluster(3, own=groups(*"aba")) as c:
        all_meet(c, "aba")
        assert c.nodes[2].stop() == 0
        until(lambda: client(c, 1).info()["uptime_in_seconds"] >= 2)  # of two processes that start together, either may stay
        c.own[2] = ["--group", "b", "--dir", os.path.join(c.dir, "copy")]
        shutil.copytree(c.nodes[1].dir, c.own[2][-1])
        copy = c.start(2, "--join", f"127.0.0.1:{c.gossip[0]}", *PATIENT, loaded=False)
        until(lambda: "node id" in copy.output() and f"two processes have the node id {node_id(c, 1)}" in c.nodes[0].output())
        assert not copy.has_loaded() and client(c, 1).ping()


def test_new_keys_and_leaving_reach_the_mesh(tmp_path):
    def take(*keys):
        file.write_text("".join(key * 64 + "\n" for key in keys))
        for node in c.nodes:
            before = node.output().count("SIGHUP: the log")
            os.kill(node.pid(), signal.SIGHUP)
            until(lambda node=node, before=before: node.output().count("SIGHUP: the log") > before)

    file = tmp_path / "key"
    file.write_text("1" * 64 + "\n")
    file.chmod(0o600)
    with Cluster(2, "--cluster-key-file", str(file), *NO_DISK, own=groups(*"ab")) as c:
        all_meet(c, "ab")
        take("1", "2")
        take("2", "1")
        take("2")
        assert c.nodes[1].stop() == 0
        until(lambda: in_mesh(c, 0, 1) == "left")
        c.start(1)
        all_meet(c, "ab")
        assert client(c, 1).execute_command("ANNEAL", "LEAVE") == "OK"
        until(lambda: in_mesh(c, 0, 1) == "left")


@pytest.mark.long
def test_any_node_forgets_a_node_of_any_group():
    with Cluster(3, own=groups(*"abb")) as c:
        all_meet(c, "abb")
        lost = node_id(c, 2)
        with pytest.raises(redis.ResponseError, match="not down"):
            client(c, 0).execute_command("ANNEAL", "FORGET", lost)
        client(c, 2).execute_command("DEBUG", "GOSSIP", "PAUSE")
        until(lambda: in_mesh(c, 0, 2) == "down")
        assert client(c, 0).execute_command("ANNEAL", "FORGET", lost) == "OK"
        until(lambda: in_group(c, 1)[lost] == "gone")
        client(c, 2).execute_command("DEBUG", "GOSSIP", "RESUME")
        all_meet(c, "abb")
        until(lambda: in_group(c, 1)[lost] == "up")


def test_voters_serve_all_groups_and_give_keys_back():
    with voting(3, 2, groups="abc") as (c, clients):
        assert [each.incr("q:n") for each in clients] == [1, 2, 3]
        for each in clients:
            each.config_set("decided-keys", "other:")
        until(lambda: all(each.info("decided")["decided_rule"] == "settled" for each in clients))
        assert [each.incr("q:n") for each in clients] == [4, 5, 6]
