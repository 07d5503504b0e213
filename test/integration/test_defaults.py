"""By default, a restart keeps the data, a node serves only with the cluster's data, and no process gets in without a secret."""
import contextlib
import os
import pathlib
import signal
import socket
import subprocess

import pytest
import redis
from certificates import Authority
from servers import KEYED, NO_DISK, SERVER, Server, connected, free_port, freeze, until
from stores import client_of

NEEDS_KEY = "needs a key.*--cluster-key-file"


class Node:
    """Has only the options that keep it apart from other tests, and those that it is given."""

    def __init__(self, folder):
        self.dir, self.port, self.gossip_port, self.server = folder, free_port(), free_port(), None
        self.address = f"127.0.0.1:{self.gossip_port}"
        folder.mkdir()

    def command(self, *options):
        own = "--port", self.port, "--gossip-port", self.gossip_port, "--dir", self.dir, "--shards", 4
        return [str(word) for word in (SERVER, *own, *options)]

    def start(self, *options):
        self.server = Server(self.command(*options), self.port, self.dir)
        return self

    def client(self, **more):
        """Waits until the node serves."""
        until(lambda: not self.is_loading(**more))
        return redis.Redis("127.0.0.1", self.port, **more)

    def is_loading(self, **more):
        return redis.Redis("127.0.0.1", self.port, **more).info("persistence")["loading"]

    def says(self, text):
        until(lambda: text in self.server.output())

    def refusal(self, *options):
        done = subprocess.run(self.command(*options), capture_output=True, text=True, timeout=60)
        assert done.returncode == 1
        return done.stderr


@pytest.fixture
def nodes(tmp_path):
    made = [Node(tmp_path / name) for name in "abc"]
    yield made
    for node in made:
        if node.server and node.server.process.poll() is None:
            node.server.kill()


def first(node, *options):
    return node.start("--new-cluster-ms", 0, *options).client()


def pair(a, b, *options):
    """The first node has no join."""
    clients = first(a, *options), b.start("--join", a.address, *options).client()
    connected(clients)
    return clients


# A restart

@pytest.mark.parametrize("options, end", [((), "stop"), ((), "kill"), (("--appendonly", "no"), "stop")])
def test_a_restart_keeps_the_keys(nodes, options, end):
    first(nodes[0], *options).set("key", "value")
    getattr(nodes[0].server, end)()
    assert first(nodes[0], *options).get("key") == b"value"


def test_a_node_that_runs_from_memory_writes_no_data(nodes):
    first(nodes[0], *NO_DISK).set("key", "value")
    assert nodes[0].server.stop() == 0
    assert sorted(os.listdir(nodes[0].dir)) == ["log", "node-id"]


def test_a_leaf_stores_nothing(nodes, tmp_path):
    first(nodes[0]).set("key", "value")
    leaf = nodes[1]
    command = [SERVER, "--port", str(leaf.port), "--dir", str(leaf.dir), "--upstream", f"127.0.0.1:{nodes[0].port}"]
    leaf.server = Server(command, leaf.port, leaf.dir)
    until(lambda: client_of(leaf.port).info()["upstream_online"])
    assert client_of(leaf.port).config_get("appendonly") == {"appendonly": "no"}
    assert leaf.server.stop() == 0
    assert os.listdir(leaf.dir) == ["log"]


@pytest.mark.parametrize("more", [[], ["--check-config"]])
def test_a_working_directory_that_cannot_be_written_is_named(more):
    as_nobody = ["setpriv", "--reuid", "65534"] * (os.geteuid() == 0)
    program = os.open(SERVER, os.O_RDONLY)  # the user may not reach its folder
    done = subprocess.run([*as_nobody, f"/proc/self/fd/{program}", "--port", str(free_port()), *more], cwd="/", pass_fds=[program],
                          capture_output=True, text=True, timeout=60)
    os.close(program)
    assert done.returncode == 1 and "working directory /: " in done.stderr and "--dir PATH" in done.stderr


# A start

@contextlib.contextmanager
def silent_address():
    """Like a proxy that has lost its server."""
    with socket.create_server(("127.0.0.1", free_port())) as door:
        yield "127.0.0.1:%d" % door.getsockname()[1]


@pytest.mark.parametrize("group", [(), pytest.param(("--group", "g"), marks=pytest.mark.long)])
def test_new_nodes_wait_for_a_silent_join_until_one_runs_out_of_patience(nodes, group):
    a, b, _ = nodes
    with silent_address() as silent:
        a.start("--join", silent, *group)
        b.start("--join", a.address, *group)
        a.says(f"waiting for {silent} of join, which does not answer")
        b.says("initial sync: waiting")
        with pytest.raises(redis.BusyLoadingError, match=f"{silent}.*join-patience-ms 0"):
            client_of(a.port).get("key")
        assert b.is_loading()
        a.server.stop()
        a.start("--join", silent, "--join-patience-ms", 0, *group)
        connected([a.client(), b.client()])


@pytest.mark.long
def test_a_new_node_goes_on_waiting_after_a_restart_and_then_gets_the_data(nodes):
    a, b, _ = nodes
    first(a).set("key", "value")
    with silent_address() as silent:
        for count in 1, 2:
            b.start("--join", silent)
            until(lambda: b.server.output().count("which does not answer") == count)
            assert b.is_loading() and b.server.stop() == 0
        assert b.start("--join", f"{silent},{a.address}").client().get("key") == b"value"


def test_a_new_cluster_starts_although_a_listed_node_does_not_run(nodes):
    join = "--join", ",".join(node.address for node in nodes)
    connected([node.client() for node in [node.start(*join) for node in nodes[:2]]])


@pytest.mark.long
def test_a_cluster_restarts_from_its_disks_although_a_member_stays_silent(nodes):
    join = "--join", ",".join(node.address for node in nodes)
    clients = [node.client() for node in [node.start(*join) for node in nodes]]
    connected(clients)
    clients[0].set("key", "value")
    for node in nodes:
        node.server.kill()
    with socket.create_server(("127.0.0.1", nodes[2].gossip_port)):
        assert [node.client().get("key") for node in [node.start(*join) for node in nodes[:2]]] == [b"value"] * 2


@pytest.mark.parametrize("options", [(), NO_DISK], ids=["a log", "memory"])
def test_a_first_node_without_join_remembers_its_peer(nodes, options):
    a, b, _ = nodes
    _, peer = pair(a, b, *options)
    until(lambda: not options or (a.dir / "node-peers").exists())
    a.server.stop()
    peer.set("key", "value")
    freeze(b.server.pid())
    a.start(*options)
    until(lambda: client_of(a.port).info()["joining"])
    os.kill(b.server.pid(), signal.SIGCONT)
    assert a.client().get("key") == b"value"


# Secrets

LOGINS = [("--requirepass", "secret"), ("--user", "default off"), ("--user", "default on >secret ~* +@all"),
          ("--user", "default on nopass ~public:* +@all"), ("--user", "default on nopass ~* +@read")]


@pytest.mark.parametrize("more", [(), ("--check-config",)])
def test_a_node_that_asks_for_a_login_joins_only_with_a_key(nodes, tmp_path, more):
    (tmp_path / "users.acl").write_text("user default on >secret ~* +@all\n")
    certificates = "--tls-port", free_port(), *Authority(tmp_path).server_options(), "--tls-auth-clients", "yes"
    for login in *LOGINS, ("--aclfile", tmp_path / "users.acl"), certificates:
        assert "--cluster-key-file" in nodes[0].refusal("--join", nodes[1].address, *login, *more)


@pytest.mark.parametrize("command", [None, "CONFIG SET requirepass secret", "ACL SETUSER default >secret"])
def test_a_node_alone_that_asks_for_a_login_admits_no_peer(nodes, command):
    owner, other, _ = nodes
    owner.start("--new-cluster-ms", 0, *(() if command else LOGINS[0]))
    if command:
        owner.client().execute_command(*command.split())
    client = owner.client(password="secret")
    client.set("key", "value")
    other.start("--join", owner.address, "--join-patience-ms", 0)
    until(lambda: client.info("gossip")["gossip_frames_key"])
    owner.says("--cluster-key-file")
    assert client.info()["peers_up"] == 0 and client_of(other.port).info()["peers_up"] == 0
    client.config_set("requirepass", "")
    until(lambda: client_of(other.port).info()["peers_up"])


def test_a_cluster_without_a_key_refuses_to_ask_for_a_login(nodes, tmp_path):
    (tmp_path / "users.acl").touch()
    client, _ = pair(*nodes[:2], "--aclfile", tmp_path / "users.acl")
    (tmp_path / "users.acl").write_text("user default on >secret ~* +@all\n")
    for command in "CONFIG SET requirepass secret", "ACL SETUSER default off", "ACL LOAD":
        with pytest.raises(redis.ResponseError, match=NEEDS_KEY):
            client.execute_command(*command.split())
    client.execute_command("ACL", "SETUSER", "app", "on", ">secret")
    client.execute_command("ACL", "SETUSER", "default", "-flushall")
    assert client_of(nodes[0].port).set("key", "value") and nodes[0].server.stop() == 0
    assert "--cluster-key-file" in nodes[0].refusal(*LOGINS[0])  # it has no join, and knows its peer from the log
    nodes[1].server.stop()
    for node in nodes[:2]:
        node.start(*LOGINS[0], *KEYED)
    assert nodes[1].client(password="secret").get("key") == b"value"


def shown(pid):
    return pathlib.Path(f"/proc/{pid}/cmdline").read_text()


def test_secrets_leave_the_process_list(nodes):
    node = nodes[0].start("--requirepass", "--hush1", "--object-store-secret-access-key=hush2", "--user", "app", "on", ">hush3",
                          "--masterauth hush4", "--rename-command", "flushall", "hush5",
                          "--object-store-endpoint", "http://me:hush6@127.0.0.1:1", "--maxclients", 77)
    assert node.client(password="--hush1").acl_users() == ["app", "default"]
    assert "hush" not in shown(node.server.pid()) and "--maxclients\x0077" in shown(node.server.pid())


def test_the_password_of_a_backup_leaves_the_process_list(tmp_path):
    with socket.create_server(("127.0.0.1", free_port())) as door:
        door.settimeout(60)
        with subprocess.Popen([SERVER, "--backup", tmp_path / "backup", "redis://:hush@127.0.0.1:%d" % door.getsockname()[1]]) as tool:
            with door.accept()[0] as connection:
                sent, line = connection.recv(1000), shown(tool.pid)
                tool.kill()
    assert b"hush" in sent and "hush" not in line


# Sessions

def test_keys_with_sess_in_their_names_are_looked_up_on_peers(nodes):
    def asks(*command):
        before = client.info("gossip")["gossip_asks_sent"]
        client.execute_command(*command)
        return client.info("gossip")["gossip_asks_sent"] > before

    client, _ = pair(*nodes[:2])
    for name in "sess", "sess:1", "xsess", "xxsess", "xxxsess", "PHPREDIS_SESSION:1", "laravel_Session1":
        assert asks("GET", name) and asks("HGETALL", name) and asks("MGET", "other", name) and asks("SET", name, 1, "XX", "GET"), name
    assert client.info()["keyspace_misses"] == 7 * 5
    assert not any(asks("GET", name) or asks("HGETALL", name) for name in ("ses", "se:ss", "users:1", "class"))
    assert not asks("SET", "sess:1", 1, "EX", 100) and not asks("GET", "sess:1")
    client.config_set("ask-peers", "")
    assert not asks("GET", "sess:2")
