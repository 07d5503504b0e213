"""What a recovery costs, on SeaweedFS, at one size and at ten times that. `make bench-durable` runs it.

ONLY: history, peak, ssd and bulk, separated by commas."""
import contextlib
import os
import random
import re
import socket
import statistics
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "..", "integration"))
import large_keys  # noqa: E402
import seaweedfs  # noqa: E402
import servers  # noqa: E402
from large_keys import MB  # noqa: E402
from proxy import Proxy  # noqa: E402
from servers import NO_DISK, Cluster  # noqa: E402
from stores import checkpointed, client_of, connect, flushed, on_s3, store_info, wipe  # noqa: E402

SCALES = 1, 10
VALUE_BYTES = 1000
REWRITES = 100
POLLS_S = 35  # a node that takes writes polls every 10 s
BATCH = 20000


def say(text, is_met=None):
    print(time.strftime("%H:%M:%S"), text + {None: "", True: ": ok", False: ": MISSED"}[is_met], flush=True)


def fresh(weed, endpoint=None, interval_ms=500):
    return on_s3(weed, f"p{time.monotonic_ns()}", endpoint, interval_ms)


def write_keys(client, count, size, parts=1):
    """Each part becomes a segment."""
    for part in range(parts):
        client.mset({f"key:{n}": os.urandom(size) for n in range(part, count, parts)})
        flushed(client)


def restore_costs(weed, keys, rewrites):
    """Returns the bytes and requests of a restore, the LISTs of a poll, and the objects in the store."""
    with Proxy(weed.port) as proxy, Cluster(1, *fresh(weed, proxy.endpoint, 10), "--object-store-keep", "86400", *NO_DISK) as cluster:
        client = connect(cluster, 0)
        for turn in range(rewrites + 1):
            write_keys(client, keys, VALUE_BYTES, keys // 200)
            if turn % 10 == 0:
                checkpointed(client)
        stored = store_info(client)["segments"]
        cluster.nodes[0].kill()
        wipe(cluster, 0)
        proxy.clear()
        cluster.start(0)
        client = connect(cluster, 0)
        requests, read = len(proxy.clear()), store_info(client)["read_bytes"]
        assert client.dbsize() == keys
        time.sleep(POLLS_S)  # the streams of earlier processes are closed meanwhile
        proxy.clear()
        for _ in range(POLLS_S):
            client.incr("n")
            time.sleep(1)
        return read, requests, sum("list-type" in line for line in proxy.clear()), stored


def measure_history(weed):
    say(f"-- a restore and the polls of one node, with object-store-keep: after each key was written once, and {REWRITES} times more")
    for scale in SCALES:
        without, kept = (restore_costs(weed, 2000 * scale, rewrites) for rewrites in (0, REWRITES))
        size = f"{2 * scale} MB of data, {without[3]} and {kept[3]} segments"
        say(f"{size}: {without[0]} and {kept[0]} bytes, target <= 2 times", kept[0] <= 2 * without[0])
        say(f"{size}: {without[1]} and {kept[1]} requests, target <= 2 times", kept[1] <= 2 * without[1])
        say(f"{size}: {without[2]} and {kept[2]} LISTs in {POLLS_S} s", kept[2] <= 1.5 * without[2])  # one poll more may fit into the time


def measure_peak(weed):
    say("-- the peak of resident memory in MB, with one key of half of maxmemory")
    for scale in SCALES:
        limit = 64 * MB * scale
        for shape in large_keys.SHAPES:
            peaks = dict(large_keys.peaks(shape, limit, fresh(weed), 1800))
            text = ", ".join(f"{step} {peak // MB}" for step, peak in peaks.items())
            bound = large_keys.bound(limit)
            say(f"{shape}, maxmemory {limit // MB}: {text}, target <= {bound / MB:.0f}", max(peaks.values()) <= bound)


def measure_ssd(_):
    say("-- bytes read at a clean restart with an SSD: maxmemory 32mb, values of 10 kB")
    for scale in SCALES:
        sizes = "--maxmemory", "32mb", "--ssd-max-size", "8gb"
        with tempfile.TemporaryDirectory() as folder, Cluster(1, "--ssd-dir", folder, *sizes, *NO_DISK) as cluster:
            client, value = connect(cluster, 0), random.randbytes(10000)
            for first in range(0, 20000 * scale, 100):
                client.mset({f"key:{n}": value for n in range(first, first + 100)})
            assert cluster.nodes[0].stop() == 0
            cluster.start(0)
            info = connect(cluster, 0).info("everything")
            with open(f"/proc/{cluster.nodes[0].pid()}/io") as io:
                in_all = int(re.search(r"rchar: (\d+)", io.read())[1])
            read, files = info["ssd_read_bytes"], info["ssd_used_bytes"]
            text = f"{files / 1e6:.0f} MB of files: {read / 1e6:.2f} MB of them ({100 * read / files:.2f} %)"
            say(f"{text}, {in_all / 1e6:.0f} MB with the checkpoint, target < 5 %", read < files / 20)


def load_seconds(port, members):
    head = b"*%d\r\n$4\r\nSADD\r\n$1\r\nk\r\n" % (BATCH + 2)
    commands = [head + b"".join(b"$12\r\nuser:%07d\r\n" % n for n in range(at, at + BATCH)) for at in range(0, members, BATCH)]
    client = client_of(port)
    servers.until(lambda: client.set("met", 1) and client.wait(1, 100) == 1)
    with socket.create_connection(("127.0.0.1", port), 600) as s, s.makefile("rb") as replies:
        began = time.monotonic()
        for command in commands:
            s.sendall(command)
            assert replies.readline() == b":%d\r\n" % BATCH
        s.sendall(b"WAIT 1 600000\r\n")
        assert replies.readline() == b":1\r\n"
        return time.monotonic() - began


def load_anneal(members):
    with Cluster(2, "--appendonly", "yes") as cluster:
        return load_seconds(cluster.ports[0], members)


def load_redis(members):
    ports = servers.free_port(), servers.free_port()
    with contextlib.ExitStack() as stack:
        for port, role in zip(ports, ([], ["--replicaof", "127.0.0.1", str(ports[0])])):
            folder = stack.enter_context(tempfile.TemporaryDirectory())
            options = "--bind", "127.0.0.1", "--dir", folder, "--appendonly", "yes", "--save", "", "--repl-diskless-sync-delay", "0"
            stack.callback(servers.Server([servers.NEWER["redis"], "--port", str(port), *options, *role], port, folder).kill_group)
        return load_seconds(ports[0], members)


def measure_bulk(_):
    say(f"-- one set in commands of {BATCH} members, with a write-ahead log, until a peer has confirmed it")
    times = {load: [] for load in [load_anneal] + [load_redis] * os.path.exists(servers.NEWER["redis"])}
    for _ in range(int(os.environ.get("ROUNDS") or 3)):
        for load, rounds in times.items():
            rounds.append([load(500000 * scale) for scale in SCALES])
    for load, rounds in times.items():
        small, large = (statistics.median(column) for column in zip(*rounds))
        text = f"{load.__name__[len('load_'):]}: 500,000 members {small:.2f} s, 5,000,000 members {large:.2f} s, ratio {large / small:.1f}"
        say(text + ", target <= 12", large <= 12 * small)


PARTS = {"history": measure_history, "peak": measure_peak, "ssd": measure_ssd, "bulk": measure_bulk}


def main():
    only = [name for name in os.environ.get("ONLY", "").split(",") if name in PARTS] if os.environ.get("ONLY") else list(PARTS)
    if only and not os.path.exists(seaweedfs.WEED):
        sys.exit("SeaweedFS is not installed, so " + ", ".join(only) + " cannot be measured: it needs micromamba")
    servers.LIFETIME_S = seaweedfs.LIFETIME_S = "7200"
    for name in only:
        with seaweedfs.Seaweed() as weed:
            weed.make_bucket("plain")
            PARTS[name](weed)


if __name__ == "__main__":
    main()
