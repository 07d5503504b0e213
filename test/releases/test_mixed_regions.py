"""Sessions in two regions whose nodes run the last release and today's program. Each node writes, and each other one reads."""
import itertools

import pytest
from nodes import Mixed
from servers import SERVER, agree, connected, until

REGIONS = {i: ["--region", region] for i, region in enumerate(["east", "east", "west", "west"])}
OPTIONS = "--ask-peers", "sess: 60000", "--final-deletes", "sess: 3600", "--evicted-reads-ms", "60000", "--threads", "1"
# Only its writer answers a question for the second value. The third also crosses regions in the lane of large values.
VALUES = [b"x" * size for size in (10, 2000, 20000)]


@pytest.fixture(params=["old old new new", "old new old new"])
def clients(request, old):
    binaries = [SERVER if age == "new" else old for age in request.param.split()]
    with Mixed(binaries, *OPTIONS, own=REGIONS) as cluster:
        clients = cluster.clients()
        connected(clients)
        yield clients
        agree(clients)
        assert [count(client, "audit_mismatches") + count(client, "messages_malformed") for client in clients] == [0] * 4


def count(client, name):
    return client.info("gossip")["gossip_" + name]


def across_regions(clients):
    return [*itertools.product(clients[:2], clients[2:]), *itertools.product(clients[2:], clients[:2])]


def test_a_login_is_read_at_once_in_the_other_region(clients):
    keys = (f"sess:{n}" for n in itertools.count())

    def is_found_by_asking(writer, reader, command, value):
        """False if the write has arrived before the answer. An ordered GETDEL may run on the writer itself, which need not ask."""
        key, found = next(keys), count(reader, "asks_found")
        writer.set(key, value)
        assert reader.execute_command(command, key) == value
        return count(reader, "asks_found") > found or (command == "GETDEL" and "ordered_sequencer" in reader.info())

    for writer, reader in across_regions(clients):
        assert reader.get("sess:unknown") is None
        for command, value in itertools.product(["GET", "GETDEL"], VALUES):
            until(lambda: is_found_by_asking(writer, reader, command, value))


def test_a_logout_wins_against_a_concurrent_write(clients):
    """A node sends no copy of a logout that the other region has already confirmed, so each gets several turns."""
    for n, (deleter, writer) in enumerate(across_regions(clients) * 3):
        key = f"sess:{n}"
        writer.set(key, "login")
        agree(clients)
        writer.execute_command("DEBUG", "GOSSIP", "PAUSE")
        assert deleter.delete(key) == 1
        assert writer.set(key, "concurrent")
        writer.execute_command("DEBUG", "GOSSIP", "RESUME")
        agree(clients)
        assert [(client.get(key), client.set(key, "later")) for client in clients] == [(None, None)] * 4
    assert all(count(client, "express_sent") for client in clients)


def test_wait_and_tokens_cover_the_nodes_of_both_releases(clients):
    for (i, writer), value in itertools.product(enumerate(clients), VALUES):
        key, neighbour = f"key:{i}", clients[i ^ 1]
        writer.set(key, value)
        assert writer.execute_command("WAIT", 1, 0, "REGION", "LOCAL") == 1
        assert neighbour.get(key) == value
        assert writer.wait(3, 0) == 3
        assert [client.get(key) for client in clients] == [value] * 4
    for n, (writer, reader) in enumerate(across_regions(clients)):
        writer.set("step", n)
        assert reader.execute_command("ANNEAL", "AWAIT", writer.execute_command("ANNEAL", "TOKEN"), 0) == 1
        assert int(reader.get("step")) == n
        agree(clients)


@pytest.mark.parametrize("clients", ["old new old new"], indirect=True)
def test_anneal_key_counts_the_nodes_of_both_releases_and_no_option_seems_to_differ(clients):
    new = clients[-1]
    assert clients[0].set("cart", 1)
    until(lambda: new.execute_command("ANNEAL", "KEY", "cart")[0] == b"The key exists on 4 of 4 nodes.")
    assert new.delete("cart") and b"(del, by the user default)" in new.execute_command("ANNEAL", "KEY", "cart")[0]
    assert [client.info("replication")["peers_differing"] for client in clients] == [0] * 4
