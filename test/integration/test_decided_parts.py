"""Decided keys that take several objects in the store, and several pages in an export."""

import os
import shutil

import pytest
import redis
from servers import until
from test_decided_stored import dumped, in_store, rows, start_anew, stored
from test_export import exported, loaded, state_in
from voters import retried, settled, voting

pytestmark = pytest.mark.long


def fill(c):
    values = {f"q:{n}": os.urandom(50_000).hex() for n in range(100)}
    for key, value in values.items():
        c.set(key, value)
    return values


def begin_generation(cluster, store):
    cluster.nodes[0].stop()
    before = rows(store)[-1]
    cluster.start(0)
    until(lambda: rows(store)[-1] != before)
    return rows(store)[-1]


def test_a_generation_in_parts_is_restored_whole_or_passed_over(tmp_path):
    store, damaged = tmp_path / "store", tmp_path / "damaged"
    with voting(1, 1, *in_store(store)) as (cluster, (c,)):
        values = fill(c)
        stored(c, store, "old")
        newest = begin_generation(cluster, store)
        assert max(path.stat().st_size for path in newest.iterdir()) < 7 << 20
        stored(c, store, "new")
        cluster.nodes[0].stop()
        shutil.copytree(store, damaged)
        (damaged / newest.relative_to(store) / "0000000002").unlink()
        copying = ["--restore-from", f"file://{damaged}", "--restore-allow-loss", "yes", *in_store(tmp_path / "copy")]
        for source, mark, options in (store, "new", []), (damaged, "old", copying):
            expected = {**values, "q:mark": mark}
            assert expected.items() <= dumped(source).items()
            start_anew(cluster, *options)
            settled([c], 1)
            assert c.mget(expected) == list(expected.values())


def test_the_store_gets_all_acknowledged_writes_while_snapshots_fail(tmp_path):
    with voting(1, 1, *in_store(tmp_path)) as (cluster, (c,)):
        stored(c, tmp_path, "first")
        obstacle = os.path.join(cluster.nodes[0].dir, "anneal-votes.new")
        os.mkdir(obstacle)
        values, before = {}, rows(tmp_path)[-1]
        with pytest.raises(redis.ResponseError, match="MISCONF"):
            for n in range(2000):
                value = os.urandom(50_000).hex()
                c.set(f"q:{n % 100}", value)
                values[f"q:{n % 100}"] = value
        c.config_set("auto-aof-rewrite-min-size", "1mb")
        until(lambda: values.items() <= dumped(tmp_path).items())
        os.rmdir(obstacle)
        retried(stored, c, tmp_path, "last", errors=["MISCONF"])
        until(lambda: rows(tmp_path)[-1] != before)
        assert {**values, "q:mark": "last"}.items() <= dumped(tmp_path).items()


def test_an_export_has_all_pages():
    with voting(2, 1) as (cluster, clients):
        fill(clients[0])
        for port in cluster.ports:
            with loaded(exported(port)) as server:
                assert state_in(server.port) == state_in(port)
