"""Checks the manual's claims by counting calls in a window that does not end. Also measures its figures, which are
printed and not judged."""
import collections
import random
import statistics
import time

from . import stores
from .libraries import LIMITERS
from .stores import REGIONS, at_once, far, until

LIMIT, ENDLESS_S = 12, 10 ** 8
ROUNDS = LIMIT + 2
LOADS = (100, 10), (10, 1)  # a limit, and its window in seconds
LOAD_S, CALLS_PER_S = 18, 20
BATCHES = 4  # all limiters at once would use up two cores, and slow callers race more


def admitted(callers, key):
    """The callers take turns."""
    return sum(caller.call(key, LIMIT, ENDLESS_S) for caller in callers)


def expect(what, found, is_right):
    wrong = {limiter.name: found[limiter.name] for limiter in LIMITERS if not is_right(limiter, found[limiter.name])}
    assert not wrong, f"{what}, with a limit of {LIMIT}: {wrong}"


def check_concurrent_calls(store):
    """A limiter that holds may lose two counts in the round that creates its key. It then admits one more round."""
    counts = collections.Counter()
    for _ in range(ROUNDS):
        with store.concurrently():
            counts.update(store.each(lambda callers: admitted(callers, "rounds")))
    expect("concurrent calls", counts,
           lambda limiter, n: LIMIT <= n <= LIMIT + len(REGIONS) if limiter.holds else n == LIMIT * len(REGIONS))


def check_partition(store):
    with store.concurrently():
        expect("in a partition", store.each(lambda callers: admitted(callers * ROUNDS, "cut")), lambda _, n: n == LIMIT * len(REGIONS))
    with store.concurrently():
        expect("after a partition", store.each(lambda callers: admitted(callers, "cut")), lambda _, n: n == 0)


def check_exact(store, what, is_exact, is_exact_in_turns):
    """Describes each limiter: the calls admitted at once, and the median time of a call in the quickest and the slowest region."""
    def call_alone(callers):
        count = admitted(callers * (LIMIT // len(REGIONS) + 1), "turns")
        medians = sorted(1000 * statistics.median(caller.times_s) for caller in callers)
        times[callers[0].name] = f"{medians[0]:.0f} to {medians[-1]:.0f} ms"
        return count

    times = {}
    expect(what + ", in turns", store.each(call_alone), lambda limiter, n: n == LIMIT if is_exact_in_turns(limiter) else n >= LIMIT)
    counts = store.each(lambda callers: sum(at_once(lambda caller: admitted([caller] * (LIMIT // 2), "at_once"), callers)))
    expect(what + ", at once", counts, lambda limiter, n: n == LIMIT if is_exact(limiter) else n >= LIMIT)
    return {name: f"{what}: {counts[name]} of {LIMIT}, {times[name]}" for name in times}


def check_decided(store):
    until(far.PATIENCE_S, lambda: all(c.info("decided")["decided_available"] == "1" for c in store.clients.values()), lambda: "no leader")
    said = check_exact(store, "decided", lambda limiter: limiter.is_atomic, lambda _: True)
    merged = [key for key in store.clients[0].ask("KEYS", "*") if not key.startswith(tuple(limiter.prefix for limiter in LIMITERS))]
    assert not merged, f"no limiter has the prefix of {merged}"
    return said


def measure(cluster, redis, limit, window_s):
    """Both get the same calls at the same times. A caller that falls behind stops with the others."""
    def keep_calling(caller, region):
        rng, due, count = random.Random(region), began, 0
        while max(due := due + rng.expovariate(CALLS_PER_S), time.monotonic()) < began + LOAD_S:
            time.sleep(max(0, due - time.monotonic()))
            count += caller.call(f"load{limit}", limit, window_s)
        return count

    def load(callers):
        return sum(at_once(lambda i: keep_calling(callers[i], i), range(len(REGIONS))))

    for batch in range(BATCHES):
        began = time.monotonic()
        ours, theirs = at_once(lambda store: store.each(load, slice(batch, None, BATCHES)), [cluster, redis])
        for name in ours:
            yield name, f"{limit} in {window_s} s: {ours[name]}/{theirs[name]} = {ours[name] / max(1, theirs[name]):.2f}"


def run(limiters, on_redis):
    with stores.redis(limiters) as redis:
        expect("on Redis", redis.each(lambda callers: admitted(callers * ROUNDS, "turns")), lambda _, n: n == LIMIT)
        if on_redis:
            return "each admits its limit"
        with stores.anneal(limiters) as cluster:
            ordered = check_exact(cluster, "no option", *[lambda limiter: limiter.is_exact] * 2)
        prefixes = " ".join({limiter.prefix for limiter in limiters})
        with stores.anneal(limiters, "--local-keys", prefixes + " symfony_check_support_time") as cluster:  # a probe by its lock
            expect("through one node", cluster.each(lambda callers: admitted(callers[:1] * ROUNDS, "home")), lambda _, n: n == LIMIT)
            check_partition(cluster)
            check_concurrent_calls(cluster)
            cluster.meet()
            ratios = [dict(measure(cluster, redis, *load)) for load in LOADS]
    with stores.anneal(limiters, "--voter", "yes", "--decided-keys", prefixes) as cluster:
        decided = check_decided(cluster)
    lines = [f"  {name:17}{ordered[name]:38}{decided[name]:38}{''.join(f'{ratio[name]:31}' for ratio in ratios)}" for name in decided]
    return "\n".join(["each does what the manual says. Calls admitted at once and their time, then by local-keys/Redis:", *lines])
