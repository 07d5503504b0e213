"""The start of a leaf, and its connection to a member."""
import contextlib
import os
import signal
import socket
import subprocess
import threading
import time
import urllib.error
import urllib.request

import pytest
import redis

from certificates import Authority
from leaves import Leaf, Wire, connect, members, wired
from servers import CLOCK, NO_DISK, PATIENCE, SERVER, connected, free_port, hosts_are_private, until, with_hosts

pytestmark = pytest.mark.long
EDGE = "ACL SETUSER edge reset on >secret ~page:* +get +set +anneal|leaf"
PIECE = b"\x62\x80\x20" + bytes(4096)  # of a bulk frame that goes on
LOGIN = {"user": "edge", "password": "secret"}


@pytest.fixture(scope="module")
def shared():
    with members(1, "--login-delay-max-ms", "0", "--databases", "20", redis=True) as cluster:
        yield cluster


@pytest.fixture
def hub(shared):
    shared.clients[0].execute_command(EDGE)
    until(lambda: not shared.clients[0].info("leaves")["leaves_connected"])
    return shared


def fails_with(leaf, words):
    until(lambda: words in str(leaf.info()["upstream_last_error"]))


def listed(member):
    return [dict(zip(map(bytes.decode, row[::2]), row[1::2])) for row in member.execute_command("ANNEAL LEAVES")]


def refusal(*options):
    command = [SERVER, "--port", str(free_port()), "--upstream", f"127.0.0.1:{free_port()}", *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=20 * PATIENCE)
    assert done.returncode == 1
    return done.stderr


@pytest.mark.parametrize("options, words", [
    *((f"--{option}", option.split()[0] + " does not go with upstream") for option in (
        "join 127.0.0.1:1", "group a", "voter yes", "appendonly yes", "object-store file:///nowhere", "ssd-dir /nowhere", "save 1 1")),
    *((f"--upstream {address}", "host:port") for address in ("localhost", "localhost:70000", ",", "redis://a:hidden@localhost:1")),
    ("--upstream-password-file /nowhere", "upstream-password-file"),
    ("--upstream-tls yes --tls-ca-cert-file /nowhere", "No such file"),
    ("--leaf-name " + "n" * 101, "at most 100")])
def test_wrong_options_end_the_start(options, words):
    error = refusal(*options.split())
    assert words in error and "hidden" not in error


def test_a_login_without_an_upstream_starts_no_member(tmp_path):
    assert "upstream is empty" in refusal("--upstream", "", "--upstream-user", "edge", "--dir", tmp_path)


def test_leaves_share_a_directory_but_not_with_a_member(hub, tmp_path):
    assert "has the data of a member" in refusal("--dir", hub.nodes[0].dir)
    with Leaf(hub.ports, "--dir", tmp_path, "--appendonly", "no") as leaf, Leaf(hub.ports, "--dir", tmp_path):
        with pytest.raises(redis.ResponseError, match="a leaf stores nothing"):
            leaf.client.config_set("appendonly", "yes")
        os.kill(leaf.pid(), signal.SIGHUP)
        until(lambda: "SIGHUP: the log file was reopened" in leaf.output())
    assert not os.listdir(tmp_path)


def test_each_wrong_upstream_is_explained_and_passed_over(hub):
    with Leaf(hub.ports) as other, members(1, "--voter", "only", "--voters", "1", "--decided-keys", "d:") as voter:
        wrong = {free_port(): "cannot connect", hub.redis.port: "it does not know the command ANNEAL",
                 hub.gossip[0]: "gossip port", other.port: "is a leaf itself", voter.ports[0]: "is only a voter"}
        with Leaf([*wrong, *hub.ports]) as leaf:
            lines = [line for line in leaf.output().splitlines() if "upstream 127" in line]
            assert len(lines) >= len(wrong)
            for line, (port, words) in zip(lines, wrong.items()):
                assert f":{port}: " in line and words in line


def test_the_password_file_is_read_for_each_login(hub, tmp_path):
    file = tmp_path / "password"
    file.write_text("wrong")
    with Leaf(hub.ports, "--upstream-password-file", file, user="edge", online=False) as leaf:
        fails_with(leaf, "wrong password")
        hub.clients[0].execute_command("ACL", "SETUSER", "edge", "-anneal|leaf", ">two words")
        file.write_bytes(b"\xef\xbb\xbftwo words\r\n\r\n")
        fails_with(leaf, "add +anneal|leaf")
        hub.clients[0].execute_command("ACL SETUSER edge +anneal|leaf")
        leaf.await_state("online")


def test_a_leaf_is_ready_from_its_first_login_on(hub):
    def status():
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/readyz", timeout=60).status
        except urllib.error.HTTPError as error:
            return error.code

    port = free_port()
    with Wire(hub.ports[0]) as wire:
        wire.cut()
        with Leaf([wire.port], "--http-port", port, online=False) as leaf:
            for change, state, code in (wire.cut, "offline", 503), (wire.heal, "online", 200), (wire.cut, "offline", 200):
                change()
                leaf.await_state(state)
                assert status() == code


@pytest.mark.parametrize("direction", ["up", "down"])
def test_a_silent_member_is_given_up(hub, direction):
    with Wire(hub.ports[0]) as wire, Leaf([wire.port, *hub.ports]) as leaf:
        wire.stall(direction)
        leaf.client.config_set("upstream-timeout-ms", 200)
        until(lambda: "it has stopped answering" in leaf.output() and f":{hub.ports[0]}: online" in leaf.output())


def test_tls_checks_both_certificates_and_the_name(tmp_path):
    ca, port = Authority(tmp_path), free_port()
    tls, trust = ["--upstream-tls", "yes"], ["--tls-ca-cert-file", ca["ca.crt"]]
    own = ["--tls-cert-file", ca["client.crt"], "--tls-key-file", ca["client.key"]]
    with members(1, "--tls-port", str(port), *ca.server_options()) as cluster:
        for address, options, words in ((port, [], "upstream-tls"), (cluster.ports[0], tls + trust, "TLS"),
                                        (port, tls + own, "certificate"), (port, tls + trust, "certificate required"),
                                        (f"localhost:{port}", tls + trust + own, "hostname mismatch")):
            with Leaf([address], *options, online=False) as leaf:
                fails_with(leaf, words)
        with Leaf([port], *tls, *trust, *own) as leaf:
            value = bytes(range(251)) * 50000
            assert leaf.client.set("k", value) and leaf.client.get("k") == cluster.clients[0].get("k") == value


def test_a_name_is_looked_up_for_each_dial(hub, tmp_path):
    if not hosts_are_private():
        pytest.skip("this machine allows no private /etc/hosts")
    (tmp_path / "hosts").write_text("")
    with Leaf([f"hub.test:{hub.ports[0]}"], prefix=with_hosts(tmp_path), online=False) as leaf:
        fails_with(leaf, "cannot look up the name")
        (tmp_path / "hosts").write_text("".join(f"127.0.0.{i} hub.test\n" for i in range(20, 0, -1)))
        leaf.await_state("online")
        assert "cannot connect" not in leaf.info()["upstream_last_error"]


@pytest.mark.parametrize("hours", [-5, 5])
def test_a_leaf_takes_the_time_and_the_databases_of_its_cluster(hub, hours):
    hub.set_clock("leaf", hours * 3600)
    sanitizer = "ASAN_OPTIONS=" + os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    with Leaf(hub.ports, prefix=["env", sanitizer, f"LD_PRELOAD={CLOCK}", "WRONG_CLOCK=" + hub.clock_of("leaf")]) as leaf:
        assert abs(leaf.client.info("server")["server_time_usec"] / 1e6 - time.time()) < 600
        connect(hub.ports[0], db=19).set("k", "v", ex=3600)
        assert 3000 < connect(leaf.port, db=19).ttl("k") < 4000


@pytest.mark.parametrize("change", ["DELUSER edge", "SETUSER edge off", "SETUSER edge resetkeys"])
def test_a_leaf_loses_its_copies_with_its_rights(hub, change):
    member = hub.clients[0]
    with Leaf(hub.ports, "--leaf-stale-ms", "3600000", **LOGIN) as leaf:
        member.execute_command("ACL SETUSER edge >another")
        assert leaf.client.set("page:1", "v") and leaf.client.get("page:1") == b"v" and not leaf.info()["upstream_failures"]
        member.execute_command("ACL " + change)
        until(lambda: "the leaf's user" in leaf.output())
        assert leaf.info()["upstream_revocations"] == 1
        with pytest.raises(redis.ResponseError):
            leaf.client.get("page:1")


def test_acl_load_on_another_member_ends_the_connection(tmp_path):
    (tmp_path / "users").write_text("")
    with members(2, "--acl-replicate", "yes", own={0: ["--aclfile", str(tmp_path / "users")]}) as cluster:
        cluster.clients[0].execute_command(EDGE)
        until(lambda: "edge" in cluster.clients[1].acl_users())
        with Leaf(cluster.ports[1:], **LOGIN) as leaf:
            cluster.clients[0].acl_load()
            until(lambda: leaf.info()["upstream_revocations"] == 1 and not listed(cluster.clients[1]))


def test_a_member_that_loads_its_users_revokes_nothing():
    with members(1, *NO_DISK, "--acl-replicate", "yes") as cluster, socket.create_server(("127.0.0.1", 0)) as mute_peer:
        cluster.clients[0].execute_command(EDGE)
        with Leaf(cluster.ports, **LOGIN) as leaf, Leaf(cluster.ports) as open_leaf:
            cluster.nodes[0].kill()
            cluster.start(0, "--join", "%s:%d" % mute_peer.getsockname(), "--join-patience-ms", "600000", "--new-cluster-ms", "600000",
                          loaded=False)
            fails_with(leaf, "loading its users")
            fails_with(open_leaf, "loading its data")
            assert not leaf.info()["upstream_revocations"]


def test_one_member_without_the_user_costs_no_copies(hub):
    hub.clients[0].set("page:3", "v")
    with members(1) as wrong, Wire(hub.ports[0]) as wire, Leaf([wire.port, *wrong.ports], "--leaf-stale-ms", "3600000", **LOGIN) as leaf:
        assert leaf.client.get("page:3") == b"v"
        wire.cut()
        leaf.await_state("offline")
        until(lambda: "wrong password" in leaf.output())
        assert leaf.client.get("page:3") == b"v" and not wrong.clients[0].info("leaves")["leaves_connections"]


def test_a_leaf_is_one_client_of_its_member(hub):
    member = hub.clients[0]
    member.execute_command("ACL SETUSER edge max-connections=1")
    with Leaf(hub.ports, "--leaf-name", "lisbon", **LOGIN) as leaf:
        with Leaf(hub.ports, online=False, **LOGIN) as second:
            fails_with(second, "connections")
        assert leaf.client.set("page:2", "v")
        until(lambda: leaf.client.get("page:2") and all(listed(member)[0][name] for name in ("hits", "misses", "copies", "round_trip_us")))
        row, = listed(member)
        assert (row["name"], row["user"]) == (b"lisbon", b"edge") and row["sent_bytes"] and row["received_bytes"]
        assert [one["name"] for one in member.client_list() if one["user"] == "edge"] == ["lisbon"]
        assert member.client_kill_filter(_id=row["id"]) == 1
        until(lambda: leaf.info()["upstream_connections"] == 2)


def test_no_command_fails_when_a_member_stops():
    def write():
        while not done.is_set():
            replies.extend(leaf.client.pipeline(transaction=False).incr("n").execute(False))

    replies, done = [], threading.Event()
    with members(2) as cluster, Wire(cluster.ports[0], delay_s=0.01) as wire, Leaf([wire.port, cluster.ports[1]]) as leaf:
        connected(cluster.clients)
        writers = [threading.Thread(target=write, daemon=True) for _ in range(4)]
        for writer in writers:
            writer.start()
        until(lambda: len(replies) > 10)
        assert cluster.nodes[0].stop() == 0
        done.set()
        for writer in writers:
            writer.join()
        assert [reply for reply in replies if not isinstance(reply, int)] == []
        assert int(leaf.client.get("n")) == len(replies) and "the member stops" in leaf.output()


def test_a_member_that_has_left_vouches_for_nothing():
    with members(2) as cluster, Leaf(cluster.ports) as leaf:
        connected(cluster.clients)
        cluster.clients[0].execute_command("ANNEAL LEAVE")
        until(lambda: "has left its cluster" in leaf.output() and listed(cluster.clients[1]))


@contextlib.contextmanager
def raw_leaf(port):
    """Yields a socket whose greeting has been read."""
    with socket.create_connection(("127.0.0.1", port), 20 * PATIENCE) as s:
        s.sendall(b"AUTH edge secret\r\nANNEAL LEAF 1 raw edge\r\n")
        with s.makefile("rb") as replies:
            assert replies.read(11) == b"+OK\r\n+OK\r\n\0"
            greeting = replies.read(replies.read(1)[0])
        assert greeting.endswith(b"edge ~page:* resetchannels -@all +get +set +anneal|leaf\x01\x00") and len(greeting) < 80
        yield s


@pytest.mark.parametrize("frame", [b"PING\r\n", b"\0\xff\xff\xff", b"\0\1\x7f", b"\0\3\0\1\0", b"\1\1\xff", b"\2\1\xff"])
def test_a_bad_frame_gets_an_error(hub, frame):
    with raw_leaf(hub.ports[0]) as s, s.makefile("rb") as frames:
        s.sendall(frame)
        assert b"cannot read" in frames.read()


@pytest.mark.parametrize("option", ["client-query-buffer-limit", "maxmemory-clients"])
def test_an_endless_frame_ends_the_connection(option):
    with members(1, "--" + option, "4mb") as cluster:
        cluster.clients[0].execute_command(EDGE)
        with raw_leaf(cluster.ports[0]) as s, contextlib.suppress(ConnectionError):
            s.sendall(PIECE * 4000)
            s.makefile("rb").read()
        until(lambda: option in cluster.nodes[0].output() or cluster.clients[0].info()["evicted_clients"])


def test_all_leaves_together_stay_within_maxmemory_clients():
    with members(1, "--maxmemory-clients", "4mb") as cluster, contextlib.ExitStack() as stack:
        cluster.clients[0].execute_command(EDGE)
        for _ in range(10):
            with contextlib.suppress(ConnectionError):
                stack.enter_context(raw_leaf(cluster.ports[0])).sendall(PIECE * 256)
        until(lambda: cluster.clients[0].info()["evicted_clients"] >= 6)


def test_values_wait_in_the_keys_while_a_leaf_reads_nothing():
    keys, value = [f"k{i}" for i in range(300)], os.urandom(100000)
    with wired("--leaf-stale-ms", "600000") as (member, leaf, wire):
        member.mset(dict.fromkeys(keys, value))
        wire.stall("down")
        asking = leaf.client.connection_pool.get_connection("MGET")
        asking.send_command("MGET", *keys)
        until(lambda: listed(member)[0]["buffer_bytes"] > 200000)
        received = listed(member)[0]["received_bytes"]
        until(lambda: listed(member)[0]["received_bytes"] > received)
        row, = listed(member)
        assert row["sent_bytes"] < 300000 and row["buffer_bytes"] < 8 << 20
        wire.heal()
        assert asking.read_response() == [value] * len(keys)


def test_requests_wait_in_the_leaf_while_its_member_is_busy():
    with members(1, "--busy-reply-threshold", "600000") as cluster, Leaf(cluster.ports) as leaf:
        slow, *writers = (leaf.client.connection_pool.get_connection("SET") for _ in range(31))
        slow.send_packed_command([b"MULTI\r\nEVAL \"redis.log(redis.LOG_WARNING, 'spins') while true do end\" 0\r\nEXEC\r\n"])
        until(lambda: "spins" in cluster.nodes[0].output())
        for writer in writers:
            writer.send_command("SET", "k", os.urandom(1000000))
        until(lambda: leaf.info()["upstream_sent_bytes"] > 2000000)
        leaf.client.config_set("leaf-stale-ms", 40)
        received = leaf.info()["upstream_received_bytes"]
        until(lambda: leaf.info()["upstream_received_bytes"] > received + 500)  # heartbeats go on
        assert leaf.info()["upstream_sent_bytes"] < 11 << 20
        cluster.clients[0].config_set("busy-reply-threshold", 1)
        for writer in writers:
            with pytest.raises(redis.ResponseError, match="BUSY"):
                writer.read_response()
        assert cluster.clients[0].script_kill()
        assert "killed" in str([slow.read_response() for _ in range(3)][2])  # SCRIPT KILL replies before the script has ended
        assert leaf.client.set("k", bytes(1000000))
