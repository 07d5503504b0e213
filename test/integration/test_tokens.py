"""Clients that change nodes, and nodes that have just started."""
import time

import pytest
import redis

from differential import Connection
from servers import NO_DISK, Cluster, agree, connected, until


@pytest.fixture(scope="module")
def nodes():
    with Cluster(3) as cluster:
        clients = [redis.Redis(port=port) for port in cluster.ports]
        connected(clients)
        yield clients


def token_of(client):
    return client.execute_command("ANNEAL", "TOKEN")


def has_reached(client, token, ms=60000):
    return client.execute_command("ANNEAL", "AWAIT", token, ms)


def test_what_was_written_and_read_is_there(nodes):
    for i in range(500):
        here, there, last = nodes[i % 3], nodes[(i + 1) % 3], nodes[(i + 2) % 3]
        here.set("login", i)
        token = token_of(here)
        assert len(token) <= 100
        assert has_reached(there, token) == 1
        assert there.get("login") == b"%d" % i
        assert has_reached(last, token_of(there)) == 1  # it has only read it there
        assert last.get("login") == b"%d" % i


def test_time_runs_out(nodes):
    here, there = nodes[:2]
    here.execute_command("DEBUG", "GOSSIP", "PAUSE")
    here.set("secret", 1)
    token, began = token_of(here), time.monotonic()
    assert has_reached(there, token, 200) == 0
    assert time.monotonic() - began >= 0.2
    here.execute_command("DEBUG", "GOSSIP", "RESUME")
    assert has_reached(there, token) == 1
    assert there.get("secret") == b"1"


def test_a_transaction_does_not_wait(nodes):
    here, there = nodes[:2]
    token = token_of(here)
    assert has_reached(there, token) == 1
    with there.pipeline() as p:
        p.execute_command("ANNEAL", "AWAIT", token, 0)
        p.execute_command("ANNEAL", "TOKEN")
        reached, own = p.execute()
    assert reached == 1 and has_reached(here, own) == 1


@pytest.mark.parametrize("token", ["", "x", "1-2", "1-2-", "1-2-3-4", "1-2-3 ", "1-2-G", "12345678901234567-1-1", "-1-1", "A-1-1", "1" * 1000])
def test_bad_tokens_are_errors(nodes, token):
    with pytest.raises(redis.ResponseError, match="invalid token"):
        has_reached(nodes[0], token)


def test_bad_timeouts_are_errors(nodes):
    for timeout, why in ("x", "not an integer"), ("-1", "negative"), ("1.5", "not an integer"):
        with pytest.raises(redis.ResponseError, match=why):
            has_reached(nodes[0], "1-2-3", timeout)


def set_ask_peers(nodes, text):
    for client in nodes:
        client.config_set("ask-peers", text)


READS = {  # what they answer if the key is there, and if it is not
    "get": (b"1", None), "exists": (1, 0), "strlen": (1, 0), "type": (b"string", b"none"), "dump": (None, None), "ttl": (100, -2),
}


@pytest.mark.long
def test_reads_ask_other_nodes(nodes):
    here, there, last = nodes
    set_ask_peers(nodes, "sess: 5000 cart: 5000")
    here.execute_command("DEBUG", "GOSSIP", "PAUSE")  # its writes do not get out, nor its answers
    here.set("sess:1", 1, ex=100)
    assert there.get("sess:1") is None  # nobody answers in time
    until(lambda: there.info("replication")["peers_up"] == 1)
    here.execute_command("DEBUG", "GOSSIP", "RESUME")
    connected(nodes)  # a node is not asked while it is suspected
    set_ask_peers(nodes, "sess: 60000 cart: 60000")
    for i in range(200):
        for command, (want, _) in READS.items():
            began = time.monotonic()
            here.set("sess:%s%d" % (command, i), 1, ex=100)
            reply = there.execute_command(command, "sess:%s%d" % (command, i))
            if command == "ttl":  # it is rounded
                assert abs(reply - want) <= 0.5 + time.monotonic() - began
            else:
                assert reply == want or command == "dump" and reply, command
        here.hset("cart:%d" % i, mapping={"apple": 1, "pear": i})
        assert last.hgetall("cart:%d" % i) == {b"apple": b"1", b"pear": b"%d" % i}
        here.rpush("cart:l%d" % i, "a", "b", "c")
        assert last.lrange("cart:l%d" % i, 0, -1) == [b"a", b"b", b"c"]
        here.zadd("cart:z%d" % i, {"a": 2, "b": 1})
        assert last.zrange("cart:z%d" % i, 0, -1) == [b"b", b"a"]
        here.incrby("cart:n%d" % i, 7)
        assert last.get("cart:n%d" % i) == b"7"
    with redis.Redis(port=there.get_connection_kwargs()["port"], socket_timeout=30) as impatient:
        for command, (_, want) in READS.items():
            assert impatient.execute_command(command, "sess:none") == want  # both say that they have nothing, so it does not wait for the minute
    set_ask_peers(nodes, "")


def test_deleted_keys_are_not_shown(nodes):
    """The other nodes still have them."""
    here, there = nodes[:2]
    set_ask_peers(nodes, "sess: 200")
    for i in range(100):
        here.set("sess:out%d" % i, 1)
        assert has_reached(there, token_of(here)) == 1
        there.delete("sess:out%d" % i)
        assert there.get("sess:out%d" % i) is None
    set_ask_peers(nodes, "")


def test_revoked_keys_are_not_shown(nodes):
    """A login that another node takes at the same time is void, though it has not arrived yet."""
    here, there = nodes[:2]
    set_ask_peers(nodes, "sess: 200")
    for i in range(100):
        here.set("sess:void%d" % i, 1)
        there.execute_command("REVOKE", "sess:void%d" % i, "EX", 100)
        assert there.get("sess:void%d" % i) is None
    set_ask_peers(nodes, "")


def test_a_token_stands_for_what_other_nodes_have_shown(nodes):
    here, there, last = nodes
    set_ask_peers(nodes, "sess: 60000")
    for i in range(200):
        here.set("sess:seen%d" % i, 1)
        assert there.get("sess:seen%d" % i) == b"1"
        assert has_reached(last, token_of(there)) == 1
        assert last.eval("return redis.call('GET', ARGV[1])", 0, "sess:seen%d" % i) == b"1"  # nobody is asked for an undeclared key
    set_ask_peers(nodes, "")


def test_ask_peers_is_checked(nodes):
    for text, why in ("20", "a prefix and a number"), ("sess: 20ms", "a prefix and a number"), ("sess: 0", "between 1 and 60000"), ("a 1 2", "a prefix"):
        with pytest.raises(redis.ResponseError, match=why):
            nodes[0].config_set("ask-peers", text)
    nodes[0].config_set("ask-peers", "a: 1 b: 2")
    assert nodes[0].config_get("ask-peers") == {"ask-peers": "a: 1 b: 2"}
    nodes[0].config_set("ask-peers", "")


@pytest.mark.long
def test_a_node_answers_when_it_has_what_the_others_had():
    with Cluster(2, *NO_DISK) as cluster:
        clients = [redis.Redis(port=port) for port in cluster.ports]
        connected(clients)
        for first in range(0, 100_000, 10_000):
            clients[0].mset({"key%d" % i: "x" * 100 for i in range(first, first + 10_000)})
        agree(clients)
        cluster.nodes[1].kill()
        cluster.start(1, "--join-patience-ms", "60000")
        assert clients[1].dbsize() == 100_000
        assert clients[1].info("persistence")["joining"] == 0


@pytest.mark.long
def test_a_node_does_not_wait_for_ever():
    with Cluster(2, *NO_DISK) as cluster:
        clients = [redis.Redis(port=port) for port in cluster.ports]
        connected(clients)
        clients[0].set("key", 1)
        clients[0].execute_command("DEBUG", "GOSSIP", "PAUSE")

        def is_seen_joining():
            """False if the node's patience ended before the test had looked."""
            cluster.nodes[1].kill()
            cluster.start(1, "--join-patience-ms", "1500", loaded=False)
            until(lambda: clients[1].info("persistence")["joining"] or cluster.nodes[1].has_loaded())  # it reads its disk first
            reply = Connection(cluster.ports[1]).ask(b"GET", b"key")
            info = clients[1].info("persistence")
            if info["joining"]:
                assert info["loading"] == 1 and reply.startswith(b"LOADING") and b"getting data from the others" in reply
            return info["joining"] == 1

        until(is_seen_joining)
        until(cluster.nodes[1].has_loaded)
        assert clients[1].get("key") is None
        clients[0].execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: clients[1].get("key") == b"1")
