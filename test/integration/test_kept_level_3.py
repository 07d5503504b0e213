"""Today's program opens the formats that came with level 3. kept/write_64a174d5.py says how they were written."""
import calendar
import shutil

import groups
import kept_values as values
import pytest
import redis
import voters
from kept_clusters import KEPT
from servers import until
from test_backup import INSPECT, call, revocations, tool
from test_kept_clusters import AT_LEVEL_3, check, from_each_place, opened

pytestmark = pytest.mark.parametrize("commit", AT_LEVEL_3)
IN_GRACE_PERIOD = {"64a174d5": calendar.timegm((2027, 1, 2, 0, 0, 0)), "ce438d6e": calendar.timegm((2027, 1, 3, 17, 0, 0)),
                   "b61b7eda": calendar.timegm((2027, 1, 5, 21, 0, 0))}
TAG = "{%s}" % groups.key_in(0, 2)
PAGE = b"page" * 1200
LARGE = {f"q:{n}": b"%d" % n * 1_000_000 for n in range(5)}
LOADED = [f"k{n}" for n in range(300)]


@pytest.mark.parametrize("name", ["saved", "warm"])
def test_a_node_without_a_log_has_what_it_saved_at_its_stop(commit, name):
    with opened(commit, name, "disk") as (cluster, _):
        check(commit, cluster)


def test_a_backup_with_several_passes_is_restored(commit):
    with opened(commit, "alone", "nothing") as (cluster, (client,)):
        assert "restored 19 keys, 2 revocations" in tool("restore", KEPT / commit / "backup", cluster.ports[0])  # one key has expired
        values.check_values(cluster, 0)
        values.check_tags(client)


def test_receipts_bring_the_writes_of_a_forgotten_member_to_the_new_group(commit):
    with opened(commit, "receipts", "disk", at=IN_GRACE_PERIOD[commit]) as (cluster, (_, _, b)):
        groups.serve([groups.client(cluster, i) for i in range(3)], "aab")
        until(lambda: b.mget(TAG + "same", TAG + "deleted", TAG + "count") == [b"old", None, b"123"])
        until(lambda: b.smembers(TAG + "set") == {b"stays"})


@pytest.mark.parametrize("place", ["n0", "n1", "store"])
def test_each_region_has_fetched_values_resets_and_the_revocations_of_a_user(commit, place):
    with opened(commit, "regions", place, "--join", "") as (cluster, clients):
        i = int(place == "n1")
        assert clients[i].mget("page", "reset", "unrevoked") == [PAGE + b"more", b"6", b"again"]
        until(lambda: "app" in clients[i].acl_users())
        assert revocations(groups.client(cluster, i)) == {("revoked", "app")}
        clients[i].execute_command("AUTH", "app", "any")
        with pytest.raises(redis.exceptions.NoPermissionError):
            clients[i].execute_command("SELECT", 1)


@from_each_place
def test_restored_voters_have_their_large_values(commit, place):
    with opened(commit, "restored-voters", place, "--decided-keys", "q:") as (_, clients):
        until(lambda: voters.status(clients[3])["decided_available"])
        assert clients[3].mget(*LARGE, "q:event", "q:last") == [*LARGE.values(), b"1", b"1"]


def test_a_node_knows_the_decided_keys_without_a_voter(commit):
    with opened(commit, "restored-voters", "n3", "--join", "", "--decided-timeout-ms", "1000") as (_, (*_, client)):
        assert client.get("merged") is None
        with pytest.raises(redis.ResponseError, match="TRYAGAIN"):
            client.get("q:last")


def test_a_node_knows_the_members_of_other_groups_without_join(commit):
    with opened(commit, "groups", "n0", "--join", "") as (cluster, _):
        until(lambda: groups.overview(groups.client(cluster, 0)).get("b", {}).get("nodes") == 1)


def test_a_load_that_was_cut_off_is_finished(commit):
    with opened(commit, "cut-load", "disk") as (_, (client,)):
        assert client.mget(LOADED) == [b"1"] * len(LOADED)


@pytest.mark.parametrize("place", ["{}/backup", "{}/regions/n1", "file://{}/regions/store", "file://{}/restored-voters/store"])
def test_the_inspector_finds_no_damage(commit, place, tmp_path):
    code, said = call(INSPECT, place.format(shutil.copytree(KEPT / commit, tmp_path / "kept")), "verify")
    assert code == 0, said
