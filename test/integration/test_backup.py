"""anneal-server --backup and --restore, and copies that lack values: a backup is whole, or the tools say that it is not."""
import glob
import os
import random
import shutil
import socket
import subprocess

import pytest
import redis
from certificates import Authority
from groups import client, grouped, plan, settle
from made_up_aws import Aws
from servers import SERVER, Cluster, connected, free_port, keys_in_memory, until
from test_export import FAR_MS, INSPECT, LIBRARY, run, state_in
from test_store_memory import CACHE, OPTIONS, on_bucket
from voters import voting

FEW = ("--shards", "8")
PAGES = {f"page:{n}": f"{n:05}" * 4000 for n in range(600)}


def call(*words, **environment):
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=300, env={**os.environ, **environment})
    return done.returncode, done.stdout + done.stderr


def tool(action, path, port, *options, fails_with=None):
    code, said = call(SERVER, f"--{action}", path, f"redis://127.0.0.1:{port}", *options)
    assert code == bool(fails_with) and (fails_with or "") in said, said
    return said


def memcached(cluster, request):
    with socket.create_connection(("127.0.0.1", cluster.memcached[0]), 60) as s:
        s.sendall(request + b"\r\n")
        return s.makefile("rb").readline()


def revocations(c):
    cursor, found = None, set()
    while cursor != "0":
        cursor, some = c.execute_command("REVOCATIONS", cursor or 0, "COUNT", 7)
        found |= {(key, user) for key, _, user in some}
    return found


def write_pages(c):
    run(c, [("SET", key, value) for key, value in PAGES.items()])


def restored_pages(path):
    with Cluster(1, *FEW) as new:
        tool("restore", path, new.ports[0])
        return {key: value for key, value in zip(PAGES, client(new, 0).mget(list(PAGES))) if value}


def with_ssd(folder):
    return "--appendonly", "yes", "--maxmemory", "4mb", "--ssd-max-size", "256mb", "--ssd-dir", str(folder / "ssd"), *FEW


@pytest.fixture
def path(tmp_path):
    return tmp_path / "backup"


def test_a_restore_after_flushall_gives_back_all_that_clients_saw(path):
    with Cluster(1, *FEW, memcached=True) as cluster:
        c, port = client(cluster, 0), cluster.ports[0]
        run(c, [("SET", "", ""), ("SET", b"\xffanneal\x01k", b"\0"), ("SET", "page", "v", "PXAT", FAR_MS, "TAG", "t"), ("INCR", "n"),
                ("RPUSH", "list", "a", "b"), ("SADD", "set", "a"), ("TAG", "set", "t"), ("ZADD", "zset", 1.5, "a"),
                ("HSETEX", "hash", "PXAT", FAR_MS, "FIELDS", 1, "f", "v"), ("XADD", "jobs", "*", "f", "v"),
                ("XGROUP", "CREATE", "jobs", "g", 0), ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "jobs", ">"),
                ("SET", "purged", "v", "TAG", "old"), ("PURGE", "old"), ("REVOKE", "sess", "EX", 900), ("FUNCTION", "LOAD", LIBRARY)])
        client(cluster, 0, db=3).mset({f"k{n}": n for n in range(20)})
        c.swapdb(3, 9)
        memcached(cluster, b"set item 42 0 1\r\nv")
        sha, before = c.script_load("return 7"), state_in(port)
        assert "whole: 30 keys, 1 revocations, 1 libraries, 1 scripts" in tool("backup", path, port)
        assert call(INSPECT, path, "verify")[0] == 0 and path.stat().st_mode & 0o077 == 0
        tool("restore", path, port, fails_with="the cluster has keys")
        run(c, [("FLUSHALL",), ("UNREVOKE", "*"), ("SCRIPT", "FLUSH"), ("FUNCTION", "FLUSH"), ("SWAPDB", 3, 9)])
        tool("restore", path, port)
        tool("restore", path, port, "--replace")
        assert state_in(port) == before
        assert c.execute_command("HPEXPIRETIME", "hash", "FIELDS", 1, "f") == [FAR_MS]
        assert (c.evalsha(sha, 0), c.fcall("hello", 0), revocations(c)) == (7, "hello", {("sess", "default")})
        assert memcached(cluster, b"get item") == b"VALUE item 42 1\r\n"
        assert run(c, [("PURGE", "t"), ("EXISTS", "page", "set"), ("REVOKE", "n", "EX", 900)])[1] == 0
        assert "1 of these were left out" in tool("restore", path, port, "--replace") and not c.exists("n")


def test_nothing_is_restored_from_a_damaged_file_or_into_a_cluster_that_does_not_fit(path):
    with Cluster(1, *FEW) as old, Cluster(1, *FEW, "--cluster-name", "other", "--databases", "2") as new:
        client(old, 0).execute_command("SET", "page", "v", "TAG", "t")
        tool("backup", path, old.ports[0])
        tool("restore", path, new.ports[0], fails_with="cluster-name: anneal")
        client(old, 0, db=2).set("k", "v")
        tool("backup", path, old.ports[0])
        tool("restore", path, new.ports[0], fails_with="more databases")
        path.write_bytes(path.read_bytes()[:-1])
        tool("restore", path, new.ports[0], fails_with="ends early")
        assert call(INSPECT, path, "verify")[0] == 1 and not client(new, 0).dbsize()
        tool("backup", path.parent, old.ports[0], fails_with="not a regular file")
        assert call(SERVER, "--backup")[0] == call(SERVER, "--restore", path, "nonsense")[0] == 2


@pytest.mark.long
def test_with_tls_and_users(path, tmp_path):
    authority, port = Authority(tmp_path), free_port()
    users = ["--user", "all on >p %R~* +anneal|backup", "--user", "some on >p ~k* +@all"]
    with Cluster(1, *FEW, "--tls-port", str(port), *authority.server_options(), *users):
        def backs_up(login, **environment):
            return call(SERVER, "--backup", path, f"rediss://{login}@127.0.0.1:{port}", *authority.server_options(), **environment)[1]

        assert "NOPERM" in backs_up("some:p") and "WRONGPASS" in backs_up("all:q") and not path.exists()
        assert "whole" in backs_up("all:", REDISCLI_AUTH="p")


@pytest.mark.long
def test_values_on_an_ssd_are_in_a_backup_and_a_copy_without_them_says_so(path, tmp_path):
    with Cluster(1, *with_ssd(tmp_path)) as cluster:
        c = client(cluster, 0)
        write_pages(c)
        tool("backup", path, cluster.ports[0])
        c.save()
        cluster.nodes[0].kill()
        for action in "verify", "dump", "rdb":
            code, said = call(INSPECT, cluster.nodes[0].dir, action)
            assert code and "keys are missing" in said
        shutil.rmtree(tmp_path / "ssd")
        assert "keys are missing" in cluster.start(0).output()
        tool("backup", path, cluster.ports[0], fails_with="no node has the values")
        assert glob.glob(f"{path}*") == [str(path)]
    assert restored_pages(path) == PAGES


@pytest.mark.long
def test_through_a_node_that_evicts_and_while_its_peer_is_down(path):
    with Cluster(2, *FEW, own={1: ["--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru"]}) as cluster:
        large, small = client(cluster, 0), client(cluster, 1)
        connected([large, small])
        write_pages(large)
        tool("backup", path, cluster.ports[1])
        assert restored_pages(path) == PAGES and keys_in_memory(small) < len(PAGES)
        cluster.nodes[1].kill()
        tool("backup", path, cluster.ports[0], "--patience", 0, fails_with="unreachable")
        assert call(INSPECT, path, "verify")[0] == 0
        assert "PARTIAL: 600 keys" in tool("backup", path, cluster.ports[0], "--partial")
        assert call(INSPECT, path, "verify")[0] == 1
        tool("restore", path, cluster.ports[0], "--replace", fails_with="needs --partial")
        cluster.nodes[0].kill()
        shutil.rmtree(cluster.nodes[0].dir)
        cluster.start(0)
        tool("backup", path, cluster.ports[0], "--patience", 0, fails_with="unreachable")


@pytest.mark.long
def test_while_slots_move_and_while_a_group_is_down(path):
    with grouped("abc") as (cluster, clients):
        clients[0].mset({f"key:{n}": "v" * 50 for n in range(30000)})
        clients[0].execute_command("REVOKE", *range(50), "EX", 900)

        def is_drained():
            assert "30000 keys, 50 revocations" in tool("backup", path, cluster.ports[1])
            return not clients[1].info("groups")["group_slots"]

        plan(clients[0], "DRAIN", "b", "LIMIT", "400kb")
        until(is_drained)
        settle(clients)
        assert clients[2].execute_command("UNREVOKE", "*") == 50
        plan(clients[0], "REBALANCE")
        until(lambda: clients[1].info("groups")["group_slots"])
        settle(clients)
        assert not revocations(clients[0])
        cluster.nodes[2].kill()
        tool("backup", path, cluster.ports[0], "--patience", 0, "--partial", fails_with="CLUSTERDOWN")


@pytest.mark.long
def test_decided_keys_and_groups_with_their_revocations(path):
    with voting(3, 3, *FEW, "--groups", "2", "--user", "shop on >p ~* &* +@all", groups="aab") as (cluster, clients):
        c, shop = clients[2], client(cluster, 2, username="shop", password="p")
        revoked = [f"{prefix}:out{n}" for prefix in ("lock", "sess") for n in range(10)]
        run(c, [("SET", f"{prefix}:{n}", n) for prefix in ("lock", "key") for n in range(1500)])
        run(shop, [("REVOKE", key, "EX", 900) for key in revoked])
        client(cluster, 0, db=2).rpush("jobs", "a", "b")
        before = state_in(cluster.ports[2])
        assert "3001 keys, 20 revocations" in tool("backup", path, cluster.ports[1])
        assert c.execute_command("UNREVOKE", "*", "USER", "shop") == 20
        until(lambda: all(c.set(key, 1) for key in revoked))
        c.flushall()
        tool("restore", path, cluster.ports[2])
        assert state_in(cluster.ports[2]) == before and revocations(c) == {(key, "shop") for key in revoked}


@pytest.mark.long
def test_owners_and_ends_of_revocations_outlast_a_restart_and_a_new_rule_of_decided_keys():
    with Cluster(1, *FEW, "--appendonly", "yes", "--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru",
                 "--user", "shop on >p ~shop:* +@all") as cluster:
        with pytest.raises(redis.ResponseError, match="for this application"):
            run(client(cluster, 0, username="shop", password="p"), [("REVOKE", f"shop:{n}", "EX", 900) for n in range(5000)])
        run(client(cluster, 0), [("REVOKE", "back", "lock:1", "EX", 900), ("SAVE",), ("UNREVOKE", "back"), ("SET", "back", "v")])
        cluster.nodes[0].kill()
        cluster.start(0, "--voter", "yes", "--voters", "1", "--decided-keys", "lock:", "--decided-timeout-ms", "60000")
        with pytest.raises(redis.ResponseError, match="for this application"):
            client(cluster, 0, username="shop", password="p").execute_command("REVOKE", "shop:new", "EX", 900)
        c = client(cluster, 0)
        until(lambda: c.info("decided")["decided_available"])
        assert run(c, [("REVOKE", "sess", "EX", 9), ("GET", "back"), ("SET", "lock:1", "v"), ("UNREVOKE", "lock:*")]) == [0, "v", None, 1]


@pytest.mark.long
def test_a_store_that_has_only_ghosts_of_some_values_does_not_verify(monkeypatch):
    """Only the small node has the store. It evicts its writes while the store is away."""
    monkeypatch.setenv("no_proxy", "*")
    with Aws() as aws, Cluster(2, *OPTIONS, own={0: CACHE + on_bucket(aws)}) as cluster:
        small = client(cluster, 0)
        connected([small, client(cluster, 1)])
        with aws.lock:
            for n in range(2000):
                small.set(n, os.urandom(20000))

        def reports_ghosts():
            code, said = call(INSPECT, "s3://b/p", "verify", *on_bucket(aws))
            return code == 1 and "keys are missing" in said

        until(reports_ghosts)
        cluster.nodes[0].kill()


@pytest.mark.long
@pytest.mark.parametrize("prefix", ["list", "lock"])
def test_items_that_clients_keep_moving_are_there_once(path, prefix):
    lists, items = [f"{prefix}:{n}" for n in range(40)], [f"{n:04}" * 500 for n in range(400)]
    with voting(3, 3) as (cluster, (_, c, _)):
        run(c, [("RPUSH", lists[n % len(lists)], item) for n, item in enumerate(items)])
        with subprocess.Popen([SERVER, "--backup", path, f"redis://127.0.0.1:{cluster.ports[0]}"]) as backup:
            while backup.poll() is None:
                c.execute_command("BLMOVE", *random.sample(lists, 2), "LEFT", "RIGHT", 0.01)
        assert backup.returncode == 0
    with Cluster(1, *FEW) as new:
        tool("restore", path, new.ports[0])
        assert sorted(item for name in lists for item in client(new, 0).lrange(name, 0, -1)) == items
