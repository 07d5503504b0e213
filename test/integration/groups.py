"""Clusters with groups, for tests."""
import binascii
import contextlib
import itertools

import redis
from servers import Cluster, free_port, until

SLOTS = 16384
PATIENT = ("--join-patience-ms", "60000")  # for a node that starts again: it serves only when it has its group's data


def client(cluster, i, **options):
    return redis.Redis(port=cluster.ports[i], **{"decode_responses": True, "socket_timeout": 120, **options})


def overview(c):
    """ANNEAL GROUPS, by name."""
    rows = [dict(zip(row[::2], row[1::2])) for row in c.execute_command("ANNEAL", "GROUPS")]
    return {row["group"]: row for row in rows}


def slots(c):
    return {name: row["slots"] for name, row in overview(c).items()}


def slot_of(key):
    tag = key.partition("{")[2].partition("}")[0] if "}" in key.partition("{")[2] else ""
    return binascii.crc_hqx((tag or key).encode("latin-1"), 0) % SLOTS


def group_of(key, groups):
    """The index of the key's group in a new cluster, whose groups have equal ranges of slots."""
    return ((slot_of(key) + 1) * groups - 1) // SLOTS


def key_in(index, groups, prefix="k"):
    return next(key for key in (f"{prefix}{n}" for n in itertools.count()) if group_of(key, groups) == index)


def serve(clients, names):
    """These nodes hear all nodes of the groups that `names` has, one name for each node, and have a map."""

    def hears_all(c):
        rows = overview(c)
        counted = {name: row["nodes-up"] for name, row in rows.items() if row["nodes-up"]}
        return counted == {name: names.count(name) for name in names} and sum(row["slots"] for row in rows.values()) == SLOTS

    until(lambda: all(map(hears_all, clients)))
    until(lambda: all(map(answers, clients)))


def answers(c):
    try:
        return c.dbsize() >= 0
    except redis.ResponseError as error:
        assert "CLUSTERDOWN" in str(error) or "needed" in str(error)
        return False


def settle(clients, seconds=60):
    """No slot is left to move, by the maps of all these nodes."""

    def rests(c):
        return all(row["slots"] == row["slots-planned"] and not row["slots-to-give"] for row in overview(c).values())

    until(lambda: all(map(rests, clients)) and len({str(slots(c)) for c in clients}) == 1, seconds)


def plan(c, *command):
    """Sends ANNEAL REBALANCE or DRAIN once the node has heard that all groups can move, and returns its reply."""
    replies = []

    def is_taken():
        try:
            replies.append(c.execute_command("ANNEAL", *command))
        except redis.ResponseError as error:
            assert "announced its room" in str(error) or "reaches no node" in str(error)
        return replies

    until(is_taken)
    return replies[0]


def add(cluster, name, *options):
    """Starts one more node, and returns a client of it."""
    i = len(cluster.nodes)
    for ports in [cluster.ports, cluster.gossip, cluster.cluster_ports] + [cluster.memcached] * bool(cluster.memcached):
        ports.append(free_port())
    cluster.nodes.append(None)
    cluster.names.append(name)
    cluster.own[i] = ["--group", name, "--cluster-client-port", str(cluster.cluster_ports[i]), *options]
    cluster.start(i, *PATIENT)
    return client(cluster, i)


@contextlib.contextmanager
def grouped(names, *options, own=None, shards=8, **more):
    """Yields a new cluster with a node for each name, as in "aabb", and a client of each node. Its groups have equal ranges of slots."""
    ports = [free_port() for _ in names]
    each = {i: ["--group", name, "--cluster-client-port", str(ports[i]), *(own or {}).get(i, [])] for i, name in enumerate(names)}
    with Cluster(len(names), "--groups", str(len(set(names))), "--shards", str(shards), *options, own=each, **more) as cluster:
        cluster.cluster_ports, cluster.names = ports, list(names)
        clients = [client(cluster, i) for i in range(len(names))]
        serve(clients, cluster.names)
        yield cluster, clients
