"""The configuration of a Redis, Valkey or KeyDB is as safe here as there: defaults, guards and users."""
import contextlib
import os
import pathlib
import re
import resource
import shlex
import signal
import subprocess

import pytest
import redis
from groups import key_in, serve
from servers import ROOT, SERVER, Cluster, Server, free_port, until
from voters import voting

pytestmark = pytest.mark.long
SAVE = "3600 1 300 100 60 10000"
DUMP = b"REDIS0009\xfe\x00\x00\x03old\x011\xff" + bytes(8)


def talker(port):
    """Returns a function that sends a line, and returns the reply, or "-" and the text of an error."""
    connection = redis.Connection("127.0.0.1", port, decode_responses=True, socket_timeout=60)

    def ask(line):
        connection.send_command(*shlex.split(line))
        try:
            return connection.read_response()
        except redis.ResponseError as error:
            return f"-{error}"
    return ask


@contextlib.contextmanager
def running(folder, *arguments, program=SERVER):
    port = free_port()
    own = ["--gossip-port", str(free_port()), "--threads", "1", "--shards", "4"] if program == SERVER else []
    server = Server([program, *map(str, arguments), "--port", str(port), "--bind", "127.0.0.1", "--dir", str(folder), *own], port, folder)
    try:
        until(server.has_loaded)
        yield server, talker(port)
    finally:
        server.discard()


def file_with(folder, name, text):
    (folder / name).parent.mkdir(exist_ok=True)
    (folder / name).write_text(text)
    return folder / name


@pytest.mark.parametrize("text, save, value", [("", "", "v"), ("appendonly no", SAVE, "v"), ('appendonly no\nsave ""', "", None)])
def test_a_file_keeps_the_keys_unless_it_turns_off_both_ways(tmp_path, text, save, value):
    file = file_with(tmp_path, "redis.conf", text)
    with running(tmp_path, file) as (_, ask):
        assert ask("set k v") == "OK" and ask("config rewrite") == "OK"
    with running(tmp_path, file) as (_, ask):
        assert (ask("get k"), ask("config get save")[1]) == (value, save)


def test_a_node_goes_on_saving_when_the_dump_is_removed(tmp_path, monkeypatch):
    (tmp_path / "dump.rdb").write_bytes(DUMP)
    monkeypatch.setenv("ANNEAL_APPENDONLY", "no")
    for count in 2, 3, 4:
        with running(tmp_path) as (_, ask):
            assert ask("incr old") == count
        for file in tmp_path.glob("dump.rdb*"):
            file.unlink()
    with running(tmp_path, "--save") as (_, ask):
        assert ask("config get save") == ["save", ""]
    monkeypatch.setenv("ANNEAL_SAVE", '""')
    with running(tmp_path) as (_, ask):
        assert ask("config get save") == ["save", ""]


def limit_files(node, size):
    resource.prlimit(node.pid(), resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))


def fail_checkpoint(node, ask):
    limit_files(node, 20_000)
    assert ask(f"set large {os.urandom(30_000).hex()}") == "OK" and "failed" in ask("save")


def test_a_failed_checkpoint_stops_writes_and_delays_the_exit(tmp_path):
    with running(tmp_path, file_with(tmp_path, "redis.conf", "appendonly no")) as (node, ask):
        fail_checkpoint(node, ask)
        assert "MISCONF" in ask("set k 1") and "MISCONF" in ask("""eval "redis.call('set', 'k', 1)" 0""") and ask("get k") is None
        limit_files(node, resource.RLIM_INFINITY)
        until(lambda: ask("save") == "OK")
        assert ask("set k 2") == "OK"
        fail_checkpoint(node, ask)
        os.kill(node.pid(), signal.SIGTERM)
        until(lambda: "does not stop before its data are saved" in node.output())
        limit_files(node, resource.RLIM_INFINITY)
        assert node.process.wait(60) == 0
    with running(tmp_path, tmp_path / "redis.conf") as (node, ask):
        assert ask("get k") == "2"
        fail_checkpoint(node, ask)
        assert ask("config set stop-writes-on-bgsave-error no") == "OK" and ask("set k 3") == "OK"


@pytest.mark.parametrize("line", ["shutdown", "shutdown force", "shutdown nosave"])
def test_an_operator_can_stop_a_node_that_cannot_save(tmp_path, line):
    with running(tmp_path, file_with(tmp_path, "redis.conf", "appendonly no")) as (node, ask):
        fail_checkpoint(node, ask)
        with pytest.raises(redis.ConnectionError):
            ask(line)
        if line == "shutdown":
            until(lambda: "send SIGINT" in node.output())
            os.kill(node.pid(), signal.SIGINT)
        assert (node.process.wait(60) == 0) == ("nosave" in line)


def test_a_full_disk_does_not_delay_the_exit_if_the_store_has_the_data(tmp_path):
    options = file_with(tmp_path, "redis.conf", "appendonly no"), "--object-store", f"file://{tmp_path}/store"
    (tmp_path / "store").mkdir()
    with running(tmp_path, *options) as (node, ask):
        (tmp_path / "anneal-checkpoint.tmp").mkdir()
        assert ask("set k 1") == "OK" and "failed" in ask("save")
        until(lambda: "object_store_behind_ms:0\r" in ask("info everything"))
        os.kill(node.pid(), signal.SIGTERM)
        assert node.process.wait(60) == 1
    with running(tmp_path, *options) as (_, ask):
        assert ask("get k") == "1"


def test_the_file_of_a_replica_or_cluster_node_gets_the_lines_to_write(tmp_path):
    file = file_with(tmp_path, "a.conf", "replicaof 127.0.0.1 1\ncluster-enabled yes")
    error = subprocess.run([SERVER, file], capture_output=True, text=True, timeout=60).stderr
    assert re.search("a.conf:1: .*'join HOST.*IMPORT.*\n.*a.conf:2: .*'cluster-client-port PORT'.*each primary", error)


def test_scripts_of_valkey_run(tmp_path):
    with running(tmp_path) as (_, ask):
        assert ask("""eval "return server.call('incr', KEYS[1])" 1 n""") == 1 and "readonly" in ask('eval "server.call = 1" 0')
        library = "#!lua name=v\nserver.register_function('f', function(keys) return server.call('incr', keys[1]) end)"
        assert ask(f'function load "{library}"') == "v" and ask("fcall f 1 n") == 2


def test_writes_need_as_many_peers_as_the_option_says():
    with Cluster(2, "--shards", "4", "--min-slaves-to-write", "1") as cluster:
        ask = talker(cluster.ports[0])
        until(lambda: ask("set k 1") == "OK")
        assert ask("config set min-replicas-to-write 2") == "OK" and "NOREPLICAS" in ask("set k 2") and ask("get k") == "1"
        assert ask("config set min-replicas-to-write 1") == "OK"
        until(lambda: ask("set k 1") == "OK")
        cluster.nodes[1].stop()
        until(lambda: "NOREPLICAS" in ask("set k 3"))
        assert ask("config set min-replicas-max-lag 0") == "OK" and ask("set k 4") == "OK"


def test_only_values_that_ask_for_a_guard_get_a_warning(tmp_path):
    guards = ["tls-replication yes", "masterauth hunter2", "replica-priority 0", "tls-allowlist a b", "loadmodule /lib/rejson.so",
              "maxmemory-policy allkeys-lrm", "tcp-backlog 100000"]
    others = ["tls-cluster no", "slave-priority 100", "replica-read-only no", "enable-protected-configs no", "lua-time-limit 0"]
    file = file_with(tmp_path, "a.conf", "\n".join(guards + others))
    with running(tmp_path, file) as (node, ask):
        assert [n for n, line in enumerate(guards + others) if f"a.conf:{n + 1}: '{line.split()[0]}" in node.output()] == [*range(7)]
        assert "hunter2" not in node.output() and ask("config get busy-reply-threshold")[1] == "0"
        assert ask("config set lua-time-limit 900") == "OK" and ask("config rewrite") == "OK"
    with running(tmp_path, file) as (_, ask):
        for name, value in ("lua-time-limit", "900"), ("maxmemory-policy", "allkeys-lru"), ("tcp-backlog", "65535"):
            assert ask(f"config get {name}") == [name, value]


@pytest.mark.parametrize("option, has_channels", [("hz", False), ("server-threads", True)])
def test_users_of_other_servers_are_read(tmp_path, option, has_channels):
    file_with(tmp_path, "users.acl", "user app on nopass ~* alldbs +@all -pfdebug -@json -json.del -debug|reload -@replication\n")
    with running(tmp_path, "--aclfile", "users.acl", "--" + option, 2) as (node, ask):
        assert (ask("acl dryrun app publish c m") == "OK") == has_channels != ("'app' may use no channel" in node.output())
        assert "no permissions" in ask("acl dryrun app sync") and "-pfdebug -@json" in ask("acl list")[0]
        assert "Unknown command" in ask("acl setuser app -flushal")


def test_a_user_stays_in_its_databases(tmp_path):
    with running(tmp_path, "--user", "app on nopass ~* +@all db=2,1 (+get ~open db=0)") as (node, admin):
        ask = talker(node.port)
        assert ask("auth app x") == "OK" and ask("get open") is None and len(ask("script load return")) == 40
        for line in "get k", "set open 1", "keys *", "dbsize", "flushdb", "move k 1", "eval return 0":
            assert "access database" in ask(line), line
        assert [ask(line) for line in ("multi", "select 1", "set k v", "copy k k db 2", "exec")][-1] == ["OK", "OK", 1]
        for line in "move k 0", "copy k j db 3", "swapdb 1 0", "flushall", "purge t", """eval "redis.call('select', 0)" 0""", "select 3":
            assert "access database" in ask(line), line
        assert admin("acl log 1")[0][3:8:4] == ["database", "3"] and "db=1,2" in admin("acl getuser app")
        assert [ask(line) for line in ("multi", "select 2", "del k")][-1] == "QUEUED" and admin("acl setuser app db=1") == "OK"
        ask("exec")
        assert admin("select 2") == "OK" and admin("get k") == "v"
        assert all(admin(f"acl setuser app {rule}").startswith("-") for rule in ("db=", "db=1,", "db=-1", "db=x"))


def installed(name, package):
    prefix = pathlib.Path(ROOT, "build/conda", name)
    install = ["sh", f"{ROOT}/net/package/deps/conda.sh", prefix, package]
    if not (prefix / "bin/redis-server").exists() and subprocess.run(install).returncode:
        pytest.skip(f"{package} cannot be installed")
    return prefix


@pytest.mark.conda
@pytest.mark.parametrize("name, package", [("redis-6.2", "redis-server=6.2"), ("redis", "redis-server"), ("valkey", "valkey-server")])
def test_a_rewritten_file_with_every_option_and_command_is_read(tmp_path, name, package):
    prefix = installed(name, package)
    stock = "".join(path.read_text() for path in prefix.glob("etc/redis.conf"))
    file = file_with(tmp_path, "a.conf", re.sub(r"(?m)^(dir|pidfile) .*", "", stock))
    with running(tmp_path, file, "--pidfile", tmp_path / "pid", program=str(prefix / "bin/redis-server")) as (_, ask):
        names = [*ask("acl cat fast"), *ask("acl cat slow"), *("@" + category for category in ask("acl cat"))]
        for n, rule in enumerate(names):
            assert ask(f"acl setuser u{n} on +@all -{rule}") == "OK"
        assert ask("config rewrite") == "OK"
        options = ask("config get *")
    file.write_text(file.read_text() + "".join(f'{option} "{value}"\n' for option, value in zip(options[::2], options[1::2])))
    with running(tmp_path, file) as (_, ask):
        assert len(ask("acl users")) == len(names) + 1
        assert "no permissions to run" in ask(f"acl dryrun u{names.index('flushall')} flushall")


def test_the_node_that_has_a_key_applies_the_guards():
    with voting(2, 1, "--groups", "2", "--shards", "4", groups="ab") as (cluster, clients):
        serve(clients, "ab")
        clients[0].config_set("min-replicas-to-write", 1)
        for ask in map(talker, cluster.ports):
            assert "NOREPLICAS" in ask(f"set {key_in(0, 2)} v")
            assert ask("acl setuser app on nopass ~* +@all db=1") == ask("auth app x") == ask("select 1") == "OK"
            for key in key_in(1, 2), "lock:a":
                assert [ask(line) for line in ("multi", f"set {key} v", "exec")][-1] == ["OK"]
                assert "access database" in ask(f"""eval "redis.call('select', 0)" 1 {key}""")
