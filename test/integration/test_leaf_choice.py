"""The option `upstream` of a running leaf. The simulator checks the moves that a leaf makes by itself (sim/leaves/choice.c)."""
import socket

import pytest
import redis

from leaves import Wire, wired
from servers import until


def test_upstream_changes_while_the_leaf_runs():
    with wired() as (member, leaf, old), Wire(old.target) as new:
        c = leaf.client
        member.set("page", "kept")
        assert c.get("page") == b"kept"
        for wrong in "", ",", "hub", "redis://hub:6379", f"127.0.0.1:{new.port},hub:x":
            with pytest.raises(redis.ResponseError, match="host:port"):
                c.config_set("upstream", wrong)
        with pytest.raises(redis.ResponseError, match="is a member"):
            member.config_set("upstream", f"127.0.0.1:{new.port}")

        worker = c.connection_pool.get_connection("BLPOP")
        worker.send_command("BLPOP", "jobs", 0)
        until(lambda: leaf.info()["leaf_commands_forwarded"] == 1)
        c.config_set("upstream", f"127.0.0.1:{new.port}")
        visits = []
        until(lambda: visits.append(c.incr("visits")) or leaf.info()["upstream_connections"] == 2)
        old.cut()
        assert [*visits, c.incr("visits")] == list(range(1, len(visits) + 2))
        assert c.get("page") == b"kept" and leaf.info()["leaf_unchanged"] == 1
        assert member.rpush("jobs", "one") and worker.read_response() == [b"jobs", b"one"]

        with socket.create_connection(("127.0.0.1", old.target)) as probe, probe.makefile("rb") as replies:
            probe.sendall(b"ANNEAL LEAF 1 (probe)\r\n")
            assert replies.readline() == b"+OK\r\n" and replies.read(1)
            until(lambda: member.info("leaves")["leaves_connected"] == len(member.execute_command("ANNEAL", "LEAVES")) == 1)
            assert member.info("leaves")["leaves_connections"] == 2
