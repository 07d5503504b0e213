"""Forwarded commands run on all client threads of the node that has their keys."""
import itertools

import pytest
from groups import grouped, key_in
from servers import until
from test_forwarded_watching import connect, first_kill  # noqa: F401

pytestmark = pytest.mark.long
THREADS = 4
THERE, HERE = ("{%s}" % key_in(group, 2) for group in range(2))


@pytest.fixture(scope="module")
def nodes():
    with grouped("ab", "--threads", str(THREADS), "--busy-reply-threshold", "50", "--appendonly", "yes", shards=64) as both:
        yield both


@pytest.fixture
def wires(nodes, connect):  # noqa: F811
    """Clients of the second node. Two of them have their remote sessions on each thread of the first."""
    each = [connect(nodes[0].ports[1]) for _ in range(2 * THREADS)]
    for c in each:
        c("EXISTS", THERE)
    return each


def at_once(wires, commands):
    for c in wires:
        c.send(*commands)
    return [[c.reply() for _ in commands] for c in wires]


def test_the_clients_of_one_node_use_all_threads(nodes, wires):
    counts = at_once(wires, [["INCR", THERE + "n"]] * 500)
    assert all(mine == sorted(mine) for mine in counts)
    assert sorted(sum(counts, [])) == list(range(1, 500 * len(wires) + 1))
    assert nodes[1][0].info("groups")["groups_serving_threads"] == THREADS


def test_reads_outside_the_timed_sample_are_counted(nodes, wires):
    home = nodes[1][1]
    wires[0].pipe(*[["SET", f"{THERE}seen{n}", 1] for n in range(300)])
    home.config_resetstat()
    for first in range(10):
        wires[0].pipe(*[["GET", f"{THERE}seen{n}"] for n in range(first, 1000, 10)])
    info = home.info("everything")
    assert (info["cmdstat_get"]["calls"], info["keyspace_hits"], info["keyspace_misses"]) == (1000, 300, 700)


def test_messages_of_transactions_keep_the_order_of_their_writes(wires):
    listener, *writers = wires
    listener.send(["SUBSCRIBE", "ranks"])
    listener("PING")
    script = "for i = 1, 2000 do end redis.call('PUBLISH', 'ranks', redis.call('INCR', KEYS[1]))"
    for _ in range(10):
        at_once(writers, [["MULTI"], ["EVAL", script, 1, THERE + "rank"], ["EXEC"]] * 20)
    until(lambda: len(listener.messages()) == 200 * len(writers))
    assert listener.messages() == [str(n + 1) for n in range(200 * len(writers))]


def test_an_invalidation_that_overtakes_its_reply_is_repeated(wires):
    reader, writer, key = *wires[:2], THERE + "tracked"
    reader("CLIENT", "TRACKING", "ON")
    for _ in range(30):
        reader.pushed.clear()
        key += "+"
        reader.send(["GET", key], *[["STRLEN", THERE]] * 500)
        writer("SET", key, 1)
        if [reader.reply() for _ in range(501)][0] is None:
            until(lambda: {key, None} & set(reader.invalidated()))


def test_blocked_clients_on_all_threads_get_one_item_each(nodes, wires):
    pusher, *poppers = wires
    for count, c in enumerate(poppers, 1):
        c.send(["BLPOP", THERE + "queue", 0])
        until(lambda: nodes[1][0].info("clients")["blocked_clients"] == count)
    pusher("RPUSH", THERE + "queue", *range(len(poppers)))
    assert [int(c.reply()[1]) for c in poppers] == list(range(len(poppers)))


@pytest.mark.parametrize("leaves", [False, True])
def test_a_slow_script_holds_only_its_keys(nodes, wires, connect, leaves):  # noqa: F811
    (looper, *others), key = wires, THERE + f"slow{leaves}"
    looper("CLIENT", "TRACKING", "ON")  # so the script cannot move to a job
    looper("INCR", key)
    looper.send(["EXISTS", key], ["EVAL", "while true do end", 1, key], ["EVAL", "return redis.call('INCR', KEYS[1])", 1, key])
    until(lambda: str(others[0]("TTL", key)).startswith("-BUSY"))
    free = next(k for k in (key_in(0, 2, f"free{leaves}{n}:") for n in range(20)) if others[0]("EXISTS", k) == 0)
    others += [connect(nodes[0].ports[0]) for _ in range(THREADS)]
    assert [c("INCR", free) for c in others] == list(range(1, len(others) + 1))
    if leaves:
        assert others[0]("CLIENT", "KILL", looper.address) == "OK"
    assert first_kill(others[0]) == "OK"
    if not leaves:
        assert (looper.reply(), "killed by user" in looper.reply(), looper.reply()) == (1, True, 2)
    until(lambda: at_once(others, [["EXISTS", key]]) == [[1]] * len(others))


@pytest.mark.parametrize("key", [HERE + "rising", THERE + "rising"])
def test_a_get_does_not_overtake_an_mget_across_groups(wires, key):
    reader, writer = wires[:2]
    writer("SET", key, 0)
    for _ in range(20):
        for _ in range(2):
            reader.pipe(*[["GET", key]] * 30)  # makes a hot copy
        writer.send(*[["INCR", key]] * 100)
        replies = reader.pipe(*[["MGET", key, HERE, THERE], ["GET", key]] * 20)
        seen = [int(reply[0] if isinstance(reply, list) else reply) for reply in replies]
        assert seen == sorted(seen)
        for _ in range(100):
            writer.reply()


def test_a_hot_copy_does_not_overtake_another_read_of_its_key(nodes, wires, connect):  # noqa: F811
    reader, writer, key = wires[0], connect(nodes[0].ports[0]), THERE + "growing"
    home = nodes[1][1]
    writer("SET", key, "x")
    hits = home.info("groups")["groups_hot_copy_hits"]
    until(lambda: reader.pipe(*[["GET", key]] * 30) and home.info("groups")["groups_hot_copy_hits"] > hits)
    for n in range(100):
        for _ in range(2):
            reader.pipe(*[["GET", key]] * 30)
        reader.send(*[["GETRANGE", key, 0, 1000 + 50 * n + i] for i in range(50)], ["GET", key])
        writer("APPEND", key, "x")
        seen = [reader.reply() for _ in range(51)]
        assert seen == sorted(seen)


def test_a_frequent_xinfo_shows_each_new_consumer_group(wires):
    client, key = wires[0], THERE + "stream"
    for n in range(1, 20):
        client("XGROUP", "CREATE", key, f"g{n}", "$", "MKSTREAM")
        assert {len(client("XINFO", "GROUPS", key)) for _ in range(100)} == {n}


def test_a_script_that_reads_too_many_tracked_keys_invalidates_all(wires):
    reader, key = wires[0], THERE + "x" * 10000
    script = "for i = 1, ARGV[1] do redis.call('EXISTS', KEYS[1]) end"
    reader("CLIENT", "TRACKING", "ON")
    reader("EVAL", script, 1, key, 10)
    reader.invalidated()
    reader.pushed.clear()
    reader("EVAL", script, 1, key, 1000)
    until(lambda: None in reader.invalidated())


def test_a_script_behind_a_logged_write_can_be_killed_with_one_thread(connect):  # noqa: F811
    with grouped("ab", "--threads", "1", "--busy-reply-threshold", "50", "--appendonly", "yes") as (cluster, _):
        for port, tracking in itertools.product(cluster.ports, ["OFF", "ON"]):
            looper, killer = connect(port), connect(port)
            looper("CLIENT", "TRACKING", tracking)
            looper.send(["SET", THERE, 1], ["EVAL", "while true do end", 1, THERE])
            assert first_kill(killer) == "OK"
            assert (looper.reply(), "killed by user" in looper.reply()) == ("OK", True)
