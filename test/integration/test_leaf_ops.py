"""What the dashboard, the metrics and ANNEAL DOCTOR say about leaves."""
import json

import pytest

from leaves import connect
from servers import until
from test_http import Web, WebLeaf, get, metrics, state

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def site():
    with Web(2, "--shards", "8") as cluster, WebLeaf(cluster.ports[:1], "--leaf-name", "lisbon") as leaf:
        yield cluster, leaf


def test_a_member_lists_its_leaves_and_its_peers_count_them(site):
    cluster, leaf = site
    until(lambda: leaf.client.get("k") is None and state(cluster.http[0])["leaves"][0]["hits"])
    [row] = state(cluster.http[0])["leaves"]
    assert (row["name"], row["user"]) == ("lisbon", "default") and row["misses"] and row["copies"] and row["sent_bytes"]
    until(lambda: [view.get("leaves") for view in state(cluster.http[1])["views"]] == [1])
    own = state(leaf.http)["leaf"]
    assert own["online"] and own["hits"] and own["upstream"] == f"127.0.0.1:{cluster.ports[0]}"
    assert metrics(leaf.http)[1]["anneal_leaf_hits_total", None] >= own["hits"]


def test_risks_of_a_leafs_clients_are_findings_of_its_member(site):
    cluster, leaf = site
    sessions = {f"session:{n:032x}": "anna" for n in range(1100)}
    leaf.client.mset(sessions)
    assert all(leaf.client.mget(sessions))
    assert b"no findings" in leaf.client.execute_command("ANNEAL", "DOCTOR")
    member = connect(cluster.ports[0])
    until(lambda: leaf.client.sunionstore("cart:1", "cart:2", "cart:3") == 0
          and b"slots with keys like cart:*" in member.execute_command("ANNEAL", "DOCTOR"))


def test_the_list_of_leaves_needs_its_permission(site):
    cluster, _ = site
    member = connect(cluster.ports[0])
    member.execute_command("ACL", "SETUSER", "any", "on", ">secret", "+info", "+anneal|nodes")
    said = json.loads(get(cluster.http[0], "/state.json", "secret")[2])
    assert "leaves" not in said and said["nodes"][0]["leaves"] == 1


def test_a_leaf_finds_unasked_that_its_memory_does_not_fit(site):
    with WebLeaf(site[0].ports[1:], "--maxmemory", "100000gb") as leaf:
        until(lambda: leaf.client.info("doctor")["doctor_memory_limit"] == 1)
