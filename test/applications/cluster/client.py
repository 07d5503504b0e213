"""client.py PORT...: as clients.js, with redis-py. The commands of a line run one after the other."""

import json
import sys

import redis.cluster


def run(name, *arguments):
    try:
        return getattr(client, {"del": "delete"}.get(name, name))(*arguments), None
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        return None, repr(error)


seeds = [redis.cluster.ClusterNode("127.0.0.1", int(port)) for port in sys.argv[1:]]
client = redis.cluster.RedisCluster(startup_nodes=seeds, decode_responses=True, socket_timeout=60)
for line in sys.stdin:
    print(json.dumps([run(*command) for command in json.loads(line)]), flush=True)
