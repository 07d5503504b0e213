"""Commands over HTTP beside a member of 0.4.0, which checks the rights to ANNEAL TOKEN and AWAIT."""
import pytest
from nodes import Mixed, release
from rest import USER, Rest, with_ports
from servers import SERVER, connected
from test_rest_cluster import PATIENT, PLAIN, leaf_of, roam

pytestmark = pytest.mark.older


def test_a_leaf_of_the_old_member_reports_missed_sync_tokens_until_its_user_has_the_rights():
    ports, own = with_ports(2)
    with Mixed([SERVER, SERVER, release("ce438d6e")], *USER, *PLAIN, own={i: [*own[i], *PATIENT] for i in own}) as cluster:
        clients = cluster.clients()
        connected(clients)
        with leaf_of(cluster.ports[2], *PATIENT, *PLAIN) as leaf:
            writer, reader = Rest(ports[0], "plain:p"), Rest(leaf.rest, "plain:p")
            assert writer("SET", "a", 1) == "OK"
            reader.sync_token = writer.sync_token
            reader("GET", "a")
            assert reader.headers["anneal-sync"] == "missed"
            for client in *clients, leaf.client:
                client.execute_command("ACL", "SETUSER", "plain", "+anneal|token", "+anneal|await")
            roam([*ports, leaf.rest], ["a", "b"])
