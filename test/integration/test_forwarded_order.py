"""Short requests pass long ones, messages do not pass writes, and a route leads to a node that has all keys."""
import concurrent.futures
import os
import signal

import pytest
from groups import add, client, grouped, key_in
from servers import agree, freeze, until
from slow_links import linked

pytestmark = pytest.mark.long
HERE, THERE = ("{%s}" % key_in(group, 2) for group in (0, 1))
LONG_BYTES = 16_000_000
SCRIPT = "redis.call('set', KEYS[1], ARGV[1]); redis.call('publish', 'changes', ARGV[1])"


@pytest.fixture(scope="module")
def slow():
    with linked("ab", "--decided-timeout-ms", "60000") as (cluster, clients, links):
        links.bytes_per_second = 8e6
        yield cluster, clients, links


@pytest.mark.parametrize("prefix", [THERE, "d:"])
def test_short_requests_pass_a_long_request_and_a_long_reply(slow, prefix):
    cluster, clients, links = slow
    value, bulk = os.urandom(LONG_BYTES), client(cluster, 0, decode_responses=False)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for command, reply in (("SET", prefix + "long", value), True), (("GET", prefix + "long"), value):
            before, marks = links.carried, []
            long = pool.submit(bulk.execute_command, *command)
            while not long.done():
                clients[0].incr(prefix + "short")
                marks.append((links.carried - before) / LONG_BYTES)
            assert [long.result()].count(reply)
            assert any(0.2 < mark < 0.9 for mark in marks)


def test_a_long_read_is_repeated_when_its_node_dies():
    with linked("abb") as (cluster, clients, links), concurrent.futures.ThreadPoolExecutor() as pool:
        value = os.urandom(LONG_BYTES // 2)
        clients[0].set(THERE, value)
        agree(clients[1:])
        serving = target_of(clients, 0, (1, 2))
        before, links.bytes_per_second = links.carried, 4e6
        long = pool.submit(client(cluster, 0, decode_responses=False).get, THERE)
        until(lambda: links.carried > before + 1e6)
        cluster.nodes[serving].kill()
        assert [long.result()].count(value)


def target_of(clients, asking, among):
    before = {i: clients[i].info()["groups_commands_served"] for i in among}
    for _ in range(20):
        clients[asking].delete(THERE + "none")
    return max(among, key=lambda i: clients[i].info()["groups_commands_served"] - before[i])


@pytest.fixture(scope="module")
def four():
    with grouped("aabb", "--threads", "1") as both:
        yield both


def subscribed(c, channel="changes"):
    subscriber = c.pubsub()
    subscriber.subscribe(channel)
    assert subscriber.get_message(timeout=60)
    return subscriber


def timeouts(c):
    return c.info().get("groups_message_timeouts", 0)


def heat(c, key):
    reads = c.pipeline(transaction=False)
    for _ in range(60):
        reads.get(key)
    reads.execute()


@pytest.mark.parametrize("form", ["pipeline", "transaction", "script", "event"])
def test_a_subscriber_reads_the_write_before_a_message(four, form):
    clients = four[1]
    for c in clients:
        c.config_set("notify-keyspace-events", "E$" if form == "event" else "")
    for writer, reader in (2, 0), (3, 0), (1, 0), (0, 2), (0, 3):
        agree(clients[2:])
        key, c = f"{THERE}{form}{writer}{reader}", clients[reader]
        with subscribed(c, "__keyevent@0__:set" if form == "event" else "changes") as subscriber:
            connection = clients[writer].connection_pool.get_connection("SET")
            for n in range(15):
                heat(c, key)
                both, before = [("SET", key, n), ("PUBLISH", "changes", n)], timeouts(c)
                commands = {"transaction": [("MULTI",), *both, ("EXEC",)], "script": [("EVAL", SCRIPT, 1, key, n)]}.get(form, both)
                connection.send_packed_command(connection.pack_commands(commands))
                until(lambda: subscriber.get_message(timeout=60)["data"] in (key, str(n)))
                assert c.get(key) == str(n) or timeouts(c) > before
                for _ in commands:
                    connection.read_response()
    assert sum(map(timeouts, clients)) < 5  # only a stall of the machine causes one


def test_a_message_waits_for_a_replica_but_not_for_ever(four):
    cluster, clients = four
    serving = target_of(clients, 0, (2, 3))
    before = timeouts(clients[0])
    with subscribed(clients[0]) as subscriber:
        freeze(cluster.nodes[serving].pid())
        try:
            for n in range(50):
                clients[5 - serving].pipeline(transaction=False).set(THERE, n).publish("changes", n).execute()
            assert [subscriber.get_message(timeout=60)["data"] for _ in range(50)] == list(map(str, range(50)))
            assert (clients[0].get(THERE), timeouts(clients[0])) == ("49", before)
        finally:
            os.kill(cluster.nodes[serving].pid(), signal.SIGCONT)


def test_a_script_publishes_after_the_earlier_writes_of_its_pipeline():
    with grouped("abc", "--threads", "1") as (cluster, clients), subscribed(clients[0]) as subscriber:
        c, first, second = clients[0], key_in(1, 3), key_in(2, 3)
        c.mset({first: 0, second: 0})
        connection = c.connection_pool.get_connection("SET")
        freeze(cluster.nodes[1].pid())
        try:
            connection.send_packed_command(connection.pack_commands([("SET", first, 1), ("EVAL", SCRIPT, 1, second, "late")]))
            for _ in range(3):  # these replies follow that of the script
                c.strlen(second)
            c.publish("changes", "early")
        finally:
            os.kill(cluster.nodes[1].pid(), signal.SIGCONT)
        assert [subscriber.get_message(timeout=60)["data"] for _ in range(2)] == ["early", "late"]


def test_a_message_waits_for_its_write_in_a_group_with_all_slots():
    with grouped("aa") as (_, clients), subscribed(clients[1]) as subscriber:
        for n in range(1, 6):
            before = timeouts(clients[1])
            clients[0].pipeline(transaction=False).set("page", os.urandom(n << 20)).publish("changes", n).execute()
            assert subscriber.get_message(timeout=60)["data"] == str(n)
            assert clients[1].strlen("page") == n << 20 or timeouts(clients[1]) > before


def test_a_route_turns_to_the_node_with_all_keys_and_a_scan_goes_on():
    with grouped("ab", own={1: ["--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru"]}) as (cluster, clients):
        early = {f"{THERE}early{n}" for n in range(300)}
        clients[0].mset(dict.fromkeys(early, 1))
        scan = clients[0].scan_iter(f"{THERE}early*", count=50)
        found = {next(scan) for _ in range(100)}
        clients.append(add(cluster, "b"))
        until(lambda: target_of(clients, 0, (1, 2)) == 2, 60)
        for at in range(30):
            clients[0].mset({f"{THERE}{at}:{n}": "x" * 1000 for n in range(100)})
        assert clients[0].dbsize() == 3300 > int(clients[1].info("memory")["keys_in_memory"])
        assert found.union(scan) == early


def test_keys_and_flush_through_a_small_node_cover_the_large_one_of_another_region():
    small = ["--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru"]
    with grouped("abb", own={0: ["--region", "edge"], 1: ["--region", "edge", *small], 2: ["--region", "hub"]}) as (_, clients):
        until(lambda: target_of(clients, 0, (1, 2)) == 1, 60)
        for at in range(30):
            clients[2].mset({f"{THERE}{at}:{n}": "x" * 1000 for n in range(100)})
        until(lambda: len(clients[0].keys()) == len(set(clients[0].scan_iter(count=500))) == 3000)
        clients[0].flushall()
        until(lambda: clients[2].dbsize() == 0)
