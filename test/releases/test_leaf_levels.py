"""A leaf in front of a cluster whose other group is of f74675ce."""
from groups import client, key_in, serve
from leaves import Leaf
from nodes import release
from test_leaf_forward import OK, Client
from test_third_level import TWO_GROUPS, Mixed


def test_the_users_of_a_leaf_hold_on_a_node_of_the_last_release():
    with Mixed(release("f74675ce"), 2, "--groups", "2", "--appendonly", "yes", own=TWO_GROUPS) as cluster:
        serve([client(cluster, 0), client(cluster, 1)], ["a", "b"])
        new, old = map(Client, cluster.ports)
        mine, other = (f"{{{key_in(1, 2)}}}{i}" for i in (1, 2))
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
