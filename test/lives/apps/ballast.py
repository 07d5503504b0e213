"""Ballast keeps the cache full: counters and pages that are written in bulk, in several databases, and never read.

Each has a new name. Counters come more slowly beside SSDs, groups or larger nodes, where each costs more CPU time.
In front of a large node they expire, since a small node needs room for the names of all keys, or else deletes the oldest ones."""
import collections
import re

from apps.application import Application
from history import FOR_EVER

DATABASES = (0, 1, 5)
LOAD_EVERY_S, MEASURE_EVERY_S = 0.1, 0.5
COUNTER_BYTES, PAGE_BYTES = 70, 4000  # about
BEYOND_LIFE_S, COUNTER_S, PAGE_S = 3600, 10, 60
FULL, LEAST, MOST = 0.9, 0.5, 1.25  # of maxmemory
REFILL_S = 4  # ballast fills half of a small node in this time
MOST_WHILE_BEHIND = 2  # deleted counters take memory until peers have confirmed that
LASTING = 20  # measurements in a row

# A node that was declared gone resyncs, and must then have what its peers have. `starts_over` is how often it has done so.
# `spilled` values are still in the cache, and stay on the SSD when expiry frees memory.
Memory = collections.namedtuple('Memory', 'used starts_over spilled', defaults=[0])


def memory(info):
    said = dict(re.findall(r'^(used_memory|gossip_resets|ssd_live_bytes):(\d+)', info, re.M))
    return Memory(int(said['used_memory']), int(said['gossip_resets']), int(said.get('ssd_live_bytes', 0)))


def judge_growth(history, shares, verdict):
    """`shares` has (measurement, used_memory / maxmemory). The bound of the process has 32 MB to spare, which would hide a leak here."""
    in_a_row = 0
    for op, share in shares:
        most = MOST_WHILE_BEHIND if history.limits.is_disturbed(op) else MOST
        in_a_row = (in_a_row + 1) * (share > most)
        verdict.check('a node keeps its limit', in_a_row < LASTING, 'limit exceeded', op, f'is {share:.2f} times maxmemory')


def least_bytes(history, op, limit):
    """An edition and its draft push other keys out, and leave their room when they expire."""
    return LEAST * limit - history.edition_bytes(op.sent - 2 * REFILL_S, op.done)


def lacks_articles(history, op, limit):
    """Articles have displaced the other keys, and their values do not get through the link."""
    return history.article_bytes(op.sent - REFILL_S, op.done) >= limit and history.allows('cache-empty-under-overload')


class Ballast(Application):
    prefix = 'ballast'
    promises = ('a full node stays full',)

    def begin(self):
        self.page, self.has_many_counters = self.rng.randbytes(PAGE_BYTES), self.plan.has_many_counters
        self.agenda.every(LOAD_EVERY_S, self.load)
        self.agenda.on_each_node(MEASURE_EVERY_S, self.measure)

    def load(self, client, n):
        counters, pages = (300, 4) if self.has_many_counters else (10, 10)
        turn, db = divmod(n, len(DATABASES))
        splits = self.plan.splits_transactions and not self.plan.has_groups_at_level_2
        name = f'ballast:{{{turn}}}' if self.plan.has_groups and not splits else f'ballast:{turn}'
        has_large = not all(self.plan.limits)
        counter_s, page_s = (COUNTER_S, PAGE_S) if has_large else (BEYOND_LIFE_S, BEYOND_LIFE_S)
        all_expire = has_large or self.plan.is_volatile
        expiry = ['EX', page_s] * (turn % 2 or all_expire)
        commands = [['INCR', f'{name}:counter:{i}'] for i in range(counters)]
        commands += [['EXPIRE', key, counter_s] for _, key in commands] * all_expire
        commands += [['SET', f'{name}:page:{i}', self.page, *expiry] for i in range(pages)]
        client.ask('load', 'ballast:load', commands, lambda *_: 'OK', counters * COUNTER_BYTES + pages * PAGE_BYTES, db=DATABASES[db])

    def measure(self, client):
        if self.plan.limits[client.node.i]:
            client.ask('measure', f'ballast:memory:{client.start}', [['INFO']], memory)

    def read(self, client, key):
        return None

    @staticmethod
    def judge(history, ops, verdict):
        measures = [op for op in ops if op.kind == 'measure' and op.answered]
        if not measures:
            return
        limits = history.limits
        limit = level = limits.maxmemory[measures[0].start.node]
        promised = [op for op in measures if op.sent >= history.newest_since or not history.allows('features-after-upgrade')]
        judge_growth(history, [(op, op.reply.used / limit) for op in promised], verdict)
        full_from = FOR_EVER
        for before, op in zip(measures[:1] + measures, measures):
            if history.is_moving(before.sent - REFILL_S, op.done):  # its group may have given all keys away
                full_from = FOR_EVER
                continue
            if op.reply.starts_over != before.reply.starts_over and full_from < FOR_EVER:
                full_from, level = history.synced_after(op.done), min(limits.maxmemory[name] for name in limits.small)
            if op.sent >= full_from:
                is_full = op.reply.used + op.reply.spilled >= least_bytes(history, op, level) or lacks_articles(history, op, limit)
                verdict.check('a full node stays full', is_full, 'cache wiped', op, 'of', limit)
            elif op.reply.used >= FULL * limit and full_from == FOR_EVER:
                full_from, level = op.done, limit
