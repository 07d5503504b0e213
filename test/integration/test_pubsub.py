"""Pub/sub with redis-py: subscribers on one node, publishers on another."""
import socket
import time

import pytest
import redis

from servers import Cluster, connected, until


@pytest.fixture(scope="module")
def nodes():
    with Cluster(2) as cluster:
        clients = [redis.Redis("127.0.0.1", port=port) for port in cluster.ports]
        connected(clients)
        yield clients


def listen(client, *channels, patterns=()):
    p = client.pubsub(ignore_subscribe_messages=True)
    if channels:
        p.subscribe(*channels)
    if patterns:
        p.psubscribe(*patterns)
    for _ in (*channels, *patterns):  # each is confirmed
        p.handle_message(p.parse_response())
    return p


def messages(p, count, seconds=20):
    """The next ones, as (pattern, channel, text)."""
    found, deadline = [], time.monotonic() + seconds
    while len(found) < count and time.monotonic() < deadline:
        m = p.get_message(timeout=0.1)
        if m:
            found.append((m["pattern"], m["channel"], m["data"]))
    return found


def test_messages_reach_subscribers_on_all_nodes_once(nodes):
    here, there = listen(nodes[0], "news"), listen(nodes[1], "news", patterns=["n*"])
    assert nodes[0].publish("news", "1") == 1  # subscribers on this node
    assert nodes[1].publish("news", "2") == 2
    assert sorted(messages(here, 2)) == [(None, b"news", b"1"), (None, b"news", b"2")]
    assert sorted(messages(there, 4), key=str) == sorted([(p, b"news", text) for p in (None, b"n*") for text in (b"1", b"2")], key=str)
    assert messages(here, 1, 0.5) == messages(there, 1, 0.5) == []
    here.close()
    there.close()


def test_messages_of_a_publisher_arrive_in_order(nodes):
    p = listen(nodes[1], "numbers")
    pipeline = nodes[0].pipeline(transaction=False)
    for i in range(5000):
        pipeline.publish("numbers", i)
    pipeline.execute()
    assert [int(text) for _, _, text in messages(p, 5000)] == list(range(5000))
    p.close()


def test_a_transaction_publishes_when_it_is_run(nodes):
    p = listen(nodes[1], "done")
    with nodes[0].pipeline() as pipeline:
        pipeline.set("k", "v").publish("done", "k")
        assert pipeline.execute() == [True, 0]
    assert messages(p, 1) == [(None, b"done", b"k")]
    p.close()


def test_a_large_message_arrives_and_one_that_is_too_large_is_refused(nodes):
    p = listen(nodes[1], "big")
    nodes[0].publish("big", b"x" * 3000000)
    assert [len(text) for _, _, text in messages(p, 1)] == [3000000]
    with pytest.raises(redis.ResponseError, match="longer than 4 MB"):
        nodes[0].publish("big", b"x" * (4 << 20))
    p.close()


def test_a_connection_can_be_used_again_after_unsubscribing(nodes):
    p = listen(nodes[1], "a")
    p.unsubscribe()
    p.handle_message(p.parse_response())
    assert nodes[1].pubsub_channels() == []
    assert nodes[0].publish("a", "1") == 0
    p.subscribe("b")
    p.handle_message(p.parse_response())
    nodes[0].publish("b", "2")
    assert messages(p, 1) == [(None, b"b", b"2")]
    p.close()


def test_subscribers_are_counted_on_all_nodes(nodes):
    listeners = [listen(node, "c") for node in nodes] + [listen(nodes[1], "d")]
    for node in nodes:
        until(lambda: node.pubsub_numsub("c", "d", "e") == [(b"c", len(nodes)), (b"d", 1), (b"e", 0)])  # a late answer is left out
        assert node.execute_command("PUBSUB", "SHARDNUMSUB", "c") == [b"c", 0]
    pipeline = nodes[0].pipeline().pubsub_numsub("c")  # a transaction does not wait for other nodes
    assert pipeline.execute() == [[(b"c", 1)]]
    nodes[1].execute_command("DEBUG", "GOSSIP", "PAUSE")
    assert nodes[0].pubsub_numsub("c") == [(b"c", len(nodes) - 1)]
    nodes[1].execute_command("DEBUG", "GOSSIP", "RESUME")
    for p in listeners:
        p.close()


def test_a_subscriber_that_does_not_read_is_disconnected_and_delays_nobody():
    with Cluster(2, "--client-output-buffer-limit", "4mb") as cluster:
        nodes = [redis.Redis("127.0.0.1", port=port) for port in cluster.ports]
        connected(nodes)
        slow = socket.create_connection(("127.0.0.1", cluster.ports[1]))
        slow.sendall(b"SUBSCRIBE c\r\n")
        until(lambda: nodes[1].pubsub_numsub("c") == [(b"c", 1)])
        p = listen(nodes[1], "c")
        for i in range(40):
            nodes[0].publish("c", b"%d" % i * 500000)
            assert len(messages(p, 1)) == 1
        until(lambda: nodes[1].pubsub_numsub("c") == [(b"c", 1)])
        assert nodes[1].info("stats")["client_output_buffer_limit_disconnections"] == 1
        slow.close()
        p.close()


def test_messages_reach_all_nodes_of_other_regions_once():
    with Cluster(4) as cluster:
        for i in range(4):
            cluster.nodes[i].stop()
            cluster.start(i, "--region", "west" if i < 2 else "east")
        nodes = [redis.Redis("127.0.0.1", port=port) for port in cluster.ports]
        connected(nodes)
        ears = [listen(node, "c", "ready") for node in nodes]
        until(lambda: nodes[1].publish("ready", "") and all([messages(p, 1, 0.5) for p in ears]))  # regions have found their relays
        nodes[1].publish("ready", "last")
        for p in ears:
            until(lambda: messages(p, 1) == [(None, b"ready", b"last")])
        for i in range(100):
            nodes[1].publish("c", i)
        for p in ears:
            assert [int(text) for _, _, text in messages(p, 100)] == list(range(100))
            assert messages(p, 1, 0.2) == []
            p.close()


def test_a_subscriber_may_exceed_the_soft_limit_for_a_while_only():
    with Cluster(1, "--client-output-buffer-limit", "normal 1gb 0 0 pubsub 64mb 1mb 1") as cluster:
        node = redis.Redis("127.0.0.1", port=cluster.ports[0])
        slow = socket.create_connection(("127.0.0.1", cluster.ports[0]))
        slow.sendall(b"SUBSCRIBE c\r\n")
        until(lambda: node.pubsub_numsub("c") == [(b"c", 1)])
        for _ in range(20):  # more than sockets take, and less than the hard limit
            node.publish("c", b"x" * 1000000)
        until(lambda: node.pubsub_numsub("c") == [(b"c", 0)])
        assert node.info("stats")["client_output_buffer_limit_disconnections"] == 1
        assert node.config_set("client-output-buffer-limit", "pubsub 0 0 0")
        assert node.config_get("client-output-buffer-limit") == {"client-output-buffer-limit": "normal 1073741824 0 0 slave 0 0 0 pubsub 0 0 0"}
        slow.close()
