"""Has written kept/f74675ce. To see how, give it a folder that does not exist:

    sh test/deps/release.sh f74675ce
    ANNEAL_SERVER=$PWD/build/releases/f74675ce/anneal-server /usr/bin/python3 -B test/integration/kept/write_f74675ce.py FOLDER

The folder gets the data of write.py, the clusters of kept_clusters.py, and an aclfile."""
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
import groups  # noqa: E402
import kept_values as values  # noqa: E402
import servers  # noqa: E402
import voters  # noqa: E402
import write  # noqa: E402
from kept_clusters import KeptCluster  # noqa: E402
from stores import checkpointed, connect, flushed  # noqa: E402

SYNCED = ("--appendfsync", "always")  # each write gets a record of its own, so changes of long strings are patches
# A node dials the members that its data name. No test listens on these ports.
UNUSED_PORTS = range(19400, 19500)


def clients_of(cluster):
    clients = [connect(cluster, i) for i in range(len(cluster.nodes))]
    servers.until(lambda: all(client.info()["format_level"] == client.info()["format_level_highest"] for client in clients))
    return clients


def finish(cluster, target):
    values.write_late(cluster)
    clients = clients_of(cluster)
    servers.until(lambda: all(client.acl_list() == values.USERS for client in clients))
    if cluster.has_store:
        flushed(*clients)
        servers.until(lambda: not any(client.info().get("decided_store_behind_ms") for client in clients))
    for node in cluster.nodes:
        assert node.stop() == 0
    keep(cluster, target)


def keep(cluster, target):
    # store-site holds only for the path that the store has now.
    shutil.copytree(cluster.dir, target / cluster.name, ignore=shutil.ignore_patterns("log", "key", ".tmp", "store-site"))


def write_alone(target):
    with KeptCluster("alone", *SYNCED, has_store=True) as cluster:
        client, = clients_of(cluster)
        values.write_early(cluster)
        flushed(client)
        checkpointed(client)
        finish(cluster, target)


def force_snapshots(cluster, client):
    """No command asks for a snapshot. A voter takes one after 8 MB of log, and its file shrinks then."""
    files = [pathlib.Path(node.dir, "anneal-votes") for node in cluster.nodes]
    for is_long in True, False:
        while any((file.stat().st_size > 1 << 20) != is_long for file in files):
            client.set("filler", "x" * 1000)
    client.delete("filler")


def write_voters(target):
    with KeptCluster("voters", *SYNCED) as cluster:
        clients = clients_of(cluster)
        voters.settled(clients, 3)
        values.write_early(cluster)
        force_snapshots(cluster, clients[0])
        cluster.has_store = True  # only now, or it would keep the filler
        cluster.restart()
        voters.settled(clients_of(cluster), 3)
        servers.until(lambda: list(pathlib.Path(cluster.dir).glob("store/decided/*/0000000000")))
        finish(cluster, target)


def write_ssd(target, name):
    with KeptCluster(name, *SYNCED) as cluster:
        client, = clients_of(cluster)
        values.write_early(cluster)
        servers.until(lambda: client.execute_command("DEBUG", "EVICT") == 0)
        client.save()
        finish(cluster, target)


def write_groups(target):
    with KeptCluster("groups", *SYNCED, "--groups", "2", has_store=True) as cluster:
        clients_of(cluster)
        clients = [groups.client(cluster, i) for i in range(2)]
        groups.serve(clients, ["a", "b"])
        values.write_early(cluster)
        for command in ["DRAIN", "a"], ["REBALANCE"]:
            assert groups.plan(clients[0], *command) == groups.SLOTS // 2
            groups.settle(clients)
        for client in clients * 2:  # the second checkpoint replaces the many segments of the moves
            flushed(client)
            checkpointed(client)
        finish(cluster, target)


def write_aclfile(target):
    (target / "users.acl").touch()
    with servers.Cluster(1, "--aclfile", str(target / "users.acl"), memcached=True) as cluster:
        values.write_early(cluster)
        values.write_late(cluster)
        connect(cluster, 0).acl_save()


def main(target):
    target.mkdir()
    servers.PORTS = UNUSED_PORTS
    write.main(target)
    write_alone(target)
    write_aclfile(target)
    write_ssd(target, "ssd")
    write_ssd(target, "ssd-encrypted")
    write_groups(target)
    write_voters(target)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).resolve())
