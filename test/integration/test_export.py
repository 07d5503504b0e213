"""Files for Redis, from `redis-cli --rdb` and from anneal-inspect: real servers load them, and then have what the node has."""

import contextlib
import os
import random
import shutil
import socket
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from servers import LOCAL, NEWER, ROOT, SERVER, Cluster, Server, agree, connected, free_port, until

INSPECT = os.path.join(os.path.dirname(SERVER), "anneal-inspect")
LIBRARY = "#!lua name=greetings\nredis.register_function('hello', function() return 'hello' end)"
FAR_MS = 4_000_000_000_000
DATABASES = 16
EVICTS = ["--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru", "--evicted-writes-ms", "60000"]
CURRENT = [pytest.param(name, marks=pytest.mark.conda) for name in NEWER]


def program(name):
    """Redis 7.0 of the system for None, or the current release of conda-forge."""
    if not name:
        return "redis-server"
    path = NEWER[name]
    prefix = os.path.dirname(os.path.dirname(path))
    if not os.path.exists(path) and subprocess.run(["sh", f"{ROOT}/net/package/deps/conda.sh", prefix, f"{name}-server"]).returncode:
        pytest.skip(f"{name}-server of conda-forge cannot be installed")
    return path


def client(port, db=0):
    c = redis.Redis("127.0.0.1", port=port, db=db, socket_timeout=60)
    c.response_callbacks.clear()
    return c


@contextlib.contextmanager
def loaded(data, name=None, *options):
    """Yields the port of a server that has started on this file, and has checked each value of it."""
    with tempfile.TemporaryDirectory() as folder:
        if data:
            with open(f"{folder}/dump.rdb", "wb") as f:
                f.write(data)
            check = subprocess.run([program(name).replace("-server", "-check-rdb"), f.name], capture_output=True, text=True, timeout=60)
            assert check.returncode == 0 and "Checksum OK" in check.stdout, check.stdout
        port = free_port()
        command = [program(name), "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", folder]
        server = Server(command + ["--sanitize-dump-payload", "yes", *options], port, folder)
        try:
            until(server.has_loaded)
            yield server
        finally:
            server.stop()


def cli(port, option="--rdb", *more):
    with tempfile.NamedTemporaryFile() as f:
        p = subprocess.run(["redis-cli", "-p", str(port), *more, option, f.name], capture_output=True, text=True, timeout=120)
        return p.returncode, p.stderr, f.read()


def exported(port, *options):
    code, said, data = cli(port, *options)
    assert code == 0, said
    return data


def inspected(where, *options):
    p = subprocess.run([INSPECT, str(where), "rdb", *options], capture_output=True, timeout=120)
    assert (p.returncode, p.stderr) == (0, b"")
    return p.stdout


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


def stream_in(reply):
    """Without what newer servers add, and without the layout in memory."""
    stream = pairs(reply)
    groups = []
    for group in map(pairs, stream[b"groups"]):
        consumers = [(c[b"name"], c[b"seen-time"], c[b"pending"]) for c in map(pairs, group[b"consumers"])]
        groups.append((group[b"name"], group[b"last-delivered-id"], group[b"entries-read"], group[b"pending"], consumers))
    return [stream[name] for name in (b"length", b"last-generated-id", b"max-deleted-entry-id", b"entries-added", b"entries")], groups


READERS = {
    b"string": (lambda key: ("GET", key), bytes),
    b"list": (lambda key: ("LRANGE", key, 0, -1), list),
    b"set": (lambda key: ("SMEMBERS", key), set),
    b"hash": (lambda key: ("HGETALL", key), pairs),
    b"zset": (lambda key: ("ZRANGE", key, 0, -1, "WITHSCORES"), lambda flat: [(m, float(s)) for m, s in pairs(flat).items()]),
    b"stream": (lambda key: ("XINFO", "STREAM", key, "FULL", "COUNT", 0), stream_in),
}


def run(c, commands):
    with c.pipeline(transaction=False) as p:
        for command in commands:
            p.execute_command(*command)
        return p.execute()


def state_in(port):
    state = {}
    for db in range(DATABASES):
        with client(port, db) as c:
            keys = c.execute_command("KEYS", "*")
            types = run(c, [("TYPE", key) for key in keys])
            values = run(c, [READERS[kind][0](key) for key, kind in zip(keys, types)])
            ends = run(c, [("PEXPIRETIME", key) for key in keys])
        state.update({(db, key): (kind, READERS[kind][1](value), end) for key, kind, value, end in zip(keys, types, values, ends)})
    return state


def plain_data(rng):
    texts = [b"", b"0", b"-128", b"32768", b"-2147483649", b"007", b"\xff\0\r\n", b"x" * 63, b"y" * 64, rng.randbytes(16384)]
    for i, text in enumerate(texts):
        yield "SET", b"string:" + text, text
        yield "SET", f"expiring:{i}", text, "PXAT", FAR_MS + i
    for size in (1, 10, 600):
        names = (texts + [b"name:%d" % i for i in range(size)])[:size]
        yield "RPUSH", f"list:{size}", *names, *names
        yield "SADD", f"set:{size}", *names
        yield "HSET", f"hash:{size}", *(part for name in names for part in (name, rng.choice(texts[:-1])))
        yield "ZADD", f"zset:{size}", *(part for name in names for part in (rng.choice([0, 0.1, -1e300, "inf", "-inf"]), name))
        yield "PEXPIREAT", f"hash:{size}", FAR_MS
    yield "SET", b"\xffanneal\xffscripts", "the name of a hidden key"
    yield "INCRBY", "counter", 7
    yield "HINCRBYFLOAT", "counters", "f", 1.5
    yield "PFADD", "visitors", *range(100)
    yield "SETBIT", "bits", 1000, 1
    yield "GEOADD", "places", 13.4, 52.5, "Berlin"


def streams():
    for i in range(1, 251):
        yield "XADD", "stream", f"{i // 3 + 1}-{i}", "n", i, "text", "x" * i
    yield "XDEL", "stream", "2-4"
    for group in ("one", "two", "idle"):
        yield "XGROUP", "CREATE", "stream", group, 0
    for group, consumer in ("one", "b"), ("one", "a"), ("two", ""), ("one", "b"):
        yield "XREADGROUP", "GROUP", group, consumer, "COUNT", 20, "STREAMS", "stream", ">"
    yield "XACK", "stream", "one", "1-2"
    yield "XCLAIM", "stream", "one", "c", 0, "1-1"
    yield "XGROUP", "CREATECONSUMER", "stream", "one", "lazy"
    yield "XGROUP", "CREATE", "empty", "waits", "$", "MKSTREAM"
    yield "XADD", "emptied", "MAXLEN", 0, "5-5", "f", "v"


def absent_data():
    yield "SET", "expired", "v", "PX", 1
    yield "SET", "purged", "v", "TAG", "old"
    yield "PURGE", "old"
    yield "SET", "revoked", "v"
    yield "REVOKE", "revoked", "EX", 1000
    yield "SCRIPT", "LOAD", "return 1"


@pytest.fixture(scope="module")
def files():
    """The state of a node with data of each kind, and its files by where they come from."""
    with tempfile.TemporaryDirectory() as store, Cluster(1, "--appendonly", "yes", "--object-store", f"file://{store}") as cluster:
        port, rng = cluster.ports[0], random.Random(1)
        for db in (0, 3, 15):
            run(client(port, db), [*plain_data(rng), *streams(), ("SET", "born in", db)])
        c = client(port)
        run(c, [("FUNCTION", "LOAD", LIBRARY), ("SWAPDB", 3, 7), *absent_data()])
        until(lambda: b"object_store_behind_ms:0\r" in c.execute_command("INFO", "persistence"))
        made = {"node": exported(port), "functions": exported(port, "--functions-rdb"), "directory": inspected(cluster.nodes[0].dir)}
        subprocess.run([SERVER, "--backup", f"{cluster.dir}/backup", f"redis://127.0.0.1:{port}"], check=True, timeout=120)
        made["backup"] = inspected(f"{cluster.dir}/backup")
        state = state_in(port)
        cluster.nodes[0].stop()
        made["store"] = inspected(f"file://{store}")
    return state, made


@pytest.mark.long
@pytest.mark.parametrize("name", [None, *CURRENT])
@pytest.mark.parametrize("source", ["node", "directory", "store", "backup"])
def test_a_server_that_loads_the_file_has_what_the_node_has(files, source, name):
    state, made = files
    assert made[source].startswith(b"REDIS0010") and state[7, b"born in"][1] == b"3" and (0, b"purged") not in state
    with loaded(made[source], name) as server:
        assert state_in(server.port) == state
        assert client(server.port).execute_command("FCALL", "hello", 0) == b"hello"
        assert client(server.port).execute_command("PFCOUNT", "visitors") == 100


def test_a_file_of_functions_has_no_keys(files):
    with loaded(files[1]["functions"]) as server:
        assert state_in(server.port) == {} and client(server.port).execute_command("FCALL", "hello", 0) == b"hello"


@pytest.fixture
def lone():
    with Cluster(1) as cluster:
        yield cluster


def test_the_version_is_the_oldest_that_holds_the_data(lone):
    port = lone.ports[0]
    c = client(port)
    with loaded(exported(port)) as server:
        assert state_in(server.port) == {}
    run(c, plain_data(random.Random(2)))
    assert exported(port).startswith(b"REDIS0009")
    with loaded(exported(port)) as server:
        assert state_in(server.port) == state_in(port)
    c.execute_command("XADD", "stream", "*", "f", "v")
    assert exported(port).startswith(b"REDIS0010")


@pytest.mark.parametrize("name", [None, *CURRENT])
def test_a_replica_is_refused_and_keeps_its_data(lone, name):
    with loaded(None, name) as server:
        c = client(server.port)
        run(c, [("SET", "own", "v"), ("REPLICAOF", "127.0.0.1", lone.ports[0])])
        until(lambda: "aborted replication with an error: ERR not supported: Redis cannot copy" in server.output())
        assert c.execute_command("GET", "own") == b"v"


def test_an_export_needs_the_right_to_read_all_keys(lone):
    port = lone.ports[0]
    users = {"some": ["~a:*", "+@all"], "blind": ["%W~*", "+@all"], "plain": ["~*", "+@all", "-@admin"]}
    users["backup"] = ["%R~*", "+sync", "+replconf"]
    run(client(port), [("ACL", "SETUSER", user, "on", ">secret", *rules) for user, rules in users.items()])
    for user in users:
        code, said, data = cli(port, "--rdb", "--user", user, "--pass", "secret")
        assert (code, data[:5]) == (0, b"REDIS") if user == "backup" else code and "NOPERM" in said and not data


def test_wrong_requests_get_errors(lone):
    c = client(lone.ports[0])
    for command, error in [
        ("SYNC", "as its replica"),
        ("REPLCONF listening-port 1", "as its replica"),
        ("REPLCONF capa", "syntax error"),
        ("REPLCONF rdb-only 2", "must be 0 or 1"),
        ("REPLCONF rdb-filter-only keys", "only 'functions'"),
        ("REPLCONF rdb-only 1; SYNC", "needs REPLCONF capa eof"),
        ("REPLCONF capa eof; CLIENT TRACKING ON; SYNC", "a connection of its own"),
    ]:
        with pytest.raises(redis.ResponseError, match=error):
            run(c, [part.split() for part in command.split(";")])


@contextlib.contextmanager
def begun(port):
    """Yields the connection of an export that has begun, and the mark that will end it."""
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        s.settimeout(60)
        s.connect(("127.0.0.1", port))
        s.sendall(b"CLIENT SETNAME export\r\nREPLCONF capa eof rdb-only 1\r\nSYNC\r\n")
        with s.makefile("rb") as f:
            assert [f.readline(), f.readline(), f.read(5)] == [b"+OK\r\n", b"+OK\r\n", b"$EOF:"]
            yield f, f.readline().strip()


def exporter(c):
    lines = c.execute_command("CLIENT", "LIST").decode().splitlines()
    return next(dict(field.split("=", 1) for field in line.split()) for line in lines if "name=export" in line)


def fill_beyond_buffers(c):
    """More than the sockets of the system take."""
    values = {b"key:%d" % i: b"-%d" % i * 2000 for i in range(2000)}
    run(c, [("SET", key, value) for key, value in values.items()])
    return values


def test_an_export_waits_for_its_reader_while_writes_go_on(lone):
    c = client(lone.ports[0])
    values = fill_beyond_buffers(c)
    with begun(lone.ports[0]) as (f, mark):
        data = b""
        for turn in range(10):
            until(lambda: int(exporter(c)["omem"]) > 0)
            assert int(exporter(c)["omem"]) < 300_000
            run(c, [("SET", f"new:{turn}:{i}", i) for i in range(500)] + [("SET", f"key:{turn}", "changed"), ("SWAPDB", 1, 2)])
            data += f.read(500_000)
        data += f.read()
    assert data.endswith(mark)
    assert "may lack" not in lone.nodes[0].output()
    with loaded(data[: -len(mark)]) as server:
        got = dict(zip(values, client(server.port).execute_command("MGET", *values)))
    assert {key for key in values if got[key] != values[key]} <= {b"key:%d" % turn for turn in range(10)}
    assert all(got[key] in (values[key], b"changed") for key in values)


def test_an_export_has_each_key_once_that_clients_keep_renaming(lone):
    c = client(lone.ports[0])
    run(c, [("SET", f"{i}:0", f"{i:0300}") for i in range(2000)])
    with ThreadPoolExecutor() as pool:
        export, turn = pool.submit(exported, lone.ports[0]), 0
        while not export.done():
            run(c, [("RENAME", f"{i}:{turn}", f"{i}:{turn + 1}") for i in range(100)])
            turn += 1
    with loaded(export.result()) as server:
        assert sorted(int(value) for _, value, _ in state_in(server.port).values()) == list(range(2000))


def without_temporary_file(cluster):
    os.mkdir(f"{cluster.nodes[0].dir}/anneal-export.0.tmp")


def test_a_node_whose_disk_fails_exports_with_a_warning(lone):
    run(client(lone.ports[0]), [("SET", i, f"{i:01000}") for i in range(500)])
    without_temporary_file(lone)
    with loaded(exported(lone.ports[0])) as server:
        assert state_in(server.port) == state_in(lone.ports[0])
    until(lambda: "since dir cannot take a temporary copy" in lone.nodes[0].output())


@pytest.mark.parametrize("ending", ["CLIENT UNBLOCK {id}", "CLIENT UNBLOCK {id} ERROR", "ACL SETUSER default resetkeys"])
def test_an_export_that_is_ended_closes_without_its_mark(lone, ending):
    c = client(lone.ports[0])
    fill_beyond_buffers(c)
    with begun(lone.ports[0]) as (f, mark):
        c.execute_command(*ending.format(**exporter(c)).split())
        assert mark not in f.read()
    assert "has ended before its file was complete" in lone.nodes[0].output()


def test_an_entry_that_came_late_is_still_to_be_delivered():
    with Cluster(2, *LOCAL) as cluster:
        a, b = (redis.Redis("127.0.0.1", port=port) for port in cluster.ports)
        connected([a, b])
        a.execute_command("DEBUG", "GOSSIP", "PAUSE")
        run(a, [("XADD", "s", f"{ms}-0", "f", "v") for ms in (1, 5)] + [("XGROUP", "CREATE", "s", "g", 0)])
        a.xreadgroup("g", "c", {"s": ">"})
        b.xadd("s", {"f": "late"}, "3-0")
        a.execute_command("DEBUG", "GOSSIP", "RESUME")
        agree([a, b])
        with loaded(exported(cluster.ports[0])) as server:
            ((_, entries),) = client(server.port).execute_command("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
    assert [entry[0] for entry in entries] == [b"3-0", b"5-0"]


def test_evicted_values_are_fetched_or_the_export_fails(tmp_path):
    with Cluster(2, "--shards", "4", own={0: EVICTS}) as cluster:
        small, large = clients = [redis.Redis("127.0.0.1", port=port) for port in cluster.ports]
        connected(clients)
        for db in (0, 5):
            run(client(cluster.ports[1], db), [*plain_data(random.Random(3)), *streams(), *(("SET", i, i) for i in range(300))])
        agree(clients)
        until(lambda: small.execute_command("DEBUG", "EVICT") == 0)
        small.save()
        shutil.copytree(cluster.nodes[0].dir, tmp_path / "copy")
        p = subprocess.run([INSPECT, tmp_path / "copy", "rdb"], capture_output=True, timeout=60)
        assert (p.returncode, p.stdout) == (2, b"") and b"the node had evicted values" in p.stderr

        with loaded(exported(cluster.ports[0])) as server:
            assert state_in(server.port) == state_in(cluster.ports[1])

        until(lambda: small.execute_command("DEBUG", "EVICT") == 0)
        cluster.nodes[1].kill()
        small.config_set("evicted-writes-ms", 100)
        code, said, data = cli(cluster.ports[0])
        assert code and "Export from a node without maxmemory" in said and not data


def test_purged_keys_that_are_still_stored_are_left_out():
    with Cluster(1, "--shards", "2") as cluster:
        tagged = [("SET", i, "v", "TAG", "old") for i in range(2000)]
        run(client(cluster.ports[0]), [*tagged, ("SET", "stays", "v", "TAG", "new"), ("PURGE", "old"), ("SAVE",)])
        for data in inspected(cluster.nodes[0].dir), exported(cluster.ports[0]):
            with loaded(data) as server:
                assert list(state_in(server.port)) == [(0, b"stays")]
        dumped = subprocess.run([INSPECT, cluster.nodes[0].dir, "dump"], capture_output=True, timeout=60).stdout
        assert dumped == b'{"key":"stays","type":"string","value":"v"}\n'


def fields_in(port, keys):
    c = client(port)
    hashes = {key: pairs(c.execute_command("HGETALL", key)) for key in keys}
    return {key: (its, c.execute_command("HPEXPIRETIME", key, "FIELDS", len(its), *sorted(its))) for key, its in hashes.items()}


@pytest.mark.parametrize("name", CURRENT)
def test_fields_keep_their_expiries(lone, name):
    c, keys = client(lone.ports[0]), ["few", "many"]
    for key, size in zip(keys, (5, 600)):
        run(c, [("HSET", key, i, f"value {i}") for i in range(size)])
        run(c, [("HPEXPIREAT", key, FAR_MS + 10**9 * (i % 7), "FIELDS", 1, i) for i in range(1, size, 2)])
    run(c, [("HSET", "ended", 0, "v"), *(("HPEXPIRE", key, 1, "FIELDS", 1, 0) for key in ("few", "ended")), ("SAVE",)])
    until(lambda: not c.execute_command("EXISTS", "ended"))
    want = fields_in(lone.ports[0], keys)
    assert want["few"][1] == [FAR_MS + 10**9, -1, FAR_MS + 3 * 10**9, -1]
    made = [inspected(lone.nodes[0].dir, "--valkey")] if name == "valkey" else [inspected(lone.nodes[0].dir), exported(lone.ports[0])]
    for data in made:
        assert data.startswith(b"VALKEY080" if name == "valkey" else b"REDIS0012")
        with loaded(data, name) as server:
            assert fields_in(server.port, keys) == want and client(server.port).execute_command("DBSIZE") == 2
            if name == "redis":
                run(client(server.port), [("RESTORE", key, 0, c.execute_command("DUMP", key), "REPLACE") for key in keys])
                assert fields_in(server.port, keys) == want


@pytest.mark.conda
def test_a_field_that_begins_to_expire_during_the_export_keeps_its_expiry(lone):
    c, keys = client(lone.ports[0]), [f"hash:{i}" for i in range(100)]
    fill_beyond_buffers(c)
    run(c, [("HSET", key, "f", "v") for key in keys])
    without_temporary_file(lone)
    with begun(lone.ports[0]) as (f, mark):
        run(c, [("HPEXPIREAT", key, FAR_MS, "FIELDS", 1, "f") for key in keys])
        data = f.read()
    with loaded(data[: -len(mark)], "redis") as server:
        assert {ends[0] for _, ends in fields_in(server.port, keys).values()} - {-1} == {FAR_MS}


def test_the_inspector_reads_values_that_were_fetched_from_another_region():
    value = random.Random(1).randbytes(1_000_000).hex().encode()
    with Cluster(2, "--shards", "2", "--appendonly", "yes", own={0: ["--region", "eu"], 1: ["--region", "us"]}) as cluster:
        eu, us = (redis.Redis(port=port) for port in cluster.ports)
        connected([eu, us])
        eu.set("page", value)
        until(lambda: us.get("page") == value)
        cluster.nodes[1].stop()
        assert value in inspected(os.path.join(cluster.dir, "n1"))
