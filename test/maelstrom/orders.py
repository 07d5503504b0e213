"""Judges that a history of registers is linearizable, and one of transactions strict serializable: there is one order of all operations in
which each has its result, and none comes before one that was answered when it was asked (Herlihy, Wing 1990).

An operation is a list of steps (kind, key, value) that happen at once: `w` writes the value, `r` finds it, and `n` finds another one.
Operations that share no key are judged apart. The search is that of Wing and Gong (1993), and remembers where it has been."""
import collections
import math

from judges import canonical

NO_KEY, PRECONDITION, CRASH = 20, 22, 13
Call = collections.namedtuple('Call', 'asked answered steps')  # answered is infinite if it may run at any later time, or never


def is_unknown(op):
    return op.body is None or op.body.get('code') == CRASH


def steps_of(op):
    """What an operation says of its keys. One that was refused says nothing."""
    request, code = op.request, (op.body or {}).get('code')
    key = request.get('key')
    if code == NO_KEY:
        return [('r', key, None)]
    if code == PRECONDITION:
        return [('n', key, request['from']), ('n', key, None)]
    if not op.ok and not is_unknown(op):
        return []
    if request['type'] == 'txn':
        return op.body['txn'] if op.ok else [step for step in request['txn'] if step[0] == 'w']
    if request['type'] == 'cas':
        return [('r', key, request['from']), ('w', key, request['to'])]
    if request['type'] == 'write':
        return [('w', key, request['value'])]
    return [('r', key, op.body['value'])] if op.ok else []


def after(state, steps):
    """The state after the steps, or None if they cannot happen."""
    values = dict(state)
    for kind, key, value in steps:
        if kind == 'w':
            values[key] = value
        elif (values.get(key) == value) != (kind == 'r'):
            return None
    return frozenset(values.items())


def longest_order(calls):
    """The calls that were answered and do not fit behind the longest order that there is; none if all fit."""
    answered = frozenset(i for i, call in enumerate(calls) if call.answered < math.inf)
    todo = [(frozenset(range(len(calls))), frozenset())]
    seen, best = set(todo), answered
    while todo and best:
        left, state = todo.pop()
        best = min(best, left & answered, key=len)
        first_answer = min((calls[i].answered for i in left), default=0)
        for i in sorted((i for i in left if calls[i].asked <= first_answer), key=lambda i: -calls[i].answered):
            point = (left - {i}, after(state, calls[i].steps))
            if point[1] is not None and point not in seen:
                seen.add(point)
                todo.append(point)
    return [calls[i] for i in sorted(best)]


def without_unseen(calls):
    """A write without an answer that nobody has found need never have run, and each one would double the search."""
    found = {(key, value) for call in calls for kind, key, value in call.steps if kind == 'r'}
    differs = any(kind == 'n' for call in calls for kind, _, _ in call.steps)
    return [call for call in calls
            if call.answered < math.inf or differs or any(kind == 'w' and (key, value) in found for kind, key, value in call.steps)]


def linearizable(history, group_of):
    """group_of(key) is equal for keys that operations write together."""
    groups = collections.defaultdict(list)
    for op in history:
        parts = collections.defaultdict(list)
        for kind, key, value in steps_of(op):
            parts[group_of(key)].append((kind, key, None if value is None else canonical(value)))
        for group, steps in parts.items():
            groups[group].append(Call(op.asked, math.inf if is_unknown(op) else op.answered, steps))
    stuck = {group: longest_order(without_unseen(calls)) for group, calls in groups.items()}
    return [('order', f'no order of the keys {group!r} has room for {[c.steps for c in calls[:4]]}')
            for group, calls in stuck.items() if calls]
