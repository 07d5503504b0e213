"""Subscribers, blocked readers and client-side caches of a leaf in an outage, and floods of messages. Real libraries go through outages in
test/applications/leaf_outages.py."""
import socket

import pytest

from leaves import wired
from servers import until
from test_leaf_messages import ALL, Client


@pytest.fixture(scope="module", name="edge")
def shared_edge():
    with wired(member=("--maxmemory-clients", "8mb")) as parts:
        yield parts


def sender(leaf, *lines):
    c = Client(leaf)
    c.write(*lines)
    return c


def await_blocked(client, count):
    until(lambda: client.info("clients")["blocked_clients"] == count)


def test_clients_wait_through_an_outage(edge):
    member, leaf, wire = edge
    member.xgroup_create("s", "streams", mkstream=True)
    early = sender(leaf, "XREAD BLOCK 0 STREAMS s $")
    await_blocked(member, 1)
    leaf.client.dbsize()  # the leaf has learned the entry of $
    wire.cut()
    leaf.await_state("offline")

    subscribers = {kind: sender(leaf, f"{kind} news") for kind in ("subscribe", "psubscribe", "ssubscribe")}
    readers = [sender(leaf, line) for line in ("BLPOP q 0", "BLMPOP 600.5 1 q LEFT",
                                               "XREADGROUP GROUP streams block BLOCK 600000 STREAMS s >")]
    leavers = [sender(leaf, line) for line in ("SUBSCRIBE news", "BLPOP q 0")]
    await_blocked(leaf.client, 9)
    for c in leavers:
        c.socket.shutdown(socket.SHUT_RDWR)
    await_blocked(leaf.client, 7)

    c = sender(leaf, "CLIENT ID", "BLPOP q 0")
    number = int(c.next()[1:])
    until(lambda: leaf.client.client_unblock(number))
    assert c.next().startswith(b"TRYAGAIN")
    for line in "XREAD STREAMS block 0", "BLPOP q -1", "WAIT 1 0", "EVAL return 0":
        assert b"ECONNREFUSED" in c.run(line)
    for c in [sender(leaf, line) for line in ("BZPOPMIN z 0.01", "XREAD BLOCK 10 STREAMS s 0")]:
        assert c.rest() == []
    cache = Client(leaf, "CLIENT TRACKING ON")
    for line in ["GET miss", "XREAD STREAMS s 0"] * 3:
        cache.invalidated.clear()
        assert cache.run(line).startswith(b"TRYAGAIN") and ALL in cache.invalidated

    member.pipeline().rpush("q", *["item"] * 3).xadd("s", {"item": 1}).execute()
    wire.heal()
    assert all("item" in str(c.next()) for c in (early, *readers))
    assert all(c.next() == [kind.encode(), b"news", b":1"] for kind, c in subscribers.items())
    assert member.publish("news", "back") + member.execute_command("SPUBLISH", "news", "back") == 3
    assert all(c.next()[-1] == b"back" for c in subscribers.values()) and member.llen("q") == 1


def test_a_blocked_reader_gets_no_error_from_a_link_that_keeps_failing(edge):
    member, leaf, wire = edge
    c = sender(leaf, "XREAD BLOCK 0 STREAMS empty 0")
    for _ in range(3):
        await_blocked(member, 1)
        wire.cut()
        await_blocked(member, 0)
        wire.heal()
    assert c.rest() == []


@pytest.mark.parametrize("channels", [1, 5])
def test_a_flood_that_outruns_the_member_ends_only_its_own_subscribers(edge, channels):
    member, leaf, _ = edge
    quiet, *flooded = (Client(leaf, f"SUBSCRIBE {channels}:{n}") for n in range(channels + 1))
    before = leaf.info()["upstream_connections"]
    script = """local text = string.rep('x', 100000)
                for i = 1, 800 do
                    redis.call('PUBLISH', ARGV[1] .. ':' .. 1 + i % ARGV[1], text)
                    redis.call('PUBLISH', ARGV[1] .. ':0', i)
                end"""
    leaf.client.pipeline().eval(script, 0, channels).execute()  # holds the thread that serves the leaf
    assert [int(quiet.next()[2]) for _ in range(800)] == list(range(1, 801))
    assert all(len(c.rest()) < 800 / channels for c in flooded)
    assert member.info()["evicted_clients"] == 0 and leaf.info()["upstream_connections"] == before
