"""What happens to the link into one region, and what users must see meanwhile.

Progress is measured in the bytes that the link has carried. The count is read before a node is asked, and is held against the node only if
that is still behind. So a slow test makes no node look late."""
import contextlib
import math
import random
import re
import time
from collections.abc import Callable, Iterator
from typing import Any

import events
from apps.articles import USUAL_LOAD
from far import CHANGES, LOGGED_IN, login
from nodes import info, until

BACKLOG_S = 5  # logouts begin when a plain queue would hold them up for so long
FILLING_S = 8  # then writers are too slow for that, as when their requests are passed on to a far group, and get longer pipelines
BURST_MOST = 128  # articles in a pipeline
CATCH_UP_LOAD = 0.25  # the other applications add up to as much
Event = Callable[[Any, random.Random], None]


def draw(rng: random.Random) -> list[Event]:
    fault = rng.choice((events.restart, events.kill, events.new_machine, events.freeze))
    return [link_overloaded, rng.choice((region_catches_up, during_overload(fault)))]


@contextlib.contextmanager
def loaded(life: Any, load: float) -> Iterator[Any]:
    articles = life.applications['article']
    articles.load = load
    life.overloads += [[time.monotonic(), math.inf]] * (load >= 1)
    try:
        yield articles
    finally:
        articles.load = USUAL_LOAD


def carried(life: Any) -> int:
    return int(life.cluster.network.carried()[life.plan.far_region])


def far_nodes(life: Any) -> list[Any]:
    return [node for node in life.nodes if node.region() == life.plan.far_region]


def expect_within(life: Any, link_bytes: float, what: str, behind: Callable[[], Any], load: float = 0) -> None:
    """`behind` must come to name nothing before the link has carried so many more bytes. While the machine stalls, a node may get no
    further, and new writes take the share `load` of the link."""
    def is_over() -> bool:
        life.check()
        stalled_s = sum(ended - began for began, ended in life.stalls[stalls:])
        used, late = carried(life) - before - int(stalled_s * load * life.plan.link_bytes_per_s), behind()
        if late and used > link_bytes:
            raise RuntimeError(f'{what}: still behind after {used} bytes on the link, of {link_bytes:.0f} allowed: {late}')
        return not late

    before, stalls = carried(life), len(life.stalls)
    until(life.patience_s, is_over, lambda: f'{what}: still behind: {behind()}')
    life.note(f'{what}: {carried(life) - before} bytes on the link, of {link_bytes:.0f} allowed')


@contextlib.contextmanager
def without_false_alarms(life: Any) -> Iterator[None]:
    """All nodes run, reach each other, and have one clock."""
    def alarms(node: Any) -> dict[str, int]:
        said = info(node)
        down = re.findall(r'member \w+ at \S+ (?:of group \w+ )?is down', node.server.output())
        return {'members down': len(down), **{name: int(said[name]) for name in ('gossip_time_steps', 'gossip_resets')}}

    before = {node: alarms(node) for node in life.nodes}
    yield
    for node in life.nodes:
        if (after := alarms(node)) != before[node]:
            raise RuntimeError(f'{node.name} takes delay for a fault: {before[node]}, then {after}')


def link_overloaded(life: Any, rng: random.Random) -> None:
    """Logouts must show before the link has carried half of the articles that were written ahead of them."""
    def served() -> list[str]:
        return [f'{key} on {node.name}' for node in far_nodes(life)
                for key, value in zip(keys, node.ask_all([['GET', key] for key in keys])) if value == LOGGED_IN]

    def backlog() -> int:
        return int(articles.link_bytes - carried(life) - before)

    def is_overloaded() -> bool:
        life.go_on(0.3)
        if not served():  # the reads keep them from eviction, unless that is random
            writer.ask_all([login(key, change) for key, change in keys.items()])
            return False
        is_late = time.monotonic() > late
        articles.burst = min(articles.burst + 8 * is_late, BURST_MOST)
        if backlog() >= (wanted / 2 if is_late else wanted):
            return True
        is_held_up = all(life.plan.limits[i] for i in life.plan.far_writers) or any(ended > late for _, ended in life.stalls)
        is_slowed = time.monotonic() > late + FILLING_S and is_held_up
        life.tally.count('link-not-overloaded', is_slowed)
        return is_slowed

    writer, wanted = life.nodes[rng.choice(life.plan.far_writers)], BACKLOG_S * life.plan.link_bytes_per_s
    keys = {f'logout:{change}:{n}': change for change in CHANGES for n in range(3)}
    for key, change in keys.items():
        life.order(writer, *login(key, change))
    life.sync()
    with without_false_alarms(life):
        with loaded(life, rng.choice((1.5, 2, 2))) as articles:
            before, late = articles.link_bytes - carried(life), time.monotonic() + FILLING_S
            until(life.patience_s, is_overloaded, lambda: f'only {backlog()} bytes of articles are ahead of {served()}')
            articles.burst = 0
            life.note(f'{backlog()} bytes of articles are ahead of the logouts')
            writer.ask_all([CHANGES[change](key) for key, change in keys.items()])
            expect_within(life, max(backlog(), wanted) / 2, 'logouts behind articles', served)
        writer.ask_all([['DEL', key] for key in keys])
        life.sync()


@contextlib.contextmanager
def profile_on_its_way(life: Any, rng: random.Random) -> Iterator[Callable[[], None]]:
    """A hash has a photo that needs a second to cross. Yields a visit to its other fields, which must not depend on the photo."""
    def expect(node: Any, commands: list[list[Any]], wanted: list[Any]) -> None:
        if (replies := node.ask_all(commands)) != wanted:
            raise RuntimeError(f'{node.name} answers {commands} with {replies}')

    def visit() -> None:
        for node in far_nodes(life):
            expect(node, [['HGET', key, 'user'], ['HSET', key, node.name, 1], ['EXPIRE', key, 600]], ['ann', 1, 1])

    if life.plan.has_groups or any(life.plan.limits):  # the hash could be in another group, or evicted
        yield lambda: None
        return
    key, photo, writer = 'profile:ann', rng.randbytes(int(life.plan.link_bytes_per_s)), life.nodes[life.plan.far_writers[0]]
    writer.ask('HSET', key, 'user', 'ann', 'photo', photo)
    until(life.patience_s, lambda: all(node.ask('EXISTS', key) for node in far_nodes(life)), lambda: f'{key} does not arrive')
    yield visit
    life.sync()
    for node in life.nodes:
        expect(node, [['HLEN', key], ['HSTRLEN', key, 'photo']], [2 + len(far_nodes(life)), len(photo)])
    writer.ask('DEL', key)


def region_catches_up(life: Any, rng: random.Random) -> None:
    """The load goes on. The region must have all writes and values within the link's bytes of twice the partition's length, and 5 s."""
    def lacks_writes(node: Any) -> bool:
        return any(node.ask('ANNEAL', 'AWAIT', tokens[other], 1000) != 1 for other in life.fellows(node))

    def behind() -> list[str]:
        waiting[:] = [node for node in waiting if lacks_writes(node) or node.lacks_values()]
        return [node.name for node in waiting]

    with loaded(life, CATCH_UP_LOAD), profile_on_its_way(life, rng) as visit:
        waiting, began = far_nodes(life), time.monotonic()
        life.cut_off(waiting, rng.uniform(3, 6), visit)
        tokens = {node: node.ask('ANNEAL', 'TOKEN') for node in life.nodes}
        expect_within(life, (2 * (time.monotonic() - began) + 5) * life.plan.link_bytes_per_s, 'catch-up', behind, 2 * CATCH_UP_LOAD)


def during_overload(event: Event) -> Event:
    def both(life: Any, rng: random.Random) -> None:
        with loaded(life, rng.choice((1, 2))):
            life.go_on(2)
            event(life, rng)
            life.go_on(2)

    both.__name__ = event.__name__ + '+overload'
    return both
