"""PUBLISH between a node of the last release and today's, also after messages were lost."""
from nodes import Mixed
from servers import SERVER, connected, until
from test_lost_messages import Subscriber, cut_off, publish_in_vain


def test_messages_pass_both_ways_and_go_on_after_a_break(old: str) -> None:
    with Mixed([SERVER, old]) as cluster:
        clients = cluster.clients()
        connected(clients)
        for writer, reader in (0, 1), (1, 0):
            subscriber = Subscriber(cluster.ports[reader], "SUBSCRIBE news")
            clients[writer].publish("news", "first")
            assert subscriber.read() == b"first"
            with cut_off(clients[reader]):
                publish_in_vain(clients[writer], clients[reader], ("PUBLISH", "other", "missed"))
            digests = clients[reader].info("gossip")["gossip_digests_received"]
            until(lambda: clients[reader].info("gossip")["gossip_digests_received"] > digests + 2)  # probes come meanwhile
            clients[writer].publish("news", "last")
            assert subscriber.read() == b"last"
        assert [c.info("gossip")["gossip_messages_malformed"] for c in clients] == [0, 0]
        assert cluster.nodes[0].stop() == 0
