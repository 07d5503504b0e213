"""SCAN and KEYS on a small node list every evicted key in few round trips, or fail."""
import time

import pytest
import redis

from servers import all_keys_local, until
from test_full_cache import LARGE, MB, Cache, Pair, agree, evict_all, store_pages, try_again

FLUSH = """local cursor, count = '0', 0
repeat
    local page = redis.call('SCAN', cursor, 'MATCH', ARGV[1])
    cursor = page[1]
    if #page[2] > 0 then count = count + redis.call('DEL', unpack(page[2])) end
until cursor == '0'
return count"""
PAGES = {
    "plain": lambda c, cursor, pattern: c.scan(cursor, pattern, 100),
    "type": lambda c, cursor, pattern: c.scan(cursor, pattern, 100, "string"),
    "multi": lambda c, cursor, pattern: c.pipeline().scan(cursor, pattern, 100).execute()[0],
    "script": lambda c, cursor, pattern: c.eval("return redis.call('SCAN', ARGV[1], 'MATCH', ARGV[2], 'COUNT', 100)", 0, cursor, pattern),
}


@pytest.fixture(scope="module")
def running():
    with Cache(LARGE, 8 * MB) as cache:
        yield cache


@pytest.fixture
def pair(running):
    return Pair(running, 3)


@pytest.mark.parametrize("digit, how", list(enumerate(PAGES, 1)))
def test_only_the_first_page_needs_the_peer(pair, digit, how):
    store_pages(pair.large, range(5000), size=100)
    pair.evict()
    pattern, other_connection = f"page:{digit}*", pair.cache.client(1, pair.db)
    with all_keys_local(pair.small):
        cursor, names = PAGES[how](pair.small, 0, pattern)
    assert int(cursor)
    with pair.cut():
        while int(cursor):
            cursor, more = PAGES[how](other_connection, cursor, pattern)
            names += more
    assert sorted(names) == sorted(pair.large.keys(pattern))


def test_a_listing_fails_while_the_peer_is_unreachable(pair):
    with pair.cut():
        for page in PAGES.values():
            with try_again():
                page(pair.small, 0, "te*")
        with try_again():
            pair.small.keys("te*")
        assert pair.small.randomkey() is None
        assert pair.cache.client(1, 7).keys() == []  # this database has no evicted key


def test_a_later_listing_sees_new_keys_and_types(pair):
    assert sorted(pair.small.scan_iter(_type="set")) == ["left", "right"]
    pair.large.pipeline().set("left", "x" * 100).delete("right").sadd("new", "x" * 100).execute()
    pair.evict()
    assert list(pair.small.scan_iter(_type="set")) == ["new"]
    assert sorted(pair.small.keys()) == ["left", "new", "text"]


def test_a_listing_waits_although_reads_do_not(pair):
    pair.small.config_set("evicted-reads-ms", 0)
    assert pair.small.keys("l*") == pair.small.pipeline().keys("le*").execute()[0] == ["left"]


def test_a_pattern_may_be_too_long_to_send(pair):
    assert pair.small.keys("*" * 300 + "ft") == ["left"]


@pytest.mark.parametrize("in_script", [True, False])
def test_other_clients_write_while_a_script_or_transaction_waits_for_names(pair, in_script):
    def sees_later_write():
        pattern = f"{time.monotonic_ns()}*"
        script = [("EVAL", "return {redis.pcall('KEYS', ARGV[1]), redis.call('GET', ARGV[1])}", 0, pattern)]
        commands = script if in_script else [("MULTI",), ("KEYS", pattern), ("GET", pattern), ("EXEC",)]
        lister = pair.small.connection_pool.make_connection()
        pair.large.execute_command("DEBUG", "GOSSIP", "PAUSE")
        lister.send_packed_command(lister.pack_commands(commands))
        time.sleep(0.1)
        pair.small.set(pattern, "later")
        pair.large.execute_command("DEBUG", "GOSSIP", "RESUME")
        replies = [lister.read_response() for _ in commands]
        lister.disconnect()
        return replies[-1] == [[pattern], "later"]

    until(sees_later_write)


@pytest.mark.long
def test_a_script_flushes_more_names_than_the_node_may_cache(pair):
    store_pages(pair.large, range(80_000), size=100)
    pair.evict()
    assert len(set(pair.small.scan_iter("page:*", 1000))) == 80_000
    assert pair.small.eval(FLUSH, 0, "page:*") == 80_000


@pytest.mark.long
def test_a_listing_fails_until_a_stopped_peer_is_forgotten():
    def lists():
        try:
            return small.keys() == []
        except redis.ResponseError:
            return False

    with Cache(LARGE, 8 * MB, options=["--appendonly", "yes"]) as cache:
        large, small = cache.clients
        store_pages(large, range(10))
        agree(cache.clients)
        evict_all(small)
        node = large.execute_command("ANNEAL", "NODES")[0][1]
        large.shutdown()
        cache.nodes[0].process.wait(60)
        with try_again():
            small.keys()
        until(lambda: small.pipeline(False).execute_command("ANNEAL", "FORGET", node).execute(False) == ["OK"])
        until(lists)
