"""Keyspace events and invalidations while keys move, and while the node that sends them changes."""
import collections
import concurrent.futures
import contextlib
import itertools
import os
import re
import signal
import threading

import pytest
from groups import PATIENT, grouped, key_in, plan, serve, settle
from servers import Cluster, connected, freeze, until
from test_forwarded_watching import Wire, hears_each_once, listen
from voters import client, leader_of, settled, status, voting

pytestmark = pytest.mark.long
VALUE = "v" * 4000
EXPIRIES = ["--notify-keyspace-events", "Ex"]
WAITS = ["--evicted-writes-ms", "60000"]


@pytest.fixture
def connect():
    with contextlib.ExitStack() as stack:
        yield lambda port: stack.enter_context(contextlib.closing(Wire(port)))


def ssd(folder):
    return ["--maxmemory", "4mb", "--ssd-dir", str(folder), "--ssd-max-size", "64mb"]


def set_timers(c, keys, from_ms, over_ms, value=VALUE):
    for first in range(0, len(keys), 50):
        commands = (["SET", key, value, "PX", from_ms + over_ms * i // len(keys)] for i, key in enumerate(keys[first:first + 50], first))
        assert set(c.pipe(*commands)) == {"OK"}


def listeners_of_groups(connect, ports):
    listeners = [connect(port) for port in ports]
    for n, (listener, group) in enumerate(itertools.product(listeners, range(2))):
        listen(listener, key_in(group, 2, f"probe{n}:"))
    return listeners


def test_cold_keys_that_expire_while_they_migrate_have_one_event(connect, tmp_path):
    with grouped("ab", *EXPIRIES, *WAITS, own={0: ssd(tmp_path)}) as (cluster, clients):
        listeners, timers = listeners_of_groups(connect, cluster.ports), [key_in(0, 2, f"{i}:") for i in range(4000)]
        set_timers(listeners[0], timers, 2000, 2000)
        until(lambda: timers[0] in listeners[0].messages())
        plan(clients[0], "DRAIN", "a")
        settle(clients)
        for listener in listeners:
            hears_each_once(listener, timers)


def test_a_small_node_tells_of_the_expiry_of_evicted_keys(connect):
    with grouped("aab", *EXPIRIES, *WAITS, own={1: ["--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru"]}) as (cluster, clients):
        listeners, tag = listeners_of_groups(connect, cluster.ports), "{%s}" % key_in(0, 2)
        timers = [f"{tag}{i}" for i in range(1000)]
        set_timers(listeners[0], timers, 3000, 1000, VALUE * 3)
        for listener in listeners:
            hears_each_once(listener, timers)


def test_an_expired_key_that_waits_for_a_member_has_one_event_under_memory_pressure(connect, tmp_path):
    with Cluster(2, "--shards", "8", *EXPIRIES, *WAITS, own={0: ssd(tmp_path)}) as cluster:
        connected([client(cluster, i) for i in range(2)])
        listener, timers = listen(connect(cluster.ports[0]), "probe"), [f"timer:{i}" for i in range(20)]
        cluster.nodes[1].kill()
        set_timers(listener, timers, 1, 0)
        hears_each_once(listener, timers)
        set_timers(listener, [f"page:{i}" for i in range(4000)], 3600000, 0)
        set_timers(listener, ["last"], 500, 0)
        hears_each_once(listener, timers + ["last"])


@pytest.mark.parametrize("groups", ["", "ab"])
def test_keys_that_expire_during_a_new_rule_have_one_event(connect, groups):
    options = ["--shards", "8", *EXPIRIES] + ["--groups", "2"] * bool(groups)
    with voting(2, 1, *options, rule=["--decided-keys", "lock:"], groups=groups) as (cluster, clients):
        if groups:
            serve(clients, list(groups))
        listeners = [listen(c, f"lock:{i}") for i, c in enumerate(listeners_of_groups(connect, cluster.ports))]
        timers = [f"{kind}:t{i}" for i in range(2000) for kind in ("lock", "q")]
        set_timers(listeners[0], timers, 1, 2500, 1)
        for c in clients:
            c.config_set("decided-keys", "q:")
        until(lambda: 'are now "|q:"' in cluster.nodes[0].output())
        for listener in listeners:
            hears_each_once(listener, timers)


def listen_to_sets(c, probe):
    c.send(["SUBSCRIBE", "__keyevent@0__:set"])
    until(lambda: c("SET", probe, 1) == "OK" and probe in c.messages())
    return c


def test_a_node_gets_the_events_that_the_raft_log_has_dropped(connect):
    with voting(4, 3, "--notify-keyspace-events", "E$") as (cluster, clients):
        listener, old = listen_to_sets(connect(cluster.ports[3]), "lock:probe"), leader_of(clients)
        writer, keys = clients[(old + 1) % 3], [f"lock:{i}" for i in range(60)]
        freeze(cluster.nodes[3].pid())
        try:
            for key in keys:
                if key == keys[20]:
                    cluster.nodes[old].stop()
                writer.mset({key: 1, "lock:large": os.urandom(1 << 20)})
        finally:
            os.kill(cluster.nodes[3].pid(), signal.SIGCONT)
        until(lambda: status(clients[3])["decided_available"] and keys[-1] in listener.messages())
        assert [key for key in listener.messages() if key in keys] == keys


def repeats_at_most_one_batch(listener, heard_before, keys):
    """A serving node may stop between a batch of events and their cursor. The manual allows that batch to come again, but no other."""
    until(lambda: set(keys) <= set(listener.messages()), 10)
    heard = collections.Counter(listener.messages()[heard_before:])
    assert set(heard) == set(keys)
    assert re.fullmatch("1*2*1*", "".join(str(heard[key]) for key in keys))


def test_a_rolling_restart_of_another_group_loses_no_event(connect):
    with grouped("abb", "--notify-keyspace-events", "E$", "--appendonly", "yes") as (cluster, clients):
        tag, numbers = "{%s}" % key_in(1, 2), itertools.count()
        listener = listen_to_sets(connect(cluster.ports[0]), tag)

        def write(c, stops):
            keys = []
            while not stops.is_set():
                keys.append(f"{tag}{next(numbers)}")
                assert c("SET", keys[-1], 1) == "OK"
            return keys

        for stopped, other in (1, 2), (2, 1), (1, 2):
            first = f"{tag}{next(numbers)}"
            assert clients[other].set(first, 1)
            until(lambda: first in listener.messages())
            stops, heard = threading.Event(), len(listener.messages())
            with concurrent.futures.ThreadPoolExecutor() as pool:
                writes = pool.submit(write, connect(cluster.ports[other]), stops)
                try:
                    until(lambda: len(listener.messages()) > heard + 100)
                    cluster.nodes[stopped].stop()
                finally:
                    stops.set()
            cluster.start(stopped, *PATIENT)
            serve(clients, cluster.names)
            repeats_at_most_one_batch(listener, heard, writes.result())


def test_an_invalidation_follows_the_reply_that_it_outdates(connect):
    with grouped("ab", "--voters", "1", "--decided-keys", "lock:", "--decided-timeout-ms", "60000", own={0: ["--voter", "yes"]}) as world:
        cluster, clients = world
        settled(clients, 1)
        for key, mode in itertools.product(["lock:", "{%s}" % key_in(0, 2)], [[], ["BCAST"]]):
            c = connect(cluster.ports[1])
            c.pipe(["SET", key, "old"], ["CLIENT", "TRACKING", "ON", *mode], ["EXISTS", key + "other"])
            c.pushed.clear()
            c.send(["GET", key], ["SET", key, "new"], *[["BLPOP", key + "list", 0.01]] * (not mode))
            assert c.reply() == "old"
            c.pushed.clear()
            assert c.reply() == "OK" and (mode or c.reply() is None)
            until(lambda: key in c.invalidated())
        c = connect(cluster.ports[1])
        c("CLIENT", "TRACKING", "ON")
        for key in (f"lock:stream{i}" for i in range(20)):
            c.send(["XREAD", "BLOCK", 0, "STREAMS", key, 0])
            clients[0].xadd(key, {"n": 1})
            assert c.reply()[0] == key
            c.pushed.clear()
            clients[0].xadd(key, {"n": 2})
            until(lambda: key in c.invalidated())
