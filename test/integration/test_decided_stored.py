"""Decided keys in the object store, in files for Redis, and from a Redis that is imported."""

import json
import os
import pathlib
import shutil
import subprocess
import time

import pytest
import redis
from servers import until
from test_export import INSPECT, exported, inspected, loaded, state_in
from voters import client, leader_of, settled, status, voting, wipe


def in_store(path):
    return ["--object-store", f"file://{path}", "--segment-interval-ms", "20"]


def fill(cluster):
    for c in client(cluster, 0), client(cluster, 0, db=2):
        c.set("lock:a", "holder", ex=100_000)
        c.rpush("q:list", "a", "b")
        c.hset("q:hash", "f", "v")
        c.zadd("q:later", {"job": 1.5})
        c.xadd("q:stream", {"n": 1})
        c.xgroup_create("q:stream", "g", 0)
        c.xreadgroup("g", "worker", {"q:stream": ">"})
        c.sadd("plain", "member")


def dumped(store, *options):
    done = subprocess.run([INSPECT, f"file://{store}", "dump", *options], capture_output=True, timeout=60)
    return {line["key"]: line["value"] for line in map(json.loads, done.stdout.splitlines()) if "key" in line and "value" in line}


def stored(c, store, value, *options):
    """Returns when the store has all decided writes, and the merged ones of the client's process."""
    c.set("q:mark", value)
    c.set("mark", value)
    until(lambda: [dumped(store, *options).get(key) for key in ("q:mark", "mark")] == [value] * 2)


def rows(store):
    return sorted(path.parent for path in pathlib.Path(store).glob("decided/*/0000000000"))


def start_anew(cluster, *options):
    for i in range(len(cluster.nodes)):
        if cluster.nodes[i].process.poll() is None:
            cluster.nodes[i].kill()
        shutil.rmtree(cluster.nodes[i].dir)
    for i in range(len(cluster.nodes)):
        cluster.start(i, *options, loaded=False)
    until(lambda: all(node.has_loaded() for node in cluster.nodes))


@pytest.mark.long
def test_decided_keys_outlive_all_machines_twice(tmp_path):
    store, key = tmp_path / "store", tmp_path / "key"
    key.write_text("ab" * 32)
    with voting(3, 3, *in_store(store), "--object-store-key-file", str(key)) as (cluster, nodes):
        nodes[0].sadd("plain", "member")  # a killed node's last merged writes reach the store only 10 to 20 s later
        stored(nodes[0], store, "plain", "--key-file", str(key))
        fill(cluster)
        leader = leader_of(nodes)
        cluster.nodes[leader].kill()
        cluster.start(leader)
        for mark in "first", "second":
            stored(nodes[0], store, mark, "--key-file", str(key))
            before = state_in(cluster.ports[0])
            start_anew(cluster)
            until(lambda: nodes[0].get("mark") == mark)  # noqa: B023
            assert state_in(cluster.ports[0]) == before
        assert not any(b"holder" in path.read_bytes() for path in rows(store)[-1].iterdir())


def test_a_node_that_stops_stores_its_last_writes(tmp_path):
    with voting(1, 1, *in_store(tmp_path), "--segment-interval-ms", "3600000") as (cluster, (c,)):
        c.set("q:a", 1)
        until(lambda: rows(tmp_path))
        c.set("q:a", 2)
        assert cluster.nodes[0].stop() == 0
        start_anew(cluster)
        assert c.get("q:a") == "2"


def test_recovery_on_an_empty_node_reads_the_store(tmp_path):
    with voting(2, 1, *in_store(tmp_path)) as (cluster, nodes):
        stored(nodes[1], tmp_path, "kept")
        wipe(cluster, 0)
        cluster.start(0)
        until(lambda: all(status(c)["decided_leader"] == "none" for c in nodes))
        assert nodes[0].execute_command("ANNEAL", "VOTER", "RECOVER", "FORCE") == "OK"
        assert nodes[1].get("q:mark") == "kept"


@pytest.mark.long
def test_old_rows_are_deleted_and_a_damaged_one_is_passed_over_if_loss_is_allowed(tmp_path):
    with voting(1, 1, *in_store(tmp_path), "--auto-aof-rewrite-min-size", "1mb") as (cluster, (c,)):
        c.set("q:first", 1)
        seen = set()
        until(lambda: c.incr("q:n") and (seen.update(rows(tmp_path)) or len(seen) > 4))
        stored(c, tmp_path, "last")
        until(lambda: len(rows(tmp_path)) == 2)
        cluster.nodes[0].kill()
        (rows(tmp_path)[-1] / "0000000000").write_bytes(b"damaged")
        report = subprocess.run([INSPECT, f"file://{tmp_path}", "verify"], capture_output=True, text=True, timeout=60)
        assert report.returncode == 1 and rows(tmp_path)[-1].name in report.stdout
        start_anew(cluster)
        until(lambda: status(c)["decided_store_lacks_object"])
        until(lambda: c.info("health")["health_stalled_restore"])
        c.config_set("restore-allow-loss", "yes")
        assert c.get("q:first") == "1"
        assert "is damaged or missing" in cluster.nodes[0].output()


@pytest.mark.long
def test_restore_to_a_time_on_a_node_that_is_no_voter(tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    with voting(1, 1, *in_store(old)) as (_, (c,)):
        stored(c, old, "good")
        seconds, us = c.time()
        time.sleep(0.05)
        stored(c, old, "bad")
    moment = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + f".{us // 1000:03}Z"
    with voting(2, 1) as (cluster, nodes):
        for i in 0, 1:
            wipe(cluster, i)
        cluster.start(1, *in_store(new), "--restore-from", f"file://{old}", "--restore-to", moment)
        cluster.start(0, *in_store(new))
        assert nodes[1].get("q:mark") == "good"


def test_writes_go_on_while_the_store_refuses_them(tmp_path):
    with voting(1, 1, *in_store(tmp_path)) as (_, (c,)):
        stored(c, tmp_path, "before")
        row = rows(tmp_path)[-1]
        row.rename(tmp_path / ".away")
        row.touch()
        assert c.incr("q:n") == 1
        until(lambda: status(c)["decided_store_failures"] and status(c)["decided_store_behind_ms"])
        assert c.incr("q:n") == 2
        row.unlink()
        row.mkdir(exist_ok=True)
        for path in (tmp_path / ".away").iterdir():
            path.rename(row / path.name)
        until(lambda: dumped(tmp_path).get("q:n") == "2" and not status(c)["decided_store_behind_ms"])


@pytest.mark.long
def test_files_for_redis_have_both_kinds(tmp_path):
    with voting(2, 1, *in_store(tmp_path), "--appendonly", "yes", "--appendfsync", "always") as (cluster, nodes):
        fill(cluster)
        stored(nodes[0], tmp_path, "all")
        until(lambda: nodes[1].get("mark") == "all" and nodes[1].exists("plain"))
        expected = state_in(cluster.ports[0])
        for data in exported(cluster.ports[1]), inspected(f"file://{tmp_path}"), inspected(cluster.nodes[0].dir):
            with loaded(data) as server:
                assert state_in(server.port) == expected


@pytest.mark.parametrize("way", ["file", "live"])
def test_imported_keys_become_decided(way):
    with voting(1, 1) as (cluster, (c,)):
        fill(cluster)
        data, expected = exported(cluster.ports[0]), state_in(cluster.ports[0])
        wipe(cluster, 0)
        if way == "file":
            os.mkdir(cluster.nodes[0].dir)
            pathlib.Path(cluster.nodes[0].dir, "dump.rdb").write_bytes(data)
        cluster.start(0)
        settled([c], 1)
        if way == "live":
            with loaded(data, None, "--repl-diskless-sync-delay", "0") as source:
                c.execute_command("ANNEAL", "IMPORT", f"redis://127.0.0.1:{source.port}")
                until(lambda: c.info("replication")["import_keys"] == 12)
                redis.Redis(port=source.port).pipeline().rpush("q:list", "c").set("q:done", 1).execute()
                until(lambda: c.get("q:done"))
                expected = state_in(source.port)
        assert state_in(cluster.ports[0]) == expected
        until(lambda: status(c)["decided_keys"] == (12 if way == "live" else 11))


@pytest.mark.parametrize("place", ["disk", "store"])
def test_the_first_format_is_read(place, tmp_path):
    """kept/_decided has a voter's directory and a store. Never write them anew."""
    copy = shutil.copytree(pathlib.Path(__file__).parent / "kept" / "_decided" / place, tmp_path / place)
    with voting(1, 1, "--shards", "4", *(in_store(copy) if place == "store" else ["--dir", str(copy)])) as (cluster, (c,)):
        assert sorted(c.keys()) == ["q:hash", "q:list", "q:mark"]
        assert (c.lrange("q:list", 0, -1), c.hgetall("q:hash"), client(cluster, 0, db=2).incr("n")) == (["b"], {"f": "v"}, 6)
