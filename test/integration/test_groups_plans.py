"""Plans by the groups' room, their previews, and cancelling them."""
import pytest
import redis
from groups import PATIENT, SLOTS, add, client, group_of, grouped, key_in, overview, plan, serve, settle, slots
from servers import Cluster, connected, until

MB = 1 << 20
VALUE = "v" * 1000


def fields(reply):
    return dict(zip(reply[::2], reply[1::2]))


def preview(c, *command):
    shown = fields(c.execute_command("ANNEAL", *command, "PREVIEW"))
    return {**shown, "groups": {row[1]: fields(row) for row in shown["groups"]}}


def column(c, name, *command):
    return [row[name] for row in preview(c, *(command or ["REBALANCE"]))["groups"].values()]


def fill(c, count, prefix="k"):
    """Returns once the node's announcements count the keys."""
    keys = [f"{prefix}{n}" for n in range(count)]
    for at in range(0, count, 100):
        c.mset(dict.fromkeys(keys[at:at + 100], VALUE))
    until(lambda: sum(row["keys"] for row in overview(c).values()) == c.dbsize())
    return keys


def held(c):
    """Keys in the node's memory, including any that it hides from clients."""
    return sum(database["keys"] for database in c.info("keyspace").values())


def limit(c, size, policy="noeviction"):
    c.execute_command("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", size)


def test_a_plan_that_does_not_fit_is_refused_and_a_forced_one_can_be_taken_back():
    with grouped("ab", "--maxmemory", "2mb") as (_, clients):
        a, b = clients
        keys = fill(a, 2200)
        before = [held(c) for c in clients]
        with pytest.raises(redis.ResponseError, match=r"group 'a' would hold [23]\.\d MB, and has room for 2.0 MB"):
            a.execute_command("ANNEAL", "DRAIN", "b")
        assert column(a, "slots-planned", "DRAIN", "b", "FORCE") == [SLOTS, 0] and overview(a)["b"]["state"] == "serving"
        with pytest.raises(redis.ResponseError, match="no plan"):
            a.execute_command("ANNEAL", "REBALANCE", "CANCEL")
        for undo in ["REBALANCE", "CANCEL"], ["REBALANCE"]:
            assert plan(a, "DRAIN", "b", "FORCE") == SLOTS // 2
            until(lambda: "no room" in overview(a)["b"]["waits-for"])
            assert held(b) < before[1]
            assert plan(a, *undo) > 0
            settle(clients)
            assert slots(a) == {"a": SLOTS // 2, "b": SLOTS // 2} and [held(c) for c in clients] == before
            assert all(b.mget(keys[at:at + 100]) == [VALUE] * 100 for at in range(0, len(keys), 100))


@pytest.mark.long
def test_a_return_keeps_writes_and_logouts_and_outlives_a_crash_of_all_nodes():
    with grouped("aab", "--appendonly", "yes", "--appendfsync", "always", shards=16) as (cluster, clients):
        c = clients[2]
        keys = fill(c, 600)
        plan(c, "DRAIN", "a", "LIMIT", "20kb")
        until(lambda: overview(c)["a"]["slots-to-give"] < SLOTS * 3 // 8, 60)
        assert plan(c, "REBALANCE", "CANCEL", "LIMIT", 1) == SLOTS // 2
        until(lambda: c.info("groups")["groups_moved_keys_sent"])
        c.mset(dict.fromkeys(keys[:200], "new"))
        c.delete(*keys[200:300])
        c.execute_command("REVOKE", *keys[300:400], "EX", 3600)
        for node in cluster.nodes:
            node.kill()
        for i in range(3):
            cluster.start(i, *PATIENT, loaded=False)
        until(lambda: all(node.has_loaded() for node in cluster.nodes), 60)
        clients = [client(cluster, i) for i in range(3)]
        serve(clients, cluster.names)
        plan(clients[2], "REBALANCE", "CANCEL")
        settle(clients)
        assert all(c.mget(keys) == ["new"] * 200 + [None] * 200 + [VALUE] * 200 for c in clients)
        assert held(clients[2]) == sum(group_of(key, 2) for key in keys[:200] + keys[400:])


@pytest.mark.long
def test_room_follows_limits_policies_and_ssds(tmp_path):
    with grouped("aabc", own={3: ["--maxmemory", "4mb", "--ssd-dir", str(tmp_path), "--ssd-max-size", "16mb"]}) as (_, clients):
        small, large, b, _ = clients
        until(lambda: column(b, "room") == [-1, -1, 16 * MB])
        assert preview(b, "REBALANCE")["slots-to-move"] == 0
        limit(small, "4mb"), limit(large, "36mb"), limit(b, "12mb")
        until(lambda: column(b, "slots-planned") == [2048, 6144, 8192])
        limit(small, "4mb", "allkeys-lru"), limit(large, "36mb", "allkeys-lru")
        until(lambda: column(b, "slots-planned") == [9216, 3072, 4096])
        limit(large, 0)
        b.mset({f"k{n}": "v" * 100 for n in range(5000)})
        until(lambda: 4 * MB < column(b, "room")[0] < 16 * MB)  # the small node needs a ghost for each key


@pytest.mark.long
def test_a_drain_fills_new_groups_and_no_drained_one():
    with grouped("ab", "--maxmemory", "4mb") as (cluster, clients):
        keys = fill(clients[0], 500)
        clients.append(add(cluster, "c", "--maxmemory", "12mb"))
        serve(clients, cluster.names)
        plan(clients[0], "DRAIN", "b")
        settle(clients)
        assert slots(clients[0]) == {"a": 4096, "b": 0, "c": 12288}
        assert cluster.nodes[1].stop() == 0
        cluster.start(1, *PATIENT)
        clients[1] = client(cluster, 1)
        serve(clients, cluster.names)
        plan(clients[1], "DRAIN", "a")
        settle(clients)
        assert slots(clients[0]) == {"a": 0, "b": 0, "c": SLOTS} and held(clients[2]) == len(keys)


@pytest.mark.long
def test_a_full_cache_can_grow_and_a_heavy_hash_tag_goes_where_it_fits():
    with grouped("a", "--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru") as (cluster, (a,)):
        fill(a, 9000)
        b = add(cluster, "b")
        serve([a, b], cluster.names)
        assert a.info()["evicted_keys"] and "does not fit" not in preview(a, "DRAIN", "a")["refusal"]
        limit(b, "2mb", "allkeys-lru")
        until(lambda: "it evicts keys" in preview(a, "DRAIN", "a")["refusal"])
        assert preview(a, "REBALANCE")["refusal"] == ""
        a.flushall()
        keys = fill(a, 3000, "{%s}" % key_in(15, 16))
        until(lambda: column(a, "bytes-planned")[1] < MB / 4)
        plan(a, "REBALANCE")
        settle([a, b])
        assert slots(a)["b"] > 0 and held(a) == len(keys)


@pytest.mark.long
def test_previews_and_the_log_name_the_cross_slot_commands_of_all_nodes():
    def send_and_preview(clients):
        for c in clients:
            c.sunionstore("x", "y")
        clients[1].sinter("x", "y")
        until(lambda: preview(clients[0], "REBALANCE")["cross-slot"] == "sunionstore=2 sinter=1")

    with Cluster(2, "--shards", "8") as cluster:
        clients = [client(cluster, i) for i in range(2)]
        connected(clients)
        send_and_preview(clients)
    with grouped("aa") as (cluster, clients):
        send_and_preview(clients)
        serve(clients + [add(cluster, "b")], cluster.names)
        plan(clients[0], "REBALANCE")
        until(lambda: "groups: sunionstore=2 sinter=1." in cluster.nodes[0].output())
