"""A disk that is full or nearly so, and files that other programs remove. No acknowledged write is lost, and writes resume."""
import contextlib
import os
import shutil
import subprocess

import pytest
import redis
from servers import Cluster, until

pytestmark = pytest.mark.long
LOG = ("--appendonly", "yes")


@pytest.fixture
def disk(tmp_path):
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", tmp_path], capture_output=True).returncode:
        pytest.skip("this machine allows no mount")
    yield tmp_path
    subprocess.run(["umount", tmp_path], check=True)


def fill(disk):
    with contextlib.suppress(OSError):
        (disk / "other").write_bytes(bytes(12 << 20))


def restarted(cluster, *options):
    if cluster.nodes[0].process.poll() is None:
        cluster.nodes[0].kill()
    cluster.start(0, *options)
    return redis.Redis("127.0.0.1", cluster.ports[0], socket_timeout=60)


def takes(c, key, value=1):
    try:
        return c.set(key, value)
    except redis.ResponseError as error:
        assert "MISCONF" in str(error)
        return False


@pytest.mark.parametrize("restarts", [False, True])
def test_writes_resume_without_room_for_a_checkpoint(disk, restarts):
    with Cluster(1, *LOG) as cluster:
        c = restarted(cluster, "--dir", str(disk))
        values = {n: os.urandom(20000) for n in range(400)}
        c.mset(values)
        fill(disk)
        assert not takes(c, "refused", values[0])
        if restarts:
            c = restarted(cluster, "--dir", str(disk))
            assert c.get(0) == values[0] and not takes(c, "refused")
        with pytest.raises(redis.ResponseError):
            c.save()
        (disk / "other").unlink()
        until(lambda: takes(c, "refused", "not now"))
        c.bgsave()
        while c.info("persistence")["rdb_bgsave_in_progress"]:
            assert takes(c, "meanwhile")
        assert c.info("persistence")["rdb_last_bgsave_status"] == "err"
        c = restarted(cluster, "--dir", str(disk))
        assert c.mget(values) == list(values.values()) and c.get("refused") == b"not now"
        assert c.info("persistence")["recovery_damaged"] == c.info("persistence")["recovery_gaps"] == 0


def test_a_start_frees_the_room_of_an_unfinished_checkpoint(disk):
    fill(disk)
    (disk / "other").rename(disk / "anneal-checkpoint.tmp")
    with Cluster(1, *LOG) as cluster:
        c = restarted(cluster, "--dir", str(disk))
        until(lambda: takes(c, "k"))


def test_a_new_node_starts_on_a_full_disk(disk):
    fill(disk)
    with Cluster(1, *LOG) as cluster:
        c = restarted(cluster, "--dir", str(disk))
        assert c.get("k") is None and not takes(c, "k")
        (disk / "other").unlink()
        until(lambda: takes(c, "k"))
        until((disk / "node-id").read_text)
        node_id = (disk / "node-id").read_text()
        assert restarted(cluster, "--dir", str(disk)).get("k") == b"1" and f"node {node_id.strip()}" in cluster.nodes[0].output()


@pytest.mark.parametrize("pattern, harm, stops", [("anneal-log.*", os.remove, False), ("anneal-log.*", os.remove, True),
                                                  ("anneal-log.*", lambda path: os.truncate(path, 0), False),
                                                  ("anneal-checkpoint.*", os.remove, False), ("*", os.remove, False)])
def test_removed_files_are_replaced(tmp_path, pattern, harm, stops):
    with Cluster(1, *LOG) as cluster:
        c = restarted(cluster, "--dir", str(tmp_path))
        assert c.set("saved", 1) and c.save() and c.set("logged", 1)
        old, node_id = set(tmp_path.glob("anneal-checkpoint.0*")), (tmp_path / "node-id").read_text()
        for path in list(tmp_path.glob(pattern)):
            harm(path)
        assert c.set("after", 1)
        if stops:
            assert cluster.nodes[0].stop() == 0
        until(lambda: set(tmp_path.glob("anneal-checkpoint.0*")) - old)
        until(lambda: [path.read_text() for path in tmp_path.glob("node-id")] == [node_id])
        assert restarted(cluster, "--dir", str(tmp_path)).dbsize() == 3


def test_a_node_whose_dir_is_removed_acknowledges_no_more_writes(tmp_path):
    with Cluster(1, *LOG) as cluster:
        c = restarted(cluster, "--dir", str(tmp_path / "data"))
        c.set("k", 1)
        shutil.rmtree(tmp_path / "data")
        until(lambda: not takes(c, "k"))
        assert c.get("k") == b"1" and cluster.nodes[0].stop() != 0
        restarted(cluster)
