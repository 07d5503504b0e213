"""Clusters with decided keys, for tests."""

import contextlib
import shutil

import redis
from servers import Cluster, until

RULE = ["--decided-keys", "lock: q:", "--decided-databases", "2"]
ONE_VOTER = ["--voter", "yes", "--voters", "1"]
PATIENT = ["--decided-timeout-ms", "60000"]  # a busy machine must not turn an election into an error


def client(cluster, i, **options):
    return redis.Redis("127.0.0.1", cluster.ports[i], decode_responses=True, socket_timeout=120, **options)


def status(c):
    return c.info("decided")


def node_of(c):
    return c.info()["node_id"]


def settled(clients, voters):
    """All these nodes are served, and hear so many voters that lack nothing."""

    def is_settled():
        return all((s["decided_available"], s["decided_voters_up"], s["decided_lag"]) == (1, voters, 0) for s in map(status, clients))

    until(is_settled)


def leader_of(clients):
    found = []
    until(lambda: found.extend(i for i, c in enumerate(clients) if status(c)["decided_role"] == "leader") or found)
    return found[0]


def retried(ask, *arguments, errors=("TRYAGAIN",)):
    """Asks again after errors that have changed nothing, and that a busy machine may cause."""
    replies = []

    def is_answered():
        try:
            replies.append(ask(*arguments))
        except redis.ResponseError as error:
            if not any(text in str(error) for text in errors):
                raise
        return replies

    until(is_answered)
    return replies[0]


def wipe(cluster, i):
    cluster.nodes[i].kill()
    shutil.rmtree(cluster.nodes[i].dir)


@contextlib.contextmanager
def voting(nodes, voters, *options, rule=RULE, groups="", **more):
    """Yields a cluster whose first nodes vote, and a client of each node. groups: a letter for each node."""
    own = {i: ["--voter", "yes"] for i in range(voters)}
    for i, group in enumerate(groups):
        own[i] = own.get(i, []) + ["--group", group]
    with Cluster(nodes, "--voters", str(voters), *rule, *PATIENT, *options, own=own, **more) as cluster:
        clients = [client(cluster, i) for i in range(nodes)]
        settled(clients, voters)
        yield cluster, clients
