"""ANNEAL LEAVE refuses new writes, and lets a script finish that has begun to write."""
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from servers import Cluster, connected, until

SCRIPT = """redis.call('SET', KEYS[1], 1)
local last = redis.call('TIME')[1] + 3
while tonumber(redis.call('TIME')[1]) < last do end
return redis.call('SET', KEYS[2], 1)"""


@pytest.mark.long
def test_a_node_that_leaves_hands_over_the_whole_of_a_running_script():
    with Cluster(2, "--busy-reply-threshold", "10", "--shutdown-timeout", "60") as cluster, ThreadPoolExecutor(1) as pool:
        a, b = clients = [redis.Redis("127.0.0.1", port) for port in cluster.ports]
        connected(clients)
        script = pool.submit(a.eval, SCRIPT, 2, "first", "last")

        def has_begun():
            try:
                return a.exists("first")
            except redis.ResponseError as error:
                return "BUSY" in str(error)

        until(has_begun)
        assert a.execute_command("ANNEAL", "LEAVE")
        assert script.result() == b"OK"
        assert b.mget("first", "last") == [b"1", b"1"]
