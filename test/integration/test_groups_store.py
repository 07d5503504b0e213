"""Groups that share one object store. The nodes here never meet, so each test shows what the store alone decides."""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import random
import shutil
import subprocess
import tempfile

import pytest
import redis
from servers import Cluster, until
from stores import Refused, checkpointed, connect, flushed, on_directory, on_s3, start_gateway, wipe
from test_export import INSPECT

SMALL = ["--shards", "4"]


@contextlib.contextmanager
def node(group, *options):
    with Cluster(1, *SMALL, *options, own={0: ["--group", group] if group else []}) as cluster:
        yield cluster, connect(cluster, 0)


def write(client, value):
    until(lambda: not is_unassigned(client))
    client.set("key", value)
    flushed(client)


def is_unassigned(client):
    """A new group serves keys once it has given itself the slots."""
    with contextlib.suppress(redis.ResponseError):
        client.exists("key")
        return False
    return True


def read(client):
    until(lambda: not is_unassigned(client))
    return client.get("key").decode()


def fill(groups, *options):
    for group in groups:
        with node(group, *options) as (_, client):
            write(client, f"of {group}")


def inspect(url, *words):
    return subprocess.run([INSPECT, url, *words], capture_output=True, text=True, errors="replace", timeout=60)


def dumped(url, *words):
    lines = map(json.loads, inspect(url, "dump", *words).stdout.splitlines())
    return [line["value"] for line in lines if line.get("key") == "key"]


def refusal(tmp_path, *options):
    refused = Refused(tempfile.mkdtemp(dir=tmp_path), *SMALL, *options)
    assert refused.code == 1, refused.text
    return refused.text


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    """A store of the groups a, b and b-2, which tests only read."""
    store = tmp_path_factory.mktemp("three")
    fill(["a", "b", "b-2"], *on_directory(store))
    return store


@pytest.fixture
def copy(three, tmp_path):
    return shutil.copytree(three, tmp_path / "store")


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    store = tmp_path_factory.mktemp("plain")
    fill([""], *on_directory(store))
    return store


def test_an_existing_cluster_keeps_the_root_and_may_drop_its_group_again(plain, tmp_path):
    store = shutil.copytree(plain, tmp_path / "store")
    assert "Restart that cluster as one group first" in refusal(tmp_path, *on_directory(store), "--group", "b", "--groups", 2)
    assert "another cluster-name" in refusal(tmp_path, *on_directory(store), "--group", "b", "--cluster-name", "other")
    assert not (store / "root-group").exists()
    for group in "a", "":
        with node(group, *on_directory(store)) as (_, client):
            assert read(client) == "of "
    assert (store / "root-group").read_text() == "a\n" and not (store / "groups").exists()


def test_each_group_comes_back_and_checkpoints_leave_the_others_alone(copy):
    for group in "a", "b", "b-2":
        with node(group, *on_directory(copy), "--object-store-checkpoints", "1") as (_, client):
            assert read(client) == f"of {group}"
            checkpointed(client)
    assert [dumped(f"file://{copy}", "--group", group) for group in ("a", "b", "b-2")] == [["of a"], ["of b"], ["of b-2"]]


@pytest.mark.parametrize("unconditional", ["no", "yes"])
def test_groups_that_start_at_once_get_sites_of_their_own(tmp_path, unconditional):
    store, key, groups = tmp_path / "store", tmp_path / "key", ["a", "b", "c"]
    key.write_text("ab" * 32)
    options = [*on_directory(store), "--object-store-unconditional", unconditional, "--object-store-key-file", str(key)]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda group: fill([group], *options), groups))
    root = [] if unconditional == "yes" else (store / "root-group").read_text().split()
    assert sorted(root + os.listdir(store / "groups")) == groups
    assert [dumped(f"file://{store}", "--group", group, "--key-file", key) for group in groups] == [["of a"], ["of b"], ["of c"]]
    assert inspect(f"file://{store}", "verify").returncode == 0


def test_a_node_remembers_its_site_and_its_group(copy):
    with node("b", *on_directory(copy), "--appendonly", "yes", "--object-store-patience-ms", "100") as (cluster, client):
        write(client, "on the disk")
        assert cluster.nodes[0].stop() == 0
        for other in ["--group", "a"], []:
            assert 'has the data of group "b"' in Refused(cluster.nodes[0].dir, *SMALL, *on_directory(copy), *other).text
        (copy / "root-group").unlink()
        cluster.start(0)
        assert read(connect(cluster, 0)) == "on the disk" and not (copy / "root-group").exists()


def test_a_node_of_the_first_group_cannot_take_its_data_to_another(tmp_path):
    store = tmp_path / "store"
    with node("", *on_directory(store), "--appendonly", "yes") as (cluster, client):
        write(client, "first")
        assert cluster.nodes[0].stop() == 0
        fill(["a"], *on_directory(store))
        assert "belong to the group a" in Refused(cluster.nodes[0].dir, *SMALL, *on_directory(store), "--group", "b").text


def test_a_store_that_does_not_fit_is_refused(copy, tmp_path):
    assert "it has the groups a, b, b-2, and this node is in none" in refusal(tmp_path, *on_directory(copy))
    assert "another cluster-name" in refusal(tmp_path, *on_directory(copy), "--group", "c", "--cluster-name", "other")
    assert '".."' in refusal(tmp_path, *on_directory(copy), "--group", "..")
    (copy / "root-group").write_text("a")
    assert "root-group is damaged" in refusal(tmp_path, *on_directory(copy), "--group", "a")
    report = inspect(f"file://{copy}", "verify")
    assert report.returncode == 1 and "root-group" in report.stdout
    (copy / "root-group").unlink()
    assert "root-group is missing" in refusal(tmp_path, *on_directory(copy), "--group", "c")


@pytest.mark.long
def test_an_emptied_store_gets_its_marker_back_and_a_lost_root_stops_the_node(tmp_path):
    store = tmp_path / "store"
    with node("a", *on_directory(store)) as (_, a), node("b", *on_directory(store)) as (_, b):
        with node("c", *on_directory(tmp_path / "other")) as (cluster, _):
            write(a, "of a")
            write(b, "of b")
            store.rename(tmp_path / "gone")
            until(lambda: shutil.rmtree(tmp_path / "gone", ignore_errors=True) or not (tmp_path / "gone").exists())
            (tmp_path / "other" / "root-group").write_text("d\n")
            assert cluster.nodes[0].process.wait(120) != 0 and "belongs to the group d now" in cluster.nodes[0].output()
            cluster.start(0)
            assert "groups/c" in (pathlib.Path(cluster.nodes[0].dir) / "store-site").read_text()
        until(lambda: [dumped(f"file://{store}", "--group", group) for group in "ab"] == [["of a"], ["of b"]], 60)


def test_each_group_is_restored_from_its_site(three, tmp_path):
    for group in "b", "a":
        with node(group, *on_directory(tmp_path), "--restore-from", f"file://{three}", "--restore-to", "2999-01-01T00:00:00Z") as (_, c):
            assert read(c) == f"of {group}"
    assert (tmp_path / "root-group").read_text() == "b\n" and dumped(f"file://{tmp_path}", "--group", "a") == ["of a"]


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (["--group", "c"], "it has the groups a, b, b-2, and this node is in c"),
        ([], "it has the groups a, b, b-2, and this node is in none"),
        (["--group", "a", "--restore-to", "1"], "restore-to must be a time"),
    ],
)
def test_a_restore_that_does_not_fit_leaves_the_new_store_empty(three, tmp_path, options, error):
    assert error in refusal(tmp_path, *on_directory(tmp_path / "new"), "--restore-from", f"file://{three}", *options)
    assert os.listdir(tmp_path / "new") == [".tmp"]


def test_a_store_without_groups_is_restored_by_one_group(plain, tmp_path):
    options = [*on_directory(tmp_path / "new"), "--restore-from", f"file://{plain}"]
    assert "Restore it as one group" in refusal(tmp_path, *options, "--group", "a", "--groups", 2)
    with node("a", *options) as (_, client):
        assert read(client) == "of "
    assert "another group has restored it" in refusal(tmp_path, *options, "--group", "b")


def test_the_inspector_checks_all_groups_and_exports_one(copy, plain):
    url = f"file://{copy}"
    for n in range(1500):  # more than a page of a list
        (copy / "groups" / "b" / f"z{n}").touch()
    lines = [json.loads(line) for line in inspect(url, "--json").stdout.splitlines()]
    assert [(line["name"], line["folder"]) for line in lines if line["what"] == "group"] == [
        ("a", ""),
        ("b", "groups/b"),
        ("b-2", "groups/b-2"),
    ]
    assert [line["other"]["objects"] for line in lines if line["what"] == "total"] == [0, 1500, 0]
    assert dumped(url, "--group", "a") == ["of a"] and "of b-2" in inspect(url, "rdb", "--group", "b-2").stdout
    for words in ["dump"], ["rdb"], ["verify", "--manifest", "1"], ["verify", "--group", "c"]:
        refused = inspect(url, *words)
        assert refused.returncode == 2 and "it has the groups a, b, b-2; choose one with --group" in refused.stderr
    assert "it has no groups" in inspect(f"file://{plain}", "--group", "a").stderr
    next((copy / "groups" / "b").glob("segment/*/*")).write_bytes(b"damaged")
    assert [inspect(url, "verify", *words).returncode for words in ([], ["--group", "a"], ["--group", "b"])] == [1, 0, 1]


def test_decided_keys_are_at_the_root_whichever_group_votes(copy):
    with node("b", *on_directory(copy), "--voter", "yes", "--voters", "1", "--decided-keys", "key") as (_, client):
        write(client, "decided")
        until(lambda: "decided" in dumped(f"file://{copy}", "--group", "a"))
    assert not (copy / "groups" / "b" / "decided").exists()


@pytest.mark.s3
def test_groups_and_decided_keys_in_s3_and_a_start_while_it_is_away():
    with start_gateway() as s3:
        options = on_s3(s3, "groups")
        url, access = options[1], options[2:-2]
        votes = ["--voter", "yes", "--voters", "1", "--decided-keys", "q:"]
        fill(["a"], *options)
        with node("b", *options, *votes, "--appendonly", "yes", "--object-store-patience-ms", "100") as (cluster, client):
            write(client, "of b")
            jobs = [b"one", random.randbytes(3 << 20)]  # more than the first GET asks for
            client.rpush("q:jobs", *jobs)
            assert cluster.nodes[0].stop() == 0
            wipe(cluster, 0)
            cluster.start(0)
            client = connect(cluster, 0)
            until(lambda: client.info("decided")["decided_available"])
            assert (read(client), client.lrange("q:jobs", 0, -1)) == ("of b", jobs)
            write(client, "again")
            assert [dumped(url, "--group", group, *access) for group in "ab"] == [["of a"], ["again"]]
            assert inspect(url, "verify", *access).returncode == 0
            cluster.nodes[0].kill()
            s3.kill()
            cluster.start(0)
            assert read(connect(cluster, 0)) == "again" and "are in groups/b" in cluster.nodes[0].output().rpartition("objects of")[2]
