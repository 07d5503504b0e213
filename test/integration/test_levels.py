"""Format levels among nodes of today's release. test/releases has the tests with earlier releases."""
import formats
import redis
from servers import Cluster, until
from stores import Refused, connect, on_directory


def level(client):
    return client.info("replication")["format_level"]


def test_nodes_that_name_each_other_reach_the_highest_level_by_themselves(tmp_path):
    with Cluster(3, "--new-cluster-ms", "86400000", "--appendonly", "yes", *on_directory(tmp_path)) as cluster:
        clients = [connect(cluster, i) for i in range(3)]
        until(lambda: [level(c) for c in clients] == [3, 3, 3])
        assert clients[0].info("replication")["format_level_highest"] == 3
        assert clients[0].execute_command("ANNEAL", "UPGRADE") == b"OK"


def test_a_node_that_has_not_reached_its_cluster_writes_the_first_level():
    with Cluster(1, "--join", "127.0.0.1:1", "--new-cluster-ms", "3600000") as cluster:
        client = connect(cluster, 0)
        client.set("key", "value")
        try:
            reply = client.execute_command("ANNEAL", "UPGRADE")
        except redis.ResponseError as error:
            reply = str(error)
        assert "127.0.0.1:1, an address of join, has not answered" in reply
        assert level(client) == 1


def test_files_of_a_later_release_end_the_start(tmp_path):
    log = tmp_path / f"anneal-log.{1:020}"
    log.write_bytes(formats.record(formats.HEADER, b"anneal 4, cluster anneal, 256 shards\n"))
    refused = Refused(tmp_path, "--appendonly", "yes")
    assert refused.code == 1 and "has format level 4, and this release reads levels 1 to 3" in refused.text
    assert list(tmp_path.glob("anneal-*")) == [log]


def test_a_new_node_that_is_started_again_while_it_waits_still_takes_the_highest_level():
    with Cluster(1, "--appendonly", "yes", "--join", "", "--new-cluster-ms", "3600000") as cluster:
        first = connect(cluster, 0)
        first.set("k", "v")
        assert first.info("replication")["format_level"] == 1
        cluster.nodes[0].stop()
        cluster.start(0, "--new-cluster-ms", "0")
        second = connect(cluster, 0)
        until(lambda: second.info("replication")["format_level"] == 3)
        assert second.get("k") == b"v"
