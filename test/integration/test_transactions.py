"""Transactions of real clients on real nodes: MULTI, EXEC and WATCH, as redis-py's pipelines use them."""
import random
import socket
import threading

import pytest
import redis

from servers import Cluster, agree, connected, until

ACCOUNTS = [f"account:{i}" for i in range(20)]  # in different shards
TAGGED = [f"{{bank}}:{i}" for i in range(5)]  # in one shard


@pytest.fixture(scope="module")
def nodes():
    with Cluster(2) as cluster:
        clients = [redis.Redis("127.0.0.1", port=port, socket_timeout=30) for port in cluster.ports]
        connected(clients)
        yield clients


@pytest.fixture
def a(nodes):
    nodes[0].flushall()
    agree(nodes)
    return nodes[0]


@pytest.fixture
def b(nodes):
    return nodes[1]


def in_threads(*functions):
    """Runs them all at once. An exception in one of them is raised here."""
    wrong = []

    def run(function):
        try:
            function()
        except BaseException as e:
            wrong.append(e)

    threads = [threading.Thread(target=run, args=(f,)) for f in functions]
    [t.start() for t in threads]
    [t.join() for t in threads]
    if wrong:
        raise wrong[0]


def test_the_default_pipeline_is_a_transaction(a):
    with a.pipeline() as p:
        assert p.incr("n").incr("n").hset("h", "f", 1).get("n").execute() == [1, 2, 1, b"2"]
        p.incr("n").sadd("n", "x").incr("n")
        with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
            p.execute()
        assert a.get("n") == b"4"  # as in Redis, the others are done
        p.incr("n").execute_command("NOSUCH")
        with pytest.raises(redis.ResponseError, match="unknown command"):
            p.execute()
        assert a.get("n") == b"4"  # and none, if one is not understood


def test_no_increment_is_lost_between_watch_and_exec(a):
    def increment(p):
        value = int(p.get("n") or 0)
        p.multi()
        p.set("n", value + 1)

    in_threads(*[lambda: [a.transaction(increment, "n") for _ in range(200)]] * 4)
    assert a.get("n") == b"800"


def test_a_watch_notices_what_another_node_writes(a, b):
    a.set("k", "old")
    until(lambda: b.get("k") == b"old")
    with a.pipeline() as p:
        p.watch("k")
        b.set("k", "new")
        until(lambda: a.get("k") == b"new")
        p.multi()
        p.set("k", "lost update")
        with pytest.raises(redis.WatchError):
            p.execute()
    assert a.get("k") == b"new"


def test_nobody_sees_a_part_of_a_transaction(nodes, a, b):
    """Money moves between accounts, and each reader always counts the same sum: on this node over all shards, on the other in each shard."""
    over = threading.Event()

    def move(seed):
        r = random.Random(seed)
        for _ in range(1000):
            amount = r.randint(1, 100)
            with a.pipeline() as p:
                for accounts in (ACCOUNTS, TAGGED):
                    one, other = r.sample(accounts, 2)
                    p.decrby(one, amount).incrby(other, amount)
                p.execute()

    def movers():
        try:
            in_threads(lambda: move(1), lambda: move(2))
        finally:
            over.set()

    def count(client, accounts, reads):
        while not over.is_set():
            assert sum(int(n or 0) for n in reads(client, accounts)) == 0

    def by_exec(client, accounts):
        with client.pipeline() as p:
            [p.get(account) for account in accounts]
            return p.execute()

    mget = lambda client, accounts: client.mget(accounts)
    in_threads(movers, lambda: count(a, ACCOUNTS, by_exec), lambda: count(a, ACCOUNTS, mget), lambda: count(b, TAGGED, mget))
    agree(nodes)
    assert sum(map(int, b.mget(ACCOUNTS))) == 0 and b.mget(ACCOUNTS) == a.mget(ACCOUNTS)


def test_a_transaction_ends_with_its_connection(a):
    with socket.create_connection(("127.0.0.1", a.connection_pool.connection_kwargs["port"])) as s:
        s.sendall(b"WATCH k\r\nMULTI\r\nSET k 1\r\n")
        assert s.recv(100) == b"+OK\r\n+OK\r\n+QUEUED\r\n"
        assert a.info("clients")["total_watched_keys"] == 1
    until(lambda: a.info("clients")["total_watched_keys"] == 0)
    assert a.get("k") is None
