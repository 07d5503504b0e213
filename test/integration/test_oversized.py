"""A key that can never fit into maxmemory costs no other key."""
import socket
import time

import pytest
import redis

from servers import LOCAL, free_port, until
from test_ssd import MB, ask, nodes, number, pages, ssd, write

SMALL = ["--maxmemory", str(4 * MB), "--maxmemory-policy", "allkeys-lru"]
HUGE = b"x" * (10 * MB)
PAGES = pages(100)
FILL = "for i = 1, 20000 do redis.call(ARGV[1], KEYS[1], i, i .. string.rep('x', 400)) end return 1"
WRITES = [
    ["SET", "huge", HUGE],
    ["APPEND", "huge", HUGE],
    ["SETBIT", "huge", 8 * len(HUGE), 1],
    ["SETRANGE", "huge", len(HUGE), "x"],
    ["MSET", "huge", HUGE, "other", HUGE],
    ["HSET", "huge", *range(2000), "field", HUGE],
    ["RPUSH", "huge", *[b"x" * 1000] * 10000],
    ["EVAL", FILL, 1, "huge", "HSET"],
    ["EVAL", FILL, 1, "huge", "ZINCRBY"],
]


def check_pages(client, what=None):
    memory = {}  # of one moment: the late answer to a repeated fetch brings the large key back briefly

    def fits():
        memory.update(client.info("memory"))
        return memory["used_memory"] <= 4 * MB and memory["keys_in_memory"] <= len(PAGES)

    until(fits)
    assert memory["keys_in_memory"] == len(PAGES), what
    assert client.mget(list(PAGES)) == list(PAGES.values())


@pytest.mark.long
def test_a_lone_node_evicts_only_that_key():
    port = free_port()
    with nodes(["--memcached-port", str(port), "--memcached-max-item-size", "16mb"]) as (_, a):
        a.set("huge", HUGE)
        restore = ["RESTORE", "huge", 0, a.dump("huge")]
        write(a, PAGES)
        a.config_set("maxmemory-policy", "allkeys-lru")
        a.config_set("maxmemory", 4 * MB)
        check_pages(a)
        for command in [restore, *WRITES]:
            a.execute_command(*command)
            check_pages(a, command[0])
        with socket.create_connection(("127.0.0.1", port)) as memcached:
            memcached.sendall(b"set huge 0 0 %d\r\n%s\r\n" % (len(HUGE), HUGE))
            assert memcached.recv(100) == b"STORED\r\n"
        check_pages(a)


def test_a_key_without_ttl_stops_writes_under_a_volatile_policy():
    with nodes(SMALL + ["--maxmemory-policy", "volatile-lru"]) as (_, a):
        write(a, PAGES, "EX", 3600)
        a.set("huge", HUGE)
        with pytest.raises(redis.ResponseError, match="maxmemory"):
            a.append("huge", "x")
        assert a.delete("huge") and a.set("huge", HUGE, ex=3600)
        check_pages(a)


def test_equal_peers_keep_their_keys():
    with nodes(SMALL, SMALL) as (_, a, b):
        write(a, PAGES)
        assert ask(a, [WRITES[0], ["WAIT", 1, 60000]])[1] == 1
        for client in (a, b):
            check_pages(client)


@pytest.mark.long
def test_a_larger_peer_keeps_the_value():
    with nodes([], SMALL) as (_, large, small):
        write(large, PAGES)
        for writer in (large, small):
            assert ask(writer, [WRITES[0], ["WAIT", 1, 60000]])[1] == 1
            check_pages(small)
            assert small.get("huge") == large.get("huge") == HUGE
            check_pages(small)


@pytest.mark.long
@pytest.mark.parametrize("command", [WRITES[0], WRITES[6]], ids=["string", "list"])
def test_an_idle_node_fetches_the_value_only_when_it_fits(command):
    with nodes([], [*SMALL, *LOCAL]) as (_, _, small):
        assert ask(small, [command, ["WAIT", 1, 60000]])[1] == 1
        until(lambda: number(small, "evicted_values"))
        time.sleep(2)  # for two passes over the ghosts
        assert number(small, "gossip_fetches_sent") == 0
        small.config_set("maxmemory", 64 * MB)
        until(lambda: not number(small, "evicted_values"))


def test_a_key_that_is_too_large_for_the_ssd_goes_alone(tmp_path):
    with nodes(ssd(tmp_path) + SMALL) as (_, a):
        write(a, PAGES)
        a.set("huge", HUGE)
        check_pages(a)
