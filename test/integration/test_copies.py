"""A copy never acts as its original: not a copied checkpoint, not a restore, not a process that was reverted."""
import glob
import os
import shutil
import time

import pytest
import redis
from reverts import Snapshot, can_revert
from servers import SERVER, Cluster, Server, agree, connected, free_port, until
from stores import client_of, connect, flushed, on_directory
from test_backup import tool

KEYS = {f"sess:{n}".encode(): b"user" for n in range(100)}


def clients_of(cluster):
    clients = [connect(cluster, i) for i in range(len(cluster.nodes))]
    connected(clients)
    return clients


def members(client):
    return len(client.execute_command("ANNEAL", "NODES"))


class Drill(Server):
    def __init__(self, folder, *options):
        port = free_port()
        os.makedirs(folder, exist_ok=True)
        own = ["--port", str(port), "--gossip-port", str(free_port()), "--dir", str(folder), "--new-cluster-ms", "0"]
        super().__init__([SERVER, *own, *options], port, folder)
        self.client = client_of(port)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.discard()


def test_a_copied_checkpoint_starts_a_cluster_of_its_own(tmp_path):
    with Cluster(2, "--appendonly", "yes") as cluster:
        a, b = clients_of(cluster)
        assert a.mset(KEYS) and a.wait(1, 60000) == 1 and a.save()
        for path in glob.glob(f"{cluster.nodes[0].dir}/anneal-checkpoint.*"):
            shutil.copy(path, tmp_path)
        for _ in range(2):  # the second start reads the table that the first has saved
            with Drill(tmp_path, "--appendonly", "yes") as copy:
                until(copy.has_loaded)
                assert members(copy.client) == 1 and copy.client.flushall()
        assert "a cluster of its own" in copy.output()
        assert [(c.dbsize(), members(c)) for c in (a, b)] == [(100, 2)] * 2


def test_forget_final_ends_the_grace_period_of_a_process_whose_id_another_has_taken(tmp_path):
    with Cluster(2, "--gossip-replaced-ms", "1000") as cluster:
        a, _ = clients_of(cluster)
        with open(f"{cluster.nodes[1].dir}/node-id", encoding="ascii") as file:
            node = file.read().split()[0]
        cluster.nodes[1].kill()
        with Drill(tmp_path, "--node-id", node, "--join", f"127.0.0.1:{cluster.gossip[0]}") as successor:
            until(lambda: a.info()["members_in_grace"] == 1)
            with pytest.raises(redis.ResponseError, match="not down"):
                a.execute_command("ANNEAL", "FORGET", node)
            assert a.execute_command("ANNEAL", "FORGET", node, "FINAL")
            until(lambda: a.info()["members_in_grace"] == 0)
            with pytest.raises(redis.ResponseError, match="not down"):
                a.execute_command("ANNEAL", "FORGET", node, "FINAL")
            assert a.set("later", 1) and a.wait(1, 60000) == 1 and successor.client.get("later") == b"1"


@pytest.mark.parametrize("group", [[], ["--group", "a"]], ids=["plain", "group"])
def test_a_restore_with_its_usual_join_is_refused_on_both_sides(tmp_path, group):
    with Cluster(2, *on_directory(tmp_path / "old"), *group) as cluster:
        a, b = clients_of(cluster)
        until(lambda: a.info().get("groups_slots_served", 1))
        assert a.mset(KEYS)
        flushed(a, b)
        join = ",".join(f"127.0.0.1:{port}" for port in cluster.gossip)
        restore = "--restore-from", f"file://{tmp_path}/old"
        with Drill(tmp_path / "drill", *restore, *on_directory(tmp_path / "new"), "--join", join, *group) as copy:
            until(lambda: copy.client.info()["unfit"] == "restore-from")
            with pytest.raises(redis.BusyLoadingError, match="keep the old nodes out of its join"):
                copy.client.flushall()
            until(lambda: all("it has restore-from" in node.output() for node in cluster.nodes))
            assert [(c.dbsize(), members(c)) for c in (a, b)] == [(100, 2)] * 2


def test_a_flush_is_undone_and_later_logouts_and_logins_stay(tmp_path):
    with Cluster(2, *on_directory(tmp_path / "old"), "--object-store-keep", "86400", "--final-deletes", "sess: 86400") as cluster:
        a, b = clients_of(cluster)
        assert a.mset(KEYS)
        flushed(a)
        seconds, us = a.time()
        before = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + f".{us // 1000:03}Z"
        until(lambda: a.time() > (seconds, us + 2000) or a.time()[0] > seconds + 1)
        assert a.delete("sess:1") and a.flushall() and a.wait(1, 60000) == 1
        assert b.delete("sess:2") == 0 and b.mset({"sess:3": "saved again", "sess:new": "user"}) and b.wait(1, 60000) == 1
        flushed(a, b)
        restore = "--restore-from", f"file://{tmp_path}/old", "--restore-to", before
        with Drill(tmp_path / "drill", *restore, *on_directory(tmp_path / "new")) as copy:
            until(copy.has_loaded)
            tool("backup", tmp_path / "before.backup", copy.port)
        assert "restored 97 keys. 3 were left out" in tool("restore", tmp_path / "before.backup", cluster.ports[0], "--missing")
        agree([a, b])
        assert b.mget("sess:0", "sess:1", "sess:2", "sess:3", "sess:new") == [b"user", None, None, b"saved again", b"user"]


def write(client, name, count, counter="visits"):
    pipe = client.pipeline(transaction=False)
    for n in range(count):
        pipe.set(f"{name}:{n}", "user").incr(counter)
    assert all(pipe.execute())


@pytest.mark.long
@pytest.mark.skipif(not can_revert(), reason="a process cannot be reverted here: that needs ptrace, x86-64 and no sanitizer")
@pytest.mark.parametrize("later, counter", [(50, "visits"), (2000, "others")], ids=["fewer writes than it forgot", "more"])
def test_a_reverted_process_resyncs_and_saves_the_writes_that_it_cannot_send(later, counter):
    """More increments of one counter than it forgot are a limit (net/docs/cluster.md)."""
    with Cluster(3, "--threads", "1") as cluster:
        a, b, c = clients_of(cluster)
        write(c, "old", 1)  # a pipeline has a connection of its own
        until(lambda: a.exists("old:0") and b.exists("old:0"))
        until(lambda: c.info("everything")["bookkeeping_log_bytes"] == 0)  # the write is stable
        c.execute_command("DEBUG", "GOSSIP", "PAUSE")  # it is cut off after the revert
        snapshot = Snapshot(cluster.nodes[2].pid())
        c.execute_command("DEBUG", "GOSSIP", "RESUME")
        write(c, "before", 500)
        assert c.wait(2, 60000) == 2
        heard = a.info()["gossip_digests_received"]
        until(lambda: a.info()["gossip_digests_received"] > heard + 8)
        snapshot.revert()
        c = client_of(cluster.ports[2])
        write(c, "after", later, counter)
        assert c.delete("old:0") == 1
        c.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: "was reverted" in cluster.nodes[2].output())
        until(cluster.nodes[2].has_loaded)
        assert c.wait(1, 200) == 0
        agree([a, b, c])
        assert [(x.exists(*(f"before:{n}" for n in range(500))), x.get("visits")) for x in (a, b, c)] == [(500, b"501")] * 3
        until(lambda: not a.exists("old:0"))  # it repeats its deletes
        (saved,) = glob.glob(f"{cluster.nodes[2].dir}/anneal-dropped-keys.*")
        assert os.path.basename(saved) in cluster.nodes[2].output()
        assert b"after:%d" % (later - 1) in open(saved, "rb").read()
