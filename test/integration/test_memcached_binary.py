"""memcached's binary protocol: beside a real memcached, with users, and when the node has to wait or fails."""
import collections
import contextlib
import os
import random
import resource
import socket
import struct
import subprocess

import pytest
import redis

from certificates import Authority
from servers import Cluster, Server, agree, connected, free_port, until

GET, SET, ADD, REPLACE, DELETE, INCR, DECR, QUIT, FLUSH, GETQ, NOOP, VERSION, GETK, GETKQ, APPEND, PREPEND, STAT = range(0x11)
SETQ, ADDQ, REPLACEQ, DELETEQ, INCRQ, DECRQ, QUITQ, FLUSHQ, APPENDQ, PREPENDQ = range(0x11, 0x1b)
TOUCH, GAT, GATQ, MECHANISMS, LOGIN, GATK, GATKQ = 0x1c, 0x1d, 0x1e, 0x20, 0x21, 0x23, 0x24
OK, NOT_FOUND, EXISTS, TOO_LARGE, INVALID, NOT_STORED = range(6)
DENIED, NO_MEMORY, INTERNAL, TRY_AGAIN = 0x20, 0x82, 0x84, 0x86
HEADER = struct.Struct(">BBHBBHIIQ")
LAST = 0xffffffff
Reply = collections.namedtuple("Reply", "opcode status opaque cas extras key value")


def packet(opcode, key=b"", extras=b"", value=b"", cas=0, opaque=0):
    return HEADER.pack(0x80, opcode, len(key), len(extras), 0, 0, len(extras + key + value), opaque, cas) + extras + key + value


def store(opcode, key, value, flags=0, exptime=0, **more):
    return packet(opcode, key, struct.pack(">II", flags, exptime), value, **more)


def login(name, password):
    return packet(LOGIN, b"PLAIN", value=b"\0" + name + b"\0" + password)


class Connection:
    def __init__(self, port, wrap=lambda s: s):
        self.socket = wrap(socket.create_connection(("127.0.0.1", port), 60))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")

    def reply(self):
        """None if the connection is closed."""
        with contextlib.suppress(ConnectionResetError):
            if header := self.file.read(HEADER.size):
                magic, opcode, key, extras, _, status, size, opaque, cas = HEADER.unpack(header)
                body = self.file.read(size)
                assert magic == 0x81
                return Reply(opcode, status, opaque, cas, body[:extras], body[extras:extras + key], body[extras + key:])

    def one(self, request):
        self.socket.sendall(request)
        return self.reply()

    def ask(self, *requests):
        """All replies to these requests, and None if the connection was closed then."""
        replies = [self.one(b"".join(requests) + packet(NOOP, opaque=LAST))]
        while replies[-1] and replies[-1].opaque != LAST:
            replies.append(self.reply())
        return replies[:-1] if replies[-1] else replies

    def statuses(self, *requests):
        return [reply and reply.status for reply in self.ask(*requests)]


@pytest.fixture
def lone():
    with Cluster(1, memcached=True) as cluster:
        cluster.client = redis.Redis(port=cluster.ports[0])
        yield cluster


@pytest.fixture
def real(tmp_path):
    port = free_port()
    server = Server(["memcached", "-l", "127.0.0.1", "-p", str(port), "-t", "1"] + ["-u", "root"] * (os.getuid() == 0), port, tmp_path)
    yield port
    server.stop()


def comparable(replies):
    """Each server numbers the versions of items in its own way. Debian 12 and 13 have different releases of memcached 1.6."""
    return [reply and reply._replace(cas=reply.cas != 0, value=reply.value[:4] if reply.opcode == VERSION else reply.value)
            for reply in replies]


def random_request(r):
    """(key, a function from the key's version to the request). memcached pads numbers that get shorter, so these stay as long."""
    def one(*choices):
        return r.choice(choices)

    key, value = one(b"a", b"b", b"\0 \r\n\xff", b"k" * 250), one(b"", b"x", b"two words", b"50000", b"18446744073709000000", b"-5")
    exptime, kind = one(0, 1000, 2000, 1000, 2592001), one(0, 0, 0, "right", "right", 1 << 62)
    opcode, key_sent, extras, value = one(
        (one(GET, GETQ, GETK, GETKQ), key, b"", b""),
        (one(TOUCH, GAT, GATQ, GATK, GATKQ), key, struct.pack(">I", exptime), b""),
        (one(SET, SETQ, ADD, ADDQ, REPLACE, REPLACEQ), key, struct.pack(">II", one(0, 7, LAST), exptime), value),
        (one(SET, ADD), key, bytes(8), value),
        (one(APPEND, APPENDQ, PREPEND, PREPENDQ), key, b"", b"y"),
        (one(INCR, INCRQ, DECR, DECRQ), key, struct.pack(">QQI", one(0, 1, 17), 70000, one(exptime, LAST)), b""),
        (one(DELETE, DELETEQ), key, b"", b""),
        one((NOOP, b"", b"", b""), (STAT, b"x", b"", b""), (one(0x1b, 0x1f, 0x30, 0xff), b"", b"", value)))
    opaque = r.randrange(LAST)
    return key, lambda version: packet(opcode, key_sent, extras, value, version if kind == "right" else kind, opaque)


@pytest.mark.long
def test_replies_are_those_of_memcached(lone, real):
    r, both, before = random.Random(int(os.environ.get("SEED", 1))), [Connection(lone.memcached[0]), Connection(real)], []
    for _ in range(int(os.environ.get("REQUESTS", 2000))):
        key, request = random_request(r)
        states = [c.one(packet(GET, key)) for c in both]
        ours, theirs = [comparable([state] + c.ask(request(state.cas or 1))) for c, state in zip(both, states)]
        before.append((key, request(1).replace(b"k" * 250, b"K"), theirs))
        assert ours == theirs, [step[1:] for step in before if step[0] == key][-3:]


def test_wrong_packets_and_limits_are_treated_as_by_memcached(lone, real):
    most = (1 << 20) - 60
    stories = [[packet(opcode, key, bytes(extras))] for opcode in [*range(STAT), *range(SETQ, 0x1b), TOUCH, GAT, GATQ, GATK, GATKQ]
               for key, extras in ((b"", 0), (b"k", 0), (b"k", 4), (b"", 8), (b"k" * 251, 0))]
    stories += [[packet(GET, b"k", value=b"v")], [packet(NOOP), b"get k\r\n" * 4], [HEADER.pack(0x80, GET, 5, 0, 0, 0, 4, 0, 0) + b"keys"],
                [store(SET, b"a", b"x" * most), packet(APPEND, b"a", value=b"x"), store(ADDQ, b"a", b"x" * (most + 1)),
                 packet(TOUCH, b"a", bytes(4)), store(SETQ, b"a", b"x" * (most + 1)), packet(GET, b"a")],
                [store(SET, b"a", b"x"), packet(FLUSH, extras=struct.pack(">I", 1000)), packet(GET, b"a"),
                 packet(FLUSHQ), packet(GET, b"a")]]
    assert Connection(lone.memcached[0]).statuses(packet(0xff, b"key", b"12", b"v")) == [0x81]  # memcached skips too much after this one
    for story in stories:
        ours, theirs = [comparable(Connection(port).ask(*story)) for port in (lone.memcached[0], real)]
        assert ours == theirs, story[0][:40]


def test_memccapable_passes(lone):
    said = subprocess.run(["memccapable", "-b", "-t", "60", "-h", "127.0.0.1", "-p", str(lone.memcached[0])], capture_output=True,
                          text=True, timeout=300)
    assert said.returncode == 0 and "All tests passed" in said.stdout, said.stdout + said.stderr


def test_all_protocols_have_the_same_items_and_counts(lone):
    c = Connection(lone.memcached[0])
    cas = c.one(store(SET, b"a", b"1", flags=7, exptime=1000)).cas
    with socket.create_connection(("127.0.0.1", lone.memcached[0]), 60) as text:
        text.sendall(b"gets a\r\n")
        assert text.makefile("rb").readline() == b"VALUE a 7 1 %d\r\n" % cas
    assert lone.client.incr("a") == 2 and lone.client.ttl("a") > 500 and c.one(packet(GAT, b"a", bytes(4))).value == b"2"
    assert lone.client.ttl("a") == -1
    stats = {reply.key: reply.value for reply in c.ask(packet(STAT))}
    assert [stats[name] for name in (b"curr_items", b"cmd_set", b"cmd_touch", b"get_misses", b"")] == [b"1", b"1", b"1", b"0", b""]
    assert lone.client.execute_command("REVOKE", "a", "EX", 1000) and c.statuses(store(SETQ, b"a", b"x")) == [NOT_STORED]
    lone.client.config_set("maxmemory", "1")
    assert c.statuses(store(SETQ, b"b", b"x"), packet(GET, b"b")) == [NO_MEMORY, NOT_FOUND]


def test_users_log_in_over_tls_and_keep_to_their_rights(tmp_path):
    ca, port = Authority(tmp_path), free_port()
    with Cluster(1, "--requirepass", "secret", "--memcached-tls-port", str(port), *ca.server_options(), memcached=True) as cluster:
        def connect():
            return Connection(port, lambda s: ca.context().wrap_socket(s, server_hostname="127.0.0.1"))

        admin = redis.Redis(port=cluster.ports[0], password="secret")
        admin.execute_command("ACL", "SETUSER", "shop", "on", ">apple", "~shop:*", "+get", "+set")
        admin.config_set("slowlog-log-slower-than", 0)
        for request in packet(GET, b"k"), store(SETQ, b"k", b"v"), packet(STAT), packet(FLUSH), packet(0xff), login(b"shop", b"x" * 4096):
            assert Connection(cluster.memcached[0]).statuses(request) == [DENIED, None]
        c = connect()
        assert c.one(packet(VERSION)).value.startswith(b"1.6") and c.one(packet(MECHANISMS)).value == b"PLAIN"
        for wrong in (login(b"shop", b"secret"), packet(LOGIN, b"CRAM-MD5", value=b"\0shop\0apple"),
                      packet(LOGIN, b"PLAIN", value=b"\0shop")):
            assert c.one(wrong).status == DENIED
        assert c.statuses(login(b"shop", b"apple"), store(SET, b"shop:1", b"v" * 100000), packet(GET, b"shop:1")) == [OK] * 3
        assert c.statuses(packet(GETQ, b"other"), packet(DELETEQ, b"shop:1"), packet(FLUSH)) == [DENIED] * 3
        assert connect().statuses(login(b"anybody", b"secret"), packet(DELETE, b"shop:1")) == [OK, OK]
        assert admin.info()["acl_access_denied_auth"] == 1
        logged = b" ".join(entry["command"] for entry in admin.slowlog_get(100))
        assert b"sasl_auth PLAIN (redacted)" in logged and b"apple" not in logged


def test_guesses_are_delayed_and_limits_hold():
    with Cluster(1, "--requirepass", "secret", "--login-delay-max-ms", "5", memcached=True) as cluster:
        c, admin = Connection(cluster.memcached[0]), redis.Redis(port=cluster.ports[0], password="secret")
        admin.execute_command("ACL", "SETUSER", "shop", "on", ">apple", "~*", "+get", "max-connections=1")
        guesses = [packet(LOGIN, b"PLAIN", value=b"\0shop\0%d" % i, opaque=i) for i in range(30)]
        replies = c.ask(*guesses, login(b"shop", b"apple"))
        assert [reply[:3] for reply in replies] == [(LOGIN, DENIED, i) for i in range(30)] + [(LOGIN, OK, 0)]
        assert admin.info()["acl_logins_delayed"] > 0
        assert Connection(cluster.memcached[0]).statuses(login(b"shop", b"apple"), packet(GET, b"k")) == [TRY_AGAIN, DENIED, None]


def test_requests_that_wait_keep_their_opaque():
    with Cluster(2, "--evicted-reads-ms", "30000", memcached=True) as cluster:
        clients = [redis.Redis(port=port) for port in cluster.ports]
        connected(clients)
        c, items = Connection(cluster.memcached[0]), [(i, b"k%d" % i, b"%05000d" % i) for i in range(400)]
        assert c.ask(*(store(SETQ, key, value, flags=i) for i, key, value in items)) == []
        agree(clients)
        clients[0].execute_command("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru")
        until(lambda: clients[0].info("memory")["evicted_values"] > 200)
        replies = c.ask(*(packet(GETKQ, key, opaque=i) for i, key, _ in items))
        assert [(r.opaque, r.key, r.value) for r in replies] == items and all(r.extras == struct.pack(">I", r.opaque) for r in replies)
        assert Connection(cluster.memcached[1]).one(packet(GET, b"k7")).cas == replies[7].cas


@pytest.mark.parametrize("binary", [True, False])
def test_a_failed_disk_log_is_told_also_to_quiet_writes(binary):
    with Cluster(1, "--appendonly", "yes", "--appendfsync", "always", "--logfile", "/dev/null", memcached=True) as cluster:
        c = Connection(cluster.memcached[0])
        resource.prlimit(cluster.nodes[0].pid(), resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
        try:
            if binary:
                replies = c.ask(store(SETQ, b"a", b"x", opaque=1), packet(GET, b"c", opaque=2), store(ADD, b"b", b"x", opaque=3))
                assert [reply[:3] for reply in replies] == [(SETQ, INTERNAL, 1), (GET, NOT_FOUND, 2), (ADD, INTERNAL, 3)]
                assert replies[0].value.startswith(b"MISCONF")
            else:
                c.socket.sendall(b"ms a 1 q\r\nx\r\n")
                assert c.file.readline().startswith(b"SERVER_ERROR MISCONF")
        finally:
            resource.prlimit(cluster.nodes[0].pid(), resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
