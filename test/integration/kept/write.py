"""Writes a directory of data such as those beside this file, by the server that ANNEAL_SERVER names:

    ANNEAL_SERVER=/path/to/anneal-server /usr/bin/python3 -B test/integration/kept/write.py test/integration/kept/NAME

It has all that a node kept on its disk (disk/) and in an object store (store/), each with a checkpoint and newer writes, and
what clients saw (contents.json, features.json). test_kept.py starts today's server on it. Add a directory before the format changes."""
import json
import os
import shutil
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import kept_features as features
from servers import SERVER, Cluster, agree, connected
from stores import checkpointed, connect, flushed, on_directory
from test_kept import as_json

ALONE = ("--join", "")


def write(client, name):
    """Everything that nodes may write at once to the same keys, and what each writes by itself."""
    client.set("text", f"by {name}")
    client.set("binary", bytes(range(256)))
    client.incrby("counter", 7)
    client.incrbyfloat("float", "0.25")
    client.set("number", 10)
    client.incrby("number", 3)
    client.sadd("set", "both", name)
    client.hset("hash", mapping={"both": name, name: "x"})
    client.hincrby("hash", "sum", 5)
    client.set(f"expires:{name}", "x", pxat=9000000000000)
    client.sadd("expires", "x")
    client.pexpireat("expires", 9000000000000 + len(name))
    client.set("of two types", "x") if name == "a" else client.sadd("of two types", "m")
    client.hset("removed:" + name, "f", "v")


def change(client, name):
    client.incrby("counter", 1)
    client.srem("set", "both")
    client.delete("removed:a")
    client.hdel("hash", "a")
    client.append("text", " and more")
    client.rename("number", "renamed:" + name)


def main(target, founder=SERVER):
    """founder: the program that begins the cluster, and so chooses its format level. It writes no keys."""
    with Cluster(2, "--shards", "4", "--appendonly", "yes", memcached=True, binary=founder, awaits_peers=False) as cluster:
        connected([connect(cluster, 0), connect(cluster, 1)])
        cluster.binary = SERVER
        for node in cluster.nodes:
            node.stop()
        for i, name in enumerate("ab"):
            cluster.start(i, *ALONE)
            write(connect(cluster, i), name)
            features.write(connect(cluster, i), name, features.memcached_of(cluster, i))
            cluster.nodes[i].stop()  # or the next one would dial it
        for i in range(2):
            cluster.start(i, *on_directory(os.path.join(cluster.dir, "store")), loaded=False)
        a, b = connect(cluster, 0), connect(cluster, 1)
        connected([a, b])
        agree([a, b])
        flushed(a, b)
        checkpointed(a)
        change(a, "a")
        features.change(a)
        agree([a, b])
        b.incrby("counter", 100)
        agree([a, b])
        flushed(a, b)
        seen, replies = as_json(a), features.read(cluster.ports[0], features.memcached_of(cluster, 0))
        for node in cluster.nodes:
            node.kill()
        shutil.copytree(os.path.join(cluster.dir, "store"), os.path.join(target, "store"), ignore=shutil.ignore_patterns(".tmp"))
        shutil.copytree(os.path.join(cluster.dir, "n0"), os.path.join(target, "disk"), ignore=shutil.ignore_patterns("log"))
        with open(os.path.join(target, "contents.json"), "w") as f:
            json.dump(seen, f, indent=1, sort_keys=True)
        with open(os.path.join(target, "features.json"), "w") as f:
            json.dump(replies, f, indent=1)


if __name__ == "__main__":
    main(sys.argv[1])
