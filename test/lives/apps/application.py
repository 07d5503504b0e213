"""What an application gives a life: work, a way to read its keys, and a judge."""
import bisect
import random

from history import lives_until


class Application:
    prefix = ''  # of its keys, up to the first colon
    promises = ()  # a life goes on until the judge has tried each of them
    unless_evicted = ()  # further promises, for lives in which some node keeps all keys
    runs_on_leaves = False  # the clients of leaves take its jobs too. Its reads are transactions, which the upstream runs

    def __init__(self, plan, schedule):
        self.plan, self.schedule = plan, schedule
        self.rng = random.Random(f'{plan.seed} {self.prefix}')

    @classmethod
    def promised(cls, limits):
        """The promises that a life with these Limits must try."""
        return cls.promises + cls.unless_evicted * bool(limits.large or not limits)

    def begin(self):
        """Puts the first jobs on the schedule."""
        raise NotImplementedError

    def read(self, client, key):
        """Reads a key, and changes nothing. In the end each key is read on each node."""
        return client.read(key)

    def try_harder(self, client):
        """Is called for each node, again and again, if the events are over and a promise has not been tried."""

    def watched(self):
        """The keys to read on each node after each event."""
        return []

    @staticmethod
    def may_fail(history, op):
        """Whether the manual names this error, or a closed connection, for the state that the cluster was in."""
        return history.limits.waited_in_vain(op) or history.waited_for_voters(op)

    @staticmethod
    def excuse_for(history, op):
        """The excuse for a request that ends with an error, or without a reply from a process that goes on. None if there is none."""
        return history.excuse_for(op)

    @classmethod
    def judge_all(cls, history, ops, verdict):
        """Checks the requests for one key, also the refused ones."""
        taken = [op for op in ops if not op.refused]
        if taken:
            cls.judge(history, taken, verdict)

    @staticmethod
    def judge(history, ops, verdict):
        """Checks the requests for one key. Refused ones are left out."""
        raise NotImplementedError


def misses_source(op):
    return op.refused and op.kind == 'rename' and 'no such key' in op.reply


class Renaming(Application):
    """It renames keys that the same client has just written."""

    @staticmethod
    def source_of(history, rename):
        """The request that wrote the source."""
        raise NotImplementedError

    @classmethod
    def may_fail(cls, history, op):
        """The source may have expired, or have been evicted."""
        if not misses_source(op):
            return Application.may_fail(history, op)
        write = cls.source_of(history, op)
        return lives_until(history, write, [write]) <= op.done or not history.keeps(op, [write])

    @classmethod
    def excuse_for(cls, history, op):
        """With groups, RENAME may come to a node that does not have the source yet."""
        if not misses_source(op):
            return history.excuse_for(op)
        return None if history.knows(op, cls.source_of(history, op)) else 'rename-misses-key'


class Decided(Application):
    """Its keys are decided. Without a leader, a request gets TRYAGAIN and has not run, or loses its connection and may have run.

    A node may lack a leader from its start, or from a fault that meets it or a voter, until it serves a request again.
    It must do so after each event."""

    @staticmethod
    def may_fail(history, op):
        if not (op.reply.startswith('TRYAGAIN decided keys') if op.refused else op.kind != 'read'):
            return False
        served = history.decided_served.get(op.start, [])
        at = bisect.bisect_left(served, op.sent)
        if not at:
            return True
        needed, since, limits = history.voters | {op.start.node}, served[at - 1], history.limits
        return limits.was_delayed(since, op.over) or any(o.away & needed and o.overlaps(since, op.over) for o in limits.outages)

    @staticmethod
    def excuse_for(history, op):
        return None
