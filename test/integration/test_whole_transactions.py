"""Commands on keys without a hash tag are whole or absent on a peer and in the object store, as on a replica of Redis."""
import concurrent.futures
import re
import shutil

import pytest
from connection import Connection
from groups import client
from servers import Cluster, agree, until
from test_crash_atomicity import JOBS, moving_jobs
from test_scripts import kills

long = pytest.mark.long
ENDLESS = b"while true do end"


@pytest.fixture(scope="module")
def pair():
    with Cluster(2, "--threads", "4", "--busy-reply-threshold", "20") as cluster:
        yield cluster, client(cluster, 0), client(cluster, 1)


def while_keeping_up(a, b, attempt):
    """Returns the result of an attempt during which `b` has not had to catch up."""
    def catch_ups():
        agree([a, b])
        return b.info("everything")["gossip_answers_received"]

    for _ in range(10):
        a.flushall()
        before, result = catch_ups(), attempt()
        if catch_ups() == before:
            return result
    return pytest.fail("the peer has pulled in each attempt")


def jobs_of(c):
    names = c.pipeline().keys().execute()[0]
    return sorted(int(re.match(r"\d+", name)[0]) for name in names)


def test_a_peer_has_each_moving_job_once(pair):
    cluster, a, b = pair

    def attempt():
        with moving_jobs(cluster) as steps:
            until(lambda: JOBS - 1 in jobs_of(b) and len(jobs_of(b)) == JOBS and min(steps))
            return {tuple(jobs_of(b)) for _ in range(100)}

    assert while_keeping_up(a, b, attempt) == {tuple(range(JOBS))}


def test_a_transaction_that_deletes_a_tagged_collection_is_whole(pair):
    _, a, b = pair

    def counts_seen(n):
        old, new = f"old:{n}", f"new:{n}"
        a.pipeline().hset(old, "f", 1).execute_command("TAG", old, "t").execute()
        until(lambda: b.exists(old))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(a.pipeline().delete(old).set(new, bytes(200_000)).execute)
            return {sum(seen) for seen in iter(lambda: b.pipeline().exists(old).exists(new).execute(), [0, 1])}

    assert while_keeping_up(a, b, lambda: set().union(*map(counts_seen, range(10)))) <= {1}


@pytest.mark.parametrize("node", [0, 1], ids=["writer", "peer"])
def test_a_slow_script_on_one_key_holds_back_the_whole_command(pair, node):
    cluster, a, b = pair

    def attempt():
        slow, probe = Connection(cluster.ports[node]), Connection(cluster.ports[node])
        slow.send([[b"MSET", b"held", b"1", b"free", b"1"]] * (node == 0) + [[b"EVAL_RO", ENDLESS, b"1", b"held"]])
        until(lambda: (probe.ask(b"GET", b"held") or b"").startswith(b"BUSY"))
        if node == 1:
            a.mset({"held": 1, "free": 1})
        a.set("unrelated", 1)
        until(lambda: b.get("unrelated"))
        seen = b.mget("held", "free") if node == 0 else [None, b.get("free")]
        until(lambda: kills([a, b][node]))
        until(lambda: b"Script killed" in slow.reply())
        until(lambda: b.mget("held", "free") == ["1", "1"])
        return seen

    held, free = while_keeping_up(a, b, attempt)
    assert held == free


@long
def test_an_endless_script_holds_back_other_keys_only_for_a_while(pair):
    cluster, a, b = pair
    slow, probe = Connection(cluster.ports[1]), Connection(cluster.ports[1])
    slow.send([[b"EVAL_RO", ENDLESS, b"1", b"held"]])
    until(lambda: (probe.ask(b"GET", b"held") or b"").startswith(b"BUSY"))
    a.mset({"held": 2, "free": 2})
    until(lambda: b.get("free") == "2", 60)
    until(lambda: kills(b))
    slow.reply()
    agree([a, b])


@long
@pytest.mark.parametrize("nodes", [1, 2])
def test_the_store_has_each_moving_job_once_after_any_segment(tmp_path, nodes):
    store, copy = tmp_path / "store", tmp_path / "copy"
    with Cluster(nodes, "--threads", "4", "--object-store", f"file://{store}") as cluster:
        def segments():
            return client(cluster, 0).info("everything")["object_store_segments"]

        with moving_jobs(cluster):
            first = segments()
            until(lambda: segments() > first + 6, 120)
        for node in cluster.nodes:
            node.kill()
    longest = max(store.glob("**/segment/*"), key=lambda stream: len(list(stream.iterdir())))
    for segment in sorted(longest.iterdir(), reverse=True)[:4]:
        segment.unlink()
        shutil.rmtree(copy, ignore_errors=True)
        with Cluster(1, "--object-store", f"file://{shutil.copytree(store, copy)}") as restored:
            assert jobs_of(client(restored, 0)) == list(range(JOBS))
