"""Clusters whose nodes reach each other only through relays, which a test can slow down."""
import contextlib
import socket
import threading
import time

from groups import client, serve
from servers import Cluster, free_port, until


def spawn(work, *arguments):
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Links:
    def __init__(self, nodes):
        self.doors = [socket.create_server(("127.0.0.1", free_port())) for _ in range(nodes)]
        self.addresses = ["127.0.0.1:%d" % door.getsockname()[1] for door in self.doors]
        self.bytes_per_second, self.delay_s, self.carried = float("inf"), 0, 0
        self.slow_ports = None  # the gossip ports that bytes_per_second applies to; None: all

    def pump(self, source, sink, port):
        with contextlib.suppress(OSError), source:
            while source.recv(1, socket.MSG_PEEK):
                time.sleep(self.delay_s)
                data = source.recv(1 << 22 if self.delay_s else 1 << 18)
                if self.slow_ports is None or port in self.slow_ports:
                    time.sleep(len(data) / self.bytes_per_second)
                self.carried += len(data)
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def relay(self, door, port):
        with contextlib.suppress(OSError):
            while True:
                ends = door.accept()[0], socket.socket()
                ends[1].connect_ex(("127.0.0.1", port))
                for source, sink in ends, ends[::-1]:
                    sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                for source, sink in ends, ends[::-1]:
                    spawn(self.pump, source, sink, port)


@contextlib.contextmanager
def linked(names, *options, own=None):
    """Yields a cluster with a node for each group name, its clients and its links. The last node decides the keys that begin with d:."""
    links = Links(len(names))
    own = {i: ["--group", name, "--gossip-advertise", links.addresses[i], *(own or {}).get(i, [])] for i, name in enumerate(names)}
    own[len(names) - 1] += ["--voter", "yes"]
    common = "--groups", str(len(set(names))), "--shards", "8", "--threads", "1", "--voters", "1", "--decided-keys", "d:"
    common += "--join", ",".join(links.addresses)
    with Cluster(len(names), *common, *options, own=own, memcached=True, awaits_peers=False) as cluster:
        for door, port in zip(links.doors, cluster.gossip):
            spawn(links.relay, door, port)
        clients = [client(cluster, i) for i in range(len(names))]
        until(lambda: all(c.info().get("decided_available") for c in clients), 60)
        serve(clients, list(names))
        try:
            yield cluster, clients, links
        finally:
            links.bytes_per_second, links.delay_s = float("inf"), 0
    for door in links.doors:
        door.shutdown(socket.SHUT_RDWR)
        door.close()
