"""A job that moves between keys is in exactly one of them after a crash, as in Redis."""
import concurrent.futures
import contextlib
import os
import pathlib
import random
import re
import shutil
import threading

import pytest
from groups import grouped, key_in
from servers import Cluster, until
from test_durable import connect
from test_inspect import inspect

pytestmark = pytest.mark.long
JOBS = 16
SCRIPT = "return redis.call('RPUSH', KEYS[2], redis.call('LPOP', KEYS[1]))"
MOVES = [
    lambda job, old, new: [("RENAME", old, new)],
    lambda job, old, new: [("RPOPLPUSH", old, new)],
    lambda job, old, new: [("EVAL", SCRIPT, 2, old, new)],
    lambda job, old, new: [("MULTI",), ("DEL", old), ("RPUSH", new, f"job-{job}"), ("EXEC",)],
]


def keep_moving(client, job, steps, stop):
    client.response_callbacks.clear()  # they do not expect QUEUED
    pipe = client.pipeline(transaction=False)
    while not stop.is_set():
        for step in range(steps[job], steps[job] + 20):
            for command in MOVES[job % len(MOVES)](job, f"{job}:{step}", f"{job}:{step + 1}"):
                pipe.execute_command(*command)
        pipe.execute()
        steps[job] += 20


@contextlib.contextmanager
def moving_jobs(cluster):
    """Yields how often each job has moved. A checkpoint has all jobs before they move."""
    client, steps, stop = connect(cluster, 0), [0] * JOBS, threading.Event()
    for job in range(JOBS):
        client.rpush(f"{job}:0", f"job-{job}")
    client.save()
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        movers = [pool.submit(keep_moving, connect(cluster, 0), job, steps, stop) for job in range(JOBS)]
        try:
            yield steps
        finally:
            stop.set()
    for mover in movers:
        mover.result()


def jobs_in(folder):
    return sorted(map(int, re.findall(r"job-(\d+)", str(inspect(folder, "dump").stdout))))


def test_a_checkpoint_has_each_job_once():
    with Cluster(1, "--threads", "4", "--appendonly", "no") as cluster:
        with moving_jobs(cluster):
            for _ in range(15):
                connect(cluster, 0).save()
                assert jobs_in(cluster.nodes[0].dir) == list(range(JOBS))
        cluster.nodes[0].kill()
        cluster.start(0)
        assert connect(cluster, 0).dbsize() == JOBS


def test_a_log_has_each_job_once_wherever_a_crash_ends_it(tmp_path):
    with Cluster(1, "--threads", "4", "--appendonly", "yes", "--shards", "8") as cluster:
        with moving_jobs(cluster) as steps:
            until(lambda: sum(steps) > 10000, 120)
        cluster.nodes[0].kill()
        copy = shutil.copytree(cluster.nodes[0].dir, str(tmp_path / "copy"))
    log = max(pathlib.Path(copy).glob("anneal-log.*"))
    for size in sorted(random.Random(1).sample(range(log.stat().st_size), 40), reverse=True):
        os.truncate(log, size)
        assert jobs_in(copy) == list(range(JOBS)), size


def rank(client, key, players):
    client.zadd(key, {f"{key}:{i}": i for i in range(players)})


def crash_within(cluster, i, command):
    """Ends the node's write-ahead log in the middle of what the command has written."""
    log = max(pathlib.Path(cluster.nodes[i].dir).glob("anneal-log.*"))
    before = log.stat().st_size
    command()
    cluster.nodes[i].kill()
    os.truncate(log, (before + log.stat().st_size) // 2)


def test_a_large_rename_that_a_crash_interrupts_is_whole_after_the_restart():
    with Cluster(1, "--appendonly", "yes") as cluster:
        c = connect(cluster, 0)
        rank(c, "ranking", 5), rank(c, "next", 20000)
        crash_within(cluster, 0, lambda: c.rename("next", "ranking"))
        cluster.start(0)
        assert (connect(cluster, 0).zcard("ranking"), connect(cluster, 0).dbsize()) == (20000, 1)


def test_a_crash_in_a_large_copy_across_groups_leaves_the_old_target():
    with grouped("ab", "--appendonly", "yes") as (cluster, (c, _)):
        source, target = key_in(0, 2), key_in(1, 2)
        rank(c, target, 5), rank(c, source, 20000)
        crash_within(cluster, 1, lambda: c.copy(source, target, replace=True))
        assert f"{target}:4" in str(inspect(cluster.nodes[1].dir, "dump").stdout)
