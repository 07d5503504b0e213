"""The memcached protocol: beside a real memcached, with real clients, and on several nodes."""
import os
import random
import re
import socket
import subprocess

import pymemcache
import pytest
import redis

import groups
from leaves import Leaf
from servers import Cluster, Server, agree, all_keys_local, connected, free_port, until


class Connection:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def until(self, end):
        got = bytearray()
        while not got.endswith(end) and (part := self.socket.recv(1 << 20)):
            got += part
        return got.decode("latin-1")

    def ask(self, request):
        """All replies to these lines."""
        self.socket.sendall(request.encode() + b"\r\nmn\r\n")
        return self.until(b"MN\r\n").removesuffix("MN\r\n").removesuffix("\r\n")

    def line(self, request):
        self.socket.sendall(request.encode() + b"\r\n")
        return self.until(b"\r\n").strip()

    def version_of(self, key):
        found = re.search(r"VALUE \S+ \d+ \d+ (\d+)", self.ask(f"gets {key}"))
        return int(found[1]) if found else 1


@pytest.fixture
def lone():
    with Cluster(1, memcached=True) as cluster:
        yield cluster


@pytest.fixture
def pair():
    with Cluster(2, "--evicted-reads-ms", "30000", memcached=True) as cluster:
        cluster.clients = [redis.Redis(port=port) for port in cluster.ports]
        connected(cluster.clients)
        yield cluster


@pytest.fixture
def real(tmp_path):
    port = free_port()
    server = Server(["memcached", "-l", "127.0.0.1", "-p", str(port), "-t", "1"] + ["-u", "root"] * (os.getuid() == 0), port, tmp_path)
    yield Connection(port)
    server.stop()


# ------------------------------------------------------------ beside memcached

def random_request(r):
    """(key, request). CAS stands for the version that the key has, which each server numbers in its own way."""
    one = lambda *choices: r.choice(choices)
    rarely = lambda usual, *wrong: one(*wrong) if r.random() < 0.04 else usual
    some = lambda flags: " ".join(r.sample(flags.split(), r.randint(0, 4)) + [rarely("", "!", "v v", "Tx")])
    key, value = one("a", "b", "c", "k" * 250), one("", "x", "two words", "50000", "70000", "18446744073709000000", "-5")
    ttl, quiet, cas = one("0", "1000", "2000"), one("", "", "", " noreply"), one("CAS", "CAS", "999999999999999999")
    head = f"{rarely(key, 'k' * 251)} {rarely(one('0', '7', '4294967295'), 'x')} {rarely(ttl, 'x', '-1')} {rarely(len(value), 'x', -1, len(value) + 1)}"
    if r.random() < 0.15 and key in "ab":  # these get no leases: in memcached, a count ends one only if the number gets longer
        return key, one(f"{one('incr', 'decr')} {key} {rarely(one('1', '0', '17'), 'x', '-1')}{quiet}",
                        f"ma {key} {one('', 'N1000 J50000')} " + some(f"v t c k q Oab T2000 D7 C{cas} {one('MI', 'MD', 'M-', 'MX')}"))
    early, stale = ("", "") if key in "ab" else ("R1500", "I")
    return key, one(
        f"{one('get', 'gets')} {key} {one('', 'b', 'a  a c')}", f"{one('gat', 'gats')} {rarely(ttl, 'x', '-1')} {key}",
        f"{one('set', 'add', 'replace')} {head}{quiet}\r\n{value}\r\n", f"cas {head} {rarely(cas, 'x')}{quiet}\r\n{value}\r\n",
        f"{one('append', 'prepend')} {key} 3 0 1{quiet}\r\ny",
        f"touch {key} {rarely(ttl, 'x', '-1')}{quiet}", f"delete {key} {rarely('', '0', '5', '0 0')}{quiet}",
        f"mg {key} " + some("v c f s t k q u Oab T1000 R500"), f"mg {key} {early} " + some("v c f s t k"),
        f"ms {key} {len(value)} " + some(f"c k q Oab T{ttl} F9 C{cas} {one('MS', 'ME', 'MR', 'MX')}") + f"\r\n{value}",
        f"ms {key} 1 {one('MA', 'MP')} " + some(f"k q F9 C{cas}") + "\r\ny", f"md {key} " + some(f"k q Oab {stale} T1000 C{cas}"),
        one("", "nonsense", "get", "set a", "incr a", "touch a", "delete", "mg", "ms a", "GET a", "verbosity", "flush_all x", "stats x", "gat 1"))


def comparable(reply):
    """Without versions, and with times rounded."""
    reply = re.sub(r"(VALUE \S+ \d+ \d+) \d+", r"\1 CAS", re.sub(r" c[1-9]\d*", " cCAS", reply))
    return re.sub(r" t(\d+)", lambda t: f" t{round(int(t[1]), -3)}", reply)


@pytest.mark.long
def test_replies_are_those_of_memcached(lone, real):
    seed = int(os.environ.get("SEED", 1))
    r, ours, before = random.Random(seed), Connection(lone.memcached[0]), []
    for _ in range(int(os.environ.get("REQUESTS", 10000))):
        key, request = random_request(r)
        replies = [comparable(c.ask(request.replace("CAS", str(c.version_of(key))) if "CAS" in request else request)) for c in (ours, real)]
        before.append((key, request, replies[1]))
        assert replies[0] == replies[1], "\n".join([str(b[1:]) for b in before if b[0] == key][-6:]).replace("k" * 250, "K")


def test_leases_and_limits_are_those_of_memcached(lone, real):
    most = (1 << 20) - 60
    story = ["mg a N1000 v c t", "mg a N1000 v", "get a", "add a 0 0 1\r\nx", "ms a 1 CCAS T2000\r\nx", "mg a v t", "md a I", "mg a v", "mg a v",
             "ms a 1 C1\r\ny", "ms a 1 C1 I\r\ny", "mg a v t", "md a", "mg a N1000", "delete a", "ms a 1 CCAS\r\nx",
             "ms YSBi 1 b k\r\nx", "mg YSBi b k v", "mg Y b", "mg a O" + "o" * 32, "set a 0 0 20\r\n18446744073709551615", "incr a 2", "decr a 5",
             f"set a 0 0 {most}\r\n{'x' * most}", "append a 0 0 1\r\nx", f"add a 0 0 {most + 1}\r\n{'x' * most}x", "mg a s",
             f"set a 0 0 {most + 1}\r\n{'x' * most}x", "mg a s", "set a 0 2592001 1\r\nx", "get a", "me a", "flush_all", "mg YSBi b"]
    ours = Connection(lone.memcached[0])
    for request in story:
        replies = [comparable(c.ask(request.replace("CAS", str(c.version_of("a"))))) for c in (ours, real)]
        assert replies[0] == replies[1], request[:50]


def test_items_count_as_read_as_in_memcached(lone, real):
    r, ours = random.Random(int(os.environ.get("SEED", 1))), Connection(lone.memcached[0])
    requests = ["mg a h", "mg a v", "mg a u", "get a", "gat 0 a", "touch a 0", "md a", "md a C1000000", "ms a 1 C1000000\r\nx",
                *(f"ms a 1 M{mode}\r\nx" for mode in "SERAP")]
    assert ours.ask("mg a h") == "EN"
    for story in ("\r\n".join(r.choices(requests, k=3) + ["mg a u h"]) for _ in range(300)):
        assert ours.ask(story) == real.ask(story), story


def test_memccapable_passes(lone):
    said = subprocess.run(["memccapable", "-a", "-t", "60", "-h", "127.0.0.1", "-p", str(lone.memcached[0])], capture_output=True, text=True, timeout=300)
    assert said.returncode == 0 and "All tests passed" in said.stdout, said.stdout + said.stderr


# ------------------------------------------------------------------- one node

def test_both_protocols_have_the_same_data(lone):
    client, other = pymemcache.Client(("127.0.0.1", lone.memcached[0]), default_noreply=False), redis.Redis(port=lone.ports[0])
    assert client.set("a", "1", expire=1000) and other.incr("a") == 2 and other.ttl("a") > 500 and client.incr("a", 3) == 5
    assert other.sadd("s", "x") and client.get("s") is None and not client.add("s", "y") and client.set("s", "y")
    many = {f"key:{i}": b"%d" % i * 100 for i in range(5000)}
    assert other.mset(many) and client.get_many(many) == many
    assert client.stats()[b"curr_items"] == 5002 and client.stats()[b"cmd_set"] == 3 and client.stats()[b"get_misses"] == 0
    assert other.execute_command("REVOKE", "a", "EX", 1000) and not client.set("a", "1") and client.get("a") is None
    assert client.flush_all(delay=1000) and client.get("s") == b"y" and client.flush_all(delay=1)
    until(lambda: other.dbsize() == 0)


def test_a_value_that_is_stored_as_stale_keeps_the_tags(lone):
    c, other = Connection(lone.memcached[0]), redis.Redis(port=lone.ports[0])
    assert other.execute_command("SET", "a", "x", "TAG", "t") and c.ask("ms a 1 C1 I\r\ny") == "HD" and other.get("a") == b"y"
    assert other.execute_command("PURGE", "t") and other.get("a") is None


def test_errors_of_the_node_are_server_errors(lone):
    c, other = Connection(lone.memcached[0]), redis.Redis(port=lone.ports[0])
    assert c.ask(f"set a 0 0 5000\r\n{'x' * 5000}") == "STORED"
    other.config_set("maxmemory", "1kb")
    assert c.ask("set b 0 0 1\r\nx") == "SERVER_ERROR out of memory storing object"
    assert c.ask("set b 0 0 1 noreply\r\nx") == "" and c.ask("delete a") == "DELETED"


def test_nobody_gets_in_without_the_password():
    with Cluster(1, "--requirepass", "secret", memcached=True) as cluster:
        c = Connection(cluster.memcached[0])
        for request in "get a", "stats", "flush_all", "mg a", "add a 0 0 1\r\nx":
            assert c.line(request) == "CLIENT_ERROR unauthenticated"
        assert c.line("set x 0 0 6\r\nsecret") == "CLIENT_ERROR bad authentication token format"
        assert c.line("set x 0 0 8\r\nme wrong") == "CLIENT_ERROR authentication failure"
        assert c.line("set x 0 0 9\r\nme secret") == "STORED"
        until(lambda: "LOADING" not in c.ask("get x"))  # without the password, the start could not be awaited
        assert c.ask("get x") == "END"


@pytest.mark.parametrize("sent, said", [(b"x" * 3000, "line is too long"),
                                        (b"POST / HTTP/1.1\r\nset a 0 0 1\r\nx\r\n", "HTTP is not spoken")], ids=["long", "http"])
def test_other_protocols_are_refused(lone, sent, said):
    c = Connection(lone.memcached[0])
    c.socket.sendall(sent)
    assert said in c.until(b"the connection is closed") and redis.Redis(port=lone.ports[0]).dbsize() == 0


# -------------------------------------------------------------- several nodes

def test_flags_versions_and_counts_are_replicated(pair):
    a, b = map(Connection, pair.memcached)
    assert a.ask("set n 7 0 2\r\n10") == "STORED"
    agree(pair.clients)
    assert a.ask("gets n") == b.ask("gets n") and b.ask(f"cas n 8 0 2 {a.version_of('n')}\r\n20") == "STORED"
    agree(pair.clients)
    pair.clients[0].execute_command("DEBUG", "GOSSIP", "PAUSE")
    assert a.ask("incr n 1") == "21" and b.ask("incr n 2") == "22"
    seen = b.version_of("n")
    pair.clients[0].execute_command("DEBUG", "GOSSIP", "RESUME")
    agree(pair.clients)
    assert a.ask("get n") == "VALUE n 8 2\r\n23\r\nEND" and b.ask(f"cas n 0 0 1 {seen}\r\n0") == "EXISTS"


def test_a_chosen_cas_is_the_same_on_all_nodes(pair):
    a, b = map(Connection, pair.memcached)
    assert a.ask("ms k 1 E5\r\n1") == "HD"
    agree(pair.clients)
    pair.clients[0].execute_command("DEBUG", "GOSSIP", "PAUSE")
    with all_keys_local(*pair.clients):
        assert a.ask("ma k C5 E6 c") == "HD c6" and b.ask("ma k C5 E7 c") == "HD c7"
    pair.clients[0].execute_command("DEBUG", "GOSSIP", "RESUME")
    agree(pair.clients)
    assert a.version_of("k") == b.version_of("k") > 7, "no client has seen the sum of both increments"


def test_evicted_values_come_back_with_their_flags_and_tags(pair):
    (small, large), c, keys = pair.clients, Connection(pair.memcached[0]), [f"k{i}" for i in range(400)]
    for i, key in enumerate(keys):
        assert c.ask(f"set {key} {i} 0 5000\r\n{i:05000}") == "STORED" and small.execute_command("TAG", key, f"t{i % 2}")
    agree(pair.clients)
    small.execute_command("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru")
    until(lambda: small.info("memory")["evicted_values"] > 200)
    assert c.ask("get " + " ".join(keys)) == "".join(f"VALUE {key} {i} 5000\r\n{i:05000}\r\n" for i, key in enumerate(keys)) + "END"
    small.execute_command("PURGE", "t0")
    assert [small.exists(key) for key in keys] == [0, 1] * 200
    until(lambda: large.dbsize() == 200)


def test_a_purge_outlives_a_restart():
    with Cluster(1, "--appendonly", "yes", memcached=True) as cluster:
        client = redis.Redis(port=cluster.ports[0])
        for command in "SET a x TAG t", "SET b x TAG u", "SET c x TAG v", "PURGE t SOFT", "SAVE", "PURGE u SOFT":
            client.execute_command(*command.split())
        cluster.nodes[0].kill()
        cluster.start(0)
        assert Connection(cluster.memcached[0]).ask("mg a\r\nmg b\r\nmg c") == "HD X W\r\nHD X W\r\nHD"


def test_verbosity_sets_the_level_of_the_log(lone):
    assert Connection(lone.memcached[0]).line("verbosity 1") == "OK"
    assert redis.Redis(port=lone.ports[0], decode_responses=True).config_get("loglevel") == {"loglevel": "verbose"}


# ------------------------------------------------------------------- tools

TOOL = "/usr/share/memcached/scripts/memcached-tool"
OUTCOMES = ["total_items", "cas_badval", "cmd_set"] + [f"{command}_{outcome}" for command in ("cas", "delete", "incr", "decr", "touch")
                                                       for outcome in ("hits", "misses")]


def outcomes(c):
    stats = dict(line.split()[1:3] for line in c.ask("stats").splitlines()[:-1])
    return {name: int(stats[name]) for name in OUTCOMES}


def test_stats_count_outcomes_as_memcached_does(lone, real):
    ours = Connection(lone.memcached[0])
    for c in ours, real:
        c.ask("set a 0 0 2\r\n10\r\nadd a 0 0 1\r\nx\r\nadd b 0 0 1 noreply\r\nx")
        version = c.version_of("a")
        for key in "a", "a", "none", "none", "none":
            c.ask(f"cas {key} 0 0 2 {version}\r\n20\r\nincr {key} 1\r\ndecr {key} 1\r\ndecr {key} 1\r\ntouch {key} 99\r\ngat 99 {key}")
        c.ask("delete a\r\ndelete a\r\ndelete b noreply")
    assert outcomes(ours) == outcomes(real)
    assert ours.ask("stats reset") == "RESET" and not any(outcomes(ours).values())


def output_of(*command):
    return subprocess.run(command, capture_output=True, timeout=300, check=True).stdout


@pytest.mark.parametrize("where", ["member", "leaf"])
def test_tools_list_and_copy_the_items_of_all_groups(where, real):
    own = {0: ["--group", "a"], 1: ["--group", "b"]}
    with Cluster(2, "--shards", "8", memcached=True, own=own) as cluster, Leaf(cluster.ports[:1], memcached=True) as leaf:
        groups.serve([groups.client(cluster, i) for i in range(2)], ["a", "b"])
        port, client = cluster.memcached[0] if where == "member" else leaf.memcached, redis.Redis(port=cluster.ports[0])
        items = {f"page/{i}%": str(i) for i in range(2000)}
        assert client.mset(items) and client.expireat("page/7%", 2000000000) and client.sadd("set", 1) and client.set("a b", 1)
        assert sorted(output_of("memcdump", f"--servers=127.0.0.1:{port}").decode().split()) == sorted(items)
        dump = output_of("perl", TOOL, f"127.0.0.1:{port}", "dump").decode()
        assert "add page/7% 0 2000000000 1\r\n7\r\n" in dump and real.ask(dump.strip()).split() == ["STORED"] * len(items)
        lines = Connection(port).ask("get page/1% page/2%\r\nstats cachedump 1 3\r\nstats cachedump 2 0\r\nversion").split("\r\n")
        assert [line.split()[0] for line in lines] == ["VALUE", "1", "VALUE", "2", "END", "ITEM", "ITEM", "ITEM", "END", "END", "VERSION"]


def test_listing_needs_the_rights_to_scan():
    with Cluster(1, "--user", "web on >p ~* +get +set +ping", "--requirepass", "secret", memcached=True) as cluster:
        c = Connection(cluster.memcached[0])
        assert c.line("set x 0 0 5\r\nweb p") == "STORED"
        assert c.ask("lru_crawler metadump all").startswith("CLIENT_ERROR NOPERM")
