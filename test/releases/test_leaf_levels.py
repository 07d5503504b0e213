"""A leaf in front of a cluster that has a node of f74675ce."""
from groups import client, key_in, serve
from leaves import Leaf
import pytest
from nodes import Mixed, release, upgrade
from servers import SERVER, until
from stores import connect
from test_leaf_forward import OK, Client
from test_third_level import TWO_GROUPS

pytestmark = pytest.mark.older


def test_groups_refuse_a_leaf_until_the_upgrade():
    with Mixed([SERVER, release("f74675ce")], "--groups", "2", "--appendonly", "yes", own=TWO_GROUPS) as cluster:
        serve([client(cluster, 0), client(cluster, 1)], ["a", "b"])
        key = key_in(1, 2)
        assert Client(cluster.ports[1]).last(f"SET {key} 1") == OK
        with Leaf(cluster.ports[:1], online=False) as leaf:
            until(lambda: "send ANNEAL UPGRADE" in str(leaf.info()["upstream_last_error"]))
            cluster.replace(1, SERVER)
            assert Client(leaf.port).last(f"GET {key}").startswith((b"TRYAGAIN", b"LOADING"))
            until(lambda: upgrade(connect(cluster, 0)) is None)
            until(lambda: Client(leaf.port).last(f"GET {key}") == b"1")


def test_the_users_of_a_leaf_hold_on_a_leader_of_f74675ce():
    options = "--voters", "1", "--decided-keys", "d:", "--appendonly", "yes"
    with Mixed([SERVER, release("f74675ce")], *options, own={1: ["--voter", "yes"]}) as cluster:
        new, old = map(Client, cluster.ports)
        mine, other = "d:1", "d:2"
        until(lambda: new.last(f"SET {mine} 1") == OK)
        scripts = [["EVAL", "return redis.call('incr', ARGV[1])", 1, mine, key] for key in (mine, other)]
        for upstream_keys, own_keys in ("~*", "~*1"), ("~*1", "~*"), ("~*1", "~*1 ~*2"), ("~*1 ~*2", "~*1"):
            assert new.last(f"ACL SETUSER edge reset on >p {upstream_keys} &* +@all") == old.last(f"SET {mine} 1") == OK
            with Leaf(cluster.ports[:1], user="edge", password="p") as leaf:
                c = Client(leaf.port)
                assert c.last(f"ACL SETUSER app on nopass {own_keys} &* +@all", "AUTH app x", f"GET {mine}") == b"1"
                assert c.last("MULTI", f"INCR {mine}", "EXEC") == [b":2"]
                assert c.last(scripts[0]).startswith(b":3" if "~*" in (upstream_keys, own_keys) else b"NOPERM")
                c.all(scripts[1], "MULTI", scripts[1], "EXEC", "MULTI", f"INCR {other}", "EXEC")
                assert old.last(f"GET {other}") is None
