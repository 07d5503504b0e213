"""Today's program beside the releases before format level 2: b70f733 and c0ae976. The refusals also cover f74675ce."""
import contextlib
import os
import signal
import subprocess

import groups
import pytest
import redis
from loads import Load
from nodes import Nodes, is_upgraded, level, release, upgrade
from servers import NO_DISK, SERVER, agree, connected, free_port, freeze, until
from stores import checkpointed, connect, on_directory

pytestmark = pytest.mark.older
LOG = ("--appendonly", "yes")


@pytest.fixture(scope="module")
def old():
    return release("b70f733")


def refusal(binary, directory, *options):
    """What a server says that must not start."""
    os.makedirs(directory, exist_ok=True)
    command = [binary, "--port", str(free_port()), "--gossip-port", str(free_port()), "--dir", directory, "--shards", "8", *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1
    return done.stderr


def files(directory):
    found = {}
    for folder, _, names in os.walk(directory):
        for name in names:
            with open(os.path.join(folder, name), "rb") as f:
                found[os.path.join(folder, name)] = f.read()
    return found


@pytest.mark.parametrize("disk", [False, True], ids=["no disk", "disk"])
@pytest.mark.parametrize("store", [False, True], ids=["no store", "store"])
def test_a_cluster_goes_forth_and_back_and_forth_under_load_and_is_upgraded(old, disk, store, tmp_path):
    options = [*(LOG if disk else NO_DISK), *on_directory(tmp_path) * store]
    with Nodes(old, 3, *options) as cluster:
        connected(cluster.clients())
        with Load(cluster) as load:
            for binary in (SERVER, old, SERVER):
                for i in range(3):
                    load.goes_on()
                    # b70f733 gives its peers only a second for its last writes. Without a disk, a slow machine would lose them.
                    with load.drained(i) if binary == SERVER and not disk else contextlib.nullcontext():
                        cluster.replace(i, binary)
                    clients = cluster.clients()
                    connected(clients)
                    if binary == SERVER:
                        assert level(clients[i]) == 1
                        clients[i].bgsave() if disk or store else None
                    if binary == SERVER and i < 2:
                        until(lambda: f"127.0.0.1:{cluster.gossip[2]} runs an older release" in upgrade(clients[i]))
            until(lambda: "Send ANNEAL UPGRADE" in cluster.nodes[0].output().rpartition("anneal 0.")[2])
            until(lambda: upgrade(clients[1]) is None)
            until(lambda: all(map(is_upgraded, clients)))
            load.goes_on()
            cluster.replace(0, SERVER)
            load.goes_on()
        clients = cluster.clients()
        agree(clients)
        for client in clients:
            load.check(client)
            assert is_upgraded(client) and client.info("gossip")["gossip_audit_mismatches"] == 0
            highest = [level(client)] * 3
            until(lambda: [m[m.index(b"format-level-highest") + 1] for m in client.execute_command("ANNEAL", "NODES")] == highest)


@pytest.mark.parametrize("place", ["log", "checkpoint", "segments", "manifest"])
@pytest.mark.parametrize("commit, known", [("b70f733", 1), ("f74675ce", 2)])
def test_a_release_refuses_what_was_upgraded_and_leaves_it_whole(commit, known, place, tmp_path):
    old = release(commit)
    in_store = place in ("segments", "manifest")
    options = [*(LOG if place == "log" else NO_DISK), *on_directory(tmp_path / "store") * in_store]
    with Nodes(old, 1, *options) as cluster:
        client = connect(cluster, 0)
        until(lambda: client.info().get("format_level", 1) == known)
        client.set("before", 1)
        client.save() if place == "checkpoint" else None
        cluster.replace(0, SERVER)
        client = connect(cluster, 0)
        assert level(client) == known
        until(lambda: upgrade(client) is None)
        highest = level(client)
        checkpointed(client) if place == "manifest" else None
        assert cluster.nodes[0].stop() == 0
        kept = tmp_path / "store" if in_store else cluster.nodes[0].dir
        before = {name: data for name, data in files(kept).items() if "/claim/" not in name and "/verdict/" not in name}
        said = refusal(old, cluster.nodes[0].dir, *options)  # BGSAVE also writes a checkpoint to the disk
        of_files = f'are of "anneal {highest}' if known == 1 else f"has format level {highest}"
        assert ("newer version" if place == "segments" else of_files) in said
        assert not in_store or "newer version" in refusal(old, tmp_path / "empty", *options)
        assert before.items() <= files(kept).items()
        cluster.start(0, binary=SERVER)
        client = connect(cluster, 0)
        assert (client.get("before"), level(client)) == (b"1", highest)


@pytest.mark.parametrize("commit, known, unready", [("b70f733", 1, "refused"), ("f74675ce", 2, "version")])
def test_a_release_is_not_ready_in_an_upgraded_cluster_and_harms_no_member(commit, known, unready):
    old = release(commit)
    with Nodes(SERVER, 2, *NO_DISK) as cluster:
        clients = cluster.clients()
        until(lambda: all(map(is_upgraded, clients)))
        clients[0].set("key", "value")
        agree(clients)
        cluster.replace(1, old, loaded=False)
        until(lambda: cluster.readiness(1).startswith(unready))
        assert not cluster.nodes[1].has_loaded()
        reason = f"knows only format level {known} (version {known + 1} of the protocol), and this node is at format level 3"
        until(lambda: reason in cluster.nodes[0].output())
        assert (cluster.readiness(0), clients[0].get("key")) == ("ok", b"value")
        cluster.replace(1, SERVER)
        assert connect(cluster, 1).get("key") == b"value"


def test_an_empty_node_that_joins_nobody_takes_the_level_of_those_that_dial_it(old):
    with Nodes(old, 3, join=[[], [0], [0]]) as cluster:
        connected(cluster.clients())
        connect(cluster, 1).set("before", 1)
        agree(cluster.clients())
        cluster.replace(0, SERVER, "--new-cluster-ms", "600000")  # the others dial it in time on any machine
        connect(cluster, 0).set("at once", 2, ex=3600)
        clients = cluster.clients()
        connected(clients)
        agree(clients)
        until(lambda: "runs an older release" in upgrade(clients[0]))
        assert level(clients[0]) == 1
        assert [c.mget("before", "at once") for c in clients] == [[b"1", b"2"]] * 3


def test_a_founder_that_was_partitioned_from_its_cluster_says_so_and_no_write_is_lost(old):
    with Nodes(old, 2, join=[[], [0]]) as cluster:
        clients = cluster.clients()
        connected(clients)
        clients[1].set("before", 1)
        freeze(cluster.nodes[1].pid())
        try:
            cluster.replace(0, SERVER)
            founder = connect(cluster, 0)
            until(lambda: is_upgraded(founder))
            founder.set("apart", 2, ex=3600)
        finally:
            os.kill(cluster.nodes[1].pid(), signal.SIGCONT)
        until(lambda: cluster.readiness(0).startswith("version"))
        assert (cluster.readiness(1), clients[1].get("before")) == ("ok", b"1")
        clients[1].save()
        cluster.replace(1, SERVER)
        clients = cluster.clients()
        until(lambda: [c.mget("before", "apart") for c in clients] == [[b"1", b"2"]] * 2)


@pytest.mark.parametrize("replaced", [0, 1], ids=["it is dialled", "it dials"])
def test_an_upgrade_from_c0ae976_stops_at_the_first_node(replaced):
    first = release("c0ae976")
    with Nodes(first, 3, join=[[], [0], [0]]) as cluster:
        clients = cluster.clients()
        connected(clients)
        clients[0].set("key", "value")
        agree(clients)
        cluster.replace(replaced, SERVER, loaded=False)
        until(lambda: cluster.readiness(replaced).startswith("version"))
        client = redis.Redis("127.0.0.1", cluster.ports[replaced])
        until(lambda: client.info("server")["uptime_in_seconds"] > 13)  # the log asks about the key file after ten seconds of silence
        with pytest.raises(redis.BusyLoadingError, match="cannot speak"):
            client.get("key")
        log = cluster.nodes[replaced].output()
        assert "speaks version 1 of the protocol (release 0.0.1), and this node speaks versions 2 to " in log and "key-file" not in log
        cluster.replace(replaced, first)
        until(lambda: connect(cluster, replaced).get("key") == b"value")


def test_b70f733_carries_the_users_of_the_cluster_through_its_flushes(old):
    def renew(i):
        assert cluster.nodes[i].stop() == 0
        cluster.start(i, "--acl-replicate", "yes", binary=SERVER)
        connected(cluster.clients())
        return connect(cluster, i)

    with Nodes(old, 2) as cluster:
        connected(cluster.clients())
        new, carrier = renew(0), connect(cluster, 1)
        new.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~app:*", "+get")
        new.execute_command("ACL", "SETUSER", "gone", "on")
        new.execute_command("ACL", "DELUSER", "gone")
        users = new.acl_list()
        assert [line.split()[1] for line in users] == ["app", "default"]
        agree(cluster.clients())
        for words in (["SCRIPT", "FLUSH"], ["FUNCTION", "FLUSH"], ["FLUSHALL"], ["FLUSHDB"]):
            carrier.execute_command(*words)
        agree(cluster.clients())
        new = renew(0)  # it has no disk, so all comes from the old node
        until(lambda: new.acl_list() == users)


def test_long_strings_are_changed_in_parts_before_during_and_after_an_upgrade(old):
    with Nodes(old, 2, "--appendonly", "yes") as cluster:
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
            assert [c.get("k") for c in clients] == [text, text]

        cluster.clients()[0].set("k", bytes(text))
        cluster.replace(0, SERVER)
        change_on_each_node()
        cluster.replace(0, old)
        change_on_each_node()
        for i in range(2):
            cluster.replace(i, SERVER)
        until(lambda: upgrade(cluster.clients()[0]) is None)
        change_on_each_node()
        assert all(map(is_upgraded, cluster.clients()))


def test_keys_of_b70f733_become_decided_with_the_upgrade(old):
    with Nodes(old, 3) as cluster:
        connected(cluster.clients())
        connect(cluster, 0).rpush("q:jobs", "a", "b")
        agree(cluster.clients())
        for i in range(3):
            assert cluster.nodes[i].stop() == 0
            cluster.start(i, "--voter", "yes", "--decided-timeout-ms", "1000", binary=SERVER)
            connected(cluster.clients())
        clients = cluster.clients()
        clients[0].config_set("decided-keys", "q:")
        with pytest.raises(redis.ResponseError, match="send ANNEAL UPGRADE"):
            clients[0].lpop("q:jobs")
        for client in clients:
            client.config_set("decided-keys", "q:")
            client.config_set("decided-timeout-ms", 60000)
        until(lambda: upgrade(clients[0]) is None)
        until(lambda: all(client.info("decided")["decided_available"] for client in clients))
        assert [client.lpop("q:jobs") for client in clients] == [b"a", b"b", None]


def test_a_cluster_of_b70f733_becomes_a_group_under_load_and_shares_its_keys(old, tmp_path):
    with Nodes(old, 2, "--appendonly", "yes", *on_directory(tmp_path)) as cluster:
        connected(cluster.clients())
        with Load(cluster) as load:
            for i in range(2):
                load.goes_on()
                cluster.own[i] = ["--group", "old"]
                cluster.replace(i, SERVER)
                connected(cluster.clients())
            load.goes_on()
        agree(cluster.clients())
        until(lambda: upgrade(connect(cluster, 0)) is None)
        cluster.binary, cluster.cluster_ports, cluster.names = SERVER, [free_port(), free_port()], ["old", "old"]
        cluster.pages.append(free_port())
        clients = [groups.client(cluster, 0), groups.client(cluster, 1), groups.add(cluster, "new")]
        groups.serve(clients, cluster.names)
        assert groups.plan(clients[2], "REBALANCE") == groups.SLOTS // 2
        groups.settle(clients)
        for client in cluster.clients():
            load.check(client)
        assert 0 < clients[2].info("keyspace")["db0"]["keys"] < len(load.written)
