"""Pub/sub, keyspace events and CLIENT TRACKING on a leaf."""
import contextlib
import os

import pytest

import groups
from connection import Connection
from leaves import Leaf, Wire, members, wired
from servers import until

pytestmark = pytest.mark.long
ALL = None  # the invalidation of all keys


class Client(Connection):
    """Speaks RESP3, and keeps invalidations apart from replies."""

    def __init__(self, leaf, *lines):
        super().__init__(leaf.port)
        self.invalidated = []
        for line in "HELLO 3", *lines:
            assert not isinstance(reply := self.run(line), bytes) or reply == b"+OK"

    def write(self, *lines):
        self.send([line.encode().split() for line in lines])

    def run(self, line):
        self.write(line)
        return self.next()

    def next(self):
        while isinstance(reply := self.reply(), list) and reply[:1] == [b"invalidate"]:
            self.invalidated += reply[1] or [ALL]
        return reply

    def invalidated_before(self, *keys):
        """Waits for one of these keys."""
        until(lambda: self.run("PING") and set(keys) & set(self.invalidated))
        before, self.invalidated = [key for key in self.invalidated if key not in keys], []
        return before

    def rest(self):
        """The replies until the connection ends."""
        replies = []
        with contextlib.suppress(EOFError, ConnectionResetError):
            while True:
                replies.append(self.reply())
        return replies


@pytest.fixture(scope="module", name="edge")
def shared_edge():
    with wired("--leaf-max-value-bytes", "1000", "--leaf-stale-ms", "600000") as parts:
        yield parts


def test_each_subscriber_gets_a_message_once_and_is_counted(edge):
    member, leaf, _ = edge
    listeners = [Client(leaf, "SUBSCRIBE news", "PSUBSCRIBE n*s", "SSUBSCRIBE news") for _ in range(3)]
    before = leaf.info()["leaf_messages_received"]
    assert member.pubsub_numsub("news") == leaf.client.pubsub_numsub("news") == [(b"news", 3)]
    assert member.publish("news", 0) == leaf.client.publish("news", 1) == 6
    assert leaf.client.pipeline().publish("news", 2).eval("return redis.call('PUBLISH', 'news', 3)", 0).execute() == [6, 6]
    assert leaf.client.execute_command("SPUBLISH", "news", "") == 3
    for c in listeners:
        for n in b"0", b"1", b"2", b"3":
            assert [c.next(), c.next()] == [[b"message", b"news", n], [b"pmessage", b"n*s", b"news", n]]
        assert c.next() == [b"smessage", b"news", b""]
    assert leaf.info()["leaf_messages_received"] == before + 9
    listeners[0].run("UNSUBSCRIBE")
    listeners[1].run("RESET")
    assert leaf.client.pubsub_numsub("news") == [(b"news", 1)]
    listeners[2].run("QUIT")
    until(lambda: member.pubsub_channels("news") == [])


def test_pipelined_subscriptions_share_a_round_trip_and_precede_their_messages(edge):
    member, leaf, wire = edge
    c = Client(leaf)
    wire.stall("down")
    c.write("SUBSCRIBE p1", "SUBSCRIBE p2", "UNSUBSCRIBE p1", "SUBSCRIBE p3")
    until(lambda: member.publish("p3", "first"))
    wire.heal()
    assert [c.next()[1:] for _ in range(4)] == [[b"p1", b":1"], [b"p2", b":2"], [b"p1", b":1"], [b"p3", b":2"]]
    assert c.next() == [b"message", b"p3", b"first"]


def test_endless_misses_do_not_starve_invalidations(edge):
    _, leaf, _ = edge
    c = Client(leaf, "CLIENT TRACKING ON", "GET starved")
    c.write("SET starved 1", *[line for n in range(50) for line in (f"GET miss{n}", "CLIENT ID")])
    for _ in range(99):
        c.next()
    assert c.invalidated == [b"starved"]


def test_subscribers_end_with_the_connection_and_caches_are_flushed():
    with wired("--leaf-stale-ms", "600000") as (member, leaf, wire):
        subscriber, reader = Client(leaf, "SUBSCRIBE news"), Client(leaf, "CLIENT TRACKING ON", "GET k")
        wire.cut()
        assert subscriber.rest() == []
        leaf.await_state("offline")
        reader.invalidated_before(ALL)
        assert reader.run("GET k") is None
        reader.invalidated_before(ALL)
        reader.write("SUBSCRIBE news")
        late = Client(leaf, "SUBSCRIBE __redis__:invalidate", "CLIENT TRACKING ON BCAST")
        wire.heal()
        assert reader.next() == [b"subscribe", b"news", b":1"]
        late.invalidated_before(ALL)
        member.set("k", 1)
        late.invalidated_before(b"k")
        assert leaf.info()["leaf_subscribers_closed"] == 1


def test_a_cache_is_flushed_when_its_copies_grow_too_stale():
    with wired("--leaf-stale-ms", "500") as (_, leaf, wire):
        c = Client(leaf, "CLIENT TRACKING ON", "GET k")
        wire.stall()
        c.invalidated_before(ALL)
        assert leaf.info()["upstream_state"] == "online"
        wire.heal()


def test_a_flood_ends_only_its_own_subscribers():
    with wired(member=("--client-output-buffer-limit", "pubsub 1mb 0 0")) as (member, leaf, wire):
        flooded, quiet, sent = Client(leaf, "SUBSCRIBE flood"), Client(leaf, "SUBSCRIBE quiet"), 0
        wire.stall("down")
        while member.publish("flood", b"%d " % sent + os.urandom(50_000)):
            assert member.publish("quiet", sent) == 1 and sent < 5000
            sent += 1
        wire.heal()
        assert [int(quiet.next()[2]) for _ in range(sent)] == list(range(sent))
        numbers = [int(reply[2].split()[0]) for reply in flooded.rest()]
        assert numbers == list(range(len(numbers))) and len(numbers) < sent
        again = Client(leaf, "SUBSCRIBE flood")
        member.publish("flood", "again")
        assert again.next()[2] == b"again"


def test_a_flood_to_many_leaves_ends_none_of_their_connections():
    with members(1, "--maxmemory-clients", "16mb") as cluster, Wire(cluster.ports[0]) as wire, contextlib.ExitStack() as stack:
        member, leaves = cluster.clients[0], [stack.enter_context(Leaf([wire.port])) for _ in range(8)]
        flooded, quiet = ([Client(leaf, f"SUBSCRIBE {name}") for leaf in leaves] for name in ("flood", "quiet"))
        direct = stack.enter_context(Leaf(cluster.ports)).client  # paces the flood by the member's serving thread, so only links lag
        wire.stall("down")
        assert any(not direct.publish("flood", os.urandom(50_000)) for _ in range(5000))
        wire.heal()
        assert member.publish("quiet", "on") == len(leaves)
        for ended, kept in zip(flooded, quiet):
            ended.rest()
            assert kept.next()[2] == b"on"


def test_the_upstream_user_limits_channels_and_names():
    with members(1, "--notify-keyspace-events", "E$") as cluster:
        member = cluster.clients[0]
        member.execute_command(*"ACL SETUSER edge on >pw +@all ~own:* &own &__key* (db=1 ~half +get)".split())
        with Leaf(cluster.ports, user="edge", password="pw") as leaf:
            c = Client(leaf, "CLIENT TRACKING ON BCAST")
            c.write("SUBSCRIBE own other", "PSUBSCRIBE *", "SUBSCRIBE " + "x" * 70_000, "SUBSCRIBE __keyevent@0__:set")
            assert [c.next().split()[0] for _ in range(3)] == [b"NOPERM", b"NOPERM", b"ERR"]
            assert c.next()[2] == b":1"
            for key in "secret", "half", "own:1":
                member.set(key, 1)
            assert c.next()[2] == b"own:1"
            assert c.invalidated_before(b"own:1") == [ALL]
            c.write("MULTI", "SUBSCRIBE other", "EXEC")
            c.rest()
            c = Client(leaf, "CLIENT TRACKING ON BCAST")
            member.execute_command("ACL", "SETUSER", "edge", "-client|tracking")
            c.rest()
            assert Client(leaf).run("CLIENT TRACKING ON BCAST").startswith(b"NOPERM")


def test_a_leaf_chooses_its_own_keyspace_events():
    with wired() as (member, leaf, wire):
        leaf.client.config_set("notify-keyspace-events", "Egx$")
        wire.cut()
        leaf.await_state("offline")
        wire.heal()
        leaf.await_state("online")
        c, on_member = Client(leaf, "PSUBSCRIBE __key*"), member.pubsub()
        on_member.psubscribe("__key*")
        on_member.parse_response()
        member.set("session", 1)
        assert leaf.client.get("session") == b"1"
        member.pexpire("session", 20)
        assert [c.next()[2].split(b":")[1] for _ in range(3)] == [b"set", b"expire", b"expired"]
        member.publish("__key", "end")
        assert c.next()[3] == on_member.parse_response()[3] == b"end"
        assert member.config_get("notify-keyspace-events") == {"notify-keyspace-events": ""}


@pytest.mark.parametrize("size", [0, 10, 2000], ids=["absent", "copied", "forwarded"])
@pytest.mark.parametrize("mode, exception", [("OPTIN", "YES"), ("OPTOUT", "NO")])
def test_only_tracked_reads_are_invalidated(edge, size, mode, exception):
    member, leaf, _ = edge
    tracked, other = (f"{name}{mode}{size}" for name in ("tracked", "other"))
    for key in (tracked, other) * bool(size):
        leaf.client.set(key, os.urandom(size))
    c = Client(leaf, f"CLIENT TRACKING ON {mode}", f"CLIENT CACHING {exception}")
    for key in (tracked, other) if mode == "OPTIN" else (other, tracked):
        assert len(c.run(f"GET {key}") or "") == size
    assert c.run("PING") and not c.invalidated
    member.set(other, 1)
    member.set(tracked, 1)
    assert c.invalidated_before(tracked.encode()) == []


@pytest.mark.parametrize("mode", ["BCAST PREFIX loop:", ""])
def test_noloop_spares_only_the_writer(edge, mode):
    member, leaf, _ = edge
    leaf.client.mset({"loop:own": os.urandom(2000), "loop:other": os.urandom(2000)})
    writer, reader = (Client(leaf, f"CLIENT TRACKING ON NOLOOP {mode}", "MGET loop:own loop:other") for _ in range(2))
    writer.run("MSET loop:own 1 elsewhere 1")
    member.set("loop:other", 1)
    assert writer.invalidated_before(b"loop:other") == []
    assert reader.invalidated_before(b"loop:other") == [b"loop:own"]


def test_a_leaf_with_many_prefixes_tracks_them_all(edge):
    member, leaf, _ = edge
    c = Client(leaf, "CLIENT TRACKING ON BCAST " + " ".join(f"PREFIX {n}:" for n in range(100)))
    for key in "0:a", "100:a", "99:a":
        member.set(key, 1)
    assert c.invalidated_before(b"99:a") == [b"0:a"]


@pytest.mark.parametrize("change", ["PURGE t", "FLUSHALL", "REVOKE k EX 100", None], ids=["purge", "flush", "revoke", "eviction"])
def test_the_end_of_a_copy_reaches_a_redirected_client(change):
    with wired("--maxmemory", "2mb") as (member, leaf, _):
        member.execute_command("SET", "k", 1, "TAG", "t")
        listener = Connection(leaf.port)
        c = Client(leaf, f"CLIENT TRACKING ON REDIRECT {int(listener.ask(b'CLIENT', b'ID')[1:])}", "MGET k")
        listener.ask(b"SUBSCRIBE", b"__redis__:invalidate")
        for n in range(0 if change else 60):
            member.set(n, os.urandom(100_000))
            assert leaf.client.strlen(n) == leaf.client.strlen(n) == 100_000
        if change:
            member.execute_command(*change.split())
        assert listener.reply()[2] in ([b"k"], ALL)
        assert c.run("GET k") == (None if change else b"1")


def test_a_read_after_a_message_event_or_invalidation_shows_the_write_in_any_group():
    own = {0: ["--group", "a"], 1: ["--group", "b", "--voter", "yes"]}
    with members(2, "--groups", "2", "--decided-keys", "lock:", "--voters", "1", own=own) as cluster:
        groups.serve([groups.client(cluster, i) for i in range(2)], "ab")
        far = cluster.clients[1]
        with Leaf(cluster.ports[:1], "--notify-keyspace-events", "E$") as leaf:
            keys = groups.key_in(0, 2), groups.key_in(1, 2), "lock:1"
            for line in "SUBSCRIBE news", "SUBSCRIBE __keyevent@0__:set", "CLIENT TRACKING ON", "CLIENT TRACKING ON BCAST":
                c = Client(leaf, line)
                leaf.client.pipeline(False).touch(keys[1]).touch(keys[2]).execute()  # tells their nodes what the member wants
                for key in keys * 10:
                    c.run(f"GET {key}")
                    value = os.urandom(8)
                    far.pipeline(False).set(key, value).publish("news", key).execute()
                    if line.startswith("SUBSCRIBE"):
                        assert c.next()[2] == key.encode() and c.run(f"GET {key}") == value
                    else:
                        until(lambda: [c.invalidated_before(key.encode(), ALL)] and c.run(f"GET {key}") == value)
                c.run("RESET")
            c = Client(leaf, "SUBSCRIBE news")
            until(lambda: far.pubsub_numsub("news") == [(b"news", 1)])
