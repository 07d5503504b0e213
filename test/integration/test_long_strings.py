"""Changes of parts of long strings: their replies are those of Redis, and they take few bytes in the log."""
import pathlib
import random
import socket

from servers import Cluster, agree, connected, digest, until
from stores import client_of, connect

DENSE = [f"m{i}" for i in range(3000)]


def random_change(rng):
    field = [rng.choice(["u8", "i64", "u13", "i1"]), rng.randrange(30000)]
    return rng.choice([
        ["APPEND", "k", rng.randbytes(rng.randrange(40))],
        ["SETRANGE", "k", rng.randrange(4000), rng.randbytes(rng.randrange(600))],
        ["SETBIT", "k", rng.randrange(35000), rng.randrange(2)],
        ["BITFIELD", "k", "SET", *field, rng.randrange(999), "OVERFLOW", rng.choice(["SAT", "FAIL"]), "INCRBY", *field, 200, "GET", *field],
        ["PFADD", "h", *(rng.randrange(10**6) for _ in range(rng.choice([1, 1, 5, 200])))],
        rng.choice([["SET", "k", "x" * rng.choice([9, 1020, 3000])], ["EXPIRE", "k", 9999], ["PFCOUNT", "h"], ["STRLEN", "k"]]),
    ])


def test_replies_and_values_are_those_of_redis():
    with Cluster(2, redis=True) as cluster:
        clients, theirs = [connect(cluster, i) for i in range(2)], client_of(cluster.redis.port)
        rng = random.Random(2)
        for command in [["PFADD", "h", *DENSE]] + [random_change(rng) for _ in range(600)]:
            assert clients[0].execute_command(*command) == theirs.execute_command(*command), command
        agree(clients)
        for client in clients:
            assert client.get("k") == theirs.get("k")
            assert client.get("h")[16:] == theirs.get("h")[16:]
            assert client.pfcount("h") == theirs.pfcount("h")


def log_bytes(cluster, i):
    return sum(log.stat().st_size for log in pathlib.Path(cluster.dir, f"n{i}").glob("anneal-log.*"))


def test_logs_get_the_changes_only_and_bring_the_string_back():
    with Cluster(2, "--appendonly", "yes", memcached=True) as cluster:
        clients = [connect(cluster, i) for i in range(2)]
        connected(clients)
        writer = clients[0]
        value = random.Random(1).randbytes(300_000)
        writer.set("k", value, ex=9999)
        writer.pfadd("h", *DENSE)
        agree(clients)
        until(lambda: min(log_bytes(cluster, i) for i in range(2)) > len(value))
        before = log_bytes(cluster, 0)
        with socket.create_connection(("127.0.0.1", cluster.memcached[0])) as memcached, memcached.makefile("rb") as replies:
            for n in range(20):
                writer.append("k", "0123456789")
                writer.setrange("k", 1000 * n, "abc")
                writer.setbit("k", 99_999 * n, 1)
                writer.execute_command("BITFIELD", "k", "INCRBY", "u16", 7777 * n, 1)
                writer.pfadd("h", n)
                memcached.sendall(b"append k 0 0 2\r\nmc\r\n")
                assert replies.readline() == b"STORED\r\n"
        assert log_bytes(cluster, 0) - before < 120 * 250
        agree(clients)
        expected = digest(writer), writer.get("k")
        cluster.nodes[1].stop()
        cluster.nodes[0].kill()
        cluster.start(0)
        assert (digest(connect(cluster, 0)), connect(cluster, 0).get("k")) == expected
        cluster.start(1)
