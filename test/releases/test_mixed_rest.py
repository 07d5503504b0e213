"""Commands over HTTP on members and a leaf, of the last release and of today."""
from nodes import Mixed
from rest import USER, with_ports
from servers import SERVER, connected
from test_rest_cluster import PATIENT, PLAIN, leaf_of, roam


def test_sync_tokens_hold_across_the_releases(old):
    ports, own = with_ports(2)
    with Mixed([SERVER, old], *USER, *PLAIN, *PATIENT, own=own) as cluster:
        connected(cluster.clients())
        with leaf_of(cluster.ports[1], *PATIENT, *PLAIN) as leaf:
            roam([*ports, leaf.rest], ["a", "b"])
