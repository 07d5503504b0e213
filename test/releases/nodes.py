"""Clusters whose nodes run the last release, 0.5.0, or today's program."""
import contextlib
import os
import urllib.error
import urllib.request

from servers import SERVER, Cluster, agree, connected, free_port, until
from stores import connect

LAST = "b61b7eda"  # the release before today's program
PATIENT = ("--join-patience-ms", "60000")
DEFAULT_WAIT = ("--new-cluster-ms", "6000")
LONG_WAIT = ("--new-cluster-ms", "86400000")
TWO_GROUPS = {0: ["--group", "a"], 1: ["--group", "b"]}


def inspector_of(server):
    return os.path.join(os.path.dirname(server), "anneal-inspect")


def page_at(port, path):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", timeout=60) as f:
        return f.read().decode()


class Nodes(Cluster):
    """A cluster whose nodes begin with either program, and run with the options that a user would have."""

    def __init__(self, binary, count, *options, join=None, own=None):
        """join: for each node, the nodes that it names; by default, all."""
        self.join = join
        self.pages = [free_port() for _ in range(count)]
        self.is_founded = False
        super().__init__(count, "--shards", "8", *options, own=own, awaits_peers=False, binary=binary)
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.found()
            on_failure.pop_all()
        self.is_founded = True

    def found(self):
        """A new cluster of 0.5.0 would stay at level 1 if a node stopped too soon."""
        self.await_peers()
        old_nodes = [node for node in self.nodes if SERVER not in node.process.args]
        until(lambda: all("the format level is 3" in node.output() for node in old_nodes))

    def start(self, i, *options, loaded=True, binary=None):
        binary = binary or self.binary
        loaded = loaded and self.is_founded  # the first nodes may wait for each other
        if self.join:
            options += ("--join", ",".join(f"127.0.0.1:{self.gossip[k]}" for k in self.join[i]))
        options = PATIENT + ("--http-port", str(self.pages[i])) + (DEFAULT_WAIT if binary == SERVER else ()) + options
        return super().start(i, *options, loaded=loaded, binary=binary)

    def replace(self, i, binary, *options, loaded=True):
        assert self.nodes[i].stop() == 0
        self.start(i, *options, binary=binary, loaded=loaded)

    def add(self, binary, *options):
        """Starts one more node, which is empty."""
        i = len(self.nodes)
        for ports in self.ports, self.gossip, self.pages:
            ports.append(free_port())
        self.nodes.append(None)
        self.own[i] = list(options)
        self.start(i, binary=binary)

    def clients(self):
        return [connect(self, i) for i in range(len(self.nodes))]

    def levels(self):
        return [client.info("replication")["format_level"] for client in self.clients()]

    def page(self, i, path):
        return page_at(self.pages[i], path)

    def readiness(self, i):
        try:
            self.page(i, "/readyz")
            return "ok"
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError:
            return "no answer"


class Mixed(Nodes):
    """Each node has its own program from the start."""

    def __init__(self, binaries, *options, **more):
        self.binaries = binaries
        super().__init__(None, len(binaries), *options, **more)

    def start(self, i, *options, loaded=True, binary=None):
        return super().start(i, *options, loaded=loaded, binary=binary or self.binaries[i])


class AtLevel1(Nodes):
    """A cluster of 0.5.0 that stays at format level 1: its nodes have restarted while they waited for a silent address of `join`.

    They get their own options only with that restart, so these may name a group or decided keys. Each node has pushed its number
    to the list q:first before."""

    def __init__(self, old, count, *options, own=None):
        self.later, self.silent = own or {}, free_port()
        super().__init__(old, count, *options)

    def start(self, i, *options, **more):
        if not self.is_founded:
            join = ",".join(f"127.0.0.1:{port}" for port in [*self.gossip, self.silent])
            options += (*LONG_WAIT, "--join", join, "--join-patience-ms", "0")
        return super().start(i, *options, **more)

    def found(self):
        clients = self.clients()
        connected(clients)
        for i, client in enumerate(clients):
            client.rpush("q:first", i)
            agree(clients)
        self.own, self.is_founded = self.later, True
        for i in range(len(self.nodes)):
            self.replace(i, self.binary)
            connected(self.clients())
        assert set(self.levels()) == {1}


def check_gossip(client):
    info = client.info("gossip")
    assert (info["gossip_audit_mismatches"], info["gossip_messages_malformed"]) == (0, 0)
