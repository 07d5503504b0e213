"""Today's program opens the clusters that releases wrote, on other ports and a year later."""
import calendar
import contextlib
import shutil
import time

import groups
import kept_values as values
import pytest
import voters
from kept_clusters import CLUSTERS, KEPT, KeptCluster
from servers import Cluster, until
from stores import client_of, connect

OPENED_AT = calendar.timegm((2028, 1, 1, 0, 0, 0))  # the revocations end in 2036
AT_LEVEL_3 = ["64a174d5", *(pytest.param(commit, marks=pytest.mark.long) for commit in ("ce438d6e", "b61b7eda"))]
pytestmark = pytest.mark.parametrize("commit", ["f74675ce", *AT_LEVEL_3])
from_each_place = pytest.mark.parametrize("place", ["disk", "store"])


@contextlib.contextmanager
def opened(commit, name, place, *options, at=OPENED_AT):
    """Yields a cluster that has only its disks or only its store, so that one cannot stand in for the other, and its clients.
    A place such as "n1" gives only that node its disk."""
    nodes = range(len(CLUSTERS[name]))
    copied = list((KEPT / commit / name).glob("n?" if place == "disk" else place))
    clocks = dict.fromkeys(nodes, at - time.time())
    options += ("--shutdown-timeout", "0")  # the members that a store names never come
    with KeptCluster(name, *options, copied=copied, has_store=place == "store", clocks=clocks) as cluster:
        yield cluster, [connect(cluster, i) for i in nodes]


def check(commit, cluster):
    for i in range(len(cluster.nodes)):
        assert connect(cluster, i).info()["format_level"] == 3
        values.check_values(cluster, i)
        values.check_users(cluster, i)
    values.check_tags(connect(cluster, 0))


@from_each_place
def test_a_node_has_its_values_and_users(commit, place):
    with opened(commit, "alone", place) as (cluster, _):
        check(commit, cluster)


@pytest.mark.parametrize("name", ["alone", "ssd"])
def test_all_is_there_after_a_new_checkpoint(commit, name):
    with opened(commit, name, "disk") as (cluster, (client,)):
        voters.retried(client.save, errors=["in progress"])
        cluster.restart()
        client = connect(cluster, 0)
        values.check_values(cluster, 0)
        values.check_users(cluster, 0)
        values.check_tags(client)


@from_each_place
def test_voters_have_their_snapshot_and_the_log_behind_it(commit, place):
    with opened(commit, "voters", place) as (cluster, clients):
        voters.settled(clients, 3)
        check(commit, cluster)


@pytest.mark.parametrize("name", ["ssd", "ssd-encrypted"])
def test_cold_values_are_read_from_the_ssd(commit, name):
    with opened(commit, name, "disk") as (cluster, (client,)):
        check(commit, cluster)
        assert client.info("ssd")["ssd_damaged"] == 0


@from_each_place
def test_groups_have_the_slots_and_keys_that_were_moved(commit, place):
    with opened(commit, "groups", place, "--groups", "2") as (cluster, clients):
        groups.serve([groups.client(cluster, i) for i in range(2)], ["a", "b"])
        a, b = cluster.cluster_ports
        for port in a, b:
            until(lambda: owners(port) == [(0, 8191, b), (8192, 16383, a)])  # a new cluster gives the first half to a
        check(commit, cluster)


def owners(port):
    return sorted((first, last, node[1]) for first, last, node, *_ in client_of(port).execute_command("CLUSTER", "SLOTS"))


def test_an_aclfile_is_read(commit, tmp_path):
    with Cluster(1, "--aclfile", shutil.copy(KEPT / commit / "users.acl", tmp_path)) as cluster:
        values.check_users(cluster, 0)
