"""Without maxmemory, a voter's process grows to at most 2.5 times its decided keys.

DECIDED_MB sets their size, and adds the slow shapes with short elements. pytest -s prints the figures."""

import os
import pathlib
import re
import signal

import pytest
from servers import freeze, until
from test_decided_stored import in_store, start_anew
from voters import leader_of, settled, status, voting

pytestmark = [pytest.mark.long, pytest.mark.skipif(bool(os.environ.get("SAN")), reason="sanitizers have their own allocators")]

KEYS_MB = int(os.environ.get("DECIDED_MB", "48"))
CONSTANT_MB = 64
SET = "for i = ARGV[1], ARGV[1] + 1999 do redis.call('SET', 'q:' .. i, ARGV[2]) end"


def small_keys(c, turn, turns):
    c.eval(SET, 1, "q:0", 2000 * (turn % turns), os.urandom(16))


def list_of(item_bytes, at_once):
    def write(c, turn, turns):
        c.pipeline().lpush("q:jobs", *[os.urandom(item_bytes) for _ in range(at_once)]).ltrim("q:jobs", 0, at_once * turns - 1).execute()

    return write


SHAPES = {"long_items": list_of(10_000, 50), "small_keys": small_keys, "short_items": list_of(16, 2000)}


def peak_mb(node):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{node.pid()}/status").read_text())[1]) >> 10


def content(c):
    return c.dbsize(), c.llen("q:jobs"), c.eval("return redis.sha1hex(redis.call('LINDEX', KEYS[1], 7) or '')", 1, "q:jobs")


@pytest.mark.parametrize("shape", SHAPES if "DECIDED_MB" in os.environ else ["long_items"])
def test_the_peak_of_voters_through_all_that_needs_a_snapshot(shape, tmp_path):
    with voting(3, 3, "--threads", "1", "--decided-election-ms", "2000", *in_store(tmp_path)) as (cluster, clients):
        write, turns, peaks = SHAPES[shape], 0, {}
        c = clients[leader_of(clients)]
        while status(c)["decided_memory"] < KEYS_MB << 20:
            write(c, turns, turns + 1)
            turns += 1

        def churn(count):
            leader = clients[leader_of(clients)] if count < turns else c
            for turn in range(count):
                write(leader, turn, turns)

        def measure(when):
            settled(clients, 3)
            peaks[when] = [peak_mb(node) for node in cluster.nodes]
            print(shape, when, peaks[when], "MB for", status(c)["decided_memory"] >> 20, flush=True)

        churn(turns)
        measure("churn")
        follower = cluster.nodes[(clients.index(c) + 1) % 3]
        freeze(follower.pid())
        churn(2 * turns)
        os.kill(follower.pid(), signal.SIGCONT)
        churn(turns // 2)
        measure("catch-up")
        old = leader_of(clients)
        freeze(cluster.nodes[old].pid())
        leader_of([other for i, other in enumerate(clients) if i != old])
        os.kill(cluster.nodes[old].pid(), signal.SIGCONT)
        until(lambda: status(clients[old])["decided_role"] != "leader")
        churn(turns // 4)
        measure("step-down")
        before, keys_mb = content(c), status(c)["decided_memory"] >> 20
        generations = set(tmp_path.glob("decided/*"))
        for node in cluster.nodes:
            node.kill()
        for i in range(3):
            cluster.start(i, loaded=False)
        until(lambda: {first.parent for first in tmp_path.glob("decided/*/0000000000")} - generations)
        measure("restart")
        start_anew(cluster)
        settled(clients, 3)
        assert content(c) == before
        churn(turns // 4)
        measure("restore")
        assert max(map(max, peaks.values())) <= 2.5 * keys_mb + CONSTANT_MB, peaks
