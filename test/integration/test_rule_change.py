"""Keys move to and from the voters beside groups, writers, nodes that are down, and crashes."""
import concurrent.futures
import contextlib
import threading

import pytest
import redis
from groups import PATIENT, client, grouped, key_in, serve
from servers import Cluster, until
from voters import ONE_VOTER, leader_of, node_of, retried, settled, status, voting

pytestmark = pytest.mark.long
LOCKS = ["--decided-keys", "lock:"]
JOBS = [f"job:{i}" for i in range(60)]


def ask_for(clients, rule):
    for c in clients:
        c.config_set("decided-keys", rule)


def decide(clients, rule, keys):
    ask_for(clients, rule)
    until(lambda: all((s["decided_rule"], s["decided_keys"]) == ("settled", keys) for s in map(status, clients)))


@contextlib.contextmanager
def repeating(*actions):
    """Runs each action over and over, in a thread of its own. Yields the list of their results."""
    done, results = threading.Event(), []

    def repeat(action):
        while not done.is_set():
            results.append(action())

    with concurrent.futures.ThreadPoolExecutor() as pool:
        threads = [pool.submit(repeat, action) for action in actions]
        try:
            until(lambda: len(results) >= len(actions))
            yield results
        finally:
            done.set()
    for thread in threads:
        thread.result()


def test_no_write_is_lost_while_the_rule_changes_in_two_groups():
    with voting(4, 3, "--groups", "2", rule=LOCKS, groups="abab") as (cluster, clients):
        done = threading.Event()

        def count(c):
            rounds = 0
            while not done.is_set():
                rounds += all(retried(c.incr, job) for job in JOBS)
            return rounds

        for job in JOBS:
            retried(clients[0].incr, job)
        clients[1].rpush("job:large", *range(50000))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            writers = [pool.submit(count, c) for c in clients]
            try:
                for _ in range(2):
                    decide(clients, "lock: job:", len(JOBS) + 1)
                    decide(clients, "lock:", 0)
            finally:
                done.set()
        total = 1 + sum(writer.result() for writer in writers)
        until(lambda: all(c.mget(JOBS) == [str(total)] * len(JOBS) for c in clients))
        assert clients[2].lrange("job:large", 0, -1) == [str(n) for n in range(50000)]
        assert clients[3].dbsize() == len(JOBS) + 1


def test_a_rename_across_groups_waits_for_the_new_rule():
    with voting(2, 1, "--groups", "2", rule=LOCKS, groups="ab") as (cluster, clients):
        old, new = key_in(1, 2, "job:"), key_in(0, 2, "job:")
        retried(clients[0].set, old, "anna")
        ask_for(clients[1:], "lock: job:")
        forwarded = clients[0].info("groups")["groups_commands_forwarded"]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            renamed = pool.submit(clients[0].rename, old, new)
            until(lambda: renamed.done() or clients[0].info("groups")["groups_commands_forwarded"] > forwarded + 4)
            assert not renamed.done()
            decide(clients, "lock: job:", 1)
            assert renamed.result()
        assert clients[1].mget(old, new) == [None, "anna"]


def test_the_first_voter_takes_the_keys_of_all_groups():
    with grouped("ab", "--appendonly", "yes", "--voters", "1") as (cluster, clients):
        clients[0].mset(dict.fromkeys(JOBS, 1))
        for i in 1, 0:
            cluster.nodes[i].stop()
            cluster.start(i, "--decided-keys", "job:", "--voter", "no" if i else "yes")
        assert retried(client(cluster, 1).mget, JOBS) == ["1"] * len(JOBS)


def test_a_change_waits_for_a_member_with_unsent_writes():
    with voting(2, 1, "--appendonly", "yes", rule=LOCKS) as (cluster, clients):
        clients[0].set("job:old", 1)
        until(lambda: clients[1].exists("job:old"))
        cluster.nodes[0].kill()
        clients[1].pipeline().delete("job:old").set("job:new", 1).execute()
        cluster.nodes[1].kill()
        cluster.start(0, "--decided-keys", "lock: job:")
        until(lambda: "send ANNEAL FORGET" in cluster.nodes[0].output())
        assert status(clients[0])["decided_rule"] == "waiting" and clients[0].set("lock:a", 1)
        with pytest.raises(redis.ResponseError, match="TRYAGAIN"):
            clients[0].get("job:old")
        cluster.start(1)
        assert retried(clients[0].mget, "job:old", "job:new") == [None, "1"]


@pytest.mark.parametrize("remembers_members", ["yes", "no"])
def test_a_change_waits_for_the_only_member_with_keys(remembers_members):
    with Cluster(2, *LOCKS, *PATIENT, own={0: [*ONE_VOTER, "--appendonly", remembers_members], 1: ["--appendonly", "yes"]}) as cluster:
        voter, other = clients = [client(cluster, i) for i in range(2)]
        settled(clients, 1)
        assert retried(voter.set, "lock:a", 1)
        obstacle = f"{node_of(other)} is unreachable" if remembers_members == "yes" else "no address of join has answered"
        cluster.nodes[0].kill()
        other.set("job:a", 1)
        cluster.nodes[1].kill()
        cluster.start(0, "--decided-keys", "lock: job:")
        until(lambda: obstacle in cluster.nodes[0].output())
        cluster.start(1)
        assert retried(voter.get, "job:a") == "1"


def test_a_full_group_leaves_the_keys_at_the_voters():
    with voting(2, 1, "--groups", "2", rule=["--decided-keys", "job:"], groups="ab") as (cluster, clients):
        jobs = dict.fromkeys(JOBS, "v" * 100_000)
        retried(clients[0].mset, jobs)
        clients[1].config_set("maxmemory", "1mb", "maxmemory-policy", "noeviction")
        ask_for(clients, "lock:")
        until(lambda: "has no room" in cluster.nodes[0].output())
        assert retried(clients[1].mget, JOBS) == list(jobs.values())
        assert retried(clients[1].delete, *JOBS[1:]) == len(JOBS) - 1
        clients[1].config_set("maxmemory", 0)
        decide(clients, "lock:", 0)
        assert clients[1].keys() == JOBS[:1]


@pytest.mark.parametrize("durability", [["--appendonly", "no"], ["--appendonly", "yes"]])
def test_a_crash_after_a_change_neither_loses_nor_revives_keys(durability):
    with voting(2, 1, "--groups", "2", *durability, rule=LOCKS, groups="ab") as (cluster, clients):
        retried(clients[0].mset, dict.fromkeys(JOBS, "old"))
        assert all(c.save() for c in clients)
        decide(clients, "lock: job:", len(JOBS))
        clients[0].pipeline().delete(*JOBS[30:]).mset(dict.fromkeys(JOBS[:30], "new")).execute()
        decide(clients, "lock:", 0)
        for node in cluster.nodes:
            node.kill()
        for i in 0, 1:
            cluster.start(i)
        settled(clients, 1)
        serve(clients, ["a", "b"])
        assert clients[1].mget(JOBS) == ["new"] * 30 + [None] * 30


def test_the_next_leader_repeats_an_interrupted_change():
    with voting(3, 3, "--appendonly", "yes", rule=LOCKS) as (cluster, clients):
        clients[0].sadd("job:large", *range(300_000))
        assert clients[0].wait(2, 0) == 2
        leader = leader_of(clients)
        ask_for(clients, "lock: job:")
        until(lambda: status(clients[leader])["decided_rule"] != "waiting")
        cluster.nodes[leader].kill()
        cluster.start(leader, *PATIENT, "--decided-keys", "lock: job:")
        assert retried(clients[leader - 1].scard, "job:large") == 300_000


def test_blocked_clients_and_revocations_follow_their_keys():
    with voting(2, 1, "--groups", "2", rule=LOCKS, groups="ab") as (cluster, clients), concurrent.futures.ThreadPoolExecutor() as pool:
        c, queue = clients[1], key_in(1, 2, "job:")
        retried(c.execute_command, "REVOKE", "job:session", "EX", 900)
        c.set("job:kept", 1)
        worker = pool.submit(retried, c.blpop, queue, 60)
        until(lambda: c.info()["blocked_clients"])
        decide(clients, "lock: job:", 1)
        assert c.rpush(queue, "a") and worker.result() == (queue, "a")
        assert not c.set("job:session", 1)
        worker = pool.submit(retried, c.blpop, queue, 60)
        until(lambda: c.info()["blocked_clients"])
        decide(clients, "lock:", 0)
        assert c.rpush(queue, "b") and worker.result() == (queue, "b")
        assert c.execute_command("UNREVOKE", "job:*") == 1 and c.set("job:session", 2)
        decide(clients, "lock: job:", 2)
        assert c.get("job:session") == "2"


@pytest.mark.parametrize("clients_count, in_transaction", [(1, False), (1, True), (4, False)])
def test_a_new_rule_stops_no_script_halfway(clients_count, in_transaction):
    script = "for i = 1, 30000 do redis.call('incr', KEYS[1]) end"
    with voting(1, 1, "--threads", "4", "--busy-reply-threshold", "60000", rule=LOCKS) as (cluster, clients):
        def run():
            pipeline = clients[0].pipeline(in_transaction)
            for _ in range(1 + in_transaction):
                pipeline.eval(script, 1, "job:a")
            return len(pipeline.execute())

        with repeating(*[lambda: retried(run)] * clients_count) as runs:
            decide(clients, "lock: job:", 1)
        assert int(clients[0].get("job:a")) == 30000 * sum(runs)


def test_a_new_rule_stops_no_copy_across_groups_halfway():
    with voting(2, 1, "--groups", "2", rule=LOCKS, groups="ab") as (cluster, clients):
        c, source, target = clients[0], key_in(0, 2, "job:"), key_in(1, 2, "job:")
        retried(c.rpush, source, *["v" * 1000] * 8000)

        def copy():
            try:
                c.copy(source, target, replace=True)
            except redis.ResponseError as error:
                assert "TRYAGAIN" in str(error) and retried(c.llen, target) == 8000

        def served():
            return clients[1].info("groups")["groups_commands_served"]

        with repeating(copy):
            before = served()
            until(lambda: served() > before + 1)  # the next copy has begun to write
            decide(clients, "lock: job:", 2)


def test_a_flush_covers_keys_that_move_between_its_parts():
    with voting(2, 1, "--groups", "2", rule=LOCKS, groups="ab") as (cluster, clients), concurrent.futures.ThreadPoolExecutor() as pool:
        retried(clients[0].mset, dict.fromkeys(JOBS, 1))
        clients[0].set("lock:a", 1)
        clients[1].client_pause(60000, all=False)
        flush = pool.submit(clients[0].flushall)
        until(lambda: not clients[0].exists("lock:a"))
        decide(clients, "lock: job:", len(JOBS))
        clients[1].client_unpause()
        assert flush.result() and clients[0].keys() == []


def test_a_large_leader_takes_no_more_keys_than_the_other_voters_can_hold():
    with voting(4, 3, "--groups", "2", rule=LOCKS, groups="aaab") as (cluster, clients):
        leader, tag = leader_of(clients), key_in(1, 2)
        jobs = [f"{job}{{{tag}}}" for job in JOBS]
        for i in {0, 1, 2} - {leader}:
            clients[i].config_set("maxmemory", "3mb")
        retried(clients[3].mset, dict.fromkeys(jobs, "v" * 100_000))
        ask_for(clients[:3], "lock: job:")
        until(lambda: any("more than the voters have free" in node.output() for node in cluster.nodes))
        assert clients[3].set("lock:a", 1) and clients[3].delete(*jobs[1:]) == len(jobs) - 1
        decide(clients, "lock: job:", 2)


def test_a_full_group_that_evicts_takes_large_keys_back():
    with voting(2, 1, "--groups", "2", rule=["--decided-keys", "job:"], groups="ab") as (cluster, clients):
        jobs = [f"{job}{{{key_in(1, 2)}}}" for job in JOBS[:12]]
        for job in jobs:
            retried(clients[0].rpush, job, *["v" * 1000] * 1500)
        clients[1].config_set("maxmemory", "4mb", "maxmemory-policy", "allkeys-random")
        decide(clients, "lock:", 0)
        assert {clients[1].llen(job) for job in jobs} == {0, 1500}


def test_long_strings_and_streams_reach_the_next_leader_and_come_back():
    with voting(3, 3, rule=LOCKS) as (cluster, clients):
        leader = leader_of(clients)
        c, text = clients[leader - 1], "".join(map(str, range(1_000_000)))
        c.set("job:text", text, ex=9000)
        c.eval("for i = 1, 3000 do redis.call('xadd', KEYS[1], i, 'field', i) end", 1, "job:stream")
        c.xgroup_create("job:stream", "workers", 0)
        c.xreadgroup("workers", "first", {"job:stream": ">"}, 2000)

        def check(read):
            until(lambda: c.get("job:text") == text)
            assert c.ttl("job:text") > 0 and c.xlen("job:stream") == 3000 and c.xpending("job:stream", "workers")["pending"] == read
            assert c.xreadgroup("workers", "second", {"job:stream": ">"}, 1)[0][1][0][0] == f"{read + 1}-0"

        decide(clients, "lock: job:", 2)
        cluster.nodes[leader].stop()
        cluster.start(leader, "--decided-keys", "lock: job:")
        check(2000)
        decide(clients, "lock:", 0)
        check(2001)


def test_a_node_that_restarts_with_old_options_remembers_the_rule():
    with voting(2, 1, rule=LOCKS) as (cluster, clients):
        clients[0].set("job:a", "first")
        decide(clients, "lock: job:", 1)
        for node in cluster.nodes:
            node.kill()
        cluster.start(1, "--decided-timeout-ms", "1000")
        with pytest.raises(redis.ResponseError, match="TRYAGAIN"):
            clients[1].set("job:a", "second", nx=True)
        assert clients[1].set("page", 1)
        cluster.start(0, "--decided-keys", "lock: job:")  # it stores no members, so it must meet the other node before a change
        settled(clients, 1)
        decide(clients, "lock:", 0)
        assert retried(clients[1].get, "job:a") == "first"
