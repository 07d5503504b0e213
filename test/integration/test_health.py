"""Health conditions on real nodes: each shows in ANNEAL DOCTOR, the dashboard, the log file and the metrics, and ends with its cause."""
import contextlib
import os
import re
import signal
import socket

import pytest
import redis
from servers import connected, until
from test_http import Web, WebLeaf, get, state
from voters import PATIENT, client

pytestmark = pytest.mark.long
UNFOUNDED = ("--new-cluster-ms", "3600000")


def names(http):
    return {condition["name"] for condition in state(http)["health"]}


def expect(c, http, server, words, meanwhile=lambda: None):
    """`words` has a part of the text for each condition."""
    def are_shown():
        with contextlib.suppress(redis.RedisError):
            meanwhile()
        return names(http) >= set(words)

    until(are_shown)
    said, metrics = str(c.execute_command("ANNEAL", "DOCTOR")), get(http, "/metrics")[2]
    for name, part in words.items():
        assert f"{name}: " in said and part in said and f"\nanneal_health_{name} 1\n" in metrics
        until(lambda name=name: f" # health: {name}: " in server.output())


def expect_none(c, http):
    until(lambda: not names(http))
    assert set(c.info("health").values()) == {0}


def test_a_node_that_is_full_and_cannot_save(tmp_path):
    def try_both():
        with socket.create_connection(("127.0.0.1", cluster.ports[0])) as s:
            assert b"max number" in s.recv(100)
        c.set("k", 1)

    with Web(1, "--dir", str(tmp_path), "--maxmemory-policy", "noeviction") as cluster:
        c = client(cluster, 0)
        assert "no findings" in c.execute_command("ANNEAL", "DOCTOR")
        c.mset({n: "x" * 10000 for n in range(500)})
        (tmp_path / "anneal-checkpoint.tmp").mkdir()
        c.bgsave()
        c.config_set("maxmemory", "2mb", "maxclients", 1)
        expect(c, cluster.http[0], cluster.nodes[0], {"refused_writes": "OOM", "failing_saves": "BGSAVE", "refused_clients": "maxclients"},
               try_both)
        assert c.info("health")["health_critical"] == 3 and c.info("doctor")["doctor_findings"] == 0
        (tmp_path / "anneal-checkpoint.tmp").rmdir()
        c.config_set("maxmemory", 0, "maxclients", 100)
        c.save()
        expect_none(c, cluster.http[0])
        until(lambda: "health: refused_writes has ended" in cluster.nodes[0].output())
        assert cluster.nodes[0].output().count("health: refused_writes") == 2


def test_a_member_dies_with_its_vote_and_its_leaf():
    with Web(2, "--appendonly", "yes", "--voter", "yes", "--voters", "2", "--decided-keys", "lock:", *PATIENT) as cluster:
        a = client(cluster, 0)
        connected([a, client(cluster, 1)])
        until(lambda: a.info()["decided_available"])
        with WebLeaf([cluster.ports[1]]) as leaf:
            cluster.nodes[1].kill()
            expect(leaf.client, leaf.http, leaf, {"leaf_offline": str(cluster.ports[1]), "failing_commands": "TRYAGAIN"},
                   lambda: leaf.client.set("k", 1))
            expect(a, cluster.http[0], cluster.nodes[0], {"members_down": str(cluster.gossip[1]), "no_leader": "2 of the 2 voters"})
            name = re.search(r"node (\w{16} at [\d.:]+),", cluster.nodes[1].output())[1]
            for line in (f"member {name} is up", f"member {name} is down", f"No node reaches {name}."):
                until(lambda: line in cluster.nodes[0].output())
            cluster.start(1)
            expect_none(a, cluster.http[0])
            expect_none(leaf.client, leaf.http)


def test_nodes_with_a_wrong_join_or_a_wrong_key(tmp_path):
    key = tmp_path / "key"
    key.write_text(os.urandom(32).hex())
    key.chmod(0o600)
    with Web(1) as first, Web(1, "--join", f"127.0.0.1:{first.ports[0]}", *UNFOUNDED) as astray, Web(1) as locked:
        locked.nodes[0].stop()
        locked.start(0, "--join", f"127.0.0.1:{first.gossip[0]}", "--cluster-key-file", str(key), loaded=False)
        for cluster, words in ((first, {"wrong_key": "cannot decrypt"}),
                               (astray, {"failing_join": str(first.ports[0]), "low_format_level": "ANNEAL UPGRADE"}),
                               (locked, {"wrong_key": "reject this one", "not_serving": "/readyz says cluster-key-file"})):
            expect(redis.Redis("127.0.0.1", cluster.ports[0]), cluster.http[0], cluster.nodes[0], words)


def test_a_store_that_takes_no_writes(tmp_path):
    with Web(1, "--object-store", f"file://{tmp_path}/store") as cluster:
        c = client(cluster, 0)
        os.kill(cluster.nodes[0].pid(), signal.SIGSTOP)  # it would make the folder anew
        (tmp_path / "store/.tmp").rename(tmp_path / "aside")
        (tmp_path / "store/.tmp").symlink_to("nowhere")
        os.kill(cluster.nodes[0].pid(), signal.SIGCONT)
        c.set("k", 1)
        expect(c, cluster.http[0], cluster.nodes[0], {"store_behind": "The last error"})
        (tmp_path / "store/.tmp").unlink()
        expect_none(c, cluster.http[0])
