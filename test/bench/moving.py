"""How long ANNEAL IMPORT takes to load a snapshot, compared with a replica of Redis, and how much memory it needs beyond the data."""
import os
import statistics
import subprocess
import sys
import tempfile
import time

import redis

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../integration"))
from servers import NEWER, NO_DISK, Cluster, Server, free_port  # noqa: E402

REDIS = NEWER["redis"] if os.path.exists(NEWER["redis"]) else "redis-server"
ROUNDS = 3
LOADS = {
    "500,000 strings": (500_000, "redis.call('set', 'k' .. i, redis.sha1hex(i))"),
    "100,000 hashes of 5 fields": (100_000, "redis.call('hset', 'k' .. i, 'a', i, 'b', 'x', 'c', 'y', 'd', i * 7, 'e', redis.sha1hex(i))"),
    "500 sorted sets of 1,000": (500_000, "redis.call('zadd', 'k' .. i % 500, i, 'member' .. i)"),
}


def start_redis(folder):
    port = free_port()
    return Server([REDIS, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", folder, "--dbfilename", f"{port}.rdb",
                   "--repl-diskless-sync-delay", "0"], port, folder)


def cpu_seconds(client):
    cpu = client.info("cpu")
    return cpu["used_cpu_sys"] + cpu["used_cpu_user"]


def measure(server, command, is_done):
    """Seconds, its CPU seconds, and the peak of its memory divided by that at the end."""
    client = redis.Redis("127.0.0.1", server.port)
    began, began_cpu = time.monotonic(), cpu_seconds(client)
    client.execute_command(*command)
    while not is_done(client.info("replication")):
        time.sleep(0.02)
    seconds, cpu = time.monotonic() - began, cpu_seconds(client) - began_cpu
    with open(f"/proc/{server.pid()}/status", encoding="ascii") as status:
        memory = {line.split(":")[0]: int(line.split()[1]) for line in status if line.startswith("Vm")}
    return seconds, cpu, memory["VmHWM"] / memory["VmRSS"]


def compare(folder, port):
    replica = start_redis(folder)
    try:
        theirs = measure(replica, ["replicaof", "127.0.0.1", port], lambda info: info["master_link_status"] == "up")
    finally:
        replica.kill()
    with Cluster(1, *NO_DISK) as cluster:
        command = ["anneal", "import", f"redis://127.0.0.1:{port}"]
        ours = measure(cluster.nodes[0], command, lambda info: info["import_state"] == "following")
    return theirs[0] / ours[0], theirs[1] / ours[1], ours[2], ours[0]


def main():
    subprocess.run([REDIS, "--version"], check=True)
    for name, (count, write) in LOADS.items():
        with tempfile.TemporaryDirectory() as folder:
            source = start_redis(folder)
            try:
                redis.Redis("127.0.0.1", source.port).eval(f"for i = 1, {count} do {write} end", 0)
                rounds = [compare(folder, source.port) for _ in range(ROUNDS)]
            finally:
                source.kill()
        speed, by_cpu, peak, seconds = (statistics.median(column) for column in zip(*rounds))
        print(f"{name}: {seconds:.2f} s, {speed:.2f} times as fast as a replica, {by_cpu:.2f} by CPU time; peak of memory {peak:.2f}")


if __name__ == "__main__":
    main()
