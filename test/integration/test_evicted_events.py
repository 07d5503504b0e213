"""The keyspace event `evicted` names exactly the keys that clients have lost."""
import pytest

from servers import agree, until
from test_ssd import EDGE, FILES, MANY, SOME, ask, nodes, number, pages, ssd, write
from test_store_memory import faulty_ssd  # noqa: F401

pytestmark = pytest.mark.long
EVENTS = ["--notify-keyspace-events", "Egxe"]


def listen(client):
    listener = client.pubsub()
    listener.psubscribe("__keyevent@0__:*")
    assert listener.get_message(timeout=60)["type"] == "psubscribe"
    return listener


def heard(client, listener):
    end = f"__keyevent@0__:{id(listener)}".encode()
    client.publish(end, "")
    events = []
    while (message := listener.get_message(timeout=60))["channel"] != end:
        events += [(message["channel"].split(b":")[1], message["data"])] if message["data"] else []
    return sorted(events)


def check_events(clients, values):
    listeners = [listen(c) for c in clients]
    write(clients[0], values)
    until(lambda: number(clients[-1], "evicted_keys"))
    for c in clients:
        c.config_set("maxmemory-policy", "noeviction")
    agree(clients)
    gone = sorted(key for key, exists in zip(values, ask(clients[0], (["EXISTS", key] for key in values))) if not exists)
    for c, listener in zip(clients, listeners):
        assert heard(c, listener) == [(b"evicted", key) for key in gone]
    return gone


def test_a_lone_node_tells_each_eviction():
    with nodes(EDGE, options=EVENTS) as (_, a):
        assert check_events([a], pages(SOME))


def test_equal_peers_tell_the_eviction_of_keys_whose_values_they_had_dropped():
    with nodes(EDGE, EDGE, options=EVENTS) as (_, a, b):
        listener, values = listen(a), write(a, pages(SOME))
        gone = sorted(key for key in values if not a.get(key))
        assert gone and {(b"evicted", key) for key in gone} <= set(heard(a, listener))


def test_values_that_stay_on_a_peer_cause_no_event():
    with nodes([], EDGE, options=EVENTS) as (_, a, b):
        assert not check_events([a, b], pages(SOME)) and number(b, "evicted_keys")


def test_only_keys_that_leave_the_ssd_are_told(tmp_path):
    with nodes(ssd(tmp_path, FILES) + EDGE, options=EVENTS) as (_, a):
        assert check_events([a], pages(MANY))


def test_a_full_ssd_before_a_larger_peer_tells_each_delete(tmp_path):
    with nodes([], ssd(tmp_path, FILES) + EDGE, options=EVENTS) as (_, large, edge):
        keys = list(write(edge, pages(MANY)))
        agree([large, edge])
        assert 0 < number(edge, "ssd_keys") < MANY
        listener = listen(edge)
        large.delete(*keys)
        agree([large, edge])
        assert heard(edge, listener) == sorted((b"del", key) for key in keys)


def test_a_full_ssd_is_read_for_names_while_no_shard_is_locked(tmp_path, faulty_ssd):  # noqa: F811
    with nodes(ssd(tmp_path / "ssd", FILES) + EDGE, options=EVENTS) as (_, a):
        (tmp_path / "ssd.hangs").touch()
        for key, value in pages(MANY).items():
            a.set(key, value)
            if (tmp_path / "ssd.waits").exists():
                break
        until((tmp_path / "ssd.waits").exists)
        assert not a.exists(*range(100))
        (tmp_path / "ssd.hangs").unlink()


def test_a_key_that_is_removed_in_slices_is_told_once():
    with nodes([], options=EVENTS + ["--maxmemory-policy", "allkeys-lru"]) as (_, a):
        a.eval("for i = 1, 40000 do redis.call('HINCRBY', KEYS[1], i, 1) end", 1, "counters")
        listener = listen(a)
        a.config_set("maxmemory", 500000)
        until(lambda: not a.dbsize() and not number(a, "lazyfree_pending_objects"), 60)
        assert heard(a, listener) == [(b"evicted", b"counters")]
