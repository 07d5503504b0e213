"""Messages, purges, scripts, libraries, users and the order of databases reach all groups."""
import contextlib
import shutil

import pytest
import redis

from servers import Cluster, free_port, until
from stores import on_directory
from test_pubsub import listen, messages

LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function() return '{1}' end)"


def client(cluster, i, **options):
    return redis.Redis("127.0.0.1", port=cluster.ports[i], socket_timeout=60, **options)


def until_all_hear_all(clients):
    subscriptions = [listen(c, "roll") for c in clients]
    until(lambda: all(c.pubsub_numsub("roll") == [(b"roll", len(clients))] for c in clients))
    for s in subscriptions:
        s.close()


def has_keys(c):
    with contextlib.suppress(redis.ResponseError):
        return c.exists(*(f"k{i}" for i in range(30))) == 0
    return False


@contextlib.contextmanager
def groups(names, *options, stores=None):
    """Each letter is a node, and names its group. stores: a folder in which each group gets an object store."""
    own = {i: ["--group", name, *(on_directory(stores / name) if stores else [])] for i, name in enumerate(names)}
    with Cluster(len(names), "--acl-replicate", "yes", "--groups", str(len(set(names))), *options, own=own) as cluster:
        clients = [client(cluster, i) for i in range(len(names))]
        until_all_hear_all(clients)
        everywhere(clients, has_keys, True)
        yield cluster, clients


@pytest.fixture(scope="module")
def running():
    with groups("aabc") as both:
        yield both


def everywhere(clients, look, expected):
    until(lambda: [look(c) for c in clients] == [expected] * len(clients))


def functions(c):
    """By name, the word that each returns."""
    return {library[1].decode(): library[-1].split(b"'")[3].decode() for library in c.function_list(withcode=True)}


def load(c, name, word):
    c.function_load(LIBRARY.format(name, word), replace=True)


def users(c):
    return sorted(c.acl_users())


def fill(cluster, name, *options, db=0):
    """Each node gets keys of its own to look at."""
    for i in range(len(cluster.ports)):
        with client(cluster, i, db=db) as c:
            for n in range(8):
                c.execute_command("SET", f"{name}:{cluster.ports[i]}:{n}", "v", *options)


def own_keys(c, name):
    return [f"{name}:{c.connection_pool.connection_kwargs['port']}:{n}" for n in range(8)]


def counts(name):
    return lambda c: sum(c.get(key) is not None for key in own_keys(c, name))


def test_messages_arrive_once_and_in_order(running):
    _, clients = running
    subscriptions = [listen(c, "news") for c in clients]
    for publisher in clients[0], clients[2]:
        pipe = publisher.pipeline(transaction=False)
        for n in range(300):
            pipe.publish("news", n)
        assert pipe.execute() == [1] * 300
        for s in subscriptions:
            assert [int(text) for _, _, text in messages(s, 300)] == list(range(300))
    for s in subscriptions:
        s.close()


def test_shard_channels_reach_and_count_all_groups(running):
    cluster, clients = running
    connections = [redis.Connection("127.0.0.1", port, socket_timeout=60) for port in cluster.ports]
    for c in connections:
        c.send_command("SSUBSCRIBE", "part")
        assert c.read_response() == [b"ssubscribe", b"part", 1]
    everywhere(clients, lambda c: c.execute_command("PUBSUB", "SHARDNUMSUB", "part"), [b"part", 4])
    clients[3].execute_command("SPUBLISH", "part", "hello")
    for c in connections:
        assert c.read_response() == [b"smessage", b"part", b"hello"]
        c.disconnect()


def test_purges_are_hard_or_soft_in_all_groups(running):
    cluster, clients = running
    for name in "hard", "soft", "spared":
        fill(cluster, name, "TAG", name)
    clients[2].execute_command("PURGE", "hard")
    clients[0].execute_command("PURGE", "soft", "SOFT")
    everywhere(clients, counts("hard"), 0)
    everywhere(clients, lambda c: [c.execute_command("GETLEASE", key, 1)[:2] for key in own_keys(c, "soft")], [[b"v", 1]] * 8)
    assert [counts("spared")(c) for c in clients] == [8] * 4


def test_scripts_and_libraries_come_and_go_in_all_groups(running):
    _, clients = running
    sha = clients[0].script_load("return 7 --" + "x" * 600_000)
    everywhere(clients, lambda c: c.script_exists(sha), [True])
    assert clients[3].evalsha(sha, 0) == 7
    evaluated = clients[1].eval("return redis.sha1hex(ARGV[1])", 0, "return redis.sha1hex(ARGV[1])")
    clients[2].script_flush()
    everywhere(clients, lambda c: c.script_exists(sha, evaluated), [False, False])
    load(clients[1], "f", "one")
    load(clients[2], "g", "one")
    everywhere(clients, functions, {"f": "one", "g": "one"})
    dump = clients[3].function_dump()
    load(clients[3], "f", "two")
    clients[0].function_delete("g")
    load(clients[0], "h", "one")
    everywhere(clients, functions, {"f": "two", "h": "one"})
    clients[2].function_restore(dump, "FLUSH")
    everywhere(clients, functions, {"f": "one", "g": "one"})
    assert clients[0].fcall("f", 0) == b"one"
    clients[3].function_flush()
    everywhere(clients, functions, {})


def test_users_come_change_and_go_in_all_groups(running):
    cluster, clients = running
    clients[0].execute_command("ACL", "SETUSER", "ann", "on", ">secret", "+ping", "+echo")
    everywhere(clients, users, ["ann", "default"])
    assert client(cluster, 3, username="ann", password="secret").echo("hi") == b"hi"
    clients[2].execute_command("ACL", "SETUSER", "ann", "-echo")
    everywhere(clients, lambda c: c.execute_command("ACL", "DRYRUN", "ann", "echo", "hi") in (b"OK", True), False)
    clients[3].acl_deluser("ann")
    everywhere(clients, users, ["default"])


def test_databases_are_swapped_in_all_groups(running):
    cluster, clients = running
    fill(cluster, "swapped", db=5)
    others = [client(cluster, i, db=6) for i in range(4)]
    clients[2].swapdb(5, 6)
    everywhere(others, counts("swapped"), 8)
    clients[1].swapdb(5, 6)
    everywhere(others, counts("swapped"), 0)


def write_first(cluster, c):
    load(c, "gone", "one")
    load(c, "kept", "one")
    c.execute_command("ACL", "SETUSER", "gone", "on")
    fill(cluster, "purged", "TAG", "t", db=1)
    fill(cluster, "spared", "TAG", "u", db=1)
    return c.script_load("return 'gone'")


def write_second(c):
    c.function_delete("gone")
    load(c, "kept", "two")
    c.acl_deluser("gone")
    c.execute_command("ACL", "SETUSER", "kept", "on")
    c.execute_command("PURGE", "t", *range(10_000))  # more than one batch
    c.swapdb(0, 1)
    c.script_flush()
    return c.script_load("return 'kept'")


def code_of(c, shas):
    return functions(c), users(c), c.script_exists(*shas)


SECOND = {"kept": "two"}, ["default", "kept"], [False, True]


def until_second(clients, shas):
    everywhere(clients, lambda c: code_of(c, shas), SECOND)

    def values(c):
        with contextlib.suppress(redis.ResponseError):  # a group has only just come back
            return counts("spared")(c), counts("purged")(c)

    everywhere(clients, values, (8, 0))


def test_a_group_that_was_partitioned_catches_up():
    with groups("ab") as (cluster, clients):
        shas = [write_first(cluster, clients[0])]
        everywhere(clients, lambda c: c.script_exists(*shas), [True])
        clients[1].execute_command("DEBUG", "GOSSIP", "PAUSE")
        shas.append(write_second(clients[0]))
        clients[1].execute_command("DEBUG", "GOSSIP", "RESUME")
        until_second(clients, shas)


def test_members_with_and_without_a_group_get_each_message_once():
    with Cluster(3, own={1: ["--group", "a"], 2: ["--group", "a"]}) as cluster:
        clients = [client(cluster, i) for i in range(3)]
        until_all_hear_all(clients)
        subscriptions = [listen(c, "news") for c in clients]
        for i in 1, 0, 2:
            clients[i].publish("news", i)
            assert [messages(s, 1) for s in subscriptions] == [[(None, b"news", b"%d" % i)]] * 3


@pytest.mark.long
@pytest.mark.parametrize("kept_in", ["disk", "store"])
def test_a_group_that_was_down_catches_up_after_all_have_restarted_and_a_late_one_serves_only_then(kept_in, tmp_path):
    with groups("ab", "--appendonly", "yes", stores=tmp_path if kept_in == "store" else None) as (cluster, clients):
        shas = [write_first(cluster, clients[0])]
        everywhere(clients, lambda c: c.script_exists(*shas), [True])
        cluster.nodes[1].stop()
        shas.append(write_second(clients[0]))
        cluster.nodes[0].stop()
        for i in 1, 0:
            if kept_in == "store":
                shutil.rmtree(cluster.nodes[i].dir)
            cluster.start(i)
        clients = [client(cluster, i) for i in range(2)]
        until_second(clients, shas)

        cluster.ports.append(free_port())
        cluster.gossip.append(free_port())
        cluster.nodes.append(None)
        cluster.start(2, "--group", "late", "--join-patience-ms", "60000")
        late = client(cluster, 2)
        assert code_of(late, shas) == SECOND
        late.swapdb(0, 1)
        everywhere([client(cluster, i, db=1) for i in range(2)], counts("spared"), 8)
