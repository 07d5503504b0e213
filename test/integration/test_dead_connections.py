"""Connections that die without a reset, as when a NAT gateway is replaced. TCP alone would keep them for 15 minutes, or for ever."""
import contextlib
import itertools

import pytest

from made_up_aws import Aws
from servers import SERVER, until
from test_far_links import far, make_regions, start_all

pytestmark = pytest.mark.long


def silence(network, *pairs):
    """Each pair is the node that has dialled, and the node that has accepted."""
    dead = set()
    for i, j in pairs:
        until(lambda: network.dialled(i, [j]))
        dead |= network.silence(network.dialled(i, [j]))
    return dead


def await_closed(network, dead, *nodes):
    until(lambda: not any(dead & network.sockets(i) for i in nodes))


def start_open(regions, i, *options):
    """A node that takes clients from other machines."""
    client = regions.start(i, "--bind", "127.0.0.1", regions.network.host(i), "--protected-mode", "no", *options)
    regions.meet()
    return client


@pytest.fixture(scope="module", autouse=True)
def silenced_import():
    """An import waits a minute for its source. That minute passes while the other tests run."""
    with make_regions("ab") as regions:
        source = regions.start_redis(0)
        node = regions.launch(1, [SERVER, "--threads", 1, "--new-cluster-ms", 0])
        source.ask("SET", "before", 1)
        until(lambda: node.ask("PING") == "PONG")
        node.ask_all([["ANNEAL", "IMPORT", f"redis://{regions.network.host(0)}:{regions.network.port}"]])
        until(lambda: node.info("everything")["import_state"] == "following")
        dead = silence(regions.network, (1, 0))
        source.ask_all([["DEL", "before"], ["SET", "after", 1]])
        yield regions.network, node, dead


@pytest.mark.parametrize("writers", [[], [0, 1, 2, 3]], ids=["idle", "busy"])
def test_gossip_connections_are_replaced_and_closed_at_both_ends(writers):
    one_way, both_ways = [(0, 1), (0, 2), (0, 3), (3, 1)], [(2, 3), (3, 2), (1, 2), (2, 1)]
    with make_regions("aabb") as regions:
        nodes, network = start_all(regions), regions.network
        for i in writers:
            regions.enter_context(far.Paced(regions.connect(i), 50, lambda client, n: client.ask_all([["SET", f"key:{n}", n]])))
        await_closed(network, silence(network, *one_way, *both_ways), 0, 1, 2, 3)
        until(lambda: all(network.dialled(i, [j]) for i, j in itertools.permutations(range(4), 2)))
        for node in nodes:
            assert node.ask_all([["INCR", "after"], ["WAIT", 3, 0]])[1] == 3
        assert [node.ask("GET", "after") for node in nodes] == ["4"] * 4


def test_a_member_that_is_only_heard_of_has_its_link_down_and_no_miss_waits_for_it():
    def link(i):
        line, = (line for line in asker.info("replication").values() if f"address={regions.network.host(i)}:" in line)
        return dict(field.split("=") for field in line.split(","))["link"]

    with make_regions("aab") as regions:
        *near, asker = start_all(regions)
        relay, hidden = sorted([0, 1], key=lambda i: near[i].ask("ANNEAL", "NODES")[0][1])
        regions.set_links(cut_off=hidden)
        until(lambda: (link(relay), link(hidden)) == ("up", "down"))
        near[hidden].ask("SET", "relayed", 1)
        until(lambda: asker.ask("GET", "relayed"))
        asker.ask_all([["CONFIG", "SET", "ask-peers", "sess: 60000"]])
        asker.socket.settimeout(30)  # a miss that waited for the hidden node would outlast this
        assert [asker.ask("GET", f"sess:{n}") for n in range(5)] == [None] * 5
        assert link(hidden) == "down"
        regions.set_links()
        until(lambda: link(hidden) == "up")


def test_a_leaf_dials_again_and_its_member_closes_the_dead_connection():
    with make_regions("ab") as regions:
        member, network = start_open(regions, 0), regions.network
        leaf = regions.launch(1, [SERVER, "--upstream", f"{network.host(0)}:{network.port}", "--maxmemory", "64mb", "--threads", 1])
        member.ask("SET", "page", "old")
        until(lambda: leaf.ask("GET", "page") == "old")
        dead = silence(network, (1, 0))
        member.ask("SET", "page", "new")
        until(lambda: leaf.ask("GET", "page") == "new")
        await_closed(network, dead, 0, 1)
        until(lambda: member.info("leaves")["leaves_connected"] == "1")


def test_the_dead_connection_of_a_client_is_closed():
    with make_regions("ab") as regions:
        node = start_open(regions, 0, "--tcp-keepalive", 1)
        with contextlib.closing(regions.connect(1, host=regions.network.host(0))) as client:
            client.ask_all([["SUBSCRIBE", "news"]])
            await_closed(regions.network, silence(regions.network, (1, 0)), 0)
            until(lambda: node.ask("PUBSUB", "NUMSUB", "news") == ["news", 0])


def test_writes_reach_the_object_store_on_a_new_connection(monkeypatch):
    def store(word):
        node.ask_all([["SET", "key", word]])
        until(lambda: any(word.encode() in body for body in list(aws.objects.values())))

    for name, value in ("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret-key"), ("no_proxy", "*"):
        monkeypatch.setenv(name, value)
    with make_regions("aa") as regions:
        with regions.network.inside(1):
            aws = regions.enter_context(Aws(host=regions.network.host(1)))
        node = regions.start(0, "--object-store", "s3://b/cache", "--object-store-endpoint", aws.url, "--object-store-timeout-ms", 2000)
        regions.meet()
        store("blacksmith")
        dead = silence(regions.network, (0, 1))
        store("lumberjack")
        assert regions.network.dialled(0, [1]) - dead


def test_an_import_resumes_on_a_new_connection(silenced_import):
    network, node, dead = silenced_import
    until(lambda: node.ask("MGET", "before", "after") == [None, "1"], 40)
    assert node.info("everything")["import_full_syncs"] == "1"
    await_closed(network, dead, 1)
