"""A node in another region gets large values after their writes. Its log must have them all the same."""
import os

import pytest
import redis

from servers import Cluster, agree, connected, keys_in_memory, until

pytestmark = pytest.mark.long


def client(cluster, i):
    return redis.Redis(host="127.0.0.1", port=cluster.nodes[i].port)


def test_fetched_values_and_their_patches_survive_a_kill():
    pages = {f"page:{n}": os.urandom(10_000) for n in range(50)}
    with Cluster(2, "--shards", "4", "--appendonly", "yes", own={0: ["--region", "a"], 1: ["--region", "b"]}) as cluster:
        near = client(cluster, 0)
        connected([near, client(cluster, 1)])
        cluster.nodes[1].kill()
        near.mset(pages)
        cluster.start(1, "--maxmemory", "1", "--maxmemory-policy", "allkeys-lru")  # it has no room, so its checkpoint has ghosts
        distant = client(cluster, 1)
        agree([near, distant])
        distant.save()
        assert distant.info("all")["evicted_values"] == len(pages)
        distant.config_set("maxmemory", "100mb")
        until(lambda: keys_in_memory(distant) == len(pages))
        near.append("page:0", "more")
        pages["page:0"] += b"more"
        agree([near, distant])
        distant.set("last", 1)
        distant.execute_command("WAITAOF", 1, 0, 0)
        for node in cluster.nodes:
            node.kill()
        cluster.start(1)
        assert client(cluster, 1).mget(list(pages)) == list(pages.values())
