"""Values of 1 kB on an SSD: make bench-ssd. README.md has the method.

    large    ten times maxmemory: all values read back, the peak of memory, and a warm restart
    zipf     reads past the page cache, beside memcached with extstore
    wear     bytes written for each byte that moves to the files

ANNEAL_SERVER in the environment names another program than build/anneal-server."""
import argparse
import contextlib
import glob
import json
import os
import re
import signal
import statistics
import subprocess
import tempfile
import threading
import time

import servers
from full import PATIENCE_S, info, some_of

MB, GB = 1 << 20, 1 << 30
VALUE, RECORD = 1000, 16 + 1000 + 90  # a record by the manual's rule for sizing
READERS = 8
STEPS = 10
DROP_EVERY_S = 0.05
CPUS = ",".join(map(str, os.sched_getaffinity(0)))


def room_for(keys):
    return int(keys * RECORD / 0.75)


def anneal(folder, memory, room, *options):
    port = servers.free_port()
    options += "--memcached-port", port, "--maxmemory", memory, "--ssd-dir", folder, "--ssd-max-size", room, "--ssd-threads", READERS
    server = servers.Server("anneal", options=map(str, options), folder=folder, cpus=CPUS, patience_s=10 * PATIENCE_S)
    server.text_port = port
    return server


def memcached(folder, memory, room):
    """With -M it refuses a write that comes too fast for its disk. Otherwise it would drop values while it is filled."""
    extstore = f"ext_page_size=8,ext_path={folder}/extstore:{room // MB}M,ext_threads={READERS},ext_max_sleep=10000"
    server = servers.Server("memcached", options=["-m", str(memory // MB), "-M", "-o", extstore], folder=folder, cpus=CPUS)
    server.text_port = server.port
    return server


def new_folder(args):
    return tempfile.TemporaryDirectory(prefix="anneal-bench-", dir=os.path.abspath(args.dir))


def load(args, server, name, keys, requests=None, first=1, connections=16, depth=16):
    words = [args.client, server.text_port, name, first, keys, requests or keys, connections, depth]
    counts, times = map(json.loads, subprocess.run(map(str, words), stdout=subprocess.PIPE, check=True).stdout.splitlines())
    return counts | times


def pass_over(args, server, name, keys, first=1):
    """Writes or reads each key once, and prints how that goes."""
    print(f"  {server.name}, {name}:", end="", flush=True)
    steps = []
    for step in range(STEPS):
        low, high = keys * step // STEPS, keys * (step + 1) // STEPS
        steps.append(load(args, server, name, high - low, first=first + low))
        print(f" {100 * (step + 1) // STEPS}%", end="", flush=True)
    seconds, missed, refused = (sum(step[field] for step in steps) for field in ("seconds", "missed", "refused"))
    print(f"; {keys / seconds:,.0f} keys a second, " + (f"{missed} missing" if name == "check" else f"{refused} writes sent again"))


def disk_bytes(server, field):
    """The bytes that the process has made the kernel read from the disk, or write to it."""
    with open(f"/proc/{server.process.pid}/io") as f:
        return int(re.search(rf"^{field}: (\d+)", f.read(), re.M)[1])


def drop_pages(folder, syncs=False):
    for path in glob.glob(f"{folder}/*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError), open(path, "rb") as f:
            if syncs:
                os.fsync(f.fileno())
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def past_the_page_cache(folder):
    def drop():
        while not ended.wait(DROP_EVERY_S):
            drop_pages(folder)

    drop_pages(folder, syncs=True)
    ended, dropper = threading.Event(), threading.Thread(target=drop)
    dropper.start()
    try:
        yield
    finally:
        ended.set()
        dropper.join()


def print_memory(server, memory):
    print(f"  {server.name}: at most {server.peak_rss() / MB:,.0f} MB resident, {server.peak_rss() / memory:.2f} of its limit")


def large(args):
    keys, memory = int(args.size * 1e9 / VALUE), int(args.size * GB / 10)
    print(f"large: {keys:,} values, maxmemory {memory // MB} MB, ssd-max-size {room_for(keys) // MB} MB")
    with new_folder(args) as folder:
        with anneal(folder, memory, room_for(keys)) as node:
            pass_over(args, node, "fill", keys)
            drop_pages(folder, syncs=True)
            pass_over(args, node, "check", keys)
            print_memory(node, memory)
            state, began = info(node), time.monotonic()
            print(f"  files of {state['ssd_used_bytes'] / MB:,.0f} MB; "
                  f"a key on the SSD takes {state['ssd_index_bytes'] / state['ssd_keys']:.0f} bytes of memory")
            node.process.terminate()
            print(f"  the stop: exit code {node.process.wait(10 * PATIENCE_S)} after {time.monotonic() - began:.1f} s")
        drop_pages(folder, syncs=True)
        began = time.monotonic()
        with anneal(folder, memory, room_for(keys)) as node:
            while info(node)["ssd_state"] == "starting":
                time.sleep(0.05)
            print(f"  the restart: PING after {node.start_ms / 1e3:.1f} s, all values found after {time.monotonic() - began:.1f} s")
            pass_over(args, node, "check", keys // 10, first=1 + keys // 2)
            print_memory(node, memory)
            node.kill()


def zipf_round(args, server, keys, connections, reads):
    with past_the_page_cache(server.folder):
        before = disk_bytes(server, "read_bytes"), server.cpu_us()
        done = load(args, server, "zipf", keys, reads, connections=connections, depth=1)
        return {"values a second": (reads - done["missed"]) / done["seconds"], "p50 µs": done["p50"], "p99 µs": done["p99"],
                "misses": done["missed"], "bytes from the disk a read": (disk_bytes(server, "read_bytes") - before[0]) / reads,
                "µs of CPU a read": (server.cpu_us() - before[1]) / reads}


def zipf(args):
    keys = int(args.size * 1e9 / VALUE / 5)
    memory, room, reads = max(keys * VALUE // 5, 64 * MB), 2 * keys * VALUE, max(keys // 8, 50000)
    print(f"zipf: {keys:,} values, {memory // MB} MB of memory, {room // MB} MB of disk, {reads:,} reads a round")
    with new_folder(args) as ours, new_folder(args) as theirs, anneal(ours, memory, room) as node, memcached(theirs, memory, room) as other:
        for server in node, other:
            for _ in range(2):  # memcached loses values at first, while it moves memory to the slabs of its index
                pass_over(args, server, "fill", keys)
            load(args, server, "zipf", keys, keys)
        for connections in 50, 4:
            rounds = {node: [], other: []}
            for _ in range(args.rounds):
                for server, results in rounds.items():
                    results.append(zipf_round(args, server, keys, connections, reads))
            for server, results in rounds.items():
                medians = ", ".join(f"{statistics.median(one[name] for one in results):,.0f} {name}" for name in results[0])
                rates = [one["values a second"] for one in results]
                print(f"  {connections} connections, {server.name}: {medians} (rounds: {min(rates):,.0f} to {max(rates):,.0f} a second)")
        for server in node, other:
            print_memory(server, memory)
        node.kill()


def wear_of(args, room, policy, share):
    """share: of the room, that the keys take. None: all keys are new."""
    keys, writes = int((share or 0) * room / RECORD), 2 * room // RECORD
    with new_folder(args) as folder, anneal(folder, room // 8, room, "--maxmemory-policy", policy) as node:
        if share:
            load(args, node, "fill", keys)
        counts = []
        for turn in range(2):
            done = load(args, node, "overwrite", keys, writes) if share else load(args, node, "fill", writes, first=1 + turn * writes)
            state = info(node)
            counts.append([state["ssd_moved_bytes"], state["ssd_written_bytes"], disk_bytes(node, "write_bytes")])
        moved, written, by_kernel = (after - before for before, after in zip(*counts))
        print(f"  {policy}, {f'overwrites at {share:.0%}' if share else 'new keys'} ({state['ssd_live_bytes'] / room:.0%} is live): "
              f"{written / moved:.2f} bytes written for a byte moved, {by_kernel / moved:.2f} by the kernel's count, "
              f"{by_kernel / (writes * VALUE):.2f} for a byte of the clients' values; {writes / done['seconds']:,.0f} writes a second, "
              f"{done['refused']} sent again")
        node.kill()


def wear(args):
    room = max(int(args.size * GB / 20), 128 * MB)
    print(f"wear: ssd-max-size {room // MB} MB, maxmemory {room // 8 // MB} MB")
    for policy, share in ("noeviction", 0.5), ("noeviction", 0.75), ("allkeys-lru", None):
        wear_of(args, room, policy, share)


PARTS = {"large": large, "zipf": zipf, "wear": wear}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("client", help="the program of cold.c")
    parser.add_argument("--only", **some_of(PARTS))
    parser.add_argument("--size", type=float, default=10, help="GB of values in large; zipf has a fifth, and wear a twentieth [10]")
    parser.add_argument("--rounds", type=int, default=3, help="of zipf [3]")
    parser.add_argument("--dir", default="build", help="where the files are, for the time of a part [build]")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the files are removed
    for part in args.only:
        PARTS[part](args)


if __name__ == "__main__":
    main()
