"""What an operator did still holds after a restart, and the last node of a cluster goes on working."""
import re

import pytest
import redis

from servers import Cluster, agree, connected, until


@pytest.fixture
def cluster():
    with Cluster(3, "--appendonly", "yes", "--appendfsync", "always") as nodes:
        nodes.clients = [redis.Redis("127.0.0.1", port, socket_timeout=60, decode_responses=True) for port in nodes.ports]
        connected(nodes.clients)
        nodes.ids = [c.execute_command("ANNEAL", "NODES")[0][1] for c in nodes.clients]
        yield nodes


def states(cluster):
    """Of the second and the third node, as the first one sees them."""
    nodes = {node[1]: node[node.index("state") + 1] for node in cluster.clients[0].execute_command("ANNEAL", "NODES")}
    return [nodes.get(name) for name in cluster.ids[1:]]


def restart(cluster, checkpoint):
    """kill -9 of the first node, which comes back from its log or from a checkpoint."""
    if checkpoint:
        cluster.clients[0].save()
    cluster.nodes[0].kill()
    cluster.start(0)


def lose_the_others(cluster, how=("FINAL",), then=lambda: None):
    for node in cluster.nodes[1:]:
        node.kill()
    then()
    until(lambda: states(cluster) == ["down", "down"])
    for name in cluster.ids[1:]:
        cluster.clients[0].execute_command("ANNEAL", "FORGET", name, *how)


def let_the_others_leave(cluster):
    for node, client in list(zip(cluster.nodes, cluster.clients))[1:]:
        client.execute_command("ANNEAL", "LEAVE")
        node.stop()
    until(lambda: states(cluster) == ["left", "left"])


@pytest.mark.long
def test_forgotten_nodes_stay_forgotten(cluster):
    a, b, _ = cluster.clients
    b.incr("visits")
    agree(cluster.clients)
    lose_the_others(cluster)
    for checkpoint in False, True:
        restart(cluster, checkpoint)
        assert states(cluster) == ["gone", "gone"]
    a.delete("visits")
    cluster.start(1)
    until(lambda: b.info("gossip")["gossip_resets"] == 1)
    agree([a, b])
    assert b.get("visits") is None
    assert re.search(r"1 keys that this node drops are saved in anneal-dropped-keys\.\d+\.rdb", cluster.nodes[1].output())


@pytest.mark.long
def test_forgotten_nodes_bring_the_writes_in_their_logs(cluster):
    a, b, c = cluster.clients
    b.incr("visits", 5)
    c.set("old", 1)
    agree(cluster.clients)
    a.execute_command("DEBUG", "GOSSIP", "PAUSE")
    b.incr("visits", 3)
    c.delete("old")
    lose_the_others(cluster, how=(), then=lambda: a.execute_command("DEBUG", "GOSSIP", "RESUME"))
    a.delete("visits")
    restart(cluster, checkpoint=True)
    cluster.start(1)
    cluster.start(2)
    until(lambda: all(each.mget("visits", "old") == ["3", None] for each in cluster.clients))
    assert not any(each.info("gossip")["gossip_resets"] for each in cluster.clients)


@pytest.mark.long
@pytest.mark.parametrize("end", [lose_the_others, let_the_others_leave])
def test_the_last_node_keeps_nothing_for_the_others(cluster, end):
    a, b, _ = cluster.clients
    used = lambda: a.info("memory")["used_memory_dataset"] + a.info("memory")["mem_replication_backlog"]
    b.set("kept", 1)
    b.eval("for n = 1, 20000 do redis.call('INCR', 'count:' .. n) end", 0)
    agree(cluster.clients)
    full = used()
    end(cluster)
    a.eval("for n = 1, 20000 do redis.call('PEXPIRE', 'count:' .. n, 1) end", 0)
    until(lambda: a.dbsize() == 1 and used() < full / 4)
    assert a.wait(1, 10) == 0
    restart(cluster, False)
    assert a.keys() == ["kept"] and a.incr("count:1") == 1


def test_swapped_and_flushed_databases_and_libraries_stay_so(cluster):
    a = cluster.clients[0]
    library = "#!lua name=%s\nredis.register_function('%s', function() return 7 end)"
    for name in "kept", "deleted":
        a.execute_command("FUNCTION", "LOAD", library % (name, name))
    a.execute_command("FUNCTION", "DELETE", "deleted")
    a.mset({"moved": 1, "flushed": 1})
    a.move("moved", 1)
    a.flushdb()
    a.swapdb(0, 1)
    for node in cluster.nodes[1:]:
        node.kill()
    for checkpoint in False, True:
        restart(cluster, checkpoint)
        assert a.keys() == ["moved"] and a.execute_command("FCALL", "kept", 0) == 7
        with pytest.raises(redis.ResponseError, match="not found"):
            a.execute_command("FCALL", "deleted", 0)
