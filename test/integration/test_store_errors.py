"""Nodes whose store answers with a proxy's errors, or lacks objects."""

import shutil

import made_up_aws
import pytest
import redis
from servers import Cluster, until
from stores import checkpointed, connect, flushed, store_info
from test_decided_stored import in_store, rows, start_anew, stored
from voters import status, voting

PAGE = 200, "<html>back soon</html>", ("Content-Type", "text/html")


class Proxy(made_up_aws.Handler):
    def bucket(self, url, body):
        return self.server.intercept(self.command, self.path) or super().bucket(url, body)


@pytest.fixture
def proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    with made_up_aws.Aws(Proxy) as server:
        server.intercept = lambda method, path: None
        server.options = ["--object-store", "s3://b/p", "--object-store-endpoint", server.url, "--segment-interval-ms", "10"]
        server.options += ["--object-store-access-key-id", "id", "--object-store-secret-access-key", "secret"]
        yield server


def start_empty(cluster, *options):
    """Returns a client of a node that may still be loading."""
    if cluster.nodes[0].process.poll() is None:
        cluster.nodes[0].kill()
    shutil.rmtree(cluster.nodes[0].dir)
    cluster.start(0, *options, loaded=False)
    return redis.Redis("127.0.0.1", cluster.ports[0], decode_responses=True)


def data_in(store):
    paths = [path for kind in ("segment", "checkpoint", "manifest") for path in store.glob(f"{kind}/**/0*")]
    return {path: path.read_bytes() for path in paths if path.is_file()}


@pytest.mark.parametrize("answer, advice", [((413, ""), "size limit"), ((501, ""), "501"), (PAGE, "proxy")])
def test_a_node_serves_while_its_uploads_fail_and_says_why(proxy, answer, advice):
    with voting(1, 1, *proxy.options) as (cluster, (c,)):
        c.set("q:a", 0)
        proxy.intercept = lambda method, _: method == "PUT" and answer
        c.set("a", 1)
        c.set("q:a", 1)
        until(lambda: store_info(c)["failing_uploads"])
        assert store_info(c)["behind_ms"] > 0 and advice in store_info(c)["last_error"]
        if answer != PAGE:  # the driver retries that for seconds
            until(lambda: advice in status(c)["decided_store_last_error"])
        assert c.incr("a") == c.incr("q:a") == 2
        cluster.nodes[0].kill()  # a stop would wait for the store


@pytest.mark.parametrize("answer", [(404, "no route"), PAGE])
def test_a_restore_takes_no_answer_of_a_proxy_for_an_object(proxy, answer):
    with voting(1, 1, *proxy.options) as (cluster, (c,)):
        c.set("a", 1)
        c.set("q:a", 1)
        assert cluster.nodes[0].stop() == 0
        unasked = {f"/b/{key}" for key in proxy.objects}
        proxy.intercept = lambda _, path: path in unasked and (unasked.remove(path) or answer)
        start_anew(cluster)
        assert c.get("a") == c.get("q:a") == "1"
        assert store_info(c)["read_missing"] == store_info(c)["read_damaged"] == status(c)["decided_store_failures"] == 0


def test_refused_deletes_stop_no_uploads_of_decided_keys(proxy):
    proxy.locked = True
    with voting(1, 1, *proxy.options, "--auto-aof-rewrite-min-size", "1mb", "--object-store-checkpoints", "1") as (_, (c,)):
        until(lambda: c.incr("q:n") and len({key.split("/")[2] for key in list(proxy.objects) if "/decided/" in key}) > 2)
        assert "AccessDenied" in status(c)["decided_store_last_error"]


def test_a_restore_waits_until_a_missing_segment_is_back(tmp_path):
    with Cluster(1, *in_store(tmp_path)) as cluster:
        c = connect(cluster, 0)
        for value in "needle", "later":
            c.set(value, value)
            flushed(c)
        cluster.nodes[0].kill()
        before = data_in(tmp_path)
        (lost,) = (path for path, data in before.items() if b"needle" in data)
        data = before.pop(lost)
        lost.unlink()
        c = start_empty(cluster)
        until(lambda: f"{lost.relative_to(tmp_path)} is missing" in cluster.nodes[0].output())
        assert not cluster.nodes[0].has_loaded() and data_in(tmp_path) == before
        lost.write_bytes(data)
        until(cluster.nodes[0].has_loaded)
        assert c.get("needle") == "needle"


def test_a_checkpoint_needs_to_be_given_up_only_once(tmp_path):
    with Cluster(1, *in_store(tmp_path), "--object-store-checkpoints", "1") as cluster:
        c = connect(cluster, 0)
        for key in "lost", "last":
            c.set(key, 1)
            flushed(c)
        checkpointed(c)
        until(lambda: len(list(tmp_path.glob("segment/*/*"))) == 1)
        shutil.rmtree(tmp_path / "checkpoint")
        c = start_empty(cluster)
        until(lambda: store_info(c).get("lacks_object"))
        until(lambda: "stalled_restore" in str(c.execute_command("ANNEAL", "DOCTOR")))
        assert store_info(c)["last_error"].startswith("checkpoint/")
        c.config_set("restore-allow-loss", "yes")
        until(lambda: store_info(c)["checkpoints"])
        c = start_empty(cluster)
        until(cluster.nodes[0].has_loaded)
        assert c.get("lost") is None


@pytest.mark.long
@pytest.mark.parametrize("number, restores_from", [(0, False), (1, False), (1, True)])
def test_a_restore_waits_until_a_missing_object_of_decided_keys_is_back(tmp_path, number, restores_from):
    old = tmp_path / "old"
    with voting(1, 1, *in_store(old)) as (cluster, (c,)):
        for value in "first", "second", "last":
            stored(c, old, value)
        lost = rows(old)[-1] / f"{number:010}"
        lost.rename(tmp_path / "away")
        start_empty(cluster, *[*in_store(tmp_path / "new"), "--restore-from", f"file://{old}"] * restores_from)
        until(lambda: f"{lost.relative_to(old)}: it is missing" in cluster.nodes[0].output())
        assert list(tmp_path.glob("*/decided/*")) == [lost.parent]
        (tmp_path / "away").rename(lost)
        until(cluster.nodes[0].has_loaded)
        assert c.get("q:mark") == "last"
