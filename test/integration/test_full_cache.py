"""A cache that is full: it keeps serving while members are away, keeps its hot keys, and hides eviction from its clients.

A *small* node has a maxmemory, and a *large* node has none."""
import concurrent.futures
import contextlib
import os
import re
import shutil
import signal
import time
import urllib.error
import urllib.request

import pytest
import redis

from servers import LOCAL, NO_DISK, PATIENCE, Cluster, agree, all_keys_local, connected, free_port, freeze, keys_in_memory, until

MB = 1 << 20
LARGE = 0
NEAR = 1.1  # used_memory may be so many times maxmemory
PATIENT_MS = 20000  # the machine may be busy
SHARES = ("bookkeeping_log_bytes", "bookkeeping_resets_bytes", "expired_keys_held_bytes", "bookkeeping_revocations_bytes")


class Cache(Cluster):
    """Nodes with these limits, which hear each other. The node with the least number has the least id."""

    def __init__(self, *limits, options=()):
        self.limits, self.http, self.starts = list(limits), [free_port() for _ in limits], 0
        super().__init__(len(limits), *NO_DISK, "--shards", "4", "--threads", "1", "--evicted-reads-ms", str(PATIENT_MS), *options)
        self.clients = [self.client(i) for i in range(len(limits))]

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            connected(self.clients)
            on_failure.pop_all()
        return self

    def start(self, i, *options, **more):
        limit = ["--maxmemory", str(self.limits[i]), "--maxmemory-policy", "allkeys-lru"] * bool(self.limits[i])
        if not os.path.exists(os.path.join(self.dir, f"n{i}")):
            self.starts += 1
            options += ("--node-id", f"{i + 1:08x}{self.starts:08x}")
        return super().start(i, "--http-port", str(self.http[i]), *limit, *options, **more)

    def client(self, i, db=0):
        return redis.Redis("127.0.0.1", self.ports[i], db, socket_timeout=30 * PATIENCE, decode_responses=True)

    def replace(self, i, **more):
        """Kills a node, and starts an empty one with another id at its address."""
        self.nodes[i].kill()
        shutil.rmtree(self.nodes[i].dir)
        self.start(i, **more)

    def is_ready(self, i):
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{self.http[i]}/readyz", timeout=30):
                return True
        except (urllib.error.URLError, ConnectionError):
            return False


def field(client, name):
    return client.info("everything")[name]


def for_each(client, numbers, body, *args):
    """Runs Lua for each `i` of a range. A script for each 500 costs far less than a request for each, and lets the node evict between."""
    for first in numbers[::500]:
        client.eval(f"for i = {first}, {min(first + 500, numbers.stop) - 1} do {body} end", 0, *args)


def page(i, size=1000):
    return str(i).ljust(size, ".")


def store_pages(client, numbers, name="page", size=1000):
    step = max(1, 100_000 // size)
    for first in numbers[::step]:
        client.mset({f"{name}:{i}": page(i, size) for i in range(first, min(first + step, numbers.stop))})


def lost_pages(client, numbers, name="page", size=1000):
    """The numbers of those that are absent or wrong."""
    parts = [numbers[at:at + 100] for at in range(0, len(numbers), 100)]
    return [i for part in parts for i, value in zip(part, client.mget(f"{name}:{i}" for i in part)) if value != page(i, size)]


def count_views(client, turn):
    for_each(client, range(500 * turn, 500 * turn + 500), "redis.call('INCR', 'views:' .. i)")


def keeps_limit(client):
    until(lambda: field(client, "used_memory") <= NEAR * field(client, "maxmemory"), 5)


def evict_all(small):
    until(lambda: small.execute_command("DEBUG", "EVICT") == 0)


# ------------------------------------------------------------------ bookkeeping has a budget

HOT = range(1000)  # pages that take half of a node of 2 MB


def await_peers(clients):
    """Resets also wait for the members that are there. At 2 MB, those of a busy machine's lag would take the room of keys."""
    agree(clients)
    until(lambda: all(field(c, "bookkeeping_resets_bytes") <= field(c, "bookkeeping_budget_bytes") for c in clients))


def overwrite_small_keys(client, *_):
    for_each(client, range(2500), "for k = 1, 100 do redis.call('SET', 'state:' .. k, i) end")


def delete_counters(client, *peers):
    for first in range(0, 30_000, 3000):
        for_each(client, range(first, first + 3000), "redis.call('INCR', 'tries:' .. i) redis.call('DEL', 'tries:' .. i)")
        await_peers([client, *peers])


def let_counters_expire(client, *peers):
    for turn in range(20):
        for_each(client, range(1500), "redis.call('INCR', ARGV[1] .. i) redis.call('PEXPIRE', ARGV[1] .. i, 1)", f"tries:{turn}:")
        until(lambda: client.dbsize() <= len(HOT))
        await_peers([client, *peers])


def let_pages_expire(client, *_):
    for turn in range(15):
        for_each(client, range(200), "redis.call('SET', ARGV[1] .. i, ARGV[2], 'PX', 1)", f"brief:{turn}:", page(0))
        until(lambda: client.dbsize() <= len(HOT))


@pytest.mark.parametrize("work", [overwrite_small_keys, delete_counters, let_counters_expire, let_pages_expire])
@pytest.mark.parametrize("member", ["down", "replaced"])
@pytest.mark.long
def test_what_is_kept_for_an_absent_member_takes_no_key_and_refuses_no_write(member, work):
    with Cache(2 * MB, 2 * MB, 2 * MB) as cache:
        a, b, _ = cache.clients
        store_pages(a, HOT)
        agree(cache.clients)
        cache.nodes[2].kill() if member == "down" else cache.replace(2)
        work(*cache.clients[:2 if member == "down" else 3])
        for client in a, b:
            assert client.set("more", page(0))
            assert not lost_pages(client, HOT)
            keeps_limit(client)


@pytest.mark.long
def test_info_shows_the_budget_and_each_share():
    with Cache(2 * MB, 2 * MB, 2 * MB) as cache:
        a, _, c = cache.clients
        assert field(a, "bookkeeping_budget_bytes") == 2 * MB // 8
        for_each(c, range(100), "redis.call('INCR', 'tries:' .. i)")
        agree(cache.clients)
        cache.nodes[2].kill()
        before = a.info("everything")
        for_each(a, range(100), "redis.call('DEL', 'tries:' .. i) redis.call('SET', 'brief:' .. i, i, 'PX', 1)")
        for i in range(100):
            a.execute_command("REVOKE", f"sess:{i}", "EX", 600)
        until(lambda: all(field(a, share) > before[share] for share in SHARES))
        overwrite_small_keys(a)
        until(lambda: sum(map(a.info("everything").get, SHARES)) <= 2 * MB // 8)


def test_resets_of_a_dead_members_counters_keep_to_their_budget():
    with Cache(2 * MB, 2 * MB, 2 * MB) as cache:
        a, b, c = cache.clients
        for_each(c, range(8000), "redis.call('INCR', 'tries:' .. i)")
        agree(cache.clients)
        cache.nodes[2].kill()
        for_each(a, range(8000), "redis.call('DEL', 'tries:' .. i)")
        store_pages(a, range(2000))  # a node that has room keeps them as they are
        until(lambda: field(a, "bookkeeping_resets_bytes") <= field(a, "bookkeeping_budget_bytes"))
        assert not field(a, "gossip_members_given_up")


@pytest.mark.parametrize("logout", [lambda key: ("REVOKE", key, "EX", 3600), lambda key: ("DEL", key)], ids=["REVOKE", "final DEL"])
def test_a_revocation_that_does_not_fit_is_refused_and_the_others_hold(logout):
    with Cache(MB, options=["--final-deletes", "sess: 3600"]) as cache:
        node, = cache.clients
        store_pages(node, range(500))
        with pytest.raises(redis.ResponseError, match="revocations"):
            for key in (f"sess:{i:0200}" for i in range(10_000)):
                node.set(key, "user")
                node.execute_command(*logout(key))
        assert node.get(key) == "user"
        assert node.set("more", page(0)) and not lost_pages(node, range(500))
        with contextlib.suppress(redis.ResponseError):
            node.set(f"sess:{0:0200}", "user")
        assert not node.exists(f"sess:{0:0200}")


@pytest.mark.long
@pytest.mark.parametrize("i", [0, 2], ids=["least id", "greatest id"])
def test_a_node_that_replaces_another_takes_writes_at_once_and_keeps_its_limit(i):
    with Cache(MB, MB, MB) as cache:
        store_pages(cache.clients[1], range(2000))
        cache.replace(i)
        store_pages(cache.clients[i], range(2000, 4000))
        store_pages(cache.clients[1], range(4000, 6000))
        for client in cache.clients:
            keeps_limit(client)
            assert client.set("more", page(0))


@pytest.mark.long
@pytest.mark.parametrize("how", ["killed", "frozen", "cut off"])
def test_a_node_that_counts_keeps_its_limit_while_its_only_peer_is_away(how):
    with Cache(MB, MB) as cache, contextlib.ExitStack() as afterwards:
        node = cache.clients[0]
        if how == "killed":
            cache.nodes[1].kill()
        elif how == "frozen":
            freeze(cache.nodes[1].pid())
            afterwards.callback(os.kill, cache.nodes[1].pid(), signal.SIGCONT)
        else:
            node.execute_command("DEBUG", "GOSSIP", "PAUSE")
        for turn in range(100):
            count_views(node, turn)
        assert field(node, "used_memory_peak") <= 2 * MB
        keeps_limit(node)


# ------------------------------------------------------------------ the coldest keys go

def test_nodes_that_fill_up_with_counters_stay_full():
    with Cache(MB, MB) as cache:
        sizes = []
        for turn in range(100):
            count_views(cache.clients[0], turn)
            sizes.append(keys_in_memory(cache.clients[0]))
        assert max(sizes) < 40_000
        assert min(sizes[sizes.index(max(sizes)):]) > max(sizes) / 2
        agree(cache.clients)
        assert keys_in_memory(cache.clients[1]) > max(sizes) / 2


@pytest.mark.long
@pytest.mark.parametrize("reader, writer", [(0, 1), (1, 0)])
@pytest.mark.parametrize("fill", [count_views, lambda client, turn: store_pages(client, range(30 * turn, 30 * turn + 30))],
                         ids=["counters", "pages"])
def test_small_counters_that_only_one_node_reads_stay(fill, reader, writer):
    with Cache(MB, MB) as cache:
        hot, keys = cache.client(reader, db=3), [f"hot:{i}" for i in range(50)]
        for key in keys:
            hot.incrby(key, 7)
        hot.wait(1, 0)
        told = hot.info("gossip")["gossip_uses_sent"]
        until(lambda: hot.mget(keys) and hot.info("gossip")["gossip_uses_sent"] > told + 1)  # a cache may fill before the first report
        for turn in range(100):
            assert hot.mget(keys) == ["7"] * len(keys), f"in turn {turn}"
            fill(cache.clients[writer], turn)
            cache.clients[writer].wait(1, PATIENT_MS)
        assert field(cache.clients[writer], "evicted_keys")


@pytest.mark.long
def test_a_counter_that_one_small_node_uses_stays_while_the_large_node_is_away():
    with Cache(LARGE, MB, MB) as cache:
        large, user, filler = cache.clients
        large.execute_command("DEBUG", "GOSSIP", "PAUSE")
        until(lambda: field(user, "peers_up") == field(filler, "peers_up") == 1)
        for turn in range(100):
            assert user.incr("hot") == turn + 1
            count_views(filler, turn)
        large.execute_command("DEBUG", "GOSSIP", "RESUME")


COLD = {
    "counter": "redis.call('INCR', 'cold:' .. i)",
    "string": "redis.call('SET', 'cold:' .. i, i)",
    "hash": "redis.call('HINCRBY', 'cold:' .. i, 'field', 1)",
    "set": "redis.call('SADD', 'cold:' .. i, i)",
    "zset": "redis.call('ZINCRBY', 'cold:' .. i, 1, 'member')",
    "list": "redis.call('RPUSH', 'cold:' .. i, i)",
    "stream": "redis.call('XADD', 'cold:' .. i, '*', 'field', i)",
}


@pytest.mark.long
@pytest.mark.parametrize("swapped", [False, True], ids=["", "after SWAPDB"])
@pytest.mark.parametrize("hot_db, cold_db", [(0, 2), (2, 0)])
def test_cold_keys_go_before_hot_ones_whatever_their_type_and_database(hot_db, cold_db, swapped):
    with Cache(MB, MB) as cache:
        hot, cold = cache.client(0, hot_db), cache.client(0, cold_db)
        store_pages(hot, range(100), "hot")
        if swapped:
            hot.swapdb(hot_db, cold_db)
            hot, cold = cold, hot
        for turn, write in enumerate(20 * list(COLD.values())):
            assert not lost_pages(hot, range(100), "hot"), f"in turn {turn}"
            for_each(cold, range(200 * turn, 200 * turn + 200), write)
            cold.wait(1, PATIENT_MS)
        hot.config_set("evicted-reads-ms", 0)  # only values in memory are found
        assert not lost_pages(hot, range(100), "hot") and hot.dbsize() == 100 and cold.dbsize() < 20_000
        keeps_limit(hot)


@pytest.mark.parametrize("swapped", [False, True], ids=["", "after SWAPDB"])
def test_a_small_node_serves_more_than_it_holds_in_any_database(swapped):
    with Cache(LARGE, MB) as cache:
        store_pages(cache.client(1, db=1), range(3000))
        if swapped:
            cache.clients[1].swapdb(1, 0)
        agree(cache.clients)
        large, small = (cache.client(i, db=0 if swapped else 1) for i in (0, 1))
        assert large.dbsize() == 3000 and keys_in_memory(small) < 1100
        assert not lost_pages(small, range(3000))
        keeps_limit(small)


@pytest.mark.parametrize("i", [0, 1], ids=["least id", "greatest id"])
def test_a_node_that_gets_its_limit_while_it_runs_evicts(i):
    with Cache(LARGE, LARGE) as cache:
        small = cache.clients[i]
        small.execute_command("CONFIG", "SET", "maxmemory", MB, "maxmemory-policy", "allkeys-lru")
        store_pages(small, range(2000))
        keeps_limit(small)


# ------------------------------------------------------------------ eviction is invisible, or a plain miss

@pytest.fixture(scope="module")
def shared_pair():
    with Cache(LARGE, MB) as cache:
        yield cache


class Pair:
    """A large node, and a small one that has evicted all of these keys, in one database."""

    def __init__(self, cache, db):
        self.cache, self.db = cache, db
        self.large, self.small = cache.client(0, db), cache.client(1, db)
        self.large.execute_command("DEBUG", "GOSSIP", "RESUME")
        self.wait_for_values(PATIENT_MS)
        # A fetch that the test before has left open would bring back the new values.
        self.small.pipeline(False).get("text").smembers("left").smembers("right").execute(False)
        self.large.flushall()
        self.large.set("text", page(1))
        self.large.sadd("left", page(1), page(2))
        self.large.sadd("right", page(2), page(3))
        self.evict()

    def evict(self):
        agree(self.cache.clients)
        evict_all(self.small)

    def wait_for_values(self, ms):
        self.small.config_set("evicted-reads-ms", ms)
        self.small.config_set("evicted-writes-ms", ms)

    @contextlib.contextmanager
    def cut(self):
        """Values cannot be fetched. Afterwards the nodes agree again."""
        self.wait_for_values(20)
        self.large.execute_command("DEBUG", "GOSSIP", "PAUSE")
        evict_all(self.small)  # a fetch of the test before may have been answered late
        with all_keys_local(self.small):
            yield
        self.large.execute_command("DEBUG", "GOSSIP", "RESUME")
        agree(self.cache.clients)


@pytest.fixture(params=[0, 4], ids=["db0", "db4"])
def pair(shared_pair, request):
    return Pair(shared_pair, request.param)


def try_again():
    return pytest.raises(redis.ResponseError, match="TRYAGAIN")


APPEND_UNDECLARED = "return redis.call('SET', ARGV[1], (redis.call('GET', ARGV[1]) or '') .. '+')"


def test_evicted_keys_are_listed_without_their_values(pair):
    store_pages(pair.large, range(3000), size=100)
    pair.evict()
    fetched, names = field(pair.small, "gossip_fetches_sent"), sorted(pair.large.keys())
    assert sorted(pair.small.keys()) == sorted(pair.small.scan_iter(count=50)) == sorted(pair.small.pipeline().keys().execute()[0]) == names
    assert sorted(pair.small.scan_iter(_type="set", count=1000)) == ["left", "right"]
    assert pair.cache.client(1, 7).keys() == []
    assert field(pair.small, "gossip_fetches_sent") == fetched
    assert pair.small.eval("return redis.call('DEL', unpack(redis.call('KEYS', 'page:*')))", 0) == 3000
    agree(pair.cache.clients)
    assert pair.large.keys("page:*") == []
    with pair.cut(), try_again():
        pair.small.keys("*t")


def test_a_listing_in_a_transaction_is_refused_while_the_peer_runs_an_endless_script(shared_pair):
    pair = Pair(shared_pair, 0)
    pair.wait_for_values(300)
    pair.large.config_set("busy-reply-threshold", 100)
    runner = pair.large.connection_pool.make_connection()
    runner.send_command("EVAL", "while true do end", 1, "text")
    try:
        until(lambda: "TRYAGAIN" in str(pair.small.pipeline().keys(f"{time.monotonic_ns()}*").execute(False)[0]))
    finally:
        until(lambda: pair.large.pipeline(False).script_kill().execute(False) == [True])
        pair.large.config_set("busy-reply-threshold", 5000)
        runner.disconnect()
    until(lambda: pair.small.pipeline().keys("t*").execute(False) == [["text"]])


def test_evicted_keys_are_listed_while_the_peer_has_them_on_its_ssd(tmp_path):
    own = {0: ["--maxmemory", "50mb", "--ssd-dir", str(tmp_path), "--ssd-max-size", "50mb"],
           1: ["--maxmemory", "20mb", "--maxmemory-policy", "allkeys-lru"]}
    with Cluster(2, "--shards", "4", "--evicted-reads-ms", str(PATIENT_MS), own=own) as cluster:
        large, small = clients = [redis.Redis("127.0.0.1", port, decode_responses=True) for port in cluster.ports]
        connected(clients)
        store_pages(large, range(50))
        agree(clients)
        for keys in small.keys, lambda: small.pipeline().keys("p*").execute()[0]:
            evict_all(small)
            evict_all(large)
            assert sorted(keys()) == sorted(f"page:{i}" for i in range(50))
        assert field(small, "gossip_fetches_sent") == 0


@pytest.mark.long
def test_reads_delete_no_key_of_a_forgotten_member():
    with Cache(LARGE, 8 * MB, options=LOCAL) as cache:
        pair = Pair(cache, 0)
        pair.large.mset({"undeclared": page(3), "sorted": page(4)})
        pair.evict()
        pair.large.execute_command("DEBUG", "GOSSIP", "PAUSE")
        until(lambda: pair.small.pipeline(False).execute_command("ANNEAL", "FORGET", "0000000100000001").execute(False) == ["OK"], 60)
        assert pair.small.sinter("left", "right") == set()
        assert pair.small.pipeline().get("text").scard("left").execute() == [None, 0]
        assert pair.small.execute_command("EVAL_RO", "return redis.call('GET', KEYS[1])", 1, "text") is None
        assert pair.small.execute_command("EVAL_RO", "return redis.call('GET', 'undeclared')", 0) is None
        assert pair.small.pipeline().exists("undeclared").get("undeclared").execute() == [0, None]
        pair.small.rpush("names", "sorted")
        assert pair.small.execute_command("SORT_RO", "names", "ALPHA", "GET", "*") == [None]
        pair.large.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: pair.small.mget("undeclared", "sorted") == [page(3), page(4)], 60)
        until(lambda: pair.small.get("text") == page(1), 60)
        until(lambda: pair.small.sinter("left", "right") == {page(2)})


@pytest.mark.long
def test_exists_agrees_with_a_later_read_of_its_script_if_the_value_is_lost_meanwhile():
    with Cache(LARGE, 8 * MB, options=LOCAL) as cache:
        pair = Pair(cache, 0)
        pair.evict()
        pair.small.config_set("evicted-writes-ms", 60000)
        pair.large.execute_command("DEBUG", "GOSSIP", "PAUSE")
        script = pair.small.connection_pool.make_connection()
        script.send_command("EVAL", "return {redis.call('EXISTS', 'left'), redis.call('SCARD', 'left')}", 0)
        until(lambda: pair.small.pipeline(False).execute_command("ANNEAL", "FORGET", "0000000100000001").execute(False) == ["OK"], 60)
        assert script.read_response() == [0, 0]


def test_a_script_acts_on_the_true_value_of_a_declared_key(pair):
    assert pair.small.eval("return redis.call('APPEND', KEYS[1], redis.call('SCARD', KEYS[2]))", 2, "text", "left") == 1001
    agree(pair.cache.clients)
    assert pair.large.get("text") == page(1) + "2"


def test_a_script_acts_on_the_true_value_of_an_undeclared_key_or_changes_nothing(pair):
    def is_done():
        try:
            return pair.small.eval(APPEND_UNDECLARED, 0, "text")
        except redis.ResponseError as error:
            assert "TRYAGAIN" in str(error)

    until(is_done)
    agree(pair.cache.clients)
    assert pair.large.get("text") == page(1) + "+"


def test_a_script_does_not_take_an_undeclared_key_that_cannot_be_fetched_for_absent(pair):
    with pair.cut(), try_again():
        pair.small.eval(APPEND_UNDECLARED, 0, "text")
    assert pair.large.get("text") == page(1)


def test_move_and_copy_do_not_overwrite_an_evicted_key_of_another_database(pair):
    other = pair.cache.client(1, db=9)
    other.set("text", "new")
    assert not other.copy("text", "text", destination_db=str(pair.db))
    pair.evict()
    assert not other.move("text", pair.db)
    agree(pair.cache.clients)
    assert pair.large.get("text") == page(1)


def test_a_consumer_that_waits_for_an_evicted_stream_gets_the_next_entry(pair):
    pair.large.xadd("jobs", {"job": page(1)})
    pair.large.xgroup_create("jobs", "workers", "$")
    pair.evict()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(pair.small.xreadgroup, "workers", "one", {"jobs": ">"}, block=PATIENT_MS)
        until(lambda: field(pair.small, "blocked_clients") and keys_in_memory(pair.small))
        pair.evict()
        entry = pair.large.xadd("jobs", {"job": "2"})
        assert waiting.result() == [["jobs", [(entry, {"job": "2"})]]]


def test_a_transaction_whose_key_cannot_be_fetched_is_refused_as_a_whole(pair):
    with pair.cut(), try_again():
        pair.small.pipeline().set("before", 1).append("text", "+").set("after", 1).execute()
    assert pair.large.mget("before", "text", "after") == [None, page(1), None]


def test_a_transaction_that_only_reads_does_not_take_an_evicted_key_for_absent(pair):
    with pair.cut(), try_again():
        pair.small.pipeline().exists("text").get("text").execute()


def test_a_script_whose_declared_key_cannot_be_fetched_is_refused_as_a_whole(pair):
    with pair.cut(), try_again():
        pair.small.eval("redis.call('SET', KEYS[1], 1) return redis.call('STRLEN', KEYS[2])", 2, "before", "text")
    assert not pair.large.exists("before")


@pytest.mark.parametrize("command", ["WATCH text", "SINTER left right", "SDIFF left right", "SUNION left right", "APPEND text +",
                                     "SUNIONSTORE text left right", "RENAME left text", "GETDEL text"])
def test_a_command_that_would_be_wrong_without_the_value_is_refused(pair, command):
    with pair.cut(), try_again():
        pair.small.execute_command(*command.split())
    assert pair.large.get("text") == page(1) and pair.large.scard("left") == 2


def test_the_eviction_of_a_watched_key_does_not_abort_the_transaction(pair):
    with pair.small.pipeline() as transaction:
        transaction.watch("text")
        assert transaction.get("text") == page(1)
        pair.evict()
        transaction.multi()
        assert transaction.append("text", "+").execute() == [1001]


def test_a_write_to_a_watched_key_that_is_evicted_aborts_the_transaction(pair):
    with pair.small.pipeline() as transaction, pytest.raises(redis.WatchError):
        transaction.watch("text")
        pair.evict()
        pair.large.set("text", page(2))
        pair.evict()
        transaction.multi()
        transaction.append("text", "+").execute()


def test_a_write_waits_longer_for_a_value_than_a_read(pair):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with pair.cut():
            pair.small.config_set("evicted-writes-ms", PATIENT_MS)
            fetches = field(pair.small, "gossip_fetches_sent")
            waiting = pool.submit(pair.small.append, "text", "+")
            until(lambda: field(pair.small, "gossip_fetches_sent") > fetches)
            assert pair.small.smembers("left") == set() and not waiting.done()
        assert waiting.result() == 1001


def test_nothing_waits_for_a_value_if_reads_do_not(pair):
    pair.small.config_set("evicted-reads-ms", 0)
    with all_keys_local(pair.small), try_again():
        pair.small.append("text", "+")


def test_a_value_that_is_larger_than_the_small_node_can_be_read_there(pair):
    pair.large.set("film", page(1, 2 * MB))
    agree(pair.cache.clients)
    keeps_limit(pair.small)
    assert pair.small.get("film") == page(1, 2 * MB)
    keeps_limit(pair.small)


ON_AN_ABSENT_KEY = [
    (("GET",), None), (("EXISTS",), 0), (("TYPE",), "none"), (("TTL",), -2), (("EXPIRE", 100), False), (("GETDEL",), None),
    (("SET", "new", "XX"), None), (("SET", "new", "NX"), True), (("HSET", "field", 1), 1), (("INCRBY", 1), 1), (("APPEND", "new"), 3),
    (("RPUSH", "new"), 1),
]


def test_a_key_that_all_nodes_have_evicted_is_absent_for_every_command():
    with Cache(MB, MB) as cache:
        store_pages(cache.clients[0], range(300), "old")
        store_pages(cache.clients[0], range(4000))
        agree(cache.clients)
        held = {key for client in cache.clients for key in client.keys()}
        written = [f"old:{i}" for i in range(300)] + [f"page:{i}" for i in range(4000)]  # nearly all old ones may have stayed
        gone = (key for key in written if key not in held)
        for client in cache.clients:
            for (name, *args), reply in ON_AN_ABSENT_KEY:
                assert client.execute_command(name, next(gone), *args) == reply, name


@pytest.mark.long
@pytest.mark.parametrize("expires", [False, True], ids=["cold", "expired"])
def test_a_write_that_meets_the_eviction_of_its_key_leaves_no_part(expires):
    with Cache(MB, MB) as cache:
        full, other = cache.clients
        for seconds in 2, 8, 32:  # a node that is partitioned ignores a clock that is moved, so a slow machine needs a later attempt
            other.hset("session", "user", "ann")
            if expires:
                other.expire("session", seconds)
            agree(cache.clients)
            other.execute_command("DEBUG", "GOSSIP", "PAUSE")
            if other.expire("session", 3600):
                break
            other.execute_command("DEBUG", "GOSSIP", "RESUME")
        else:
            pytest.fail("the session expired before the test had extended it")
        other.hset("session", "cart", "book")
        until(lambda: not field(full, "peers_up") and not (expires and full.exists("session")))
        for turn in range(40):
            count_views(full, turn)
        for_each(full, range(20_000), "redis.call('DEL', 'views:' .. i)")  # or the other node would evict the session too
        other.execute_command("DEBUG", "GOSSIP", "RESUME")
        agree(cache.clients)
        assert other.hgetall("session") == full.hgetall("session") in ({}, {"user": "ann", "cart": "book"})
        assert other.ttl("session") != -1


def test_keys_whose_only_value_was_lost_are_counted_and_can_be_written_again():
    with Cache(LARGE, MB, options=NO_DISK) as cache:
        large, small = cache.clients
        store_pages(large, range(10))
        agree(cache.clients)
        evict_all(small)
        cache.nodes[0].kill()
        cache.start(0)
        connected(cache.clients)
        until(lambda: cache.is_ready(0))
        assert [small.hset(f"page:{i}", "field", 1) for i in range(10)] == [1] * 10
        assert field(small, "evicted_keys_lost") + field(large, "evicted_keys_lost") >= 10


# ------------------------------------------------------------------ ready means safe to stop the next node

PAGES = range(5000)


def test_a_large_node_is_ready_when_it_has_the_values():
    with Cache(MB, LARGE, LARGE) as cache:
        store_pages(cache.clients[1], PAGES)
        agree(cache.clients)
        for i in 1, 2, 1, 2:  # a node may happen to copy all values from the other large one
            cache.nodes[i].kill()
            cache.start(i, "--join-patience-ms", "60000", loaded=False)
            until(lambda: cache.is_ready(i))
            assert keys_in_memory(cache.clients[i]) == len(PAGES)


@pytest.mark.long
def test_large_nodes_that_restart_in_turn_lose_no_value():
    with Cache(MB, LARGE, LARGE) as cache:
        store_pages(cache.clients[1], PAGES)
        agree(cache.clients)
        for i in 1, 2, 1, 2:
            assert cache.nodes[i].stop() == 0
            cache.start(i, "--join-patience-ms", "60000", loaded=False)
            until(lambda: cache.is_ready(i))
        until(lambda: keys_in_memory(cache.clients[1]) == len(PAGES))
        assert not lost_pages(cache.clients[0], PAGES)


LOST = "values that only this node had are lost"


@pytest.mark.parametrize("room", [LARGE, 100 * MB])
def test_a_node_that_stops_hands_over_the_values_that_only_it_has(room):
    with Cache(LARGE, MB, options=NO_DISK) as cache:
        large, small = cache.clients
        store_pages(large, PAGES)
        agree(cache.clients)
        small.config_set("maxmemory", room)
        assert cache.nodes[0].stop() == 0
        assert keys_in_memory(small) == len(PAGES) and not lost_pages(small, PAGES)
        assert LOST not in cache.nodes[0].output()


@pytest.mark.parametrize("room", [LARGE, 100 * MB])
def test_a_node_leaves_only_when_a_peer_with_room_has_its_values(room):
    with Cache(LARGE, MB, options=["--shutdown-timeout", "600"]) as cache:
        large, small = cache.clients
        store_pages(large, PAGES)
        agree(cache.clients)
        small.config_set("maxmemory", room)
        assert large.execute_command("ANNEAL", "LEAVE")
        cache.nodes[0].kill()
        assert keys_in_memory(small) == len(PAGES) and not lost_pages(small, PAGES)


def test_a_node_that_stops_logs_how_many_values_no_peer_has_room_for():
    with Cache(LARGE, MB, options=NO_DISK) as cache:
        large, small = cache.clients
        store_pages(large, PAGES)
        agree(cache.clients)
        keeps_limit(small)
        assert cache.nodes[0].stop() == 0
        said = re.search(rf"(\d+) {LOST}|{LOST}\D*(\d+)", cache.nodes[0].output())
        assert said and int(said[1] or said[2]) == pytest.approx(len(PAGES) - keys_in_memory(small), rel=0.05)


# ------------------------------------------------------------------ the limit holds for the process

def peak_bytes(node):
    with open(f"/proc/{node.pid()}/status") as f:
        return int(re.search(r"VmHWM:\s*(\d+)", f.read())[1]) << 10


@pytest.mark.skipif(bool(os.environ.get("SAN")), reason="sanitizers keep memory of their own")
@pytest.mark.parametrize("joins, limit", [(True, 16 * MB), (False, 64 * MB)], ids=["joins", "is written to"])
@pytest.mark.long
def test_the_process_of_a_small_node_keeps_its_limit(joins, limit):
    """maxmemory does not count the frames that wait for a peer which lags (net/docs/limits.md), so the writer lets the peer keep up."""
    with Cache(LARGE, limit, options=["--shards", "256"]) as cache:
        large, small = cache.clients
        empty = peak_bytes(cache.nodes[1])
        if joins:
            cache.nodes[1].stop()
        for first in range(0, 4000 if joins else 8000, 200):
            store_pages(large if joins else small, range(first, first + 200), size=20_000)
            assert joins or small.wait(1, 30000) == 1
        if joins:
            cache.start(1)
        agree(cache.clients)
        assert peak_bytes(cache.nodes[1]) - empty <= 1.25 * limit
