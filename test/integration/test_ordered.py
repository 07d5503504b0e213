"""With default options, locks, queues and transactions on several nodes give the results of one Redis."""
import concurrent.futures
import contextlib
import itertools
import os
import signal
import socket
import threading

import pytest
import redis

from connection import Connection
from groups import PATIENT, grouped, key_in
from leaves import Leaf, Wire, connect
from rest import Rest, serving
from servers import Cluster, agree, free_port, freeze, until

UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
COUNT = "local n = (tonumber(redis.call('get', KEYS[1])) or 0) + 1; redis.call('set', KEYS[1], n); return n"


def figure(client, name):
    return client.info()["ordered_" + name]


def sequencer(client):
    return str(figure(client, "sequencer"))


def await_sequencer(clients):
    """Returns the index of the client whose node all take for the sequencer."""
    def is_home(c):
        before = figure(c, "commands_forwarded")
        c.lpop("no such list")
        return figure(c, "commands_forwarded") == before

    until(lambda: len({sequencer(c) for c in clients}) == 1 and sum(map(is_home, clients)) == 1)
    return [is_home(c) for c in clients].index(True)


@contextlib.contextmanager
def distant(regions, *options, delays_s=(0.005,), **more):
    """A node for each name of a region, whose gossip is delayed. Yields the cluster and its clients; the first node is the sequencer."""
    with contextlib.ExitStack() as stack:
        gossip = [free_port() for _ in regions]
        doors = [f"127.0.0.1:{stack.enter_context(Wire(*door)).port}" for door in zip(gossip, itertools.cycle(delays_s))]
        own = {i: ["--gossip-port", str(gossip[i]), "--gossip-advertise", doors[i], "--region", name] for i, name in enumerate(regions)}
        common = "--shards", "8", "--threads", "2", "--join", ",".join(doors)
        cluster = stack.enter_context(Cluster(len(regions), *common, *options, own=own, awaits_peers=False, **more))
        clients = [connect(port, decode_responses=True) for port in cluster.ports]
        until(lambda: await_sequencer(clients) == 0)
        yield cluster, clients


@pytest.fixture(scope="module")
def site():
    with distant("aaa", memcached=True) as both:
        yield both


@pytest.fixture(scope="module")
def regions():
    with distant("abbc") as both:
        yield both


def at_once(clients, work):
    """The results of work(client), on two connections to each node."""
    with concurrent.futures.ThreadPoolExecutor(2 * len(clients)) as pool:
        return list(pool.map(work, list(clients) * 2))


def add_with_watch(client, key):
    def add(pipe):
        value = int(pipe.get(key) or 0)
        pipe.multi()
        pipe.set(key, value + 1)

    client.transaction(add, key)


def contend(clients, prefix):
    """Locks have one holder, jobs run once, and scripts and WATCH lose no update."""
    won = at_once(clients, lambda c: [n for n in range(8) if c.set(f"{prefix}lock{n}", 1, nx=True)])
    assert sorted(sum(won, [])) == list(range(8))
    clients[-1].rpush(prefix + "jobs", *range(24))
    ran = at_once(clients, lambda c: list(iter(lambda: c.lpop(prefix + "jobs"), None)))
    assert sorted(map(int, sum(ran, []))) == list(range(24))
    counts = at_once(clients, lambda c: [c.eval(COUNT, 1, prefix + "count") for _ in range(3)])
    assert sorted(sum(counts, [])) == list(range(1, 6 * len(clients) + 1))
    at_once(clients, lambda c: add_with_watch(c, prefix + "sum"))
    assert int(clients[-1].getdel(prefix + "sum")) == 2 * len(clients)


# ---------------------------------------------------------------------------------------------------------------------------- one site

def test_contended_commands_have_one_order(site):
    contend(site[1], "site:")


def test_a_client_reads_its_writes_in_both_directions(site):
    c = site[1][2]
    for n in range(10):
        c.set("own", n)
        assert c.getdel("own") == str(n)
        assert c.exists("own") == 0
        c.sadd("own:set", n)
        assert c.eval("return redis.call('scard', 'own:set')", 0) == n + 1


def test_the_next_holder_of_a_lock_sees_what_was_written_under_it(site):
    clients = site[1]
    for n in range(12):
        c = clients[n % 3]
        assert c.set("guard", n, nx=True)
        assert int(c.get("guarded") or 0) == n
        c.set("guarded", n + 1)
        assert c.eval(UNLOCK, 1, "guard", n) == 1


def test_a_pipeline_takes_one_round_trip_and_keeps_its_order(site):
    c = site[1][1]

    def takes_one_batch():
        """A slow machine may end the client's turn, and so its batch, early."""
        c.delete(*(f"piped{n}" for n in range(20)))
        pipe, before = c.pipeline(transaction=False), figure(c, "forwarded_batches")
        for n in range(20):
            pipe.rpush(f"piped{n}", "x").expire(f"piped{n}", 600).llen(f"piped{n}").ping()
        assert pipe.execute() == [1, True, 1, True] * 20
        return figure(c, "forwarded_batches") == before + 1

    until(takes_one_batch)
    assert c.ttl("piped19") > 0


def test_blocked_clients_of_all_nodes_are_served_in_order(site):
    clients = site[1]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = []
        for c in clients[2], clients[0], clients[1]:
            waiting.append(pool.submit(c.blpop, "line", 60))
            until(lambda: c.info()["blocked_clients"])
            c.lpop("no such list")  # follows the BLPOP to the sequencer
        clients[1].rpush("line", "a", "b", "c")
        assert [one.result()[1] for one in waiting] == ["a", "b", "c"]


def test_a_transaction_with_commands_of_the_connection(site):
    c = Connection(site[0].ports[1])
    for command in b"MULTI", b"RPUSH mixed a", b"CLIENT SETNAME mine", b"LLEN mixed":
        c.ask(*command.split())
    assert c.ask(b"EXEC") == [b":1", b"+OK", b":1"]
    assert c.ask(b"CLIENT", b"GETNAME") == b"mine"


def test_wait_counts_the_copies_of_an_ordered_write(site):
    c = connect(site[0].ports[1], single_connection_client=True)
    c.rpush("awaited", "x")
    assert c.wait(2, 60000) == 2
    assert [other.llen("awaited") for other in site[1]] == [1, 1, 1]


def test_a_cached_read_of_an_ordered_transaction_is_invalidated(site):
    with socket.create_connection(("127.0.0.1", site[0].ports[1]), 60) as s, s.makefile("rb") as lines:
        s.sendall(b"HELLO 3\r\nCLIENT TRACKING ON\r\nMULTI\r\nGET cached\r\nRPUSH cached:log x\r\nEXEC\r\nECHO end\r\n")
        assert b"end\r\n" in iter(lines.readline, b"")
        site[1][2].set("cached", 1)
        assert b"invalidate\r\n" in iter(lines.readline, b"")


def test_memcached_add_has_one_winner(site):
    def add(port):
        with socket.create_connection(("127.0.0.1", port), 60) as s, s.makefile("rb") as lines:
            s.sendall(b"".join(b"add mc%d 0 0 1\r\nx\r\nget mc%d\r\n" % (n, n) for n in range(8)))
            return [[lines.readline() for _ in range(4)] for _ in range(8)]

    for replies in zip(*at_once(site[0].memcached, add)):
        assert sorted(reply[0] for reply in replies) == [b"NOT_STORED\r\n"] * 5 + [b"STORED\r\n"]
        assert {reply[2] for reply in replies} == {b"x\r\n"}


def test_local_keys_stay_on_their_node(site):
    c = site[1][1]
    before = figure(c, "commands_forwarded")
    c.config_set("local-keys", "near:")
    try:
        assert c.set("near:lock", 1, nx=True) and c.eval(COUNT, 1, "near:count") == 1
        add_with_watch(c, "near:sum")
        assert figure(c, "commands_forwarded") == before
        assert c.set("far:lock", 1, nx=True) and figure(c, "commands_forwarded") == before + 1
    finally:
        c.config_set("local-keys", "")


def test_leaves_order_their_commands_and_read_their_writes(site):
    with Leaf([site[0].ports[1]]) as one, Leaf([site[0].ports[2]]) as other:
        contend([one.client, other.client], "leaf:")
        for n in range(1, 6):
            assert one.client.get("leaf:script") == (b"%d" % (n - 1) if n > 1 else None)  # makes a copy
            assert one.client.eval(COUNT, 1, "leaf:script") == n


def test_http_clients_have_one_winner():
    with serving(2) as cluster:
        until(lambda: all("peers_up:1" in Rest(port)("INFO") for port in cluster.rest))
        won = at_once(cluster.rest, lambda port: [Rest(port)("SET", f"lock{n}", "x", "NX") for n in range(8)])
        assert [replies.count("OK") for replies in zip(*won)] == [1] * 8


def test_each_group_orders_its_keys():
    with grouped("aabb", "--threads", "2") as (_, clients):
        for group in 0, 1:
            contend(clients, "{%s}" % key_in(group, 2))
        pipe = clients[1].pipeline(transaction=False)
        for n in range(8):
            pipe.rpush(f"list{n}", "x").expire(f"list{n}", 600).lpop(f"list{n}")
        assert pipe.execute() == [1, True, "x"] * 8


# -------------------------------------------------------------------------------------------------------------------------- delegation

def served_by_sequencer(clients, work):
    before = figure(clients[0], "commands_served")
    work()
    return figure(clients[0], "commands_served") - before


def test_all_nodes_show_a_session_as_its_far_creator_has_saved_it():
    """Django creates a session with SET NX, which runs at the sequencer, and fills it with SET, which does not."""
    with distant("aab", "--ask-peers", "sess: 30000", delays_s=(0, 0, 0.05)) as (_, (home, neighbour, far)):
        def is_known(reader):
            key = "sess:" + os.urandom(8).hex()
            assert far.set(key, "guest", nx=True) and far.set(key, "anna")
            return reader.get(key) == "anna"

        until(lambda: is_known(home) and is_known(neighbour))  # the nodes have measured their round trips
        assert all(is_known(reader) for reader in [home, neighbour] * 4)
        before = home.info()["gossip_asks_sent"]
        assert far.set("sess:lock", "me", nx=True) and far.eval(UNLOCK, 1, "sess:lock", "me") == 1
        assert home.info()["gossip_asks_sent"] == before


def test_regions_that_contend_have_one_order(regions):
    contend(regions[1], "regions:")


@pytest.mark.parametrize("node", [1, 2, 3])
def test_a_lock_of_one_region_is_served_there(regions, node):
    clients = regions[1]
    c, key = clients[node], f"user{node}:lock"

    def page():
        assert c.set(key, "me", nx=True, px=60000)
        assert not c.set(key, "you", nx=True)
        assert c.eval(UNLOCK, 1, key, "me") == 1

    until(lambda: served_by_sequencer(clients, page) == 0)
    assert c.set(key, "me", nx=True)
    for other in clients:
        assert not other.set(key, "you", nx=True)


def test_a_busy_limit_of_one_region_is_delegated(regions):
    clients, counts = regions[1], []

    def burst():
        counts.extend(sum(at_once(clients[1:3], lambda c: [c.eval(COUNT, 1, "busy") for _ in range(10)]), []))

    until(lambda: served_by_sequencer(clients, burst) == 0)
    assert sorted(counts) == list(range(1, len(counts) + 1))


def test_a_pipeline_takes_delegated_keys_along(regions):
    for c in regions[1][1:3]:
        keys = [f"along:{id(c)}:{n}" for n in range(10)]
        assert [c.eval(COUNT, 1, key) for key in keys[1:]] == [1] * 9
        pipe = c.pipeline(transaction=False)
        for key in keys * 2:
            pipe.eval(COUNT, 1, key)
        assert pipe.execute() == [1] + [2] * 9 + [2] + [3] * 9


@pytest.mark.parametrize("first", ["", "redis.call('incr', KEYS[1] .. ':runs');"], ids=["before a write", "after one"])
def test_a_script_recalls_an_undeclared_key(regions, first):
    clients, key = regions[1], f"undeclared{len(first)}"
    script = first + COUNT.replace("KEYS[1]", "ARGV[1]")
    count = 0
    while count < 3 or served_by_sequencer(clients, lambda: clients[3].eval(COUNT, 1, key)):
        count = clients[3].eval(COUNT, 1, key)
    count = int(clients[3].get(key))
    assert clients[0].eval(script, 1, "declared", key) == count + 1
    assert clients[3].eval(COUNT, 1, key) == count + 2


def test_a_delegate_gives_up_a_script_that_turns_to_an_undeclared_key(regions):
    clients = regions[1]
    script = "if ARGV[1] ~= '' then return redis.call('lpop', ARGV[1]) end return redis.call('incr', KEYS[1])"
    until(lambda: served_by_sequencer(clients, lambda: clients[3].eval(script, 1, "turning", "")) == 0)
    clients[3].rpush("turning:jobs", "a")
    assert served_by_sequencer(clients, lambda: clients[3].eval(script, 1, "turning", "turning:jobs")) == 1
    assert clients[0].llen("turning:jobs") == 0


# ---------------------------------------------------------------------------------------------------------------------------- failures

@contextlib.contextmanager
def counting(clients, key, may_fail=()):
    """The clients count on one key meanwhile. No number is given twice, and only the errors `may_fail` occur."""
    counts, ends = [[] for _ in clients], threading.Event()

    def count(i):
        while not ends.is_set():
            with contextlib.suppress(*may_fail):
                counts[i].append(clients[i].eval(COUNT, 1, key))

    def go_on():
        before = list(map(len, counts))
        until(lambda: all(len(now) > then + 2 for now, then in zip(counts, before)) or any(one.done() for one in running))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = [pool.submit(count, i) for i in range(len(clients))]
        try:
            go_on()
            yield go_on
            go_on()
        finally:
            ends.set()
    for one in running:
        one.result()
    given = sum(counts, [])
    assert len(set(given)) == len(given)
    assert may_fail or sorted(given) == list(range(1, len(given) + 1))


def test_a_stop_of_the_sequencer_and_of_a_delegate_only_pauses_clients():
    with distant("abbc") as (cluster, clients), concurrent.futures.ThreadPoolExecutor() as pool:
        blocked = pool.submit(clients[3].brpop, "jobs", 0)
        with counting(clients[2:], "shared") as go_on, counting(clients[2:3], "delegated"):
            for i in 1, 0:
                assert cluster.nodes[i].stop() == 0
                go_on()
                cluster.start(i, *PATIENT)
                go_on()
        assert await_sequencer(clients) == 2
        clients[0].lpush("jobs", "one")
        assert blocked.result() == ("jobs", "one")


def test_a_node_that_stops_loses_no_job_of_its_blocked_clients():
    with distant("aa") as (cluster, clients), concurrent.futures.ThreadPoolExecutor() as pool:
        ran, pushed = [], 0

        def work():
            with contextlib.suppress(redis.ConnectionError):
                while True:
                    ran.append(int(clients[1].brpop("jobs", 0)[1]))

        workers = [pool.submit(work) for _ in range(3)]
        while not all(worker.done() for worker in workers):
            pushed += 1
            clients[0].lpush("jobs", pushed)
            if pushed == 50:
                os.kill(cluster.nodes[1].pid(), signal.SIGTERM)
            until(lambda: pushed >= 50 or len(ran) == pushed)
        assert sorted(ran + list(map(int, clients[0].lrange("jobs", 0, -1)))) == list(range(1, pushed + 1))


def test_a_job_is_not_lost_to_a_worker_that_has_just_left():
    with distant("ab", delays_s=(0.1,)) as (cluster, (home, far)):
        for pop in ("BRPOP", "BLPOP"):
            with socket.create_connection(("127.0.0.1", cluster.ports[1])) as worker:
                worker.sendall(f"{pop} {pop} 0\r\n".encode())
                until(lambda: home.info()["blocked_clients"] == 1)
            home.lpush(pop, "first", "second")
            until(lambda: home.info()["blocked_clients"] == 0 and home.lrange(pop, 0, -1) == far.lrange(pop, 0, -1) == ["second", "first"])


def test_a_sequencer_that_leaves_hands_over_first():
    with distant("aaa") as (_, clients), counting(clients[1:], "count"):
        assert clients[0].execute_command("ANNEAL", "LEAVE") == "OK"


@pytest.mark.parametrize("fault", ["crash", "freeze"])
def test_a_failed_sequencer_makes_no_second_winner(fault):
    with distant("aaa") as (cluster, clients), counting(clients[1:], "count", [redis.ConnectionError]) as go_on:
        pid, before = cluster.nodes[0].pid(), sequencer(clients[0])
        try:
            cluster.nodes[0].kill() if fault == "crash" else freeze(pid)
            until(lambda: before != sequencer(clients[1]) == sequencer(clients[2]))
            go_on()
            assert clients[2].set("lock", "new", nx=True)
        finally:
            if fault == "freeze":
                os.kill(pid, signal.SIGCONT)
        assert not clients[0 if fault == "freeze" else 1].set("lock", "old", nx=True)


def test_each_side_of_a_partition_serves_and_both_merge():
    with distant("aa") as (_, clients):
        clients[0].execute_command("DEBUG", "GOSSIP", "PAUSE")
        until(lambda: sequencer(clients[0]) != sequencer(clients[1]) and figure(clients[1], "sequencer_changes") > 1)
        assert [c.rpush("list", i) for i, c in enumerate(clients)] == [1, 1]
        clients[0].execute_command("DEBUG", "GOSSIP", "RESUME")
        agree(clients)
        assert await_sequencer(clients) == 0
        assert sorted(clients[1].lrange("list", 0, -1)) == ["0", "1"]


def test_the_sequencer_moves_to_the_region_that_is_named():
    with distant("ab") as (_, clients), counting(clients, "count"):
        before = sequencer(clients[0])
        for c in clients:
            c.config_set("sequencer-region", "b")
        until(lambda: before != sequencer(clients[0]) == sequencer(clients[1]))


@pytest.mark.parametrize("stops", [0, 1])
def test_a_node_of_a_group_that_stops_disconnects_its_clients_without_errors(stops):
    with grouped("aab") as (cluster, clients), concurrent.futures.ThreadPoolExecutor() as pool:
        keys, counts = [key_in(group, 2) for group in (0, 1)], [0, 0]

        def work(group):
            c = connect(cluster.ports[stops])
            with contextlib.suppress(redis.ConnectionError):
                while True:
                    counts[group] = c.eval(COUNT, 1, keys[group])

        workers = [pool.submit(work, group) for group in (0, 1)]
        until(lambda: min(counts) > 20)
        cluster.nodes[stops].stop()
        assert [worker.result() for worker in workers] == [None, None]
        until(lambda: [int(clients[1 - stops].get(key)) for key in keys] == counts)
