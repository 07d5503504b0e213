"""The steps of net/docs/upgrading.md for a cluster of 0.5.0 that has run from memory alone, with a password and without a cluster key."""
import os
import signal

import redis
from nodes import Nodes
from servers import SERVER, agree, connected, until

OLD, NEW = "0" * 64, "ab" * 32


def test_a_cluster_gets_a_log_and_a_key_while_it_serves(old, tmp_path):
    def clients():
        return [redis.Redis("127.0.0.1", port, password="secret") for port in cluster.ports]

    def write_on_each_node():
        until(lambda: not any(client.info()["loading"] for client in clients()))
        connected(clients())
        for client in clients():
            written.append(client.incr("count"))
            agree(clients())

    def change_keys(*lines):
        before = clients()[0].info("everything")["cluster_keys"]
        key.write_text("\n".join(lines))
        for node in cluster.nodes:
            os.kill(node.pid(), signal.SIGHUP)
        until(lambda: all(client.info("everything")["cluster_keys"] != before for client in clients()))
        write_on_each_node()

    key, written = tmp_path / "cluster.key", []
    key.write_text(f"{OLD}\n{NEW}")
    with Nodes(old, 3, "--requirepass", "secret") as cluster:
        write_on_each_node()
        for i in range(3):
            cluster.replace(i, SERVER, "--cluster-key-file", str(key))
            write_on_each_node()
        assert "line of zeros" in cluster.nodes[0].output()
        change_keys(NEW, OLD)
        change_keys(NEW)
        for node in cluster.nodes:
            assert node.stop() == 0
        for i in range(3):
            cluster.start(i, "--cluster-key-file", str(key), binary=SERVER, loaded=False)
        write_on_each_node()
    assert written == list(range(1, len(written) + 1))
