"""The memory limits of a life, and what they excuse. Nothing here talks to a server.

A *large* node has no limit, and a *small* node has one. A value is safe once a large node has it. Without a large node, any cold key
may vanish."""
import math

READS_WAIT_S = 0.5  # evicted-reads-ms
RECOVERY_S = 2  # a node remembers for a while that it asked for a value in vain


class Outage:
    """Some nodes are away. `how`: stop, kill, wipe, freeze or cut. `ended`: when all nodes had all writes again.

    `divides_users`: both sides of a cut have users. `logged`: the node that is away keeps a log."""

    def __init__(self, how, away, began, ended=math.inf, divides_users=False, logged=False):
        self.how, self.away, self.began, self.ended = how, set(away), began, ended
        self.divides_users, self.logged = divides_users, logged

    def overlaps(self, since, until):
        return self.began <= until and since <= self.ended + RECOVERY_S


class Limits:
    """`maxmemory` has the bytes of each node by its name, 0 for a large one. The limits hold from the moment `since`."""

    def __init__(self, maxmemory=(), policy=None, since=-math.inf, outages=()):
        self.maxmemory, self.policy, self.since, self.outages = dict(maxmemory), policy, since, list(outages)
        self.small = {name for name, limit in self.maxmemory.items() if limit}
        self.large = set(self.maxmemory) - self.small

    def __bool__(self):
        return bool(self.small)

    def hold_for(self, op):
        return bool(self) and op.ran_by >= self.since

    def may_refuse(self, op):
        """TRYAGAIN is the only error that a full cache may give."""
        return op.refused and 'TRYAGAIN' in op.reply and self.hold_for(op)

    def miss_excuse(self, read):
        """Why a plain read may find nothing although a large node has the value: that node was away, or too slow. Else None."""
        if not self.hold_for(read):
            return None
        hiding = [outage for outage in self.outages if outage.how in ('cut', 'freeze') or outage.away & self.large]
        if any(outage.overlaps(read.sent, read.done) for outage in hiding):
            return 'miss-during-outage'
        return 'miss-after-wait' if read.done - read.sent >= READS_WAIT_S else None

    def joins_sides(self, op, syncs):
        """Whether two full sides may be merging. The counters that are deleted meanwhile take memory until a node has caught up."""
        def catches_up(outage):
            over = min((sync.done for sync in syncs if sync.sent >= outage.ended), default=outage.ended)
            return outage.how in ('cut', 'freeze') and outage.ended <= op.done and op.sent <= over

        return not self.large and any(catches_up(o) or (o.divides_users and o.overlaps(op.sent, op.done)) for o in self.outages)

    def strands_small_nodes(self, outage):
        """Whether some small node reaches no large one. It deletes cold keys then that no large node has."""
        sides = [set(self.maxmemory) - outage.away] + [outage.away] * (outage.how in ('cut', 'freeze'))
        return any(side and not side & self.large for side in sides)

    def danger(self, outage, write, spread):
        """The excuse by which an outage may cost the key of a write, or None. `spread` is the moment by which all nodes had the write."""
        if write.sent > outage.ended:
            return None
        if outage.away == self.large and outage.how in ('stop', 'kill', 'wipe') and not (outage.how == 'stop' and outage.logged):
            return 'lost-with-large-node'
        if spread <= outage.began:
            return None
        if self.strands_small_nodes(outage):
            return 'evicted-while-stranded'
        return 'evicted-before-replicated' if outage.how in ('kill', 'wipe') and write.sent <= outage.began else None
