"""What past starts cost: three nodes are killed and started in turn, with a new key and an increment in each start.

The figures stand beside those of a new cluster that has taken the same writes. STARTS=1000 ONLY=disks,replaced
"""

import contextlib
import os
import tempfile
import time

import redis

from servers import Server, free_port

NODES, TIMED_WRITES = 3, 20000
SETTLE_S = 600


def until(what, seconds):
    deadline = time.monotonic() + seconds
    while not what():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.002)
    return True


class Nodes:
    """With disks, a node keeps its directory and its port. Without, it is replaced by one with another id and another port."""

    def __init__(self, root, disks):
        self.root, self.disks = root, disks
        self.ports = [free_port() for _ in range(NODES)]
        self.servers = [None] * NODES

    def start(self, i, empty=False):
        if self.servers[i]:
            self.servers[i].process.kill()
            self.servers[i].stop()
        if not self.disks:
            self.ports[i] = free_port()
            time.sleep(0.1)  # a node that comes within milliseconds of another's last message may not count as its replacement
        folder = os.path.join(self.root, str(i))
        for name in os.listdir(folder) if empty and os.path.isdir(folder) else []:
            if name.startswith(("anneal-log", "anneal-checkpoint")):
                os.remove(os.path.join(folder, name))
        others = [self.ports[k] for k in range(NODES) if k != i and self.servers[k]]
        options = ["--join-patience-ms", "60000", "--new-cluster-ms", "0", "--appendonly", "yes" if self.disks else "no"]
        self.servers[i] = Server("anneal", others, options, folder if self.disks else None, 60, "0,1", self.ports[i])

    def client(self, i):
        return redis.Redis("127.0.0.1", self.ports[i], socket_timeout=60)

    def cpu_us(self):
        return sum(server.cpu_us() for server in self.servers)

    def close(self):
        for server in filter(None, self.servers):
            server.stop()


def live(nodes, starts, restarts):
    for number in range(starts):
        i = number % NODES
        if restarts:
            nodes.start(i)
        with nodes.client(i) as client:
            client.set(f"key:{number}", "some value")
            client.incr("visits")
            assert until(lambda client=client: client.execute_command("WAIT", NODES - 1, 100) == NODES - 1, 60)
        if restarts and number % 100 == 99:
            print(f"  {number + 1} starts", flush=True)


def measure(nodes, starts, restarts):
    clients = [nodes.client(i) for i in range(NODES)]
    began = time.monotonic()
    until(lambda: all(client.memory_usage("visits") < 200 for client in clients), SETTLE_S)
    settled_s = time.monotonic() - began
    time.sleep(15 if restarts else 1)
    assert [int(client.get("visits")) for client in clients] == [starts] * NODES
    counter = clients[0].memory_usage("visits")
    before = nodes.cpu_us()
    for _ in range(TIMED_WRITES):
        clients[0].incr("visits")
    write_us = (nodes.cpu_us() - before) / TIMED_WRITES
    nodes.start(1, empty=True)
    time.sleep(0.5)
    info = nodes.client(1).info("everything")
    return counter, info["gossip_bytes_received"] + info["gossip_bytes_sent"], write_us, settled_s


def main():
    starts = int(os.environ.get("STARTS", "1000"))
    for kind in os.environ.get("ONLY", "disks,replaced").split(","):
        for restarts in False, True:
            with tempfile.TemporaryDirectory() as root, contextlib.closing(Nodes(root, kind == "disks")) as nodes:
                for i in range(NODES):
                    nodes.start(i)
                live(nodes, starts, restarts)
                counter, join, write_us, settled_s = measure(nodes, starts, restarts)
            age = f"{settled_s:.0f} s after {starts} starts" if restarts else "new"
            print(f"{kind}, {age}: counter {counter} bytes, join {join} bytes, write {write_us:.1f} us on all nodes", flush=True)


if __name__ == "__main__":
    main()
