"""Nodes that are replaced, copied, or do not fit their cluster."""
import os

import pytest
import redis

from servers import Cluster, connected, until


def client(cluster, i):
    return redis.Redis(port=cluster.ports[i], decode_responses=True, socket_timeout=30)


def nodes(c):
    return c.execute_command("ANNEAL", "NODES")


@pytest.mark.long
def test_killed_nodes_without_a_disk_are_forgotten_once_replaced():
    with Cluster(3, "--retire-after-ms", "100") as cluster:
        clients = [client(cluster, i) for i in range(3)]
        for i in range(3):
            connected(clients)
            clients[i].incr("n")
            assert clients[i].wait(2, 0) == 2
            cluster.nodes[i].kill()
            os.remove(os.path.join(cluster.nodes[i].dir, "node-id"))
            cluster.start(i)
            until(lambda: clients[i].get("n") == str(i + 1))
        until(lambda: all(len(nodes(c)) == 3 for c in clients), 30)
        assert [c.get("n") for c in clients] == ["3"] * 3
