"""A history of a cluster with groups. Nothing here talks to a server.

Users cannot tell which node has run a request. So a write is safe only if no process at all has lost data, and a read must show it only
if all processes that ran had it. A node keeps to one node of each group while it can, and counts each change in INFO."""
import bisect
import re
from collections.abc import Sequence
from typing import Any

from history import FOR_EVER, History, has_all_of, is_grouped
from limits import Outage

STALL_S = 1.5  # half of the silence after which nodes give each other up


class GroupedHistory(History):
    def __init__(self, base: History, starts: list[Any], members: dict[str, set[str]], moves: list[list[float]],
                 forced_moves: Sequence[list[float]] = ()) -> None:
        """`members` has the nodes of each group, `moves` when slots began and ceased to move, and `forced_moves` those with FORCE."""
        super().__init__(base.ops, base.syncs, base.limits, base.voters, base.rule_changes)
        self.starts, self.members, self.moves, self.forced_moves = starts, members, moves, forced_moves
        self.looks = {start: sorted(getattr(start, 'looks', ())) for start in starts}
        self.running: dict[Any, list[Any]] = {}
        self.is_kept: dict[Any, bool] = {}
        waits = [op for op in self.ops if STALL_S <= op.over - op.sent < FOR_EVER and self.limits.was_delayed(op.sent, op.over)]
        self.outages = self.limits.outages + [Outage('freeze', [op.start.node], op.sent, op.over) for op in waits]

    def is_moving(self, since: float, until: float) -> bool:
        return any(began <= until and since <= ended for began, ended in self.moves)

    def is_forced(self, since: float, until: float) -> bool:
        return any(began <= until and since <= ended for began, ended in self.forced_moves)

    def has_fault(self, since: float, until: float) -> bool:
        return any(outage.how != 'stop' and outage.overlaps(since, until) for outage in self.outages)

    def safe_since(self, write: Any, outage: Outage) -> float:
        """A move writes a key again, in its new group."""
        return max([super().safe_since(write, outage)] + [ended for began, ended in self.moves if began <= outage.ended])

    def running_during(self, op: Any) -> list[Any]:
        if op not in self.running:
            self.running[op] = [start for start in self.starts if start.began <= op.done and op.sent <= (start.ended or FOR_EVER)]
        return self.running[op]

    def loss_excuse(self, write: Any, at: int) -> str | None:
        if not is_grouped(write.start):
            return super().loss_excuse(write, at)
        if write not in self.is_kept:
            self.is_kept[write] = all(self.survives(write, start, at) for start in self.running_during(write))
        return None if self.is_kept[write] else 'write-lost-with-any-node'

    def keeps_routes(self, first: Any, second: Any) -> bool:
        if not is_grouped(first.start):
            return True
        looks = self.looks[first.start]
        before, after = bisect.bisect_left(looks, (first.sent,)) - 1, bisect.bisect_left(looks, (second.done or FOR_EVER,))
        return before >= 0 and after < len(looks) and looks[before][1] == looks[after][1]

    def is_steady(self, first: Any, second: Any) -> bool:
        if first.start is not second.start or not is_grouped(first.start):
            return super().is_steady(first, second)
        end = second.done or FOR_EVER
        is_promised = not self.has_fault(first.sent, end) or (self.keeps_routes(first, second) and not self.is_moving(first.sent, end))
        return is_promised or not self.allows('stale-read-after-fault')

    def has_reached(self, read: Any, sync: Any) -> bool:
        if not is_grouped(read.start):
            return super().has_reached(read, sync)
        return read.done is not None and all(has_all_of(start, sync) for start in self.running_during(read))

    def knows(self, read: Any, write: Any) -> bool:
        """A purge reaches other groups before the later commands of its own node. banners.py judges that it reaches all nodes."""
        is_elsewhere = write.kind == 'purge' and is_grouped(read.start) and not self.is_steady(write, read)
        return not is_elsewhere and super().knows(read, write)

    def excuse_for(self, op: Any) -> str | None:
        if not any(self.explain(self.outages, op, start.node) for start in op.upstreams):
            return super().excuse_for(op)
        if not op.refused:
            return 'forwarded-request-unanswered'
        return 'clusterdown' if op.reply.startswith('CLUSTERDOWN') else 'tryagain-while-moving'

    def explain(self, outages: list[Outage], op: Any, node: str) -> bool:
        """Whether the outages explain the error, if this node has given it. A leaf may change its upstream during a request."""
        outages = [outage for outage in outages if outage.overlaps(op.sent, op.over)]
        if not is_grouped(op.start) or not outages:
            return False
        if not op.refused:  # a node that stops tells which commands have not run
            return any(outage.how in ('kill', 'wipe', 'freeze', 'cut') for outage in outages)
        everybody, hidden = set().union(*self.members.values()), set()
        for outage in outages:
            hidden |= everybody - outage.away if outage.how in ('cut', 'freeze') and node in outage.away else outage.away
        if down := re.match(r"CLUSTERDOWN the group '(\w+)'", op.reply):
            return self.members[down[1]] <= hidden
        if op.reply.startswith('CLUSTERDOWN slots may have moved'):  # from a node that has started, and reaches none that serves
            return any(nodes <= hidden for nodes in self.members.values())
        is_divided = len(hidden) > 1 or any(outage.how == 'cut' for outage in outages)
        return op.reply.startswith(('TRYAGAIN the key is moving', 'TRYAGAIN one of the two keys')) and is_divided
