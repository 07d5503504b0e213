"""The options cluster-announce-*, for cluster clients behind mapped ports."""
import contextlib
import select
import socket
import socketserver
import threading

import pytest
import redis
import redis.cluster
from groups import grouped, key_in, overview
from servers import Server, free_port, until
from test_cluster_clients import listed, nodes_in, plain

pytestmark = pytest.mark.long


@contextlib.contextmanager
def mapped(port):
    """Yields another port that leads to this one."""

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", port)) as inner, contextlib.suppress(OSError):
                others = {inner: self.request, self.request: inner}
                while data := (source := select.select(list(others), [], [])[0][0]).recv(65536):
                    others[source].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def test_a_cluster_client_goes_by_host_names_and_mapped_ports():
    options = "--cluster-announce-hostname", "localhost", "--cluster-preferred-endpoint-type", "hostname"
    with grouped("ab", *options) as (cluster, clients), mapped(cluster.cluster_ports[0]) as one, mapped(cluster.cluster_ports[1]) as two:
        for c, port in zip(clients, (one, two)):
            c.execute_command("CONFIG", "SET", "cluster-announce-port", port, "cluster-announce-human-nodename", f"at-{port}")
        until(lambda: listed(one) == listed(two) == [one, two])
        c = redis.cluster.RedisCluster("localhost", one)
        assert all(c.incr(f"k{n}") == 1 for n in range(20)) and {node.port for node in c.get_nodes()} == {one, two}
        for kind, host in ("hostname", "localhost"), ("ip", "127.0.0.1"), ("unknown-endpoint", ""):
            clients[0].config_set("cluster-preferred-endpoint-type", kind)
            with pytest.raises(redis.ResponseError, match=rf"\d+ {host}:{two}$"):
                plain(one).get(key_in(1, 2))
        until(lambda: overview(clients[0])["b"]["members"][0].endswith(f" ready at-{two}"))
        for name in "a b", "a,b", "a\r\n", "a" * 256:
            with pytest.raises(redis.ResponseError, match="at most 255 letters"):
                clients[0].config_set("cluster-announce-hostname", name)


def first_node(c):
    node = c.execute_command("CLUSTER", "SLOTS")[0][2]
    shard = c.execute_command("CLUSTER", "SHARDS")[0][3][0]
    names = {name: value for name, value in zip(shard[::2], shard[1::2]) if name in ("ip", "port", "endpoint", "hostname") and value}
    return node[:2], node[3], names, c.execute_command("CLUSTER", "NODES").split()[1].rstrip(",")


def test_a_node_without_a_group_shows_its_peer_as_redis_shows_itself(tmp_path):
    port = free_port()
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--cluster-enabled", "yes", "--cluster-port", str(free_port())]
    with nodes_in("eu", "eu") as (_, ports), contextlib.ExitStack() as stack:
        stack.callback(Server(command + ["--dir", str(tmp_path)], port, str(tmp_path)).kill)
        theirs, master, other = plain(port), plain(ports[0]), plain(ports[1])
        theirs.execute_command("CLUSTER", "ADDSLOTS", 0)
        for name, value in ("ip", "127.0.0.9"), ("port", 7), ("bus-port", 8):
            theirs.config_set("cluster-announce-" + name, value), master.config_set("cluster-announce-" + name, value)
        until(lambda: listed(ports[1]) == [7, ports[1]])
        for hostname in "h" * 255, "":
            theirs.config_set("cluster-announce-hostname", hostname), master.config_set("cluster-announce-hostname", hostname)
            for kind in "ip", "hostname", "unknown-endpoint":
                theirs.config_set("cluster-preferred-endpoint-type", kind), other.config_set("cluster-preferred-endpoint-type", kind)
                until(lambda: first_node(other) == first_node(theirs))
