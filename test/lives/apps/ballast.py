"""Ballast keeps the cache full: counters and pages that are written in bulk, in several databases, and never used again.

Each has a new name. Counters come more slowly beside SSDs, groups or larger nodes, where each costs more CPU time.
In front of a large node they expire, since a small node needs room for the names of all keys, or else deletes the oldest ones.

Nodes of ordinary size get more pages, which compress well, so that they do not fill a link between regions."""
import collections
import re

from apps.application import Application
from history import FOR_EVER

DATABASES = (0, 1, 5)
LOAD_EVERY_S, MEASURE_EVERY_S = 0.1, 0.5
COUNTER_BYTES, PAGE_BYTES = 70, 4000  # about
BEYOND_LIFE_S, COUNTER_S, PAGE_S = 3600, 10, 60
FULL, LEAST, MOST = 0.9, 0.5, 1.25  # of maxmemory
REFILL_S = 4  # ballast fills half of a tiny node in this time
TURNOVER_S = 50  # and all of an ordinary one in this
FILLING_S = 10  # or in this, until it is full
COUNTERS_A_NODE = 30_000  # of those that outgrow an ordinary node. Long names cost less CPU time than more counters
TOUCHES = 4  # beside visitors, a page has had as many uses as a session at the end of its visit
MOST_WHILE_BEHIND = 2  # deleted counters take memory until peers have confirmed that
LASTING = 20  # measurements in a row

# A node that was declared gone resyncs, and must then have what its peers have. `starts_over` is how often it has done so.
# `spilled` values are still in the cache, and stay on the SSD when expiry frees memory.
Memory = collections.namedtuple('Memory', 'used starts_over spilled evicted', defaults=[0, 0])


def memory(info):
    said = dict(re.findall(r'^(used_memory|gossip_resets|ssd_live_bytes|evicted_keys):(\d+)', info, re.M))
    return Memory(int(said['used_memory']), int(said['gossip_resets']), int(said.get('ssd_live_bytes', 0)), int(said['evicted_keys']))


def judge_growth(history, shares, verdict):
    """`shares` has (measurement, used_memory / maxmemory). The bound of the process has 40 MB to spare, which would hide a leak here."""
    in_a_row = 0
    for op, share in shares:
        most = MOST_WHILE_BEHIND if history.limits.is_disturbed(op) else MOST
        in_a_row = (in_a_row + 1) * (share > most)
        is_kept = in_a_row < LASTING or history.is_below_least_maxmemory()
        verdict.check('a node keeps its limit', is_kept, 'limit exceeded', op, f'is {share:.2f} times maxmemory')


def least_bytes(history, op, limit):
    """An edition and its draft push other keys out, and leave their room when they expire."""
    return LEAST * limit - history.edition_bytes(op.sent - 2 * REFILL_S, op.done)


class Ballast(Application):
    prefix = 'ballast'

    @classmethod
    def promised(cls, limits):
        return ('a full node stays full', 'a full node makes room') * limits.is_ordinary

    def begin(self):
        plan, self.outgrows = self.plan, False
        self.page = self.rng.randbytes(PAGE_BYTES // 100) * 100 if plan.ordinary_bytes else self.rng.randbytes(PAGE_BYTES)
        room_bytes = max(plan.ordinary_bytes, *plan.limits) + plan.ssd_bytes * (any(plan.ssds) and not plan.ssds_have_room)
        self.unfilled_bytes = room_bytes * (len(set(plan.founders)) or 1) if plan.ordinary_bytes else 0
        self.schedule.every(LOAD_EVERY_S, self.load)
        self.schedule.on_each_node(MEASURE_EVERY_S, self.measure)

    @property
    def is_filling(self):
        return self.unfilled_bytes > 0

    def ordinary_pages(self, client):
        groups = len({node.group for node in client.node.cluster.nodes} - {None}) or 1
        return int(self.plan.ordinary_bytes * LOAD_EVERY_S / PAGE_BYTES / (FILLING_S if self.is_filling else TURNOVER_S / groups))

    def load(self, client, n):
        counters, pages = (300, 4) if self.outgrows or (self.plan.has_many_counters and not self.is_filling) else (10, 10)
        padding = '.' * (self.plan.ordinary_bytes // COUNTERS_A_NODE * self.outgrows)
        if self.plan.ordinary_bytes and not self.outgrows:
            pages = self.ordinary_pages(client)
        turn, db = divmod(n, len(DATABASES))
        splits = self.plan.splits_transactions and not self.plan.has_visitors
        name = f'ballast:{{{turn}}}' if self.plan.has_groups and not splits else f'ballast:{turn}'
        has_large = not all(self.plan.limits)
        page_s = 3 * TURNOVER_S if self.plan.ordinary_bytes else PAGE_S
        counter_s, page_s = (COUNTER_S, page_s) if has_large else (BEYOND_LIFE_S, BEYOND_LIFE_S)
        all_expire = has_large or self.plan.is_volatile
        expiry = ['EX', page_s] * (turn % 2 or all_expire)
        commands = [['INCR', f'{name}:counter:{i}{padding}'] for i in range(counters)]
        commands += [['EXPIRE', key, counter_s] for _, key in commands] * all_expire
        keys = [f'{name}:page:{i}' for i in range(pages)]
        commands += [['SET', key, self.page, *expiry] for key in keys] + [['TOUCH', *keys]] * (TOUCHES * self.plan.has_visitors)
        size = counters * (COUNTER_BYTES + len(padding)) + pages * PAGE_BYTES
        client.ask('load', 'ballast:load', commands, lambda *_: 'OK', size, COUNTER_S if self.outgrows else None, db=DATABASES[db])
        self.unfilled_bytes -= size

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
        judge_growth(history, [(op, op.reply.used / limit) for op in measures], verdict)
        verdict.tried['a full node makes room'] += sum(op.reply.evicted + op.reply.spilled > 0 for op in measures)
        full_from = FOR_EVER
        for before, op in zip(measures[:1] + measures, measures):
            since = before.sent - REFILL_S
            if history.is_moving(since, op.done) or history.has_many_counters(since, op.done):  # both free memory without eviction
                full_from = FOR_EVER
                continue
            if op.reply.starts_over != before.reply.starts_over and full_from < FOR_EVER:
                full_from, level = history.synced_after(op.done), min(limits.maxmemory[name] for name in limits.small)
            if op.sent >= full_from:
                is_full = op.reply.used + op.reply.spilled >= least_bytes(history, op, level) or history.is_below_least_maxmemory()
                verdict.check('a full node stays full', is_full, 'cache wiped', op, 'of', limit)
            elif op.reply.used >= FULL * limit and full_from == FOR_EVER:
                full_from, level = op.done, limit
