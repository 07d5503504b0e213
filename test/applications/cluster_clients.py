"""Clients that are set up for Redis Cluster. They have three nodes of their own, because one of them is killed."""

import os
import sys

from cluster.libraries import PROGRAMS, Library
from story import HERE, clients, tell, until

sys.path.insert(0, os.path.join(os.path.dirname(HERE), "integration"))
from servers import Cluster, connected, free_port  # noqa: E402


def fill_carts(name, library):
    return library.run([["incr", f"{name}:{n}"] for n in range(50)])


def go_on(name, library):
    until(lambda: library.run([["get", f"{name}:0"]]) == [["1", None]], 60)
    return fill_carts(name, library)


def story(*_):
    ports = [str(free_port()) for _ in range(3)]
    with Cluster(3, own={i: ["--cluster-client-port", port] for i, port in enumerate(ports)}) as cluster:
        nodes = clients(cluster.ports)
        connected(nodes)
        until(lambda: all("cluster_known_nodes:3" in c.execute_command("CLUSTER", "INFO") for c in clients(map(int, ports))))
        libraries = {name: Library(program, ports) for name, program in PROGRAMS.items()}
        for name, library in libraries.items():
            assert fill_carts(name, library) == [[1, None]] * 50, name
        until(lambda: all(c.dbsize() == 50 * len(libraries) for c in nodes))

        cluster.nodes[0].kill()  # it has run longest, so it is the master
        for name, library in libraries.items():
            assert go_on(name, library) == [[2, None]] * 50, name
    return f"{', '.join(libraries)} in cluster mode find another node after their master was killed, and go on with their carts"


tell(story)
