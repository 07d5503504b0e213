"""Clients that are set up for Redis Cluster, while slots move between groups and masters are killed. Nodes have logs, and come back."""

import collections
import itertools
import os
import subprocess
import sys
import threading
import time

from cluster.libraries import PROGRAMS, WITH_TLS, Library
from story import HERE, clients, tell

sys.path.insert(0, os.path.join(os.path.dirname(HERE), "integration"))
import groups  # noqa: E402
from certificates import Authority  # noqa: E402
from servers import KEYED, free_port, until  # noqa: E402

CARTS, OFFERS, OFFER = 20, 1000, "o" * 200
SLOWLY = "LIMIT", "50"
Write = collections.namedtuple("Write", "command sent done error")


class Shop(threading.Thread):
    """Counts the items of carts, stores orders, and deletes offers that were there from the start."""

    def __init__(self, name, library):
        super().__init__(daemon=True)
        self.name, self.library, self.writes, self.stopping = name, library, [], threading.Event()
        self.offers = [f"{name}:offer:{n}" for n in range(OFFERS)]

    def run(self):
        for n in itertools.count():
            commands = [["incr", f"{self.name}:cart:{(n + k * CARTS // 4) % CARTS}"] for k in range(4)]
            commands += [["set", f"{self.name}:order:{n}", "paid"]] + [["del", self.offers[n // 8 % OFFERS]]] * (n % 8 == 0)
            sent = time.monotonic()
            ends = self.library.run(commands)
            self.writes += [Write(command, sent, time.monotonic(), error) for command, (_, error) in zip(commands, ends)]
            if self.stopping.wait(0.1):
                return

    def await_work(self):
        """Until each cart has taken an item since the last error."""
        before = len(self.writes)
        until(lambda: len(self.writes) > before + 2 * CARTS and not any(write.error for write in self.writes[-2 * CARTS:]))

    def judge(self, node, kills):
        """A write may or may not count if it failed. One that met a kill may count twice, since libraries send it again."""
        least, most = collections.Counter(), collections.Counter()
        for write in self.writes:
            least[write.command[1]] += not write.error
            most[write.command[1]] += 1 + sum(write.sent <= ended and began <= write.done for began, ended in kills)
        keys = sorted({*most, *self.offers})
        for key, value in zip(keys, node.mget(keys)):
            done = int(value or 0) if ":cart:" in key else value == "paid" if ":order:" in key else value != OFFER
            assert min(least[key], 1 << 30 if ":cart:" in key else 1) <= done <= most[key], (key, value, least[key], most[key])

    def errors(self):
        return [write for write in self.writes if write.error]


class Operator:
    def __init__(self, cluster, nodes):
        self.cluster, self.nodes, self.shops, self.kills = cluster, nodes, [], []

    def check(self):
        """Nodes learn of a change one after the other, so redis-cli may have to ask again."""
        command = ["redis-cli", "--cluster", "check", f"127.0.0.1:{self.cluster.cluster_ports[2]}"]
        until(lambda: subprocess.run(command, stdout=sys.stderr, timeout=60).returncode == 0)

    def await_work(self):
        for shop in self.shops:
            shop.await_work()

    def kill_master(self, group):
        """The clients must go on without it."""
        members = [i for i, name in enumerate(self.cluster.names) if name == group]
        (seen,) = clients([self.cluster.cluster_ports[members[0]]])
        lines = seen.execute_command("CLUSTER", "NODES")
        master = members[0] if "myself,master" in lines else members[1]
        began = time.monotonic()
        self.cluster.nodes[master].kill()
        self.kills.append((began, time.monotonic()))
        self.await_work()
        self.cluster.start(master, *groups.PATIENT)
        groups.serve(self.nodes, self.cluster.names)

    def move(self, command, giver, victims=()):
        """Slowly at first, so that the check and the first kill meet the move. The others come at full speed."""
        groups.plan(self.nodes[2], *command, *SLOWLY)
        self.await_work()
        for group in victims[:1]:
            self.kill_master(group)
        self.check()
        assert groups.overview(self.nodes[2])[giver]["slots-to-give"]
        groups.plan(self.nodes[2], *command)
        for group in victims[1:]:
            self.kill_master(group)
        until(lambda: not groups.overview(self.nodes[2])[giver]["slots-to-give"], 60)
        groups.settle(self.nodes)
        self.check()
        self.await_work()

    def judge(self):
        for shop in self.shops:
            shop.stopping.set()
            shop.join()
        for node, other in itertools.permutations(self.nodes, 2):
            assert other.execute_command("ANNEAL", "AWAIT", node.execute_command("ANNEAL", "TOKEN"), 60000)
        for shop, node in itertools.product(self.shops, self.nodes):
            shop.judge(node, self.kills)


def story(*_):
    tls_ports = [free_port() for _ in range(6)]
    tls = [["--cluster-client-tls-port", str(port)] for port in tls_ports]
    os.environ["CERTIFICATES"] = os.getcwd()
    options = *KEYED, "--threads", "1", *Authority(os.getcwd()).server_options()
    with groups.grouped("aabb", *options, own=dict(enumerate(tls)), shards=8) as (cluster, nodes):
        operator = Operator(cluster, nodes)
        operator.check()
        shops = operator.shops
        shops += [Shop(name, Library(program, cluster.cluster_ports)) for name, program in PROGRAMS.items()]
        shops += [Shop("ioredis with TLS", Library(WITH_TLS, tls_ports[:4]))]
        with nodes[0].client() as c:
            c.mset({key: OFFER for shop in shops for key in shop.offers})
            assert c.wait(1, 60000) == 1
        for shop in shops:
            shop.start()

        nodes += [groups.add(cluster, "c", *own) for own in tls[4:]]
        groups.serve(nodes, cluster.names)
        operator.move(["REBALANCE"], "b")
        assert not any(shop.errors() for shop in shops), [shop.errors()[:1] for shop in shops]
        operator.move(["DRAIN", "a"], "a", victims="ac")
        assert groups.slots(nodes[2]) == {"a": 0, "b": 8192, "c": 8192}
        operator.move(["REBALANCE"], "b", victims="ab")
        operator.judge()
    failed = ", ".join(f"{shop.name} {len(shop.errors())} of {len(shop.writes)}" for shop in shops)
    return f"no write fails while a group is added, and none is lost in two more moves with {len(operator.kills)} kills; errors: {failed}"


tell(story)
