"""What anneal assumes about nng, Lua and the C library."""
import contextlib
import os
import shlex
import shutil
import socket
import subprocess
import threading

import pytest
import redis

from servers import LIFETIME_S, ROOT, SERVER, Cluster, free_port, until

pytestmark = pytest.mark.long
SUBSCRIBER = os.path.join(os.path.dirname(SERVER), "test/integration/subscriber")
PROTOCOL_PUB = b"\x00\x20"


def client(port):
    return redis.Redis("127.0.0.1", port=port, socket_timeout=60)


def copy(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def pass_on(connection, pub_port, other_port):
    """The greeting of an nng socket names its protocol."""
    with contextlib.suppress(OSError), connection:
        greeting = connection.recv(8, socket.MSG_WAITALL)
        with socket.create_connection(("127.0.0.1", pub_port if greeting[4:6] == PROTOCOL_PUB else other_port)) as target:
            target.sendall(greeting)
            threading.Thread(target=copy, args=(target, connection), daemon=True).start()
            copy(connection, target)


@contextlib.contextmanager
def splitter(pub_port, other_port):
    """A port that passes the connections of PUB sockets to one port, and all others to another."""
    def accept():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=pass_on, args=(listener.accept()[0], pub_port, other_port), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)


def test_a_stock_sub_socket_receives_the_deltas(tmp_path):
    """Frames are encrypted, so the subscriber passes them to a node, whose peer reaches it through a splitter."""
    port, lengths, value = free_port(), tmp_path / "lengths", os.urandom(30000)
    with Cluster(2) as cluster, splitter(port, cluster.gossip[1]) as front, lengths.open("w") as out:
        cluster.nodes[1].stop()
        urls = [f"tcp://127.0.0.1:{p}" for p in (port, cluster.gossip[1])]
        with subprocess.Popen(["timeout", LIFETIME_S, SUBSCRIBER, *urls], stdout=out) as subscriber:
            try:
                until(lambda: subprocess.check_output(["ss", "-Htln", f"sport = {port}"]))
                cluster.start(1, "--gossip-advertise", f"127.0.0.1:{front}")
                a, b = map(client, cluster.ports)
                until(lambda: a.set("k", value) and any(int(n) > len(value) for n in lengths.read_text().split()))
                until(lambda: a.set("k", value) and b.info("gossip")["gossip_deltas_received"] and b.get("k") == value)
            finally:
                subscriber.terminate()


@pytest.mark.parametrize("minor, library, error", [(10, "libnng.so", "missing library: the static libnng.a of nng 1.10.1"),
                                                   (11, "libnng.a", "anneal needs nng 1.10.1")])
def test_the_build_refuses_a_shared_nng_and_another_version(tmp_path, minor, library, error):
    shutil.copytree(next(path for path in (f"{ROOT}/build/nng/usr/include/nng", "/usr/include/nng") if os.path.isdir(path)),
                    tmp_path / "include/nng")
    header = tmp_path / "include/nng/nng.h"
    header.write_text(header.read_text().replace("#define NNG_MINOR_VERSION 10", f"#define NNG_MINOR_VERSION {minor}"))
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib" / library).touch()
    command = ["make", f"NNG={tmp_path}", f"BUILD={tmp_path}", f"OBJ={tmp_path}", f"{tmp_path}/net/peers/peer_nng.o"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)
    assert done.returncode and error in done.stderr


def below_callbacks(code):
    """Lua allows 200 nested calls from C, and string.gsub has the largest frame."""
    return f"local result local function f(n) if n == 0 then result = {code} else ('a'):gsub('a', function() f(n - 1) end) end end f(190) "


@pytest.mark.parametrize("limit", ["128", "hard"])
def test_the_deepest_recursion_fits_with_any_stack_limit(tmp_path, limit):
    """The hard limit is usually `unlimited`, with which glibc gives threads 2 MB. The main thread loads the library of a dump.rdb."""
    limited = tmp_path / "limited"
    limited.write_text(f'#!/bin/bash\nulimit -s {limit} && exec {shlex.quote(SERVER)} "$@"\n')
    limited.chmod(0o755)
    with Cluster(1, redis=True) as cluster:
        source = client(cluster.redis.port)
        source.function_load("#!lua name=deep\n" + below_callbacks("7") + "redis.register_function('deep', function() return result end)")
        source.save()
        cluster.nodes[0].stop()
        shutil.rmtree(cluster.nodes[0].dir)
        shutil.copytree(cluster.redis.dir, cluster.nodes[0].dir)
        cluster.start(0, binary=str(limited))
        c = client(cluster.ports[0])
        assert c.fcall("deep", 0) == 7
        for call, error in [("cjson.encode, t", b"excessive nesting"), ("cjson.decode, ('['):rep(9000)", b"too many nested"),
                            (r"cmsgpack.unpack, ('\145'):rep(9000)", b"too many return values")]:
            script = "cjson.encode_max_depth(1e6) cjson.decode_max_depth(1e6) local t = {} t[1] = t "
            script += below_callbacks(f"select(2, pcall({call}))") + "return result"
            assert error in c.eval(script, 0)  # in a thread of its own
            assert error in c.pipeline().eval(script, 0).execute()[0]  # in a client thread
