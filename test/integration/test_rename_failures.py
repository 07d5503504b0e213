"""A RENAME or COPY across groups that fails leaves its target as it was."""
import contextlib
import select
import socket

import pytest
import redis
from groups import PATIENT, answers, grouped, serve
from servers import until
from test_groups_across import is_reserved, keys

pytestmark = pytest.mark.long
A1, A2, B, C, D = range(5)
MEMBERS = 30000


@pytest.fixture(scope="module")
def shared():
    with grouped("aabcd", "--appendonly", "yes", "--maxmemory-policy", "noeviction") as found:
        yield found


@pytest.fixture
def nodes(shared):
    cluster, clients = shared
    serve(clients, cluster.names)
    yield clients
    for i, c in enumerate(clients):
        try:
            c.client_unpause()
            c.config_set("maxmemory", 0)
        except redis.ConnectionError:
            cluster.start(i, *PATIENT)


@pytest.fixture
def send(shared):
    """Sends a command to a node, and returns the socket for its reply."""
    with contextlib.ExitStack() as stack:
        def send(i, command):
            s = stack.enter_context(socket.create_connection(("127.0.0.1", shared[0].ports[i]), 120))
            s.sendall(f"{command}\r\n".encode())
            return s

        yield send


def pause(c):
    c.client_pause(100000, all=False)


def build(c, key, members=MEMBERS):
    c.eval("for i = 1, ARGV[1] do redis.call('sadd', KEYS[1], KEYS[1] .. string.rep('m', 30) .. i) end", 1, key, members)


def stop_halfway(node, begin, source, tmp, target, live):
    """Leaves the source paused after its first records have reached the target."""
    forwarded = node.info("groups")["groups_commands_forwarded"]
    pause(source)
    s = begin()
    until(lambda: node.info("groups")["groups_commands_forwarded"] > forwarded)
    pause(target)
    source.client_unpause()
    until(lambda: is_reserved(source, tmp))
    pause(source)
    target.client_unpause()
    until(lambda: is_reserved(target, live))
    return s


@pytest.mark.parametrize("command, failure", [("RENAME {} {}", "full"), ("COPY {} {} REPLACE", "full"), ("RENAME {} {}", B),
                                              ("RENAME {} {}", C), ("RENAME {} {}", D)])
def test_a_failure_halfway_leaves_both_keys_and_no_memory(shared, nodes, send, command, failure):
    cluster, (_, tmp, live, _) = shared[0], keys(groups=4)
    build(nodes[B], tmp)
    nodes[C].set(live, "old", ex=9000)
    used = nodes[C].info()["used_memory"]
    s = stop_halfway(nodes[D], lambda: send(D, command.format(tmp, live)), nodes[B], tmp, nodes[C], live)
    until(lambda: nodes[C].info()["used_memory"] > used + 200_000)
    if failure == "full":
        nodes[C].config_set("maxmemory", used + 100_000)
        nodes[B].client_unpause()
        assert s.recv(999).startswith(b"-OOM")
    else:
        cluster.nodes[failure].kill()
        s.close()
        if failure != B:
            nodes[B].client_unpause()
        until(lambda: not (is_reserved(nodes[B], tmp) if failure == C else is_reserved(nodes[C], live)), 60)
        cluster.start(failure, *PATIENT)
        serve(nodes, cluster.names)
    assert (nodes[C].get(live), nodes[B].scard(tmp)) == ("old", MEMBERS) and nodes[C].ttl(live) > 0
    until(lambda: nodes[C].info()["used_memory"] < used + 100_000)
    nodes[B].delete(tmp)


def test_the_target_ends_a_copy_that_it_has_begun_to_write(shared, nodes, send):
    _, tmp, live, _ = keys(groups=4)
    build(nodes[B], tmp, 200_000)
    nodes[C].set(live, "old")
    writes = nodes[C].info()["rdb_changes_since_last_save"]
    send(D, f"RENAME {tmp} {live}")
    until(lambda: nodes[C].info()["rdb_changes_since_last_save"] > writes + 100, 60)
    shared[0].nodes[D].kill()
    assert nodes[C].scard(live) == 200_000 and nodes[C].ttl(live) == -1


def test_copies_through_two_nodes_of_a_group_do_not_merge(nodes, send):
    live, first, second, _ = keys(groups=4)
    build(nodes[B], first)
    build(nodes[C], second, 10)
    s = stop_halfway(nodes[A1], lambda: send(A1, f"RENAME {first} {live}"), nodes[B], first, nodes[A1], live)
    with delayed_at(nodes[A1]):
        assert nodes[A2].copy(second, live)
    nodes[B].client_unpause()
    assert s.recv(99) == b"+OK\r\n"
    until(lambda: nodes[A1].scard(live) == nodes[A2].scard(live) == MEMBERS)


@contextlib.contextmanager
def delayed_at(node):
    """Waits until a peer's write has met a reserved key."""
    gaps = node.info("gossip")["gossip_deltas_gap"]
    yield
    until(lambda: node.info("gossip")["gossip_deltas_gap"] > gaps)


def test_a_concurrent_delete_of_the_source_does_not_empty_the_target(nodes, send):
    tmp, live, _, _ = keys(groups=4)
    nodes[A1].mset({tmp: "new", live: "old"})
    until(lambda: nodes[A2].exists(tmp))
    pause(nodes[B])
    s = send(A1, f"RENAME {tmp} {live}")
    until(lambda: is_reserved(nodes[A1], tmp))
    with delayed_at(nodes[A1]):
        assert nodes[A2].delete(tmp)
    nodes[B].client_unpause()
    assert (s.recv(99), nodes[A1].mget(tmp, live)) == (b"+OK\r\n", [None, "new"])


def test_the_undo_waits_for_a_busy_target(shared, nodes, send):
    """Of two logins with one session, the first loses the node that has its source, so the second wins."""
    (guest, _, c, d), user = keys("z", 4), keys("a", 4)[1]  # in this order of names, other steps wait at most 0.64 s
    nodes[A1].set(guest, 1)
    until(lambda: nodes[A2].exists(guest))
    pause(nodes[B])
    pause(nodes[C])
    login = send(D, f"RENAME {guest} {user}")
    until(lambda: is_reserved(nodes[A1], guest) or is_reserved(nodes[A2], guest))
    lost, left = (A1, A2) if is_reserved(nodes[A1], guest) else (A2, A1)
    shared[0].nodes[lost].stop()
    until(lambda: answers(nodes[D]))
    send(left, f"RENAME {guest} {c}")
    until(lambda: is_reserved(nodes[left], guest))
    pause(nodes[D])
    nodes[B].client_unpause()
    until(lambda: nodes[B].exists(user))  # the login has released its copy, and retries
    send(B, f"COPY {user} {d}")
    until(lambda: is_reserved(nodes[B], user))
    nodes[C].client_unpause()
    until(lambda: not nodes[left].exists(guest))
    assert not select.select([login], [], [], 1.5)[0], login.recv(99)
    nodes[D].client_unpause()
    assert (login.recv(99), nodes[B].exists(user)) == (b"-ERR no such key\r\n", 0)
