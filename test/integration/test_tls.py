"""Real clients over TLS, certificates that change, floods, and what clients can take before they log in."""
import contextlib
import json
import os
import pathlib
import random
import shutil
import signal
import socket
import ssl
import subprocess
import urllib.request

import pymemcache
import pytest
import redis

from certificates import Authority
from servers import ROOT, SERVER, Cluster, Server, free_port, until

PORTS = "tls-port", "sentinel-tls-port", "memcached-tls-port", "http-tls-port", "memcached-port", "http-port"
VERSIONS = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("certificates"))


class Node(Cluster):
    """One node with all ports."""

    def __init__(self, ca, *options, **more):
        self.ca, self.at = ca, {name: free_port() for name in PORTS}
        super().__init__(1, *ca.server_options(), *[word for name in PORTS for word in (f"--{name}", str(self.at[name]))], *options, **more)
        self.at["port"] = self.ports[0]

    def client(self, **more):
        return redis.Redis("127.0.0.1", self.at["tls-port"], ssl=True, ssl_ca_certs=self.ca["ca.crt"], ssl_certfile=self.ca["client.crt"],
                           ssl_keyfile=self.ca["client.key"], socket_timeout=60, **more)

    def plain(self, port, source="127.0.0.1"):
        return socket.create_connection(("127.0.0.1", self.at[port]), 60, (source, 0))

    def secure(self, context, **more):
        return context.wrap_socket(self.plain("tls-port"), server_hostname="127.0.0.1", **more)

    def serves(self, context):
        with contextlib.suppress(ssl.SSLError, ConnectionError), self.secure(context) as s:
            s.sendall(b"PING\r\n")
            return s.recv(100) == b"+PONG\r\n"
        return False

    def name(self):
        with self.secure(self.ca.context()) as s:
            return s.getpeercert()["subject"][0][0][1]

    def https(self, path):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.ca.context()))
        with opener.open(f"https://127.0.0.1:{self.at['http-tls-port']}{path}", timeout=60) as answer:
            return answer.read().decode()


def hello(ca):
    """The first bytes of a handshake."""
    out = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ca.context().wrap_bio(ssl.MemoryBIO(), out, server_hostname="127.0.0.1").do_handshake()
    return out.read()


def read_to_end(s):
    data = b""
    with contextlib.suppress(ConnectionError), s:
        while more := s.recv(65536):
            data += more
    return data


def test_real_clients_share_the_data(ca):
    with Node(ca) as node:
        client, value = node.client(), random.randbytes(3_000_000)
        assert client.set("large", value) and client.get("large") == value
        pipeline = client.pipeline(transaction=False)
        for _ in range(3000):
            pipeline.incr("n")
        assert pipeline.execute() == list(range(1, 3001))
        cli = ["redis-cli", "-h", "127.0.0.1", "-p", str(node.at["tls-port"]), *ca.tool_options(), "get", "n"]
        assert subprocess.check_output(cli, timeout=60) == b"3000\n"
        role = [*cli[:4], str(node.at["sentinel-tls-port"]), *ca.tool_options(), "role"]
        assert subprocess.check_output(role, timeout=60) == b"sentinel\nmymaster\n"
        assert pymemcache.Client(("127.0.0.1", node.at["memcached-tls-port"]), tls_context=ca.context()).get("large") == value
        assert "\nanneal_tls_enabled 1\n" in node.https("/metrics")
        assert node.https("/page.js") == pathlib.Path(ROOT, "net/frontend/http/page.js").read_text()


def test_sessions_are_resumed_unless_that_is_off(ca):
    with Node(ca) as node:
        for caching in "yes", "no":
            node.client().config_set("tls-session-caching", caching)
            for version in VERSIONS:
                context, session = ca.context(version=version), None
                for again in False, True:
                    with node.secure(context, session=session) as s:
                        s.sendall(b"PING\r\n")
                        assert s.recv(100) == b"+PONG\r\n" and s.session_reused == (again and caching == "yes")
                        session = s.session
        assert node.client().info()["tls_handshakes_resumed"] == 2


def test_ciphers_and_a_folder_of_authorities_count(ca, tmp_path):
    shutil.copy(ca["ca.crt"], tmp_path)
    subprocess.run(["openssl", "rehash", tmp_path], check=True, timeout=60)
    ciphers = "ECDHE+AES128+AESGCM:ECDHE+CHACHA20"
    with Node(ca, "--tls-ca-cert-file", "", "--tls-ca-cert-dir", str(tmp_path), "--tls-ciphers", ciphers) as node:
        context = ca.context(version=ssl.TLSVersion.TLSv1_2)
        context.set_ciphers("ECDHE+CHACHA20:ECDHE+AESGCM")
        for prefers, cipher in ("no", "CHACHA20"), ("yes", "AES128"):
            node.client().config_set("tls-prefer-server-ciphers", prefers)
            with node.secure(context) as s:
                assert cipher in s.cipher()[0]
        context.set_ciphers("ECDHE+AES256+AESGCM")
        assert not node.serves(context)


def test_options_decide_who_gets_in(ca):
    ca.sign("foreign", by=None)
    with Node(ca) as node:
        admin = node.client()
        for mode, expected in ("yes", [True, False, False]), ("optional", [True, True, False]), ("no", [True, True, True]):
            admin.config_set("tls-auth-clients", mode)
            assert [node.serves(ca.context(name)) for name in ("client", None, "foreign")] == expected
        for protocols, expected in ("TLSv1.2", [True, False]), ("TLSv1.3", [False, True]), ("TLSv1.2 TLSv1.3", [True, True]):
            admin.config_set("tls-protocols", protocols)
            assert [node.serves(ca.context(version=version)) for version in VERSIONS] == expected
        admin.config_set("tls-ciphersuites", "TLS_CHACHA20_POLY1305_SHA256")
        with node.secure(ca.context()) as s:
            assert s.cipher()[0] == "TLS_CHACHA20_POLY1305_SHA256"
        assert "it has no certificate, and tls-auth-clients is yes" in node.nodes[0].output()


def test_certificates_change_and_bad_files_change_nothing(tmp_path):
    ca = Authority(tmp_path)
    ca.sign("middle", days=10, is_authority=True)
    ca.sign("new", by="middle")
    chain = (tmp_path / "new.crt").read_bytes() + (tmp_path / "middle.crt").read_bytes()
    (tmp_path / "chain.crt").write_bytes(b"\xef\xbb\xbf" + chain.replace(b"\n", b"\r\n"))
    (tmp_path / "cut.crt").write_bytes(chain[:-100])
    ca.openssl("x509", "-in", "new.crt", "-outform", "der", "-out", "new.der")
    ca.openssl("pkey", "-in", "new.key", "-aes128", "-passout", "pass:apple", "-out", "locked.key")
    with Node(ca) as node:
        old = node.client()
        first = old.client_id()
        assert old.info()["tls_certificate_left_days"] in (29, 30)
        for option, file, why in [("cert", "new.der", "DER"), ("cert", "new.key", "swapped"), ("cert", "cut.crt", "cut off"),
                                  ("cert", "none", "No such file"), ("key", "new.key", "not the key"), ("key", "new.crt", "no private key"),
                                  ("key", "locked.key", "tls-key-file-pass is not set")]:
            with pytest.raises(redis.ResponseError, match=f"{file}.*{why}"):
                old.execute_command("CONFIG", "SET", "maxmemory", "1gb", f"tls-{option}-file", ca[file])
        assert node.name() == "server" and old.config_get("maxmemory") == {"maxmemory": "0"}
        old.execute_command("CONFIG", "SET", "tls-cert-file", ca["chain.crt"], "tls-key-file", ca["locked.key"],
                            "tls-key-file-pass", "apple")
        assert node.name() == "new" and old.info()["tls_certificate_left_days"] in (9, 10)
        for source, target, line, name in [("server.crt", "chain.crt", "old certificates stay", "new"),
                                           ("server.key", "locked.key", "certificates were read", "server")]:
            shutil.copy(ca[source], ca[target])
            os.kill(node.nodes[0].pid(), signal.SIGHUP)
            until(lambda: line in node.nodes[0].output())
            assert node.name() == name
        assert old.client_id() == first


def test_port_0_beside_a_tls_port_is_no_port(ca, tmp_path):
    port = free_port()
    command = [SERVER, "--port", "0", "--tls-port", str(port), "--dir", str(tmp_path), "--gossip-port", str(free_port())]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and "tls-cert-file" in done.stderr
    server = Server(command + ca.server_options() + ["--http-tls-port", str(http := free_port())], port, tmp_path)
    try:
        assert b"tcp_port:%d\r" % port in subprocess.check_output(["redis-cli", "-p", str(port), *ca.tool_options(), "info"], timeout=60)
        with ca.context().wrap_socket(until_connected(http), server_hostname="127.0.0.1") as s:
            s.sendall(b"GET /healthz HTTP/1.0\r\n\r\n")
            assert b" 200 OK" in read_to_end(s)
    finally:
        assert server.stop() == 0


def until_connected(port):
    def listens():
        with socket.socket() as s:
            return s.connect_ex(("127.0.0.1", port)) == 0
    until(listens)
    return socket.create_connection(("127.0.0.1", port), 60)


def test_a_client_at_the_wrong_port_gets_a_hint_in_the_log(ca):
    with Node(ca) as node:
        for port, data in [("tls-port", b"PING\r\n"), ("port", hello(ca))] * 20:
            s = node.plain(port)
            s.sendall(data)
            assert read_to_end(s) == b""
        log = node.nodes[0].output()
        assert 0 < log.count("it does not speak TLS") < 20 and 0 < log.count("it speaks TLS") < 20


def test_a_stranger_holds_little_and_may_send_much_behind_its_password(ca):
    with Node(ca, "--requirepass", "apple") as node:
        admin, large = node.client(password="apple"), b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$900000\r\n" + b"x" * 900000 + b"\r\n"
        for s in node.plain("port"), node.secure(ca.context()):
            s.sendall(b"AUTH apple\r\n" + large + b"QUIT\r\n")
            assert read_to_end(s) == b"+OK\r\n" * 3
        s = node.plain("port")
        s.sendall(b"x" * 4096)
        assert b"unauthenticated request is too long" in read_to_end(s)
        strangers = [node.plain("port") for _ in range(20)]
        for s in strangers:
            s.sendall(b"x" * 4000)
        until(lambda: sum(int(c["qbuf"]) == 4000 for c in admin.client_list()) == 20)
        assert admin.info()["mem_clients_normal"] < 20 * 6000


@pytest.mark.hunt
def test_floods_on_every_port_keep_nobody_out(ca):
    with Node(ca) as node, contextlib.ExitStack() as held:
        old, first = node.client(), hello(ca)
        session = old.client_id()
        for port in node.at:
            with contextlib.ExitStack() as flood:
                for i in range(700 if "tls" in port else 150):
                    s = flood.enter_context(node.plain(port, "127.0.0.2"))
                    with contextlib.suppress(ConnectionError):
                        s.sendall([b"", first[:20], first, first[:5] + random.randbytes(300), random.randbytes(3000)][i % 5])
                assert old.client_id() == session and node.serves(ca.context()) and node.https("/healthz")
        silent = held.enter_context(node.plain("tls-port"))
        assert silent.recv(1) == b""


@pytest.mark.long
def test_floods_of_logins_keep_nobody_out(ca):
    """The node stops while answers still wait for their delays."""
    web = b"GET /metrics HTTP/1.0\r\nAuthorization: Basic ZGVmYXVsdDp4\r\n\r\n"
    guesses = {"http": web, "memcached": b"set k 0 0 9\r\ndefault x\r\n" * 50, "": b"AUTH x\r\n" * 50}
    with contextlib.ExitStack() as held, Node(ca, "--requirepass", "apple") as node:
        old, context = node.client(password="apple"), ca.context()
        session = old.client_id()
        for port in node.at:
            for _ in range(120):
                s = node.plain(port, "127.0.0.2")
                s = held.enter_context(context.wrap_socket(s, server_hostname="127.0.0.1") if "tls" in port else s)
                s.sendall(next(guess for name, guess in guesses.items() if port.startswith(name)))
            assert old.client_id() == session and node.https("/healthz") and node.client(password="apple").ping()
        assert old.info()["acl_logins_delayed"] > 0


@pytest.mark.long
def test_more_handshakes_than_fit_displace_only_those_of_their_address(ca):
    with Node(ca) as node, contextlib.ExitStack() as held:
        flood = [held.enter_context(node.plain("tls-port", "127.0.0.2")) for _ in range(600)]
        assert node.serves(ca.context()) and flood[0].recv(1) == b""


@pytest.mark.long
def test_prometheus_scrapes_over_tls(ca, tmp_path):
    program = shutil.which("prometheus") or tmp_path / "usr/bin/prometheus"
    if not os.path.exists(program):  # only unpacked, since installing it would enable a service
        subprocess.run("apt-get -qq download prometheus && dpkg-deb -x ./*.deb .", shell=True, cwd=tmp_path, timeout=600, check=True)
    with Node(ca, "--requirepass", "apple") as node:
        job = {"job_name": "anneal", "scheme": "https", "scrape_interval": "1s", "basic_auth": {"username": "default", "password": "apple"},
               "tls_config": {"ca_file": ca["ca.crt"], "cert_file": ca["client.crt"], "key_file": ca["client.key"]},
               "static_configs": [{"targets": [f"127.0.0.1:{node.at['http-tls-port']}"]}]}
        rules = [os.path.join(ROOT, "net/frontend/http/alerts.yml")]
        (tmp_path / "p.yml").write_text(json.dumps({"global": {"evaluation_interval": "1s"}, "rule_files": rules, "scrape_configs": [job]}))
        ca.sign("short", days=3)
        node.client(password="apple").execute_command("CONFIG", "SET", "tls-cert-file", ca["short.crt"], "tls-key-file", ca["short.key"])
        port, opener = free_port(), urllib.request.build_opener(urllib.request.ProxyHandler({}))
        server = Server([str(program), f"--config.file={tmp_path}/p.yml", f"--storage.tsdb.path={tmp_path}/data",
                         f"--web.listen-address=127.0.0.1:{port}"], port, tmp_path)

        def alerts():
            with contextlib.suppress(OSError), opener.open(f"http://127.0.0.1:{port}/api/v1/alerts", timeout=60) as answer:
                return b"AnnealCertificateExpires" in answer.read()
        try:
            until(alerts)
        finally:
            server.stop()
