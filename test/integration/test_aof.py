"""A node starts in the directory of a Redis: its AOF is loaded, and the keys are as durable as they were there."""
import contextlib
import itertools
import os
import pathlib
import random
import re
import shutil
import signal
import struct
import subprocess

import pytest

from connection import Connection, is_error
from grammar import MAX, MIN, WAITS, Generator
from servers import KEYED, NO_DISK, REDIS_PROGRAMS, ROOT, SERVER, Cluster, Server, agree, connected, free_port, freeze, until
from test_import import FAR_MS, LIBRARY, plain, run, status

pytestmark = pytest.mark.long
PROGRAMS = {"6.2": f"{ROOT}/build/conda/redis-6.2/bin/redis-server", **REDIS_PROGRAMS}
PAST_MS = 1_600_000_000_000
LOGS, SAVES = ("--appendonly", "yes"), ("--appendonly", "no")
MANIFEST, BASE, INCREMENT = (f"appendonlydir/appendonly.aof.{name}" for name in ("manifest", "1.base.rdb", "1.incr.aof"))


def commands(*lines):
    return b"".join(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
                    for words in (line.encode().split() for line in lines))


def snapshot(*names, ends_ms=0):
    """Strings with the value 1."""
    expiry = b"\xfc" + struct.pack("<q", ends_ms) if ends_ms else b""
    return b"REDIS0009" + b"".join(expiry + b"\0%c%s\x011" % (len(name), name.encode()) for name in names) + b"\xff" + bytes(8)


def aof(base, increment):
    return {MANIFEST: b"file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n",
            BASE: base, INCREMENT: increment}


def write(folder, files):
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)


class Moved(Cluster):
    """Nodes that are not started yet. The first one has Redis's files, which must stay as they are."""

    def __init__(self, files, *options, nodes=1):
        super().__init__(0, *options, "--join-patience-ms", "30000" if nodes > 1 else "0")
        self.ports, self.gossip = ([free_port() for _ in range(nodes)] for _ in range(2))
        self.nodes, self.files, self.folder = [None] * nodes, files, pathlib.Path(self.dir, "n0")
        self.clients = [plain(port) for port in self.ports]
        write(self.folder, files)

    def up(self, *options):
        for i in reversed(range(len(self.nodes))):
            self.start(i, *options, loaded=False)
        until(lambda: all(node.has_loaded() for node in self.nodes))
        assert {name: (self.folder / name).read_bytes() for name in self.files} == self.files
        return self.clients[0]

    def refusal(self, *options):
        ended = subprocess.run([SERVER, "--dir", self.folder, "--port", str(self.ports[0]), "--gossip-port", str(self.gossip[0]),
                                "--join", f"127.0.0.1:{self.gossip[:2][-1]}", "--new-cluster-ms", "0", *self.options, *options],
                               capture_output=True, text=True, timeout=120)
        assert ended.returncode == 1, ended.stderr
        return ended.stderr

    def __exit__(self, *how):
        self.nodes = list(filter(None, self.nodes))
        super().__exit__(*how)


def keys(client):
    return " ".join(sorted(key.decode() for key in run(client, "keys *")))


def value_of(ask, key):
    kind = ask(b"type", key)[1:].decode()
    name, *rest = {"string": b"get", "list": b"lrange 0 -1", "set": b"smembers", "hash": b"hgetall", "zset": b"zrange 0 -1 withscores",
                   "stream": b"xrange - +"}[kind].split()
    value = ask(name, key, *rest)
    if kind == "string" and value.startswith(b"HYLL"):
        value = ask(b"pfcount", key)
    if kind == "set":
        value = sorted(value)
    if kind == "zset":
        value = value[::2], [float(score) for score in value[1::2]]
    if kind == "hash":
        ends = ask(b"hpexpiretime", key, b"fields", b"%d" % (len(value) // 2), *value[::2])
        value = sorted(zip(value[::2], value[1::2], itertools.repeat(b":-1") if is_error(ends) else ends))
    if kind == "stream":
        about = ask(b"xinfo", b"stream", key)
        groups = [(group[:8], [(entry[:2], entry[3]) for entry in ask(b"xpending", key, group[1], b"-", b"+", b"1000")])
                  for group in ask(b"xinfo", b"groups", key)]
        value = value, about[about.index(b"last-generated-id") + 1], groups
    return kind, value, min(int(ask(b"pexpiretime", key)[1:]), int(MAX) - 1)  # anneal's latest time


def everything(port):
    ask, found = Connection(port).ask, {}
    for database in range(16):
        ask(b"select", b"%d" % database)
        found.update({(database, key): value_of(ask, key) for key in ask(b"keys", b"*")})
    return found, sorted(library[1] for library in ask(b"function", b"list"))


@contextlib.contextmanager
def real(name, folder, *options):
    if not shutil.which(PROGRAMS[name]):
        pytest.skip(f"{name} is not installed")
    port = free_port()
    server = Server([PROGRAMS[name], "--port", str(port), "--bind", "127.0.0.1", "--dir", str(folder), *LOGS, *options], port, str(folder))
    try:
        until(server.has_loaded)
        yield port
    finally:
        server.stop()


def is_played(command, name, may_flush):
    words = {word.upper() for word in command}
    if name == "6.2" and words & {b"RESTORE", MIN, MAX, *WAITS}:  # it stores a relative TTL, crashes, or waits for ever
        return False
    if b"LSET" in words and words & {MIN, MAX}:  # see versions.py
        return False
    return may_flush or not words & {b"FLUSHALL", b"FLUSHDB"}


def play_grammar(port, name, seed):
    """The grammar has few keys. Each round sets its keys aside, so that later ones do not hide a difference."""
    generator, client = Generator(random.Random(seed)), plain(port)
    for turn in range(20):
        connection = Connection(port)
        for command in generator.commands(300):
            if is_played(command, name, may_flush=turn == 0):
                connection.ask(*command)
        for key in connection.ask(b"keys", b"[^#]*"):
            connection.ask(b"copy", key, b"#%d" % turn + key)
        if turn in (5, 15):
            connection.ask(b"function", b"load", LIBRARY.format(f"f{turn}").encode())
        if turn == 10:
            run(client, "bgrewriteaof")
    until(lambda: not client.info("persistence")["aof_rewrite_in_progress"])


@pytest.mark.parametrize("name, preamble", [("7.0", "yes"), *(pytest.param(name, preamble, marks=pytest.mark.conda)
                                                              for name in PROGRAMS if name != "7.0" for preamble in ("yes", "no"))])
def test_the_keys_are_those_that_a_real_server_loads_from_its_aof(tmp_path, name, preamble):
    with real(name, tmp_path, "--aof-use-rdb-preamble", preamble, *["--aof-timestamp-enabled", "yes"] * (name != "6.2")) as port:
        play_grammar(port, name, name + preamble)
    files = {str(path.relative_to(tmp_path)): path.read_bytes() for path in tmp_path.rglob("*.*")}
    with real("7.0" if name == "6.2" else name, tmp_path) as port, Moved(files, *LOGS) as cluster:  # 6.2 lacks PEXPIRETIME
        loaded = status(cluster.up())
        (ours, libraries), theirs = everything(cluster.ports[0]), everything(port)
        assert (loaded["failed_names"], loaded["skipped_names"]) == ("none", "none")
        assert ours == theirs[0] and libraries == theirs[1] and len(ours) > 100 and loaded["commands"] > 300


def test_a_manifest_names_the_files_and_each_begins_in_database_0():
    manifest = b'# comment\nfile gone seq 1 type h\nseq 2 type i file "a b\\xc3\\xa4" startoffset 0 endoffset 9\n' \
               b'file base seq 7 type b\nfile empty seq 3 type i\nfile last seq 4 type i startoffset 9\n'
    files = {"d/my aof.manifest": manifest, "d/base": commands("rpush l 1", "select 1"), "d/empty": b"", "my aof": commands("set old 1"),
             "d/a bä": b"#TS:1700000000\r\n" + commands("rpush l 2"), "d/last": commands("multi", "rpush l 3", "exec")}
    with Moved(files, *LOGS, "--appenddirname", "d", "--appendfilename", "my aof") as cluster:
        node = cluster.up()
        assert (keys(node), run(node, "lrange l 0 -1")) == ("l", [b"1", b"2", b"3"])
        assert status(node)["loaded_bytes"] == status(node)["total_bytes"] > 0


@pytest.mark.parametrize("files, options, found, line", [
    ({"appendonly.aof": snapshot("a") + commands("set b 1")}, LOGS, "a b", "dump.rdb is not loaded: with appendonly yes"),
    ({"appendonly.aof": commands("set b 1"), MANIFEST: b"file appendonly.aof seq 1 type b\n"}, LOGS, "b", "manifest is loaded"),
    ({"appendonly.aof": b""}, LOGS, "", "dump.rdb is not loaded"),
    (aof(snapshot("a"), b""), LOGS, "a", "manifest is loaded"),
    (aof(snapshot("a"), b""), SAVES, "old", "manifest is not loaded: appendonly is no"),
    (aof(snapshot("a"), b""), (*LOGS, "--appendfilename", "x"), "old", "manifest is not loaded: appendfilename"),
    (aof(snapshot("a"), commands("set b 1", "del a")[:-1]), LOGS, "a b", "middle of a command: its last 19 bytes"),
    (aof(snapshot("a"), commands("set b 1", "multi", "del a")), LOGS, "a b", "middle of a transaction: its last 35 bytes"),
    (aof(snapshot("a"), commands("json.set j . 1", "lpush a 1", "set b 1")), LOGS, "a b", "2 commands .* FAILED.*: json.set=1,lpush=1"),
    ({**aof(snapshot("a"), b""), "dump.rdb.seen": b"seen: 25 bytes, checksum 0000000000000000\n"}, LOGS, "", "an earlier start has seen"),
    (aof(snapshot("a"), commands("wipe", "set b 1")), (*LOGS, "--rename-command", "flushall", "wipe"), "b", "manifest is loaded"),
], ids=itertools.count())
def test_the_log_says_what_is_loaded_and_what_is_not(files, options, found, line):
    with Moved({"dump.rdb": snapshot("old"), **files}, *options) as cluster:
        assert keys(cluster.up()) == found
        assert re.search(line, cluster.nodes[0].output())


def test_damage_ends_the_start_and_nothing_is_loaded():
    good, one = aof(snapshot("a"), commands("set b 1")), commands("set stray 1")
    with Moved(good, *LOGS, "--aof-load-truncated", "no") as cluster:
        for name, data, error in [
            (INCREMENT, one + b"del a\r\n" + one, "incr.aof: it is damaged at byte 31"),
            (INCREMENT, one + one[:-4] + bytes(4) + one, "incr.aof: it is damaged at byte 31"),
            (INCREMENT, one + one[:-1], "cut off at byte 31. aof-load-truncated yes"),
            (BASE, one + commands("multi"), "base.rdb: it is cut off at byte 31. Only the last"),
            (BASE, snapshot("stray")[:-1] + b"1", "base.rdb: its checksum is wrong"),
            (MANIFEST, good[MANIFEST] + b"file lost seq 2 type i\n", "lost cannot be read: No such file"),
            (MANIFEST, good[MANIFEST] + b"file x seq 1 type i\n", "line 3 is out of sequence"),
            (MANIFEST, good[MANIFEST] * 2, "line 3 names a second base"),
            (MANIFEST, good[MANIFEST][:-3], "line 2 is not of the form"),
            (MANIFEST, b"file ../x seq 1 type b\n", "line 1 has a path"),
            (MANIFEST, b"", "it names no file"),
        ]:
            write(cluster.folder, {**good, name: data})
            assert error in cluster.refusal()
        (cluster.folder / MANIFEST).unlink()
        assert "manifest: it is missing" in cluster.refusal()
        write(cluster.folder, good)
        assert keys(cluster.up()) == "a b"


def test_a_node_with_data_leaves_the_files_alone():
    with Moved({}, *LOGS) as cluster:
        run(cluster.up(), "set new 1")
        for files in aof(snapshot("old"), commands("del new")), {MANIFEST: b"damaged"}:
            cluster.nodes[0].kill()
            write(cluster.folder, files)
            assert keys(cluster.up()) == "new"
        assert "manifest is not loaded: this node or its cluster has data" in cluster.nodes[0].output()


def test_nothing_expires_during_the_replay_and_peers_get_only_its_result():
    base = snapshot("s:extended", "s:persisted", "s:ended", "s:counted", "s:kept", "s:old", "s:anew", "s:w7", ends_ms=PAST_MS)
    increment = commands(
        f"pexpireat s:extended {FAR_MS}", "incr s:persisted", "persist s:persisted", "incr s:counted", "set s:kept 2 keepttl",
        "rename s:old s:renamed", "persist s:renamed", "del s:anew", "incr s:anew", "set s:logout secret", "del s:logout",
        "rpush s:sorted 7", "sort s:sorted get s:w* store s:sorted", "hset s:hash a 1", f"pexpireat s:hash {PAST_MS}", "hset s:hash b 1",
        "hset s:fields a 1 b 1 c 1 d 1 e 1", f"hpexpireat s:fields {PAST_MS} fields 4 a b c d", f"hpexpireat s:fields {FAR_MS} fields 1 a",
        "hpersist s:fields fields 1 b", "hincrby s:fields c 1", f"hsetex s:field pxat {PAST_MS} fields 1 a 1", "hincrby s:field a 1")
    with Moved(aof(base, increment), *LOGS, "--final-deletes", "s: 600", nodes=2) as cluster:
        cluster.up()
        agree(cluster.clients)
        for node in cluster.clients:
            assert keys(node) == "s:anew s:extended s:fields s:persisted s:renamed s:sorted"
            assert run(node, "mget s:anew s:extended s:persisted s:renamed") == [b"1", b"1", b"2", b"1"]
            assert (run(node, "pexpiretime s:extended"), run(node, "lrange s:sorted 0 -1")) == (FAR_MS, [b"1"])
            assert run(node, "hpexpiretime s:fields fields 5 a b c d e") == [FAR_MS, -1, -2, -2, -1]
        assert run(node, "mset s:ended 1 s:hash 1 s:field 1", "exists s:ended s:hash s:field") == 3
        logged = b"".join(path.read_bytes() for path in pathlib.Path(cluster.dir).glob("*/anneal-log.*"))
        assert b"s:extended" in logged and b"s:logout" not in logged


def test_fields_keep_their_ttl():
    with Moved(aof(snapshot(), commands(f"hsetex h pxat {FAR_MS} fields 1 a 1")), *LOGS) as cluster:
        assert run(cluster.up(), "hpexpiretime h fields 1 a") == [FAR_MS]


def test_an_expired_key_of_a_dump_is_not_revoked():
    with Moved({"dump.rdb": snapshot("s:ended", ends_ms=PAST_MS)}, "--final-deletes", "s: 600") as cluster:
        assert run(cluster.up(), "append s:ended 2", "get s:ended") == b"2"


@pytest.mark.parametrize("when", [pytest.param("during", marks=pytest.mark.hunt), "after"])
@pytest.mark.parametrize("keeper", ["log", "save", "store", "peer"])
def test_a_kill_during_the_load_or_after_it_loses_no_key(tmp_path, keeper, when):
    options = {"log": LOGS, "save": SAVES, "peer": NO_DISK,
               "store": (*NO_DISK, "--object-store", f"file://{tmp_path}", "--segment-interval-ms", "60000")}[keeper]
    with Moved({"dump.rdb": snapshot(*map(str, range(50_000)))}, *options, nodes=1 + (keeper == "peer")) as cluster:
        for i in reversed(range(len(cluster.nodes))):
            cluster.start(i, loaded=False)
        until(lambda: cluster.nodes[0].has_loaded() or (when == "during" and (cluster.folder / "anneal-loading").exists()))
        cluster.nodes[0].kill()
        cluster.start(0)
        until(lambda: all(node.has_loaded() for node in cluster.nodes))
        agree(cluster.clients)
        assert run(cluster.clients[0], "dbsize") == 50_000
        assert not (cluster.folder / "anneal-loading").exists()


@contextlib.contextmanager
def half_loaded():
    """Node 0 has failed during its load, and node 1 has a part of the keys. Node 2 is not started."""
    files = aof(snapshot(), commands(*(f"rpush l{i} {'x' * 1000}" for i in range(8000))))
    with Moved(files, *LOGS, nodes=3) as cluster:
        cluster.start(1, "--join-patience-ms", "0")
        assert "OOM" in cluster.refusal("--maxmemory", "5mb", "--maxmemory-policy", "noeviction")
        yield cluster, (cluster.folder / "node-id").read_text().split()[0]


def test_peers_take_no_delete_until_a_load_that_was_cut_off_has_finished():
    with half_loaded() as (cluster, loader):
        def logout(i):
            return Connection(cluster.ports[i]).ask(b"del", b"l7999").decode()

        assert re.match(f"LOADING node {loader} .* ANNEAL FORGET {loader}", logout(1))
        assert "was interrupted, and they or the options" in cluster.refusal("--appendonly", "no")
        cluster.nodes[1].stop()
        cluster.start(1, "--join-patience-ms", "0", loaded=False)
        until(lambda: loader in logout(1))
        cluster.start(2, loaded=False)
        until(lambda: "clients get LOADING" in cluster.nodes[2].output())
        assert "waits for a load" in logout(2)
        cluster.start(0)
        until(lambda: all(node.has_loaded() for node in cluster.nodes))
        assert (logout(1), run(cluster.clients[1], "dbsize")) == (":1", 7999)
        assert not list(pathlib.Path(cluster.dir).glob("*/anneal-load*"))


def test_a_node_without_a_disk_does_not_leave_during_its_load():
    with Moved({"dump.rdb": snapshot("a")}, *NO_DISK, nodes=2) as cluster:
        cluster.start(1, "--join-patience-ms", "0")
        freeze(cluster.nodes[1].pid())
        try:
            cluster.start(0, loaded=False)
            run(cluster.clients[0], "client pause 600000 write")
        finally:
            os.kill(cluster.nodes[1].pid(), signal.SIGCONT)
        until((cluster.folder / "anneal-loading").exists)
        cluster.nodes[0].stop()
        assert b"left" not in run(cluster.clients[1], "anneal nodes") and not cluster.nodes[1].has_loaded()


def test_a_resumed_load_keeps_what_clients_have_done_after_its_node_was_forgotten():
    with half_loaded() as (cluster, loader):
        node, peer, _ = cluster.clients
        until(lambda: " is down" in cluster.nodes[1].output())
        assert not cluster.nodes[1].has_loaded()
        run(peer, f"anneal forget {loader}")
        until(lambda: cluster.nodes[1].has_loaded() and run(peer, "dbsize") > 2)
        deleted, changed, *_ = keys(peer).split()
        run(peer, f"del {deleted}", f"lset {changed} 0 new")
        cluster.start(0)
        agree([node, peer])
        assert (run(node, f"exists {deleted}"), run(node, f"lrange {changed} 0 -1")) == (0, [b"new"])
        assert node.eval("local n = 0 for i = 0, 7999 do n = n + redis.call('llen', 'l' .. i) end return n", 0) == 7999


def test_an_aof_that_exceeds_maxmemory_is_replayed_in_parts(tmp_path):
    value, count = "x" * 20_000, 1000
    lines = ["set flushed 1", "flushall", "select 1", *(f"mset a{i} {value} b{i} {i} c{i} 1" for i in range(count)), "json.set j . 1",
             *(f"rename b{i} d{i}" for i in range(count)), "del " + " ".join(f"c{i}" for i in range(count)), "swapdb 0 1"]
    with Moved(aof(snapshot(*"efgh"), commands(*lines)), *LOGS, "--maxmemory", "8mb", "--ssd-dir", str(tmp_path),
               "--ssd-max-size", "128mb") as cluster:
        write(cluster.folder, {INCREMENT: commands(*lines, "sort l by a* store l")})
        assert "need more than maxmemory at once" in cluster.refusal()
        write(cluster.folder, cluster.files)
        node = cluster.up()
        assert (run(node, "dbsize"), list(node.info("keyspace")), status(node)["failed"]) == (2 * count, ["db0"], 1)
        assert all(run(node, f"mget a{i} d{i}") == [value.encode(), b"%d" % i] for i in range(count))


@pytest.mark.hunt
def test_groups_voters_and_users_do_not_hinder_the_load():
    files = aof(snapshot("a", "b"), commands("multi", "rename a lock:1", "rename b c", "exec"))
    files["users.acl"] = b"user default on nopass ~* +@all -set -restore -rename\nuser app on >secret ~* +@all\n"
    with Moved(files, *LOGS, "--groups", "2", "--decided-keys", "lock:", "--voters", "3", "--voter", "yes", nodes=3) as cluster:
        cluster.own = {i: ["--group", group] for i, group in enumerate("aab")}
        cluster.up("--aclfile", str(cluster.folder / "users.acl"), "--acl-replicate", "yes", "--new-cluster-ms", "1000", *KEYED)
        connected(cluster.clients[:2])
        ask = Connection(cluster.ports[2]).ask
        until(lambda: [ask(b"get", key) for key in (b"lock:1", b"c", b"a")] == [b"1", b"1", None])


@pytest.mark.parametrize("loader", ["voter", pytest.param("other", marks=pytest.mark.hunt)])
def test_voters_that_serve_already_get_their_keys(loader):
    files = aof(snapshot("q:new", "q:lock", "a", ends_ms=FAR_MS), commands("rpush q:jobs 1 2", "select 2", "sadd queues q"))
    with Moved({}, *LOGS, "--decided-keys", "q:", "--decided-databases", "2", "--voters", "1", nodes=1 + (loader == "other")) as cluster:
        cluster.own = {len(cluster.nodes) - 1: ["--voter", "yes"]}
        node = cluster.up()
        until(lambda: Connection(cluster.ports[0]).ask(b"del", b"q:new") == b":0")
        cluster.nodes[0].stop()
        write(cluster.folder, files)
        cluster.start(0)
        assert (run(node, "get a"), run(node, "mget q:new q:lock"), run(node, "lrange q:jobs 0 -1")) == (b"1", [b"1", b"1"], [b"1", b"2"])
        assert (run(node, "pexpiretime q:lock"), run(plain(cluster.ports[0], db=2), "scard queues")) == (FAR_MS, 1)


def test_an_old_file_brings_no_job_back_into_a_cluster_with_only_decided_keys():
    with Moved({}, "--decided-keys", "q:", "--voters", "1", nodes=2) as cluster:
        cluster.own = {1: ["--voter", "yes"]}
        cluster.up()
        ask = Connection(cluster.ports[1]).ask
        until(lambda: ask(b"set", b"q:new", b"new") == b"+OK")
        until(lambda: b"keys=1" in ask(b"info", b"keyspace"))
        cluster.nodes[0].stop()
        write(cluster.folder, {"dump.rdb": snapshot("q:done")})
        cluster.start(0)
        assert ask(b"mget", b"q:new", b"q:done") == [b"new", None]
        assert "dump.rdb is not loaded" in cluster.nodes[0].output()


def test_an_old_file_brings_no_job_back_before_the_voters_have_a_leader():
    with Moved({}, "--decided-keys", "q:", "--voters", "3", "--voter", "yes", nodes=3) as cluster:
        cluster.up()
        until(lambda: Connection(cluster.ports[0]).ask(b"set", b"q:new", b"new") == b"+OK")
        for node in cluster.nodes:
            node.kill()
        write(cluster.folder, {"dump.rdb": snapshot("q:done")})
        cluster.up("--decided-election-ms", "3000")
        assert "dump.rdb is not loaded" in cluster.nodes[0].output()


@pytest.mark.parametrize("name", ["dump.rdb", "dump.rdb.seen", "appendonlydir"])
def test_a_link_to_a_missing_volume_is_not_taken_for_no_file(name):
    with Moved({"dump.rdb": snapshot("a")}, *LOGS) as cluster:
        (cluster.folder / name).unlink(missing_ok=True)
        (cluster.folder / name).symlink_to("unmounted/file")
        assert re.search(f"cannot load .*{name}.*No such file", cluster.refusal())


def test_a_logout_at_a_peer_is_not_undone_by_the_load():
    with Moved({"dump.rdb": snapshot(*map(str, range(50_000)))}, nodes=2) as cluster:
        cluster.start(1, "--join-patience-ms", "0")
        ask = Connection(cluster.ports[1]).ask
        cluster.start(0, loaded=False)
        until(lambda: (cluster.folder / "anneal-loading").exists() or cluster.nodes[0].has_loaded())
        until(lambda: not is_error(ask(b"del", b"49999")))
        until(cluster.nodes[0].has_loaded)
        agree(cluster.clients)
        assert (ask(b"exists", b"49999"), ask(b"dbsize")) == (b":0", b":49999")


@pytest.mark.hunt
def test_the_load_waits_for_a_member_that_is_down():
    with Moved({}, nodes=3) as cluster:
        cluster.up()
        connected(cluster.clients)
        cluster.nodes[0].kill()
        cluster.nodes[2].kill()
        write(cluster.folder, {"dump.rdb": snapshot("a")})
        cluster.start(0, loaded=False)
        until(lambda: "waits for all members" in cluster.nodes[0].output())
        until(cluster.nodes[1].has_loaded)
        cluster.start(2)
        until(cluster.nodes[0].has_loaded)
        assert keys(cluster.clients[0]) == "a"


def test_a_group_that_joins_after_the_slots_are_given_out_reports_its_file():
    with Moved({"dump.rdb": snapshot("a")}, nodes=2) as cluster:
        cluster.start(1, "--group", "b", "--join", "")
        until(lambda: Connection(cluster.ports[1]).ask(b"del", b"a") == b":0")
        cluster.start(0, "--group", "a")
        assert re.search(b"unloaded_files: .*dump.rdb is not loaded.*groups have slots", run(cluster.clients[0], "anneal doctor"))
        (cluster.folder / "dump.rdb").unlink()
        assert b"no findings" in run(cluster.clients[0], "anneal doctor")


def test_an_aof_alone_needs_no_option_and_its_keys_outlast_a_restart():
    with Moved(aof(snapshot("a", "b"), commands("set c 1"))) as cluster:
        assert run(cluster.up(), "del a") == 1
        cluster.nodes[0].stop()
        assert (keys(cluster.up()), status(cluster.clients[0])["unloaded"]) == ("b c", "none")


def test_appendonly_must_choose_between_a_dump_and_an_aof():
    with Moved({"dump.rdb": snapshot("old"), **aof(snapshot("a"), b"")}) as cluster:
        assert "appendonly yes" in cluster.refusal()
        assert keys(cluster.up(*LOGS)) == "a"
