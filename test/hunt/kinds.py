"""The kinds of tests that a hunt runs. Each is an endless series of short trials."""
import collections
import itertools
import os
import random
import sys

BUILD, SAN = os.environ.get("BUILD", "build"), os.environ.get("SAN", "")
PYTHON = f"{sys.executable} -B"
IN_BUILD = f"BUILD={BUILD} SAN={SAN} " * (BUILD != "build")
SERVER, SIM_CACHE_KEYS = f"{BUILD}/anneal-server", f"{BUILD}/test/unit/sim_cache_keys"
LAST_RELEASE = "build/releases/b61b7eda/anneal-server"
SEEDS_AT_ONCE, STRESS_S, FUZZ_S = 20, 20, 10
DIFFERENTIALS = {"": 50000, "_evicted": 4000, "_ssd": 4000, "_decided": 20000, "_groups": 20000, "_leaf": 20000, "_users": 500}
SHORT_SESSIONS = "--systems anneal --seconds 6 --sessions 6000 --may-skip"
SESSION_LIBRARIES = "django,php,aspnet", "laravel,spring,oauth2_proxy", "php_locks,rack,spring_indexed", "better_auth"
SHORT_CACHES = "--systems anneal --seconds 8 --may-skip"
CACHE_LIBRARIES = "wordpress,rails,next", "mediawiki,symfony,django", "laravel,cacheops,keyv"
SHORT_ORDERED = "--systems anneal --seconds 6 --may-skip"
ORDERED_APPLICATIONS = ("bullmq,redlock,gcra,limits_fixed", "sidekiq,php,symfony_window,flexible,laravel_throttle",
                        "celery,socket_io,symfony_bucket,express,limits_moving")
ORDERED_PHASES = "calm,restart", "kill,calm", "partition,calm", "partition,kill"

# runs: how many seeds the command tries.
Trial = collections.namedtuple("Trial", "command runs", defaults=(1,))
# share: of the time. targets: for make. is_cpu_bound: it yields the CPU to real nodes. has_tally: its judges count their excuses.
Kind = collections.namedtuple("Kind", "name share targets trials is_cpu_bound has_tally", defaults=(False, False))


def new_seeds():
    while True:
        yield random.randrange(1_000_000, 1 << 32)


def in_turn(choices):
    """In a new order for each hunt, so that short hunts reach all of them over time."""
    return itertools.cycle(random.sample(list(choices), len(choices)))


def all_kinds(fuzzers):
    sim = (Trial(f"{BUILD}/anneal-sim --seed {seed} --seeds {SEEDS_AT_ONCE} --ops 1000 --tally", SEEDS_AT_ONCE) for seed in new_seeds())
    fills = (Trial(f"FIRST={seed} SEEDS={SEEDS_AT_ONCE} CASES='no_fill*' {SIM_CACHE_KEYS}", SEEDS_AT_ONCE) for seed in new_seeds())
    lives = (Trial(f"{IN_BUILD}{PYTHON} test/lives/run.py --first {seed} --jobs 1 --tally") for seed in new_seeds())
    stress = (Trial(f"{IN_BUILD}{PYTHON} test/stress/run.py --seed {seed} --seconds {STRESS_S} --tally{more}")
              for seed, more in zip(new_seeds(), in_turn(["", "", " --regions 3 --clients 9"])))
    fuzz = (Trial(f"sh test/fuzz/run.sh build/fuzz {FUZZ_S} {target}") for target in in_turn(fuzzers))
    differential = (Trial(f"{IN_BUILD}PYTHONHASHSEED=0 {PYTHON} test/integration/differential{name}.py {DIFFERENTIALS[name]} {seed}")
                    for seed, name in zip(new_seeds(), in_turn(DIFFERENTIALS)))
    races = itertools.repeat(Trial(f"{IN_BUILD}{PYTHON} -m pytest -q -p no:cacheprovider -m hunt test/integration"))
    sessions = (Trial(f"{IN_BUILD}{PYTHON} test/bench/session_store.py {SHORT_SESSIONS} --libraries {libraries} --seed {seed}")
                for seed, libraries in zip(new_seeds(), in_turn(SESSION_LIBRARIES)))
    caches = (Trial(f"{IN_BUILD}{PYTHON} test/bench/cache_store.py {SHORT_CACHES} --libraries {libraries} --seed {seed}")
              for seed, libraries in zip(new_seeds(), in_turn(CACHE_LIBRARIES)))
    ordered = (Trial(f"{IN_BUILD}{PYTHON} test/bench/ordered.py {SHORT_ORDERED} --applications {names} --only {phases} --seed {seed}")
               for seed, (names, phases) in zip(new_seeds(), in_turn(list(itertools.product(ORDERED_APPLICATIONS, ORDERED_PHASES)))))
    return [
        Kind("sim", 24, [f"{BUILD}/anneal-sim"], sim, is_cpu_bound=True, has_tally=True),
        Kind("lives", 30, [SERVER, LAST_RELEASE], lives, has_tally=True),
        Kind("stress", 8, [SERVER], stress, has_tally=True),
        Kind("fuzz", 16, ["fuzz-deps", "fuzz-build"], fuzz, is_cpu_bound=True),
        Kind("differential", 4, [SERVER], differential),
        Kind("races", 2, ["all"], races),
        Kind("sessions", 6, [SERVER, "session-deps"], sessions),
        Kind("caches", 4, [SERVER, "cache-deps"], caches),
        Kind("ordered", 4, [SERVER, "application-deps"], ordered),
        Kind("fills", 2, [SIM_CACHE_KEYS], fills, is_cpu_bound=True),
    ]
