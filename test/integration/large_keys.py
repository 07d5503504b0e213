"""One key that takes half of maxmemory, and the resident memory of the nodes that save, send and load it."""
import random
import re

from servers import Cluster
from stores import checkpointed, connect, flushed, until, wipe

MB = 1 << 20
BATCH = 2000
ADD_ENTRIES = "for i = 1, #ARGV do redis.call('XADD', KEYS[1], '*', 'job', ARGV[i]) end"
# How to add items, and how to count them.
SHAPES = {
    "list": (lambda client, items: client.rpush("large", *items), "LLEN"),
    "stream": (lambda client, items: client.eval(ADD_ENTRIES, 1, "large", *items), "XLEN"),
    "hash": (lambda client, items: client.hset("large", mapping={item: item for item in items}), "HLEN"),
    "hash of pages": (lambda client, items: client.hset("large", items[0], random.Random(items[0]).randbytes(100000)), "HLEN"),
}


def bound(limit):
    return 1.25 * limit + 40 * MB


def peak(node):
    with open(f"/proc/{node.pid()}/status") as status:
        return int(re.findall(r"VmHWM:\s*(\d+)", status.read())[0]) << 10


def reset_peak(node):
    with open(f"/proc/{node.pid()}/clear_refs", "w") as refs:
        refs.write("5")


def data_bytes(client):
    info = client.info("everything")
    return info["used_memory"] - info["bookkeeping_log_bytes"]


def fill(client, shape, size):
    first = 0
    while data_bytes(client) < size:
        for _ in range(max(1, size // (32 * MB))):
            SHAPES[shape][0](client, [b"%012d" % n for n in range(first, first + BATCH)])
            first += BATCH
    return count(client, shape)


def count(client, shape):
    return client.execute_command(SHAPES[shape][1], "large")


def peaks(shape, limit, store, seconds=300):
    """Yields each step with its peak in bytes. `store` has the options of an empty object store."""
    durable = ["--appendonly", "yes", *store]
    options = ["--threads", "2", "--maxmemory", str(limit), "--maxmemory-policy", "allkeys-lru"]
    with Cluster(2, *options, own={0: durable}) as cluster:
        cluster.nodes[1].stop()
        first = connect(cluster, 0)
        items = fill(first, shape, limit // 2)
        flushed(first)
        until("no checkpoint runs", lambda: not first.info()["rdb_bgsave_in_progress"], seconds)
        reset_peak(cluster.nodes[0])
        checkpointed(first)
        until("the checkpoint on the disk", lambda: not first.info()["rdb_bgsave_in_progress"], seconds)
        yield "checkpoint", peak(cluster.nodes[0])

        def start(i):
            cluster.start(i, "--join-patience-ms", str(1000 * seconds))
            client = connect(cluster, i)
            assert count(client, shape) == items
            return peak(cluster.nodes[i])

        wipe(cluster, 1)
        reset_peak(cluster.nodes[0])
        yield "join", start(1)
        yield "being joined", peak(cluster.nodes[0])
        cluster.nodes[1].stop()
        cluster.nodes[0].kill()
        yield "restart", start(0)
        cluster.nodes[0].kill()
        wipe(cluster, 0)
        yield "restore", start(0)
