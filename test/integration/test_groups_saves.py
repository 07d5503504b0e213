"""Nodes with only `save` keep a temporary write-ahead log while keys move between groups."""
import pathlib

import pytest
from groups import grouped, key_in, overview, plan, settle
from servers import until
from test_groups_crashes import KEYS, SAVE, crash_all, drain, files
from test_groups_moves import own_keys

pytestmark = pytest.mark.long
VALUE = "v" * 1000


def fill(clients):
    clients[0].mset(dict.fromkeys(KEYS, VALUE))
    for c in clients:
        c.save()


def rename_all(c, group):
    pairs = [(key, key_in(group, 2, f"new:{key}:")) for key in KEYS]
    for pair in pairs:
        c.rename(*pair)
    return pairs


def logs(cluster, i):
    return files(cluster, i, "anneal-log.0*")


def test_a_renamed_key_has_one_name_after_a_crash_in_a_migration():
    with grouped("ab", *SAVE) as (cluster, clients):
        a, b = clients
        fill(clients)
        pairs = rename_all(a, 0)
        plan(a, "DRAIN", "a", "LIMIT", 1)
        until(lambda: own_keys(cluster, 0) < len(KEYS), 60)
        crash_all(cluster, clients)
        drain(clients)
        assert [b.exists(*pair) for pair in pairs] == [1] * len(KEYS)


@pytest.mark.parametrize("saver", [0, 1])
def test_a_key_that_is_renamed_across_groups_has_one_name_if_only_one_group_has_saved(saver):
    with grouped("ab", *SAVE) as (cluster, clients):
        fill(clients)
        pairs = rename_all(clients[0], 1)
        clients[saver].save()
        crash_all(cluster, clients)
        assert [clients[0].exists(*pair) for pair in pairs] == [1] * len(KEYS)


def test_the_first_rename_across_groups_waits_for_the_logs():
    with grouped("ab", *SAVE) as (cluster, clients):
        old, new = key_in(0, 2), key_in(1, 2)
        clients[0].set(old, "v")
        until(lambda: all([c.save() and not logs(cluster, i) for i, c in enumerate(clients)]), 60)
        assert clients[0].rename(old, new) and logs(cluster, 0) and logs(cluster, 1)


def test_the_copies_of_a_cancelled_migration_stay_deleted():
    """The target saves the copies of an attempt, which fails for lack of room."""
    with grouped("ab", *SAVE, own={1: ["--maxmemory", "2mb", "--maxmemory-policy", "noeviction"]}, shards=2) as (cluster, clients):
        a, b = clients
        a.mset(dict.fromkeys(KEYS, VALUE * 30))
        a.save()
        plan(a, "DRAIN", "a", "FORCE")
        until(lambda: "no room" in str(overview(a)["a"]["waits-for"]), 60)
        until(lambda: b.save() and files(cluster, 1, "anneal-checkpoint.0*")[-1].stat().st_size > 30 * len(VALUE))
        plan(a, "REBALANCE", "CANCEL")
        settle(clients)
        crash_all(cluster, clients)
        assert b.info()["used_memory"] < 1 << 20 and not files(cluster, 1, "anneal-dropped-*")
        assert a.exists(*KEYS) == len(KEYS)


def test_a_failing_log_refuses_no_write_and_a_checkpoint_ends_the_log():
    with grouped("ab", *SAVE, "--stop-writes-on-bgsave-error", "no") as (cluster, clients):
        a, b = clients
        fill(clients)
        obstacle = pathlib.Path(cluster.nodes[1].dir) / "anneal-log.tmp"
        obstacle.mkdir()
        plan(a, "DRAIN", "a")
        until(lambda: "cannot write to its disk" in str(overview(a)["a"]["waits-for"]), 60)
        assert b.set(key_in(1, 2), "v") and own_keys(cluster, 0) == len(KEYS)
        obstacle.rmdir()
        settle(clients)
        assert logs(cluster, 1) and not b.info()["aof_enabled"]
        until(lambda: b.save() and not logs(cluster, 1))
        crash_all(cluster, clients)
        assert b.dbsize() == len(KEYS) + 1
