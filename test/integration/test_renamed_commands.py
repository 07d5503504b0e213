"""rename-command."""
import socket
import subprocess

import pytest
from groups import key_in, serve
from servers import NO_DISK, SERVER, Cluster, until
from test_from_redis import file_with, running, talker
from voters import voting

pytestmark = pytest.mark.long
LINES = ['FLUSHALL ""', 'flushdb ""', 'pfdebug ""', "CONFIG hidden-" + "c" * 40, "SET put", "MGET many", "MULTI begin", "SELECT use",
         "INCR spare", "DECR INCR", "spare DECR"]
CONFIG = LINES[3].split()[1]
OPTIONS = [word for line in LINES for word in ("--rename-command", line)]
TEXT = "".join(f"rename-command {line}\n" for line in LINES)


def script(command, key, before=""):
    return f"""eval "{before} return redis.pcall('{command}', KEYS[1], 7)" 1 {key}"""


def test_clients_see_what_they_see_of_redis(tmp_path):
    lines = ["flushall", "config", "config get port", "set k 1", "PUT k 1", "put k", "incr k", "decr k", "spare k", f"{CONFIG} get timeout",
             "multi", "begin", "put k 2", "many k", "exec", "begin", "flushdb", "exec", script("put", "k"), "get k",
             "command info set flushall config|get", "command getkeys put a b", "command getkeys set a b",
             "command list filterby pattern flush*", "command list filterby pattern mget", "acl setuser u on ~* +put",
             "acl setuser u on ~* +set -flushall", "acl dryrun u put a b", "acl dryrun u set a b"]
    file, replies = file_with(tmp_path, "a.conf", TEXT + 'save ""'), []
    for program in "redis-server", SERVER:
        with running(tmp_path, file, program=program) as (_, ask):
            replies.append([ask(line) for line in lines] + [row[:2] for row in ask(f"command info put {CONFIG}|get")])
            assert "Unknown Redis command" in ask(script("set", "k")) and ask("command count") == len(ask("command"))
    assert replies[0] == replies[1]


def test_new_names_and_passwords_stay_secret_and_survive_a_rewrite(tmp_path):
    file = file_with(tmp_path, "a.conf", "slowlog-log-slower-than 0")
    for options in OPTIONS, OPTIONS, []:
        with running(tmp_path, file, *options, *NO_DISK) as (node, ask):
            seen = [ask(line) for line in (f"{CONFIG} set masterauth hunter2", "config set requirepass hunter2", f"{CONFIG} get *",
                                           f"{CONFIG} help", 'eval "redis.pcall(unpack(ARGV))" 0 config set requirepass hunter2',
                                           "command", "info everything", "slowlog get -1")]
            assert "masterauth" in repr(seen[-1]) and not any(word in repr(seen) + node.output() for word in ("hunter2", CONFIG))
            assert ask(f"{CONFIG} rewrite") == "OK" and ask("incr n") == -1


@pytest.mark.parametrize("line, why", [("flushal x", "no such command"), ("get set", "another command"), ("get", "its new name"),
                                       ("config|set x", "subcommand"), ('"" x', "no such command")])
def test_a_wrong_line_stops_the_start(tmp_path, line, why):
    done = subprocess.run([SERVER, "--port", "0", "--dir", tmp_path, "--rename-command", line], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and why in done.stderr


def test_forwarded_commands_have_the_names_of_their_clients_node():
    with voting(2, 1, "--groups", "2", "--shards", "8", "--appendonly", "yes", groups="ab") as (cluster, clients):
        serve(clients, "ab")
        cluster.nodes[1].stop()
        cluster.start(1, *OPTIONS)
        serve(clients, "ab")
        plain, ask = map(talker, cluster.ports)
        far, near = key_in(0, 2), key_in(1, 2)
        for key in far, near, "lock:a":
            until(lambda: ask(f"put {key} 1") == plain(f"set {key} 1") == "OK")
            assert [ask(line) for line in ("begin", f"incr {key}", script("put", key), "exec")][-1] == [0, "OK"]
            for before in "", "for i = 1, 3000000 do end":
                assert ask(script("put", key, before)) == plain(script("set", key, before)) == "OK"
                assert "Unknown" in ask(script("set", key, before)) and "Unknown" in plain(script("put", key, before))
        with socket.create_connection(("127.0.0.1", cluster.ports[1]), 60) as s, s.makefile() as replies:
            s.sendall(f"strlen {far}\r\nflushall\r\nput {far} 8\r\n".encode())
            assert [replies.readline()[:3] for _ in range(3)] == [":1\n", "-ER", "+OK"]
        assert ask(f"many {far} {near}") == ["8", "7"] and ask(f"rename {far} {near}") == "OK"
        assert plain("flushall") == "OK" and ask("dbsize") == 0


def test_imports_and_tools_work_and_memcached_is_no_way_around(tmp_path):
    file = file_with(tmp_path, "a.conf", TEXT + "repl-diskless-sync-delay 0")
    with running(tmp_path, file, program="redis-server") as (source, origin), Cluster(1, *OPTIONS, memcached=True) as cluster:
        ask = talker(cluster.ports[0])
        assert origin("put a 1") == ask(f"anneal import redis://127.0.0.1:{source.port}") == "OK"
        until(lambda: ask("get a") == "1")
        for line in "begin", "put b 2", "incr a", "exec", "incrbyfloat c 1.5":  # Redis sends the last one as SET
            origin(line)
        until(lambda: ask("many a b c") == ["0", "2", "1.5"])
        assert ask("anneal import end") == "OK"
        with socket.create_connection(("127.0.0.1", cluster.memcached[0]), 60) as s, s.makefile() as replies:
            s.sendall(b"flush_all\r\nget b\r\n")
            assert "disabled" in replies.readline() and replies.readline() == "VALUE b 0 1\n"
        for tool in "--backup", "--restore":
            subprocess.run([SERVER, tool, tmp_path / "backup", f"redis://127.0.0.1:{cluster.ports[0]}", *OPTIONS], check=True, timeout=120)
            assert ask("del a b c") == 3


def test_an_aof_with_new_names_is_loaded_although_peers_are_missing(tmp_path):
    file = file_with(tmp_path, "a.conf", TEXT + 'appendonly yes\nsave ""')
    with running(tmp_path, file, program="redis-server") as (_, origin):
        for line in "begin", "put b 2", "incr a", "exec", "incrbyfloat c 1.5":
            origin(line)
    with running(tmp_path, file, "--min-replicas-to-write", 1) as (_, ask):
        assert ask("many a b c") == ["-1", "2", "1.5"] and "NOREPLICAS" in ask("put a 1")
