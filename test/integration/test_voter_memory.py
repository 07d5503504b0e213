"""A full voter with many decided keys stays within the bound of the process."""

import os
import pathlib
import re
import shutil
import signal

import pytest
from servers import freeze, until
from test_decided_stored import in_store
from voters import leader_of, settled, status, voting

pytestmark = pytest.mark.skipif(bool(os.environ.get("SAN")), reason="sanitizers have their own allocators")

LIMIT_MB = 96
BOUND_MB = 1.25 * LIMIT_MB + 40
SHARE = 1 / 4  # of maxmemory, for decided keys: the most for which the bound is promised
VALUE_BYTES = 10_000
AT_ONCE = 50
FITTING = (LIMIT_MB << 20) // VALUE_BYTES
OPTIONS = "--maxmemory", f"{LIMIT_MB}mb", "--maxmemory-policy", "allkeys-lru", "--threads", "1"


def write(c, prefix, count):
    for first in range(0, count, AT_ONCE):
        c.mset({f"{prefix}{first + n}": os.urandom(VALUE_BYTES) for n in range(AT_ONCE)})


def fill(c, share):
    """Returns the number of decided keys, which take nearly this share of maxmemory."""
    count = int(0.95 * share * FITTING) // AT_ONCE * AT_ONCE
    write(c, "page", FITTING)
    write(c, "q:", count)
    return count


def check(cluster, when):
    texts = [pathlib.Path(f"/proc/{node.pid()}/status").read_text() for node in cluster.nodes]
    peaks = [int(re.search(r"VmHWM:\s*(\d+)", text)[1]) >> 10 for text in texts]
    assert max(peaks) <= BOUND_MB, when


@pytest.mark.long
@pytest.mark.parametrize("share", [SHARE, 0.4], ids=["promised", "beyond"])
def test_full_voters_keep_the_bound_in_snapshots_catch_up_and_restarts(share):
    with voting(3, 3, *OPTIONS) as (cluster, clients):
        leader = leader_of(clients)
        c, follower = clients[leader], (leader + 1) % 3
        count = fill(c, share)
        write(c, "q:", count)
        check(cluster, "snapshots")
        freeze(cluster.nodes[follower].pid())
        write(c, "q:", count)
        os.kill(cluster.nodes[follower].pid(), signal.SIGCONT)
        write(c, "q:", count)
        settled(clients, 3)
        check(cluster, "catch-up")
        cluster.nodes[leader].kill()
        cluster.start(leader)
        settled(clients, 3)
        assert len(c.keys("q:*")) == count
        check(cluster, "restart")


@pytest.mark.long
def test_a_full_voter_keeps_the_bound_while_it_stores_and_restores(tmp_path):
    with voting(1, 1, *OPTIONS, *in_store(tmp_path)) as (cluster, (c,)):
        count = fill(c, SHARE)
        for _ in range(4):
            write(c, "q:", count)
        check(cluster, "storing")
        cluster.nodes[0].stop()
        shutil.rmtree(cluster.nodes[0].dir)
        cluster.start(0)
        settled([c], 1)
        assert len(c.keys("q:*")) == count
        write(c, "q:", count)
        check(cluster, "restore")


def test_the_snapshot_of_deleted_keys_is_freed():
    with voting(1, 1) as (cluster, (c,)):
        write(c, "q:", 4000)
        until(lambda: status(c)["decided_memory"] > 4000 * VALUE_BYTES)
        c.delete(*c.keys("q:*"))
        until(lambda: c.info("memory")["mem_queues_raft"] < 20 << 20)
        until(lambda: pathlib.Path(cluster.nodes[0].dir, "anneal-votes").stat().st_size < 20 << 20)


@pytest.mark.long
@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_decided_keys_may_fill_maxmemory(policy):
    with voting(1, 1, *OPTIONS, "--maxmemory-policy", policy) as (_, (c,)):
        write(c, "q:", 8000)
        assert len(c.keys("q:*")) == 8000
