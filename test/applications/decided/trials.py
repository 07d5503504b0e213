"""Trials of applications on decided keys. Each has three voters of its own, and the same program runs beside all of them.

A program gets its role as an argument, and its node in REDIS_URL and PORT. It appends lines with that port to the file `notes`.

    add     queues a job for each number that it reads, and tries again after an error
    work    does jobs, and notes their numbers
    hold    takes the lock again and again, and notes `in` and `out`
    knock   reads a user and a number, tries so often to log in, and prints how many tries were admitted"""
import collections
import contextlib
import functools
import os
import signal
import subprocess
import time

import redis
from servers import PATIENCE, until

HERE = os.path.dirname(os.path.abspath(__file__))
ENTRIES, USERS = 200, 100
KILLS_MAX = 3  # a slow machine may change the leader just before a kill


class Stage:
    """The processes of one trial. `cluster` is None with one redis-server, which is not killed."""

    def __init__(self, command, ports, cluster, database, directory, log):
        self.command, self.ports, self.cluster, self.database, self.directory, self.log = command, ports, cluster, database, directory, log
        self.processes = []
        open(os.path.join(directory, "notes"), "w").close()

    def start(self, role, i):
        port = self.ports[i]
        environment = {**os.environ, "PORT": str(port), "REDIS_URL": f"redis://127.0.0.1:{port}/{self.database}"}
        output = subprocess.PIPE if role == "knock" else self.log
        self.processes.append(subprocess.Popen([*self.command, role], stdin=subprocess.PIPE, stdout=output, stderr=self.log,
                                               cwd=self.directory, env=environment, text=True, bufsize=1, process_group=0))
        return self.processes[-1]

    def close(self):
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def notes(self):
        """Pairs of a text and the node beside which it was noted."""
        with open(os.path.join(self.directory, "notes")) as f:
            lines = [line.split() for line in f if line.endswith("\n")]
        return [(text, self.ports.index(int(port))) for text, port in lines]

    def leads(self, i):
        with redis.Redis(port=self.ports[i]) as node:
            return node.info("decided")["decided_role"] == "leader"

    def leader(self):
        found = []
        until(lambda: found.extend(filter(self.leads, range(3))) or found)
        return found[0]

    def kill(self, i, others_go_on):
        """Starts the node again when others_go_on() is true. Returns whether it was the leader."""
        has_led = self.leads(i)
        self.cluster.nodes[i].kill()
        until(others_go_on)
        self.cluster.start(i)
        return has_led


# ------------------------------------------------------------------- queues

def add(stage, numbers):
    """Job n goes through node n % 3."""
    adders = [stage.start("add", i) for i in range(3)]
    for i, adder in enumerate(adders):
        adder.stdin.writelines(f"{n}\n" for n in numbers if n % 3 == i)
        adder.stdin.close()
    return adders


def runs(stage):
    """For each job, the nodes beside which it has run."""
    nodes = collections.defaultdict(list)
    for number, i in stage.notes():
        nodes[int(number)].append(i)
    return nodes


def await_jobs(stage, adders, count):
    """Only a queue that stands still for long has lost a job: one that a killed node has taken comes back after a minute or so."""
    left, deadline = None, None
    while waiting := set(range(count)) - set(runs(stage)):
        if waiting != left:
            left, deadline = waiting, time.monotonic() + 50 * PATIENCE
        assert time.monotonic() < deadline, f"{len(left)} jobs are lost: {sorted(left)[:20]}"
        time.sleep(0.5)
    assert [adder.wait(60) for adder in adders] == [0] * 3


def queue_loses_leader(stage, workers, numbers, takes_back):
    """Returns the node that was killed, and whether it was the leader."""
    leader = stage.leader()
    if not takes_back:
        workers[leader].terminate()
        workers[leader].wait(60)
    adders = add(stage, numbers)
    until(lambda: len(stage.notes()) > numbers[len(numbers) // 4], 60)
    has_led = stage.kill(leader, lambda: any(stage.leads(i) for i in range(3) if i != leader))
    if not takes_back:
        workers[leader] = stage.start("work", leader)
    await_jobs(stage, adders, numbers.stop)
    return leader, has_led


def queue(stage, jobs, takes_back):
    """`takes_back`: the application finds jobs again that a worker has taken and never received. Others lose them with any broken
    connection, so their worker beside the leader is stopped before the kill."""
    workers = [stage.start("work", i) for i in range(3)]
    await_jobs(stage, add(stage, range(jobs)), jobs)
    shares = collections.Counter(i for _, i in stage.notes())
    assert len(shares) == len(set(stage.ports)), f"not all workers got jobs: {shares}"
    said, count, killed, has_led = f"{jobs:,} jobs, queued and done at all nodes, ran once each", jobs, {}, not stage.cluster
    while not has_led:
        assert count < jobs + KILLS_MAX * (jobs // 5), "the leader changes all the time"
        numbers = range(count, count := count + jobs // 5)
        node, has_led = queue_loses_leader(stage, workers, numbers, takes_back)
        killed.update(dict.fromkeys(numbers, node))
    await_jobs(stage, add(stage, range(count, count + 30)), count + 30)  # a second copy of a job would be in front of these
    again = {n: nodes for n, nodes in runs(stage).items() if len(nodes) > 1}
    wrong = {n: nodes for n, nodes in again.items() if killed.get(n) not in (n % 3, *nodes[:-1])}
    assert not wrong, f"{len(wrong)} jobs ran twice, and no connection of theirs broke: {list(wrong.items())[:20]}"
    after_kill = f"; of {len(killed):,} more, a kill of the leader lost none, and {len(again)} that went through it ran again"
    return said + after_kill * bool(killed)


# --------------------------------------------------------- locks and limits

def lock(stage):
    def await_entries(nodes):
        """Returns a test: each of these nodes' clients has had the lock again, and all together often."""
        before, ports = len(stage.notes()), {stage.ports[i] for i in nodes}
        return lambda: len(since := stage.notes()[before:]) > 2 * ENTRIES and {stage.ports[i] for _, i in since} >= ports

    for i in range(3):
        stage.start("hold", i)
    until(await_entries(range(3)))
    for _ in range(3 if stage.cluster else 0):
        leader = stage.leader()
        stage.kill(leader, await_entries({0, 1, 2} - {leader}))
        until(await_entries(range(3)))
    notes = stage.notes()
    for at, (entry, leaving) in enumerate(zip(notes[::2], notes[1::2])):
        assert (entry[0], leaving) == ("in", ("out", entry[1])), f"two holders: {notes[2 * at:2 * at + 4]}"
    said = f"clients of all nodes took a lock {len(notes) // 2:,} times, one at a time"
    return said + ", through three kills of the leader" * bool(stage.cluster)


def knock(forms, user, tries):
    for form in forms:
        form.stdin.write(f"user{user} {tries}\n")
    return [int(form.stdout.readline()) for form in forms]


def limit(stage, first_alone=False):
    """`first_alone`: one try comes before the others. Laravel resets its count if the first tries race, with any Redis."""
    forms = [stage.start("knock", i) for i in range(3)]
    for user in range(USERS):
        admitted = knock([forms[user % 3]] * first_alone, user, 1) + knock(forms, user, 5)
        assert sum(admitted) == 5, f"the nodes admitted {admitted} tries of user{user}"
    return f"of 15 tries at once on three nodes, a limit of 5 admitted 5, for each of {USERS} users"


# `database` is that of REDIS_URL. `option` is all that the nodes are told about the application.
Trial = collections.namedtuple("Trial", "program run option value database", defaults=[0])
TRIALS = {
    "decided_bullmq": Trial("bullmq.js", functools.partial(queue, jobs=10000, takes_back=True), "decided-keys", "bull:"),
    "decided_celery": Trial("celery_tasks.py", functools.partial(queue, jobs=10000, takes_back=False), "decided-databases", "2", 2),
    "decided_sidekiq": Trial("sidekiq_jobs.rb", functools.partial(queue, jobs=10000, takes_back=False), "decided-databases", "2", 2),
    "decided_rq": Trial("rq_jobs.py", functools.partial(queue, jobs=500, takes_back=False), "decided-keys", "rq:"),
    "decided_laravel_queue": Trial("laravel.php", functools.partial(queue, jobs=2000, takes_back=True), "decided-keys",
                                   "laravel_database_queues:"),
    "decided_laravel_lock": Trial("laravel.php", lock, "decided-databases", "2"),
    "decided_laravel_limit": Trial("laravel.php", functools.partial(limit, first_alone=True), "decided-databases", "2"),
    "decided_redis_py_lock": Trial("redis_py_lock.py", lock, "decided-keys", "lock:"),
    "decided_redlock": Trial("redlock.js", lock, "decided-keys", "locks:"),
    "decided_limiter": Trial("limiter.js", limit, "decided-keys", "rlflx:"),
}
