"""A pipeline of any protocol leaves for other nodes as one batch, and gets the replies that a single node gives."""
import os
import random
import signal
import socket
import struct

import pytest
from groups import grouped, key_in, serve
from servers import Cluster, freeze, until
from voters import retried, voting

HERE, THERE = ("{%s}" % key_in(group, 2) for group in (0, 1))
COUNT = 20


def packet(opcode, key="", extras=b"", value=b"", opaque=0):
    body = extras + key.encode() + value
    return struct.pack(">BBHBBHIIQ", 0x80, opcode, len(key), len(extras), 0, 0, len(body), opaque, 0) + body


def text(pattern):
    return lambda a, b: (pattern.format(a=a, b=b).replace("|", "\r\n") + "\r\n").encode()


# Each forwards one request if the key `a` is elsewhere, and `b` is not.
RESP = {"get": text("GET {a}|PING"), "split": text("MGET {a} {b}"), "delete": text("DEL {b} {a}"), "publish": text("SET {a} 1|PUBLISH c m"),
        "multi": text("MULTI|INCR {a}|GET {a}|EXEC")}
TEXT = {"get": text("get {a} {b}"), "gat": text("gat 100 {b} {a}"), "noreply": text("set {a} 0 0 1 noreply|7"),
        "meta": text("mg {a} v k q|mn"), "wrong": text("incr {a} 1|nonsense")}
BINARY = {"getkq": lambda a, b: packet(0x0d, a + "none") + packet(0x0a), "setq": lambda a, b: packet(0x11, a, bytes(8), b"1"),
          "wrong": lambda a, b: packet(0x00, a + "none", opaque=len(b)) + packet(0x70)}
PROTOCOLS = {"resp": (RESP, b"QUIT\r\n"), "text": (TEXT, b"quit\r\n"), "binary": (BINARY, packet(0x07))}


@pytest.fixture(scope="module")
def pair():
    """Clients use the node 1, of group a. The node 0 is group b, and the leader."""
    options = "--groups", "2", "--shards", "8", "--hot-copies-bytes", "0", "--maxmemory-clients", "16mb"
    with voting(2, 1, *options, groups="ba", memcached=True) as (cluster, clients):
        retried(clients[1].get, "q:up")
        serve(clients, ["b", "a"])
        yield cluster, clients[1]


def connect(cluster, i, protocol):
    return socket.create_connection(("127.0.0.1", (cluster.ports if protocol == "resp" else cluster.memcached)[i]), 60)


def talk(cluster, i, protocol, request):
    with connect(cluster, i, protocol) as s, s.makefile("rb") as replies:
        s.sendall(request + PROTOCOLS[protocol][1])
        return replies.read()


def sent_before_any_reply(pair, protocol, request):
    cluster, c = pair

    def sent():
        info = c.info()
        return info["groups_commands_forwarded"] + info["decided_commands"]

    before = sent()
    with connect(cluster, 1, protocol) as s, s.makefile("rb") as replies:
        freeze(cluster.nodes[0].pid())
        try:
            s.sendall(request + PROTOCOLS[protocol][1])
            until(lambda: sent() > before)
            count = sent() - before
        finally:
            os.kill(cluster.nodes[0].pid(), signal.SIGCONT)
        replies.read()
    return count


def leaves_at_once(pair, protocol, request, count=COUNT):
    """A busy machine may end a turn early, so there are several tries."""
    return any(sent_before_any_reply(pair, protocol, request) >= count for _ in range(8))


@pytest.mark.parametrize("prefix", [THERE, "q:"])
def test_a_get_of_many_keys_is_one_batch(pair, prefix):
    assert leaves_at_once(pair, "text", text("gets" + " {a} {b}" * COUNT)(prefix + "k", HERE + "k"))


@pytest.mark.long
@pytest.mark.parametrize("protocol, name", [(protocol, name) for protocol, (forms, _) in PROTOCOLS.items() for name in forms])
def test_a_pipeline_is_one_batch(pair, protocol, name):
    form = PROTOCOLS[protocol][0][name]
    assert leaves_at_once(pair, protocol, form(THERE + "k", HERE + "k") * COUNT)
    assert leaves_at_once(pair, protocol, form("q:a", "q:b") * COUNT)


@pytest.mark.long
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_replies_are_those_of_a_single_node(pair, protocol):
    more = {"resp": ["MSET {a} 3 {b} 4", "INCR {a}", "CLIENT REPLY SKIP|INCR {a}", "MULTI|GET|EXEC", "MULTI|SAVE|INCR {a}|EXEC", "LPOP {a}",
                     "MSET {a} 1 {b}", "MULTI|INCR {a}|PUBLISH c m|EXEC", "MULTI|INCR {a}|DISCARD"],
            "text": ["delete {a}", "append {a} 0 0 1|x", "ms {a} 1 q|2", "get {a} q:1 {b}", "set {a} 0 0 1|abc", "incr {a} 1 noreply"]}
    forms, draw = [*PROTOCOLS[protocol][0].values(), *map(text, more.get(protocol, []))], random.Random(1)
    kinds = [[tag + str(n) for tag in (HERE, THERE) for n in range(2)]] * 9 + [["q:1", "q:2"]]
    request = b"".join(draw.choice(forms)(*draw.sample(draw.choice(kinds), 2)) for _ in range(1500))
    pair[1].flushall()
    with Cluster(1, memcached=True) as single:
        assert talk(pair[0], 1, protocol, request).split(b"\n") == talk(single, 0, protocol, request).split(b"\n")


@pytest.mark.long
@pytest.mark.parametrize("protocol, form, key",
                         [("resp", "split", THERE), ("resp", "multi", "q:"), ("text", "get", THERE), ("text", "get", "q:")])
def test_replies_far_beyond_the_limit_of_clients_arrive(pair, protocol, form, key):
    pair[1].set(key + "page", "~" * 400_000)
    request = PROTOCOLS[protocol][0][form](key + "page", HERE + "none") * 150
    assert talk(pair[0], 1, protocol, request).count(b"~") == 150 * 400_000


@pytest.mark.long
def test_an_error_ends_only_its_own_reply():
    with grouped("ab", memcached=True) as (cluster, clients):
        clients[0].set(HERE, 1)
        cluster.nodes[1].stop()
        for more in 1, 1500:
            request = text("get {b}" + " {a} {b}" * more + "|delete {a} noreply|get {b}")(THERE, HERE)
            lines = talk(cluster, 0, "text", request).splitlines()
            assert [line.split()[0] for line in lines] == [b"VALUE", b"1", b"SERVER_ERROR", b"VALUE", b"1", b"END"]
        replies = talk(cluster, 0, "binary", packet(0x09, THERE, opaque=5) + packet(0x09, THERE, opaque=6))[:-24]
        assert [struct.unpack_from(">B5xH4xI", replies, at) for at in (0, len(replies) // 2)] == [(0x81, 0x84, 5), (0x81, 0x84, 6)]
