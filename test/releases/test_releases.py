"""Today's program beside earlier releases, which test/deps/release.sh builds from the history."""
import collections
import os
import signal
import subprocess
import threading
import urllib.error
import urllib.request

import groups
import pytest
import redis
from servers import ROOT, SERVER, Cluster, Server, agree, connected, free_port, freeze, until
from stores import checkpointed, connect, on_directory

PATIENT = ("--join-patience-ms", "60000")
DEFAULT_WAIT = ("--new-cluster-ms", "6000")


def release(commit):
    subprocess.run(["sh", "test/deps/release.sh", commit], cwd=ROOT, check=True)
    return os.path.join(ROOT, "build", "releases", commit, "anneal-server")


@pytest.fixture(scope="module")
def old():
    return release("b70f733")


class Nodes(Cluster):
    """A cluster whose nodes begin with any release, and run with the options that a user would have."""

    def __init__(self, binary, count, *options, join=None):
        """join: for each node, the nodes that it names; by default, all."""
        self.binary, self.join = binary, join
        self.pages = [free_port() for _ in range(count)]
        super().__init__(count, "--shards", "8", *options, awaits_level=False)

    def start(self, i, *options, loaded=True, binary=None):
        binary = binary or self.binary
        if self.join:
            options += ("--join", ",".join(f"127.0.0.1:{self.gossip[k]}" for k in self.join[i]))
        if "c0ae976" in binary:
            return self.start_first_release(i, binary, options)
        options += PATIENT + ("--http-port", str(self.pages[i])) + (DEFAULT_WAIT if binary == SERVER else ())
        return super().start(i, *options, loaded=loaded, binary=binary)

    def start_first_release(self, i, binary, options):
        directory = os.path.join(self.dir, f"n{i}")
        os.makedirs(directory, exist_ok=True)
        command = [binary, "--port", str(self.ports[i]), "--gossip-port", str(self.gossip[i]), "--dir", directory, *self.options, *options]
        self.nodes[i] = Server(command, self.ports[i], directory)

    def replace(self, i, binary, loaded=True):
        assert self.nodes[i].stop() == 0
        self.start(i, binary=binary, loaded=loaded)

    def clients(self):
        return [connect(self, i) for i in range(len(self.nodes))]

    def readiness(self, i):
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{self.pages[i]}/readyz", timeout=20):
                return "ok"
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError:
            return "no answer"


def level(client):
    return client.info("replication")["format_level"]


def upgrade(client):
    """The error, or None."""
    try:
        assert client.execute_command("ANNEAL", "UPGRADE") == b"OK"
    except redis.ResponseError as error:
        return str(error)


class Load:
    """Writes to all nodes, and remembers which writes were acknowledged."""

    def __init__(self, cluster):
        self.acknowledged, self.tried, self.ends = collections.Counter(), collections.Counter(), False
        self.written, self.ports = [], cluster.ports
        self.threads = [threading.Thread(target=self.run, args=(port,)) for port in cluster.ports]

    def run(self, port):
        client = redis.Redis("127.0.0.1", port, socket_timeout=30)
        while not self.ends:
            self.tried[port] += 1
            name = f"{port}:{self.tried[port]}"
            try:
                writes = client.pipeline().set(name, name, ex=3600).sadd("set", name).rpush(f"list:{port}", name)
                writes.incr("count").expire("count", 3600).execute()
                self.written.append(name)
                self.acknowledged[port] += 1
            except (redis.ConnectionError, redis.ResponseError):
                pass
            threading.Event().wait(0.005)

    def goes_on(self):
        """Waits until each node has taken more writes."""
        before = self.acknowledged.copy()
        until(lambda: all(self.acknowledged[port] >= before[port] + 20 for port in self.ports))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ends = True
        for thread in self.threads:
            thread.join()

    def check(self, client):
        names = [name.encode() for name in self.written]
        assert client.mget(names) == names
        assert client.smembers("set") >= set(names)
        assert {item for port in self.tried for item in client.lrange(f"list:{port}", 0, -1)} >= set(names)
        assert int(client.get("count")) == client.scard("set")
        assert client.ttl(names[0]) > 0 and client.ttl(names[-1]) > 0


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
    options = ["--appendonly", "yes"] * disk + on_directory(tmp_path) * store
    with Nodes(old, 3, *options) as cluster:
        connected(cluster.clients())
        with Load(cluster) as load:
            for binary in (SERVER, old, SERVER):
                for i in range(3):
                    load.goes_on()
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
            until(lambda: [level(c) for c in clients] == [2, 2, 2])
            load.goes_on()
            cluster.replace(0, SERVER)
            load.goes_on()
        clients = cluster.clients()
        agree(clients)
        for client in clients:
            load.check(client)
            assert level(client) == 2 and client.info("gossip")["gossip_audit_mismatches"] == 0
            assert [member[-2:] for member in client.execute_command("ANNEAL", "NODES")] == [[b"format-level-highest", 2]] * 3


@pytest.mark.parametrize("place", ["log", "checkpoint", "segments", "manifest"])
def test_b70f733_refuses_what_was_upgraded_and_leaves_it_whole(old, place, tmp_path):
    in_store = place in ("segments", "manifest")
    options = on_directory(tmp_path / "store") if in_store else ["--appendonly", "yes"] * (place == "log")
    with Nodes(old, 1, *options) as cluster:
        client = connect(cluster, 0)
        client.set("before", 1)
        client.save() if place == "checkpoint" else None
        cluster.replace(0, SERVER)
        client = connect(cluster, 0)
        assert level(client) == 1 and upgrade(client) is None
        checkpointed(client) if place == "manifest" else None
        assert cluster.nodes[0].stop() == 0
        kept = tmp_path / "store" if in_store else cluster.nodes[0].dir
        before = {name: data for name, data in files(kept).items() if "/claim/" not in name and "/verdict/" not in name}
        said = refusal(old, cluster.nodes[0].dir, *options)  # BGSAVE also writes a checkpoint to the disk
        assert ("newer version" if place == "segments" else 'are of "anneal 2') in said
        assert not in_store or "newer version" in refusal(old, tmp_path / "empty", *options)
        assert before.items() <= files(kept).items()
        cluster.start(0, binary=SERVER)
        client = connect(cluster, 0)
        assert (client.get("before"), level(client)) == (b"1", 2)


def test_b70f733_is_not_ready_in_an_upgraded_cluster_and_harms_no_member(old):
    with Nodes(SERVER, 2) as cluster:
        clients = cluster.clients()
        until(lambda: [level(c) for c in clients] == [2, 2])
        clients[0].set("key", "value")
        agree(clients)
        cluster.replace(1, old, loaded=False)
        until(lambda: cluster.readiness(1).startswith("refused"))
        assert not cluster.nodes[1].has_loaded()
        assert "knows only format level 1 (version 2 of the protocol), and this node is at format level 2" in cluster.nodes[0].output()
        assert (cluster.readiness(0), clients[0].get("key")) == ("ok", b"value")
        cluster.replace(1, SERVER)
        assert connect(cluster, 1).get("key") == b"value"


def test_an_empty_node_that_joins_nobody_takes_the_level_of_those_that_dial_it(old):
    with Nodes(old, 3, join=[[], [0], [0]]) as cluster:
        connected(cluster.clients())
        connect(cluster, 1).set("before", 1)
        agree(cluster.clients())
        cluster.replace(0, SERVER)
        connect(cluster, 0).set("at once", 2, ex=3600)
        clients = cluster.clients()
        connected(clients)
        agree(clients)
        until(lambda: clients[0].info("server")["uptime_in_seconds"] > 8)
        assert level(clients[0]) == 1
        assert [c.mget("before", "at once") for c in clients] == [[b"1", b"2"]] * 3


def test_a_founder_that_was_cut_off_from_its_cluster_says_so_and_no_write_is_lost(old):
    with Nodes(old, 2, join=[[], [0]]) as cluster:
        clients = cluster.clients()
        connected(clients)
        clients[1].set("before", 1)
        freeze(cluster.nodes[1].pid())
        try:
            cluster.replace(0, SERVER)
            founder = connect(cluster, 0)
            until(lambda: level(founder) == 2)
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
        assert "speaks version 1 of the protocol (release c0ae976), and this node speaks versions 2 to 3" in log and "key-file" not in log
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
        assert renew(0).acl_list() == users  # it has no disk, so all comes from the old node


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
        assert [level(c) for c in cluster.clients()] == [2, 2]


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
