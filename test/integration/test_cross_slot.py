"""Every node counts the commands that a second group would refuse or split."""
import pytest
from groups import client, grouped, key_in
from servers import Cluster, until


def counted(c):
    return {name[len("cross_slot_cmd_"):]: (value["unsplittable"], value["splittable"])
            for name, value in c.info("groups").items() if name.startswith("cross_slot_cmd_")}


def test_a_node_without_groups_counts_and_logs_commands_that_span_slots():
    with Cluster(1) as cluster:
        c = client(cluster, 0)
        c.mset({"{a}1": 1, "{a}2": 2})
        c.pipeline().incr("{a}1").incr("{a}2").ping().execute()
        c.eval("return redis.call('get', '{a}2')", 2, "{a}1", "")
        c.sort("{a}list", by="{a}*")
        assert counted(c) == {}
        for _ in range(3):
            c.pipeline().set("cart:secret", 1).sadd("secrets", 1).execute()
            c.mget("a", "b")
        c.eval("redis.call('get', 'b') redis.call('get', 'c')", 1, "a")
        c.eval("redis.call('get', 'b')", 2, "a", "b")
        c.blpop(["a", "b"], 0.01)
        c.sort("list", by="weight*")
        assert counted(c) == {"exec": (3, 0), "mget": (0, 3), "eval": (2, 0), "blpop": (1, 0), "sort": (1, 0)}
        assert (c.info()["cross_slot_unsplittable"], c.info()["cross_slot_splittable"]) == (7, 3)
        until(lambda: "'sort' has used" in cluster.nodes[0].output())
        log = cluster.nodes[0].output()
        assert log.count("'exec' has used keys of several slots (cart:* and *)") == 1 and "secret" not in log
        c.config_resetstat()
        c.config_set("split-transactions", "yes")
        c.pipeline().set("a", 1).delete("b", "c").execute()
        c.pipeline().sunion("b", "c").execute()
        c.transaction(lambda p: (p.multi(), p.set("b", 1)), "a")
        c.pipeline().set("a", 1).set("b", 1).wait(0, 1).execute()
        assert counted(c) == {"exec": (3, 1)}


@pytest.mark.long
def test_a_forwarded_command_counts_once_and_decided_keys_do_not_count():
    with grouped("ab", "--decided-keys", "lock:", "--voters", "1", own={0: ["--voter", "yes"]}) as (_, (a, b)):
        far = key_in(1, 2, "x"), key_in(1, 2, "y")
        a.pipeline(transaction=False).sunion(*far).mget(far[0], key_in(0, 2)).sunion("lock:1", "lock:2").execute()
        assert (counted(a), counted(b)) == ({"sunion": (1, 0), "mget": (0, 1)}, {})
        for used in far:
            a.transaction(lambda p: (p.multi(), p.set(used, 1)), far[0])
        assert (counted(a)["exec"], counted(b)) == ((1, 0), {})
