"""The cost of a large key follows its size, and that of a write follows the write."""
import os

import large_keys
import pytest
from large_keys import MB
from servers import Cluster, agree, connected
from stores import checkpointed, comes_back_from_the_store, connect, flushed, on_directory, store_info

pytestmark = pytest.mark.long


@pytest.mark.parametrize("shape", large_keys.SHAPES)
def test_a_key_of_half_the_limit_is_saved_sent_and_loaded_within_the_bound(tmp_path, shape):
    limit = 32 * MB
    peaks = dict(large_keys.peaks(shape, limit, on_directory(tmp_path, 500)))
    print({step: peak // MB for step, peak in peaks.items()})
    assert os.environ.get("SAN") or max(peaks.values()) <= large_keys.bound(limit)


@pytest.mark.parametrize("value", [b"\0" * 50000, None], ids=["zeros", "noise"])
def test_a_long_image_comes_back_encrypted_with_the_writes_that_came_while_it_was_made(tmp_path, value):
    """Zeros compress better than readers accept, unless the object is padded."""
    (tmp_path / "key").write_text("ab" * 32)
    options = "--object-store-key-file", str(tmp_path / "key"), "--maxmemory", "64mb", "--shards", "4", "--object-store-checkpoints", "1"
    with Cluster(1, *on_directory(tmp_path / "store"), *options) as cluster:
        client = connect(cluster, 0)
        for n in range(300):
            client.hset("large", n, value or os.urandom(50000))
        client.bgsave()
        n = 0
        while not store_info(client)["checkpoints"]:
            client.pipeline().hdel("large", n % 300).hset("large", (n + 7) % 300, n).incr("{large}:visits").execute()
            n += 30
        assert comes_back_from_the_store(cluster, client)
        client = connect(cluster, 0)
        checkpointed(client)
        assert comes_back_from_the_store(cluster, client)


@pytest.mark.parametrize("each", [20000, 10], ids=["one command", "a burst"])
def test_what_is_added_to_a_large_set_is_logged_sent_and_stored_without_the_set(tmp_path, each):
    def costs():
        flushed(a)
        agree([a, b])
        info = a.info("everything")
        return info["aof_current_size"], info["object_store_segment_bytes"], info["gossip_bytes_sent"]

    def add(first, count, each):
        before, pipe = costs(), a.pipeline(transaction=False)
        for at in range(first, first + count, each):
            pipe.sadd("set", *(b"user:%07d" % n for n in range(at, at + each)))
        assert sum(pipe.execute()) == count
        return [now - then for now, then in zip(costs(), before)]

    log = "--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"
    with Cluster(2, own={0: [*log, *on_directory(tmp_path, 500)]}) as cluster:
        a, b = connect(cluster, 0), connect(cluster, 1)
        connected([a, b])
        into_nothing = add(0, 40000, each)
        add(40000, 400000, 20000)
        into_large = add(440000, 40000, each)
        assert all(large < 2 * small for small, large in zip(into_nothing, into_large)), (into_nothing, into_large)
