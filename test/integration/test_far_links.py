"""Regions that are 150 ms apart, with 10 Mbit/s into each. Progress is measured in the bytes that a link has carried, not in time."""
import os
import random
import sys

import pytest

from servers import ROOT, until

sys.path.append(os.path.join(ROOT, "test", "stress"))
import far  # noqa: E402

pytestmark = pytest.mark.long
PAGE_BYTES = 100_000


def make_regions(letters):
    try:
        return far.Regions(letters, mbit=10)
    except OSError as e:
        pytest.skip(f"this machine allows no network namespaces with /dev/net/tun: {e}")


def start_all(regions):
    clients = [regions.start(i) for i in range(len(regions.regions))]
    regions.meet()
    return clients


def write_page(client, n):
    far.write_page(client, n, random.randbytes(PAGE_BYTES))


def test_catch_up_ends_under_load_and_each_page_crosses_once():
    with make_regions("abb") as regions:
        _, *distant = start_all(regions)
        with far.Paced(regions.connect(0), 0.5 * regions.bytes_per_s / PAGE_BYTES, write_page) as writer:
            until(lambda: writer.count >= 5)
            regions.set_links(cut_off="b")
            until(lambda: writer.count >= 40)
            regions.set_links()
            until(lambda: all(far.pages_held(client, writer.count) >= writer.count - 8 for client in distant))
        until(lambda: all(far.pages_held(client, writer.count) == writer.count for client in distant))
        assert regions.carried_to(1) < 1.3 * writer.count * PAGE_BYTES


def test_a_join_is_compressed_and_ends_before_the_node_is_ready():
    pages = far.html_pages(100, PAGE_BYTES)
    with make_regions("ab") as regions:
        near = regions.start(0)
        regions.meet()
        for n, page in enumerate(pages):
            far.write_page(near, n, page)
        new = regions.start(1)
        until(lambda: regions.is_ready(1))
        assert far.pages_held(new, len(pages)) == len(pages)
        assert regions.carried_to(1) < len(pages) * PAGE_BYTES / 4


def test_small_writes_overtake_pages_and_a_replaced_page_is_not_served():
    ahead = 200
    with make_regions("ab") as regions:
        near, distant = start_all(regions)
        near.ask_all([far.login(name, name) for name in far.CHANGES])
        near.ask("SET", "page:{front}", "old".ljust(PAGE_BYTES))
        until(lambda: all(distant.ask("MGET", "page:{front}", *far.CHANGES)))
        for n in range(ahead):
            write_page(near, n)
        far.write_page(near, "front", "new" + random.randbytes(PAGE_BYTES // 2).hex())
        near.ask_all([change(name) for name, change in far.CHANGES.items()])
        halfway = (regions.carried_to(1) + ahead * PAGE_BYTES) / 2

        def have_arrived():
            carried = regions.carried_to(1)
            marker, *values = distant.ask("MGET", "marker:{front}", *far.CHANGES)
            late = [name for name, value in zip(far.CHANGES, values) if value == far.LOGGED_IN] + ["marker"] * (not marker)
            assert not late or carried < halfway
            return not late

        def is_new():
            head = (distant.ask("GET", "page:{front}") or "")[:3]
            assert head != "old"
            return head == "new"

        until(have_arrived)
        until(is_new)


def test_a_lost_write_takes_only_itself_on_nodes_that_have_never_evicted():
    limit = "--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"
    with make_regions("abb") as regions:
        near, distant, _ = (regions.start(i, *limit) for i in range(3))
        regions.meet()
        jobs, cart, session, marker = (f"{{one shard}}:{name}" for name in ("jobs", "cart", "session", "marker"))
        near.ask_all([["RPUSH", jobs, *range(1000)], ["HSET", cart, *range(40)], ["HSET", session, *range(40)], ["EXPIRE", session, 3600]])
        assert near.ask("WAIT", 2, 60000) == 2
        writer, last = near.info("server")["node_id"], random.randbytes(10 << 20)  # takes 8 s to cross
        near.ask_all([["RPUSH", jobs, last], ["HSET", cart, "note", last], ["HSET", session, "note", last], ["SET", marker, 1]])
        until(lambda: distant.ask("GET", marker))
        regions.servers[0].kill()
        until(lambda: distant.ask("ANNEAL", "FORGET", writer, "FINAL") == "OK")
        until(lambda: [distant.ask("LLEN", jobs), distant.ask("HLEN", cart)] == [1000, 20])
        until(lambda: distant.ask("HGETALL", session) == [] and distant.ask("EXISTS", session) == 0)  # it is whole or absent


def test_a_small_node_gets_only_the_pages_that_it_uses():
    def write(numbers):
        for n in numbers:
            write_page(near, n)
            if n % 2:  # so the link has room for all
                near.ask("SET", f"last:{{{n}}}", n)
                until(lambda: small.ask("GET", f"last:{{{n}}}"))

    with make_regions("ab") as regions:
        near, small = regions.start(0), regions.start(1, "--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru")
        regions.meet()
        with far.Paced(regions.connect(0), 0.8 * regions.bytes_per_s / PAGE_BYTES, write_page) as writer:
            until(lambda: writer.count >= 50 and int(small.info("memory")["used_memory"]) > 1.3e6)
        before = regions.carried_to(1)
        write(range(writer.count, writer.count + 60))
        assert regions.carried_to(1) - before < 60 * PAGE_BYTES / 4
        page = random.randbytes(PAGE_BYTES // 2).hex()
        near.ask("SET", "wanted", page)
        until(lambda: small.ask("GET", "wanted") == page)


def test_a_script_that_has_written_waits_for_an_undeclared_value_while_it_crosses():
    with make_regions("ab") as regions:
        near, distant = start_all(regions)
        size = int(8 * regions.bytes_per_s)  # twice as long as a write waits
        near.ask("SET", "film", random.randbytes(size))
        until(lambda: distant.ask("EXISTS", "film"))
        assert distant.ask("EVAL", "redis.call('INCR', KEYS[1]) return redis.call('STRLEN', 'film')", 1, "views") == size


def test_a_worker_gets_large_jobs_in_order_while_more_come_than_the_link_carries():
    def push(client, n):
        client.ask("RPUSH", "jobs", f"{n}:{random.randbytes(PAGE_BYTES if n % 2 else 1).hex()}")

    with make_regions("ab") as regions:
        _, distant = start_all(regions)
        with far.Paced(regions.connect(0), 3 * regions.bytes_per_s / PAGE_BYTES, push):
            assert [int(distant.ask("BLPOP", "jobs", 0)[1].partition(":")[0]) for _ in range(200)] == list(range(200))


def test_a_script_is_not_left_half_done_by_an_undeclared_value_beyond_a_partition():
    with make_regions("ab") as regions:
        near, distant = start_all(regions)
        near.ask("SET", "film", random.randbytes(int(8 * regions.bytes_per_s)))
        until(lambda: distant.ask("EXISTS", "film"))
        distant.ask("CONFIG", "SET", "local-keys", "match *")  # spares the wait for a sequencer on its side
        regions.set_links(cut_off="b")
        distant.ask("EVAL", "redis.call('INCR', KEYS[1]) redis.call('GET', 'film') redis.call('INCR', KEYS[2])", 2, "begun", "ended")
        assert distant.ask("GET", "begun") == distant.ask("GET", "ended")


def test_a_message_follows_the_write_that_a_third_node_has_ordered():
    script = "redis.call('RPUSH', KEYS[1], 'job') redis.call('PUBLISH', 'news', 'queued')"
    with make_regions("aaa") as regions:
        home, writer, reader = start_all(regions)
        until(lambda: len({c.info("ordered")["ordered_sequencer"] for c in (home, writer, reader)}) == 1)
        regions.network.set_rules({(0, 2): far.Rule(False, 0, 0.3)})
        subscriber = regions.connect(2)
        subscriber.ask("SUBSCRIBE", "news")
        for n, commands in enumerate(([["EVAL", script, 1, "jobs"]], [["RPUSH", "jobs", "job"], ["PUBLISH", "news", "queued"]]), 1):
            writer.ask_all(commands)
            assert subscriber.reply()[0] == "message" and reader.ask("LLEN", "jobs") == n
        assert int(writer.info("ordered")["ordered_commands_forwarded"]) >= 2
