"""Voters of f74675ce get today's program and their first group in one rolling restart."""
import pytest
from nodes import Nodes, release
from servers import SERVER
from voters import PATIENT, settled

pytestmark = pytest.mark.older


def test_decided_keys_work_between_voters_with_and_without_a_group():
    with Nodes(release("f74675ce"), 3, "--voter", "yes", "--decided-keys", "q:", "--appendonly", "yes", *PATIENT) as cluster:
        settled(cluster.clients(), 3)
        tickets = []
        for i in range(3):
            cluster.replace(i, SERVER, "--group", "main")
            settled(cluster.clients(), 3)
            tickets += [c.incr("q:tickets") for c in cluster.clients()]
        assert tickets == list(range(1, 10))
