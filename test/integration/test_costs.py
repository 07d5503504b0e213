"""What a node spends when nobody needs it: wake-ups, processor time, messages and memory.

Other work on the machine can only lower these counts. Their limits are far above what is usual, and far below what a loop without a pause causes."""
import glob
import pathlib
import random
import re
import socket
import time

import pytest
import redis

from servers import Cluster, agree, connected, until
from stores import flushed, on_directory

KEYS = 20000


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(2, "--threads", "2", "--appendonly", "yes", *on_directory(tmp_path_factory.mktemp("store"), 500)) as nodes:
        nodes.clients = [redis.Redis("127.0.0.1", port, socket_timeout=60) for port in nodes.ports]
        connected(nodes.clients)
        yield nodes


def for_each_key(client, *commands):
    for first in range(0, KEYS, 1000):
        calls = " ".join("redis.call(%s)" % ",".join(f"'{word[:-1]}'..n" if word.endswith("#") else f"'{word}'" for word in c.split()) for c in commands)
        client.eval(f"for n = {first}, {first + 999} do {calls} end", 0)


def threads(cluster):
    return {path: pathlib.Path(path).read_text() for node in cluster.nodes for path in glob.glob(f"/proc/{node.pid()}/task/*/status")}


def each_thread_sleeps(cluster):
    """A thread that loops without a pause never sleeps. On a busy machine some thread always waits for a core, so each counts by itself."""
    awake = set(threads(cluster))

    def all_have_slept():
        awake.intersection_update(path for path, text in threads(cluster).items() if "(sleeping)" not in text)
        return not awake

    until(all_have_slept)


def spent(cluster):
    """By all nodes so far: wake-ups, bytes to peers, bytes of logs, and segments in the store."""
    infos = [c.info("everything") for c in cluster.clients]
    total = lambda name: sum(info[name] for info in infos)
    return [sum(int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", text, re.M)[1]) for text in threads(cluster).values()),
            total("gossip_bytes_sent"), total("aof_current_size"), total("object_store_segments")]


def is_at_rest(cluster):
    each_thread_sleeps(cluster)
    began, before = time.monotonic(), spent(cluster)
    time.sleep(1.2)
    wakes, gossip, log, segments = ((b - a) / (time.monotonic() - began) for a, b in zip(before, spent(cluster)))
    print(f"each second: {wakes:.0f} wake-ups, {gossip:.0f} bytes of gossip, {log:.0f} of logs, {segments:.1f} segments")
    return wakes < 400 and gossip < 2000 and not log and not segments


@pytest.mark.long
def test_nodes_with_many_keys_and_waiting_clients_come_to_rest(cluster):
    a = cluster.clients[0]
    for_each_key(a, "SET session:# x EX 10000", "INCR count:#")
    a.set("large", random.randbytes(1 << 20))
    requests = [b"BLPOP jobs 0", b"XREAD BLOCK 0 STREAMS s $", b"SUBSCRIBE news", b"GET large\r\n" * 20, b"*2\r\n$3\r\nGET"]
    clients = [socket.create_connection(("127.0.0.1", cluster.ports[0])) for _ in requests]
    for s, request in zip(clients, requests):
        s.sendall(request + b"\r\n")
    agree(cluster.clients)
    flushed(*cluster.clients)
    until(lambda: is_at_rest(cluster))
    for s in clients:
        s.close()
    until(lambda: a.info("clients")["connected_clients"] == 1 and a.info("memory")["mem_clients_normal"] < 100000)


@pytest.mark.parametrize("removal", [("DEL count:# set:# session:#",), ("PEXPIRE count:# 1", "PEXPIRE set:# 1", "PEXPIRE session:# 1")], ids=["deleted", "expired"])
@pytest.mark.long
def test_keys_that_are_gone_take_no_memory_on_any_node(cluster, removal):
    a, b = cluster.clients
    used = lambda: [c.info("memory")["used_memory_dataset"] + c.info("memory")["mem_replication_backlog"] for c in cluster.clients]
    a.flushall()
    for_each_key(a, "SET session:# x EX 10000", "INCR count:#", "SADD set:# a b")
    agree(cluster.clients)
    full = min(used())
    for_each_key(b, *removal)
    until(lambda: max(used()) < full / 10)
    until(lambda: is_at_rest(cluster))
