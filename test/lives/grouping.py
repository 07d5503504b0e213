"""The happenings of a cluster with groups, and the operators who move its slots."""
import contextlib
import math
import random
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import happenings
from nodes import Broken, until

SLOTS = 16384
ADDED = 2  # nodes of a group that joins
Happening = Callable[[Any, random.Random], None]


def draw(rng: random.Random, is_founded: bool, has_logs: bool) -> tuple[list[Happening], list[Happening]]:
    """How the cluster grows, and what happens then. `is_founded`: the cluster begins with two groups, and not without any."""
    growth = [group_joins] * rng.randint(0, 1) if is_founded else [becomes_first_group, group_joins]
    long = rng.choice((happenings.idle_node_frozen, happenings.idle_node_cut_off, happenings.users_with_minority,
                       happenings.users_on_both_sides, happenings.users_on_both_sides, group_cut_off))
    short = [happenings.restart, happenings.kill, happenings.kill, happenings.new_machine, happenings.freeze]
    chosen = [long, *rng.sample(short, 1 + is_founded), *[rng.choice((group_restarts, everything_restarts))] * has_logs]
    rng.shuffle(chosen)
    return growth, chosen


def while_slots_move(happening: Happening) -> Happening:
    def both(life: Any, rng: random.Random) -> None:
        with moving(life, random.Random(rng.random())):
            happening(life, rng)

    both.__name__ = happening.__name__ + '+moves'
    return both


# ------------------------------------------------------------------- operators

def overview(node: Any, timeout_s: float = 20) -> dict[str, Any]:
    rows = [dict(zip(row[::2], row[1::2])) for row in node.ask('ANNEAL', 'GROUPS', timeout_s=timeout_s)]
    return {row['group']: row for row in rows}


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


def send_plan(life: Any, rng: random.Random, at_once: bool) -> bool:
    """An operator at any node drains a group, or fills it again. Now and then one overturns a plan that is being followed."""
    node = rng.choice(life.nodes)
    rows = overview(node, timeout_s=1)
    if not (at_once or rests(rows) or rng.random() < 0.1):
        return False
    words = ['DRAIN', rng.choice(sorted(rows))] if all(row['slots-planned'] for row in rows.values()) else ['REBALANCE']
    words += ['LIMIT', '200kb'] * (rng.random() < 0.3)
    reply = node.ask('ANNEAL', *words, timeout_s=1)
    life.note(f'{node.name}: ANNEAL {" ".join(words)} -> {reply}')
    return isinstance(reply, int)


def rebalance(life: Any) -> None:
    """The last plan may have left a group without keys."""
    life.moves.append([time.monotonic(), math.inf])
    life.repeat(lambda: isinstance(life.nodes[0].ask('ANNEAL', 'REBALANCE'), int), lambda: 'ANNEAL REBALANCE is refused')
    settle(life)
    life.moves[-1][1] = time.monotonic()


@contextlib.contextmanager
def moving(life: Any, rng: random.Random, again: bool = True) -> Iterator[None]:
    """Slots move, again and again. Afterwards the last move must end by itself."""
    def operate() -> None:
        while again and not stopping.wait(rng.uniform(0.2, 1)):
            with contextlib.suppress(Broken):
                send_plan(life, rng, at_once=False)

    life.moves.append([time.monotonic(), math.inf])
    life.repeat(lambda: send_plan(life, rng, at_once=True), lambda: f'no plan is taken: {life.notes[-1]}')
    stopping, operator = threading.Event(), threading.Thread(target=operate, daemon=True)
    operator.start()
    try:
        yield
    finally:
        stopping.set()
        operator.join()
    life.sync()
    settle(life)
    life.moves[-1][1] = time.monotonic()


# ------------------------------------------------------------------ happenings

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


def any_group(life: Any, rng: random.Random) -> list[Any]:
    return life.fellows(rng.choice(life.nodes))


def group_cut_off(life: Any, rng: random.Random) -> None:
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
