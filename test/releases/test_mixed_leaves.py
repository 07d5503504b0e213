"""A leaf of the last release on a member of today's program, and the other way round."""
import groups
import pytest
from leaves import Leaf, Wire
from nodes import TWO_GROUPS, Mixed
from servers import SERVER, agree, connected, until
from stores import client_of, contents, fill
from test_leaf_forward import LASTING, OK, Client


@pytest.fixture(params=["old leaf", "new leaf"])
def binaries(request, old):
    """The programs of the leaf's first upstream, and of the leaf. The second member runs the leaf's program."""
    return [SERVER, old] if request.param == "old leaf" else [old, SERVER]


def await_copy(leaf, key, value):
    def is_hit():
        hits = leaf.info()["leaf_hits"]
        return leaf.client.get(key) == value and leaf.info()["leaf_hits"] > hits

    until(is_hit)


def check_invalidations(leaf, member, key):
    large = "x" * 300_000
    for command, value in [(f"SET {key} {large}", large.encode()), (f"DEL {key}", None), (f"SET {key} 1 TAG t", b"1"), ("PURGE t", None),
                           (f"INCR {key}", b"1"), ("FLUSHDB", None), (f"SET {key} 2", b"2"), (f"REVOKE {key} EX 3600", None)]:
        member.execute_command(*command.split())
        await_copy(leaf, key, value)


def check_forwarding(leaf, member, key):
    c = Client(leaf.port)
    assert c.all(f"SET {key} 1", f"GET {key}") == [OK, b"1"]
    assert c.last(f"WATCH {key}", "MULTI", f"INCR {key}", "EXEC") == [b":2"]
    assert c.last(["EVAL", "return redis.call('GETDEL', KEYS[1])", 1, key]) == b"2"
    c.write(f"BLPOP {key} 0")
    member.rpush(key, "job")
    assert c.reply() == [key.encode(), b"job"]
    c.last(f"SUBSCRIBE {key}")
    member.publish(key, "news")
    assert c.reply() == [b"message", key.encode(), b"news"]
    c.close()


def test_a_leaf_copies_and_forwards_the_keys_of_both_groups(binaries):
    with Mixed(binaries, "--groups", "2", own=TWO_GROUPS) as cluster:
        members = cluster.clients()
        groups.serve([groups.client(cluster, i) for i in range(2)], "ab")
        members[0].execute_command("ACL", "SETUSER", "edge", "on", ">secret", "~*", "&*", "+@all")
        with Leaf(cluster.ports[:1], *LASTING, user="edge", password="secret", binary=binaries[1]) as leaf:
            fill(leaf.client, "key", keys=9)
            assert contents(leaf.client) == contents(members[1]) != {}
            for i, member in enumerate(members):
                check_invalidations(leaf, member, groups.key_in(i, 2, "copied"))
                check_forwarding(leaf, members[0], groups.key_in(i, 2, "forwarded"))
            assert leaf.info()["upstream_connections"] == 1


def test_a_leaf_keeps_its_copies_and_logouts_on_an_upstream_of_the_other_release(binaries):
    with Mixed(binaries, "--final-deletes", "sess: 3600") as cluster:
        members = cluster.clients()
        connected(members)
        with Wire(cluster.ports[0]) as wire, Leaf([wire.port], *LASTING, binary=binaries[1]) as leaf:
            for i in 1, 0:
                c, session = client_of(leaf.port), f"sess:{i}"
                c.mset({"same": i, "changed": i, session: i})
                assert c.wait(1, 0) == 1
                for key in "same", "changed":
                    await_copy(leaf, key, b"%d" % i)
                before = leaf.info()
                members[i].execute_command("DEBUG", "GOSSIP", "PAUSE")  # so only the leaf can tell it of the logout
                members[i].set("changed", "new")
                assert c.delete(session) == 1
                wire.target = cluster.ports[i]
                wire.cut()
                wire.heal()
                until(lambda: leaf.info()["leaf_unchanged"] > before["leaf_unchanged"])
                await_copy(leaf, "changed", b"new")
                assert c.mget("same", session) == [b"%d" % i, None]
                members[i].execute_command("DEBUG", "GOSSIP", "RESUME")
                agree(members)
