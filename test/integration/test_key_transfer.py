"""Keys of every type keep all their attributes on each way that uses net/routing/transfer/key_transfer.h."""
import random

from groups import SLOTS, add, client, grouped, plan, serve, settle
from servers import Cluster, until
from test_backup import FEW, memcached, revocations, tool
from test_export import FAR_MS, plain_data, run, state_in, streams
from voters import retried, status, voting

TAGGED = ["page", "counter", "list:10", "set:10", "hash:10", "zset:10", "stream", "large"]
DATABASES = 0, 5


def fill(cluster):
    for db in 0, 3:
        run(client(cluster, 0, db=db, decode_responses=False), [*plain_data(random.Random(db)), *streams()])
    run(client(cluster, 0), [
        ("SWAPDB", 3, 5), ("SET", "page", "x"), ("INCRBYFLOAT", "sum", 0.1), ("REVOKE", "session", "EX", 1000),
        ("HSET", "large", *range(40000)), ("HPEXPIREAT", "large", FAR_MS - 1, "FIELDS", 1, 0),  # COPY takes it in slices
        *(("TAG", key, "t") for key in TAGGED), *(("PEXPIREAT", key, FAR_MS) for key in TAGGED)])
    assert memcached(cluster, b"set item 77 0 1\r\nx") == b"STORED\r\n" and memcached(cluster, b"md item I") == b"HD\r\n"
    return state_in(cluster.ports[0])


def check(cluster, before, has_tags=True):
    c = client(cluster, 0)
    assert retried(state_in, cluster.ports[0]) == before
    assert c.execute_command("HPEXPIRETIME", "large", "FIELDS", 2, 0, 2) == [FAR_MS - 1, -1]
    assert {b"f77", b"X"} <= set(memcached(cluster, b"mg item f").split())  # X: it is stale
    assert revocations(c) == {("session", "default")} and not c.set("session", "again")
    assert c.execute_command("PURGE", "t") and c.exists(*TAGGED) == (0 if has_tags else len(TAGGED))


def test_a_slot_migration():
    with grouped("a", memcached=True) as (cluster, clients):
        before = fill(cluster)
        clients.append(add(cluster, "b"))
        serve(clients, cluster.names)
        assert plan(clients[0], "DRAIN", "a") == SLOTS
        settle(clients)
        assert not clients[0].info("keyspace")
        check(cluster, before)


def test_a_change_of_the_rule_in_both_directions():
    with voting(1, 1, *FEW, rule=["--decided-keys", "lock:"], memcached=True) as (cluster, (c,)):
        before = fill(cluster)
        for databases, keys in (" ".join(map(str, DATABASES)), len(before)), ("", 0):
            c.config_set("decided-databases", databases)
            until(lambda: status(c)["decided_keys"] == keys)
            check(cluster, before, has_tags=False)  # decided keys have none


def test_copy_rename_and_move():
    with Cluster(1, *FEW, memcached=True) as cluster:
        before, other = fill(cluster), client(cluster, 0, db=9)
        for db, key in before:
            assert all(run(client(cluster, 0, db=db), [("COPY", key, "copy", "DB", 9), ("DEL", key)]))
            assert other.rename("copy", key) and other.move(key, db)
        check(cluster, before)


def test_a_backup(tmp_path):
    with Cluster(1, *FEW, memcached=True) as old, Cluster(1, *FEW, memcached=True) as new:
        before = fill(old)
        tool("backup", tmp_path / "backup", old.ports[0])
        tool("restore", tmp_path / "backup", new.ports[0])
        check(new, before)
