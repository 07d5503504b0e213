"""Nodes of earlier releases, which test/deps/release.sh builds from the history."""
import os
import subprocess
import urllib.error
import urllib.request

import pytest
import redis
from servers import ROOT, SERVER, Cluster, Server, free_port
from stores import connect

FIRST_AT_LEVEL_3 = "64a174d5"
LAST = "b61b7eda"  # the release before today's program
LEVELS = {"f74675ce": 2, FIRST_AT_LEVEL_3: 3, "ce438d6e": 3, LAST: 3}  # the format level of a new cluster, for the releases that tell it
PATIENT = ("--join-patience-ms", "60000")
DEFAULT_WAIT = ("--new-cluster-ms", "6000")


def with_release(commit, *more):
    """The parameters of a test, marked if they name an older release."""
    return pytest.param(commit, *more, marks=() if commit == LAST else pytest.mark.older)


each_release = pytest.mark.parametrize("commit", [with_release(commit) for commit in LEVELS])


def release(commit):
    assert commit == LAST or not os.environ.get("LAST_RELEASE_ONLY"), f"the gate does not build {commit}: mark this test as `older`"
    subprocess.run(["sh", "test/deps/release.sh", commit], cwd=ROOT, check=True)
    return os.path.join(ROOT, "build", "releases", commit, "anneal-server")


def inspector_of(server):
    return os.path.join(os.path.dirname(server), "anneal-inspect")


def page_at(port, path):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", timeout=60) as f:
        return f.read().decode()


class Nodes(Cluster):
    """A cluster whose nodes begin with any release, and run with the options that a user would have."""

    def __init__(self, binary, count, *options, join=None, own=None):
        """join: for each node, the nodes that it names; by default, all."""
        self.join = join
        self.pages = [free_port() for _ in range(count)]
        self.is_founded = False
        super().__init__(count, "--shards", "8", *options, own=own, awaits_level=False, binary=binary)
        self.is_founded = True

    def start(self, i, *options, loaded=True, binary=None):
        binary = binary or self.binary
        loaded = loaded and self.is_founded  # the first nodes may wait for each other
        if self.join:
            options += ("--join", ",".join(f"127.0.0.1:{self.gossip[k]}" for k in self.join[i]))
        if "c0ae976" in binary:
            return self.start_first_release(i, binary, options)
        options = PATIENT + ("--http-port", str(self.pages[i])) + (DEFAULT_WAIT if binary == SERVER else ()) + options
        return super().start(i, *options, loaded=loaded, binary=binary)

    def start_first_release(self, i, binary, options):
        directory = os.path.join(self.dir, f"n{i}")
        os.makedirs(directory, exist_ok=True)
        command = [binary, "--port", str(self.ports[i]), "--gossip-port", str(self.gossip[i]), "--dir", directory, *self.options, *options]
        self.nodes[i] = Server(command, self.ports[i], directory)

    def replace(self, i, binary, *options, loaded=True):
        assert self.nodes[i].stop() == 0
        self.start(i, *options, binary=binary, loaded=loaded)

    def clients(self):
        return [connect(self, i) for i in range(len(self.nodes))]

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


def level(client):
    return client.info("replication")["format_level"]


def is_upgraded(client):
    return level(client) == client.info("replication")["format_level_highest"]


def upgrade(client):
    """The error, or None."""
    try:
        assert client.execute_command("ANNEAL", "UPGRADE") == b"OK"
    except redis.ResponseError as error:
        return str(error)
