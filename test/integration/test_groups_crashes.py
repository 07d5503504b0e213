"""Slot migrations and crashes: nodes with only `save`, stored addresses, and keys that are left in the wrong group."""
import pathlib
import shutil
import subprocess

import pytest
import redis
from groups import PATIENT, grouped, key_in, overview, plan, serve, settle, slots
from servers import NO_DISK, until
from test_groups_moves import own_keys

SAVE = ["--appendonly", "no", "--save", "3600 1"]
LOG = ["--appendonly", "yes"]
KEYS = [key_in(0, 2, f"k{n}:") for n in range(300)]


def files(cluster, i, pattern):
    return sorted(pathlib.Path(cluster.nodes[i].dir).glob(pattern))


def ssd(folder):
    return ["--ssd-dir", str(folder), "--ssd-max-size", "256mb", "--maxmemory", "4mb"]


def drain(clients):
    plan(clients[0], "DRAIN", "a")
    settle(clients, 180)


def crash_all(cluster, clients):
    for node in cluster.nodes:
        node.kill()
    for i in range(len(clients)):
        cluster.start(i, *PATIENT, loaded=False)
    until(lambda: all(node.has_loaded() for node in cluster.nodes), 60)
    serve(clients, cluster.names)


@pytest.mark.parametrize("source, target", [
    ("save", "save"), *(pytest.param(*pair, marks=pytest.mark.long) for pair in [("log", "save"), ("save", "log"), ("log", "ssd")])])
def test_moved_keys_and_the_map_outlast_a_crash_of_all_nodes(source, target, tmp_path):
    options = {"save": SAVE, "log": LOG, "ssd": SAVE + ssd(tmp_path)}
    value = "v" * (20000 if target == "ssd" else 1)
    with grouped("ab", own={0: options[source], 1: options[target]}) as (cluster, clients):
        a, b = clients
        a.mset(dict.fromkeys(KEYS, value))
        a.save()
        b.save()
        saves = b.info()["rdb_saves"]
        a.delete(*KEYS[:100])
        drain(clients)
        assert target == "ssd" or b.info()["rdb_saves"] <= saves + 1
        crash_all(cluster, clients)
        assert slots(a) == slots(b) == {"a": 0, "b": 16384}
        assert [b.get(key) for key in KEYS] == [None] * 100 + [value] * 200
        assert own_keys(cluster, 0) == 0 and not files(cluster, 0, "anneal-dropped-*")


@pytest.mark.long
@pytest.mark.parametrize("remedy", ["save", "force"])
def test_a_plan_that_moves_saved_keys_to_a_group_that_saves_nothing_is_refused(remedy):
    def is_refused():
        return "only in memory" in str(a.execute_command("ANNEAL", "DRAIN", "a", "PREVIEW"))

    with grouped("ab", own={0: SAVE, 1: NO_DISK}) as (cluster, clients):
        a, b = clients
        a.set(KEYS[0], "v")
        until(is_refused)
        with pytest.raises(redis.ResponseError, match="only in memory.*FORCE"):
            a.execute_command("ANNEAL", "DRAIN", "a")
        assert overview(a)["a"]["slots-to-give"] == 0
        if remedy == "save":
            b.config_set("save", "3600 1")
            until(lambda: not is_refused())
            drain(clients)
            crash_all(cluster, clients)
        else:
            plan(a, "DRAIN", "a", "FORCE")
            settle(clients, 180)
        assert slots(b) == {"a": 0, "b": 16384} and b.get(KEYS[0]) == "v"


@pytest.mark.long
def test_groups_find_each_other_without_join():
    with grouped("ab", *SAVE) as (cluster, clients):
        until(lambda: all(files(cluster, i, "anneal-mesh") for i in range(2)))
        cluster.options += ["--join", ""]
        crash_all(cluster, clients)
        assert clients[1].set(KEYS[0], "v") and clients[0].get(KEYS[0]) == "v"


@pytest.mark.long
def test_an_old_checkpoint_is_swept_into_a_file_and_undoes_no_delete(tmp_path):
    folder, value = tmp_path / "ssd", "v" * 20000
    with grouped("ab", *SAVE, own={0: ssd(folder)}) as (cluster, clients):
        a, b = clients
        for key in KEYS:
            a.set(key, value)
        until(lambda: a.info()["ssd_keys"] > 0)
        cluster.nodes[0].stop()
        copies = {place: shutil.copytree(place, tmp_path / f"copy{n}") for n, place in enumerate([folder, cluster.nodes[0].dir])}
        cluster.start(0, *PATIENT)
        serve(clients, cluster.names)
        drain(clients)
        assert b.delete(*KEYS) == len(KEYS)
        cluster.nodes[0].kill()
        for place, copy in copies.items():
            shutil.rmtree(place)
            shutil.copytree(copy, place)
        cluster.start(0, *PATIENT)
        until(lambda: f"{len(KEYS)} keys of other groups are swept, of which 0 were" in cluster.nodes[0].output(), 60)
        assert own_keys(cluster, 0) == 0 and a.exists(*KEYS) == 0
        saved, = files(cluster, 0, "anneal-dropped-orphans.*.rdb")
        report = subprocess.run(["redis-check-rdb", saved], capture_output=True, text=True, check=True).stdout
        assert f"{len(KEYS)} keys read" in report
