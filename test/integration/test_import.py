"""Data of Redis and Valkey move in: by RESTORE, by a dump.rdb, and by ANNEAL IMPORT."""
import contextlib
import os
import random
import shutil
import socket
import subprocess
import threading
import time

import pytest
import redis

from certificates import Authority
from servers import NEWER, NO_DISK, REDIS_PROGRAMS, SERVER, Cluster, Server, agree, connected, free_port, until

PROGRAMS = {**REDIS_PROGRAMS, **NEWER}
LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function() return 7 end)"
FAR_MS = 4_000_000_000_000


def plain(port, **options):
    """A client whose replies are as the server sends them."""
    client = redis.Redis("127.0.0.1", port, **options)
    client.response_callbacks = {"INFO": client.response_callbacks["INFO"]}
    return client


def run(client, *commands):
    return [client.execute_command(*command.split()) for command in commands][-1]


@contextlib.contextmanager
def source(folder, name="7.0", *options):
    if not shutil.which(PROGRAMS[name]):
        pytest.skip(f"{name} is not installed; make differential installs it")
    port = free_port()
    server = Server([PROGRAMS[name], "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", str(folder),
                     "--repl-diskless-sync-delay", "0", *options], port, str(folder))
    try:
        yield port
    finally:
        server.kill()


def has_field_expiries(port):
    return run(plain(port), "command info hpexpireat") != [None]


def fill(port):
    """Each type, in its compact form and in its large one."""
    for database in (0, 3):
        pipe = plain(port, db=database).pipeline(transaction=False)
        for name, count in (("small", 3), ("large", 700)):
            for i in range(count):
                run(pipe, f"rpush list:{name} item{i}", f"sadd set:{name} m{i}", f"sadd numbers:{name} {i}", f"hset hash:{name} f{i} {i}",
                    f"zadd zset:{name} {i / 4} m{i}", f"xadd stream:{name} {i + 1}-1 f {i}")
            run(pipe, f"xgroup create stream:{name} g 0", f"xreadgroup group g c count 2 streams stream:{name} >")
            run(pipe, f"xdel stream:{name} 3-1")
        if has_field_expiries(port):
            run(pipe, *[f"hpexpireat hash:{name} {FAR_MS + i} fields 1 f{i}" for name in ("small", "large") for i in (0, 2)])
        run(pipe, "set number 12", f"set packed {'ab' * 500}", f"set session x pxat {FAR_MS}")
        run(pipe, f"pexpireat hash:small {FAR_MS}", "pfadd visitors a b")
        pipe.set(b"\xff\x00long", random.Random(1).randbytes(700_000)).execute()
    plain(port).execute_command("function", "load", LIBRARY.format("first"))


def value_of(client, key):
    kind = client.execute_command("type", key).decode()
    read = {"string": "get", "list": "lrange 0 -1", "set": "smembers", "hash": "hgetall",
            "zset": "zrange 0 -1 withscores", "stream": "xrange - +"}
    name, *rest = read[kind].split()
    value = client.execute_command(name, key, *rest)
    if kind == "set":
        value = sorted(value)
    if kind == "hash":
        fields, ends = value[::2], [-1] * len(value)
        if client.execute_command("command", "info", "hpexpiretime") != [None]:
            ends = client.execute_command("hpexpiretime", key, "fields", len(fields), *fields)
        value = dict(zip(fields, zip(value[1::2], ends)))
    if kind == "stream":
        groups = [group[:8] for group in client.execute_command("xinfo", "groups", key)]
        value = value, groups, [client.execute_command("xpending", key, group[1]) for group in groups]
    return kind, value, client.execute_command("pexpiretime", key)


def content(port, **options):
    found = {"libraries": sorted(library[1] for library in run(plain(port, **options), "function list"))}
    for database in (0, 1, 3):
        client = plain(port, db=database, **options)
        found.update({(database, key): value_of(client, key) for key in run(client, "keys *")})
    return found


def status(client):
    return {name[7:]: value for name, value in client.info("replication").items() if name.startswith("import_")}


def caught_up(node, origin):
    offset = origin.info("replication")["master_repl_offset"]
    until(lambda: status(node)["state"] == "following" and status(node)["offset"] >= offset)


def follow(node, origin, url):
    assert node.execute_command("anneal", "import", url) == b"OK"
    caught_up(node, origin)


def end_with(node, error):
    with pytest.raises(redis.ResponseError, match="is incomplete: .*" + error):
        run(node, "anneal import end")


@pytest.fixture(scope="module")
def saved(tmp_path_factory):
    """The bytes of a dump.rdb, and what is in it."""
    folder = tmp_path_factory.mktemp("saved")
    with source(folder) as port:
        fill(port)
        run(plain(port), "save")
        return (folder / "dump.rdb").read_bytes(), content(port)


def give_file(cluster, data):
    """Stops all nodes, and leaves them only the file."""
    for node in cluster.nodes:
        node.kill()
        shutil.rmtree(node.dir)
        os.mkdir(node.dir)
        with open(os.path.join(node.dir, "dump.rdb"), "wb") as file:
            file.write(data)


@pytest.mark.parametrize("name", NEWER)
@pytest.mark.conda
def test_restore_reads_the_payloads_of_newer_servers(tmp_path, name):
    with source(tmp_path, name) as port, Cluster(1) as cluster:
        fill(port)
        origin, node = plain(port), plain(cluster.ports[0])
        for key in run(origin, "keys *:*"):
            expiry = max(0, origin.execute_command("pexpiretime", key))
            node.execute_command("restore", key, expiry, origin.execute_command("dump", key), "absttl")
            assert value_of(node, key) == value_of(origin, key)


@pytest.mark.conda
def test_a_restored_hash_whose_fields_have_all_expired_is_absent(tmp_path):
    with source(tmp_path, "redis") as port, Cluster(1) as cluster:
        origin, node = plain(port), plain(cluster.ports[0])
        pipe = origin.pipeline()
        payload = run(pipe, "hset h f v", "hpexpire h 20 fields 1 f", "dump h").execute()[-1]
        until(lambda: not run(origin, "hexists h f"))
        assert node.execute_command("restore", "h", 100_000, payload) == b"OK"
        assert (run(node, "exists h"), run(node, "hset h g v"), run(node, "pttl h")) == (0, 1, -1)


def test_a_file_is_loaded_once(saved):
    with Cluster(1, *NO_DISK) as cluster:
        give_file(cluster, saved[0])
        cluster.start(0)
        assert content(cluster.ports[0]) == saved[1]
        cluster.nodes[0].kill()
        assert "dump.rdb is not loaded: an earlier start has seen it" in cluster.start(0).output()
        assert run(plain(cluster.ports[0]), "dbsize") == 0


@pytest.mark.hunt
def test_nodes_that_find_the_same_file_load_it_once_and_bring_no_key_back(saved):
    with Cluster(3) as cluster:
        give_file(cluster, saved[0])
        for i in range(3):
            cluster.start(i, "--new-cluster-ms", "1000", "--join-patience-ms", "1000", loaded=False)
        until(lambda: all(node.has_loaded() for node in cluster.nodes))
        clients = [plain(port) for port in cluster.ports]
        connected(clients)
        agree(clients)
        assert content(cluster.ports[2]) == saved[1]
        assert sum("dump.rdb is loaded" in node.output() for node in cluster.nodes) == 1
        run(clients[0], "del list:small")
        agree(clients)
        cluster.nodes[1].kill()
        cluster.start(1)
        agree(clients)
        assert run(clients[1], "exists list:small list:large") == 1


@pytest.mark.parametrize("spoil, error", [
    (lambda data: data[:len(data) // 2], "it is cut off"),
    (lambda data: data[:-1] + bytes([data[-1] ^ 1]), "its checksum is wrong"),
    (lambda data: b"REDIS0099" + data[9:], "its format has version 99"),
    (lambda data: b"no data of Redis", "it does not begin as an RDB file does"),
])
def test_a_damaged_file_ends_the_start(tmp_path, saved, spoil, error):
    (tmp_path / "old.rdb").write_bytes(spoil(saved[0]))
    ports = [str(free_port()) for _ in range(2)]
    ended = subprocess.run([SERVER, "--dir", tmp_path, "--dbfilename", "old.rdb", "--port", ports[0], "--gossip-port", ports[1]],
                           capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1 and f"old.rdb: {error}" in ended.stderr


def test_an_import_follows_until_its_end_and_hides_its_password(tmp_path):
    with source(tmp_path, "7.0", "--requirepass", "p@ss") as port, Cluster(2, "--slowlog-log-slower-than", "0") as cluster:
        origin, node = plain(port, password="p@ss"), plain(cluster.ports[0])
        for wrong in ("end", "http://127.0.0.1", "redis://", "redis://127.0.0.1:70000", "redis://127.0.0.1:1/2", "redis://:%4@127.0.0.1"):
            with pytest.raises(redis.ResponseError):
                node.execute_command("anneal", "import", wrong)
        run(node, f"anneal import redis://:wrong@127.0.0.1:{port}")
        until(lambda: "WRONGPASS" in status(node)["last_error"])
        end_with(node, "no snapshot.*WRONGPASS")
        run(origin, "rpush list a b")
        follow(node, origin, f"redis://default:p%40ss@127.0.0.1:{port}")
        with pytest.raises(redis.ResponseError, match="running already"):
            run(node, f"anneal import redis://127.0.0.1:{port}")
        assert "p%40ss" not in str(run(node, "slowlog get 128")) + str(status(node)) + cluster.nodes[0].output()
        origin.eval("redis.call('incr', 'n') redis.call('select', 1) redis.call('rpush', 'list', 'c')", 0)
        origin.execute_command("function", "load", LIBRARY.format("second"))
        caught_up(node, origin)
        assert run(node, "anneal import end") == b"OK"
        assert (status(node)["state"], status(node)["failed"]) == ("ended", 0)
        agree([node, plain(cluster.ports[1])])
        assert content(cluster.ports[1]) == content(port, password="p@ss")
        until(lambda: origin.info("replication")["connected_slaves"] == 0)


def test_a_second_snapshot_removes_only_what_the_source_has_deleted(tmp_path):
    with source(tmp_path) as port, Cluster(1) as cluster:
        origin, node = plain(port), plain(cluster.ports[0])
        run(node, "set own 1")
        run(origin, "mset early 1 stays 1", "rpush list a", *[f"set n2{i} 1" for i in range(8)])
        run(plain(port, db=1), "set n24 1")
        origin.execute_command("function", "load", LIBRARY.format("gone"))
        follow(node, origin, f"redis://127.0.0.1:{port}")
        run(origin, "set late 1", "copy late late db 1")
        caught_up(node, origin)
        run(origin, "acl setuser default -psync", "client kill type replica", "del early late", "function delete gone")
        run(plain(port, db=1), "del late n24")
        origin.set("filler", "x" * 2_000_000)  # pushes the rest out of the backlog
        run(origin, *["del filler"] + [f"set stays {i}" for i in range(200)])
        run(origin, "config set repl-backlog-size 16384", "acl setuser default +psync")
        until(lambda: status(node)["full_syncs"] == 2)
        caught_up(node, origin)
        assert run(node, "getdel own") == b"1"
        assert content(cluster.ports[0]) == content(port)


@pytest.mark.long
def test_an_import_from_a_replica_goes_on_in_the_database_of_its_primary(tmp_path):
    with source(tmp_path) as port, source(tmp_path, "7.0", "--replicaof", "127.0.0.1", str(port)) as second, Cluster(1) as cluster:
        origin, node = plain(port, db=3), plain(cluster.ports[0], db=3)
        until(lambda: plain(second).info("replication")["master_link_status"] == "up")
        run(origin, "incr n", "wait 1 0")
        follow(node, origin, f"redis://127.0.0.1:{second}")
        run(origin, "incr n")
        caught_up(node, origin)
        assert run(node, "get n") == b"2"


@pytest.mark.long
def test_an_import_over_tls_checks_the_source(tmp_path):
    authority, secure = Authority(tmp_path), free_port()
    with source(tmp_path, "7.0", "--tls-port", str(secure), *authority.server_options()) as port, \
            Cluster(2, own={0: authority.server_options()}) as cluster:
        origin, node, stranger = plain(port), plain(cluster.ports[0]), plain(cluster.ports[1])
        run(stranger, f"anneal import rediss://127.0.0.1:{secure}")
        until(lambda: "certificate" in status(stranger)["last_error"])
        run(node, f"anneal import rediss://localhost:{secure}")
        until(lambda: "hostname mismatch" in status(node)["last_error"])
        end_with(node, "no snapshot")
        run(origin, "set k v")
        follow(node, origin, f"rediss://127.0.0.1:{secure}")
        assert run(node, "get k") == b"v"


@pytest.mark.long
def test_a_full_node_ends_the_import_with_an_error(tmp_path):
    with source(tmp_path) as port, Cluster(1, "--maxmemory", "4mb", "--maxmemory-policy", "noeviction") as cluster:
        node = plain(cluster.ports[0])
        run(plain(port), *[f"setrange k{i} 1000000 x" for i in range(10)])
        run(node, f"anneal import redis://127.0.0.1:{port}")
        until(lambda: status(node)["state"] == "failed")
        assert "OOM" in status(node)["last_error"]
        end_with(node, "OOM")


@pytest.mark.conda
def test_what_anneal_lacks_is_counted_and_named(tmp_path):
    with source(tmp_path, "redis", "--databases", "100") as port, Cluster(1) as cluster:
        origin, node = plain(port), plain(cluster.ports[0])
        run(origin, "arset a 0 hello 7 1.5 longer-than-a-word", "arinsert b x", "vadd v values 2 1 2 e", "set k 1", "xadd s idmp p i * f v",
            "xgroup create s g 0")
        entry = run(origin, "xreadgroup group g c streams s >")[0][1][0][0].decode()
        run(origin, f"xnack s g fail ids 1 {entry}")
        run(plain(port, db=99), "set far 1")
        follow(node, origin, f"redis://127.0.0.1:{port}")
        assert status(node)["skipped_names"] == {"array": 2, "vectorset": 1, "db99": 1}
        assert run(node, f"xclaim s g other 0 {entry} justid") == [entry.encode()]
        run(origin.pipeline(), "arset a 1 x", "incr k").execute()
        run(plain(port, db=99), "set far 2")
        caught_up(node, origin)
        assert status(node)["failed_names"] == {"arset": 1, "db99": 1}
        assert run(node, "mget k far") == [b"2", None]


class Cutter(threading.Thread):
    """Passes connections on to a port. It cuts each of a replica so many bytes behind PSYNC, until the list of lengths ends."""
    chunk = 65536

    def __init__(self, port, lengths=()):
        super().__init__(daemon=True)
        self.target, self.lengths, self.left = port, list(lengths), {}
        self.listener = socket.create_server(("127.0.0.1", free_port()))
        self.listener.settimeout(300)
        self.port = self.listener.getsockname()[1]
        self.start()

    def run(self):
        with self.listener, contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.copy_replies, args=(self.listener.accept()[0],), daemon=True).start()

    def copy_requests(self, near, far):
        with contextlib.suppress(OSError):
            while data := near.recv(65536):
                if b"PSYNC\r\n" in data:
                    self.left[far] = (self.lengths[len(self.left):] + [1 << 60])[0]
                far.sendall(data)
            far.shutdown(socket.SHUT_RDWR)

    def copy_replies(self, near):
        with contextlib.suppress(OSError), near, socket.create_connection(("127.0.0.1", self.target)) as far:
            threading.Thread(target=self.copy_requests, args=(near, far), daemon=True).start()
            while self.left.get(far, 1) and (data := far.recv(self.chunk)):
                if far in self.left:
                    self.delay()
                    data = data[:self.left[far]]
                    self.left[far] -= len(data)
                near.sendall(data)
            near.shutdown(socket.SHUT_RDWR)

    def delay(self):
        pass


class Valve(Cutter):
    """Passes the replication stream on only while it is open."""

    def __init__(self, port):
        self.open = threading.Event()
        self.open.set()
        super().__init__(port)

    def delay(self):
        self.open.wait(120)


@pytest.mark.long
@pytest.mark.parametrize("name, nodes", [("7.0", 1), ("7.0", 2), pytest.param("redis", 2, marks=pytest.mark.conda)])
def test_a_lagging_import_keeps_what_the_source_has_extended(tmp_path, name, nodes):
    with source(tmp_path, name) as port, Cluster(nodes) as cluster:
        origin, clients, valve = plain(port, db=3), [plain(p, db=3) for p in cluster.ports], Valve(port)
        node = clients[0]
        follow(node, origin, f"redis://127.0.0.1:{valve.port}")
        run(origin, "hset h a 1", "rpush l a", "incr n", "set s a", "set kept a", "sadd ends a", "sadd anew a", "hset fields a 1 b 2")
        run(origin, *[f"pexpire {key} 3000" for key in ("h", "l", "n", "s", "kept", "ends", "anew")])
        run(node, "set local x px 3000")
        if has_field_expiries(port):
            run(origin, "hpexpire fields 3000 fields 2 a b")
        caught_up(node, origin)
        valve.open.clear()
        run(origin, "hset h b 2", "pexpire h 3000", "expire h 900", "append s b", "rename s t", "persist t", "sadd ends b",
            "set kept b keepttl", "set late x px 3000", "expire late 900")
        run(origin.pipeline(), "rpush l b", "incr n", "expire l 900", "expire n 900").execute()
        if has_field_expiries(port):
            run(origin, "hincrby fields a 1", "hsetex fields px 3000 fields 1 c 3", "hexpire fields 900 fields 2 a c")
        until(lambda: not run(node, "exists h local"))
        time.sleep(7 if nodes > 1 else 0.5)  # a peer removes a confirmed key after 3 s
        run(origin, "sadd anew b", "sadd local a")
        valve.open.set()
        caught_up(node, origin)
        run(node, "anneal import end")
        agree(clients)
        assert [content(p) for p in cluster.ports] == [content(port)] * nodes
        assert status(node)["failed_names"] == "none"
        run(node, "set brief x px 1")
        until(lambda: not any(c.info()["expired_keys_held"] or run(c, "dbsize") != run(origin, "dbsize") for c in clients))


@pytest.mark.long
def test_an_expired_key_of_a_snapshot_waits_for_the_source(tmp_path):
    with source(tmp_path, "7.0", "--enable-debug-command", "yes", "--rdb-key-save-delay", "1500000") as port, Cluster(1) as cluster:
        origin, node = plain(port), plain(cluster.ports[0])
        run(origin, "debug set-active-expire 0", "hset h a 1", "sadd gone a", "pexpire h 2500", "pexpire gone 1")
        run(node, f"anneal import redis://127.0.0.1:{port}")
        until(lambda: status(node)["state"] == "loading")
        run(origin, "persist h")
        caught_up(node, origin)
        assert content(cluster.ports[0]) == content(port)
        run(origin.pipeline(), "config set rdb-key-save-delay 0", "client kill type replica", "del gone", "debug change-repl-id").execute()
        until(lambda: status(node)["full_syncs"] == 2)
        run(origin, "sadd gone b", "sadd flushed a", "pexpire flushed 1")
        caught_up(node, origin)
        until(lambda: not run(node, "exists flushed"))
        assert run(node, "smembers gone") == [b"b"]
        run(origin, "flushdb", "sadd flushed b")
        caught_up(node, origin)
        assert content(cluster.ports[0]) == content(port)


def write_brief_keys(client, prefix):
    client.eval("for i = 1, 50 do redis.call('set', ARGV[1] .. ':' .. i, ('x'):rep(4000), 'px', 20) end", 0, prefix)


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 2])
def test_an_import_that_keeps_up_lets_expired_keys_go(tmp_path, nodes):
    with source(tmp_path, "7.0", "--repl-ping-replica-period", "1") as port, Cluster(nodes) as cluster:
        origin, clients = plain(port), [plain(p) for p in cluster.ports]
        follow(clients[0], origin, f"redis://127.0.0.1:{port}")
        for i, c in enumerate([origin, *clients]):
            write_brief_keys(c, i)
        until(lambda: clients[0].info()["expired_keys_held"])
        until(lambda: not any(c.info()["expired_keys_held"] or run(c, "dbsize") for c in clients))
        assert not any(c.info()["expired_keys_early"] for c in clients)


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 2])
def test_keys_that_are_held_for_a_lost_source_refuse_no_write(tmp_path, nodes):
    with Cluster(nodes, "--maxmemory", "16mb", "--maxmemory-policy", "noeviction") as cluster:
        clients = [plain(p) for p in cluster.ports]
        with source(tmp_path) as port:
            follow(clients[0], plain(port), f"redis://127.0.0.1:{port}")
        for i in range(150):
            write_brief_keys(clients[i % nodes], i)
            time.sleep(0.05)


class Trickle(Cutter):
    """Passes on 20 kB a second."""
    chunk = 1000

    def delay(self):
        time.sleep(0.05)


@pytest.mark.long
def test_an_import_behind_a_full_link_keeps_what_the_source_has_extended(tmp_path):
    with source(tmp_path) as port, Cluster(1) as cluster:
        origin, node = plain(port), plain(cluster.ports[0])
        follow(node, origin, f"redis://127.0.0.1:{Trickle(port, []).port}")
        run(origin.pipeline(False), "hset h a 1", "pexpire h 1000", *["set k 1"] * 6000, "persist h").execute()
        caught_up(node, origin)
        assert content(cluster.ports[0]) == content(port)


def write_at_random(client, chance, is_newer):
    pipe = client.pipeline(transaction=chance.random() < 0.7)
    for _ in range(20):
        k, n = chance.randrange(30), chance.randrange(50)
        run(pipe, chance.choice([
            f"incr n{k}", f"incrbyfloat f{k} 0.25", f"append a{k} {n}", f"set t{k} {n} ex 1000", f"getdel t{k}",
            f"rpush l{k} {n}", f"lpop l{k}", f"zincrby z{k} 0.5 m{n}", f"xack stream:large g {n}-1",
            f"lmove l{k} l{n} left right", f"sadd s{k} {n}", f"spop s{k}", f"hincrby h{k} f{n} 2", f"hdel h{k} f{n}",
            f"zpopmin z{k}", f"expire h{k} 2000", f"persist h{k}", f"unlink z{k} a{k}", f"move n{k} 1", f"copy s{k} c{n} replace",
            f"xadd stream:small maxlen ~ 200 * f {n}", f"xreadgroup group g c{k} count 1 streams stream:large >"]))
        if is_newer and n < 10:
            run(pipe, chance.choice([f"hexpire h{k} 900 fields 1 f{n}", f"hpersist h{k} fields 1 f{n}",
                                     f"hsetex h{k} ex 800 fields 1 f{n} 1",
                                     f"hgetex h{k} ex 700 fields 1 f{n}", f"hgetdel h{k} fields 1 f{n}", f"msetex 1 t{k} {n} ex 600"]))
    pipe.execute()


@pytest.mark.long
@pytest.mark.parametrize("name, diskless", [("7.0", "no"), ("7.0", "yes"), *(
    pytest.param(*case, marks=pytest.mark.conda) for case in [("redis", "yes"), ("valkey", "no"), ("valkey", "yes")])])
def test_an_import_under_load_and_with_cuts_ends_with_the_same_data(tmp_path, name, diskless):
    chance = random.Random(name + diskless)
    with source(tmp_path, name, "--repl-diskless-sync", diskless) as port, Cluster(2, "--appendonly", "yes") as cluster:
        fill(port)
        origin, node, clients = plain(port), plain(cluster.ports[0]), [plain(port, db=database) for database in (0, 3)]
        cutter = Cutter(port, [900_000, 1_600_000] + [chance.randrange(2_000, 20_000) for _ in range(6)])
        run(node, f"anneal import redis://127.0.0.1:{cutter.port}")

        def has_been_cut_often():
            for _ in range(5):
                write_at_random(chance.choice(clients), chance, name != "7.0")
            return status(node)["partial_syncs"] + status(node)["full_syncs"] > len(cutter.lengths)

        until(has_been_cut_often, 60)
        caught_up(node, origin)
        run(node, "anneal import end")
        assert (status(node)["skipped_names"], status(node)["failed_names"]) == ("none", "none") and status(node)["partial_syncs"]
        agree([node, plain(cluster.ports[1])])
        assert content(cluster.ports[1]) == content(port)
        cluster.nodes[1].kill()
        cluster.nodes[0].kill()
        cluster.start(0)
        assert content(cluster.ports[0]) == content(port)
