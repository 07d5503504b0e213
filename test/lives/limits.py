"""The memory limits of a life, and what they excuse. Nothing here talks to a server.

A *large* node has no limit, and a *small* node has one. A value is safe once a large node has it. Without a large node, any cold key
may vanish."""
import math
import re

READS_WAIT_S = 0.5  # evicted-reads-ms
DEFAULT_READS_WAIT_S, WRITES_WAIT_S = 0.02, 3  # the least defaults of evicted-reads-ms and evicted-writes-ms
ORDINARY_BYTES = 32 << 20  # the least maxmemory that is promised a memory bound, no OOM, and that keys in use stay
LOGGED_S = 5  # a peer's write is in the log within a second of the node's own time
RECOVERY_S = 2  # a node remembers for a while that it asked for a value in vain


class Outage:
    """Some nodes are away. `how`: stop, kill, wipe, damage, freeze or cut. `ended`: when all nodes had all writes again.
    With `how` outgrown no node is away, and a small one has had no room for the names of all keys. With `how` forgotten, the
    operator has given up the node that is away.

    `divides_users`: both sides of a cut have users. `logged`: the node that is away keeps a log, or saves as it stops."""

    def __init__(self, how, away, began, ended=math.inf, divides_users=False, logged=False):
        self.how, self.away, self.began, self.ended = how, set(away), began, ended
        self.divides_users, self.logged = divides_users, logged

    def overlaps(self, since, until):
        return self.began <= until and since <= self.ended + RECOVERY_S


class Limits:
    """`maxmemory` has the bytes of each node by its name, 0 for a large one.

    `delays` has (began, ended) for each stall of the machine, `overloads` for each overload of a link, and `full_disks` for each full disk.
    `groups` has sets of names. `before_ssd` is the maxmemory of nodes whose SSD has room for all, which count as large."""

    def __init__(self, maxmemory=(), policy=None, outages=(), delays=(), groups=(), reads_wait_s=READS_WAIT_S, overloads=(), before_ssd=0,
                 full_disks=()):
        self.maxmemory, self.policy, self.outages = dict(maxmemory), policy, list(outages)
        self.full_disks = list(full_disks)
        self.small = {name for name, limit in self.maxmemory.items() if limit}
        self.large = set(self.maxmemory) - self.small
        self.delays, self.groups, self.reads_wait_s = [*delays, *overloads], list(groups) or [set(self.maxmemory)], reads_wait_s
        self.is_volatile = bool(self.small) and policy.startswith('volatile')
        self.is_tiny = any(0 < limit < ORDINARY_BYTES for limit in (before_ssd, *self.maxmemory.values()))
        self.is_ordinary = bool(self.small) and not self.is_tiny

    def __bool__(self):
        return bool(self.small)

    def was_delayed(self, since, until):
        return any(began <= until and since <= ended + RECOVERY_S for began, ended in self.delays)

    def is_disturbed(self, op):
        return self.was_delayed(op.sent, op.done) or any(outage.overlaps(op.sent, op.done) for outage in self.outages)

    def waited_in_vain(self, op):
        """Whether TRYAGAIN is the due answer: a node that may have the value was away, or was held up."""
        if not op.refused or not re.search('TRYAGAIN (the (old )?value|this node has no room)', op.reply):
            return False
        has_waited = op.done - op.sent >= WRITES_WAIT_S or bool(self)  # a node that evicts remembers a vain request
        is_down = any(o.how == 'kill' and o.overlaps(op.sent, op.done) for o in self.outages)  # no node waits for one that is down
        return (has_waited or (is_down and self.was_delayed(op.sent, op.done))) and self.is_disturbed(op)

    def may_lose_home(self, op):
        """Whether a failure explains that an ordered request has no reply, or an error of its home. A stop explains nothing."""
        is_full = any(began <= op.over and op.sent <= ended for began, ended in self.full_disks)
        if op.refused and 'MISCONF' in op.reply:
            return is_full
        if op.refused and not re.search('TRYAGAIN (the command must run at the home|the home of the key)', op.reply):
            return False
        has_failure = any(o.how in ('kill', 'wipe', 'damage', 'freeze', 'cut') and o.overlaps(op.sent, op.over) for o in self.outages)
        return self.was_delayed(op.sent, op.over) or (not op.refused and (has_failure or is_full))

    def miss_excuse(self, read):
        """Why a plain read may find nothing although a large node has the value: that node was away, or too slow. Else None."""
        if not self:
            return None
        hiding = [outage for outage in self.outages if outage.how in ('cut', 'freeze') or outage.away & self.large]
        if any(outage.overlaps(read.sent, read.done) for outage in hiding):
            return 'miss-during-outage'
        return 'miss-after-wait' if read.done - read.sent >= self.reads_wait_s else None

    def strands_small_nodes(self, outage):
        """Whether some small node reaches no large one. It deletes cold keys then that no large node has."""
        sides = [set(self.maxmemory) - outage.away] + [outage.away] * (outage.how in ('cut', 'freeze'))
        return any(side & group and not side & group & self.large for side in sides for group in self.groups)

    def gives_up(self, op):
        """The excuse by which a small node may delete the key of a write or script, or None."""
        if op.start.node not in self.small:
            return None
        is_alone = any(o.how == 'forgotten' and o.away == self.large and o.began <= op.ran_by and op.sent <= o.ended for o in self.outages)
        return 'lost-with-forgotten-node' if is_alone else None

    def danger(self, outage, write, spread):
        """The excuse by which an outage may cost the key of a write, or None. `spread` is the moment by which all nodes had the write."""
        if write.sent > outage.ended or outage.how == 'forgotten':
            return None
        if outage.how == 'outgrown':
            return 'evicted-everywhere'
        is_in_log = outage.logged and (outage.how == 'stop' or (outage.how == 'kill' and spread + LOGGED_S <= outage.began))
        if outage.how in ('stop', 'kill', 'wipe') and not is_in_log and any(outage.away == self.large & group for group in self.groups):
            return 'lost-with-large-node'
        if spread <= outage.began:
            return None
        if self.strands_small_nodes(outage):
            return 'evicted-while-stranded'
        return 'evicted-before-replicated' if outage.how in ('kill', 'wipe', 'damage') and write.sent <= outage.began else None
