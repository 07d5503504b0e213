"""Nodes on buckets with the habits of real ones, and with the credentials of roles. All services are made up, and on loopback."""
import os
import subprocess
import time

import pytest

from made_up_aws import ARN, Aws
from servers import SERVER, Cluster, free_port
from stores import Refused, checkpointed, comes_back_from_the_store, connect, fill, flushed, store_info, until

INSPECT = os.path.join(os.path.dirname(SERVER), "anneal-inspect")
CLIENT = os.path.join(os.path.dirname(SERVER), "test/integration/store")
STORE = ["--object-store", "s3://b/p", "--segment-interval-ms", "10"]
KINDS = ["web identity", "container", "instance"]


@pytest.fixture
def aws(monkeypatch):
    """Each address that a node could ask is that of this server."""
    with Aws() as server:
        monkeypatch.setenv("AWS_ENDPOINT_URL", server.url)
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.url + "/")
        monkeypatch.setenv("no_proxy", "*")
        yield server


@pytest.fixture
def keys(monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "id")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret-key")


@pytest.fixture
def role(aws, monkeypatch, tmp_path):
    """role(kind) gives programs that role, and returns the file of its token."""
    def take(kind, uses=1 << 30):
        aws.uses, path = uses, tmp_path / "token"
        path.write_text(aws.proof + "\n")
        variables = {
            "web identity": {"AWS_WEB_IDENTITY_TOKEN_FILE": path, "AWS_ROLE_ARN": ARN, "AWS_ENDPOINT_URL_STS": aws.url},
            "container": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": aws.url + "/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": path},
            "instance": {"AWS_EC2_METADATA_DISABLED": "false"}}
        assert os.environ["AWS_EC2_METADATA_SERVICE_ENDPOINT"].startswith("http://127.0.0.1:")
        for name, value in variables[kind].items():
            monkeypatch.setenv(name, str(value))
        return path
    return take


def write_segments(client, count):
    for n in range(count):
        client.set(f"k{n}", n)
        flushed(client)


def verify():
    return subprocess.run([INSPECT, "s3://b/p", "verify"], capture_output=True, text=True, timeout=60)


def results(*requests):
    lines = "\n".join(requests) + "\n"
    done = subprocess.run([CLIENT, "--object-store", "s3://b/p"], input=lines, capture_output=True, text=True, timeout=120)
    return done.stdout.splitlines()


# ------------------------------------------------------------------------------------------ buckets


@pytest.mark.parametrize("habit, value", [("empty_pages", True), ("tokens", False)])
def test_all_comes_back_from_a_list_of_many_pages(aws, keys, habit, value):
    aws.page_keys = 3
    setattr(aws, habit, value)
    with Cluster(1, *STORE) as cluster:
        a = connect(cluster, 0)
        write_segments(a, 8)
        done = verify()
        assert done.returncode == 0 and "the state is 8 keys" in done.stdout, done
        assert comes_back_from_the_store(cluster, a)
        assert store_info(connect(cluster, 0))["failures"] == 0


def test_a_locked_bucket_takes_one_checkpoint_after_the_other(aws, keys):
    aws.locked = True
    with Cluster(1, *STORE, "--object-store-checkpoints", "1") as cluster:
        a = connect(cluster, 0)
        for name in "first", "second", "third":
            fill(a, name, 5)
            checkpointed(a)
        assert "AccessDenied" in store_info(a)["last_error"]
        assert comes_back_from_the_store(cluster, a)


def test_a_running_node_and_the_inspector_tell_of_a_list_without_progress(aws, keys):
    with Cluster(1, *STORE) as cluster:
        a = connect(cluster, 0)
        write_segments(a, 1)
        aws.stuck = True
        a.bgsave()
        until("the node notices", lambda: store_info(a)["state"] == "streaming but the store cannot be read")
        assert store_info(a)["behind_ms"] > 0
        assert "the list makes no progress" in store_info(a)["last_error"]
        done = verify()
        assert done.returncode == 2 and "the list makes no progress" in done.stderr, done


@pytest.mark.long
def test_an_idle_voter_of_a_group_leaves_the_bucket_alone_and_takes_its_mark_along(aws, keys):
    """No timer of a busy node is longer than 15 s."""
    def marks():
        with aws.lock:
            return [key for key in aws.objects if "verdict/" in key and key.endswith("/" + "0" * 20)]

    with Cluster(1, *STORE, "--group", "a", "--voter", "yes", "--voters", "1") as cluster:
        until("a pause", lambda: marks() and time.monotonic() - aws.requests[-1][0] > 16, seconds=180)
        assert verify().returncode == 0
        assert cluster.nodes[0].stop() == 0
        until("the mark is deleted", lambda: not marks())


@pytest.mark.long
def test_a_restore_from_a_list_without_progress_ends(aws, keys, tmp_path):
    aws.stuck = True
    refused = Refused(tmp_path, *STORE)
    assert refused.code == 1 and "nothing can be restored" in refused.text and "the list makes no progress" in refused.text, refused.text


# ------------------------------------------------------------------------------------------ roles


@pytest.mark.parametrize("kind", KINDS)
def test_a_node_stores_and_restores_with_a_role(aws, role, kind):
    role(kind)
    with Cluster(1, *STORE, "--loglevel", "debug") as cluster:
        a = connect(cluster, 0)
        write_segments(a, 1)
        assert comes_back_from_the_store(cluster, a)
        assert aws.issued >= 2 and not aws.expired
        assert "secret-" not in cluster.nodes[0].output()


@pytest.mark.parametrize("kind", ["container", "instance"])
def test_a_role_of_this_machine_is_not_asked_through_a_proxy(aws, role, monkeypatch, kind):
    role(kind)
    monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{free_port()}")
    monkeypatch.setenv("no_proxy", "localhost")
    monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"http://localhost:{aws.server_port}")
    assert results("put a 5 1")[0].startswith("DONE") and aws.issued == 1


def test_a_container_may_have_its_token_in_a_variable(aws, role, monkeypatch):
    role("container")
    monkeypatch.delenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
    monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN", aws.proof)
    assert results("put a 5 1")[0].startswith("DONE")


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
def test_a_token_may_expire_at_any_request(aws, role, kind):
    role(kind, uses=1)
    answers = results("put a 5 1", "head a", "get a", "create b 5 1", "list - - 10", "delete a")
    assert [line.split()[0] for line in answers] == ["DONE"] * 6, answers
    assert aws.expired == ["GET", "GET", "PUT", "GET", "DELETE"]


@pytest.mark.long
@pytest.mark.parametrize("kind", ["web identity", "container"])
def test_credentials_are_renewed_unasked_with_the_token_of_the_moment(aws, role, kind):
    path, aws.lifetime_s = role(kind), 3
    with Cluster(1, *STORE) as cluster:
        a = connect(cluster, 0)
        with aws.lock:
            aws.proof, before = "second+proof", aws.issued
            path.write_text(aws.proof)
        until("new credentials", lambda: aws.issued > before)
        aws.role_answers.clear()
        until("the role is asked again", lambda: aws.role_waits)
        write_segments(a, 3)
        assert not aws.expired and store_info(a)["failures"] == 0


@pytest.mark.long
def test_a_node_is_behind_while_its_role_gives_no_credentials(aws, role):
    role("container")
    with Cluster(1, *STORE, "--object-store-timeout-ms", "3000") as cluster:
        a = connect(cluster, 0)
        aws.role_is_down = True
        aws.left.clear()
        a.set("k", "v")
        until("the node tells why", lambda: "the container's role: its service answers 500" in str(store_info(a)["last_error"]))
        assert store_info(a)["behind_ms"] > 0
        aws.role_is_down = False
        assert comes_back_from_the_store(cluster, a)


@pytest.mark.long
def test_a_wrong_token_is_explained_and_not_quoted(role):
    role("web identity").write_text("secret-but-wrong")
    answer, = results("head a")
    assert "web identity: its service answers 400 InvalidIdentityToken" in answer and "secret-" not in answer, answer


def test_the_metadata_service_is_not_asked_if_it_is_turned_off(aws, tmp_path):
    refused = Refused(tmp_path, *STORE)
    assert refused.code == 1 and "no credentials" in refused.text and "AWS_EC2_METADATA_DISABLED" in refused.text, refused.text
    assert aws.issued == 0


def test_a_node_without_any_credentials_ends_and_says_where_it_looked(aws, role, tmp_path):
    role("instance")
    aws.role_is_down = True
    refused = Refused(tmp_path / "node", *STORE)
    assert refused.code == 1 and "profile default of" in refused.text and "the instance's role: its service answers 500" in refused.text
