"""The session store of three regions: the cluster of the manual's recipe, or one Redis. Each server has a machine, and so have the
web servers of each region. A machine is a network namespace."""
import concurrent.futures
import contextlib
import functools
import hashlib
import http.client
import pathlib
import re
import secrets
import socket
import subprocess
import tempfile

import far
from nodes import Broken, servers, until
from certificates import Authority

from .libraries import options

REGIONS, MBIT = ("eu", "us", "ap"), 200
TLS_PORT, HTTPS_PORT = 6380, 8443
KEY_OPTIONS = ("ask-peers", "final-deletes")


@functools.cache
def recipe(name):
    """A file that the recipe's command writes."""
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([servers.SERVER, "--init", folder, "eu=127.0.0.11", "--sessions"], check=True, capture_output=True, timeout=60)
        return re.sub(r"#\w{64}", "#HASH", pathlib.Path(folder, name).read_text())


class Store(far.Regions):
    places = dict(zip(REGIONS, REGIONS))  # the region of each web machine

    def __init__(self, libraries, regions):
        super().__init__([*regions, *self.places.values()], MBIT)
        self.libraries, self.options, self.nodes = libraries, options(libraries), range(len(regions))
        self.web = {place: len(regions) + n for n, place in enumerate(self.places)}
        self.serving, self.password = set(), secrets.token_hex(16)
        self.files = Authority(self.dir)
        self.tls = self.files.context(None)
        users = recipe("users.acl") + "".join(f"user {library.name} on #HASH {library.acl}\n" for library in libraries)
        self.write("users.acl", users.replace("HASH", hashlib.sha256(self.password.encode()).hexdigest()))

    def write(self, name, text):
        path = pathlib.Path(self.dir, name)
        path.touch(0o600)
        path.write_text(text)

    def url(self, library):
        return f"rediss://{library.name}:{self.password}@127.0.0.1:{TLS_PORT}"

    def connect(self, i, user="admin"):
        """To the server on a machine, or to the load balancer on a web machine."""
        client = super().connect(i, TLS_PORT)
        client.file.close()
        client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            client.socket = self.tls.wrap_socket(client.socket, server_hostname="127.0.0.1")
        except OSError as e:
            raise Broken(str(e))
        client.file = client.socket.makefile("rb")
        client.ask_all([["AUTH", user, self.password]])
        return client

    def run(self, i, name, command, port):
        """Starts a program on a machine, and waits until it listens. Its output is in NAME/log."""
        folder = pathlib.Path(self.dir, name)
        folder.mkdir(exist_ok=True)
        with self.network.inside(i):
            server = servers.Server(["env", "-C", self.dir, *map(str, command)], port, folder)
        self.callback(server.kill_group)
        return server

    def start(self, *nodes):
        for i in nodes:
            self.servers[i] = self.run(i, f"n{i}", self.command(i), TLS_PORT)
            self.clients[i] = self.enter_context(contextlib.closing(self.connect(i)))
        until(3 * far.PATIENCE_S, lambda: all(map(self.is_ready, nodes)), lambda: f"the servers {nodes} do not get ready")
        self.serving.update(nodes)

    def asks_peers_for(self, library):
        """Whether a login must be known in the next region at once."""
        return True

    def logs(self):
        return {path.parent.name: path.read_text(errors="replace") for path in sorted(pathlib.Path(self.dir).glob("*/log"))}


class Anneal(Store):
    def __init__(self, libraries, per_region):
        super().__init__(libraries, REGIONS * per_region)
        lines = [line for line in recipe("members.conf").splitlines(True) if not line.startswith(KEY_OPTIONS)]
        self.write("node.conf", "".join(lines) + f"object-store file://{self.dir}/store\n")
        for name in "cluster.key", "store.key":
            self.write(name, secrets.token_hex(32))

    def command(self, i):
        host = self.network.host
        own = {"region": self.regions[i], "dir": f"n{i}", "bind": f"127.0.0.1 {host(i)}", "http-bind": host(i), "gossip-bind": host(i),
               "join": ",".join(map(host, self.nodes)), "tls-cert-file": "server.crt", "tls-key-file": "server.key",
               "aclfile": "users.acl", "cluster-key-file": "cluster.key", "object-store-key-file": "store.key",
               **self.options, "voter": "yes" if "decided-keys" in self.options and i < len(REGIONS) else "no"}
        words = [word for name, value in own.items() for word in ("--" + name, value)]
        return [pathlib.Path(servers.SERVER).resolve(), "node.conf", *words]

    def nodes_for(self, region):
        return [i for i in self.nodes if self.regions[i] == region]

    def relay(self, region):
        return min(self.nodes_for(region), key=lambda i: self.clients[i].ask("ANNEAL", "NODES")[0][1])

    def is_ready(self, i):
        with self.network.inside(i), contextlib.suppress(OSError):
            with contextlib.closing(http.client.HTTPConnection(self.network.host(i), HTTPS_PORT, far.PATIENCE_S)) as connection:
                connection.connect()
                connection.sock = self.tls.wrap_socket(connection.sock, server_hostname="127.0.0.1")
                connection.request("GET", "/readyz")
                return connection.getresponse().status == 200
        return False

    def has_met(self, i):
        has_leader = "decided-keys" not in self.options or self.clients[i].info("decided")["decided_available"] == "1"
        return super().has_met(i) and has_leader and "link=down" not in self.clients[i].ask("INFO", "replication")

    def settle(self):
        """Waits until all nodes reach each other, and have all writes from before this call."""
        def catch_up(i):
            for j, token in enumerate(tokens):
                until(far.PATIENCE_S, lambda: self.clients[i].ask("ANNEAL", "AWAIT", token, 1000) == 1,
                      lambda: f"node {i} does not get the writes of node {j}")
            until(far.PATIENCE_S, lambda: self.has_met(i), lambda: f"node {i} does not reach all others")

        tokens = [self.clients[i].ask_all([["ANNEAL", "TOKEN"]])[0] for i in self.nodes]
        with concurrent.futures.ThreadPoolExecutor(len(self.nodes)) as pool:
            list(pool.map(catch_up, self.nodes))


class AnnealWithoutOptions(Anneal):
    """It keeps only the options without which a library does not work: PHP's locks, and keyspace events."""

    def __init__(self, libraries, per_region):
        super().__init__(libraries, per_region)
        self.options = {name: value for name, value in self.options.items() if name not in KEY_OPTIONS}

    def asks_peers_for(self, library):
        return "sess" in library.acl.split()[0].lower()


class Redis(Store):
    def __init__(self, libraries, _):
        super().__init__(libraries, REGIONS[:1])
        # Redis 7.0 does not start with a rule for a command that it lacks. Clients ignore that this one fails.
        self.write("users.acl", pathlib.Path(self.files["users.acl"]).read_text().replace(" +client|setinfo", ""))

    def command(self, i):
        return [far.REDIS, "--port", 0, "--tls-port", TLS_PORT, *self.files.server_options(), "--tls-auth-clients", "no",
                "--bind", "127.0.0.1", self.network.host(i), "--aclfile", self.files["users.acl"], "--dir", f"n{i}", "--save", "",
                "--appendonly", "yes", "--notify-keyspace-events", self.options.get("notify-keyspace-events", "")]

    def nodes_for(self, region):
        return [0]

    def relay(self, region):
        return 0

    def is_ready(self, i):
        return self.clients[i].ask("PING") == "PONG"

    def settle(self):
        """One server has nothing to replicate."""
