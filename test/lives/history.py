"""What users saw of a cluster's life, and what follows from it for certain. Nothing here talks to a server.

A request ran at some moment between `sent` and `done`. One without a reply may have run until its process ended, and may count or not.
A process *knows* a write that it has acknowledged itself, and one that a Sync has brought to all nodes. Only known writes are held
against a read. So a slow machine makes fewer reads count, and no read wrong."""
import bisect
import collections
import itertools
import math

import excuses
from limits import RECOVERY_S, Limits
from shared import Error, Tally, by, sees

FOR_EVER = math.inf
SLACK_S = 1.0  # clocks that differ by less than a second agree (net/docs/cluster.md)
ROUNDING_S = 0.01  # nodes count in milliseconds
MISSING_WRITES_S = 10  # by default, a leaf refuses keys for at most so long (net/docs/guarantees.md)
ARTICLE_BYTES = 40_000
BULK = ('ballast:', 'upload:', 'edition:')  # the value of such an Op is its bytes
WITHOUT_EXPIRY = ('ledger:', 'journal:', 'record:')  # a volatile- policy must keep these keys

# A key that was found: its value, and the seconds that it has left. None: the reply does not tell.
Seen = collections.namedtuple('Seen', 'value left_s')
# By `done`, each process of `starts` had all that any of them had at `sent`. Only one node loses data between two of these.
Sync = collections.namedtuple('Sync', 'sent done starts')


def is_grouped(start):
    return getattr(start, 'is_grouped', False)


def has_all_of(start, sync):
    """A new process answers LOADING until it has what its `sources` had: the peers that ran when it began."""
    return start in sync.starts or (sync.done <= start.began and any(has_all_of(peer, sync) for peer in getattr(start, 'sources', ())))


class Op:
    """One request to the process `start`. `ttl_s`: the time to live that it asks for, if any. `last`: asked when all was over.

    `lag_s` is how far the cluster's time was behind on that node. Nodes tell their clocks by messages, which are late on a slow machine.
    `leaf` is the process of a leaf that has got the request, whose upstream `start` was. If a copy may have answered, `upstreams` has all
    those within its leaf-stale-ms."""
    is_ordered = False  # it may run on another node, the home of its keys
    has_moved = False  # the leaf has changed its upstream during this view
    waits_since = FOR_EVER  # for a refusal because of missing writes: when the leaf's bounded wait has begun

    def __init__(self, start, kind, key, value=None, ttl_s=None, sent=None, done=None, reply=None, last=False, lag_s=0, leaf=None):
        self.start, self.kind, self.key, self.value, self.ttl_s = start, kind, key, value, ttl_s
        self.sent, self.done, self.reply, self.last, self.lag_s = sent, done, reply, last, lag_s
        self.leaf, self.upstreams = leaf, {start}
        self.broke = FOR_EVER  # when its connection ended without a reply

    @property
    def refused(self):
        return isinstance(self.reply, Error)

    @property
    def is_after_leave(self):
        return self.refused and 'has got ANNEAL LEAVE' in self.reply

    @property
    def answered(self):
        return self.done is not None and not self.refused

    @property
    def over(self):
        return self.broke if self.done is None else self.done

    @property
    def ran_by(self):
        """The latest moment at which it may have run. A request that was passed on to another node outlives its process."""
        is_passed_on = is_grouped(self.start) or self.leaf or self.is_ordered
        return next(t for t in (self.done, None if is_passed_on else self.start.ended, FOR_EVER) if t is not None)

    def __repr__(self):
        asked = ' '.join(str(word) for word in (self.kind, self.key, self.value) if word is not None)
        ttl = '' if self.ttl_s is None else f' for {self.ttl_s} s'
        end = '?' if self.done is None else f'{self.done:.2f}'
        where = f'{self.leaf} at {self.start}' if self.leaf else self.start
        return f'[{self.sent:.2f}..{end} {where}: {asked}{ttl} -> {self.reply!r}]'


class History:
    """`voters` has the names of the nodes that vote.
    `rule_changes` has (began, ended) for each time that merged keys went to the voters and back."""

    def __init__(self, ops, syncs, limits=Limits(), voters=(), rule_changes=()):
        self.ops, self.syncs, self.limits = ops, syncs, limits
        self.voters, self.tally = set(voters), Tally(excuses.NAMES)
        self.syncs_sent, self.rule_changes = [sync.sent for sync in syncs], rule_changes
        decided = [op for op in ops if op.answered and op.key.startswith(('jobs:', 'lock:'))]
        self.decided_served = {start: sorted(op.sent for op in served) for start, served in by(lambda op: op.start, decided)}
        self.trips = dict(by(lambda op: op.leaf, [op for op in ops if op.leaf and op.answered and op.kind != 'view']))
        self.builds = [op for op in ops if op.kind == 'build']
        self.counter_loads = [op for op in ops if op.key == 'ballast:load' and op.ttl_s]
        articles = [(op.sent, ARTICLE_BYTES) for op in ops if op.key.startswith('article:') and op.kind == 'set']
        bulk = sorted([(op.sent, op.value) for op in ops if op.key.startswith(BULK) and op.value] + articles)
        self.article_bytes = ARTICLE_BYTES * len(articles)
        self.bulk_sent, self.bulk_sums = [sent for sent, _ in bulk], [0, *itertools.accumulate(size for _, size in bulk)]

    def allows(self, excuse):
        """Judges name each excuse here, so that it can be counted. None stands for no excuse."""
        return excuse is not None and self.tally.allows(excuse)

    def is_below_least_maxmemory(self):
        return self.limits.is_tiny and self.allows('below-least-maxmemory')

    @property
    def slack_s(self):
        return SLACK_S if self.allows('clock-slack') else ROUNDING_S

    def spread_by(self, write):
        """The index of the Sync that brought a write to all nodes. None: it may be lost, with a process that had no log or with a disk.

        A process that was stopped has promised that its peers have the writes which it acknowledged until `handed_over_until`."""
        at = bisect.bisect_left(self.syncs_sent, write.done)
        return at if at < len(self.syncs) and not self.allows(self.loss_excuse(write, at)) else None

    def loss_excuse(self, write, at):
        if self.survives(write, write.start, at):
            return None
        return 'write-lost-with-its-node'

    def survives(self, write, start, at):
        """Whether a write that the process `start` has run was there for the Sync with the index `at`."""
        return write.done <= getattr(start, 'handed_over_until', -math.inf) or any(sees(later, start) for later in self.syncs[at].starts)

    def keeps_routes(self, first, second):
        return True

    def is_steady(self, first, second):
        """Whether one process has run both requests for certain."""
        return first.start is second.start

    def has_reached(self, read, sync):
        return has_all_of(read.start, sync)

    def is_moving(self, since, until):
        return False

    def is_forced(self, since, until):
        """Whether slots were moving by a plan that does not fit, so that their keys displace others."""
        return False

    def waited_for_voters(self, op):
        """Whether TRYAGAIN is the due answer: a delay has held up a change of the rule, or has left the voters without a leader."""
        if not (op.refused and op.reply.startswith('TRYAGAIN') and 'voters' in op.reply):
            return False
        is_changing = any(began <= op.done and op.sent <= ended for began, ended in self.rule_changes)
        return is_changing and self.limits.was_delayed(op.sent, op.done)

    def troubles_leaf(self, leaf, since, until):
        """Whether a leaf, its link or a member had a fault."""
        has_own = any(began <= until and since <= ended + RECOVERY_S for began, ended in leaf.troubles)
        return has_own or any(outage.overlaps(since, until) for outage in self.limits.outages)

    def lacked_upstream(self, op):
        """Whether TRYAGAIN or a closed connection is the due answer of a leaf."""
        if not op.leaf or (op.refused and 'TRYAGAIN' not in op.reply):
            return False
        if self.has_waited_too_long(op):
            return False
        return self.troubles_leaf(op.leaf, op.sent, op.over) or self.limits.was_delayed(op.sent, op.over)

    def has_waited_too_long(self, op):
        """The wait for missing writes may begin anew with a fault of the leaf's link, and with groups at each outage."""
        since = op.sent - MISSING_WRITES_S
        faults = [*op.leaf.troubles, *((outage.began, outage.began) for outage in self.limits.outages if is_grouped(op.start))]
        is_new = any(began <= op.over and since <= ended for began, ended in faults)
        return op.waits_since < since and not is_new and not self.limits.was_delayed(since, op.over)

    def given_up(self, op, ops):
        """The SETs among `ops` that a leaf may have seen on another member, and now goes on without. Their key is a miss for it."""
        forgets = (outage.how == 'forgotten' and outage.overlaps(op.sent, op.over) for outage in self.limits.outages)
        if not op.leaf or not (getattr(op.leaf, 'gives_up', False) or any(forgets)):
            return []
        unknown = [write for write in ops if write.kind in ('set', 'store') and (op.has_moved or not self.knows(op, write))]
        earlier = [other for other in ops if other.leaf is op.leaf and other.sent < op.sent] if unknown else []
        elsewhere = [other for other in earlier if op.has_moved or other.has_moved or not other.answered or not self.is_steady(other, op)]
        return [write for write in unknown if any(write.sent <= min(other.over, op.over) for other in elsewhere)]

    def synced_after(self, moment):
        """When all nodes had all that any had at that moment."""
        at = bisect.bisect_left(self.syncs_sent, moment)
        return self.syncs[at].done if at < len(self.syncs) else FOR_EVER

    def safe_since(self, write, outage):
        """When all nodes had a write, as far as that matters for this outage."""
        at = self.spread_by(write) if write.answered else None
        return FOR_EVER if at is None else self.syncs[at].done

    def excuse_for(self, op):
        """The excuse that the state of the cluster gives a request for an error, or for no reply. None if there is none."""
        return 'home-fails' if op.is_ordered and self.limits.may_lose_home(op) else None

    def knows(self, read, write):
        """Whether the process of a read had a write for certain, or should have had it."""
        if not write.answered or write.done > read.sent:
            return False
        if self.is_steady(write, read):
            return True
        at = self.spread_by(write)
        if at is None:
            return False
        if any(sync.done <= read.sent and self.has_reached(read, sync) for sync in self.syncs[at:]):
            return True
        return sees(read.start, write.start) and not is_grouped(read.start)

    def keeps(self, read, writes):
        """Whether a key must have outlasted eviction until a read, however cold it is. `writes` are all that went to the key."""
        limits = self.limits
        if not limits or (limits.is_volatile and not limits.large and read.key.startswith(WITHOUT_EXPIRY)):
            return True
        outages = [outage for outage in limits.outages if outage.began <= read.done]
        dangers = (limits.danger(outage, op, self.safe_since(op, outage)) for outage in outages for op in writes if op.sent <= read.done)
        needing = (*writes, read) if read.kind in ('script', 'undeclared') else writes
        given_up = (limits.gives_up(op) for op in needing if op.sent <= read.done)
        excuse = next(filter(None, itertools.chain(dangers, given_up)), None) if limits.large else 'evicted-without-large-node'
        return not self.allows(excuse)

    def bulk_bytes(self, since, until):
        """How much ballast, uploads, editions and articles were sent to all nodes between two moments."""
        return self.bulk_sums[bisect.bisect_right(self.bulk_sent, until)] - self.bulk_sums[bisect.bisect_left(self.bulk_sent, since)]

    def edition_bytes(self, since, until):
        """The room that editions and their drafts may have taken between two moments."""
        return sum(2 * op.value for op in self.builds if op.sent <= until and since <= op.over + op.ttl_s)

    def has_many_counters(self, since, until):
        """Whether counters that soon expire may have taken the room of the other keys between two moments."""
        return any(op.sent <= until and since <= op.over + op.ttl_s for op in self.counter_loads)


def lives_until(history, write, writes, sets=()):
    """The moment until which a write keeps its key for certain.

    `writes` may have given the key an expiry, and each replaces that of an earlier one. `sets` are those of them that store the whole
    value. Clocks order these, so one of them may also win if it ran a little earlier."""
    ends, slack_s = [], history.slack_s
    for other in writes:
        since = write.sent - (slack_s + write.lag_s) * (other in sets and other is not write)
        if other.ran_by >= since:
            ends.append(max(other.sent, since) - other.lag_s + other.ttl_s)
    return min(ends) - slack_s


def outlives(history, read, writes):
    """Whether a key was found after all that was asked for it had run out. One clock counts for the write, another for the read."""
    now = read.sent - read.lag_s - 2 * history.slack_s
    return all(op.ran_by + op.ttl_s < now for op in writes if op is not read and op.sent <= read.done)


def ends_within(history, read, ttl_s):
    """Whether a key that a read has found has at most so long to live."""
    return read.reply.left_s <= ttl_s + read.lag_s + 2 * history.slack_s


class Verdict:
    """Faults as (kind, why), and how often each promise was put to the test."""

    def __init__(self):
        self.faults, self.tried = [], collections.Counter()

    def check(self, promise, kept, kind, *evidence):
        self.tried[promise] += 1
        if not kept:
            self.faults.append((kind, ' '.join(str(part) for part in evidence)))
