"""A node with an SSD that restarts, or takes the place of another."""
import os
import threading

import pytest
import redis
from servers import NO_DISK, Cluster, connected, until
from slow_links import Links, spawn
from stores import connect, flushed, on_directory, wipe
from test_ssd import EDGE, LOG, MANY, MEMORY, OPTIONS, SOME, change, check, cool, nodes, number, pages, size_of, ssd, started, write


@pytest.mark.parametrize("log", [NO_DISK, LOG], ids=["a checkpoint", "a log"])
def test_a_clean_restart_reads_an_index_in_place_of_the_files(tmp_path, log):
    (tmp_path / "key").write_text("ab" * 32)
    with nodes([*ssd(tmp_path / "ssd"), "--ssd-key-file", str(tmp_path / "key"), *log]) as (cluster, client):
        values = write(client, pages(MANY))
        for _ in range(2):
            client.save()
            values = change(client, values)
            assert cluster.nodes[0].stop() == 0
            client = started(cluster, 0)
            assert number(client, "ssd_read_bytes") < size_of(tmp_path / "ssd") / 20
            check(client, values)


@pytest.mark.long
@pytest.mark.parametrize("source", ["log", "store"])
def test_a_load_of_more_rewrites_than_the_ssd_holds_keeps_the_limit(tmp_path, source):
    store = on_directory(tmp_path / "store") if source == "store" else []
    with nodes([*ssd(tmp_path / "ssd", 16 * MEMORY), *LOG, *store, "--auto-aof-rewrite-percentage", "0"]) as (cluster, client):
        for version in range(5):
            values = write(client, pages(MANY, version=version))
            if store:
                flushed(client)
        cluster.nodes[0].kill()
        for path in (tmp_path / "ssd").glob("anneal-ssd.*"):  # they would keep their room until the load ends
            path.unlink()
        if store:
            wipe(cluster, 0)
        client = started(cluster, 0)
        assert number(client, "used_memory_peak") < 3 * MEMORY  # the values take ten times MEMORY
        check(client, values)


@pytest.mark.parametrize("fault", ["cut", "damaged", "outdated"])
def test_the_files_are_read_if_the_index_does_not_serve(tmp_path, fault):
    index = tmp_path / "anneal-ssd.index"
    with nodes(ssd(tmp_path)) as (cluster, client):
        values = write(client, pages(SOME))
        assert cluster.nodes[0].stop() == 0
        old = index.read_bytes()
        if fault == "outdated":
            values = write(started(cluster, 0), pages(SOME, version=2))
            assert cluster.nodes[0].stop() == 0
        half = len(old) // 2
        index.write_bytes({"cut": old[:half], "damaged": old[:half] + os.urandom(64) + old[half + 64:], "outdated": old}[fault])
        check(started(cluster, 0), values)
        assert not index.exists()


@pytest.mark.long
def test_a_new_node_is_ready_only_when_it_can_replace_its_peer(tmp_path):
    links = Links(2)
    own = {i: [*ssd(tmp_path / str(i)), *EDGE, "--gossip-advertise", links.addresses[i]] for i in range(2)}
    with Cluster(2, *OPTIONS, "--shards", "8", "--join", ",".join(links.addresses), own=own) as cluster:
        for door, port in zip(links.doors, cluster.gossip):
            spawn(links.relay, door, port)
        old = connect(cluster, 0)
        connected([old, connect(cluster, 1)])
        cluster.nodes[1].kill()
        wipe(cluster, 1)
        values = write(old, pages(MANY))
        links.bytes_per_second = 4e6
        cluster.start(1, "--join-patience-ms", "600000", loaded=False)
        new = redis.Redis(port=cluster.ports[1])
        until(lambda: number(new, "missing_values") > 0 and number(new, "joining_stage") == "values")
        until(cluster.nodes[1].has_loaded, 60)
        cluster.nodes[0].kill()
        check(new, values)


@pytest.mark.long
def test_reads_of_a_small_member_delete_no_key_of_a_node_that_restarts(tmp_path):
    def read():
        client = redis.Redis(port=cluster.ports[1])
        while not is_ready.is_set():
            pipe = client.pipeline(transaction=False)
            for key in list(values)[::7]:
                pipe.get(key)
            pipe.execute(raise_on_error=False)

    with nodes(ssd(tmp_path), [*EDGE, "--evicted-reads-ms", "50"], options=NO_DISK) as (cluster, large, small):
        values, is_ready = write(large, pages(MANY)), threading.Event()
        until(lambda: small.dbsize() == len(values))
        cool(large)
        until(lambda: number(large, "ssd_written_bytes") >= number(large, "ssd_moved_bytes"))
        cluster.nodes[0].kill()
        reader = threading.Thread(target=read)
        reader.start()
        try:
            large = started(cluster, 0)
            until(lambda: number(large, "ssd_state") == "ok")
        finally:
            is_ready.set()
            reader.join()
        assert number(small, "evicted_keys_lost") == 0
        check(large, values)
