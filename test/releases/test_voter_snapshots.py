"""Voters of the last release and of today read each other's snapshots: from a leader, from their file and from the store."""

import os
import shutil

import pytest
from nodes import Nodes
from servers import SERVER, until
from stores import connect
from test_decided_stored import in_store
from voters import PATIENT, node_of, retried, settled


@pytest.mark.parametrize("writer", ["today's", "0.5.0"])
def test_the_other_release_reads_a_large_snapshot(old, writer, tmp_path):
    first, second = (SERVER, old) if writer == "today's" else (old, SERVER)
    options = "--voters", "1", "--decided-keys", "q:", *PATIENT, *in_store(tmp_path)
    with Nodes(old, 2, *options, own={0: ["--voter", "yes"]}) as cluster:
        settled(cluster.clients(), 1)
        cluster.replace(0, first)
        cluster.replace(1, second, "--voter", "yes")
        settled(cluster.clients(), 1)
        values, c = {}, connect(cluster, 0)
        for n in range(260):  # a snapshot, and more log than is kept before it
            values[f"q:{n % 60}"] = os.urandom(100_000)
            c.set(f"q:{n % 60}", values[f"q:{n % 60}"])

        def check(i):
            settled([connect(cluster, i)], 1)
            assert connect(cluster, i).mget(values) == list(values.values())

        retried(c.execute_command, "ANNEAL", "VOTER", "REPLACE", *map(node_of, cluster.clients()))
        check(1)
        assert cluster.nodes[1].stop() == 0
        stored = set(tmp_path.glob("decided/*/0000000000"))
        cluster.start(1, "--voter", "yes", binary=first)
        check(1)
        until(lambda: set(tmp_path.glob("decided/*/0000000000")) - stored)
        for node in cluster.nodes:
            node.kill()
            shutil.rmtree(node.dir)
        for i, binary in enumerate([second, old]):
            cluster.start(i, binary=binary, loaded=False)
        until(lambda: all(node.has_loaded() for node in cluster.nodes))
        check(0)
