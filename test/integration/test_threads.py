"""How many threads serve clients, and what they read of a key that all of them ask for."""
import concurrent.futures
import contextlib
import os
import socket

import pytest
import redis
from servers import SERVER, Cluster, Server, free_port, until


def clients_of(cluster, count):
    """Each has a connection of its own, so threads get them in turn."""
    return [redis.Redis(port=cluster.ports[0], single_connection_client=True) for _ in range(count)]


def test_a_process_that_may_use_one_core_has_one_thread(tmp_path):
    port, core = free_port(), min(os.sched_getaffinity(0))
    options = ["--port", str(port), "--gossip-port", str(free_port()), "--dir", str(tmp_path)]
    server = Server(["env", "-u", "ANNEAL_THREADS", "taskset", "-c", str(core), SERVER, *options], port, tmp_path)
    try:
        until(server.has_loaded)
        assert redis.Redis(port=port).info("server")["io_threads"] == 1
    finally:
        server.stop()


@pytest.mark.parametrize("options", [(), ("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru")])
def test_readers_of_a_hot_key_see_whole_values_and_each_acknowledged_write(options):
    def value(n):
        return b"%d " % n * (1 + n % 40)

    acknowledged = [0]

    def read(client):
        while (least := acknowledged[0]) < 100:
            pipeline = client.pipeline(transaction=False)
            for _ in range(50):
                pipeline.get("hot")
            for got in pipeline.execute():
                n = int(got.split()[0])
                assert got == value(n)
                assert n >= least
                least = n

    with Cluster(1, "--threads", "128", *options) as cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        writer, *readers = clients_of(cluster, 4)
        writer.set("hot", value(0))
        until(lambda: all(r.get("hot") for r in readers * 20) and writer.info("stats")["shard_shared_reads"] > 0)
        reading = [pool.submit(read, reader) for reader in readers]
        try:
            for n in range(1, 100):
                writer.set("hot", value(n))
                acknowledged[0] = n
        finally:
            acknowledged[0] = 100
        for one in reading:
            one.result()


def test_a_hot_key_ends_when_it_expires_or_is_purged():
    with Cluster(1, "--threads", "4") as cluster:
        clients = clients_of(cluster, 4)
        clients[0].execute_command("SET", "tagged", "v", "TAG", "t")
        assert [c.get("tagged") for c in clients * 3] == [b"v"] * 12
        clients[0].execute_command("PURGE", "t")
        assert [c.get("tagged") for c in clients] == [None] * 4
        clients[0].set("timed", "v", px=100)
        until(lambda: not any([c.get("timed") for c in clients]))
        assert clients[0].info("stats")["keyspace_hits"] >= 12


def test_client_list_shows_the_silent_connections_of_other_threads():
    """No command of theirs orders the two threads, so the thread sanitizer sees each field that is set too late."""
    with Cluster(1, "--threads", "4") as cluster, contextlib.ExitStack() as held:
        client, = clients_of(cluster, 1)
        for _ in range(8):
            address = "%s:%d" % held.enter_context(socket.create_connection(("127.0.0.1", cluster.ports[0]))).getsockname()
            until(lambda: any(line["addr"] == address and int(line["fd"]) > 0 for line in client.client_list()))
