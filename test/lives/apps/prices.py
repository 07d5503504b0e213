"""Prices change a few times, on any node or leaf, and then end. Each leaf *views* them by plain reads, which its copies answer."""
import bisect
from typing import Any

from apps.application import Application
from history import Op, is_grouped, lives_until, outlives
from shared import by

STALE_S = {'live': 1, 'other': 5, 'page': 3600}  # leaf-stale-ms, by the second word of the key
NEW_EVERY_S, CHANGE_EVERY_S, CHANGES, TTL_S, VIEWED = 1.5, 1.5, 3, 8, 11
ENDS = ('del', 'revoke', 'purge', 'expiry')


def class_of(key: str) -> str:
    return key.split(':')[1]


class Prices(Application):
    prefix, runs_on_leaves = 'price', True
    promises: Any = ('a leaf does not go back', 'a leaf shows its own writes', 'a copy is fresh enough')

    def begin(self) -> None:
        self.keys: list[str] = []
        self.schedule.every(NEW_EVERY_S, self.offer)

    def offer(self, _: Any, n: int) -> None:
        """The key is viewed while it is still absent."""
        self.keys.append(f'price:{list(STALE_S)[n % len(STALE_S)]}:{n}')
        self.schedule.after(0.5, self.change, self.keys[-1], 1, ENDS[n % len(ENDS)])

    def change(self, client: Any, key: str, number: int, end: str) -> None:
        if number <= CHANGES:
            self.schedule.after(CHANGE_EVERY_S, self.change, key, number + 1, end)
            op = client.ask('set', key, [['SET', key, number, 'EX', TTL_S, 'TAG', key]], value=str(number), ttl_s=TTL_S)
        elif end == 'expiry':
            return
        else:
            op = client.ask(end, key, [[end, key] + ['EX', 3600] * (end == 'revoke')])
        if op.leaf:
            client.ask('view', key, [['GET', key]])

    def view(self, client: Any) -> None:
        client.pipeline([('view', key, [['GET', key]], lambda reply: reply, None, None, 0) for key in self.keys[-VIEWED:]])

    @staticmethod
    def judge(history: Any, ops: list[Any], verdict: Any) -> None:
        changes = [op for op in ops if op.kind not in ('view', 'read')]
        sets = {op.value: op for op in changes if op.kind == 'set'}
        outdated = {change: {value for value, write in sets.items() if outdates(history, change, write)} for change in changes}
        for change in changes:
            if change.kind == 'del':  # it leaves the writes that its leaf has given up
                late = {write.value for write in history.given_up(change, ops)}
                outdated = {other: values - late for other, values in outdated.items()}
        rivals = {value: rivals_of(history, write, ops) for value, write in sets.items()}
        for _, views in by(lambda op: op.leaf, [op for op in ops if op.kind == 'view' and op.answered]):
            hidden = {view for view in views if not view.reply and history.given_up(view, ops)}
            judge_order(history, views, hidden, {write: outdated[write] for write in sets.values()}, rivals, verdict)
            for view in views:
                verdict.check('a price was stored', view.reply in (None, *sets), 'price invented', view)
                if outlives(history, view, sets.values()):
                    verdict.check('a copy expires', not view.reply, 'copy outlives its time', view)
                removed = may_be_removed(history, view, rivals.get(view.reply, []))
                for change in (change for change in changes if change not in removed):
                    for promise, fault in reasons_to_show(history, view, change):
                        is_old = view.reply in outdated[change] if view.reply else must_be_there(history, view, change, changes)
                        verdict.check(promise, not is_old or view in hidden, fault, view, 'after', change)


def outdates(history: Any, change: Any, write: Any) -> bool:
    """Whether a node that has the change shows the write no more. A DEL removes at once what its node has. Clocks order two SETs."""
    if change.kind == 'revoke' or history.knows(change, write):
        return True
    return change.kind != 'del' and write.ran_by + write.lag_s + change.lag_s + history.slack_s < change.sent


def has_one_source(history: Any, view: Any, later: Any) -> bool:
    """Whether one member's data has answered a view and a later request."""
    return view.upstreams == later.upstreams == {later.start} and not (view.has_moved or later.has_moved) and history.is_steady(view, later)


def rivals_of(history: Any, write: Any, ops: list[Any]) -> list[Any]:
    """The later SETs and DELs that may have run without a write, and so have left it in place.

    A member has the values that its leaves have shown. A leaf's DEL waits for those that the leaf has shown or written on any member."""
    sights = [op for op in ops if op.answered and (op is write or (op.kind == 'view' and op.reply == write.value))]

    def has_write(change: Any) -> bool:
        earlier = [op for op in sights if op.done <= change.sent]
        if change.kind == 'del' and change.leaf and any(op.leaf is change.leaf for op in earlier):
            return write not in history.given_up(change, ops)
        return history.knows(change, write) or any(has_one_source(history, op, change) for op in earlier if op is not write)

    later = [op for op in ops if op.kind == 'del' or (op.kind == 'set' and op is not write and not outdates(history, write, op))]
    return [op for op in later if not op.refused and not has_write(op)]


def may_be_removed(history: Any, view: Any, rivals: list[Any]) -> list[Any]:
    """The SETs among the `rivals` of a value that a DEL or an eviction may have removed without it. The value then wins again."""
    begun = [op for op in rivals if op.sent <= view.done]
    has_removal = bool(history.limits) or any(op.kind == 'del' for op in begun)
    return [op for op in begun if op.kind == 'set' and has_removal]


def judge_order(history: Any, views: list[Any], hidden: set[Any], outdated: dict[Any, set[str]], rivals: dict[str, list[Any]],
                verdict: Any) -> None:
    """`views` are those of one process. A miss ends the values before it, unless a full member may have missed an evicted value,
    or a new upstream has deleted only their rivals. The misses of `hidden` may last only until a missing write arrives."""
    shown: dict[str, Any] = {}  # the last view of each value
    passed: set[Any] = set()
    ended: set[str] = set()
    for view in views:
        removed = may_be_removed(history, view, rivals.get(view.reply, []))
        if gone := ended.union(*(outdated[write] for write in passed if write not in removed)):
            verdict.check('a leaf does not go back', view.reply not in gone, 'leaf goes back', view, 'was past', sorted(gone))
        if view.reply:
            shown[view.reply] = view
            passed |= {write for write in outdated if write.value == view.reply}
        elif view in hidden:
            shown.clear()
        elif not history.limits:
            ended |= {value for value, last in shown.items()
                      if has_one_source(history, last, view) or not may_be_removed(history, view, rivals.get(value, []))}


def reasons_to_show(history: Any, view: Any, change: Any) -> list[tuple[str, str]]:
    """The promises by which a view must show a change, each with its fault."""
    if not change.answered or change.done > view.sent:
        return []
    reasons = [('a leaf shows its own writes', 'own write not shown')] * (change.leaf is view.leaf)
    limit = view.sent - STALE_S[class_of(view.key)]
    if all(history.knows(Op(start, 'read', view.key, sent=limit, done=view.done), change) for start in view.upstreams):
        reasons.append(('a copy is fresh enough', 'copy too stale'))
    trip = last_trip(history, view)
    if trip and not is_grouped(trip.start) and history.knows(trip, change) and not history.troubles_leaf(view.leaf, trip.sent, view.done):
        reasons.append(('a change takes one trip', 'invalidation late'))
    return reasons


def last_trip(history: Any, view: Any) -> Any:
    """The last request that the leaf had forwarded. Its reply has come behind the changes that the member had by then."""
    trips = history.trips.get(view.leaf, [])
    at = bisect.bisect_right(trips, view.sent, key=lambda op: op.done)
    return trips[at - 1] if at and trips[at - 1].start is view.start else None


def must_be_there(history: Any, view: Any, write: Any, changes: list[Any]) -> bool:
    """A leaf misses rather than going back, if a value that it has shown is lost with a member."""
    sets = [op for op in changes if op.sent <= view.done]
    if history.limits or any(op.kind != 'set' for op in sets):
        return False
    return view.done < lives_until(history, write, sets, sets) and all(op.answered and history.spread_by(op) is not None for op in sets)
