"""The rolling upgrade from 0.5.0 under load, also from a lower format level. Nobody sends ANNEAL UPGRADE.

The first node with today's program raises its peers to level 3. So the features that need that level work from then on."""
import time

import groups
import kept_values
import pytest
import redis
import voters
from kept_clusters import CLUSTERS, KEPT, KeptCluster
from leaves import Leaf
from loads import Load, PageLoad
from nodes import DEFAULT_WAIT, LONG_WAIT, AtLevel1, Nodes, check_gossip
from servers import NO_DISK, SERVER, agree, connected, until
from stores import connect, on_directory, wipe
from test_kept_clusters import OPENED_AT

OPTIONS = "--threads", "1", "--evicted-reads-ms", "60000", "--shutdown-timeout", "60"
LOG = "--appendonly", "yes"
AT_LEVEL = {1: AtLevel1, 3: Nodes}


def replace(cluster, i, binary, load):
    """In a cluster with one group or none."""
    load.goes_on()
    cluster.replace(i, binary)
    connected(cluster.clients())
    until(lambda: set(cluster.levels()) == {3})
    load.goes_on()


def check(load, *members):
    """members: for each group, a client of each node."""
    for clients in members:
        agree(clients)
    for client in sum(members, []):
        load.check(client)
        check_gossip(client)
        assert client.info("replication")["format_level"] == 3


def await_rule(clients):
    """Voters from level 1 have to move the keys that their first rule names."""
    voters.settled(clients, 3)
    until(lambda: all(voters.status(client)["decided_rule"] == "settled" for client in clients))


def serve(cluster, names):
    """Returns a client of each node."""
    clients = [groups.client(cluster, i) for i in range(len(names))]
    groups.serve(clients, names)
    return clients


@pytest.mark.parametrize("has_files", [True, False], ids=["log and store", "memory"])
def test_a_cluster_at_level_1_with_leaves_goes_forth_and_back(old, has_files, tmp_path):
    options = [*LOG, *on_directory(tmp_path)] if has_files else NO_DISK
    with AtLevel1(old, 3, *OPTIONS, *options) as cluster, Leaf(cluster.ports, binary=old) as old_leaf, Leaf(cluster.ports) as new_leaf:
        with Load([*cluster.ports, old_leaf.port, new_leaf.port]) as load:
            load.goes_on()
            assert cluster.levels() == [1, 1, 1]
            for binary in SERVER, old:
                for i in range(3):
                    replace(cluster, i, binary, load)
        check(load, cluster.clients())
        for leaf in old_leaf, new_leaf:
            load.check(leaf.client)


@pytest.mark.parametrize("level", [1, 3])
def test_two_regions_with_large_values_go_forth_and_back(old, level, tmp_path):
    regions = {i: ["--region", region] for i, region in enumerate(["east", "west"] * 2)}
    with AT_LEVEL[level](old, 4, *OPTIONS, *LOG, *on_directory(tmp_path), own=regions) as cluster:
        with PageLoad(cluster.ports) as load:
            load.goes_on()
            assert set(cluster.levels()) == {level}
            for i, binary in [(0, SERVER), (1, SERVER), (2, SERVER), (3, SERVER), (1, old), (1, SERVER)]:
                replace(cluster, i, binary, load)
        check(load, cluster.clients())


def test_keys_of_level_1_become_decided_with_the_first_new_voter(old):
    voter = ["--voter", "yes", "--decided-keys", "q:", "--decided-timeout-ms", "1000"]
    with AtLevel1(old, 3, *OPTIONS, *LOG, own=dict.fromkeys(range(3), voter)) as cluster:
        with pytest.raises(redis.ResponseError, match="need format level 2"):
            connect(cluster, 0).lpop("q:first")
        tickets = []
        with Load(cluster.ports) as load:
            for i in range(3):
                replace(cluster, i, SERVER, load)
                clients = cluster.clients()
                for client in clients:
                    client.config_set("decided-timeout-ms", 60000)
                await_rule(clients)
                assert clients[i - 1].lpop("q:first") == b"%d" % i
                tickets += [client.incr("q:tickets") for client in clients]
        assert tickets == list(range(1, 10))
        check(load, clients)


@pytest.mark.parametrize("level", [1, 3])
def test_voters_get_their_first_group_with_the_upgrade_and_share_their_keys(old, level):
    own = {i: ["--voter", "yes", "--decided-keys", "q:", *voters.PATIENT] for i in range(3)}
    with AT_LEVEL[level](old, 3, *OPTIONS, *LOG, own=own) as cluster:
        if level == 3:
            voters.settled(cluster.clients(), 3)
        tickets = []
        with Load(cluster.ports) as load:
            for i in range(3):
                own[i] += ["--group", "a"]
                replace(cluster, i, SERVER, load)
                await_rule(cluster.clients())
                tickets += [client.incr("q:tickets") for client in cluster.clients()]
            cluster.add(SERVER, "--group", "b", "--decided-keys", "q:", *voters.PATIENT)
            clients = serve(cluster, "aaab")
            assert groups.plan(clients[3], "REBALANCE") == groups.SLOTS // 2
            groups.settle(clients)
            load.goes_on()
        assert [*tickets, clients[3].incr("q:tickets")] == list(range(1, 11))
        check(load, cluster.clients()[:3], cluster.clients()[3:])
        assert clients[3].info("keyspace")["db0"]["keys"] > 0


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 0, 1)], ids=["it goes first", "it goes last"])
def test_a_group_at_level_1_gives_slots_to_the_other_release(old, order):
    """The group b of 0.5.0 is new. It takes level 2, and can get no slots from a group at level 1."""
    with AtLevel1(old, 2, *OPTIONS, *LOG, own={i: ["--group", "a"] for i in range(2)}) as cluster:
        cluster.add(old, "--group", "b")
        clients = serve(cluster, "aab")
        until(lambda: cluster.levels() == [1, 1, 2])
        with Load(cluster.ports) as load:
            for i in order:
                load.goes_on()
                cluster.replace(i, SERVER)
                serve(cluster, "aab")
                if i == 0:  # the node 1 still runs 0.5.0
                    until(lambda: cluster.levels() == [3, 3, 3])
                    assert groups.plan(clients[0], "REBALANCE") == groups.SLOTS // 2
                    groups.settle(clients)
            load.goes_on()
        check(load, cluster.clients()[:2], cluster.clients()[2:])
        for binary in old, SERVER:  # with groups, leaves need level 3
            with Leaf(cluster.ports, binary=binary) as leaf:
                load.check(leaf.client)


@pytest.mark.parametrize("name", ["voters", "groups"])
def test_a_cluster_at_level_2_keeps_its_values(old, name):
    """0.5.0 stays at that level on the data of 0.2.0."""
    nodes = range(len(CLUSTERS[name]))
    copied, clocks = list((KEPT / "f74675ce" / name).glob("n?")), dict.fromkeys(nodes, OPENED_AT - time.time())

    def await_level(level):
        clients = [connect(cluster, i) for i in nodes]
        if name == "voters":
            voters.settled(clients, 3)
        else:
            serve(cluster, "ab")
        until(lambda: all(client.info("replication")["format_level"] == level for client in clients))

    with KeptCluster(name, *["--groups", "2"] * (name == "groups"), copied=copied, clocks=clocks, binary=old) as cluster:
        await_level(2)
        cluster.binary = SERVER
        for i in nodes:
            assert cluster.nodes[i].stop() == 0
            cluster.start(i)
            await_level(3)
            for k in nodes:
                kept_values.check_values(cluster, k)


@pytest.mark.parametrize("names", ["", "aabb"], ids=["no groups", "groups"])
def test_empty_nodes_of_the_last_release_become_members_during_the_upgrade(old, names):
    """Each begins at level 1. The first is a pod that restarts, and the second is a new node."""
    own = {i: ["--group", name, "--groups", "2"] for i, name in enumerate(names)}

    def meet():
        if names:
            serve(cluster, (names + "a")[:len(cluster.nodes)])
        else:
            connected(cluster.clients())

    with Nodes(old, 4 if names else 2, *OPTIONS, *NO_DISK, own=own) as cluster:
        meet()
        with Load(cluster.ports) as load:
            for i in range(len(cluster.nodes)):
                load.goes_on()
                if i != 1:
                    cluster.replace(i, SERVER)
                    meet()
            assert cluster.nodes[1].stop() == 0
            wipe(cluster, 1)
            cluster.start(1, *DEFAULT_WAIT, binary=old)
            meet()
            cluster.add(old, *own.get(0, []), *DEFAULT_WAIT, "--join", f"127.0.0.1:{cluster.gossip[0]}")
            meet()
            load.goes_on()
        clients = cluster.clients()
        check(load, *([clients[:2] + clients[4:], clients[2:4]] if names else [clients]))


def test_an_empty_node_of_the_last_release_that_joins_nobody_is_dialled(old):
    with Nodes(old, 2, *OPTIONS, *NO_DISK, join=[[], [0]]) as cluster:
        cluster.replace(1, SERVER)
        connect(cluster, 1).set("before", 1)
        cluster.replace(0, old, *LONG_WAIT)  # so its peer finds it at level 1 on any machine
        connect(cluster, 0).set("at once", 2, ex=3600)
        clients = cluster.clients()
        connected(clients)
        agree(clients)
        assert [client.mget("before", "at once") for client in clients] == [[b"1", b"2"]] * 2
        assert cluster.levels() == [3, 3]


def test_a_long_string_of_level_1_is_changed_in_parts_by_both_releases(old):
    text = bytearray(b"x" * 5000)

    def change_on_each_node():
        clients = cluster.clients()
        connected(clients)
        agree(clients)
        for client in clients:
            for n in range(3):
                text.extend(b"more")
                text[len(text) // 2] = n
                client.pipeline().append("k", "more").setrange("k", len(text) // 2, bytes([n])).execute()
                agree(clients)
        assert [client.get("k") for client in clients] == [text, text]

    with AtLevel1(old, 2, *OPTIONS, *LOG) as cluster:
        connect(cluster, 0).set("k", bytes(text))
        change_on_each_node()
        for i, binary in (0, SERVER), (0, old), (1, SERVER), (0, SERVER):
            cluster.replace(i, binary)
            change_on_each_node()
