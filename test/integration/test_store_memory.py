"""The bound of memory while a node loads, and beside a store that is away; and the store beside an SSD that hangs."""
import contextlib
import os
import random
import re
import subprocess
import time

import pytest

from made_up_aws import Aws
from servers import CLOCK, NO_DISK, Cluster, agree, connected, keys_in_memory
from stores import checkpointed, connect, flushed, on_directory, store_info, until, wipe

pytestmark = pytest.mark.long

MB = 1 << 20
LIMIT = 16 * MB
PAGE = 20000
PAGES = 5 * LIMIT // PAGE
CACHE = ["--maxmemory", str(LIMIT), "--maxmemory-policy", "allkeys-lru"]
OPTIONS = ["--threads", "2", "--evicted-reads-ms", "60000", "--evicted-writes-ms", "60000", "--auto-aof-rewrite-percentage", "0"]
LOG = ["--appendonly", "yes", "--appendfsync", "no"]
COUNT = "for i = 1, 1000 do local k = ARGV[1] .. ':' .. i redis.call('INCR', k) redis.call('DEL', k) end"


def page(n):
    return random.Random(n).randbytes(PAGE)


def write_pages(client, numbers=range(PAGES)):
    for n in numbers:
        assert client.set(f"page:{n}", page(n))


def assert_has_pages(client, numbers=range(PAGES)):
    assert [n for n in numbers if client.get(f"page:{n}") != page(n)] == []


def assert_within_bound(client, limit=LIMIT):
    with open(f"/proc/{client.info('server')['process_id']}/status") as status:
        peak = int(re.findall(r"VmHWM:\s*(\d+)", status.read())[0]) << 10
    print(f"the peak is {peak / MB:.1f} MB")
    if not os.environ.get("SAN"):
        assert peak <= 1.25 * limit + 40 * MB


def restarted(cluster, i, *options):
    cluster.nodes[i].kill()
    cluster.start(i, *options)
    return connect(cluster, i)


def restored(cluster, i, *options):
    for node in cluster.nodes:
        if not node.killed:
            node.kill()
    wipe(cluster, i)
    cluster.start(i, *options)
    return connect(cluster, i)


@pytest.fixture
def aws(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with Aws() as server:
        yield server


def on_bucket(aws):
    return ["--object-store", "s3://b/p", "--object-store-endpoint", aws.url, "--object-store-access-key-id", "id",
            "--object-store-secret-access-key", "secret-key"]


@pytest.mark.parametrize("has_ssd", [False, True])
def test_a_full_node_restarts_from_its_disk_beside_a_newer_checkpoint(tmp_path, has_ssd):
    """The checkpoint has the values of all its ghosts."""
    disk = ["--ssd-dir", str(tmp_path / "ssd"), "--ssd-max-size", str(LIMIT)] * has_ssd + LOG
    with Cluster(2, *OPTIONS, *on_directory(tmp_path / "store"), own={0: CACHE + disk}) as cluster:
        small, large = connect(cluster, 0), connect(cluster, 1)
        connected([small, large])
        write_pages(small)
        agree([small, large])
        small.save()
        cluster.nodes[0].kill()
        large.mset({f"news:{n}": n for n in range(2000)})
        checkpointed(large)
        cluster.start(0)
        small = connect(cluster, 0)
        assert_within_bound(small)
        assert small.set("probe", 1) and small.wait(1, 60000) == 1  # evicted values miss until the peer is reached
        assert_has_pages(small)


def test_a_full_node_restarts_from_its_disk_beside_segments_that_it_has_applied(tmp_path):
    """A patched string makes it read the whole series, which has the values of its ghosts."""
    with Cluster(2, *OPTIONS, *on_directory(tmp_path / "store"), own={0: CACHE + LOG}) as cluster:
        small, large = connect(cluster, 0), connect(cluster, 1)
        connected([small, large])
        large.set("text", page(0))
        large.append("text", "more")
        write_pages(large, range(PAGES // 2))
        agree([small, large])
        small.save()
        cluster.nodes[0].kill()
        large.append("text", "news")
        flushed(large)
        cluster.start(0)
        small = connect(cluster, 0)
        assert_within_bound(small)
        assert small.set("probe", 1) and small.wait(1, 60000) == 1
        assert_has_pages(small, range(PAGES // 2))


@pytest.mark.hunt
@pytest.mark.xfail(reason="a segment is read whole; see test/hunt/known-failures.md")
def test_a_small_node_reads_the_backlog_of_a_large_one_within_the_bound(aws):
    """Transactions on common shards must be stored together, so all that pile up while the store is away make one segment."""
    cache = ["--maxmemory", "32mb", "--maxmemory-policy", "allkeys-lru"]
    with Cluster(2, *OPTIONS, *on_bucket(aws), "--enable-debug-command", "yes", own={0: cache}) as cluster:
        small, large = connect(cluster, 0), connect(cluster, 1)
        connected([small, large])
        write_pages(large, range(PAGES // 2))
        agree([small, large])
        flushed(large)
        large.execute_command("DEBUG", "GOSSIP", "PAUSE")
        with aws.lock:
            for turn in range(64):
                large.mset({f"new:{turn}:{n}": "x" * 4000 for n in range(160)})
        flushed(large)
        until("the small node has read the store", lambda: small.dbsize() == large.dbsize())
        assert_within_bound(small, 32 * MB)


@pytest.mark.parametrize("away", ["member", "store"])
def test_resets_keep_to_their_budget_beside_a_store(aws, away):
    with Cluster(2, *OPTIONS, *CACHE, *on_bucket(aws)) as cluster:
        clients = [connect(cluster, i) for i in range(2)]
        connected(clients)
        if away == "member":
            clients.pop()
            cluster.nodes[1].kill()
        with aws.lock if away == "store" else contextlib.nullcontext():
            for turn in range(100):
                clients[turn % len(clients)].eval(COUNT, 0, turn)
            until("resets are forgotten", lambda: all(c.info("everything")["bookkeeping_resets_bytes"] <= LIMIT // 8 for c in clients))
        flushed(*clients)
        assert restored(cluster, 0).dbsize() == 0


@pytest.mark.parametrize("other", [[], CACHE], ids=["before a large node", "all small"])
def test_a_cache_takes_writes_while_its_store_is_away_and_the_store_catches_up(aws, other):
    with Cluster(2, *OPTIONS, *on_bucket(aws), own={0: CACHE, 1: other}) as cluster:
        small, peer = clients = [connect(cluster, i) for i in range(2)]
        connected(clients)
        with aws.lock:  # no request is answered
            write_pages(small)
            assert small.wait(1, 60000) == 1
            assert store_info(small)["shards_behind"] > 0
            assert 0 < store_info(small)["buffer_bytes"] <= 6 * MB + LIMIT // 16
            until("the log says so", lambda: "will catch up" in cluster.nodes[0].output())
        flushed(small, peer)
        assert_within_bound(small)
        kept = [int(key.split(b":")[1]) for key in peer.keys()]
        assert len(kept) == PAGES or (other and kept)
        cluster.own[1] = []
        assert_has_pages(restored(cluster, 1), kept)


@pytest.mark.parametrize("source", ["segments", "checkpoint"])
def test_a_small_node_starts_from_a_large_store(tmp_path, source):
    with Cluster(2, *NO_DISK, *OPTIONS, *on_directory(tmp_path, 5000), own={0: CACHE}) as cluster:
        large = connect(cluster, 1)
        cluster.nodes[0].kill()
        write_pages(large)
        checkpointed(large) if source == "checkpoint" else flushed(large)
        cluster.start(0, "--join-patience-ms", "60000")
        small = connect(cluster, 0)
        assert_within_bound(small)
        assert_has_pages(small, range(0, PAGES, 10))


def test_a_store_that_fits_comes_back_whole_although_deletes_are_read_late(tmp_path):
    ids = {i: ["--node-id", f"{i + 1:016}"] for i in range(2)}
    with Cluster(2, *OPTIONS, *on_directory(tmp_path), own=ids) as cluster:
        writer, deleter = clients = [connect(cluster, i) for i in range(2)]
        connected(clients)
        write_pages(writer)
        assert writer.wait(1, 60000) == 1
        flushed(writer)
        deleter.delete(*(f"page:{n}" for n in range(PAGES) if n % 8))
        flushed(deleter)
        cluster.own[0] = CACHE
        small = restored(cluster, 0)
        assert keys_in_memory(small) == len(range(0, PAGES, 8))
        assert_within_bound(small)


def test_a_load_that_drops_a_string_keeps_its_later_patch_and_all_that_follows():
    with Cluster(1, *OPTIONS, *LOG, "--shards", "16") as cluster:
        client = connect(cluster, 0)
        write_pages(client)
        for n in range(100):
            client.set(f"session:{n}", 1)
            client.append(f"page:{n}", "more")
            client.delete(f"session:{n}")
        client = restarted(cluster, 0, *CACHE)
        assert_within_bound(client)
        assert not client.exists(*(f"session:{n}" for n in range(100)))
        ends = {(client.get(f"page:{n}") or b"")[-4:] for n in range(100)}
        assert ends - {b""} == {b"more"}


@pytest.mark.parametrize("is_slow", [False, True], ids=["a quick store", "a slow store"])
def test_a_hash_of_a_quarter_of_the_limit_is_stored_and_loaded_within_the_bound(tmp_path, faulty_ssd, is_slow):
    limit, fields = 4 * LIMIT, range(LIMIT // PAGE)
    with Cluster(1, *OPTIONS, *LOG, *on_directory(tmp_path / "ssd"), *CACHE, "--maxmemory", str(limit)) as cluster:
        client = connect(cluster, 0)
        write_pages(client, range(limit // PAGE * 2 // 3))
        if is_slow:  # a segment with the hash is still under way when the checkpoint comes to it
            flushed(client)
            (tmp_path / "ssd.slow").touch()
        for n in fields:
            client.hset("large", n, page(n))
        if is_slow:
            until("the hash's segment", lambda: (i := store_info(client))["buffer_bytes"] > LIMIT // 2 or not i["behind_ms"])
            time.sleep(0.2)  # its write has begun
            (tmp_path / "ssd.slow").unlink()
        checkpointed(client)
        assert_within_bound(client, limit)
        keys = client.dbsize()
        client = restored(cluster, 0, "--maxmemory", str(limit + 2 * MB))  # a full node could evict any key
        assert client.dbsize() >= keys
        assert all(client.hget("large", n) == page(n) for n in fields)
        assert_within_bound(client, limit)


def test_a_small_node_loads_a_long_log_and_keeps_the_writes_that_only_it_has():
    with Cluster(2, *OPTIONS, own={0: CACHE + LOG}) as cluster:
        small, _ = clients = [connect(cluster, i) for i in range(2)]
        connected(clients)
        write_pages(small)
        assert small.wait(1, 60000) == 1
        cluster.nodes[1].kill()
        write_pages(small, range(PAGES, PAGES + 50))
        newest = [n for n in range(PAGES, PAGES + 50) if small.get(f"page:{n}")]
        small = restarted(cluster, 0)
        assert_within_bound(small)
        assert newest
        assert_has_pages(small, newest)


@pytest.mark.parametrize("source", ["checkpoint", "rdb"])
def test_a_cache_loads_a_file_that_is_larger_than_its_limit(source):
    with Cluster(1, *NO_DISK, *OPTIONS) as cluster:
        client = connect(cluster, 0)
        write_pages(client)
        if source == "rdb":
            subprocess.run(["redis-cli", "-p", str(cluster.ports[0]), "--rdb", f"{cluster.nodes[0].dir}/dump.rdb"], check=True, timeout=60)
        else:
            client.save()
        client = restarted(cluster, 0, *CACHE)
        assert_within_bound(client)
        assert client.dbsize() > LIMIT // PAGE // 2


@pytest.mark.parametrize("has_ssd", [False, True])
def test_a_log_of_short_lived_counters_costs_a_lone_cache_no_keys(tmp_path, has_ssd):
    ssd = ["--ssd-dir", str(tmp_path / "ssd"), "--ssd-max-size", "64mb"] * has_ssd
    with Cluster(1, *OPTIONS, *CACHE, *LOG, *ssd) as cluster:
        client = connect(cluster, 0)
        write_pages(client, range(100))
        for turn in range(400):
            client.eval(COUNT, 0, turn)
        client = restarted(cluster, 0)
        assert_within_bound(client)
        assert_has_pages(client, range(100))


def test_a_small_node_keeps_its_log_short():
    with Cluster(1, *CACHE, *LOG) as cluster:
        client = connect(cluster, 0)
        write_pages(client, [0] * (LIMIT // PAGE))
        until("a checkpoint", lambda: client.info("persistence")["rdb_saves"])


def test_save_waits_for_an_automatic_checkpoint(tmp_path, faulty_ssd):
    (tmp_path / "ssd").mkdir()
    with Cluster(1, *LOG, "--dir", str(tmp_path / "ssd")) as cluster:
        client = connect(cluster, 0)
        write_pages(client, range(100))
        (tmp_path / "ssd.slow").touch()
        client.config_set("auto-aof-rewrite-min-size", "1mb")
        until("a checkpoint", lambda: list((tmp_path / "ssd").glob("*checkpoint*")))
        assert client.save()
        assert client.info("persistence")["rdb_saves"] == 2


@pytest.fixture
def faulty_ssd(tmp_path, monkeypatch):
    monkeypatch.setenv("LD_PRELOAD", os.path.join(os.path.dirname(CLOCK), "hung_ssd.so"), prepend=" ")
    monkeypatch.setenv("ASAN_OPTIONS", "verify_asan_link_order=0", prepend=":")
    monkeypatch.setenv("HUNG_SSD", str(tmp_path / "ssd"))
    return ["--ssd-dir", str(tmp_path / "ssd")]


@pytest.mark.parametrize("pause_s", [0, 0.02], ids=["a flood", "frames that the reading thread could apply"])
def test_a_node_that_evicts_nothing_takes_the_writes_of_a_peer_at_the_pace_of_its_ssd(tmp_path, faulty_ssd, pause_s):
    (tmp_path / "ssd.slow").touch()
    with Cluster(2, *OPTIONS, own={1: ["--maxmemory", "4mb", *faulty_ssd, "--ssd-max-size", "64mb"]}) as cluster:
        writer, slow = clients = [connect(cluster, i) for i in range(2)]
        connected(clients)
        for turn in range(60):
            writer.eval("for i = 1, 20 do redis.call('SET', ARGV[1] .. ':' .. i, ARGV[2]) end", 0, turn, page(turn))
            time.sleep(pause_s)
        agree(clients, 120)
        until("all values", lambda: not slow.info("memory")["evicted_values"])
        assert slow.info("memory")["used_memory_peak"] < 8 * MB
        cluster.nodes[0].kill()
        assert all(slow.get(f"{turn}:7") == page(turn) for turn in range(60))


def test_idle_threads_and_libraries_leave_a_quarter_of_the_bound_to_queues_and_buffers(tmp_path):
    ssd = ["--maxmemory", "2mb", "--ssd-dir", str(tmp_path / "ssd"), "--ssd-max-size", "64mb"]
    with Cluster(1, *OPTIONS, *ssd, *on_directory(tmp_path / "store")) as cluster:
        client = connect(cluster, 0)
        client.eval("return 1", 0)
        assert client.info("memory")["used_memory_rss"] < 24 * MB or os.environ.get("SAN")


def test_writes_are_stored_while_the_ssd_hangs_and_the_checkpoint_follows(tmp_path, faulty_ssd):
    ssd = ["--maxmemory", "2mb", *faulty_ssd, "--ssd-max-size", "64mb"]
    with Cluster(1, *OPTIONS, *on_directory(tmp_path / "store"), own={0: ssd}) as cluster:
        client = connect(cluster, 0)
        write_pages(client, range(500))
        flushed(client)
        (tmp_path / "ssd.hangs").touch()
        client.bgsave()
        until("the checkpoint is postponed", lambda: "postponed" in cluster.nodes[0].output())
        write_pages(client, [500])
        flushed(client)
        assert store_info(client)["checkpoints"] == 0
        (tmp_path / "ssd.hangs").unlink()
        until("a checkpoint", lambda: store_info(client)["checkpoints"])
        cluster.own[0] = []
        assert_has_pages(restored(cluster, 0), range(501))
