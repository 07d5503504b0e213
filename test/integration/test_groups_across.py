"""RENAME, COPY and transactions with keys of several groups, and PURGE in a forwarded transaction or script."""
import contextlib
import itertools
import os
import signal
import socket
import struct
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
import redis
from groups import client, grouped, key_in, plan, settle
from servers import NO_DISK, freeze, until

long = pytest.mark.long
NUMBERS = itertools.count()
A1, A2, B, C = range(4)


@pytest.fixture(scope="module")
def shared():
    options = "--notify-keyspace-events", "Eg", "--final-deletes", "sess: 600", "--decided-keys", "lock:", "--voters", "1"
    with grouped("aabc", *options, own={C: ["--voter", "yes"]}, memcached=True) as found:
        yield found


@pytest.fixture
def cluster(shared):
    def is_well(c):
        with contextlib.suppress(redis.RedisError):
            return c.config_set("split-transactions", "no") and c.dbsize() >= 0

    until(lambda: all(map(is_well, shared[1])))
    return shared[0]


def keys(prefix="k", groups=3):
    """A new key of each group."""
    number = next(NUMBERS)
    return [key_in(i, groups, f"{prefix}{number}-") for i in range(groups)]


def connect(cluster, i, **options):
    """A function that sends a command on one connection, and returns the reply as it is; an error as its text."""
    connection = redis.Connection(port=cluster.ports[i], decode_responses=True, socket_timeout=120, **options)

    def ask(*command):
        connection.send_command(*command)
        try:
            return connection.read_response()
        except redis.ResponseError as error:
            return str(error)

    return ask


def execute(ask, *commands):
    assert [ask("MULTI")] + [ask(*command.split()) for command in commands] == ["OK"] + ["QUEUED"] * len(commands)
    return ask("EXEC")


def served(c):
    return c.info("groups")["groups_commands_served"]


def is_reserved(c, key):
    script = "local r = redis.pcall('exists', ARGV[1]) return type(r) == 'table' and r.err or ''"
    return "TRYAGAIN" in c.execute_command("EVAL_RO", script, 0, key)


@contextlib.contextmanager
def halfway(cluster, source, target):
    """Yields the socket of a RENAME through A1 that has read its source in the group a, and waits for the group b."""
    a, b = client(cluster, A1), client(cluster, B)
    b.execute_command("CLIENT", "PAUSE", 100000, "WRITE")
    s = socket.create_connection(("127.0.0.1", cluster.ports[A1]), 120)
    try:
        s.sendall(f"RENAME {source} {target}\r\n".encode())
        until(lambda: is_reserved(a, source))
        yield s
    finally:
        b.execute_command("CLIENT", "UNPAUSE")


@pytest.mark.parametrize("node", [A1, B, C])
def test_every_type_is_renamed_and_copied_through_any_node(cluster, node):
    ask = connect(cluster, node)
    for writes, read in [(["SET @ v"], "GET @"), (["HSET @ f 1 g 2", "HEXPIRE @ 900 FIELDS 1 f"], "HPEXPIRETIME @ FIELDS 2 f g"),
                         (["RPUSH @ b a"], "LRANGE @ 0 -1"), (["SADD @ 1"], "SMEMBERS @"), (["ZADD @ 1.5 m"], "ZSCORE @ m"),
                         (["XADD @ 1 f v", "XGROUP CREATE @ g 0", "XREADGROUP GROUP g c STREAMS @ >"], "XPENDING @ g")]:
        a, b, c = keys()

        def look(key):
            return ask(*read.replace("@", key).split()), ask("PEXPIRETIME", key)

        for write in writes + ["EXPIRE @ 1000", "TAG @ tag@"]:
            ask(*write.replace("@", a).split())
        before = look(a)
        assert ask("SADD", b, "old") and (ask("RENAMENX", a, b), ask("COPY", a, b)) == (0, 0)
        assert (ask("RENAME", a, b), ask("EXISTS", a), ask("COPY", b, c), ask("RENAMENX", c, a)) == ("OK", 0, 1, 1)
        assert look(a) == look(b) == before and before[1] > 0
        assert (ask("RENAME", c, a), ask("COPY", c, a, "REPLACE"), ask("COPY", a, c, "SOON")) == ("no such key", 0, "syntax error")
        assert ask("COPY", a, b, "DB", 3) == ask("COPY", a, b, "DB", 3, "REPLACE") == 1
        assert ask("SELECT", 3) and look(b) == before and ask("SELECT", 0)
        assert ask("PURGE", "tag" + a) and ask("EXISTS", a, b) == 0


@long
def test_flags_events_waiters_tracking_pipelines_and_wait(cluster):
    (a, b, c), node = keys(), client(cluster, C)
    with socket.create_connection(("127.0.0.1", cluster.memcached[C]), 120) as s:
        s.sendall(f"set {a} 77 0 1\r\nv\r\n".encode())
        assert s.recv(99) == b"STORED\r\n"
        assert node.pipeline(transaction=False).append(a, "w").rename(a, c).get(c).get(a).execute() == [2, True, "vw", None]
        s.sendall(f"get {c}\r\n".encode())
        assert s.makefile().readline() == f"VALUE {c} 77 2\n"
    events, ask = node.pubsub(ignore_subscribe_messages=True), connect(cluster, C)
    events.execute_command("CLIENT", "ID")
    assert ask("CLIENT", "TRACKING", "ON", "REDIRECT", events.parse_response()) == "OK"
    events.subscribe("__redis__:invalidate", *(f"__keyevent@0__:{name}" for name in ("rename_from", "rename_to", "copy_to", "expire")))
    seen = []

    def has_seen(*event):
        while message := events.get_message(timeout=0.01):
            seen.append((message["channel"].rpartition(":")[2], message["data"]))
        return event in seen

    for probe in keys():
        until(lambda: node.set(probe, 1, ex=99) and has_seen("expire", probe))
    with ThreadPoolExecutor() as pool:
        waiter = pool.submit(node.blpop, a, 100)
        until(lambda: node.info("clients")["blocked_clients"])
        assert node.rpush(b, 1, 2) == ask("LLEN", b) and ask("RENAME", b, a) == "OK" and waiter.result() == (a, "1")
    assert ask("COPY", a, c, "REPLACE") == 1
    for event in ("rename_from", b), ("rename_to", a), ("copy_to", c), ("invalidate", [b]):
        until(lambda: has_seen(*event))
        assert seen.count(event) == 1
    ask = connect(cluster, C)
    assert node.set(c, "new") and ask("COPY", c, a, "REPLACE") == ask("WAIT", 1, 100000) == 1
    assert client(cluster, A1).get(a) == client(cluster, A2).get(a) == "new" and "a:" in ask("ANNEAL", "TOKEN")


@long
def test_rights_and_revocations(cluster):
    (a, b, c), ask = keys("sess:"), connect(cluster, C)
    assert ask("ACL", "SETUSER", "shop", "on", ">pw", "~sess:*", "+renamenx") == ask("SET", a, 1) == "OK"
    shop = connect(cluster, C, username="shop", password="pw")
    assert "No permissions" in shop("RENAMENX", a, keys()[1]) and "no permissions" in shop("RENAME", a, b)
    assert shop("RENAMENX", a, b) == 1 and ask("SET", a, 2) is None
    assert (ask("RENAME", b, a), ask("RENAMENX", b, a), ask("COPY", b, a), ask("GET", b)) == (None, 0, 0, "1")
    assert ask("SET", c, 3) == ask("RENAME", b, c) == ask("SET", c, 4) == "OK"


@long
def test_a_large_key_goes_in_slices_and_no_node_shows_a_part(cluster):
    (a, b, c), node, reader = keys(), client(cluster, C), client(cluster, A2)
    node.hset(b, mapping={i: "v" * 30 for i in range(30000)})
    node.hset(a, "old", 1)
    before, sizes = served(client(cluster, B)), set()
    with ThreadPoolExecutor() as pool:
        renamed = pool.submit(node.rename, b, a)
        while not renamed.done():
            sizes.add(reader.hlen(a))
    assert renamed.result() and sizes <= {0, 1, 30000} and served(client(cluster, B)) > before + 4
    assert (node.hlen(a), node.ttl(a), node.exists(b)) == (30000, -1, 0)
    node.eval("for i = 1, 30000 do redis.call('hincrby', KEYS[1], i, i) end", 1, c)  # counters are deleted in slices
    assert node.rename(c, b) and node.hget(b, 7) == "7" and not node.exists(c)
    node.eval("for i = 1, 30000 do redis.call('hincrby', KEYS[1], 'n' .. i, i) end", 1, c)
    assert node.rename(a, c) and node.hlen(c) == 30000
    assert node.set(a, "x" * 5_000_000) and node.rename(a, b) and node.strlen(b) == 5_000_000 and node.delete(b, c) == 2


@long
def test_racing_commands_wait_and_one_rename_wins(cluster):
    (a, b, c), node = keys(), client(cluster, A1)
    node.sadd(a, "early")
    with ThreadPoolExecutor() as pool:
        with halfway(cluster, a, b) as s:
            rival = pool.submit(connect(cluster, A1), "RENAME", a, c)
        assert (s.recv(99), rival.result(), node.exists(a, c)) == (b"+OK\r\n", "no such key", 0)

        def swap(*names):
            ask = connect(cluster, A1)
            return {ask("RENAME", *names) for _ in range(30)} | {ask("COPY", *(name + "{" + name + "}" for name in names), "REPLACE")
                                                                 for _ in range(30)}

        node.mset({name + "{" + name + "}": 1 for name in (a, b)})
        assert set.union(*pool.map(swap, (a, b), (b, a))) <= {"OK", "no such key", 1}
    assert [*node.smembers(a), *node.smembers(b)] == ["early"]


@long
@pytest.mark.parametrize("command, reply, members", [("SADD @ late", b"+OK", {"early", "late"}), ("DEL @", b"-ERR no such key", set()),
                                                     ("REVOKE @ EX 99", b"-ERR no such key", set())])
def test_a_write_or_logout_on_a_peer_meanwhile_counts(cluster, command, reply, members):
    (a, b, _), node, peer = keys(), client(cluster, A1), client(cluster, A2)
    node.sadd(a, "early")
    until(lambda: peer.exists(a))
    with halfway(cluster, a, b) as s:
        gaps = node.info("gossip")["gossip_deltas_gap"]
        assert peer.execute_command(*command.replace("@", a).split()) == 1
        until(lambda: node.info("gossip")["gossip_deltas_gap"] > gaps)
    assert (s.recv(99).strip(), node.smembers(b), node.exists(a)) == (reply, members, 0)


@long
def test_a_cache_that_has_never_evicted_makes_room_for_a_large_key():
    with grouped("ab", *NO_DISK) as (_, (source, target)):
        a, b = keys(groups=2)
        source.sadd(a, *range(30000))
        for n in range(1000):
            target.set(f"{{{b}}}{n}", "x" * 4000)
        target.config_set("maxmemory", target.info()["used_memory"] + source.memory_usage(a) * 3 // 4)
        with pytest.raises(redis.ResponseError, match="does not fit"):
            source.rename(a, b)
        target.config_set("maxmemory-policy", "allkeys-lru")
        assert source.rename(a, b) and target.scard(b) == 30000


@long
def test_a_rename_ends_without_its_client(cluster):
    (a, b, _), node = keys(), client(cluster, A1)
    node.set(a, 1)
    with halfway(cluster, a, b) as s:
        address = "%s:%d" % s.getsockname()
        s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        s.close()
        until(lambda: all(line["addr"] != address for line in node.client_list()))
    until(lambda: node.mget(a, b) == [None, "1"])


@long
def test_a_transaction_is_split_only_by_the_option(cluster):
    (a, b, c), ask = keys(), connect(cluster, A1)
    assert "CROSSSLOT" in (error := execute(ask, f"INCR {a}", f"INCR {b}")) and "split-transactions" in error
    ask("CONFIG", "SET", "split-transactions", "yes")
    assert execute(ask, f"INCR {b}", f"MSET {a} 5 {c} 6", "PING", f"INCR {a}", f"MGET {c} {b} {a}", f"RENAME {b} {c}", f"INCR {c}",
                   "SELECT 2", f"XADD {b} 1 f v", f"COPY {b} {a}", f"XRANGE {a} - +", f"DEL {a} {b} {c}", "PUBLISH news 1") == [
        1, "OK", "PONG", 6, ["6", "1", "6"], "OK", 2, "OK", "1-0", 1, [["1-0", ["f", "v"]]], 2, 0]
    assert "of 'sunion' are in different groups" in execute(ask, f"INCR {a}", f"SUNION {a} {b}")
    assert ask("WATCH", a) and "does not apply after WATCH" in execute(ask, f"INCR {a}", f"INCR {b}") and ask("EXISTS", a, b, c) == 0
    assert execute(ask, f"SET {a} old TAG t", "PURGE t", f"SET {b} new TAG t", f"MGET {a} {b}")[3] == [None, "new"]


@long
@pytest.mark.parametrize("is_decided", [False, True])
def test_purge_and_node_commands_in_a_forwarded_transaction_or_script(cluster, is_decided):
    ask, key = connect(cluster, A1), "lock:article" if is_decided else keys()[1]
    for in_script in [False, True] * 10:
        pages = keys("page")
        assert all(ask("SET", page, "old", "TAG", key) == "OK" for page in pages)
        if in_script:
            assert ask("EVAL", "redis.call('set', KEYS[1], 1) return redis.call('purge', KEYS[1])", 1, key) == "OK"
        else:
            assert execute(ask, f"SET {key} 1", f"PURGE {key}") == ["OK", "OK"]
        assert [ask("GET", page) for page in pages] == [None] * 3
    assert ask("SET", pages[0], "new", "TAG", key) and ask("WATCH", key) and client(cluster, A1).incr(key)
    assert execute(ask, f"PURGE {key}") is None and ask("GET", pages[0]) == "new"
    sha = ask("SCRIPT", "LOAD", "return(7)")
    assert ask("SCRIPT", "FLUSH") and ask("WATCH", key)
    replies = execute(ask, "SCRIPT LOAD return(7)", f"EVALSHA {sha} 1 {key}", "CLIENT SETNAME shop", f"GET {key}", "INFO server")
    assert replies[:4] == [sha, 7, "OK", "2"] and f"tcp_port:{cluster.ports[A1]}" in replies[4] and ask("CLIENT", "GETNAME") == "shop"
    assert "'wait' cannot be part of it" in execute(ask, f"INCR {key}", "WAIT 1 0")


@long
def test_a_frozen_node_does_not_keep_the_source(cluster):
    (a, b, _), owners = keys(), [client(cluster, A1), client(cluster, A2)]
    client(cluster, C).set(a, 1)
    client(cluster, B).execute_command("CLIENT", "PAUSE", 100000, "WRITE")
    with socket.create_connection(("127.0.0.1", cluster.ports[C])) as s:
        s.sendall(f"RENAME {a} {b}\r\n".encode())
        until(lambda: any(is_reserved(owner, a) for owner in owners))
        freeze(cluster.nodes[C].pid())
        try:
            until(lambda: [owner.get(a) for owner in owners] == ["1", "1"])
        finally:
            os.kill(cluster.nodes[C].pid(), signal.SIGCONT)
            client(cluster, B).execute_command("CLIENT", "UNPAUSE")


@long
def test_a_cold_source_is_fetched_and_a_failure_leaves_it(tmp_path):
    ssd = ["--ssd-dir", str(tmp_path), "--ssd-max-size", "256mb"]
    with grouped("ab", "--maxmemory", "8mb", "--maxmemory-policy", "noeviction", "--split-transactions", "yes", own={0: ssd}) as found:
        cluster, (node, _) = found
        ask, (a, b) = connect(cluster, 0), keys(groups=2)
        for i in range(120):
            node.set(f"{{{a}}}{i}", str(i).ljust(120000))
        replies = [ask("RENAME", f"{{{a}}}{i}", f"{{{b}}}{i}") for i in range(120)]
        assert replies[0] == "OK" and "maxmemory" in replies[-1]
        for i, reply in enumerate(replies):
            assert node.mget(f"{{{a}}}{i}", f"{{{b}}}{i}")[::1 if reply == "OK" else -1] == [None, str(i).ljust(120000)]
        cluster.nodes[1].kill()
        until(lambda: "is needed" in str(ask("GET", b)))
        first, second = execute(ask, f"INCR {a}", f"INCR {b}")
        assert first == 1 and "is needed" in str(second) and "is needed" in ask("RENAME", a, b) and ask("GET", a) == "1"


@long
def test_logins_and_transactions_go_on_while_slots_move():
    with grouped("abc", "--split-transactions", "yes") as (cluster, clients), ThreadPoolExecutor() as pool:
        ended = []

        def log_in(i):
            c = client(cluster, i)
            for n in itertools.takewhile(lambda n: not ended or not n, itertools.count()):
                assert c.pipeline().hincrby(f"{i}:{n}", "logins").incr(f"count{i}").execute() == [n + 1, n + 1]
                assert c.rename(f"{i}:{n}", f"{i}:{n + 1}")

        users = [pool.submit(log_in, i) for i in range(3)]
        try:
            for command in ("DRAIN", "b"), ("REBALANCE",):
                assert plan(clients[0], *command) > 0
                settle(clients)
        finally:
            ended.append(True)
        for user in users:
            user.result()
        until(lambda: clients[0].dbsize() == 6)


@long
def test_overlapping_transfers_give_way_to_a_flush_and_a_migration():
    with grouped("abc", shards=1) as (cluster, clients), ThreadPoolExecutor(1) as pool:
        ended, triples = [], [keys() for _ in range(60)]
        clients[0].mset({a: 1 for a, _, _ in triples})

        def copy():
            with contextlib.ExitStack() as stack:
                requests = {stack.enter_context(socket.create_connection(("127.0.0.1", cluster.ports[0]), 120)):
                            f"COPY {a} {others[i % 2]} REPLACE\r\n".encode() for i, (a, *others) in enumerate(triples)}
                for s, request in requests.items():
                    s.sendall(request * 20)
                for s in itertools.takewhile(lambda _: not ended, itertools.cycle(requests)):
                    replies = s.recv(4096)
                    assert replies and not replies.strip(b":1\r\n")
                    s.sendall(requests[s] * replies.count(b"\n"))

        copier = pool.submit(copy)
        try:
            until(lambda: clients[0].exists(*triples[-1]) == 2)
            assert client(cluster, 0, db=5, socket_timeout=40).flushdb()
            assert plan(clients[0], "DRAIN", "b") > 0
            settle(clients)
        finally:
            ended.append(True)
        copier.result()


@long
def test_a_migration_takes_a_write_that_is_concurrent_with_a_delete():
    with grouped("aab", shards=1) as (cluster, (node, peer, other)):
        (a, b), (name, _) = keys(groups=2), keys(groups=2)
        node.pipeline().set(a, 1).sadd(name, "early").expire(name, 900).execute()
        until(lambda: peer.ttl(name) > 0)
        with halfway(cluster, a, b):
            assert peer.set(a, 2) and peer.delete(name) and node.sadd(name, "late")  # the delete waits behind the reserved key
            assert plan(peer, "DRAIN", "a") > 0
        settle([node, peer, other])
        assert other.smembers(name) == {"late"}


@long
def test_a_flush_ends_although_each_transfer_is_sent_before_the_last_one_ends():
    with grouped("abc", shards=1) as (cluster, clients), ThreadPoolExecutor(4) as pool:
        def begin(group):
            names = keys()
            clients[0].set(names[0], 1)
            clients[group].execute_command("CLIENT", "PAUSE", 100000, "WRITE")
            return names[0], pool.submit(connect(cluster, 0), "RENAME", names[0], names[group])

        clients[0].set(mark := keys()[0], 1)
        source, renamed = begin(1)
        try:
            until(lambda: is_reserved(clients[0], source))
            pool.submit(clients[0].flushdb)
            for group in itertools.takewhile(lambda _: clients[0].exists(mark), [2, 1] * 10):
                _, following = begin(group)
                wait([following], 0.2)
                clients[3 - group].execute_command("CLIENT", "UNPAUSE")
                assert renamed.result() in ("OK", "no such key")
                renamed = following
            assert not clients[0].exists(mark)
        finally:
            for c in clients:
                c.execute_command("CLIENT", "UNPAUSE")
