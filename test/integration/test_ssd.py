"""Values on an SSD: the promises of net/docs/memory.md, as a user would check them."""
import concurrent.futures
import contextlib
import glob
import itertools
import os
import random
import subprocess

import pytest
import redis

import groups
import stores
from servers import NO_DISK, SERVER, Cluster, Server, connected, free_port, hosts_are_private, keys_in_memory, until

MB = 1 << 20
MEMORY = 2 * MB
VALUE = 8000
MANY = 10 * MEMORY // VALUE  # keys that take ten times maxmemory
SOME = 3 * MEMORY // VALUE
NEAR = 1.25  # used_memory may be so many times maxmemory
SHARDS = 8
OPTIONS = ["--threads", "1", "--ssd-threads", "2", "--evicted-reads-ms", "60000", "--evicted-writes-ms", "60000"]  # the machine may be busy
LOG = ["--appendonly", "yes"]
EDGE = ["--maxmemory", str(MEMORY), "--maxmemory-policy", "allkeys-lru"]


def ssd(folder, size=64 * MB):
    return ["--maxmemory", str(MEMORY), "--ssd-dir", str(folder), "--ssd-max-size", str(size)]


@contextlib.contextmanager
def nodes(*own, options=()):
    """Yields a cluster with a node for each list of options, and a client of each."""
    with Cluster(len(own), "--shards", str(SHARDS), *OPTIONS, *options, own=dict(enumerate(own))) as cluster:
        clients = [stores.connect(cluster, i) for i in range(len(own))]
        connected(clients)
        yield cluster, *clients


def started(cluster, i):
    cluster.start(i, *groups.PATIENT * any(node and node.process.poll() is None for node in cluster.nodes))
    return stores.connect(cluster, i)


def add_node(cluster, options):
    cluster.own[len(cluster.nodes)] = options
    cluster.ports.append(free_port())
    cluster.gossip.append(free_port())
    cluster.nodes.append(None)


def refused(cluster, *options):
    """Starts with the first node's dir, and returns the reason for not running."""
    done = stores.Refused(cluster.nodes[0].dir, "--shards", SHARDS, *options)
    assert done.code == 1, done.text
    return done.text


def ask(client, commands):
    replies, commands = [], iter(commands)
    while batch := list(itertools.islice(commands, 50)):
        pipe = client.pipeline(transaction=False)
        for command in batch:
            pipe.execute_command(*command)
        replies += pipe.execute()
    return replies


def pages(count, prefix="page", version=0):
    return {f"{prefix}:{n}".encode(): random.Random(f"{prefix} {n} {version}").randbytes(VALUE) for n in range(count)}


def write(client, values, *options):
    assert all(ask(client, (["SET", key, value, *options] for key, value in values.items())))
    return values


def present(client, values):
    """Returns the keys that are there. None may have another value."""
    found = dict(zip(values, ask(client, (["GET", key] for key in values))))
    assert [key for key in values if found[key] not in (None, values[key])] == []
    return {key for key in values if found[key] is not None}


def check(client, values):
    """The node has these keys, and no others."""
    assert present(client, values) == set(values)
    assert client.dbsize() == len(values)


def change(client, values):
    """Overwrites some keys, and deletes some. Returns all that should be there now."""
    deleted = list(values)[50:100]
    assert client.delete(*deleted) == len(deleted)
    return {key: value for key, value in (values | write(client, pages(50, version=1))).items() if key not in deleted}


def cool(client):
    """Moves all values to the files."""
    until(lambda: client.execute_command("DEBUG", "EVICT") == 0)


def number(client, name):
    return client.info("everything")[name]


def is_within_memory(client):
    return number(client, "used_memory") <= NEAR * MEMORY


def files(folder):
    return glob.glob(os.path.join(folder, "anneal-ssd.*"))


def size_of(folder):
    size = 0
    for path in files(folder):
        with contextlib.suppress(FileNotFoundError):
            size += os.path.getsize(path)
    return size


def write_until_refused(client, values, *options):
    """Returns the values that were taken before the error OOM."""
    taken = {}
    with pytest.raises(redis.ResponseError, match="maxmemory"):
        for key, value in values.items():
            client.execute_command("SET", key, value, *options)
            taken[key] = value
    return taken


def takes(client, key, value):
    try:
        return client.set(key, value)
    except redis.ResponseError as error:
        assert "maxmemory" in str(error)
        return False


# ------------------------------------------------------------------------ a node alone

def typed(n):
    """A command that writes a key, one that reads it, and the reply of that."""
    key, r = b"k%d" % n, random.Random(n)
    a, b = r.randbytes(VALUE // 2), r.randbytes(VALUE // 2)
    return [(["SET", key, a + b], ["GET", key], a + b),
            (["HSET", key, "a", a, "b", b], ["HGETALL", key], {b"a": a, b"b": b}),
            (["SADD", key, a, b], ["SMEMBERS", key], {a, b}),
            (["ZADD", key, 2, a, 1, b], ["ZRANGE", key, 0, -1], [b, a]),
            (["RPUSH", key, a, b], ["LRANGE", key, 0, -1], [a, b]),
            (["XADD", key, "1-1", "a", a, "b", b], ["XRANGE", key, "-", "+"], [(b"1-1", {b"a": a, b"b": b})])][n % 6]


@pytest.mark.long
def test_a_node_alone_has_ten_times_its_memory_of_all_types(tmp_path):
    writes, reads, replies = zip(*map(typed, range(MANY)))
    names = sorted(command[1] for command in reads)
    with nodes(ssd(tmp_path)) as (_, a):
        ask(a, writes)
        assert a.dbsize() == MANY and is_within_memory(a)
        assert sorted(a.keys()) == sorted(a.scan_iter(count=100)) == names and a.randomkey() in names
        assert [read for read, found, reply in zip(reads, ask(a, reads), replies) if found != reply] == []
        info = a.info("ssd")
        assert info["ssd_state"] == "ok" and info["ssd_hits"] >= 0.8 * MANY and info["ssd_damaged"] == info["ssd_evicted_keys"] == 0
        assert 8 * MEMORY <= info["ssd_moved_bytes"] and info["ssd_written_bytes"] <= 12 * MEMORY  # reading has written nothing again
        until(lambda: is_within_memory(a))


def test_cold_keys_expire_with_an_event(tmp_path):
    with Cluster(1, "--shards", str(SHARDS), *OPTIONS, *ssd(tmp_path), "--notify-keyspace-events", "Ex", clocks={0: 0}) as cluster:
        a = stores.connect(cluster, 0)
        listener = a.pubsub()
        listener.subscribe("__keyevent@0__:expired")
        assert listener.get_message(timeout=stores.SLOW_S)["type"] == "subscribe"
        brief, lasting = write(a, pages(100, "brief"), "EX", 1000), write(a, pages(100), "EX", 100000)
        cool(a)
        assert a.dbsize() == 200 and 0 < a.ttl("brief:0") <= 1000
        cluster.set_clock(0, 2000)
        assert {listener.get_message(timeout=stores.SLOW_S)["data"] for _ in brief} == set(brief)
        until(lambda: a.dbsize() == 100)
        assert not present(a, brief) and set(a.keys()) == set(lasting)
        check(a, lasting)


def test_purges_reach_cold_keys(tmp_path):
    with nodes(ssd(tmp_path)) as (_, a):
        hard, soft, spared = (write(a, pages(60, tag), "TAG", tag) for tag in ("hard", "soft", "spared"))
        cool(a)
        a.execute_command("PURGE", "hard")
        a.execute_command("PURGE", "soft", "SOFT")
        assert not present(a, dict(list(hard.items())[:10])) and not a.exists("hard:10")
        until(lambda: a.dbsize() == 120)
        assert not a.keys("hard:*") and present(a, spared) == set(spared)
        assert a.execute_command("GETLEASE", "soft:0", 1)[:2] == [soft[b"soft:0"], 1]


def test_a_scan_leaves_hot_keys_in_memory(tmp_path):
    with nodes(ssd(tmp_path)) as (_, a):
        def from_files(values):
            before = number(a, "ssd_hits")
            assert present(a, values) == set(values)
            return number(a, "ssd_hits") - before

        cold, hot = write(a, pages(SOME)), write(a, pages(40, "hot"))
        for scan in lambda: from_files(cold), lambda: len(list(a.scan_iter(count=20))):
            until(lambda: not any(from_files(hot) for _ in range(20)))
            assert scan() >= SOME / 2
            assert from_files(hot) <= len(hot) / 10  # keys are chosen from samples


def test_an_export_has_the_cold_values(tmp_path):
    with nodes(ssd(tmp_path / "ssd")) as (cluster, a):
        values = write(a, pages(SOME))
        subprocess.run(["redis-cli", "-p", str(cluster.ports[0]), "--rdb", tmp_path / "dump.rdb"], check=True, timeout=120)
        port = free_port()
        other = Server(["redis-server", "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", str(tmp_path)], port, tmp_path)
        try:
            until(other.has_loaded)
            check(stores.client_of(port), values)
        finally:
            other.stop()


# -------------------------------------------------------------------------- full files

FILES = 8 * MB


@pytest.mark.long
def test_full_files_refuse_writes_until_keys_are_deleted(tmp_path):
    with nodes(ssd(tmp_path, FILES)) as (_, a):
        taken = write_until_refused(a, pages(MANY))
        assert len(taken) * VALUE >= 0.75 * FILES and size_of(tmp_path) <= FILES
        check(a, taken)
        for key in list(taken)[::2]:
            assert a.delete(key) == 1
            del taken[key]
        more = pages(len(taken) // 2, "more")
        for item in more.items():
            until(lambda: takes(a, *item))
        check(a, taken | more)
        assert number(a, "ssd_evicted_keys") == 0 and size_of(tmp_path) <= FILES


def test_full_files_drop_the_oldest_keys_that_were_not_read(tmp_path):
    with nodes(ssd(tmp_path, FILES), options=["--maxmemory-policy", "allkeys-lru"]) as (_, a):
        read, batches = write(a, pages(10, "read")), []
        for n in range(8):
            batches.append(write(a, pages(250, f"batch{n}")))
            if n == 0:
                cool(a)
            assert present(a, read) == set(read) and size_of(tmp_path) <= FILES
        kept = [a.exists(*batch) for batch in batches]  # a read would change which keys stay
        assert kept[0] == 0 and kept[-1] == 250 and sum(kept) * VALUE >= 0.7 * FILES, str(kept)
        assert number(a, "ssd_evicted_keys") > 0 and number(a, "ssd_written_bytes") <= 3 * number(a, "ssd_moved_bytes")
        until(lambda: a.dbsize() == len(a.keys()))


@pytest.mark.long
def test_concurrent_writers_lose_no_key_while_the_files_have_room(tmp_path):
    with nodes(ssd(tmp_path, 256 * MB), options=["--maxmemory-policy", "allkeys-lru", "--threads", "4"]) as (cluster, a):
        parts = [{f"{writer}:{n}": bytes(8 * VALUE) for n in range(300)} for writer in range(4)]
        with concurrent.futures.ThreadPoolExecutor(len(parts)) as pool:
            written = sum(pool.map(lambda part: len(write(stores.connect(cluster, 0), part)), parts))
        assert a.dbsize() == written


def test_keys_that_cannot_move_do_not_empty_the_files(tmp_path):
    with nodes(ssd(tmp_path), options=["--maxmemory-policy", "allkeys-lru"]) as (_, a):
        values = write(a, pages(SOME))
        cool(a)
        ask(a, (["HSETEX", key, "EX", 100000, "FIELDS", 1, "field", value] for key, value in pages(SOME, "stays").items()))
        assert number(a, "evicted_keys") > 0 and a.exists(*values) == len(values)


def test_writes_that_await_a_larger_peer_do_not_empty_the_files(tmp_path):
    with nodes([], ssd(tmp_path) + EDGE) as (_, _, edge):
        values = write(edge, pages(SOME))
        cool(edge)
        ask(edge, (["HSETEX", key, "EX", 100000, "FIELDS", 1, "field", value] for key, value in pages(SOME, "stays").items()))
        assert number(edge, "evicted_keys") > 0 and number(edge, "ssd_keys") >= len(values)


@pytest.mark.long
def test_reads_keep_to_maxmemory_while_room_is_made_in_the_files(tmp_path):
    with nodes(ssd(tmp_path, FILES), options=["--maxmemory-policy", "volatile-lru"]) as (_, a):
        lasting = write(a, pages(400))
        for turn in range(3):
            write(a, pages(SOME, f"brief{turn}"), "EX", 100000)
            assert present(a, lasting) == set(lasting)
            assert number(a, "used_memory_peak") <= NEAR * MEMORY + 50 * VALUE  # the keys of one pipeline stay


@pytest.mark.long
def test_full_files_drop_only_keys_with_an_expiry_if_the_policy_says_so(tmp_path):
    with nodes(ssd(tmp_path, FILES), options=["--maxmemory-policy", "volatile-lru"]) as (_, a):
        lasting, brief = write(a, pages(400)), write(a, pages(MANY, "brief"), "EX", 100000)
        assert present(a, lasting) == set(lasting) and 0 < len(present(a, brief)) < MANY / 2
        lasting |= write_until_refused(a, pages(MANY, "more"))
        assert present(a, lasting) == set(lasting) and len(lasting) * VALUE >= 0.7 * FILES and size_of(tmp_path) <= FILES


# ---------------------------------------------------------------------------- restarts

def test_files_stay_until_the_last_checkpoint_does_not_need_them(tmp_path):
    with nodes(ssd(tmp_path), options=["--appendonly", "no", "--save", "3600 1"]) as (cluster, c):
        values = pages(SOME)
        write(c, values)
        c.save()
        ask(c, [("RENAME", key, b"new:" + key) for key in values])
        cool(c)
        cluster.nodes[0].kill()
        c = started(cluster, 0)
        check(c, values)
        c.flushall()
        until(lambda: c.save() and size_of(tmp_path) < MEMORY)


def saved(client):
    client.bgsave()
    until(lambda: not number(client, "rdb_bgsave_in_progress"))
    assert number(client, "rdb_last_bgsave_status") == "ok"


@pytest.mark.parametrize("ending", ["kill after a checkpoint", *(pytest.param(one, marks=pytest.mark.long) for one in ("kill", "stop"))])
def test_a_node_with_a_log_has_all_keys_after_a_restart(tmp_path, ending):
    with nodes(ssd(tmp_path) + LOG) as (cluster, a):
        values = write(a, pages(SOME))
        if "checkpoint" in ending:
            saved(a)
        values = change(a, values)
        assert a.execute_command("WAITAOF", 1, 0, 0)[0] == 1
        for _ in range(2):
            cluster.nodes[0].stop() if ending == "stop" else cluster.nodes[0].kill()
            a = started(cluster, 0)
            check(a, values)
            until(lambda: is_within_memory(a))


@pytest.mark.long
@pytest.mark.parametrize("source", ["log", "store"])
def test_hot_and_cold_strings_that_were_appended_to_come_back_whole(tmp_path, source):
    options = LOG if source == "log" else [*NO_DISK, *stores.on_directory(tmp_path / "store")]
    with nodes(ssd(tmp_path / "ssd"), options=options) as (cluster, a):
        hot, values = write(a, pages(16, "hot")), {}
        for n in range(30):
            assert present(a, hot) == set(hot)
            values |= write(a, pages(SOME // 30, f"page{n}"))
        values = hot | values
        for _ in range(2):
            ask(a, (["APPEND", key, b"more"] for key in values for _ in range(2)))
            values = {key: value + b"moremore" for key, value in values.items()}
        if source == "log":
            cluster.nodes[0].kill()
            check(started(cluster, 0), values)
        else:
            stores.flushed(a)
            check(restored(cluster, ssd(tmp_path / "new")), values)


def test_a_node_without_a_log_has_all_keys_after_a_stop_and_none_after_a_crash(tmp_path):
    with nodes(ssd(tmp_path), options=NO_DISK) as (cluster, a):
        values = change(a, write(a, pages(SOME)))
        assert cluster.nodes[0].stop() == 0
        assert "ssd-dir" in refused(cluster)
        a = started(cluster, 0)
        check(a, values)
        assert number(a, "ssd_found_keys") >= SOME / 2
        cluster.nodes[0].kill()
        a = started(cluster, 0)
        assert not present(a, values) and a.dbsize() == 0


@pytest.mark.long
def test_a_crashed_node_fetches_only_the_values_that_its_files_lack(tmp_path):
    with nodes(ssd(tmp_path), [], options=NO_DISK) as (cluster, a, b):
        values = write(a, pages(MANY))
        cool(a)
        until(lambda: size_of(tmp_path) >= number(a, "ssd_moved_bytes") and b.dbsize() == MANY)
        cluster.nodes[0].kill()
        values = change(b, values)
        a = started(cluster, 0)
        until(lambda: a.dbsize() == len(values))
        check(a, values)
        assert number(a, "gossip_bytes_received") < MANY * VALUE / 5 and number(a, "ssd_found_keys") >= 0.8 * MANY


@pytest.mark.long
@pytest.mark.parametrize("has_ssd", [True, False])
def test_a_new_node_fills_from_a_node_with_an_ssd(tmp_path, has_ssd):
    with nodes(ssd(tmp_path / "a")) as (cluster, a):
        values = write(a, pages(MANY))
        add_node(cluster, ssd(tmp_path / "b") if has_ssd else [])
        b = started(cluster, 1)
        until(lambda: b.dbsize() == MANY)
        cluster.nodes[0].kill()
        check(b, values)
        until(lambda: not has_ssd or is_within_memory(b))


@pytest.mark.long
def test_a_node_may_be_told_to_leave_while_its_successor_still_fills(tmp_path):
    with nodes(ssd(tmp_path / "a"), options=["--shutdown-timeout", "600"]) as (cluster, a):
        values = write(a, pages(MANY))
        add_node(cluster, ssd(tmp_path / "b"))
        cluster.start(1, *groups.PATIENT, loaded=False)
        until(lambda: "is up" in cluster.nodes[0].output())
        assert a.execute_command("ANNEAL", "LEAVE")
        cluster.nodes[0].kill()
        check(stores.connect(cluster, 1), values)


def test_two_nodes_cannot_share_an_ssd_dir(tmp_path):
    with nodes(ssd(tmp_path / "ssd")) as (_, a):
        values = write(a, pages(50))
        cool(a)
        second = stores.Refused(tmp_path / "second", *ssd(tmp_path / "ssd"))
        assert second.code == 1 and str(tmp_path / "ssd") in second.text, second.text
        check(a, values)


def test_encrypted_files_show_nothing_and_need_their_key(tmp_path):
    folder, keys, old, new = tmp_path / "ssd", tmp_path / "keys", random.randbytes(32).hex() + "\n", random.randbytes(32).hex() + "\n"
    keys.write_text(old)
    with nodes(ssd(folder) + ["--ssd-key-file", str(keys)]) as (cluster, a):
        values = write(a, pages(50, "a telling name"))
        cool(a)
        assert cluster.nodes[0].stop() == 0
        stored = b"".join(path.read_bytes() for path in folder.iterdir())
        assert len(stored) > 50 * VALUE and b"a telling name" not in stored and not any(value[:16] in stored for value in values.values())
        assert "ssd-key-file" in refused(cluster, *ssd(folder))
        keys.write_text(new)
        assert "ssd-key-file" in refused(cluster, *ssd(folder), "--ssd-key-file", keys)
        keys.write_text(new + old)
        check(started(cluster, 0), values)


# --------------------------------------------------------------------- files that fail

def flip_bytes(folder):
    """Damages about every fourth record."""
    for path in files(folder):
        with open(path, "r+b") as f:
            for at in range(VALUE // 2, os.path.getsize(path), 4 * VALUE):
                os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, at)[0] ^ 0x10]), at)


def remove_files(folder):
    for path in sorted(files(folder))[::2]:
        os.remove(path)


@pytest.mark.parametrize("damage, source", [
    pytest.param(damage, source, marks=[] if damage == "flipped" else pytest.mark.long)
    for damage in ("flipped", "flipped while stopped", "removed while stopped") for source in ("peer", "store", "nothing")])
def test_damaged_values_are_fetched_or_absent(tmp_path, damage, source):
    folder = tmp_path / "ssd"
    own = [ssd(folder, 16 * MB) + LOG + stores.on_directory(tmp_path / "store") * (source == "store")] + [[]] * (source == "peer")
    with nodes(*own) as (cluster, a, *_):
        values = write(a, pages(200))
        cool(a)
        until(lambda: size_of(folder) >= number(a, "ssd_moved_bytes"))
        if "stopped" in damage:
            saved(a)  # else the log has all values
            assert cluster.nodes[0].stop() == 0
        (flip_bytes if "flipped" in damage else remove_files)(folder)
        a = started(cluster, 0) if "stopped" in damage else a
        found = present(a, values)
        assert number(a, "ssd_damaged") > 0 or "stopped" in damage
        if source == "nothing":
            assert 50 < len(found) < 200 and number(a, "evicted_keys_lost") == 200 - len(found)
            check(a, {key: values[key] for key in found})
            write(a, values)
        check(a, values)


@pytest.mark.long
def test_a_full_disk_loses_nothing_and_is_used_again_when_it_has_room(tmp_path):
    if not hosts_are_private():
        pytest.skip("this machine allows no mount namespace")
    folder, program = tmp_path / "ssd", tmp_path / "server"
    folder.mkdir()
    script = 'mount -t tmpfs -o size=8m none "$0" && exec "$@"'
    program.write_text(f"""#!/bin/sh\nexec unshare -rm sh -c '{script}' "{folder}" "{SERVER}" "$@"\n""")
    program.chmod(0o700)
    with nodes(NO_DISK) as (cluster, _):
        cluster.nodes[0].stop()
        cluster.start(0, *ssd(folder), binary=str(program))
        a = stores.connect(cluster, 0)
        taken = write_until_refused(a, pages(MANY))
        assert number(a, "ssd_write_errors") > 0 and number(a, "ssd_state") in ("failed", "full")
        check(a, taken)
        for key in list(taken)[:len(taken) * 3 // 4]:
            assert a.delete(key) == 1
            del taken[key]
        more = pages(MEMORY // VALUE, "more")
        for item in more.items():
            until(lambda: takes(a, *item), seconds=60)
        check(a, taken | more)
        until(lambda: number(a, "ssd_state") == "ok")


# -------------------------------------------------------------------- the object store

def restored(cluster, options):
    """All machines are lost. Returns a client of a new one."""
    for i, node in enumerate(cluster.nodes):
        node.kill()
        stores.wipe(cluster, i)
    cluster.own[0] = options
    return started(cluster, 0)


@pytest.mark.long
@pytest.mark.parametrize("has_checkpoint, has_ssd", [(True, True), (False, True), (True, False)])
def test_ten_times_the_memory_comes_back_from_the_store(tmp_path, has_checkpoint, has_ssd):
    with nodes(ssd(tmp_path / "lost"), options=stores.on_directory(tmp_path / "store")) as (cluster, a):
        values = write(a, pages(MANY))
        if has_checkpoint:
            stores.checkpointed(a)
        values = change(a, values)
        stores.flushed(a)
        a = restored(cluster, ssd(tmp_path / "new") if has_ssd else [])
        check(a, values)
        until(lambda: not has_ssd or is_within_memory(a))


@pytest.mark.long
def test_a_long_shard_with_many_slices_of_spilled_keys_is_stored(tmp_path):
    with nodes(ssd(tmp_path / "lost"), options=stores.on_directory(tmp_path / "store")) as (cluster, a):
        values = write(a, {b"{one}" + key: value for key, value in pages(MANY).items()})
        stores.checkpointed(a)
        stores.flushed(a)
        check(restored(cluster, []), values)


@pytest.mark.long
def test_the_store_has_the_values_that_an_edge_has_evicted(tmp_path):
    with nodes(EDGE, [], options=stores.on_directory(tmp_path)) as (cluster, edge, large):
        values = write(edge, pages(SOME))
        until(lambda: large.dbsize() == SOME and is_within_memory(edge))
        edge.bgsave()
        stores.checkpointed(large)
        values = change(edge, values)
        assert keys_in_memory(edge) < len(values)
        stores.flushed(edge, large)
        check(restored(cluster, []), values)


@pytest.mark.long
def test_an_edge_does_not_load_all_values_of_the_store(tmp_path):
    with nodes([], EDGE, options=stores.on_directory(tmp_path)) as (cluster, large, _):
        values = write(large, pages(200 * MB // VALUE))
        stores.flushed(large)
        cluster.nodes[1].kill()
        stores.wipe(cluster, 1)
        edge = started(cluster, 1)
        assert number(edge, "evicted_keys") * VALUE > 100 * MB
        assert number(edge, "used_memory_peak") < 2 * MEMORY + 64 * MB + 2 * 200 * MB / SHARDS  # with the shards that are being read
        until(lambda: is_within_memory(edge))
        some = dict(itertools.islice(values.items(), 0, None, 50))
        assert present(edge, some) == set(some)
        assert large.dbsize() == len(values)


@pytest.mark.long
def test_a_store_that_outgrows_the_ssd_is_not_loaded_into_memory(tmp_path):
    with nodes([], options=stores.on_directory(tmp_path / "store")) as (cluster, a):
        values = write(a, pages(100 * MB // VALUE))
        stores.flushed(a)
        a = restored(cluster, EDGE + ssd(tmp_path / "ssd", 16 * MB))
        assert 0 < len(present(a, values)) < len(values)
        assert number(a, "used_memory_peak") < 2 * MEMORY + 2 * 100 * MB / SHARDS


@pytest.mark.long
def test_a_log_that_outgrows_the_ssd_is_not_loaded_into_memory(tmp_path):
    with nodes([], EDGE + LOG + ssd(tmp_path, 16 * MB)) as (cluster, large, edge):
        edge.config_set("auto-aof-rewrite-percentage", 0)
        values = write(edge, pages(50 * MB // VALUE))
        until(lambda: large.dbsize() == len(values))
        cluster.nodes[1].kill()
        edge = started(cluster, 1)
        assert number(edge, "used_memory_peak") < 2 * MEMORY + 2 * 50 * MB / SHARDS
        assert present(edge, values) == set(values)


@pytest.mark.long
def test_the_store_has_the_keys_that_a_full_node_alone_has_kept(tmp_path):
    with nodes(EDGE, options=stores.on_directory(tmp_path)) as (cluster, a):
        values = write(a, pages(SOME))
        stores.checkpointed(a)
        values |= write(a, pages(100, "more"))
        a.config_set("maxmemory", 0)  # no more keys go
        stores.flushed(a)
        kept = present(a, values)
        assert MEMORY / 4 < len(kept) * VALUE < NEAR * MEMORY
        stores.flushed(a)
        assert present(restored(cluster, []), values) == kept


# ------------------------------------------------------------------------------ groups

@pytest.mark.long
def test_cold_keys_are_listed_through_another_group_and_move_with_their_slots(tmp_path):
    with groups.grouped("ab", *OPTIONS, own={i: ssd(tmp_path / str(i)) for i in range(2)}) as (cluster, clients):
        a, b = (stores.connect(cluster, i) for i in range(2))
        values = write(a, pages(SOME))
        for client in a, b:
            cool(client)
        assert sorted(a.keys()) == sorted(b.scan_iter(count=100)) == sorted(values)
        assert {groups.group_of(a.randomkey().decode(), 2) for _ in range(60)} == {0, 1}
        groups.plan(clients[0], "DRAIN", "b")
        groups.settle(clients)
        assert groups.slots(clients[0]).get("b", 0) == 0
        check(b, values)
        assert sorted(b.keys()) == sorted(values)
        until(lambda: is_within_memory(a) and number(b, "ssd_keys") == 0)


@pytest.mark.long
def test_a_node_that_resyncs_saves_its_unsent_values_from_the_ssd(tmp_path):
    with nodes([], ssd(tmp_path)) as (cluster, a, b):
        a.execute_command("DEBUG", "GOSSIP", "PAUSE")
        values = write(b, pages(SOME))
        cool(b)
        node = b.execute_command("ANNEAL", "NODES")[0][1]
        until(lambda: a.pipeline(transaction=False).execute_command("ANNEAL", "FORGET", node, "FINAL").execute(False) == [b"OK"])
        a.execute_command("DEBUG", "GOSSIP", "RESUME")
        until(lambda: f"{SOME} keys that this node drops are saved" in cluster.nodes[1].output())
        with open(*glob.glob(f"{cluster.nodes[1].dir}/anneal-dropped-keys.*.rdb"), "rb") as file:
            saved = file.read()
        assert all(value in saved for value in list(values.values())[::20])
