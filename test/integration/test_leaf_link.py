"""The connection between a leaf and its member."""
from leaves import wired


def test_a_leaf_comes_back_after_a_cut():
    with wired() as (member, leaf, wire):
        assert member.info()["leaves_connected"] == leaf.client.info()["leaf_enabled"] == 1
        wire.cut()
        leaf.await_state("offline")
        wire.heal()
        leaf.await_state("online")
