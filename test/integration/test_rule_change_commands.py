"""WATCH, UNREVOKE and SWAPDB across a change of decided-keys."""
import os
import signal
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest
from groups import client, key_in
from servers import freeze, until
from test_groups_across import connect, execute
from test_rule_change import JOBS, LOCKS, ask_for, repeating
from voters import retried, status, voting

pytestmark = pytest.mark.long
NARROW, WIDE = "lock:", "lock: job:"


@pytest.fixture(scope="module")
def shared():
    with voting(2, 1, "--groups", "2", "--shards", "1", "--busy-reply-threshold", "200", rule=LOCKS, groups="ab") as found:
        yield found


@pytest.fixture
def nodes(shared):
    decide(shared[1], NARROW)
    retried(shared[1][0].flushall)
    return shared


def decide(clients, rule):
    ask_for(clients, rule)
    until(lambda: all(status(c)["decided_rule"] == "settled" for c in clients) and is_in_force(clients, rule), 60)


def is_in_force(clients, rule):
    script = "return type(redis.pcall('exists', 'job:{' .. KEYS[1] .. '}'))"
    return all((retried(c.eval, script, 1, "page") == "table") == (rule == WIDE) for c in clients)


@pytest.mark.parametrize("before, after", [(NARROW, WIDE), (WIDE, NARROW)])
def test_exec_answers_nil_if_a_watched_key_has_moved(nodes, before, after):
    cluster, clients = nodes
    decide(clients, before)
    jobs = [key_in(group, 2, "job:") for group in (0, 1)]
    moved = [(job, used) for job in jobs for used in (job, f"{{{job}}}page", "lock:a")]
    stayed = [(key, key) for key in ("lock:b", key_in(0, 2), key_in(1, 2))]
    asks = {pair: connect(cluster, 1) for pair in moved + stayed}
    assert all(ask("WATCH", watched) == "OK" for (watched, _), ask in asks.items())
    decide(clients, after)
    clients[0].mset(dict.fromkeys(jobs, 1))
    assert [execute(ask, f"INCR {used}") for (_, used), ask in asks.items()] == [None] * len(moved) + [[1]] * len(stayed)
    ask = asks[moved[0]]
    assert ask("WATCH", jobs[0]) and execute(ask, f"INCR {jobs[0]}") == [2]
    assert ask("WATCH", "lock:a") and "both kinds" in execute(ask, "INCR page")
    assert ask("PING") == "PONG"  # the refused EXEC has ended the transaction


def test_unrevoke_covers_revocations_that_move_between_its_parts(nodes):
    _, clients = nodes
    for key in JOBS + ["lock:a"]:
        clients[0].execute_command("REVOKE", key, "EX", 900)
    clients[1].client_pause(60000, all=False)
    with ThreadPoolExecutor() as pool:
        ended = pool.submit(clients[0].execute_command, "UNREVOKE", "*")
        until(lambda: clients[0].set("lock:a", 1))
        decide(clients, WIDE)
        clients[1].client_unpause()
    assert ended.result() == len(JOBS) + 1 and all(clients[0].set(job, 1) for job in JOBS)


def test_keys_stay_in_one_database_while_swaps_meet_changes(nodes):
    cluster, clients = nodes
    names = sorted(JOBS + ["lock:a", "page"])
    for name in names:
        clients[0].set(name, 1)
    for rule in [WIDE, NARROW] * 3:
        with repeating(*[lambda: retried(clients[1].swapdb, 0, 1)] * 3):
            decide(clients, rule)
        until(lambda: sorted(sorted(client(cluster, 1, db=db).keys()) for db in (0, 1)) == [[], names])


@pytest.mark.parametrize("slow", [0, 1])
def test_a_change_waits_for_a_swap_that_a_script_holds_up(nodes, slow):
    """Node 0 has the client. With a script there, only the leader has swapped. With one on node 1, that group lacks the swap."""
    cluster, clients = nodes
    clients[0].swapdb(2, 3)  # the next tick wakes blocked clients, and must not wait for the script
    clients[0].mset(dict.fromkeys(JOBS, 1))
    clients[0].set("lock:a", 1)
    swapped = client(cluster, 0, db=1)
    with ThreadPoolExecutor() as pool:
        pool.submit(clients[slow].eval, "redis.call('get', KEYS[1]) while true do end", 1, key_in(slow, 2))
        until(lambda: "BUSY" in str(connect(cluster, slow)("GET", key_in(slow, 2))))
        swap = pool.submit(clients[0].swapdb, 0, 1)
        try:
            until(lambda: swapped.exists("lock:a"))
            ask_for(clients, WIDE)
        finally:
            clients[slow].script_kill()
        decide(clients, WIDE)
    assert swap.result() and swapped.exists(*JOBS) == len(JOBS)


def test_a_swap_ends_without_its_client(nodes):
    cluster, (_, node) = nodes
    page = key_in(1, 2)
    assert node.set(page, 1) and node.set("lock:a", 1) and node.config_set("decided-timeout-ms", 60000)
    freeze(cluster.nodes[0].pid())
    try:
        with socket.create_connection(("127.0.0.1", cluster.ports[1])) as s:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            s.sendall(b"SWAPDB 0 1\r\n")
            address = "%s:%d" % s.getsockname()
            until(lambda: any((line["addr"], line["cmd"]) == (address, "swapdb") for line in node.client_list()))
        until(lambda: all(line["addr"] != address for line in node.client_list()))
    finally:
        os.kill(cluster.nodes[0].pid(), signal.SIGCONT)
    swapped = client(cluster, 1, db=1)
    until(lambda: swapped.get(page) == swapped.get("lock:a") == "1")
