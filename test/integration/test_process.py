"""The server as a process: its command line, its directory, its sockets, and what INFO says of them."""
import ctypes
import os
import random
import socket
import struct
import subprocess

import pytest
import redis

from servers import SERVER, Cluster, connected, until


@pytest.fixture(scope="module")
def cluster():
    with Cluster(2, "--tcp-keepalive", "90", memcached=True) as nodes:
        nodes.clients = [redis.Redis("127.0.0.1", port, socket_timeout=60) for port in nodes.ports]
        connected(nodes.clients)
        yield nodes


def refusal(*options):
    done = subprocess.run([SERVER, "--port", "0", *map(str, options)], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1
    return done.stderr


def test_the_version_is_printed():
    assert subprocess.check_output([SERVER, "--version"], timeout=60).startswith(b"anneal-server ")


def test_a_directory_in_use_is_named(cluster):
    assert f"another process uses the directory {cluster.nodes[0].dir}" in refusal("--dir", cluster.nodes[0].dir)


def test_a_time_to_restore_to_must_be_one(tmp_path):
    said = refusal("--dir", tmp_path, "--object-store", f"file://{tmp_path}/new", "--restore-from", f"file://{tmp_path}/old", "--restore-to", "yesterday")
    assert "restore-to yesterday: this must be a time" in said


def test_a_missing_directory_is_made(tmp_path):
    with Cluster(1, "--dir", str(tmp_path / "new")):
        assert (tmp_path / "new" / "node-id").exists()


def test_info_counts_what_goes_in_and_out(cluster):
    a = cluster.clients[0]
    before = a.info()
    a.set("k", random.randbytes(100000))
    a.get("k")
    a.wait(1, 0)
    after = a.info()
    for name in "total_net_input_bytes", "total_net_output_bytes", "gossip_bytes_sent":
        assert 100000 < after[name] - before[name] < 400000, name
    assert after["redis_mode"] == "standalone" and [name for name, value in after.items() if value == ""] == []


def test_a_frame_without_the_key_makes_no_member_as_a_broadcast(cluster):
    info = lambda name: cluster.clients[0].info("gossip")["gossip_" + name]
    until(lambda: info("strangers") == 0)
    ended = info("strangers_ended")
    with socket.create_connection(("127.0.0.1", cluster.gossip[0])) as s:
        s.sendall(b"\0SP\0\0\x20\0\0" + struct.pack(">Q", 5) + b"hello")
        until(lambda: info("frames_malformed") == 1)
    until(lambda: info("strangers_ended") > ended)


def test_a_client_whose_machine_is_gone_is_probed_as_by_redis(cluster):
    process = os.pidfd_open(cluster.nodes[0].pid())
    copy = ctypes.CDLL(None).syscall(438, process, int(cluster.clients[0].client_info()["fd"]), 0)  # pidfd_getfd
    os.close(process)
    if copy < 0:
        pytest.skip("this machine allows no look at the sockets of other processes")
    with socket.socket(fileno=copy) as s:
        assert s.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert [s.getsockopt(socket.IPPROTO_TCP, name) for name in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT)] == [90, 30, 3]


def test_debug_object_of_a_missing_key(cluster):
    with pytest.raises(redis.ResponseError, match="no such key"):
        cluster.clients[0].debug_object("none")


def test_a_key_of_memcached_may_be_called_noreply(cluster):
    with socket.create_connection(("127.0.0.1", cluster.memcached[0]), 60) as s:
        s.sendall(b"delete noreply\r\nversion\r\n")
        assert s.makefile("rb").readline() == b"NOT_FOUND\r\n"


def test_transparent_huge_pages_are_disabled_by_default(cluster):
    def is_enabled(pid):
        with open(f"/proc/{pid}/status") as status:
            return "THP_enabled:\t1" in status.read()

    with Cluster(1, "--disable-thp", "no") as allowed:
        assert not is_enabled(cluster.nodes[0].pid()) and is_enabled(allowed.nodes[0].pid()) == is_enabled("self")
