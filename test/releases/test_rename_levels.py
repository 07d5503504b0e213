"""RENAME and COPY across groups beside f74675ce, and after the upgrade."""
from groups import client, key_in, serve
import pytest
from nodes import Mixed, release, upgrade
from servers import SERVER, until
from test_cross_slot import counted
from test_groups_across import connect, execute
from test_third_level import TWO_GROUPS, levels

pytestmark = pytest.mark.older


def test_a_rename_across_groups_changes_nothing_below_level_3_and_names_the_upgrade():
    with Mixed([SERVER, release("f74675ce")], "--groups", "2", "--appendonly", "yes", own=TWO_GROUPS) as cluster:
        clients, a, b = [client(cluster, 0), client(cluster, 1)], key_in(0, 2), key_in(1, 2)
        serve(clients, ["a", "b"])
        new, old = connect(cluster, 0), connect(cluster, 1)
        assert new("MSET", a, 1, b, 2) == new("CONFIG", "SET", "split-transactions", "yes") == new("CONFIG", "RESETSTAT") == "OK"
        for command in f"RENAME {a} {b}", f"RENAMENX {b} {a}", f"COPY {b} {a} REPLACE":
            for error in new(*command.split()), execute(new, f"INCR {a}", command):
                assert "CROSSSLOT" in error and "send ANNEAL UPGRADE" in error
            assert "CROSSSLOT" in old(*command.split())
        assert new("MGET", a, b) == old("MGET", a, b) == ["1", "2"]
        assert counted(clients[0]) == {"rename": (1, 0), "renamenx": (1, 0), "copy": (1, 0), "exec": (3, 0), "mget": (0, 1)}
        assert new("COPY", b, f"{{{b}}}") == old("COPY", a, f"{{{a}}}") == 1
        for ask, key in (new, b), (old, a):
            assert ask("WATCH", key) and execute(ask, f"STRLEN {key}") == [1]
        cluster.replace(1, SERVER)
        serve(clients, ["a", "b"])
        assert "send ANNEAL UPGRADE" in new("RENAME", a, b)
        until(lambda: upgrade(cluster.clients()[0]) is None)
        until(lambda: levels(cluster) == {3})
        assert (new("RENAME", a, b), new("MGET", a, b), counted(clients[0])["rename"]) == ("OK", [None, "1"], (2, 1))
