"""Format level 3 beside f74675ce, which knows levels 1 and 2. The upgrade of regions also covers later releases."""
import pytest
from loads import PageLoad
from nodes import LEVELS, Mixed, Nodes, each_release, is_upgraded, level, release, upgrade
from servers import NO_DISK, SERVER, agree, connected, until
from stores import connect, on_directory
from voters import wipe

TWO_GROUPS = {0: ["--group", "a"], 1: ["--group", "b"]}


@pytest.fixture(scope="module")
def old():
    return release("f74675ce")


def levels(cluster):
    return {level(client) for client in cluster.clients()}


@pytest.mark.older
@pytest.mark.parametrize("own", [None, TWO_GROUPS], ids=["no groups", "groups"])
def test_a_new_cluster_of_both_releases_takes_level_2(old, own):
    with Mixed([SERVER, old], own=own) as cluster:
        until(lambda: levels(cluster) == {2})
        until(lambda: "runs an older release" in upgrade(connect(cluster, 0)))
        cluster.replace(1, SERVER)
        until(lambda: levels(cluster) == {2})


@pytest.mark.older
@pytest.mark.parametrize("asked", [0, 1], ids=["today's", "f74675ce"])
def test_either_release_raises_a_cluster_of_both_from_level_1_to_2(old, asked):
    with Nodes(release("b70f733"), 2, "--appendonly", "yes") as cluster:
        connected(cluster.clients())
        cluster.replace(0, SERVER)
        cluster.replace(1, old)
        connected(cluster.clients())
        assert levels(cluster) == {1}
        until(lambda: upgrade(connect(cluster, asked)) is None)
        until(lambda: levels(cluster) == {2})


@pytest.mark.older
def test_f74675ce_at_an_address_that_was_silent_is_refused_and_keeps_its_data(old):
    with Nodes(old, 3, "--appendonly", "yes") as cluster:
        until(lambda: levels(cluster) == {2})
        connect(cluster, 2).set("before", 1)
        cluster.nodes[2].kill()
        wipe(cluster, 0)
        wipe(cluster, 1)
        for i in 0, 1:
            cluster.start(i, binary=SERVER, loaded=False)
        until(lambda: cluster.readiness(0) == "ok" and connect(cluster, 0).info()["format_level"] == 3)
        connect(cluster, 0).set("apart", 2)
        cluster.start(2, loaded=False)
        until(lambda: cluster.readiness(2).startswith("version") and "needs a newer release" in cluster.nodes[2].output())
        assert cluster.readiness(0) == "ok"
        cluster.nodes[2].stop()
        cluster.start(2, binary=SERVER)
        until(lambda: [c.mget("before", "apart") for c in cluster.clients()] == [[b"1", b"2"]] * 3)


@pytest.mark.older
def test_a_group_of_f74675ce_is_not_ready_in_an_upgraded_cluster(old):
    with Nodes(SERVER, 2, *NO_DISK, "--groups", "2", own=TWO_GROUPS) as cluster:
        until(lambda: levels(cluster) == {3} and cluster.readiness(0) == "ok")
        cluster.replace(1, old, loaded=False)
        until(lambda: cluster.readiness(1).startswith("version"))
        until(lambda: "knows only format level 2" in cluster.nodes[0].output())
        assert connect(cluster, 0).info()["unfit"] == "no"


@each_release
def test_two_regions_with_large_values_go_forth_and_back_and_are_upgraded_under_load(commit, tmp_path):
    old = release(commit)
    regions = {i: ["--region", region] for i, region in enumerate(["east", "west"] * 2)}
    options = ["--appendonly", "yes", "--threads", "1", "--evicted-reads-ms", "60000", "--shutdown-timeout", "60", *on_directory(tmp_path)]
    with Nodes(old, 4, *options, own=regions) as cluster:
        until(lambda: levels(cluster) == {LEVELS[commit]})
        with PageLoad(cluster) as load:
            for i, binary in [(0, SERVER), (1, SERVER), (2, SERVER), (3, SERVER), (1, old), (1, SERVER)]:
                load.goes_on()
                cluster.replace(i, binary)
                connected(cluster.clients())
                assert levels(cluster) == {LEVELS[commit]}
            load.goes_on()
            until(lambda: upgrade(connect(cluster, 0)) is None)
            until(lambda: all(map(is_upgraded, cluster.clients())))
            load.goes_on()
            cluster.replace(3, SERVER)  # its log has writes from before and after the upgrade
            load.goes_on()
        clients = cluster.clients()
        agree(clients)
        for client in clients:
            load.check(client)
            info = client.info("gossip")
            assert (info["gossip_audit_mismatches"], info["gossip_messages_malformed"]) == (0, 0)
