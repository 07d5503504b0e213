"""Judges a life: each key by its application, then what holds for all requests and all nodes."""
import collections

import apps
from apps import articles
from apps.photos import PHOTO_BYTES
from history import ARTICLE_BYTES, FOR_EVER, Verdict
from limits import ORDINARY_BYTES
from shared import by

# What a node says in the end. `data_bytes` is how much used_memory_dataset and ssd_live_bytes have grown since the cluster was empty.
End = collections.namedtuple('End', 'name digest keys data_bytes rss_bytes evicted mismatches group expired_held', defaults=[None, 0])

KEY_BYTES = 1500  # for each key that was ever used: it may be there, or revoked, and tables do not shrink at once
SPARE_BYTES = 500_000
PROCESS_BYTES = 64 << 20  # a process without data, its buffers and its log of deltas
BOUND_TIMES, BOUND_BYTES = 1.25, 40 << 20  # of a process with maxmemory
APPLICATIONS = {app.prefix: app for app in apps.ALL}


def judge_key(history, key, ops, verdict):
    APPLICATIONS[key.split(':')[0]].judge_all(history, sorted(ops, key=lambda op: op.sent), verdict)
    return verdict


def is_due(history, op):
    """Whether a request has ended as promised. A connection ends with its process."""
    is_cut_short = op.done is None and op.start.ended is not None and op.start.ending <= op.broke
    if op.answered or is_cut_short or op.is_after_leave or history.lacked_upstream(op):
        return True
    return APPLICATIONS[op.key.split(':')[0]].may_fail(history, op)


def excuse_for(history, op):
    if op.refused and 'OOM' in op.reply and history.limits.is_tiny:
        return 'below-least-maxmemory'
    return APPLICATIONS[op.key.split(':')[0]].excuse_for(history, op)


def judge_requests(history):
    verdict = Verdict()
    for key, ops in by(lambda op: op.key, history.ops):
        judge_key(history, key, ops, verdict)
    for op in history.ops:  # the balancer sends nothing to a node that is loading, so LOADING is a fault too
        verdict.check('a request is taken', is_due(history, op) or history.allows(excuse_for(history, op)), 'request not taken', op)
    return verdict


def count_excuses(history):
    """How often judge_requests needs each excuse. This judges each key several times."""
    for key, ops in by(lambda op: op.key, history.ops):
        history.tally.count_needed(lambda: judge_key(history, key, ops, Verdict()).faults)
    for op in history.ops:
        if not is_due(history, op) and (excuse := excuse_for(history, op)):
            history.tally.count(excuse)
    return +history.tally.counts


def uploaded_bytes(history):
    return sum(op.value for op in history.ops if op.key.startswith('upload:') and op.kind == 'set' and op.answered)


def data_bytes_max(history):
    return SPARE_BYTES + KEY_BYTES * len({op.key for op in history.ops})


def photo_bytes(history):
    """Some photos are in memory and on the SSD, and the allocator rounds up."""
    return 2 * PHOTO_BYTES * len({op.key for op in history.ops if op.key.startswith('photo:')})


def held_bulk_bytes(history):
    """Articles replace each other, so a full link must not make a node keep more of them."""
    return history.bulk_bytes(-FOR_EVER, FOR_EVER) - max(0, history.article_bytes - articles.NAMES * ARTICLE_BYTES)


def untried(history, verdict):
    """The promises that a life has not put to the test. It shows nothing about them, so it must not pass."""
    limits = history.limits
    prefixes = {op.key.split(':')[0] for op in history.ops}
    later = apps.WITH_SSDS + apps.WITH_GROUPS + apps.WITH_SPLITS + (() if limits else apps.WITH_ROOMY_SSDS)
    begun = tuple(app for app in later if app.prefix in prefixes)
    working = apps.ALWAYS + apps.WITH_LIMITS * bool(limits) + begun + apps.WITH_VOTERS * bool(history.voters)
    working += apps.WITH_LRU * ('visitor' in prefixes) + apps.WITHOUT_UPGRADE * ('bucket' in prefixes)
    working += apps.WITH_LINKS * ('article' in prefixes) + apps.WITH_LEAVES * ('price' in prefixes)
    due = [promise for app in working for promise in app.promised(limits)]
    missing = [promise for promise in due if not verdict.tried[promise]]
    freed_bytes = uploaded_bytes(history) + photo_bytes(history) // 2 + sum(op.value for op in history.ops if op.kind == 'load')
    return missing + ['memory comes back'] * (freed_bytes < 2 * data_bytes_max(history))


def bound_of(maxmemory):
    return BOUND_TIMES * maxmemory + BOUND_BYTES


def judge_process(start, verdict, tally):
    """`peak` is the most resident memory that the process had, and its maxmemory. `refusals` are errors that PING got."""
    peak_bytes, maxmemory = getattr(start, 'peak', (0, 0))
    if maxmemory:
        bound = bound_of(maxmemory)
        is_excused = maxmemory < ORDINARY_BYTES and peak_bytes > bound
        tally.count('below-least-maxmemory', is_excused)
        is_kept = peak_bytes <= bound or is_excused
        verdict.check('a process keeps its bound', is_kept, 'bound exceeded', start, 'took', peak_bytes, 'of', bound)
    for sent, reply in getattr(start, 'refusals', ()):
        is_loading = reply.startswith('LOADING') and sent <= start.serves_since
        verdict.check('a node loads only at its start', is_loading, 'health check fails', f'{sent:.2f}', start, reply)
    return verdict


def judge_nodes(history, ends, verdict):
    """For nodes that all hear each other, when all short times to live are over."""
    agree = len({(end.group, end.digest) for end in ends}) == len({end.group for end in ends})
    verdict.check('nodes agree', agree, 'nodes differ', {end.name: end.digest for end in ends})
    for end in ends:
        verdict.check('nodes agree', not end.mismatches, 'nodes differ', end.name, 'counts', end.mismatches, 'mismatches')
        small = end.name in history.limits.small
        rss_max = PROCESS_BYTES + (0 if small else 4 * held_bulk_bytes(history) + 2 * photo_bytes(history))
        rss_max = max(rss_max, bound_of(history.limits.maxmemory.get(end.name, 0)))
        is_bounded = end.rss_bytes <= rss_max or (small and history.is_below_least_maxmemory())
        verdict.check('memory is bounded', is_bounded, 'memory unbounded', end.name, 'takes', end.rss_bytes, 'of', rss_max)
        verdict.check('nothing is evicted', small or not end.evicted, 'evicted with room to spare', end.name, 'evicted', end.evicted)
        judge_memory_left(history, end, verdict)
    return verdict


def judge_memory_left(history, end, verdict):
    found = len({op.key for op in history.ops if op.last and op.reply and (end.group or op.start.node == end.name)})
    data_max = data_bytes_max(history)
    verdict.check('memory comes back', not end.expired_held, 'memory kept', end.name, 'holds', end.expired_held, 'expired keys')
    verdict.check('memory comes back', end.keys <= found, 'memory kept', end.name, 'has', end.keys, 'keys, and shows', found)
    verdict.check('memory comes back', end.data_bytes <= data_max, 'memory kept', end.name, 'has', end.data_bytes, 'of', data_max)


def judge(history, ends):
    verdict = judge_nodes(history, ends, judge_requests(history))
    verdict.faults += [('never tried', promise) for promise in untried(history, verdict)]
    return verdict
