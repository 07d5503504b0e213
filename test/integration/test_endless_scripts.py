"""A node with one thread serves on beside a script that never ends."""
import contextlib
import os
import socket
import urllib.request

import pytest
import redis

from differential import Connection
from servers import NO_DISK, Cluster, free_port, until

READS = "redis.call('EXISTS', KEYS[1]) while ARGV[1] do end"
WRITES = "redis.call('SET', KEYS[1], ARGV[1] or 'whole') while ARGV[1] do end"
OPTIONS = ["--threads", "1", "--busy-reply-threshold", "10"]
ENDS_THE_TEST = {"shutdown", "script|kill", "anneal|leave", "client|pause", "client|kill"}


def send(port, *commands):
    """Returns a new connection, on which these are sent at once."""
    words = [[str(word).encode() for word in (c.split() if isinstance(c, str) else c)] for c in commands]
    connection = socket.create_connection(("127.0.0.1", port), timeout=30)
    connection.sendall(b"".join(b"*%d\r\n" % len(c) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in c) for c in words))
    return connection


def begin(port, script, in_transaction=False):
    """The script has been quick so far, and follows writes that are not logged yet."""
    client, endless = redis.Redis(port=port), ["EVAL", script, 1, "{held}k", "half"]
    for _ in range(3):
        client.eval(script, 1, "{held}k")
    connection = send(port, "MSET {held}before 1 before 1", *(["MULTI", endless, "EXEC"] if in_transaction else [endless]))
    probe = Connection(port)
    until(lambda: (probe.ask(b"GET", b"{held}k") or b"").startswith(b"BUSY"))
    return connection


def every_command(port):
    for row in Connection(port).ask(b"COMMAND"):
        for name, arity, *_ in row[9] or [row]:
            words = name.decode().split("|")
            missing = abs(int(arity[1:])) - len(words)
            if name.decode() not in ENDS_THE_TEST:
                yield words + (["{held}other"] + ["1"] * missing)[:missing]


@pytest.mark.long
@pytest.mark.parametrize("script, in_transaction", [(READS, True), (WRITES, False)], ids=["holds-all", "writes"])
def test_no_client_makes_the_thread_wait(script, in_transaction):
    http = free_port()
    with Cluster(1, *OPTIONS, "--appendonly", "yes", "--http-port", str(http), "--acl-replicate", "yes") as cluster:
        port = cluster.ports[0]
        client, waits = redis.Redis(port=port, socket_timeout=30), Connection(port)
        assert client.set("{held}expires", 1, px=100) and waits.ask(b"SET", b"{held}mine", b"1") == b"+OK"
        assert waits.ask(b"WATCH", b"{held}k") == b"+OK"
        commands = ["WATCH {held}k", "CLIENT TRACKING on", "XREAD BLOCK 0 STREAMS {held}s $"] + 20 * ["BLPOP {held}q 0"]
        leave = [send(port, c) for c in commands]
        until(lambda: client.info()["blocked_clients"] == 21)
        kept = [send(port, "BLPOP {held}q 0.05"), begin(port, script, in_transaction)]
        for connection in leave:
            connection.close()
        assert waits.ask(b"UNWATCH") == b"+OK" and waits.ask(b"WAIT", b"0", b"0") == b":0"
        for classes in ["KEA", ""]:
            assert client.config_set("notify-keyspace-events", classes)
        for command in [*every_command(port), "CLIENT TRACKING on", "WAITAOF 1 0 0", "INFO everything", "CONFIG SET maxmemory 1gb"]:
            with send(port, command, "RESET", "MULTI", command, "EXEC"):
                assert client.ping(), command
        for page in ["metrics", "healthz"]:
            assert urllib.request.urlopen(f"http://127.0.0.1:{http}/{page}", timeout=30).read()
        assert client.eval("return 1", 0) == 1
        assert in_transaction or client.set("beside", 1)
        if script == READS:
            assert client.script_kill()
            until(lambda: not client.info()["rdb_bgsave_in_progress"])
        else:
            cluster.nodes[0].kill()
            cluster.start(0)
            assert redis.Redis(port=port).mget("{held}k", "{held}before", "before", "beside") == [b"whole", b"1", b"1", b"1"]
        for connection in kept:
            connection.close()


def test_the_temporary_log_of_a_checkpoint_stays_short_and_the_checkpoint_ends_later():
    with Cluster(1, *OPTIONS, *NO_DISK, "--auto-aof-rewrite-min-size", "100kb") as cluster, begin(cluster.ports[0], READS):
        client = redis.Redis(port=cluster.ports[0], socket_timeout=30)
        sizes = [0]

        def has_shrunk():
            client.set("beside", os.urandom(50000))
            try:
                sizes.append(os.path.getsize(os.path.join(cluster.dir, "n0", "anneal-log.tmp")))
            except FileNotFoundError:
                pass
            return sizes[-1] < max(sizes)

        assert client.bgsave()
        until(has_shrunk)
        assert client.set("beside", "last") and client.script_kill()
        until(lambda: not client.info()["rdb_bgsave_in_progress"])
        cluster.nodes[0].kill()
        cluster.start(0)
        assert redis.Redis(port=cluster.ports[0]).mget("{held}before", "beside") == [b"1", b"last"]


@pytest.mark.long
def test_the_store_gets_other_shards_and_shutdown_nosave_ends_the_script(tmp_path):
    def has_value():
        with contextlib.suppress(FileNotFoundError):
            return sum(f.stat().st_size for f in tmp_path.rglob("*") if f.is_file()) > 100000

    options = [*OPTIONS, "--appendonly", "yes", "--object-store", f"file://{tmp_path}"]
    with Cluster(1, *options) as cluster, begin(cluster.ports[0], WRITES):
        client = redis.Redis(port=cluster.ports[0], socket_timeout=30)
        assert client.bgrewriteaof() and client.set("beside", os.urandom(100000))
        until(has_value)
        with send(cluster.ports[0], "SHUTDOWN NOSAVE"):
            assert cluster.nodes[0].process.wait(30) == 0
