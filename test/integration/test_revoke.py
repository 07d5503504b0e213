"""A logout stays a logout: REVOKE and the option final-deletes, on real nodes."""
import pytest
import redis

from servers import Cluster, agree, connected, until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(3, "--final-deletes", "sess: 3600 cart: 1", "--appendonly", "yes") as cluster:
        yield cluster


@pytest.fixture
def clients(cluster):
    clients = [redis.Redis("127.0.0.1", port=port, socket_timeout=60, decode_responses=True) for port in cluster.ports]
    connected(clients)
    return clients


def pause(client, paused):
    client.execute_command("DEBUG", "GOSSIP", "PAUSE" if paused else "RESUME")


def test_a_request_does_not_bring_back_a_session_that_another_node_ended(clients):
    a, b, c = clients
    a.set("sess:1", "user 7", ex=600)
    a.set("other:1", "x")
    agree(clients)
    pause(b, True)
    assert a.delete("sess:1", "other:1") == 2
    assert b.set("sess:1", "user 7, seen again", ex=600) and b.set("other:1", "y")
    pause(b, False)
    until(lambda: b.get("sess:1") is None)
    agree(clients)
    assert [x.get("sess:1") for x in clients] == [None] * 3
    assert [x.get("other:1") for x in clients] == ["y"] * 3  # an ordinary DEL loses
    assert [x.set("sess:1", "z") for x in clients] == [None] * 3


def test_a_session_can_be_ended_on_a_node_that_does_not_know_it_yet(clients):
    a, b, c = clients
    pause(a, True)
    a.set("sess:2", "user 8")
    assert b.delete("sess:2") == 0
    pause(a, False)
    until(lambda: a.get("sess:2") is None)
    agree(clients)
    assert [x.exists("sess:2") for x in clients] == [0] * 3


@pytest.mark.parametrize("end", ["unlink", "getdel", "transaction", "script", "revoke"])
def test_every_way_to_delete_is_final(clients, end):
    a, b, c = clients
    key = "sess:" + end
    a.set(key, "1")
    if end == "transaction":
        with a.pipeline() as p:
            assert p.delete(key).set(key, "2").execute() == [1, None]
    elif end == "script":
        assert a.eval("redis.call('DEL', KEYS[1]) return redis.call('SET', KEYS[1], 2)", 1, key) is None
    elif end == "revoke":
        assert a.execute_command("REVOKE", key, "EX", 100) == 1
    else:
        assert getattr(a, end)(key) in (1, "1")
    agree(clients)
    assert [x.set(key, "3") for x in clients] == [None] * 3
    assert [x.hset(key, "f", "3") for x in clients] == [0] * 3


def test_no_way_to_end_a_session_is_undone_by_a_node_that_was_cut_off():
    endings = {
        "sess:expire": ("EXPIRE", 0),
        "sess:pexpireat": ("PEXPIREAT", 1),
        "sess:set": ("SET", "x", "EXAT", 1),
        "sess:rename": ("RENAME", "sess:renamed"),
        "sess:hdel": ("HDEL", "user"),
        "sess:store": ("SINTERSTORE", "nothing"),
        "sess:7_LOCK": ("DEL",),
    }
    with Cluster(2, "--final-deletes", "sess: 3600 except *_LOCK") as two:
        a, b = both = [redis.Redis("127.0.0.1", port=port, socket_timeout=60, decode_responses=True) for port in two.ports]
        connected(both)
        for key in endings:
            a.hset(key, "user", 7)
        agree(both)
        pause(b, True)
        for key, (command, *rest) in endings.items():
            a.execute_command(command, key, *rest)
            assert b.hset(key, "seen", 1) == 1
        assert b.set("sess:unheard", "user 8") and not a.expire("sess:unheard", 0)
        pause(b, False)
        until(lambda: all(sorted(x.keys()) == ["sess:7_LOCK", "sess:renamed"] for x in both))
        agree(both)
        assert [x.hgetall("sess:renamed") for x in both] == [{"user": "7"}] * 2
        assert [x.hset(key, "user", 7) for x in both for key in endings if key != "sess:7_LOCK"] == [0] * 12


def test_it_outlives_restarts_and_flushes_and_then_ends(cluster, clients):
    a, b, c = clients
    assert a.delete("cart:1") == 0 and a.delete("sess:3") == 0
    b.flushall()
    cluster.nodes[0].stop()
    cluster.start(0)
    assert a.set("sess:3", "1") is None
    until(lambda: a.set("cart:1", "1"))
    assert a.get("cart:1") == "1"


def test_the_option_can_change_while_the_server_runs(clients):
    a = clients[0]
    assert a.config_get("final-deletes") == {"final-deletes": "sess: 3600 cart: 1"}
    with pytest.raises(redis.ResponseError, match="prefix and a number"):
        a.config_set("final-deletes", "sess:")
    a.config_set("final-deletes", "")
    a.set("sess:4", "1")
    a.delete("sess:4")
    assert a.set("sess:4", "2")
    a.config_set("final-deletes", "sess: 3600 cart: 1")
