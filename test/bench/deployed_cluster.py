"""Three servers as a session store is deployed: anneal in three regions, or a primary with two replicas. All have TLS and a log on disk."""
import os
import pathlib
import shutil
import socket
import sys
import tempfile
import time

import redis

import servers
from peaks import CPUS, LOG, PATIENCE_S, until

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "integration"))
from certificates import Authority  # noqa: E402

REGIONS = ("eu", "us", "ap")
VALUE_BYTES, TTL_S = 300, 9000
BACKGROUND_WORK = ("aof_rewrite_in_progress", "aof_rewrite_scheduled", "rdb_bgsave_in_progress",
                   "object_store_behind_ms", "object_store_checkpoint_in_progress")


def session_key(number):
    return f"sess:{number:012}"


def session_value():
    return os.urandom(VALUE_BYTES // 2).hex()


class Node(servers.Server):
    def cpu_us(self):
        """Includes children that have ended, such as AOF rewrites. The kernel reports their time only in ticks."""
        fields = pathlib.Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return super().cpu_us() + (int(fields[13]) + int(fields[14])) * 1e6 / os.sysconf("SC_CLK_TCK")


class Cluster:
    """`name` is one of servers.TABLE. `stack` ends the servers and removes their files."""

    def __init__(self, stack, name, has_store=False, final_deletes_s=86400):
        self.stack, self.name, self.final_deletes_s = stack, name, final_deletes_s
        self.is_anneal = name.startswith("anneal")
        self.root = stack.enter_context(tempfile.TemporaryDirectory(prefix="anneal-bench-"))
        self.store = self.root + "/store" if has_store else None
        self.ca = Authority(self.root)
        for key in "cluster.key", "store.key":
            pathlib.Path(self.ca[key]).touch(0o600)
            pathlib.Path(self.ca[key]).write_text(os.urandom(32).hex())
        self.nodes, self.admins, self.tls_ports = [], [], []
        for index in range(len(REGIONS)):
            port = servers.free_port()
            self.tls_ports.append(next(other for other in iter(servers.free_port, None) if other != port))
            self.nodes.append(self.start(index, port))
            self.admins.append(stack.enter_context(redis.Redis("127.0.0.1", port, socket_timeout=PATIENCE_S)))
        until("the nodes are linked", self.is_linked)

    def options(self, index):
        options = [*LOG, *self.ca.server_options(), "--tls-auth-clients", "no", "--tls-port", str(self.tls_ports[index])]
        if not self.is_anneal:
            return options + ["--tls-replication", "yes"]
        if self.store:
            options += ["--object-store", "file://" + self.store, "--object-store-key-file", self.ca["store.key"]]
        return options + ["--region", REGIONS[index], "--cluster-key-file", self.ca["cluster.key"], "--join-patience-ms", "auto",
                          "--final-deletes", f"sess: {self.final_deletes_s}", "--maxmemory", "4gb"]

    def start(self, index, port):
        folder = os.path.join(self.root, REGIONS[index])
        os.makedirs(folder, exist_ok=True)
        join = [node.port for node in self.nodes[:index]] if self.is_anneal else self.tls_ports[:index]
        node = Node(self.name, join, self.options(index), folder, PATIENCE_S, CPUS, port)
        self.stack.callback(node.kill)
        return node

    def is_linked(self):
        field, wanted = ("peers_up", 2) if self.is_anneal else ("master_link_status", "up")
        return all(admin.info("replication")[field] == wanted for admin in self.admins[1:])

    def connect(self, index):
        plain = socket.create_connection(("127.0.0.1", self.tls_ports[index]), PATIENCE_S)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.ca.context(None).wrap_socket(plain, server_hostname="127.0.0.1")

    def cpu_us(self):
        return sum(node.cpu_us() for node in self.nodes)

    def has_all(self, sessions):
        """A node of anneal may know of a key before it has the value."""
        try:
            return all(admin.dbsize() == sessions and not admin.info("replication").get("missing_values") for admin in self.admins[1:])
        except redis.BusyLoadingError:
            return False

    def is_confirmed(self):
        """On anneal, WAIT covers only the writes of its own connection."""
        state = self.admins[0].info("replication")
        return not self.is_anneal or state["peer0"]["unacked"] == state["peer1"]["unacked"] == 0

    def settle(self, sessions):
        """Waits for the work that writes leave behind: replication, uploads, checkpoints and AOF rewrites."""
        self.admins[0].set(session_key(0), session_value(), ex=TTL_S)
        until("both peers confirm a write", lambda: self.admins[0].wait(2, 1000) == 2)
        until("the peers confirm the writes of other clients", self.is_confirmed)
        until("all nodes have all values", lambda: self.has_all(sessions))
        for admin in self.admins:
            until("the files are written", lambda: not any(map(admin.info("persistence").get, BACKGROUND_WORK)))

    def recovery_s(self, sessions, loses_disk):
        """Kills the last node, and returns the time from its next start until it has all values."""
        killed = self.nodes.pop()
        killed.kill()
        if loses_disk:
            shutil.rmtree(killed.folder)
        began = time.monotonic()
        self.nodes.append(self.start(len(self.nodes), killed.port))
        until("the node has all values", lambda: self.has_all(sessions))
        return time.monotonic() - began
