"""Nodes that stop or start while their object store fails, and what they say of it."""
import os
import re
import signal
import threading

import pytest
import test_store_errors
from made_up_aws import error
from servers import LOST_WRITES, NO_DISK, Cluster, connected, free_port, until
from stores import Refused, connect, flushed, on_directory, store_info, wipe
from test_http import get, metrics
from voters import voting

proxy = test_store_errors.proxy
KEYS = {f"sess:{n}".encode(): b"user" for n in range(100)}
SLOW_DOWN = *error(503, "SlowDown"), ("Retry-After", "3600")
PATIENT = "--shutdown-timeout", "600"


def stop_together(cluster):
    for node in cluster.nodes:
        os.kill(node.pid(), signal.SIGTERM)


def write_beside_a_refusing_store(cluster, proxy):
    clients = [connect(cluster, i) for i in range(len(cluster.nodes))]
    connected(clients)
    flushed(*clients)
    refused = []
    proxy.intercept = lambda method, path: (refused.append(path) or SLOW_DOWN) if method == "PUT" else None
    assert clients[0].mset(KEYS) and clients[0].wait(len(clients) - 1, 60000) == len(clients) - 1
    until(lambda: refused)


# ------------------------------------------------------------------------------------------ stopping


@pytest.mark.parametrize("nodes", [1, 3])
def test_nodes_that_stop_together_upload_whatever_pause_the_store_has_asked_for(proxy, nodes):
    with Cluster(nodes, *proxy.options, *PATIENT) as cluster:
        write_beside_a_refusing_store(cluster, proxy)
        stop_together(cluster)
        until(lambda: "waiting for the object store" in cluster.nodes[0].output())
        proxy.intercept = lambda method, path: None
        assert [node.process.wait(60) for node in cluster.nodes] == [0] * nodes
        wipe(cluster, 0)
        cluster.start(0)
        assert connect(cluster, 0).mget(KEYS) == list(KEYS.values())


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 3])
def test_writes_that_the_store_never_takes_change_the_exit_code(proxy, nodes):
    with Cluster(nodes, *NO_DISK, *proxy.options, "--shutdown-timeout", "1") as cluster:
        write_beside_a_refusing_store(cluster, proxy)
        stop_together(cluster)
        assert cluster.nodes[0].process.wait(60) == LOST_WRITES
        assert re.search(r"up to 100 writes of the last [\d.]+ s are lost: the object store", cluster.nodes[0].output())


@pytest.mark.long
@pytest.mark.parametrize("kept_by", ["its disk", "a peer"])
def test_a_refusing_store_loses_no_write_that_is_kept_elsewhere(proxy, kept_by):
    count, disk = (1, ()) if kept_by == "its disk" else (2, NO_DISK)
    with Cluster(count, *proxy.options, *disk, "--shutdown-timeout", "1") as cluster:
        write_beside_a_refusing_store(cluster, proxy)
        assert cluster.nodes[0].stop() == 0
        proxy.intercept = lambda method, path: None
        cluster.start(0, "--join-patience-ms", "60000")
        assert connect(cluster, 0).mget(KEYS) == list(KEYS.values())


# ------------------------------------------------------------------------------------------ starting


@pytest.fixture
def hang():
    """A function for `intercept` that answers nothing until the test has ended."""
    over = threading.Event()
    yield lambda method, path: over.wait(120) and None
    over.set()


FAILURES = {"403": error(403, "AccessDenied"), "503": SLOW_DOWN, "a page": test_store_errors.PAGE, "silence": None}


@pytest.mark.long
@pytest.mark.parametrize("failure", FAILURES)
def test_a_node_with_a_log_starts_however_its_store_fails(proxy, hang, failure):
    with Cluster(1, *proxy.options, "--appendonly", "yes", "--object-store-patience-ms", "1000", "--shutdown-timeout", "0") as cluster:
        client = connect(cluster, 0)
        client.mset(KEYS)
        flushed(client)
        cluster.nodes[0].kill()
        proxy.intercept = (lambda method, path: FAILURES[failure]) if FAILURES[failure] else hang
        cluster.start(0)
        assert connect(cluster, 0).mget(KEYS) == list(KEYS.values())
        cluster.nodes[0].kill()


@pytest.mark.long
def test_a_voter_without_merged_keys_starts_without_its_store(proxy):
    with voting(1, 1, *proxy.options, *NO_DISK, "--object-store-patience-ms", "1000") as (cluster, (client,)):
        client.set("q:lock", "held")
        cluster.nodes[0].kill()
        proxy.intercept = lambda method, path: SLOW_DOWN
        cluster.start(0)
        assert client.get("q:lock") == "held"
        cluster.nodes[0].kill()


@pytest.mark.long
@pytest.mark.parametrize("lacks", ["mount", "credentials"])
def test_a_node_with_a_log_starts_without_a_file_that_its_store_needs_and_catches_up(proxy, tmp_path, lacks):
    needed, aside = tmp_path / lacks, tmp_path / "aside"
    if lacks == "mount":
        needed.mkdir()
        store = on_directory(needed / "store")
    else:
        needed.write_text("[default]\naws_access_key_id = id\naws_secret_access_key = secret\n")
        store = [*proxy.options[:6], "--object-store-credentials-file", str(needed)]
    with Cluster(1, *store, "--appendonly", "yes", "--object-store-patience-ms", "1000") as cluster:
        connect(cluster, 0).mset(KEYS)
        assert cluster.nodes[0].stop() == 0
        needed.rename(aside)
        assert Refused(tmp_path / "empty", *store).code == 1
        cluster.start(0)
        client = connect(cluster, 0)
        assert client.set("later", 1) and not needed.exists()
        aside.rename(needed)
        flushed(client)
        cluster.nodes[0].kill()
        wipe(cluster, 0)
        cluster.start(0)
        assert connect(cluster, 0).dbsize() == len(KEYS) + 1


def test_a_load_shows_its_progress(proxy):
    port, goes_on, reads = free_port(), threading.Event(), []

    def holds_the_last_segments(method, path):
        reads.extend([path] * (method == "GET" and "/segment/" in path))
        return error(503, "SlowDown") if path in reads[30:] and path not in reads[:30] and not goes_on.is_set() else None

    with Cluster(1, *proxy.options, "--http-port", str(port)) as cluster:
        client = connect(cluster, 0)
        for n in range(60):
            client.set(f"page:{n}", os.urandom(10000))
            flushed(client)
        proxy.intercept = holds_the_last_segments
        client = test_store_errors.start_empty(cluster)
        until(lambda: client.info("persistence").get("loading_loaded_bytes", 0) > 200000)
        info = client.info("persistence")
        assert info["loading"] == 1 and 600000 < info["loading_total_bytes"] < 700000 and 30 < info["loading_loaded_perc"] < 60
        assert re.search(r"the object store: \d+ % of 0.6 MB", get(port, "/readyz")[2])
        until(lambda: re.search(r"the object store: \d+ % of 0.6 MB", cluster.nodes[0].output()))
        goes_on.set()
        assert connect(cluster, 0).dbsize() == 60
        assert client.info("persistence")["loading_total_bytes"] == 0


# ------------------------------------------------------------------------------------ errors and headers


@pytest.mark.long
def test_an_error_appears_whole_and_adds_no_series_for_each_request(proxy):
    port, requests = free_port(), iter(range(1 << 30))
    message = "User: arn:aws:sts::1:assumed-role/" + "cache" * 60 + " is not authorized to perform: kms:GenerateDataKey"

    def refuses(method, path):
        if method != "PUT":
            return None
        return 403, f"<Error><Code>AccessDenied</Code><Message>{message} ({next(requests):08X})</Message></Error>"

    def series():
        return {key for key in metrics(port)[1] if key[0].startswith("anneal_object_store")}

    with Cluster(1, *proxy.options, "--http-port", str(port)) as cluster:
        client = connect(cluster, 0)
        flushed(client)
        proxy.intercept = refuses
        client.set("k", 1)
        until(lambda: message in str(store_info(client)["last_error"]))
        first, before = store_info(client)["last_error"], series()
        until(lambda: store_info(client)["last_error"] != first)
        assert series() == before and message in cluster.nodes[0].output()
        proxy.intercept = lambda method, path: None


@pytest.mark.parametrize("kind, key", [("AES256", None), ("aws:kms", None), ("aws:kms", "arn:aws:kms:eu-west-1:1:key/a-b")])
def test_uploads_carry_the_headers_for_encryption_and_reads_do_not(proxy, kind, key):
    seen = set()

    class Strict(test_store_errors.Proxy):
        def bucket(self, url, body):
            names = "x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id"
            signed = all(name in self.headers["authorization"] for name in names if name in self.headers)
            seen.add((self.command == "PUT", *(self.headers[name] for name in names), signed))
            return super().bucket(url, body)

    proxy.RequestHandlerClass = Strict
    with Cluster(1, *proxy.options, "--object-store-sse", kind, *["--object-store-sse-kms-key-id", key] * bool(key)) as cluster:
        client = connect(cluster, 0)
        client.mset(KEYS)
        flushed(client)
        assert seen == {(True, kind, key, True), (False, None, None, True)}


def test_a_kms_key_is_refused_beside_another_kind_of_encryption(proxy, tmp_path):
    done = Refused(tmp_path, *proxy.options, "--object-store-sse", "AES256", "--object-store-sse-kms-key-id", "key")
    assert done.code == 1 and "object-store-sse" in done.text
