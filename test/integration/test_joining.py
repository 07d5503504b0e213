"""How nodes find each other: by names with several addresses, and on one port. Names come from a hosts file that only the node sees."""
import contextlib
import socket
import subprocess
import urllib.error
import urllib.request

import pytest
import redis

from servers import SERVER, Cluster, Server, connected, free_port, hosts_are_private, until, with_hosts

needs_hosts = pytest.mark.skipif(not hosts_are_private(), reason="this machine allows no unshare -rm")
NAME = "anneal.test"


class Service:
    """Nodes on several addresses of loopback, all with one gossip port, and a name whose addresses the test sets."""

    def __init__(self, folder):
        self.folder, self.gossip, self.servers = folder, free_port(), []
        self.lists()

    def lists(self, *hosts):
        (self.folder / "hosts").write_text("".join(f"{host} {NAME}\n" for host in hosts))

    def start(self, host, *options, join=NAME):
        port, folder = free_port(), self.folder / host
        folder.mkdir()
        command = [SERVER, "--port", port, "--gossip-bind", host, "--gossip-port", self.gossip, "--dir", folder, "--join", join]
        self.servers.append(Server(with_hosts(self.folder) + [str(word) for word in [*command, "--shards", 2, *options]], port, folder))
        return redis.Redis("127.0.0.1", port)


@pytest.fixture
def service(tmp_path):
    service = Service(tmp_path)
    yield service
    assert [server.discard() for server in service.servers] == [0] * len(service.servers)


def serves(client):
    until(lambda: not client.info()["loading"])
    return client


def has_ipv6():
    with contextlib.suppress(OSError), socket.create_server(("::1", 0), family=socket.AF_INET6):
        return True
    return False


def readiness(port):
    try:
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/readyz", timeout=60).status
    except urllib.error.HTTPError as error:
        return error.code


needs_ipv6 = pytest.mark.skipif(not has_ipv6(), reason="this machine allows no IPv6")


@needs_hosts
@pytest.mark.parametrize("host", ["127.0.0.9", pytest.param("::1", marks=needs_ipv6)])
def test_all_addresses_of_a_name_are_tried(service, host):
    serves(service.start(host, "--new-cluster-ms", 0, join="")).set("key", "value")
    service.lists("127.0.0.2", "127.0.0.3", "::1", "127.0.0.9")
    assert serves(service.start("127.0.0.2", "--new-cluster-ms", 86400000)).get("key") == b"value"


@needs_hosts
@needs_ipv6
def test_an_address_of_ipv6_needs_neither_port_nor_brackets(service):
    connected([serves(service.start("::1", "--new-cluster-ms", 0, join="")), serves(service.start("127.0.0.2", join="::1"))])


@needs_hosts
def test_parts_that_started_apart_merge_when_the_name_lists_both(service):
    apart = [serves(service.start(host, "--join-patience-ms", 0)) for host in ("127.0.0.2", "127.0.0.3")]
    for client in apart:
        client.incr("n")
    service.lists("127.0.0.2", "127.0.0.3")
    until(lambda: [client.get("n") for client in apart] == [b"2", b"2"])


@needs_hosts
def test_a_node_that_has_reached_only_itself_is_not_ready_until_it_finds_another(service):
    http = free_port()
    serves(service.start("127.0.0.3", "--new-cluster-ms", 0, join="")).set("key", "value")
    service.lists("127.0.0.2")
    lonely = service.start("127.0.0.2", "--new-cluster-ms", 86400000, "--http-port", http)
    until(lambda: "HTTP port" in service.servers[-1].output())
    assert readiness(http) == 503 and lonely.info()["loading"]
    service.lists("127.0.0.2", "127.0.0.3")
    until(lambda: readiness(http) == 200)
    assert lonely.get("key") == b"value"


@needs_hosts
@pytest.mark.long
def test_the_first_pod_gets_ready_although_its_name_lists_only_ready_pods(service):
    first = serves(service.start("127.0.0.2", "--new-cluster-ms", 1000))
    first.set("key", "value")
    service.lists("127.0.0.2", "::1")
    second = serves(service.start("127.0.0.3", "--new-cluster-ms", 1000))
    assert second.get("key") == b"value"


@needs_hosts
@pytest.mark.long
def test_a_name_may_have_more_addresses_than_there_are_links(service):
    first = serves(service.start("127.0.0.200", "--new-cluster-ms", 0, join=""))
    service.lists(*(f"127.0.0.{i}" for i in range(80, 201)))
    connected([first, serves(service.start("127.0.0.2"))])


def test_a_node_has_one_port_for_its_peers():
    with Cluster(2) as cluster:
        connected([redis.Redis("127.0.0.1", port) for port in cluster.ports])
        lines = subprocess.check_output(["ss", "-Hltnp"], text=True).splitlines()
        ports = {int(line.split()[3].split(":")[-1]) for line in lines if f"pid={cluster.nodes[0].pid()}," in line}
        assert ports == {cluster.ports[0], cluster.gossip[0]}
        members = redis.Redis("127.0.0.1", cluster.ports[0], decode_responses=True).execute_command("ANNEAL", "NODES")
        assert [member[member.index("address") + 1] for member in members] == [f"127.0.0.1:{port}" for port in cluster.gossip]


@pytest.mark.long
def test_nodes_whose_second_ports_are_all_closed_exchange_writes():
    with Cluster(2) as cluster:
        for i in 0, 1:
            cluster.nodes[i].stop()
        for i in 0, 1:
            cluster.start(i, "--gossip-advertise", f"127.0.0.1:{cluster.gossip[i]}@{free_port()}")
        clients = [redis.Redis("127.0.0.1", port) for port in cluster.ports]
        for client in clients:
            client.incr("n")
        until(lambda: [client.get("n") for client in clients] == [b"2", b"2"])
