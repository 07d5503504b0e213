"""Three regions with a node each, or one Redis, and three callers of each limiter."""
import concurrent.futures
import contextlib
import os
import select
import subprocess
import time

import far
from nodes import until

REGIONS, MBIT = "abc", 200


def at_once(function, items):
    with concurrent.futures.ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(function, items))


class Failed(Exception):
    """A call got an error or no answer. It may have been counted."""


class Caller:
    """A process of an application. It reads a key, a limit and a window in seconds, and answers yes or no."""

    def __init__(self, store, machine, limiter, log=None):
        self.name, self.times_s = limiter.name, []
        with store.network.inside(machine):
            self.process = subprocess.Popen(limiter.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True,
                                            env={**os.environ, "PORT": str(store.network.port)})
        store.callback(self.close)

    def close(self):
        with contextlib.suppress(BrokenPipeError), self.process:
            self.process.kill()

    def call(self, key, limit, window_s, patience_s=6 * far.PATIENCE_S):
        began = time.monotonic()
        print(f"{self.name}_{key}", limit, window_s, file=self.process.stdin, flush=True)
        if not select.select([self.process.stdout], [], [], patience_s)[0]:
            raise Failed(f"{self.name} does not answer")
        answer = self.process.stdout.readline().strip()
        if answer not in ("yes", "no"):
            raise Failed(f"{self.name} has failed: {answer}")
        self.times_s.append(time.monotonic() - began)
        return answer == "yes"


class Store(far.Regions):
    def start_callers(self, limiters, machines):
        self.callers = {limiter.name: [Caller(self, i, limiter) for i in machines] for limiter in limiters}

    def each(self, function, part=slice(None)):
        """Gives the function each limiter's three callers. Returns its results by the limiter's name."""
        names = list(self.callers)[part]
        return dict(zip(names, at_once(lambda name: function(self.callers[name]), names)))

    @contextlib.contextmanager
    def concurrently(self):
        """No node sees the writes of another one in this block, however slow the machine is. Afterwards all nodes have all writes."""
        def catch_up(client):
            for token in tokens:
                until(far.PATIENCE_S, lambda: client.ask("ANNEAL", "AWAIT", token, 1000) == 1, lambda: "a node does not catch up")

        for client in self.clients.values():
            client.ask_all([["DEBUG", "GOSSIP", "PAUSE"]])
        yield
        tokens = [client.ask_all([["DEBUG", "GOSSIP", "RESUME"], ["ANNEAL", "TOKEN"]])[1] for client in self.clients.values()]
        at_once(catch_up, self.clients.values())


@contextlib.contextmanager
def anneal(limiters, *options):
    with Store(REGIONS, MBIT) as store:
        for i in range(len(REGIONS)):
            store.start(i, "--enable-debug-command", "yes", *options)
        store.meet()
        store.start_callers(limiters, store.clients)
        yield store


@contextlib.contextmanager
def redis(limiters):
    """All callers are on its machine. From afar they could not keep the pace of anneal's callers."""
    with Store(REGIONS[0], MBIT) as store:
        store.start_redis(0)
        store.start_callers(limiters, [0] * len(REGIONS))
        yield store
