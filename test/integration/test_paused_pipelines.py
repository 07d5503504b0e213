"""A forwarded pipeline waits at the serving node while its client does not read. Much can happen meanwhile."""

import contextlib
import socket
import time

import pytest
from certificates import Authority
from groups import grouped, key_in, plan, settle
from servers import KEYED, free_port, until
from voters import leader_of, retried, voting

pytestmark = pytest.mark.long
OPTIONS = "--maxmemory-clients", "16mb", "--threads", "1"
VALUE = b"x" * 200_000
COUNT = 120  # far more than the sockets hold
ROUNDS = b"GET a\r\nINCR {a}n\r\n" * COUNT  # "a" belongs to the last group
TRIES = 50


@contextlib.contextmanager
def paused(port, request=ROUNDS, wrap=lambda s: s):
    with wrap(socket.create_connection(("127.0.0.1", port), 30)) as s, s.makefile("rb") as replies:
        s.sendall(request)
        replies.peek(1)
        time.sleep(0.5)
        yield s, replies


def read_value(replies):
    assert replies.readline() == b"$%d\r\n" % len(VALUE)
    assert replies.read(len(VALUE) + 2).startswith(VALUE)


def read_rounds(replies):
    for i in range(COUNT):
        read_value(replies)
        assert replies.readline() == b":%d\r\n" % (i + 1)


@contextlib.contextmanager
def groups(names="ab", **more):
    with grouped(names, *OPTIONS, **more) as (cluster, clients):
        clients[0].set("a", VALUE)
        yield cluster, clients


@contextlib.contextmanager
def unblocked(c, port, pop, *how):
    """A paused pipeline whose last command got CLIENT UNBLOCK, and the name of its counter.

    A node that is preempted ends the client's turn early. It then reads `pop` only after the replies, so nobody is blocked,
    and we try again."""
    for number in range(TRIES):
        counter = b"{a}n%d" % number
        with paused(port, ROUNDS.replace(b"{a}n", counter) + pop) as (s, replies):
            if any(c.execute_command("CLIENT", "UNBLOCK", other["id"], *how) for other in c.client_list()):
                yield s, replies, counter
                return
        until(lambda: c.info()["connected_clients"] == 1)
    pytest.fail("CLIENT UNBLOCK never found the client")


@pytest.mark.parametrize("group, how, reply", [(2, "TIMEOUT", b"*-1"), (2, "ERROR", b"-UNBLOCKED"), (1, "TIMEOUT", b"*-1")])
def test_client_unblock_reaches_a_command_that_has_not_begun(group, how, reply):
    key = key_in(group, 3)
    pop = f"BLPOP {key} 0\r\n".encode()
    with groups("abc") as (cluster, clients), unblocked(clients[0], cluster.ports[0], pop, how) as (s, replies, _):
        read_rounds(replies)
        assert replies.readline().startswith(reply)
        s.sendall(pop)
        until(lambda: clients[group].info()["blocked_clients"])
        clients[0].rpush(key, "item")
        assert replies.readline() == b"*2\r\n"


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_a_pipeline_and_its_unblock_outlast_an_election(end):
    with voting(4, 3, *OPTIONS, rule=["--decided-keys", "a {a}"]) as (cluster, clients):
        retried(clients[3].set, "a", VALUE)
        with unblocked(clients[3], cluster.ports[3], b"BLPOP {a}q 0\r\n") as (_, replies, counter):
            assert int(clients[3].get(counter) or 0) < COUNT
            getattr(cluster.nodes[leader_of(clients)], end)()
            read_rounds(replies)
            assert replies.readline() == b"*-1\r\n"


@pytest.mark.parametrize("names", ["ab", "abc"])
def test_a_pipeline_follows_its_slot(names):
    with groups(names) as (cluster, clients), paused(cluster.ports[0]) as (_, replies):
        plan(clients[0], "DRAIN", names[-1])
        settle(clients)
        read_rounds(replies)


def test_a_client_that_has_closed_its_side_gets_all_replies():
    with groups() as (cluster, _), paused(cluster.ports[0], ROUNDS + b"GET a\r\n" * COUNT) as (s, replies):
        s.shutdown(socket.SHUT_WR)
        time.sleep(0.3)
        read_rounds(replies)
        for _ in range(COUNT):
            read_value(replies)
        assert replies.read() == b""


def test_a_client_that_leaves_is_forgotten():
    with groups() as (cluster, clients):
        with paused(cluster.ports[0], ROUNDS + b"BLPOP {a}q 0\r\n"), paused(cluster.ports[0]):
            pass
        until(lambda: all((c.info()["connected_clients"], c.info()["blocked_clients"]) == (1, 0) for c in clients))
        assert [clients[0].rpush("{a}q", "item") for _ in range(2)] == [1, 2]


def test_a_client_with_tls_sends_on_while_it_is_paused(tmp_path):
    ca, port = Authority(tmp_path), free_port()
    with groups(own={0: [*ca.server_options(), "--tls-port", str(port), *KEYED], 1: KEYED}):
        with paused(port, wrap=lambda s: ca.context().wrap_socket(s, server_hostname="127.0.0.1")) as (s, replies):
            s.sendall(b"STRLEN a\r\n" * 20000)
            read_rounds(replies)
            assert all(replies.readline() == b":%d\r\n" % len(VALUE) for _ in range(20000))


@pytest.mark.parametrize("keys", [1, 20])
def test_a_client_of_memcached_gets_all_values(keys):
    request = (b"get" + b" a" * keys + b"\r\n") * (COUNT // keys)
    with groups(memcached=True) as (cluster, _), paused(cluster.memcached[0], request) as (_, replies):
        for _ in range(COUNT // keys):
            for _ in range(keys):
                assert replies.readline() == b"VALUE a 0 %d\r\n" % len(VALUE)
                assert replies.read(len(VALUE) + 2).startswith(VALUE)
            assert replies.readline() == b"END\r\n"
