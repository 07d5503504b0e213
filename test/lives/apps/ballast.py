"""Ballast keeps the cache full: counters and pages that are written in bulk, in several databases, and never read.

Nodes with equal limits get new counters without end. A small node in front of a larger one evicts no increments and keeps a ghost of each
key, so there the names repeat. They also do beside an object store, where each evicted counter takes memory while a member is away,
and with SSDs: five such nodes whose memory is all counters need more than two processors."""
import collections
import re

from apps.application import Application

DATABASES = (0, 1, 5)
LOAD_EVERY_S, MEASURE_EVERY_S = 0.1, 0.5
COUNTER_BYTES, PAGE_BYTES = 70, 4000  # about
COUNTER_NAMES, PAGE_NAMES = 500, 1000  # in each database, where they repeat
FULL, LEAST, MOST = 0.9, 0.5, 1.25  # of maxmemory
REFILL_S = 4  # ballast fills half of a small node in this time
MOST_FOR_A_MOMENT = 2  # deleted counters take memory until peers have confirmed that, and a busy machine delays them

# A node that was declared gone starts over, empty. `starts_over` is how often it has done so.
Memory = collections.namedtuple('Memory', 'used starts_over')


def memory(info):
    return Memory(*(int(re.search(rf'^{name}:(\d+)', info, re.M)[1]) for name in ('used_memory', 'gossip_resets')))


def excess_excuse(history, op, limit, was_over):
    if op.reply.used <= MOST * limit:
        return 'memory-slightly-over'
    if op.reply.used > MOST_FOR_A_MOMENT * limit:
        return None
    if not was_over:
        return 'memory-spike'
    return 'memory-over-after-partition' if history.limits.joins_sides(op, history.syncs) else None


def lacks_articles(history, op, limit):
    """Articles have displaced the other keys, and their values do not get through the link."""
    return history.article_bytes(op.sent - REFILL_S, op.done) >= limit and history.allows('cache-empty-under-overload')


class Ballast(Application):
    prefix = 'ballast'
    promises = ('a full node stays full',)

    def begin(self):
        self.page = self.rng.randbytes(PAGE_BYTES)
        self.agenda.every(LOAD_EVERY_S, self.load)
        self.agenda.on_each_node(MEASURE_EVERY_S, self.measure)

    def load(self, client, n):
        endless = self.plan.has_endless_ballast
        counters, pages = (300, 4) if endless else (20, 10)
        turn, db = divmod(n, len(DATABASES))

        def names(kind, count, repeat):
            return [f'ballast:{kind}:{i if endless else i % repeat}' for i in range(turn * count, (turn + 1) * count)]

        commands = [['INCR', name] for name in names('counter', counters, COUNTER_NAMES)]
        commands += [['SET', name, self.page] + ['EX', 3600] * (turn % 2) for name in names('page', pages, PAGE_NAMES)]
        client.ask('load', 'ballast:load', commands, lambda *_: 'OK', counters * COUNTER_BYTES + pages * PAGE_BYTES, db=DATABASES[db])

    def measure(self, client):
        if self.plan.limits[client.node.i]:
            client.ask('measure', f'ballast:memory:{client.start}', [['INFO']], memory)

    def read(self, client, key):
        return None

    @staticmethod
    def judge(history, ops, verdict):
        full_at_start, was_over = None, False
        for op in ops:
            if op.kind == 'measure' and op.answered:
                limit = history.limits.maxmemory[op.start.node]
                kept = op.reply.used <= limit or history.allows(excess_excuse(history, op, limit, was_over))
                verdict.check('a node keeps its limit', kept, 'limit exceeded', op, 'of', limit)
                was_over = op.reply.used > MOST * limit
                if full_at_start == op.reply.starts_over or (full_at_start is not None and not history.allows('cache-empty-after-resync')):
                    is_full = op.reply.used >= LEAST * limit or lacks_articles(history, op, limit)
                    verdict.check('a full node stays full', is_full, 'cache wiped', op, 'of', limit)
                if op.reply.used >= FULL * limit:
                    full_at_start = op.reply.starts_over
