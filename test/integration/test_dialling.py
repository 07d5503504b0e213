"""How members, leaves and imports dial: slow and failing name servers (names.c), addresses that drop packets, and TLS."""
import contextlib
import os
import shutil
import socket
import ssl
import subprocess

import pytest
import redis

from certificates import Authority
from leaves import Leaf, connect
from servers import CLOCK, NO_DISK, PATIENCE, SERVER, Server, free_port, until


class Site(contextlib.ExitStack):
    """Processes that share a name server."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        (folder / "key").touch(0o600)
        (folder / "key").write_text(os.urandom(32).hex())
        self.prefix = ["env", "ASAN_OPTIONS=" + os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0",
                       f"LD_PRELOAD={os.path.dirname(CLOCK)}/names.so", f"NAMES={folder}"]

    def answers(self, name, text):
        (self.folder / "next").write_text(text)
        (self.folder / "next").rename(self.folder / name)

    def node(self, *options, folder=None):
        port = free_port()
        folder = folder or self.folder / str(port)
        folder.mkdir(exist_ok=True)
        words = [SERVER, "--port", port, "--dir", folder, "--shards", 2, "--threads", 1, "--new-cluster-ms", 0, *options]
        words += ["--cluster-key-file", self.folder / "key"]
        words += [] if "--gossip-port" in options else ["--gossip-port", free_port()]
        node = Server(self.prefix + [str(word) for word in words], port, folder)
        self.callback(node.stop)
        node.client = connect(port)
        return node

    def named(self, name, port, *options):
        return self.node("--gossip-port", port, "--gossip-advertise", f"{name}:{port}", *options)

    def leaf(self, upstream, *options, **more):
        return self.enter_context(Leaf([upstream], *options, prefix=self.prefix, **more))

    def backup(self, url, *options):
        """A backup dials as an import does."""
        command = [*self.prefix, SERVER, "--backup", self.folder / "backup", url, *options]
        return subprocess.run(command, capture_output=True, text=True, timeout=30 * PATIENCE)

    def drops_packets(self, host, port):
        """A listener whose backlog is full answers no SYN."""
        self.enter_context(socket.create_server((host, port), backlog=0))
        self.enter_context(socket.create_connection((host, port)))


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path) as site:
        yield site


def serves(node):
    until(lambda: not node.client.info()["loading"])
    return node.client


def test_all_addresses_are_tried_also_behind_one_that_drops_packets(site):
    port = free_port()
    site.answers("a.test", "127.0.0.2 ::1 127.0.0.3 127.0.0.1")
    first = site.named("a.test", port, "--bind", "127.0.0.1", "--gossip-broadcast-port", free_port())
    site.drops_packets("127.0.0.2", port)
    site.drops_packets("127.0.0.2", first.port)
    serves(first).set("key", "value")
    assert serves(site.node("--join", f"127.0.0.1:{port}")).get("key") == b"value"
    assert site.leaf(f"a.test:{first.port}").client.get("key") == b"value"
    assert site.backup(f"redis://a.test:{first.port}").returncode == 0


@pytest.mark.long
@pytest.mark.parametrize("trouble", ["fail", "hang"])
def test_the_last_address_serves_while_dns_is_down(site, trouble):
    ports = free_port(), free_port()
    site.answers("b.test", "127.0.0.1")
    first = site.node("--gossip-port", ports[0])
    serves(first).set("key", "value")
    second = site.named("b.test", ports[1], "--join", f"127.0.0.1:{ports[0]}")
    serves(second)
    leaf = site.leaf(f"b.test:{first.port}")
    site.answers("b.test", trouble)
    second.stop()
    since = first.client.time()[0]
    until(lambda: first.client.time()[0] > since + 1)  # an answer stays fresh for a second
    assert serves(site.named("b.test", ports[1], "--join", f"127.0.0.1:{ports[0]}")).get("key") == b"value"
    first.client.execute_command("CLIENT KILL USER default")
    until(lambda: leaf.output().count(": online") == 2)


@pytest.mark.long
def test_an_empty_node_is_not_ready_until_its_lookup_is_answered(site):
    port = free_port()
    serves(site.node("--gossip-port", port)).set("key", "value")
    stored = site.node("--appendonly", "yes")
    serves(stored).set("own", "value")
    stored.stop()
    site.answers("nodes.test", "fail")
    empty = site.node("--join", f"nodes.test:{port}")
    until(lambda: "the lookup of nodes.test has failed" in empty.output())
    assert serves(site.node("--appendonly", "yes", "--join", f"nodes.test:{free_port()}", folder=stored.dir)).get("own") == b"value"
    with pytest.raises(redis.BusyLoadingError, match="waiting for DNS to resolve nodes.test"):
        empty.client.get("key")
    site.answers("nodes.test", "127.0.0.1")
    assert serves(empty).get("key") == b"value"


def test_a_name_that_hangs_delays_no_other(site):
    port = free_port()
    serves(site.node("--gossip-port", port)).set("key", "value")
    site.answers("slow.test", "hang")
    site.answers("a.test", "127.0.0.1")
    node = site.node("--join", f"slow.test,a.test:{port}")
    assert serves(node).get("key") == b"value" and node.stop() == 0


def test_a_node_whose_lookups_fail_does_not_stop_as_the_last_one(site):
    site.answers("nodes.test", "fail")
    node = site.node("--join", "nodes.test", "--join-patience-ms", 0, "--shutdown-timeout", 0, *NO_DISK)
    until(lambda: "has failed" in node.output())
    serves(node).set("key", "value")
    assert node.stop() == 2 and "writes are lost" in node.output()


@pytest.mark.long
def test_outgoing_tls_has_its_own_certificate_and_authority_and_follows_a_renewal(site, tmp_path):
    ca, port = Authority(tmp_path), free_port()
    ca.sign("other", by=None, is_authority=True)
    ca.sign("stranger", by="other")
    hub = site.node("--tls-port", port, *ca.server_options())
    serves(hub)

    def renew(name):
        shutil.copy(ca[f"{name}.crt"], ca["own.crt"])
        ca.openssl("pkey", "-in", f"{name}.key", "-aes128", "-passout", f"pass:{name}", "-out", "own.key")
        (tmp_path / "pass").write_text(name)

    renew("stranger")
    options = ["--tls-cert-file", ca["stranger.crt"], "--tls-key-file", ca["stranger.key"], "--tls-ca-cert-file", ca["other.crt"],
               "--tls-client-cert-file", ca["own.crt"], "--tls-client-key-file", ca["own.key"],
               "--tls-client-ca-cert-file", ca["ca.crt"]]
    leaf = site.leaf(port, "--upstream-tls", "yes", *options, "--tls-client-key-file-pass-file", ca["pass"], online=False)
    until(lambda: leaf.info()["upstream_failures"])
    renew("client")
    leaf.await_state("online")
    assert site.backup(f"rediss://127.0.0.1:{port}", *options, "--tls-client-key-file-pass", "client").returncode == 0
    assert "certificate" in site.backup(f"rediss://127.0.0.1:{port}", *ca.server_options(), options[-2], ca["other.crt"]).stderr
    assert "cannot load tls-client-key-file" in site.backup(f"rediss://127.0.0.1:{port}", *options).stderr


@pytest.mark.parametrize("protocols, option, cipher", [("TLSv1.1 TLSv1.2", "--tls-ciphers", "ECDHE-ECDSA-AES128-GCM-SHA256"),
                                                       ("TLSv1.3", "--tls-ciphersuites", "TLS_AES_128_GCM_SHA256")])
def test_outgoing_tls_obeys_protocols_and_ciphers_and_drops_a_trailing_dot(site, tmp_path, protocols, option, cipher):
    ca, names = Authority(tmp_path), []
    ca.sign("hub", names="DNS:hub.test")
    site.answers("hub.test.", "127.0.0.1")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ca["hub.crt"], ca["hub.key"])
    context.sni_callback = lambda _, name, __: names.append(name)
    listener = site.enter_context(context.wrap_socket(socket.create_server(("127.0.0.1", 0)), server_side=True))
    listener.settimeout(20 * PATIENCE)
    site.leaf(f"hub.test.:{listener.getsockname()[1]}", "--upstream-tls", "yes", "--tls-ca-cert-file", ca["ca.crt"],
              "--tls-protocols", protocols, option, cipher, online=False)
    with listener.accept()[0] as connection:
        assert (names, connection.version(), connection.cipher()[0]) == (["hub.test"], protocols.split()[-1], cipher)
