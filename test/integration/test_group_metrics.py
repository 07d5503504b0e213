"""INFO, /metrics and the page's state tell of groups."""
import pytest
import redis
from groups import grouped, key_in, plan
from servers import Cluster, free_port, until
from test_http import state


def test_a_node_without_a_group_says_only_that():
    with Cluster(1) as cluster:
        assert redis.Redis(port=cluster.ports[0]).info("groups") == {
            "groups_enabled": 0, "cross_slot_unsplittable": 0, "cross_slot_splittable": 0}


def test_a_node_says_that_the_groups_have_no_slots_yet():
    with Cluster(1, "--group", "a", "--groups", "2") as cluster:
        info = redis.Redis(port=cluster.ports[0]).info("groups")
        assert (info["groups_have_slots"], info["groups_down"], info["group_slots"]) == (0, 0, 0)


def test_info_follows_commands_a_move_and_a_group_that_is_lost():
    http = free_port()
    with grouped("ab", own={0: ["--http-port", str(http)]}) as (cluster, (a, b)):
        far = key_in(1, 2)
        a.set(far, "x" * 10000)
        info = a.info("groups")
        assert (info["group_name"], info["group_slots"], info["groups_count"], info["groups_have_slots"]) == ("a", 8192, 2, 1)
        assert info["groups_commands_forwarded"] >= 1 and b.info("groups")["groups_commands_served"] >= 1
        assert info["groups_node_changes"] >= 1
        assert (a.info("keyspace"), b.info("keyspace")["db0"]["keys"]) == ({}, 1)
        until(lambda: a.get(far) and (now := a.info("groups"))["groups_hot_copy_hits"] and now["groups_hot_copy_bytes"] >= 10000)
        until(lambda: a.info("groups")["group1"]["keys"] == 1)

        b.mset({f"{{{far}}}{n}": "x" * 10000 for n in range(100)})
        assert plan(a, "DRAIN", "b", "LIMIT", "1") == 8192
        until(lambda: a.info("groups")["group_slots_planned"] == 16384)
        cluster.nodes[1].kill()
        until(lambda: (now := a.info("groups"))["groups_down"] == now["groups_moves_waiting"] == 1)
        info = a.info("groups")
        assert info["group1"]["state"] == "down" and info["groups_slots_to_move"] == info["group1"]["slots_to_give"] > 0
        shown = state(http)["groups"]
        assert [(group["name"], group["planned"], len(group["nodes"])) for group in shown["all"]] == [("a", 16384, 1), ("b", 0, 1)]
        assert (shown["own"], shown["all"][1]["state"], shown["hot_copy_hits"] > 0) == ("a", "down", True)
        with pytest.raises(redis.ResponseError):
            a.mget(f"{{{far}}}{n}" for n in range(100))
        assert a.info("groups")["groups_commands_refused"] > info["groups_commands_refused"]
