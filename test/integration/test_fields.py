"""Fields of hashes expire for all commands, on all nodes, and across restarts."""
import os
import shutil
import subprocess

import pytest
import redis

from servers import Cluster, agree, connected, until

FAR = 9999999999999


def clients_of(cluster):
    clients = [redis.Redis("127.0.0.1", port=port, socket_timeout=60) for port in cluster.ports]
    connected(clients)
    return [c.execute_command for c in clients], clients


def heard(listener):
    messages = []
    until(lambda: messages.append(listener.get_message(timeout=0.1)) or messages[-1])
    return messages[-1]["data"]


@pytest.fixture(scope="module")
def pair():
    with Cluster(2, "--notify-keyspace-events", "KA", "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru",
                 "--evicted-reads-ms", "30000") as cluster:
        cluster.says, cluster.clients = clients_of(cluster)
        yield cluster


def test_an_expired_field_is_absent_for_all_commands_and_is_removed(pair):
    say, client = pair.says[0], pair.clients[0]
    say("HSET", "some", "stays", 1)
    say("RPUSH", "names", "some")
    for key in ("some", "all"):
        say("HSETEX", key, "PX", 1, "FIELDS", 2, "a", 1, "b", 2)
    until(lambda: not client.exists("all"))
    assert client.type("all") == b"none" and client.keys("all") == []
    assert client.hlen("some") == 1 and client.hscan("some")[1] == client.hgetall("some") == {b"stays": b"1"}
    assert set(client.hrandfield("some", -20)) == {b"stays"}
    assert client.sort("names", by="nosort", get="*->a") == [None]
    assert client.hincrby("some", "a", 5) == 5 and say("HTTL", "some", "FIELDS", 2, "a", "b") == [-1, -2]
    client.delete("some", "names")
    until(lambda: all(c.dbsize() == 0 for c in pair.clients))


def test_copies_have_the_expiries_of_the_fields(pair):
    say = pair.says[0]
    say("HSET", "from", "a", 1, "b", 2)
    say("HPEXPIREAT", "from", FAR, "FIELDS", 1, "a")
    say("COPY", "from", "copied")
    say("RENAME", "copied", "renamed")
    say("MOVE", "renamed", 1)
    agree(pair.clients)
    other = redis.Redis("127.0.0.1", port=pair.ports[1], db=1)
    assert other.execute_command("HPEXPIRETIME", "renamed", "FIELDS", 2, "a", "b") == [FAR, -1]
    say("FLUSHALL")


def test_all_nodes_tell_of_the_expiries_of_fields(pair):
    listeners = [c.pubsub(ignore_subscribe_messages=True) for c in pair.clients]
    for listener in listeners:
        listener.subscribe("__keyspace@0__:told")
        assert listener.parse_response()[0] == b"subscribe"

    def all_hear(*events):
        for listener in listeners:
            assert [heard(listener) for _ in events] == list(events)

    say = pair.says[0]
    say("HSETEX", "told", "PXAT", FAR, "FIELDS", 2, "a", 1, "b", 2)
    all_hear(b"hset", b"hexpire")
    say("HPERSIST", "told", "FIELDS", 1, "a")
    all_hear(b"hpersist")
    say("HGETDEL", "told", "FIELDS", 1, "a")
    all_hear(b"hdel")
    say("HPEXPIRE", "told", 300, "FIELDS", 1, "b")
    assert [heard(listeners[0]) for _ in range(3)] == [b"hexpire", b"hexpired", b"del"]


def test_a_client_that_tracks_a_hash_hears_when_a_field_expires(pair):
    listener = pair.clients[0].pubsub(ignore_subscribe_messages=True)
    listener.execute_command("CLIENT", "ID")
    number = listener.parse_response()
    listener.subscribe("__redis__:invalidate")
    until(lambda: pair.clients[0].pubsub_numsub("__redis__:invalidate")[0][1])
    reader = redis.Redis("127.0.0.1", port=pair.ports[0], single_connection_client=True)
    reader.execute_command("CLIENT", "TRACKING", "ON", "REDIRECT", number, "BCAST", "NOLOOP", "PREFIX", "tracked")
    reader.execute_command("HSET", "tracked", "stays", 1)
    reader.execute_command("HSETEX", "tracked", "PX", 50, "FIELDS", 1, "a", 1)
    assert heard(listener) == [b"tracked"]
    assert reader.hkeys("tracked") == [b"stays"]
    reader.delete("tracked")


def test_an_evicted_hash_comes_back_with_its_expiries(pair):
    pair.says[0]("HSETEX", "evicted", "PXAT", FAR, "FIELDS", 2, "a", "x" * 500, "b", 2)
    agree(pair.clients)
    until(lambda: pair.says[1]("DEBUG", "EVICT") == 0)
    assert pair.says[1]("HPERSIST", "evicted", "FIELDS", 1, "b") == [1]
    assert pair.says[1]("HPEXPIRETIME", "evicted", "FIELDS", 2, "a", "b") == [FAR, -1]
    pair.says[1]("DEL", "evicted")


def test_a_new_node_loads_a_file_with_expiries_of_fields(pair):
    pair.says[0]("HSETEX", "filed", "PXAT", FAR, "FIELDS", 1, "a", 1)
    with Cluster(1) as cluster:
        directory = os.path.join(cluster.dir, "n0")
        cluster.nodes[0].kill()
        shutil.rmtree(directory)
        os.mkdir(directory)
        subprocess.run(["redis-cli", "-p", str(pair.ports[0]), "--rdb", os.path.join(directory, "dump.rdb")], check=True, timeout=60)
        cluster.start(0, "--join", "")
        (say,), _ = clients_of(cluster)
        until(lambda: say("HPEXPIRETIME", "filed", "FIELDS", 1, "a") == [FAR])
    pair.says[0]("DEL", "filed")


def test_expiries_of_fields_are_in_checkpoints_and_in_the_log():
    with Cluster(1, "--appendonly", "yes") as cluster:
        (say,), _ = clients_of(cluster)
        say("HSETEX", "h", "PXAT", FAR, "FIELDS", 2, "a", 1, "b", 2)
        say("SAVE")
        say("HPEXPIREAT", "h", FAR - 1, "FIELDS", 1, "b")
        cluster.nodes[0].kill()
        cluster.start(0)
        (say,), _ = clients_of(cluster)
        assert say("HPEXPIRETIME", "h", "FIELDS", 2, "a", "b") == [FAR, FAR - 1]
        assert say("OBJECT", "ENCODING", "h", infotype="encoding") == b"listpackex"
