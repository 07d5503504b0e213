"""Neither a message nor a read through a new route overtakes a write that is slow to replicate."""
import concurrent.futures
import os

import pytest
from groups import client, plan, settle
from servers import Cluster, until
from slow_links import linked
from test_forwarded_order import HERE, THERE, subscribed, target_of

long = pytest.mark.long
PAGE_BYTES, SLOW_BYTES_PER_SECOND = 6_000_000, 2e6
PACED_BYTES = 3_000_000  # a larger value would be pulled instead
PUBLISH = "redis.call('publish', 'changes', 'page')"
SPIN = "for i = 1, 3e6 do end"
SET_PAGE = "redis.call('set', KEYS[1], 'new')"
FORMS = {
    "pipeline": [("SET", "page", "new"), ("PUBLISH", "changes", "page")],
    "pulled": [("SET", "page", bytes(PAGE_BYTES)), ("PUBLISH", "changes", "page")],
    "second message": [("SET", "page", "new"), ("PUBLISH", "unheard", "page"), ("PUBLISH", "changes", "page")],
    "after WAIT": [("SET", "page", "new"), ("WAIT", 0, 1), ("PUBLISH", "changes", "page")],
    "transaction": [("MULTI",), ("PUBLISH", "changes", "page"), ("SET", "page", "new"), ("EXEC",)],
    "slow script": [("EVAL", f"{SET_PAGE} {PUBLISH} {SPIN}", 1, "page")],
    "later script": [("SET", "page", "new"), ("EVAL", f"{SPIN} {PUBLISH}", 0)],
    "decided script": [("SET", "page", "new"), ("EVAL", PUBLISH, 1, "d:lock")],
}


@pytest.fixture(scope="module")
def pair():
    with Cluster(2, "--voters", "1", "--decided-keys", "d:", own={0: ["--voter", "yes"]}) as cluster:
        clients = [client(cluster, i) for i in range(2)]
        until(lambda: all(c.info().get("decided_available") for c in clients), 60)
        yield cluster, clients


def pace(clients):
    """After a large value, the next write to its shard is held back."""
    clients[0].set("page", bytes(PACED_BYTES))
    until(lambda: clients[1].strlen("page") == PACED_BYTES)


@pytest.mark.parametrize("form", [pytest.param(form, marks=[long] * (form != "pipeline")) for form in FORMS])
def test_a_message_follows_a_paced_write(pair, form):
    cluster, clients = pair
    commands = client(cluster, 0).pipeline(transaction=False)
    for command in FORMS[form]:
        commands.execute_command(*command)
    with subscribed(clients[1]) as subscriber, concurrent.futures.ThreadPoolExecutor() as pool:
        pace(clients)
        replies = pool.submit(commands.execute)
        assert subscriber.get_message(timeout=60)["data"] == "page"
        assert clients[1].strlen("page") == (PAGE_BYTES if form == "pulled" else 3)
        replies.result()


def test_a_message_follows_the_paced_write_of_another_client(pair):
    cluster, clients = pair
    with subscribed(clients[1]) as subscriber:
        pace(clients)
        clients[0].set("page", "new")
        client(cluster, 0).publish("changes", "page")
        assert subscriber.get_message(timeout=60)["data"] == "page"
        assert clients[1].strlen("page") == 3


@long
def test_a_message_passes_that_of_a_script_which_still_runs(pair):
    cluster, clients = pair
    with subscribed(clients[0]) as near, subscribed(clients[1]) as far, concurrent.futures.ThreadPoolExecutor() as pool:
        for doublings in range(6):
            script = pool.submit(client(cluster, 0).eval, f"{PUBLISH} for i = 1, ARGV[1] do end", 0, 50_000_000 << doublings)
            assert near.get_message(timeout=60)["data"] == "page"
            client(cluster, 0).publish("changes", "other")
            assert near.get_message(timeout=60)["data"] == "other"
            script.result()
            if [far.get_message(timeout=60)["data"] for _ in range(2)] == ["other", "page"]:
                return
    pytest.fail("each script has held up the other message")


def slow_down(cluster, links, node):
    links.slow_ports, links.bytes_per_second = {cluster.gossip[node]}, SLOW_BYTES_PER_SECOND


@long
@pytest.mark.parametrize("cause", ["stop", "better node"])
def test_a_client_reads_its_write_when_its_route_turns_to_a_node_that_lags(cause):
    with linked("abb") as (cluster, clients, links), concurrent.futures.ThreadPoolExecutor() as pool:
        c, serving = clients[0], target_of(clients, 0, (1, 2))
        changes = c.info()["groups_node_changes"]
        slow_down(cluster, links, 3 - serving)
        size = PAGE_BYTES if cause == "stop" else 3 * PAGE_BYTES  # a new route is kept for some seconds
        c.set(THERE, os.urandom(size))
        if cause == "stop":
            pool.submit(cluster.nodes[serving].stop)
        else:
            clients[serving].execute_command("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
        until(lambda: c.info()["groups_node_changes"] > changes, 60)
        assert c.strlen(THERE) == size


@long
def test_a_subscriber_reads_the_write_before_a_message_when_its_serving_node_dies():
    with linked("abbb", own={3: ["--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"]}) as (cluster, clients, links):
        until(lambda: target_of(clients, 0, (1, 2, 3)) != 3, 60)
        serving = target_of(clients, 0, (1, 2))
        slow_down(cluster, links, 3 - serving)
        with subscribed(clients[0]) as subscriber:
            clients[3].set(THERE, os.urandom(PAGE_BYTES))
            until(lambda: clients[serving].exists(THERE))
            clients[3].pipeline(transaction=False).set(THERE + "version", 1).publish("changes", "page").execute()
            assert subscriber.get_message(timeout=60)["data"] == "page"
        cluster.nodes[serving].kill()
        assert clients[0].strlen(THERE) == PAGE_BYTES


@long
@pytest.mark.parametrize("writer_dies", [False, True])
def test_a_message_waits_for_a_serving_node_on_a_slow_link_while_its_write_can_arrive(writer_dies):
    with linked("abb") as (cluster, clients, links), subscribed(clients[0]) as subscriber:
        c, serving = clients[0], target_of(clients, 0, (1, 2))
        slow_down(cluster, links, serving)
        if writer_dies:
            links.bytes_per_second /= 20
        clients[3 - serving].pipeline(transaction=False).set(THERE, os.urandom(2 * PAGE_BYTES)).publish("changes", "page").execute()
        if writer_dies:
            assert clients[3 - serving].get(HERE) is None  # a round trip behind the message
            subscriber.connection.can_read(timeout=1)
            cluster.nodes[3 - serving].kill()
        assert subscriber.get_message(timeout=60)["data"] == "page"
        assert (c.strlen(THERE), c.info()["groups_message_timeouts"]) == ((0, 1) if writer_dies else (2 * PAGE_BYTES, 0))


@long
def test_a_client_reads_its_write_that_the_old_group_has_relayed():
    """A command that blocks across the migration is always relayed, here to the peer of the client's own node."""
    with concurrent.futures.ThreadPoolExecutor() as pool, linked("abb") as (cluster, clients, links):
        serving = target_of(clients, 0, (1, 2))
        c = clients[3 - serving]
        moved = pool.submit(c.blmove, HERE + "jobs", HERE + "taken", 0)
        until(lambda: clients[0].info()["blocked_clients"])
        plan(clients[0], "DRAIN", "a")
        settle(clients)
        until(lambda: clients[serving].info()["blocked_clients"])
        slow_down(cluster, links, 3 - serving)
        clients[serving].pipeline().set(HERE + "page", os.urandom(PAGE_BYTES)).rpush(HERE + "jobs", "job").execute()
        assert moved.result() == "job"
        assert c.lrange(HERE + "taken", 0, -1) == ["job"]
