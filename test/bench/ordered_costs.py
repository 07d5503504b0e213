"""Times of ordered commands on an idle store, and instructions on a lone node."""
import contextlib
import os
import pathlib
import statistics
import subprocess
import sys
import time

from ordered_stores import PHP, REGIONS, servers
from sessions.websites import Browser

FAR_SAMPLES, NEAR_SAMPLES, NEAR_S_MAX, PAGES = 11, 500, 3, 15
RELEASE = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end"
COUNT = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 60) end return n"
LOADS = 'GET', 'SET', 'INCR', 'GET-MEMBER', 'SET-MEMBER', 'LOCK', 'LPUSH', 'SCRIPT'  # of instructions.py
FAR = 'a new lock', 'a limit that two regions use', 'a lock that only a third region has used'
NEAR = 'a plain SET', 'SET NX, in plain SETs', 'its release, in plain SETs', 'a limit, in plain SETs'
ROWS = [*(f'far home: {name}' for name in FAR), 'a page of PHP with locks, in one far region',
        *(f'own region, {node} node: {name}' for node in ('quicker', 'slower') for name in NEAR)]


def lock(key):
    return ['SET', key, 'holder', 'NX', 'EX', 60]


def ms_of(function, *args):
    began = time.perf_counter()
    function(*args)
    return 1000 * (time.perf_counter() - began)


def medians(rounds):
    return [statistics.median(column) for column in zip(*rounds)]


def far_commands(store, region, other):
    """Neither region has the sequencer. A key that only `other` has used may be delegated to it, and must then be recalled."""
    def one_round(n):
        there.ask_all([['EVAL', COUNT, 1, 'shared']])
        there.ask_all([lock(f'theirs:{n}')])
        return [ms_of(here.ask_all, [words]) for words in (lock(f'new:{n}'), ['EVAL', COUNT, 1, 'shared'], lock(f'theirs:{n}'))]

    with contextlib.closing(store.connect(store.web[region])) as here, contextlib.closing(store.connect(store.web[other])) as there:
        return medians(map(one_round, range(FAR_SAMPLES)))


def near_commands(store, i):
    """On the node's loopback. Only one node of a region is its delegate, and the other one forwards to that."""
    key, rounds, ends = f'own:{i}', [], time.monotonic() + NEAR_S_MAX
    commands = ['SET', key, 'value'], lock(key + ':lock'), ['EVAL', RELEASE, 1, key + ':lock', 'holder'], ['EVAL', COUNT, 1, key + ':limit']
    while len(rounds) < 2 or len(rounds) < NEAR_SAMPLES and time.monotonic() < ends:
        rounds.append([ms_of(store.clients[i].ask_all, [words]) for words in commands])
    plain, *ordered = medians(rounds[1:])
    return [plain, *(each / plain for each in ordered)]


def times(store):
    """The values of ROWS. One Redis has none for the own region."""
    home = store.regions[store.sequencer()]
    other, region = [region for region in REGIONS if region != home]
    yield from far_commands(store, region, other)
    browser = Browser(store, PHP)
    yield statistics.median(ms_of(browser.get, region, '/cart?ms=0') for _ in range(PAGES))
    for figures in sorted((near_commands(store, i) for i in store.nodes if store.regions[i] == region), key=sum):
        yield from figures


def instructions(earlier):
    """For each load, the count of the server under test and that of an earlier build."""
    def counts(binary):
        said = subprocess.check_output([sys.executable, '-B', pathlib.Path(__file__).with_name('instructions.py'), binary], text=True,
                                       env={**os.environ, 'ONLY': ','.join(LOADS)})
        return map(int, said.split()[-2 * len(LOADS) + 1::2])

    return zip(LOADS, counts(servers.SERVER), counts(earlier), strict=True)
