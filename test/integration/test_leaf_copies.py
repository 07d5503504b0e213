"""The copies of a leaf: local reads, their freshness, and their memory."""
import contextlib
import os
import socket
import threading
import time

import pytest
import redis

from leaves import connect, wired
from servers import until

pytestmark = pytest.mark.long
HOUR = ("--leaf-stale-ms", "3600000")


@pytest.fixture
def site():
    with wired(*HOUR, memcached=True) as parts:
        yield parts


def count(leaf, name):
    return leaf.info()[f"leaf_{name}"]


def run(client, *commands):
    pipe = client.pipeline(transaction=False)
    for command in commands:
        pipe.execute_command(*command.split())
    return pipe.execute()


def catch_up(leaf):
    """A reply is behind all earlier invalidations."""
    leaf.client.dbsize()


@contextlib.contextmanager
def offline(leaf, wire):
    wire.cut()
    leaf.await_state("offline")
    yield
    wire.heal()
    leaf.await_state("online")


def is_refused(leaf, command):
    try:
        leaf.client.execute_command(*command.split())
    except redis.ResponseError as error:
        assert "has no upstream" in str(error)
        return True
    return False


def send(port, *commands):
    connection = connect(port).connection_pool.get_connection("")
    connection.send_packed_command(connection.pack_commands([command.split() for command in commands]))
    return connection


def memcached(leaf, request):
    with socket.create_connection(("127.0.0.1", leaf.memcached), 20) as s, s.makefile("rb") as replies:
        s.sendall(f"{request}\r\nmn\r\n".encode())
        return b"".join(iter(replies.readline, b"MN\r\n")).decode()


def test_reads_of_all_types_are_local_after_the_first(site):
    member, leaf, wire = site
    run(member, "SET k v EX 9999", "INCRBY n 7", "HSET h a 1 b 2", "HEXPIRE h 9999 FIELDS 1 a", "RPUSH l x y", "SADD s a b", "SADD t b c",
        "ZADD z 1.5 a", "XADD x 1-1 f v", "PFADD p a b")
    reads = ["GET k", "PEXPIRETIME k", "GET none", "MGET k n h other", "EXISTS k gone", "HGETALL h", "HPEXPIRETIME h FIELDS 2 a b",
             "TYPE l", "LRANGE l 0 -1", "SINTER s t", "ZSCORE z a", "XRANGE x - +", "PFCOUNT p", "GETLEASE k 1000"]
    other = connect(leaf.port, db=3)
    assert run(leaf.client, *reads) == run(member, *reads)
    assert other.get("k") is None
    with offline(leaf, wire):
        assert run(leaf.client, *reads) == run(member, *reads)
        assert other.get("k") is None
        assert count(leaf, "stale_hits") == len(reads) + 1
        assert is_refused(leaf, "GET unread") and is_refused(leaf, "MGET k unread")
        assert count(leaf, "refusals") == 2
        assert is_refused(leaf, "SET k w") and is_refused(leaf, "GETLEASE none 1000")
        assert leaf.client.get("k") == b"v"


def test_memcached_reads_have_the_members_cas_flags_and_leases(site):
    _, leaf, wire = site
    cas = memcached(leaf, "ms k 1 F5 c\r\nv").split()[1][1:]
    reads, replies = "gets k none\r\nmg k c f N30", f"VALUE k 5 1 {cas}\r\nv\r\nEND\r\nHD c{cas} f5\r\n"
    assert memcached(leaf, reads) == replies
    with offline(leaf, wire):
        assert memcached(leaf, reads) == replies
    assert memcached(leaf, f"cas k 0 0 1 {cas}\r\nw") == "STORED\r\n"
    assert [memcached(leaf, one) for one in ("mg none N30", "mg none N30", "mg none")] == ["HD W\r\n", "HD Z\r\n", "HD Z\r\n"]
    assert [memcached(leaf, one) for one in ("mg k", "md k I", "mg k", "mg k")] == ["HD\r\n", "HD\r\n", "HD X W\r\n", "HD Z X\r\n"]


def test_misses_share_fetches_and_leave_together(site):
    """A longer pipeline may be split when its turn has taken too long."""
    member, leaf, wire = site
    member.mset({f"k{i}": i for i in range(15)})
    wire.stall()
    readers = [send(leaf.port, *(f"GET k{i}" for i in range(15))) for _ in range(8)]
    until(lambda: count(leaf, "misses") == 8 * 15)
    readers.pop().disconnect()
    wire.heal()
    for reader in readers:
        assert [int(reader.read_response()) for _ in range(15)] == list(range(15))
    assert count(leaf, "fetches") == 15
    assert leaf.client.mget(range(6000)) == [None] * 6000
    assert count(leaf, "copies") == 6015


def test_waiting_mgets_get_only_the_values_that_have_changed(site):
    member, leaf, wire = site
    member.mset(dict.fromkeys("abcd", "old"))
    leaf.client.mget(*"abcd")
    wire.stall("down")
    member.mset({"a": "new", "d": "new"})
    reader = send(leaf.port, "MGET a b none", "MGET c d", "GET last")
    until(lambda: count(leaf, "misses") == 3)
    wire.heal()
    assert [reader.read_response() for _ in range(3)] == [[b"new", b"old", None], [b"old", b"new"], None]
    assert (count(leaf, "fetches"), count(leaf, "commands_forwarded")) == (8, 0)


def test_a_lease_takes_one_round_trip_but_few_pages_travel_twice(site):
    member, leaf, wire = site
    member.mset({i: os.urandom(100000) for i in range(20)})
    for i in range(20):
        assert len(leaf.client.execute_command("GETLEASE", i, 60000)[0]) == 100000
        leaf.client.strlen(i)
    assert wire.down < 24 * 100000
    assert leaf.client.execute_command("GETLEASE", "first", 60000)[2]
    wire.stall("down")
    forwarded = count(leaf, "commands_forwarded")
    reader = send(leaf.port, "GETLEASE second 60000")
    until(lambda: count(leaf, "commands_forwarded") > forwarded)
    wire.heal()
    assert reader.read_response()[2]


def test_busy_keys_never_go_back_and_mget_sees_one_moment():
    with wired("--threads", "2") as (member, leaf, _):
        member.mset({"a": 0, "b": 0})
        done = threading.Event()

        def write():
            while not done.is_set():
                member.eval("redis.call('incr', 'a') redis.call('incr', 'b')", 0)

        writer = threading.Thread(target=write)
        writer.start()
        seen = [0]
        try:
            while len(set(seen)) < 100:
                first, (a, b), second, forwarded, last = run(leaf.client, "GET a", "MGET a b", "GET a", "GETEX a", "GET a")
                (c, d), third = run(leaf.client, "MGET a b", "GET a")
                assert (a, c) == (b, d)
                seen += map(int, (first, a, second, forwarded, last, c, third))
        finally:
            done.set()
            writer.join()
        assert seen == sorted(seen)


def test_a_sliding_session_is_refetched_without_its_value(site):
    member, leaf, wire = site
    member.set("s", os.urandom(100000))
    for i in range(1, 6):
        assert len(leaf.client.get("s")) == 100000
        leaf.client.expire("s", 1000 * i)
        until(lambda: count(leaf, "copies") == 1)
        assert run(leaf.client, "PEXPIRETIME s") == run(member, "PEXPIRETIME s")
    assert (count(leaf, "misses"), count(leaf, "unchanged")) == (1, 5)
    assert wire.down < 150000


def test_an_expired_copy_is_a_miss_since_it_may_have_been_extended(site):
    member, leaf, wire = site
    for life_ms in 500, 3000, 15000:
        run(member, f"SET k v PX {life_ms}", "HSET h a 1 b 2", f"HPEXPIRE h {life_ms} FIELDS 1 a")
        catch_up(leaf)
        run(leaf.client, "GET k", "HLEN h")
        wire.stall()
        if run(member, "PERSIST k", "HPERSIST h FIELDS 1 a") == [True, [1]]:
            break
        wire.heal()
    with offline(leaf, wire):
        until(lambda: is_refused(leaf, "GET k") and is_refused(leaf, "HLEN h"))
    assert run(leaf.client, "GET k", "HLEN h") == [b"v", 2]


def test_a_purge_concerns_only_its_tag(site):
    member, leaf, wire = site
    run(member, "MSET hard 1 soft 2 other 3", "TAG hard h x", "TAG soft s", "TAG other o")
    leaf.client.mget("hard", "soft", "other")
    run(leaf.client, "PURGE h", "PURGE s SOFT")
    with offline(leaf, wire):
        assert is_refused(leaf, "GET hard") and leaf.client.execute_command("GETLEASE", "soft", 1000)[1:] == [1, None]
        assert run(leaf.client, "GET soft", "GETLEASE other 1000") == [b"2", [b"3", 0, None]]
    value, is_stale, lease = leaf.client.execute_command("GETLEASE", "soft", 60000)
    assert (value, is_stale) == (b"2", 1) and lease
    assert run(leaf.client, "GET hard", "GETLEASE soft 60000") == [None, [b"2", 1, None]]


@pytest.mark.parametrize("change", ["PURGE t", "DEL k"])
def test_a_change_spoils_a_value_in_flight(site, change):
    member, leaf, wire = site
    member.set("k", os.urandom(3000000))
    run(member, "TAG k t")
    wire.stall("down")
    sent = member.info("stats")["total_net_output_bytes"]
    early = send(leaf.port, "STRLEN k")
    until(lambda: member.info("stats")["total_net_output_bytes"] > sent + 16000)
    run(member, change)
    wire.heal()
    catch_up(leaf)
    assert leaf.client.strlen("k") == 0
    assert early.read_response() in (0, 3000000)
    assert leaf.client.strlen("k") == 0


@pytest.mark.parametrize("write", ["DEL k", "FLUSHDB", "SWAPDB 1 0"])
def test_a_write_with_an_unknown_outcome_ends_its_copies(site, write):
    member, leaf, wire = site
    other = connect(leaf.port, db=2)
    member.set("k", 1)
    assert (leaf.client.get("k"), other.get("k")) == (b"1", None)
    wire.stall("down")
    writer = send(leaf.port, write)
    until(lambda: not member.exists("k"))
    with offline(leaf, wire):
        assert is_refused(leaf, "GET k") and other.get("k") is None
    writer.disconnect()


def test_staleness_is_limited_by_prefix(site):
    member, leaf, wire = site
    leaf.client.config_set("leaf-stale-ms", "300 page: 3600000 never: 0")
    member.mset({"page:1": 1, "sess": 2, "never:1": 3})
    assert run(leaf.client, "GET page:1", "GET sess", "GET never:1") == [b"1", b"2", b"3"]
    assert count(leaf, "copies") == 2
    wire.stall()
    member.set("sess", 4)
    time.sleep(0.3)
    reader = send(leaf.port, "GET sess")
    until(lambda: count(leaf, "misses") == 4)
    wire.heal()
    assert reader.read_response() == b"4"
    with offline(leaf, wire):
        time.sleep(0.3)
        assert is_refused(leaf, "GET sess") and leaf.client.get("page:1") == b"1"
        leaf.client.config_set("leaf-stale-ms", "3600000 page: 100")
        assert is_refused(leaf, "GET page:1") and leaf.client.get("sess") == b"4"
    for wrong in "-1", "5000 page:", "5s":
        with pytest.raises(redis.ResponseError, match="argument must"):
            leaf.client.config_set("leaf-stale-ms", wrong)


def test_after_an_outage_only_changed_values_come_again(site):
    member, leaf, wire = site
    values = {i: os.urandom(10000) for i in range(1000)}
    member.mset(values)
    leaf.client.mget(values)
    with offline(leaf, wire):
        values.update({i: os.urandom(10000) for i in range(10)})
        member.mset({i: values[i] for i in range(10)})
        before = wire.down
    until(lambda: not count(leaf, "suspect_copies"))
    assert count(leaf, "copies") == 990
    assert leaf.client.mget(values) == list(values.values())
    assert wire.down - before < 300000
    member.delete(500)
    catch_up(leaf)
    assert leaf.client.get(500) is None


def test_churn_stays_within_maxmemory_and_spares_hot_copies():
    with wired(*HOUR, "--maxmemory", "3mb", "--maxmemory-policy", "allkeys-random") as (member, leaf, wire):
        hot = {f"hot{i}": b"h" * 1000 for i in range(200)}
        member.mset({**hot, "large": "x" * 1000000})
        member.eval("for i = 0, 5999 do redis.call('hset', i, 'f', string.rep('v', 900)) "
                    "redis.call('tag', i, i) redis.call('expire', i, 999) end", 0)
        for _ in range(3):
            leaf.client.mget(hot)
        for first in range(0, 30000, 500):
            assert leaf.client.exists(*range(first, first + 500)) == (500 if first < 6000 else 0)
            assert leaf.client.info("memory")["used_memory_dataset"] <= 3 << 20
        assert leaf.client.strlen("large") == 1000000
        assert count(leaf, "evictions") > 10000
        with offline(leaf, wire):
            assert leaf.client.mget(hot) == list(hot.values())
            assert is_refused(leaf, "HLEN 0") and is_refused(leaf, "STRLEN large")
