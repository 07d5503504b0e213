"""The servers of one system in make bench-shapes: stores a shape, sends a turn's requests, and checks that they worked."""
import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import redis

import loads
import servers
from peaks import PATIENCE_S, until
from shapes_data import BATCH_END, Command, Shape

CLIENTS = 20
PROBED_KEYS = 200


class Setup(NamedTuple):
    nodes: int
    depth: int  # of the pipelines
    writers: int = 1  # the nodes of anneal that have clients
    turn_length: float = 1  # multiplies the requests of a turn

    def requests(self, wanted: float) -> int:
        """Each writer gets whole pipelines, at least one."""
        step = self.depth * self.writers
        return max(1, int(wanted * self.turn_length) // step) * step


class Cluster:
    """Peers of anneal, or a primary and its replicas. `stack` ends them."""

    def __init__(self, stack: contextlib.ExitStack, nodes: list[servers.Server]) -> None:
        self.nodes, self.name = nodes, nodes[0].name
        self.is_anneal = self.name.startswith("anneal")
        self.admins = [stack.enter_context(redis.Redis("127.0.0.1", node.port, socket_timeout=PATIENCE_S)) for node in nodes]
        for node in nodes:
            stack.callback(node.kill)
        if self.is_anneal:
            until("all nodes are linked", lambda: self.total("replication", "peers_up") == len(nodes) * (len(nodes) - 1))
        self.settle()

    def total(self, section: str, field: str) -> int:
        return sum(admin.info(section)[field] for admin in self.admins)

    def writable(self, writers: int) -> list[redis.Redis]:
        return self.admins[:writers if self.is_anneal else 1]

    def settle(self, writers: int = 1) -> None:
        """Waits until the peers have all writes. On anneal, WAIT covers only the writes of its own connection.

        The count of unacknowledged writes would lag by up to a second, so the checksums of the nodes are compared."""
        others = len(self.nodes) - 1
        if not others:
            return
        for admin in self.writable(writers):
            admin.incr("turns")
            until("the peers confirm a write", lambda: admin.wait(others, 1000) == others)
        if self.is_anneal:
            until("the nodes have equal data", lambda: len({admin.execute_command("ANNEAL", "DIGEST") for admin in self.admins}) == 1)
            until("the peers have all values", lambda: not self.total("replication", "missing_values"))

    @contextlib.contextmanager
    def checked(self, shape: Shape, what: str) -> Iterator[None]:
        """Fails if a server sent an error reply meanwhile, or if the nodes differ afterwards."""
        errors = self.total("stats", "total_error_replies")
        yield
        if self.total("stats", "total_error_replies") != errors:
            raise RuntimeError(f"{self.name} refuses {what}: {[admin.info('errorstats') for admin in self.admins]}")
        first, *others = [self.sample(admin, shape) for admin in self.admins]
        if any(other != first for other in others):
            raise RuntimeError(f"the nodes of {self.name} differ after {what}")

    @contextlib.contextmanager
    def counted(self, command: Command, setup: Setup, expected: int) -> Iterator[None]:
        """Fails unless the nodes with clients ran the command so many times."""
        def calls() -> int:
            field = f"cmdstat_{command[0]}".lower()
            return sum(admin.info("commandstats").get(field, {}).get("calls", 0) for admin in self.writable(setup.writers))

        before = calls()
        yield
        if (done := calls() - before) != expected:
            raise RuntimeError(f"{self.name} ran {command[0]} {done} times, not {expected}")

    @staticmethod
    def sample(admin: redis.Redis, shape: Shape) -> list[object]:
        pipeline = admin.pipeline(transaction=False).dbsize()
        for key in shape.first_keys(PROBED_KEYS):
            pipeline.execute_command(shape.probe[0], key, *shape.probe[1:])
        return pipeline.execute()

    def store(self, shape: Shape, batches: Sequence[bytes]) -> None:
        with self.checked(shape, "the load"), loads.connect(self.nodes[0]) as connection:
            connection.settimeout(PATIENCE_S)
            for batch in batches:
                connection.sendall(batch)
                loads.receive_until(connection, BATCH_END)
            self.settle()

    def take_turn(self, shape: Shape, command: Command, setup: Setup, requests: int) -> None:
        """Redis gets the same clients as anneal, but all at its primary."""
        def words(node: servers.Server) -> list[str]:
            return list(map(str, ["redis-benchmark", "-h", "127.0.0.1", "-p", node.port, "-c", round(CLIENTS / setup.writers), "-q",
                                  "-P", setup.depth, "-n", requests // setup.writers, "-r", shape.size, *command]))

        with contextlib.ExitStack() as stack:
            clients = []
            for node in self.nodes[:setup.writers] if self.is_anneal else self.nodes[:1] * setup.writers:
                clients.append(stack.enter_context(subprocess.Popen(words(node), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)))
                stack.callback(clients[-1].kill)
            for client in clients:
                complaint = client.communicate(timeout=PATIENCE_S)[1]
                if client.returncode:
                    raise RuntimeError(f"redis-benchmark fails with {command[0]} on {self.name}: {complaint.decode().strip()}")
        self.settle(setup.writers)
