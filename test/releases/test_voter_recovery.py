"""A forced recovery among voters of two releases."""
import pytest
from nodes import Mixed
from servers import SERVER, until
from voters import PATIENT, RULE, client, retried, settled, status


@pytest.mark.parametrize("left", [0, 1], ids=["today's", "0.5.0"])
def test_a_voter_follows_the_recovery_of_the_other_release(old, left):
    binaries, away = [SERVER, old], 1 - left
    with Mixed(binaries, "--voter", "yes", "--voters", "2", *RULE, *PATIENT) as cluster:
        nodes = [client(cluster, i) for i in range(2)]
        settled(nodes, 2)
        retried(nodes[left].set, "lock:a", "held")
        cluster.nodes[away].kill()
        retried(nodes[left].execute_command, "ANNEAL", "VOTER", "RECOVER", "FORCE", errors=["leads", "longer log"])
        cluster.start(away, binary=binaries[away])
        assert retried(nodes[away].get, "lock:a") == "held"
        until(lambda: status(nodes[away])["decided_role"] == "spare")
