"""DBSIZE, RANDOMKEY and keyspace events on a small node are those of the large node behind it."""
import pytest

from servers import until
from test_evicted_events import heard, listen
from test_ssd import EDGE, ask, nodes, number

SHAPES = ["SET {} v", "SET {} v EX 3600", "HSET {} f v g w", "HSET {} f v; HINCRBY {} n 1; EXPIRE {} 3600", "RPUSH {} a b; EXPIRE {} 3600"]


def send(client, text, *keys):
    commands = [command.replace("{}", key).split() for key in keys for command in text.split(";")]
    assert ask(client, commands + [["WAIT", 1, 60000]])[-1] == 1


def evict(small):
    until(lambda: small.execute_command("DEBUG", "EVICT") == 0)


def stock(client, prefix="key"):
    keys = [f"{prefix}:{i}" for i in range(len(SHAPES))]
    for shape, key in zip(SHAPES, keys):
        send(client, shape, key)
    return keys


def events(name, keys):
    return [(name.encode(), key.encode()) for key in keys]


def counts(client):
    return {database: (row["keys"], row["expires"]) for database, row in client.info("keyspace").items()}


@pytest.fixture(scope="module")
def running():
    with nodes([], EDGE, options=["--enable-debug-command", "yes"]) as (_, large, small):
        yield large, small


@pytest.fixture
def pair(running):
    running[1].config_set("notify-keyspace-events", "")
    send(running[0], "FLUSHALL", "")
    return running


def test_evicted_keys_are_counted_and_drawn(pair):
    large, small = pair
    keys = stock(large)
    send(large, "COPY {} {} DB 1", *keys[:2])
    evict(small)
    assert number(small, "keys_in_memory") == 1  # the counter
    assert small.dbsize() == 5 and counts(small) == {"db0": (5, 3), "db1": (2, 1)}
    assert {small.randomkey().decode() for _ in range(20)} <= set(keys)
    send(large, "EXPIRE key:0 3600; DEL key:1; HSET key:2 h v; PERSIST key:3; PEXPIRE key:4 1", "")
    until(lambda: counts(small) == {"db0": (3, 1), "db1": (2, 1)})
    small.flushdb()
    assert counts(small) == {"db1": (2, 1)} and small.randomkey() is None


def test_deletes_and_overwrites_of_evicted_keys_are_told(pair):
    large, small = pair
    small.config_set("notify-keyspace-events", "Eg$xen")
    for writer in pair:
        keys = stock(large)
        with listen(small) as listener:
            evict(small)
            send(writer, "DEL {}", *keys)
            assert heard(small, listener) == events("del", keys)
        stock(writer)
        with listen(small) as listener:
            evict(small)
            send(writer, "SET {} new", *keys)
            assert heard(small, listener) == events("set", keys)
        send(writer, "DEL {}", *keys)


@pytest.mark.long
def test_an_evicted_key_expires_once(pair):
    large, small = pair
    small.config_set("notify-keyspace-events", "Egxen")
    keys = stock(large)
    with listen(small) as listener:
        send(large, "PEXPIRE {} 500", *keys)
        evict(small)
        until(lambda: not small.dbsize() and not number(small, "evicted_values"))
        assert [event for event in heard(small, listener) if event[0] != b"expire"] == events("expired", keys)


def test_names_are_kept_only_while_events_are_on(pair):
    large, small = pair
    name_bytes = 100000
    keys = [letter * name_bytes for letter in "ab"]
    send(large, "SET {} v", *keys)
    evict(small)
    until(lambda: number(small, "used_memory") < name_bytes)
    small.config_set("notify-keyspace-events", "Eg")
    until(lambda: number(small, "used_memory") > 2 * name_bytes)
    with listen(small) as listener:
        send(large, "DEL {}", keys[0])
        assert heard(small, listener) == events("del", keys[:1])
    small.config_set("notify-keyspace-events", "")
    until(lambda: number(small, "used_memory") < name_bytes)
