"""A hash lists its fields in the order of insertion, as in Redis, wherever it goes."""
import groups
import leaves
import pytest
import stores
import test_ssd
from servers import Cluster, agree, connected, until

VALUE = "v" * 64  # the longest for which Redis keeps the order
# A hash in one allocation, one that is too long for that, and one with counters.
HASHES = {"short": (5, "v"), "long": (32, VALUE), "counted": (5, "1")}


def fields_of(name):
    return [f"field{n}".encode() for n in reversed(range(HASHES[name][0]))]


def create(client, names=HASHES):
    for name in names:
        client.hset(name, mapping=dict.fromkeys(fields_of(name), HASHES[name][1]))


def change(client, names=HASHES):
    """Writes two early fields, so that the order of the last writes is another one."""
    for name in names:
        for field in fields_of(name)[2::-2]:
            if name == "counted":
                client.hincrby(name, field)
            client.hset(name, field, HASHES[name][1])


def check(client, names=HASHES, suffix=""):
    for name in names:
        assert client.hkeys(name + suffix) == list(client.hgetall(name + suffix)) == fields_of(name)
        assert list(client.hscan(name + suffix)[1]) == fields_of(name)


def clients_of(cluster):
    clients = [stores.connect(cluster, i) for i in range(len(cluster.nodes))]
    connected(clients)
    return clients


def in_a_partition(clients, *steps):
    for client in clients:
        client.execute_command("DEBUG", "GOSSIP", "PAUSE")
    for client, step in zip(clients, steps):
        step(client)
    for client in clients:
        client.execute_command("DEBUG", "GOSSIP", "RESUME")
    agree(clients)


def test_conflicts_pulls_copies_and_a_new_node_keep_the_order():
    with Cluster(2, "--shards", "8") as cluster:
        clients = clients_of(cluster)
        for steps in (create, create), (change, change), (change,):
            in_a_partition(clients, *steps)
            for client in clients:
                check(client)
        test_ssd.add_node(cluster, [])
        new = test_ssd.started(cluster, 2)
        agree([*clients, new])
        check(new)
        for name in HASHES:
            assert new.copy(name, "copy") and new.rename("copy", name + ":renamed")
            assert new.restore(name + ":restored", 0, new.dump(name))
        agree([*clients, new])
        check(clients[0], suffix=":renamed")
        check(clients[0], suffix=":restored")


def test_a_transaction_that_overwrites_its_own_fields_keeps_the_order_on_a_peer_and_in_the_log():
    with Cluster(2, "--shards", "8", "--appendonly", "yes") as cluster:
        a, b = clients_of(cluster)
        transaction = a.pipeline()
        create(transaction)
        change(transaction)
        transaction.execute()
        agree([a, b])
        check(b)
        for node in cluster.nodes:
            node.kill()
        cluster.start(0)
        check(stores.connect(cluster, 0))


@pytest.mark.parametrize("has_ssd", [False, True])
def test_a_checkpoint_and_an_ssd_keep_the_order(tmp_path, has_ssd):
    with test_ssd.nodes(test_ssd.LOG + test_ssd.ssd(tmp_path / "ssd") * has_ssd) as (cluster, a):
        create(a)
        change(a)
        if has_ssd:
            test_ssd.cool(a)
            check(a)
            test_ssd.cool(a)
        test_ssd.saved(a)
        cluster.nodes[0].kill()
        check(test_ssd.started(cluster, 0))


def test_a_pull_from_a_node_with_some_fields_on_its_ssd_keeps_the_order(tmp_path):
    with test_ssd.nodes(test_ssd.ssd(tmp_path / "ssd"), [], []) as (_, cold, writer, late):
        create(cold)
        agree([cold, writer, late])
        late.execute_command("DEBUG", "GOSSIP", "PAUSE")
        test_ssd.cool(cold)
        change(writer)
        agree([cold, writer])
        writer.execute_command("DEBUG", "GOSSIP", "PAUSE")
        late.execute_command("DEBUG", "GOSSIP", "RESUME")
        agree([cold, late])
        check(late)


@pytest.mark.parametrize("creator", [0, 1])
def test_the_segments_of_two_nodes_keep_the_order(tmp_path, creator):
    with Cluster(2, "--shards", "8", *stores.on_directory(tmp_path), own={i: ["--node-id", f"{i + 1:016}"] for i in range(2)}) as cluster:
        clients = clients_of(cluster)
        create(clients[creator])
        agree(clients)
        change(clients[1 - creator])
        stores.flushed(*clients)
        for node in cluster.nodes:
            node.kill()
        stores.wipe(cluster, 0)
        cluster.own[0] = []
        cluster.start(0)
        check(stores.connect(cluster, 0))


def test_a_checkpoint_in_the_store_has_the_order_of_values_on_the_ssd(tmp_path):
    with test_ssd.nodes(test_ssd.ssd(tmp_path / "ssd") + stores.on_directory(tmp_path / "store")) as (cluster, a):
        create(a)
        change(a)
        test_ssd.cool(a)
        stores.checkpointed(a)
        cluster.nodes[0].kill()
        stores.wipe(cluster, 0)
        cluster.own[0] = stores.on_directory(tmp_path / "store")
        check(test_ssd.started(cluster, 0))


def test_an_evicted_hash_comes_back_in_its_order():
    with test_ssd.nodes(test_ssd.EDGE, []) as (_, small, large):
        create(large)
        agree([small, large])
        until(lambda: small.execute_command("DEBUG", "EVICT") == 0)
        change(large)
        agree([small, large])
        check(small)


def test_a_migration_keeps_the_order():
    with groups.grouped("ab") as (cluster, clients):
        a = stores.connect(cluster, 0)
        create(a)
        change(a)
        groups.plan(clients[0], "DRAIN", "ab"[groups.group_of("long", 2)])
        groups.settle(clients)
        check(a)


def test_a_leaf_has_the_order_of_its_member():
    with leaves.members() as cluster, leaves.Leaf(cluster.ports) as leaf:
        create(cluster.clients[0])
        change(cluster.clients[0])
        until(lambda: check(leaf.client) or leaf.client.info("memory")["keys_in_memory"] == len(HASHES))
        check(leaf.client)
