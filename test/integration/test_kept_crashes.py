"""Today's program finishes the work in which a release crashed. kept/write_ce438d6e.py says how the data were written."""
import shutil
import time

import pytest
import redis
from kept_clusters import KEPT, KeptCluster
from servers import until
from stores import client_of, connect
from test_kept_clusters import opened
from test_kept_level_3 import IN_GRACE_PERIOD, LOADED

pytestmark = pytest.mark.long
each_release = pytest.mark.parametrize("commit", ["ce438d6e", "b61b7eda"])
ACCOUNTS = [f"account:{n}" for n in range(8)]
MEMBERS = {b"%d" % n for n in range(8200)}  # just enough for a copy in slices
MARKER = b"together"  # persist/disk/journal.h


@pytest.mark.parametrize("is_cut, value", [(False, b"new"), (True, b"old")])
def test_a_transaction_between_markers_is_whole_or_absent(is_cut, value, tmp_path):
    folder = shutil.copytree(KEPT / "ce438d6e/transaction/n0", tmp_path / "n0")
    log = max(folder.glob("anneal-log.*"))
    before, group, _ = log.read_bytes().rsplit(MARKER, 2)
    if is_cut:
        log.write_bytes(before + MARKER + group[:len(group) // 2])
    with KeptCluster("transaction", copied=[folder]) as cluster:
        assert connect(cluster, 0).mget(ACCOUNTS) == [value] * len(ACCOUNTS)


@each_release
def test_an_interrupted_rename_is_redone_from_its_intent(commit):
    with opened(commit, "cut-rename", "disk") as (_, (client,)):
        assert (client.smembers("target"), client.keys()) == (MEMBERS, [b"target"])


@each_release
def test_a_peer_still_waits_for_an_interrupted_load(commit):
    def refusal():
        with pytest.raises(redis.BusyLoadingError) as error:
            client_of(cluster.ports[1]).delete(LOADED[0])
        return str(error.value)

    kept = KEPT / commit / "awaited-load"
    loader = (kept / "n0/node-id").read_text().split()[0]
    clocks = {1: IN_GRACE_PERIOD[commit] - time.time()}
    with KeptCluster("awaited-load", "--join", "", "--shutdown-timeout", "0", copied=[kept / "n1"], clocks=clocks) as cluster:
        until(lambda: loader in refusal())


@each_release
def test_a_peer_gets_all_keys_of_a_resumed_load(commit):
    with opened(commit, "awaited-load", "disk", "--join-patience-ms", "60000", at=IN_GRACE_PERIOD[commit]) as (_, (_, peer)):
        assert peer.mget(LOADED) == [b"1"] * len(LOADED)
