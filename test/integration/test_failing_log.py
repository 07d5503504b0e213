"""Clients that are paused, wait or do not read, at the moment when the log on the disk fails. No write is acknowledged that a restart would lose."""
import contextlib
import resource
import socket

import pytest
import redis

from servers import LOCAL, Cluster, connected, until


@pytest.fixture(params=["always", "everysec"])
def cluster(request):
    with Cluster(2, *LOCAL, "--appendonly", "yes", "--appendfsync", request.param, "--logfile", "/dev/null") as nodes:
        nodes.clients = [redis.Redis("127.0.0.1", port, socket_timeout=60) for port in nodes.ports]
        connected(nodes.clients)
        yield nodes


@contextlib.contextmanager
def no_room(cluster):
    """The first node can write to no file."""
    resource.prlimit(cluster.nodes[0].pid(), resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
    try:
        yield
    finally:
        resource.prlimit(cluster.nodes[0].pid(), resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    until(lambda: cluster.clients[0].info("persistence")["aof_last_write_status"] == "ok")


def sent(cluster, *requests):
    """Sends requests to the first node, and returns the file with their replies."""
    with socket.create_connection(("127.0.0.1", cluster.ports[0]), 60) as s:
        s.sendall("".join(request + "\r\n" for request in requests).encode())
        return s.makefile("rb")


def first_words(replies, count):
    return [replies.readline().split()[0].decode() for _ in range(count)]


def has_begun(client, command):
    until(lambda: any(c["cmd"] == command for c in client.client_list()))


def test_writes_that_were_paused_are_not_acknowledged(cluster):
    a = cluster.clients[0]
    a.execute_command("CLIENT", "PAUSE", 600000, "WRITE")
    replies = sent(cluster, "SET a 1", "INCR n")
    has_begun(a, "set")
    with no_room(cluster):
        a.execute_command("CLIENT", "UNPAUSE")
        assert first_words(replies, 2) == ["-MISCONF", "-MISCONF"]
    assert a.set("a", 2)


def test_a_waiting_client_gets_no_item_whose_removal_is_not_in_the_log(cluster):
    a, b = cluster.clients
    replies = sent(cluster, "BLPOP jobs 0")
    has_begun(a, "blpop")
    with no_room(cluster):
        b.rpush("jobs", "job")
        assert first_words(replies, 1) == ["-MISCONF"]


def test_a_write_behind_a_waiting_command_is_not_acknowledged(cluster):
    a = cluster.clients[0]
    replies = sent(cluster, "SET before 1", "WAIT 2 0", "SET behind 1")
    assert first_words(replies, 1) == ["+OK"]
    has_begun(a, "wait")
    with no_room(cluster):
        assert a.client_unblock(next(c["id"] for c in a.client_list() if c["cmd"] == "wait"))
        waited, written = first_words(replies, 2)
        assert waited in (":0", ":1") and written == "-MISCONF"


def test_a_client_that_reads_late_gets_its_earlier_replies_whole(cluster):
    a, value = cluster.clients[0], b"v" * 1000000
    a.set("large", value)
    replies = sent(cluster, "SET before 1", *["GET large"] * 40, "SET behind 1")
    assert first_words(replies, 1) == ["+OK"]
    with no_room(cluster):
        assert all(replies.readline() == b"$1000000\r\n" and replies.readline() == value + b"\r\n" for _ in range(40))
        assert first_words(replies, 1) == ["-MISCONF"]
        assert a.get("before") == b"1"


@pytest.mark.long
def test_a_script_that_has_written_runs_to_its_end(cluster):
    a = cluster.clients[0]
    a.config_set("busy-reply-threshold", 600000)
    pause = "redis.call('publish', 'begun', '') while redis.call('pubsub', 'numsub', 'go')[2] == 0 do end"
    with a.pubsub() as listener:
        listener.subscribe("begun")
        assert listener.get_message(timeout=60)
        replies = sent(cluster, f"""EVAL "redis.call('incr', 'n') {pause} redis.call('incr', 'n')" 1 n""")
        assert listener.get_message(timeout=60)
        with no_room(cluster):
            assert first_words(sent(cluster, "SET other 1"), 1) == ["-MISCONF"]
            listener.subscribe("go")
            assert first_words(replies, 1) == ["-MISCONF"]
            assert first_words(sent(cluster, """EVAL "redis.call('incr', 'n')" 1 n"""), 1) == ["-MISCONF"]
    assert a.get("n") == b"2"
