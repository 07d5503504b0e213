"""The events of a cluster with groups, and the operators who move its slots."""
import contextlib
import math
import random
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import events
from nodes import Broken, until

SLOTS = 16384
ADDED = 2  # nodes of a group that joins
CANCEL, NO_ROOM = ['REBALANCE', 'CANCEL'], 'the plan does not fit'
Event = Callable[[Any, random.Random], None]


def draw(rng: random.Random, is_founded: bool, has_logs: bool) -> tuple[list[Event], list[Event]]:
    """How the cluster grows, and what happens then. `is_founded`: the cluster begins with two groups, and not without any."""
    growth = [group_joins] * rng.randint(0, 1) if is_founded else [becomes_first_group, group_joins]
    long = rng.choice((events.idle_node_frozen, events.idle_node_partitioned, events.users_with_minority,
                       events.users_on_both_sides, events.users_on_both_sides, group_partitioned))
    short = [events.restart, events.kill, events.kill, events.new_machine, events.freeze]
    chosen = [long, *rng.sample(short, 1 + is_founded), *[rng.choice((group_restarts, everything_restarts))] * has_logs]
    rng.shuffle(chosen)
    return growth, chosen


def while_slots_move(event: Event) -> Event:
    def both(life: Any, rng: random.Random) -> None:
        with moving(life, random.Random(rng.random())):
            event(life, rng)

    both.__name__ = event.__name__ + '+moves'
    return both


# ------------------------------------------------------------------- operators

def fields(reply: list[Any]) -> dict[str, Any]:
    return dict(zip(reply[::2], reply[1::2]))


def overview(node: Any, timeout_s: float = 20) -> dict[str, Any]:
    return {row['group']: row for row in map(fields, node.ask('ANNEAL', 'GROUPS', timeout_s=timeout_s))}


def shares(node: Any) -> dict[str, int]:
    return {name: row['slots-planned'] for name, row in overview(node).items()}


def rests(rows: dict[str, Any]) -> bool:
    return all(row['slots'] == row['slots-planned'] and not row['slots-to-give'] for row in rows.values())


def await_groups(life: Any) -> None:
    """Until each node has a map, and hears all nodes."""
    def hears_all(rows: dict[str, Any]) -> bool:
        heard = {name: row['nodes-up'] for name, row in rows.items()}
        return heard == {name: len(nodes) for name, nodes in life.members().items()} and sum(row['slots'] for row in rows.values()) == SLOTS

    until(life.patience_s, lambda: life.check() or all(hears_all(overview(node)) for node in life.nodes),
          lambda: f'groups do not hear each other: { {node.name: overview(node) for node in life.nodes} }')


def settle(life: Any) -> None:
    def is_settled() -> bool:
        views = [overview(node) for node in life.nodes]
        return all(map(rests, views)) and len({str(sorted((name, row['slots']) for name, row in rows.items())) for rows in views}) == 1

    until(2 * life.patience_s, lambda: life.check() or is_settled(),
          lambda: f'the move does not end: { {node.name: overview(node) for node in life.nodes} }')


def next_plan(rows: dict[str, Any], rng: random.Random) -> list[str]:
    return ['DRAIN', rng.choice(sorted(rows))] if all(row['slots-planned'] for row in rows.values()) else ['REBALANCE']


def ask_for(life: Any, node: Any, words: list[str], timeout_s: float = 20) -> int | None:
    """Returns the slots to move, or None after an error. Only a full cache may lack room for a plan, and its operator insists."""
    reply = node.ask('ANNEAL', *words, timeout_s=timeout_s)
    life.note(f'{node.name}: ANNEAL {" ".join(words)} -> {reply}')
    if NO_ROOM in str(reply) and 'FORCE' not in words:
        if not any(life.plan.limits):
            life.cluster.complaints.append(f'{node.name} refuses a plan that fits: {reply}')
        life.forced_moves.append(life.moves[-1])
        return ask_for(life, node, words + ['FORCE'], timeout_s)
    return reply if isinstance(reply, int) else None


def insist_on(life: Any, node: Any, words: list[str]) -> None:
    life.repeat(lambda: ask_for(life, node, words) is not None, lambda: f'no plan is taken: {life.notes[-1]}')


def send_plan(life: Any, rng: random.Random, at_once: bool) -> bool:
    """An operator at any node drains a group, or fills it again. Now and then one overturns or cancels a plan that is being followed."""
    node = rng.choice(life.nodes)
    rows = overview(node, timeout_s=1)
    if not (at_once or rests(rows) or rng.random() < 0.1):
        return False
    cancels = not rests(rows) and rng.random() < 0.5
    limit = f'{max(200, life.plan.ordinary_bytes * life.plan.has_small_nodes // 10 >> 10)}kb'  # a tenth of a full node each second
    words = (CANCEL if cancels else next_plan(rows, rng)) + ['LIMIT', limit] * (rng.random() < 0.3)
    return ask_for(life, node, words, timeout_s=1) is not None


@contextlib.contextmanager
def migration(life: Any) -> Iterator[None]:
    """Tells the judges that slots move. Afterwards the last move must end by itself."""
    life.moves.append([time.monotonic(), math.inf])
    yield
    settle(life)
    life.moves[-1][1] = time.monotonic()


def rebalance(life: Any) -> None:
    """The last plan may have left a group without keys."""
    with migration(life):
        insist_on(life, life.nodes[0], ['REBALANCE'])


def preview(life: Any, node: Any, words: list[str]) -> dict[str, int]:
    """Returns the slots that each group would get. No migration is running, and the preview must not start one."""
    before, said = shares(node), fields(node.ask('ANNEAL', *words, 'PREVIEW'))
    planned = {row['group']: row['slots-planned'] for row in map(fields, said['groups'])}
    life.note(f'{node.name}: ANNEAL {" ".join(words)} PREVIEW -> {said}')
    arriving = sum(max(0, planned[name] - slots) for name, slots in before.items())
    if shares(node) != before or sum(planned.values()) != SLOTS or said['slots-to-move'] < arriving or said['cross-slot']:
        raise RuntimeError(f'the preview is wrong, or has changed the plan from {before} to {shares(node)}: {said}')
    return planned


@contextlib.contextmanager
def moving(life: Any, rng: random.Random, again: bool = True) -> Iterator[None]:
    """Slots move, again and again."""
    def operate() -> None:
        while again and not stopping.wait(rng.uniform(0.2, 1)):
            with contextlib.suppress(Broken):
                send_plan(life, rng, at_once=False)

    with migration(life):
        life.repeat(lambda: send_plan(life, rng, at_once=True), lambda: f'no plan is taken: {life.notes[-1]}')
        stopping, operator = threading.Event(), threading.Thread(target=operate, daemon=True)
        operator.start()
        try:
            yield
        finally:
            stopping.set()
            operator.join()
        life.sync()


# ------------------------------------------------------------------ events

def becomes_first_group(life: Any, rng: random.Random) -> None:
    for node in rng.sample(life.nodes, len(life.nodes)):
        node.stop()
        node.group = 'a'
        node.start()
        life.sync()


def group_joins(life: Any, rng: random.Random) -> None:
    """Users go to its nodes at once, and it gets its share of the slots."""
    life.add_group(chr(ord('a') + len(life.members())), ADDED)
    with moving(life, rng, again=False):
        life.go_on(0.5)


def plan_cancelled(life: Any, rng: random.Random) -> None:
    """An operator previews a plan, starts it slowly, and cancels it. The room of a small node may change after the preview."""
    node = rng.choice(life.nodes)
    words = next_plan(overview(node), rng)
    previewed = preview(life, node, words)
    with migration(life):
        insist_on(life, node, words + ['LIMIT', '10kb'])
        planned = shares(node)
        if planned != previewed and not life.plan.has_small_nodes:
            raise RuntimeError(f'the plan is {planned}, and its preview was {previewed}')
        life.go_on(rng.uniform(0.5, 3))
        returning = ask_for(life, node, CANCEL)
        if returning is None and not rests(overview(node)):
            raise RuntimeError(f'the plan is not cancelled: {life.notes[-1]}')
    if returning and shares(node) == planned:
        raise RuntimeError(f'the cancelled plan has run to its end: {planned}')


def save(life: Any, nodes: list[Any]) -> None:
    life.sync()
    for node in nodes:
        life.order(node, 'SAVE', again_on='in progress')


def all_crash_after_save(life: Any, rng: random.Random) -> None:
    """SAVE, a migration, and a crash of all nodes during or after it. No saved write may be lost, and no saved delete undone.

    The judges require all that came before a sync, so each sync is followed by SAVE. A drained group needs none, as it has no keys."""
    node, when = rng.choice(life.nodes), rng.choice(('during', 'after', 'after another SAVE'))
    save(life, life.nodes)
    with migration(life):
        insist_on(life, node, next_plan(overview(node), rng))
        life.go_on(rng.uniform(0.1, 1))
        if when != 'during':
            settle(life)
        if when == 'after another SAVE':
            life.go_on(2)
            save(life, [owner for owner in life.nodes if shares(node)[owner.group]])
        life.note(f'all nodes crash: {when}')
        for victim in rng.sample(life.nodes, len(life.nodes)):
            victim.kill()
        for victim in rng.sample(life.nodes, len(life.nodes)):
            victim.start()
        life.sync()


def any_group(life: Any, rng: random.Random) -> list[Any]:
    return life.fellows(rng.choice(life.nodes))


def group_partitioned(life: Any, rng: random.Random) -> None:
    life.cut_off(any_group(life, rng)[:None if life.cluster.network.apart else 1], rng.uniform(2, 6))


def end_all(nodes: list[Any], rng: random.Random) -> None:
    is_killed = rng.random() < 0.5
    for node in rng.sample(nodes, len(nodes)):
        node.kill() if is_killed else node.stop()


def group_restarts(life: Any, rng: random.Random) -> None:
    """All its nodes have logs. The keys of the other groups must be served meanwhile."""
    nodes = any_group(life, rng)
    end_all(nodes, rng)
    life.go_on(rng.uniform(1, 3))
    for node in nodes:
        node.start()


def everything_restarts(life: Any, rng: random.Random) -> None:
    """All nodes have logs."""
    end_all(life.nodes, rng)
    for node in rng.sample(life.nodes, len(life.nodes)):
        node.start()
