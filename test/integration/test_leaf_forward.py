"""Commands that a leaf forwards to its upstream."""
import contextlib
import os
import resource
import types

import pytest

import connection
import test_memcached
import test_memcached_binary
from groups import grouped, key_in
from leaves import Leaf, Wire, members, wired
from servers import until
from test_memcached_binary import real  # noqa: F401
from voters import voting

pytestmark = pytest.mark.long
OK, QUEUED = b"+OK", b"+QUEUED"
LASTING = "--leaf-stale-ms", "600000"
SLOW = "for i = 1, 3000000 do end "


class Client(connection.Connection):
    """A command is a line of words, or a list."""

    def write(self, *commands):
        self.send([[str(word).encode() for word in (c.split() if isinstance(c, str) else c)] for c in commands])

    def all(self, *commands):
        self.write(*commands)
        return [self.reply() for _ in commands]

    def last(self, *commands):
        return self.all(*commands)[-1]

    def close(self):
        self.file.close()
        self.socket.close()


@pytest.fixture(scope="module")
def shared():
    with wired(*LASTING, "--maxmemory", "16mb", member=("--busy-reply-threshold", "20"), memcached=True) as (member, leaf, wire):
        yield types.SimpleNamespace(member=member, leaf=leaf, wire=wire, memcached=[leaf.memcached])


@pytest.fixture
def site(shared):
    shared.wire.heal()
    shared.leaf.await_state("online")
    shared.leaf.client.flushall()
    shared.c = Client(shared.leaf.port)
    yield shared
    shared.c.close()


def forwarded(leaf):
    return leaf.info()["leaf_commands_forwarded"]


def reconnect(leaf, wire):
    wire.cut()
    leaf.await_state("offline")
    wire.heal()
    leaf.await_state("online")


def test_a_pipeline_leaves_before_any_reply_and_keeps_its_order(site):
    site.wire.stall("down")
    story = {"GET a": None, "SET a 1": OK, "MGET a b": [b"1", None], "PING": b"+PONG", "MULTI": OK, "INCR a": QUEUED, "EXEC": [b":2"],
             "DBSIZE": b":1", "SELECT 1": OK, "EXISTS a": b":0", "SELECT 0": OK, "PUBLISH c m": b":0", "SET end 1": OK, "GET b": None}
    site.c.write(*story)
    until(lambda: site.member.get("end"))
    site.wire.heal()
    assert [site.c.reply() for _ in story] == list(story.values())
    site.c.write("CLIENT REPLY OFF", "INCR a", "GET other", "CLIENT REPLY ON", "CLIENT REPLY SKIP", "INCR a", "GET a")
    assert [site.c.reply(), site.c.reply()] == [OK, b"4"]


def test_a_transaction_may_have_commands_for_the_leaf(site):
    c = site.c
    assert c.last("MULTI", "CLIENT SETNAME n", "SELECT 3", "SET a 1", "CLIENT GETNAME", "GET a", "EXEC") == [OK, OK, OK, b"n", b"1"]
    assert c.all("GET a", "SWAPDB 3 0", "GET a") == [b"1", OK, None] and site.member.get("a") == b"1"
    for wrong in "BGSAVE", "HELLO 3":
        assert c.last("MULTI", "SET b 1", wrong, "EXEC").startswith(b"EXECABORT") and c.last("GET b") is None


def test_watch_sees_changes_and_lost_connections(site):
    c, transaction = site.c, ("MULTI", "INCR n", "EXEC")
    assert c.last("GET a") is None
    before = forwarded(site.leaf)
    assert c.last("WATCH a") == OK and c.last("GET a") is None and forwarded(site.leaf) == before + 2
    assert site.member.set("a", 1) and c.last(*transaction) is None
    assert c.last("WATCH a", "WATCH b", *transaction) == [b":1"]
    assert c.last("WATCH a", "UNWATCH") == OK and site.member.set("a", 2) and c.last(*transaction) == [b":2"]
    assert c.last("WATCH a") == OK
    reconnect(site.leaf, site.wire)
    assert c.last("WATCH b", *transaction) is None and c.last(*transaction) == [b":3"]


def test_blocked_clients_are_served_unblocked_and_forgotten(site):
    def block():
        site.c.write("BLPOP q 0")
        until(lambda: site.member.info()["blocked_clients"] == 1)

    number = int(site.c.last("CLIENT ID")[1:])
    block()
    assert site.leaf.client.rpush("q", "x") and site.c.reply() == [b"q", b"x"]
    block()
    assert site.leaf.client.client_unblock(number) and site.c.reply() is None
    block()
    assert site.leaf.client.client_unblock(number, error=True) and site.c.reply().startswith(b"UNBLOCKED")
    block()
    site.c.close()
    until(lambda: site.member.info()["blocked_clients"] == 0)
    assert site.leaf.client.rpush("q", "y") and site.leaf.client.lpop("q") == b"y"


def test_scripts_and_functions_run_upstream_and_can_be_killed(site):
    client, other = site.leaf.client, Client(site.leaf.port)
    sha = client.script_load("return redis.call('incr', 'n')")
    assert [client.evalsha(sha, 0), site.member.evalsha(sha, 0), client.script_exists(sha)] == [1, 2, [True]]
    assert client.function_load("#!lua name=l\nredis.register_function('f', function() return 7 end)") and client.fcall("f", 0) == 7
    site.c.write(["EVAL", "while true do end", 0])
    until(lambda: other.last("SCRIPT KILL") == OK)
    assert b"killed" in site.c.reply()


@pytest.mark.parametrize("family, call", [("SCRIPT", ["EVAL", "while true do end", 0]), ("FUNCTION", "FCALL endless 0")])
def test_a_script_that_holds_all_shards_makes_others_busy_until_it_is_killed(site, family, call):
    site.member.execute_command("ACL SETUSER edge reset on >p ~* +@all -script -function")
    site.member.function_load("#!lua name=e\nredis.register_function('endless', function() while true do end end)", replace=True)
    with Leaf([site.wire.target], user="edge", password="p") as leaf:
        other, leaving, killer = Client(leaf.port), Client(leaf.port), Client(site.leaf.port)
        assert leaving.last("WATCH w") == OK
        site.c.write("MULTI", call, "EXEC")
        until(lambda: connection.is_error(Client(site.wire.target).last("GET n")))
        leaving.close()
        for commands in ["GET miss"], ["INCR n"], ["MULTI", "INCR n", "EXEC"]:
            assert b"BUSY" in other.last(*commands)
        assert [Client(port).last("SUBSCRIBE c")[0] for port in (site.leaf.port, site.wire.target)] == [b"subscribe"] * 2
        assert other.last(f"{family} KILL").startswith(b"NOPERM") and killer.last(f"{family} KILL") == OK
        assert b"killed" in [site.c.reply() for _ in range(3)][-1][0]
        assert other.all("GET miss", "INCR n") == [None, b":1"] and leaf.info()["upstream_connections"] == 1


def test_all_threads_of_a_member_serve_leaves_and_a_slow_script_holds_none():
    with members(1, "--threads", "3", "--busy-reply-threshold", "600000") as cluster, contextlib.ExitStack() as stack:
        member = cluster.clients[0]
        leaves = [stack.enter_context(Leaf(cluster.ports)) for _ in range(3)]
        slow, *others = clients = [Client(leaf.port) for leaf in leaves]
        for c in clients:
            c.write(*["INCR n"] * 500)
        counts = [[int(c.reply()[1:]) for _ in range(500)] for c in clients]
        assert all(own == sorted(own) for own in counts) and sorted(sum(counts, [])) == list(range(1, 1501))
        assert member.info("leaves")["leaves_serving_threads"] == 3
        assert [c.last("WATCH w") for c in others] == [OK] * 2
        slow.write("MULTI", ["EVAL", SLOW + "redis.log(redis.LOG_WARNING, 'spins') while true do end", 1, "held"], "EXEC")
        until(lambda: "spins" in cluster.nodes[0].output())
        late = Client(stack.enter_context(Leaf(cluster.ports)).port)
        assert [c.last("PUBLISH c m") for c in (*others, late, Client(leaves[0].port))] == [b":0"] * 4
        for c in others:
            c.close()
        member.config_set("busy-reply-threshold", 1)
        until(lambda: late.last("SCRIPT KILL") == OK)
        assert b"killed" in [slow.reply() for _ in range(3)][-1][0]


def test_a_slow_script_outlives_its_leaf():
    with members(1, "--threads", "1", "--busy-reply-threshold", "1") as cluster:
        member = cluster.clients[0]
        with Leaf(cluster.ports) as leaf:
            c = Client(leaf.port)
            c.write("MULTI", ["EVAL", "redis.log(redis.LOG_WARNING, 'spins') while true do end", 0], "EXEC", "SET late 1")
            until(lambda: "spins" in cluster.nodes[0].output())
            c.close()
        until(lambda: member.info("leaves")["leaves_clients"] == 0)
        until(lambda: Client(cluster.ports[0]).last("SCRIPT KILL") == OK)
        until(lambda: Client(cluster.ports[0]).last("GET late") is None)


@pytest.mark.parametrize("option", ["--client-query-buffer-limit", "--maxmemory-clients"])
def test_an_oversized_request_fails_alone_and_large_ones_take_turns(option):
    with wired(member=(option, "4mb")) as (member, leaf, wire):
        c, large = Client(leaf.port), ["SET", "large", "x" * 1_500_000]
        for request in [["SET", "k", "x" * 14_000_000]], [["DEL", *"k" * 300_000]], ["MULTI", *[large] * 3, "EXEC"]:
            first, *_, refusal, last = c.all("SET n 1", *request, "INCR n")
            assert (first, last) == (OK, b":2") and b"exceeds the upstream's" in refusal
        c.write(["BLPOP", "q" * 1_500_000, 0])
        until(lambda: member.info()["blocked_clients"])
        writers = [Client(leaf.port) for _ in range(12)]
        wire.stall("up")
        member.execute_command("CLIENT PAUSE 600000 WRITE")
        for writer in writers:
            writer.write(large)
        wire.heal()
        until(lambda: member.info("leaves")["leaves_buffer_bytes"] > 3_000_000)
        member.execute_command("CLIENT UNPAUSE")
        assert [writer.reply() for writer in writers] == [OK] * 12 and leaf.info()["upstream_connections"] == 1


def test_large_replies_of_many_clients_take_turns_and_an_oversized_one_fails_alone():
    with wired("--leaf-stale-ms", "0", member=("--maxmemory-clients", "8mb")) as (member, leaf, _):
        member.set("k", os.urandom(1_500_000))
        readers = [Client(leaf.port) for _ in range(16)]
        for reader in readers:
            reader.write("GET k")
        assert [len(reader.reply()) for reader in readers] == [1_500_000] * 16
        member.setrange("k", 8_300_000, "x")
        assert b"would exceed" in readers[0].last("GET k") and b"was done" in readers[0].last("GETDEL k")
        assert leaf.client.dbsize() == 0 and leaf.info()["upstream_connections"] == 1


def test_a_resent_xread_skips_no_entry():
    with members(1) as cluster, Wire(cluster.ports[0]) as wire, Leaf([wire.port, cluster.ports[0]]) as leaf:
        member, resolved, unresolved = cluster.clients[0], Client(leaf.port), Client(leaf.port)
        member.xadd("s", {"f": "old"}, "1-0")
        resolved.write("XREAD BLOCK 0 STREAMS s $")
        until(lambda: member.info()["blocked_clients"] == 1)
        assert leaf.client.dbsize() == 1
        wire.stall("down")
        unresolved.write("XREAD BLOCK 0 STREAMS s $")
        until(lambda: member.info()["blocked_clients"] == 2)
        member.xadd("s", {"f": "new"}, "2-0")
        wire.cut()
        assert resolved.reply() == [[b"s", [[b"2-0", [b"f", b"new"]]]]]
        with pytest.raises(EOFError):
            unresolved.reply()


def test_a_reply_that_closes_its_client_says_why():
    with wired(member=("--client-output-buffer-limit", "normal 1mb 0 0")) as (member, leaf, _):
        member.set("k", bytes(500_000))
        for behind in [], ["INCR n"]:
            c, commands = Client(leaf.port), ["MULTI", "INCR n", *["GET k"] * 5, "EXEC"]
            c.write(*commands, *behind)
            assert b"the transaction was done" in [c.reply() for _ in commands][-1]
            with pytest.raises(EOFError):
                c.reply()
        assert leaf.client.get("n") == b"2" and leaf.info()["upstream_connections"] == 1


def test_a_lease_holds_across_leaves(site):
    with Leaf([site.wire.target], *LASTING) as leaf:
        clients = [Client(port) for port in (leaf.port, site.leaf.port) * 4]
        for old, new in (None, b"1"), (b"1", b"2"):
            for c in clients:
                assert c.last("DBSIZE") and c.last("GET page") == old
            for c in clients:
                c.write("GETLEASE page 600000")
            (holder, lease), = [(c, lease.decode()) for c in clients if (lease := c.reply()[2])]
            assert holder.last(f"SET page {new.decode()} LEASE {lease}") == OK
            holder.last("STALE page")
        lease = clients[0].last("DBSIZE", "GETLEASE page 600000")[2].decode()
        assert clients[1].last("DEL page") == b":1" and clients[0].last(f"SET page 3 LEASE {lease}") is None


def test_a_lost_write_closes_its_client_and_a_lost_read_is_resent():
    with members(1) as cluster, Wire(cluster.ports[0]) as wire, Leaf([wire.port, cluster.ports[0]]) as leaf:
        writer, reader = Client(leaf.port), Client(leaf.port)
        wire.stall("down")
        writer.write("INCR n")
        until(lambda: cluster.clients[0].get("n"))
        reader.write("DBSIZE")
        until(lambda: forwarded(leaf) == 2)
        wire.cut()
        with pytest.raises(EOFError):
            writer.reply()
        assert reader.reply() == b":1" and reader.last("GET n") == b"1" and leaf.info()["leaf_commands_unknown"] == 1


def test_an_offline_leaf_refuses_writes_between_its_hits(site):
    assert site.c.last("SET a 1") == OK and site.c.last("GET a") == b"1"
    site.wire.cut()
    site.leaf.await_state("offline")
    replies = site.c.all("SET a 2", "GET miss", "GET a", "MULTI", "INCR a", "EXEC", "WATCH a", "GET a")
    assert [r.split()[0] for r in replies] == b"TRYAGAIN TRYAGAIN 1 +OK +QUEUED TRYAGAIN TRYAGAIN 1".split()


def test_wait_and_tokens_do_not_vouch_for_a_lost_session():
    with members(2) as cluster, Wire(cluster.ports[0]) as wire, Leaf([wire.port]) as leaf:
        c, settled = Client(leaf.port), Client(leaf.port)
        assert settled.last("SET a 1", "WAIT 1 0") == b":1" and cluster.clients[1].get("a") == b"1"
        token = c.last("SET b 1", "ANNEAL TOKEN").decode()
        assert c.last(f"ANNEAL AWAIT {token} 0") == Client(cluster.ports[1]).last(f"ANNEAL AWAIT {token} 0") == b":1"
        reconnect(leaf, wire)
        assert c.last("MULTI", "WAIT 1 0", "EXEC").startswith(b"EXECABORT")
        assert c.last("SET c 1", "WAIT 1 0") == b":0" and c.last("SET d 1", "WAIT 1 0") == settled.last("SET e 1", "WAIT 1 0") == b":1"
        assert [connection.is_error(r) for r in c.all("ANNEAL TOKEN", "ANNEAL TOKEN")] == [True, False]


def test_a_client_that_does_not_read_holds_up_no_other(site):
    value = b"x" * 5_000_000  # too long for a copy
    assert site.leaf.client.mset({f"big{i}": value for i in range(4)})  # beyond the leaf's maxmemory
    before = site.member.info()["leaves_commands"]
    site.c.write(*["GET big0"] * 12, "SET end 1")
    until(lambda: site.member.info()["leaves_commands"] > before)
    assert [site.leaf.client.incr("n") for _ in range(100)][-1] == 100 and not site.member.get("end")
    assert all(site.c.reply() == value for _ in range(12)) and site.c.reply() == OK


def test_the_leaf_counts_and_shows_forwarded_commands(site):
    monitor = Client(site.leaf.port)
    assert monitor.last("CONFIG RESETSTAT", "MONITOR") == OK
    site.c.all("SET a x", "MULTI", "APPEND a y", "EXEC", "INCR a", "STRLEN b")
    assert [monitor.reply().split(b'"')[1] for _ in range(6)] == b"SET MULTI APPEND EXEC INCR STRLEN".split()
    stats = site.leaf.client.info("commandstats")
    assert {stats[f"cmdstat_{name}"]["calls"] for name in ("set", "append", "exec", "incr", "strlen")} == {1}
    assert stats["cmdstat_incr"]["failed_calls"] == 1
    assert site.leaf.client.slowlog_reset()
    site.c.last("CLIENT SETNAME slow", ["EVAL", SLOW * 10, 0])
    (there, *_), here = Client(site.wire.target).last("SLOWLOG GET"), site.c.last("SLOWLOG GET")
    assert [entry[5] for entry in here if entry[2:4] == there[2:4]] == [b"slow"]


def test_a_write_that_the_log_of_the_member_lacks_gets_an_error():
    with members(1, "--appendonly", "yes", "--appendfsync", "always", "--logfile", "/dev/null") as cluster, Leaf(cluster.ports) as leaf:
        resource.prlimit(cluster.nodes[0].pid(), resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
        replies = Client(leaf.port).all("SET a 1", "STRLEN b", "INCR c")
        resource.prlimit(cluster.nodes[0].pid(), resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
        assert [r.split()[0] for r in replies] == [b"MISCONF", b":0", b"MISCONF"]


def test_commands_about_the_node_concern_the_leaf_or_are_refused(site):
    before = forwarded(site.leaf)
    for reply in site.c.all("SAVE", "BGSAVE", "BGREWRITEAOF", "SYNC", "ANNEAL NODES", "ANNEAL LEAVE", "ANNEAL UPGRADE", "ANNEAL GROUPS"):
        assert b"send it to a member" in reply
    assert site.c.last("ROLE")[0] == b"master" and {b"standalone", b"master"} < set(site.c.last("HELLO 2")[:-1])
    assert site.leaf.client.info()["role"] == "master" and b"disabled" in site.c.last("CLUSTER SLOTS")
    assert site.c.last("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster") == [b"127.0.0.1", b"%d" % site.leaf.port]
    assert forwarded(site.leaf) == before


def check_both_users(leaf, tag):
    """The upstream user has the keys that end with 1 or 2."""
    c = Client(leaf.port)
    assert c.last("ACL SETUSER app on nopass ~*2 ~*3 +@all", "AUTH app x") == OK
    for script in "", "", SLOW:
        replies = c.all(*(["EVAL", script + "return redis.call('set', ARGV[1], 1)", 1, f"{tag}2", f"{tag}{i}"] for i in (1, 2, 3)))
        assert [b"No permissions" in r for r in replies] == [True, False, True] and replies[1] == OK
    assert c.last("AUTH default x", ["EVAL", "return redis.call('set', ARGV[1], 1)", 1, f"{tag}2", f"{tag}1"]) == OK


def test_a_leaf_works_in_front_of_groups():
    with grouped("ab") as (cluster, clients):
        clients[0].execute_command("ACL SETUSER edge on >p ~*1 ~*2 +@all")
        tags = [f"{{{key_in(i, 2)}}}" for i in (0, 1)]
        with Leaf(cluster.ports[:1], user="edge", password="p") as leaf:
            c, (near, far) = Client(leaf.port), (tag + "1" for tag in tags)
            assert c.all(*[f"INCR {far}", f"INCR {near}"] * 500) == [b":%d" % (i // 2 + 1) for i in range(1000)]
            assert c.all(f"INCR {far}", "SELECT 1", "DBSIZE", f"INCR {far}", "SELECT 0", "DBSIZE") == [b":501", OK, b":0", b":1", OK, b":2"]
            assert c.last(f"WATCH {far}", "MULTI", f"INCR {far}", "EXEC") == [b":502"]
            assert c.last(f"RENAME {far} {near}", f"MGET {far} {near}") == [None, b"502"]
            assert Client(leaf.port).last("ANNEAL TOKEN").count(b":") == 2
            for tag in tags:
                check_both_users(leaf, tag)


def test_a_leaf_works_in_front_of_decided_keys():
    with voting(1, 1) as (cluster, clients):
        clients[0].execute_command("ACL SETUSER edge on >p ~*1 ~*2 +@all")
        with Leaf(cluster.ports, user="edge", password="p") as leaf:
            c = Client(leaf.port)
            assert c.all("SET lock:1 a NX", "SET k1 v", "SET lock:1 b NX", "GET lock:1", "GET k1") == [OK, OK, None, b"a", b"v"]
            number = int(c.last("CLIENT ID")[1:])
            c.write("BLPOP q:1 0")
            until(lambda: leaf.client.client_unblock(number))
            assert c.reply() is None
            check_both_users(leaf, "lock:")


@pytest.mark.parametrize("rule, reason", [("-multi", b"NOPERM"), ("-exec", b"NOPERM"), ("-decr", b"NOPERM"), ("max-requests=5", b"LIMIT")])
def test_a_transaction_that_the_upstream_refuses_runs_no_part(site, rule, reason):
    site.member.execute_command(f"ACL SETUSER edge reset on >p ~* +@all -select {rule}")
    with Leaf([site.wire.target], user="edge", password="p") as leaf:
        c = Client(leaf.port)
        reply = c.last("MULTI", *["INCR n"] * 500, "DECR n", "EXEC")
        assert reply.startswith(b"EXECABORT") and reason in reply and not site.member.exists("n")
        assert c.last("SELECT 1", "SET a 1").startswith(b"NOPERM")


@pytest.mark.parametrize("rules", ["~ok* &ok* +@all -@dangerous +sort_ro +sort", "%R~ok* +@all", "%W~ok* +@all -select", "~* +strlen +hget",
                                   "~ok* +get +eval (~no* +strlen)"])
def test_a_leaf_is_refused_whatever_its_user_is(site, rules):
    forms = ["GET @", "MGET ok @", "STRLEN @", "GET @", "TTL @", "EXISTS @", "TYPE @", "DUMP @", "HGET @h f", "HGETALL @h", "GETLEASE @ 1",
             "SET @ 1", "SET @ 1 GET", "COPY @ okc", "SORT_RO okl GET @*", "SORT okl STORE @s", "PUBLISH @ m",
             "EVAL return(redis.call('get','@')) 0", "XREAD STREAMS @x 0", "MOVE @ 1", "STALE @", "REVOKE @r 1", "PURGE @", "KEYS @"]
    commands = [form.replace("@", key) for key in ("ok", "no") for form in forms] + ["WATCH no", "SWAPDB 2 3", "FLUSHALL", "SUBSCRIBE no"]

    def refused(c):
        site.c.all("MSET ok 1 no 1", "HSET okh f v", "HSET noh f v", "RPUSH okl 1")
        return {command for command in commands if connection.is_error(c.last(command))}

    direct = Client(site.wire.target)
    assert direct.all(f"ACL SETUSER edge reset on >p {rules} +anneal|leaf", "AUTH edge p") == [OK, OK]
    with Leaf([site.wire.target], *LASTING, user="edge", password="p") as leaf:
        assert refused(Client(leaf.port)) == refused(direct) > {"GET no"}


def test_renames_of_both_ends_hold():
    def renames(**names):
        return [word for pair in names.items() for word in ("--rename-command", *pair)]

    with wired(*renames(incr="both", decr="mine"), member=renames(incr="both", append="theirs"), memcached=True) as (_, leaf, _):
        c = Client(leaf.port)
        for command in "both n", "mine n", "incr n", "decr n", "append n 1", "theirs n 1":
            replies = c.all(command, ["EVAL", "return redis.call(unpack(ARGV))", 0, *command.split()])
            assert (connection.none_is_error if command in ("both n", "mine n") else connection.is_error)(*replies), command
        assert "rename-command" in test_memcached.Connection(leaf.memcached).ask("append n 0 0 1\r\n1")


def test_a_member_checks_the_commands_of_a_leaf(site):
    def text(word):
        return bytes([len(word)]) + word

    def ask(name, *argv):
        """A batch of one request: see net/leaf/wire/commands.h."""
        batch, request = bytes([1, 1, 0, 0, 1]), bytes([1, 0, 0, 0, 0, 1])
        c.socket.sendall(b"\2" + text(batch + request + text(name) + bytes([len(argv)]) + b"".join(map(text, argv))))
        while True:
            head, size = c.file.read(2)
            body = c.file.read(size)
            if head & 7 == 2:
                return body[4:]

    c = Client(site.wire.target)
    assert c.last("ANNEAL LEAF 1 raw") == OK and ask(b"memcached|set", *b"set k v 0 0 1".split()) == b"STORED\r\n"
    gat = test_memcached_binary.packet(test_memcached_binary.GAT, extras=bytes(4))
    for name, *argv in ([b"get"], [b"gets", b"k", b"-1"], [b"cas", b"k", b"v"], [b"mg", b"k", b"T-1"], [b"mg", b"k", b""], [b"ms", b"k"],
                        [b"ms_read", b"k", b"v", b"1", b"MX"], [b"binary_get", b"k", b"", b""], [b"binary_get", b"k", gat, b""],
                        [b"binary_gat", b"k", gat[:-1], b""]):
        assert b"malformed" in ask(b"memcached|" + name, name, *argv)
    for command in b"MULTI", b"MONITOR", b"AUTH default x", b"CLIENT REPLY OFF", b"ANNEAL LEAF 1 again", b"ACL LIST", b"SYNC":
        assert b"cannot forward" in ask(b"", *command.split())
    assert b"cannot forward" in ask(b"memcached|login", b"set")
    assert b"does not know" in ask(b"transfer_delete", b"del", b"k") and b"does not know" in ask(b"", b"transfer_delete", b"k")
    assert site.member.get("k") == b"v"


def test_memcached_clients_get_the_replies_of_memcached(site, real, monkeypatch):  # noqa: F811
    monkeypatch.setenv("REQUESTS", os.environ.get("REQUESTS", "500"))
    text = test_memcached.Connection(real)
    for check, other in ((test_memcached.test_replies_are_those_of_memcached, text),
                         (test_memcached.test_leases_and_limits_are_those_of_memcached, text),
                         (test_memcached_binary.test_replies_are_those_of_memcached, real),
                         (test_memcached_binary.test_wrong_packets_and_limits_are_treated_as_by_memcached, real)):
        assert site.leaf.client.flushall() and text.ask("flush_all") == "OK"
        check(site, other)
    test_memcached.test_memccapable_passes(site)
    test_memcached_binary.test_memccapable_passes(site)
