"""Large values on a leaf's link: compression, their turn, and the keys that are not worth a copy."""
import os
import socket
import threading
import time

import pytest

from leaves import wired
from servers import until

PAGE = "".join(f'<li class="item"><a href="/shop/{n * 7919 % 10007}">Article {n}</a></li>\n' for n in range(1500)).encode()


@pytest.fixture(scope="module")
def site():
    with wired("--leaf-stale-ms", "600000 far: 0") as parts:
        yield parts


class Allowance(threading.Event):
    """Stalls a Wire after so many bytes, until it is healed."""

    def __init__(self, wire):
        super().__init__()
        self.wire, self.bytes = wire, 0

    def wait(self, timeout=0.005):
        while self.wire.down >= self.bytes and not super().wait(timeout):
            pass


def send(leaf, *words):
    end = socket.create_connection(("127.0.0.1", leaf.port), 60)
    end.sendall(" ".join(words).encode() + b"\r\n")
    return end


def pages(member, prefix):
    values = {f"{prefix}{n}": os.urandom(100_000) for n in range(40)}
    member.mset(values)
    return values


def test_a_page_takes_a_third_of_its_size(site):
    member, leaf, wire = site
    member.set("far:page", PAGE)
    member.hset("entry", mapping={"age": 1, "body": PAGE})
    for words, reply in ((("SET", "page", PAGE), True), (("GET", "page"), PAGE), (("GET", "far:page"), PAGE),
                         (("HGET", "entry", "body"), PAGE)):
        before = wire.up + wire.down
        assert leaf.client.execute_command(*words) == reply
        assert wire.up + wire.down - before < len(PAGE) / 3


def test_equal_fields_do_not_shrink_each_other(site):
    _, leaf, wire = site
    fields = dict.fromkeys((b"a", b"b", b"c"), os.urandom(5000).hex().encode())
    up, down = wire.up, wire.down
    leaf.client.hset("users", mapping=fields)
    assert leaf.client.hgetall("users") == fields
    assert wire.up - up > 15000 and wire.down - down > 15000


def test_a_small_miss_and_a_write_pass_pages_that_are_still_wanted():
    with wired("--leaf-stale-ms", "600000") as (member, leaf, wire):
        values = pages(member, "page")
        member.set("session", "user")
        wire.flows["down"] = allowance = Allowance(wire)
        reader = leaf.client.connection_pool.get_connection("MGET")
        reader.send_command("MGET", *values)
        until(lambda: member.info()["keyspace_hits"] >= 3)
        with send(leaf, "GET session") as miss, send(leaf, "SET written 1"):
            until(lambda: member.dbsize() == len(values) + 2)
            until(lambda: member.info("leaves")["leaves_tracked_copies"] > len(values))
            allowance.bytes = 1_000_000
            assert miss.makefile("rb").read(10) == b"$4\r\nuser\r\n"
        wire.heal()
        assert reader.read_response() == list(values.values())


def test_the_fetches_of_a_client_that_times_out_end():
    with wired("--leaf-stale-ms", "600000") as (member, leaf, wire):
        values = pages(member, "page")
        wire.stall("down")
        with send(leaf, "MGET", *values) as visitor, send(leaf, "GET page39") as patient:
            until(lambda: leaf.info()["leaf_misses"] == 2)
            time.sleep(0.25)
            visitor.shutdown(socket.SHUT_WR)
            assert not visitor.recv(1)
            with send(leaf, "SET written 1"):
                until(lambda: member.exists("written"))
            wire.heal()
            assert patient.makefile("rb").read(100_009)[9:] == values["page39"]
        assert wire.down < 1_000_000 and leaf.info()["leaf_cancelled_fetches"] >= 30
        assert leaf.client.mget(list(values)) == list(values.values())


def test_a_client_that_closes_its_side_behind_its_request_gets_the_reply(site):
    with send(site[1]) as end:
        end.send(b"GET absent\r\n", socket.MSG_MORE)  # the FIN travels in the same segment
        end.shutdown(socket.SHUT_WR)
        assert end.makefile("rb").read() == b"$-1\r\n"


def test_a_changing_hash_is_copied_only_while_its_reads_pay_for_that(site):
    member, leaf, wire = site
    member.hset("stock", mapping={n: os.urandom(100) for n in range(2000)})

    def change():
        count = member.hincrby("stock", "count")
        leaf.client.dbsize()  # its reply follows the invalidation
        return b"%d" % count

    def is_hit(*words):
        hits = leaf.info()["leaf_hits"]
        leaf.client.execute_command(*words)
        return leaf.info()["leaf_hits"] > hits

    for turn in range(20):
        before = wire.down
        assert [change()] == leaf.client.pipeline(transaction=turn % 2).hget("stock", "count").execute()
        assert turn < 2 or wire.down - before < 10_000
    until(lambda: is_hit("HGET", "stock", "count"))
    for _ in range(4):
        assert change() in leaf.client.hvals("stock")
        assert is_hit("HLEN", "stock")
