"""A node runs at format level 3 from its first instant. test/releases has the tests beside 0.5.0, which may run at a lower level."""
import contextlib

import formats
import pytest
from servers import SERVER, Cluster, Server, free_port
from stores import Refused, client_of, connect, until

FAR_MS = 9999999999999


def check_level(client):
    info = client.info("everything")
    assert (info["format_level"], info["format_level_highest"], info["health_low_format_level"]) == (3, 3, 0)


@contextlib.contextmanager
def node_in(folder, *options):
    """Yields a client of a node that has default options, unlike those of a Cluster."""
    port = free_port()
    node = Server([SERVER, "--port", str(port), "--gossip-port", str(free_port()), "--dir", str(folder), *options], port, folder)
    try:
        until("the node has loaded", node.has_loaded)
        yield client_of(port)
    finally:
        assert node.stop() == 0


# With the long wait, the node still looks for peers when the command comes, however slow the machine is.
@pytest.mark.parametrize("options", [[], ["--new-cluster-ms", "86400000"]], ids=["defaults", "long wait"])
@pytest.mark.parametrize("transaction", [False, True], ids=["alone", "in MULTI"])
def test_the_first_commands_of_a_new_node_let_a_field_expire(transaction, options, tmp_path):
    with node_in(tmp_path, *options) as client:
        commands = client.pipeline(transaction=transaction).hset("h", "a", 1).execute_command("HEXPIRE", "h", 3600, "FIELDS", 1, "a")
        assert commands.execute() == [1, [1]]
        assert client.execute_command("HTTL", "h", "FIELDS", 1, "a")[0] > 0
        check_level(client)


def test_a_new_node_that_restarts_twice_at_once_has_level_3(tmp_path):
    for n in range(3):
        with node_in(tmp_path) as client:
            check_level(client)
            assert client.pipeline().execute_command("HSETEX", "h", "PXAT", FAR_MS, "FIELDS", 1, n, n).hlen("h").execute() == [1, n + 1]


def test_a_new_cluster_that_restarts_while_an_address_is_silent_has_level_3():
    with Cluster(2, "--appendonly", "yes", "--join", f"127.0.0.1:{free_port()}", "--new-cluster-ms", "86400000") as cluster:
        for i in 1, 0, 1:
            assert cluster.nodes[i].stop() == 0
            cluster.start(i, "--join", f"127.0.0.1:{free_port()},127.0.0.1:{cluster.gossip[1 - i]}")
            check_level(connect(cluster, i))


def test_anneal_upgrade_has_nothing_to_do_even_if_a_member_is_down():
    with Cluster(2) as cluster:
        cluster.nodes[1].kill()
        client = connect(cluster, 0)
        assert client.execute_command("ANNEAL", "UPGRADE") == b"OK"
        check_level(client)


def test_files_of_a_later_release_end_the_start(tmp_path):
    log = tmp_path / f"anneal-log.{1:020}"
    log.write_bytes(formats.record(formats.HEADER, b"anneal 4, cluster anneal, 256 shards\n"))
    refused = Refused(tmp_path, "--appendonly", "yes")
    assert refused.code == 1 and "has format level 4, and this release reads levels 1 to 3" in refused.text
    assert list(tmp_path.glob("anneal-*")) == [log]
