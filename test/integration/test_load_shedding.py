"""Loads whose names and counters alone exceed maxmemory."""
import os
import signal

import pytest

from servers import NO_DISK, Cluster, agree, connected, freeze, until
from stores import Refused, connect, flushed, on_directory
from test_ssd import add_node
from test_store_memory import LOG, MB, OPTIONS, assert_within_bound, restarted, restored

pytestmark = pytest.mark.long

SHORT_KEYS = 300000
TINY = ["--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru"]


def write_short_keys(client, halves="ab"):
    """Each counter, hash and long string gets its second write long after its first one."""
    script = ("for i = ARGV[1], ARGV[1] + 999 do if i % 1000 == 0 then redis.call('APPEND', 'text:' .. i, string.rep(ARGV[2], 1500)) "
              "elseif i % 2 == 0 then redis.call('HSET', 'hash:' .. i, ARGV[2], 1) else redis.call('INCR', 'count:' .. i) end end")
    for half in halves:
        for first in range(0, SHORT_KEYS, 1000):
            client.eval(script, 0, first, half)


def assert_has_whole_short_keys(client):
    script = "local k = KEYS[1] return k:find('hash') and redis.call('HLEN', k) or redis.call('GET', k)"
    client.config_set("maxmemory", 0)
    pipeline = client.pipeline(transaction=False)
    for key in client.keys():
        pipeline.eval(script, 1, key)
    values = pipeline.execute()
    assert len(values) > 10000 and set(values) == {2, b"2", b"a" * 1500 + b"b" * 1500}


@pytest.mark.parametrize("source", ["log", "store"])
def test_a_lone_node_loads_more_keys_than_it_can_name_and_keeps_whole_ones(tmp_path, source):
    with Cluster(1, *OPTIONS, *(LOG if source == "log" else [*NO_DISK, *on_directory(tmp_path)])) as cluster:
        client = connect(cluster, 0)
        for n in range(20):
            client.execute_command("REVOKE", f"session:{n}", "EX", 3600)
        write_short_keys(client)
        for limit in TINY, []:
            if source == "store":
                flushed(client)
            client = (restarted if source == "log" else restored)(cluster, 0, *limit)
            if limit:
                assert_within_bound(client, 4 * MB)
            assert_has_whole_short_keys(client)
            client.mset({f"session:{n}": "back" for n in range(20)})
            assert not client.keys("session:*")


@pytest.mark.parametrize("source", ["log", "store"])
def test_a_load_deletes_no_key_that_a_larger_member_has(tmp_path, source):
    with Cluster(2, *OPTIONS, *(LOG if source == "log" else on_directory(tmp_path))) as cluster:
        _, large = clients = [connect(cluster, i) for i in range(2)]
        connected(clients)
        write_short_keys(clients[0], "a")
        assert clients[0].wait(1, 60000) == 1
        if source == "store":
            flushed(clients[0])
        small = restarted(cluster, 0, *TINY, "--join", "")
        connected([small, large])
        assert "the load has evicted" not in cluster.nodes[0].output()
        assert large.dbsize() == SHORT_KEYS


def test_a_small_node_that_restarts_while_the_larger_one_is_frozen_deletes_none_of_its_keys():
    with Cluster(2, *OPTIONS, *LOG) as cluster:
        small, large = clients = [connect(cluster, i) for i in range(2)]
        connected(clients)
        small.eval("for i = 1, 10000 do redis.call('SET', 'page:' .. i, string.rep('x', 1000)) end", 0)
        agree(clients)
        freeze(cluster.nodes[1].pid())
        try:
            small = restarted(cluster, 0)
            small.config_set("maxmemory-policy", "allkeys-lru", "maxmemory", "4mb")
            until(lambda: small.info()["used_memory"] < 5 * MB)
        finally:
            os.kill(cluster.nodes[1].pid(), signal.SIGCONT)
        agree([small, large])
        assert large.dbsize() == 10000


def test_a_load_that_finds_a_member_after_it_has_deleted_keys_stops_and_loses_none():
    with Cluster(1, *OPTIONS, *LOG) as cluster:
        client = connect(cluster, 0)
        write_short_keys(client, "a")
        add_node(cluster, [])
        cluster.start(1)
        connected([client, connect(cluster, 1)])
        for node in cluster.nodes:
            node.stop()
        refused = Refused(cluster.nodes[0].dir, *LOG, *TINY)
        assert refused.code == 1 and "raise it, or set evict-everywhere to no" in refused.text
        cluster.start(0)
        assert connect(cluster, 0).dbsize() == SHORT_KEYS
