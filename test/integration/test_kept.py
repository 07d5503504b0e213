"""What earlier versions wrote can be read for ever: kept/ has data of some, each named after its commit (see kept/write.py)."""
import calendar
import json
import os
import shutil
import time

import pytest

import kept_features as features
from servers import Cluster
from stores import checkpointed, connect, contents, on_directory

KEPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "kept")
VERSIONS = sorted(name for name in os.listdir(KEPT) if os.path.isdir(os.path.join(KEPT, name)) and name[0] != "_")


def as_json(client):
    """All that clients see, as text."""
    def text(value):
        if isinstance(value, (tuple, list)):
            return [text(v) for v in value]
        if isinstance(value, dict):
            return {text(k): text(v) for k, v in value.items()}
        return value.decode("latin1") if isinstance(value, bytes) else value
    return {text(key): text(value) for key, value in contents(client).items()}


def apart(tmp_path):
    """A node dials the members that its data name. Other tests may have these ports now, so a key keeps it out of their clusters."""
    (tmp_path / "key").write_text("cd" * 32)
    return "--cluster-key-file", str(tmp_path / "key")


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("place", ["disk", "store"])
def test_data_of_earlier_versions_are_read(version, place, tmp_path):
    with open(os.path.join(KEPT, version, "contents.json")) as f:
        seen = json.load(f)
    copy = shutil.copytree(os.path.join(KEPT, version, place), tmp_path / place)
    options = on_directory(copy) if place == "store" else ["--appendonly", "yes", "--dir", str(copy)]
    with Cluster(1, "--shards", "4", *options, *apart(tmp_path)) as cluster:
        client = connect(cluster, 0)
        assert as_json(client) == seen
        client.zadd("new", {"member": 1.5})
        client.incrby("counter", 1)
        seen["counter"][1] = str(int(seen["counter"][1]) + 1)
        if place == "disk":
            client.execute_command("BGSAVE")  # and it goes on: today's server reads what it made of it
        assert cluster.nodes[0].stop() == 0
        cluster.start(0, loaded=False)
        client = connect(cluster, 0)
        assert client.zscore("new", "member") == 1.5
        client.delete("new")
        assert as_json(client) == seen


@pytest.mark.parametrize("place, logs", [("disk", "yes"), ("disk", "no"), ("store", "no")])
@pytest.mark.parametrize("version", ["b70f733", "f74675ce", "64a174d5", *(
    pytest.param(kept, marks=pytest.mark.long) for kept in ["ce438d6e", "b61b7eda-level-1", "b61b7eda"])])
def test_every_feature_is_read_before_and_after_a_new_checkpoint(version, place, logs, tmp_path):
    kept = os.path.join(KEPT, version)
    with open(os.path.join(kept, "contents.json")) as f, open(os.path.join(kept, "features.json")) as g:
        seen, replies = json.load(f), json.load(g)
    copy = shutil.copytree(os.path.join(kept, place), tmp_path / place)
    options = on_directory(copy) if place == "store" else ["--dir", str(copy)]
    options += ["--shutdown-timeout", "0"]  # the other member never comes
    then = {0: calendar.timegm((2027, 1, 1, 0, 0, 0)) - time.time()}  # a revocation in the data ends in 2036
    with Cluster(1, "--shards", "4", "--appendonly", logs, *options, *apart(tmp_path), memcached=True, clocks=then) as cluster:
        def restarted():
            assert cluster.nodes[0].stop() == 0
            cluster.start(0, loaded=False)
            client = connect(cluster, 0)
            assert client.info("replication")["format_level"] == 3
            assert as_json(client) == seen
            assert features.read(cluster.ports[0], features.memcached_of(cluster, 0)) == replies
            return client

        assert connect(cluster, 0).info("replication")["format_level"] == 3
        client = restarted()
        checkpointed(client) if place == "store" else client.save()
        client = restarted()
        client.execute_command("PURGE", "stays")
        assert client.exists("page:a", "page:b", "tagged:a", "tagged:b", "soft:a") == 1
