"""The two leaves of a life, and their faults, which come beside those of the members."""
import contextlib
import functools
import math
import os
import random
import threading
import time
from collections.abc import Iterator
from typing import Any

import apps
from apps.prices import STALE_S
from edge_users import LeafWorker
from nodes import TAINTS, Connection, info, servers, until
from shared import Start
from uplinks import Uplink

USER = ('edge', 'on', '>secret', '+@all', 'allkeys', '&probe')
MAXMEMORY = ('32mb', '1mb')
PAGES, PAGE_BYTES, PAGES_DATABASE = 20, 10_000, 9  # PAGE_BYTES: after compression


class Leaf:
    def __init__(self, life: Any, number: int) -> None:
        self.life, self.cluster, self.name, self.maxmemory = life, life.cluster, f'leaf{number}', MAXMEMORY[number]
        self.dir = os.path.join(life.cluster.dir, self.name)
        self.port, self.memcached_port = servers.free_port(), servers.free_port()
        self.uplink = Uplink(life.nodes, lambda node: node.tls_port or node.port)
        self.troubles = [[time.monotonic(), math.inf]]  # the first lasts until the members take leaves
        self.habits: list[Any] = []
        self.start_: Any = None
        self.server: Any = None
        self.starts = 0
        self.ends: list[float] = []
        os.makedirs(self.dir)
        with open(os.path.join(self.dir, 'password'), 'w') as f:
            f.write('secret\n')

    def command(self) -> list[str]:
        rules = ' '.join(f'price:{name}: {seconds * 1000}' for name, seconds in STALE_S.items())
        words = [self.life.program, '--port', self.port, '--memcached-port', self.memcached_port, '--upstream', self.uplink.addresses,
                 '--dir', self.dir, '--threads', 2, '--maxmemory', self.maxmemory, '--leaf-stale-ms', rules]
        if self.life.plan.shares_users:
            words += ['--upstream-user', USER[0], '--upstream-password-file', os.path.join(self.dir, 'password')]
        if self.cluster.authority:
            words += ['--upstream-tls', 'yes', *self.cluster.authority.server_options()]
        return [str(word) for word in words]

    def start(self) -> None:
        start: Any = Start(self.name, self.starts, False, time.monotonic())
        start.troubles, self.starts = self.troubles, self.starts + 1
        start.gives_up = not self.life.plan.leaves_wait
        self.server = servers.Server(self.command(), self.port, self.dir)
        self.start_ = start

    def kill(self) -> None:
        self.start_ = None
        self.ends.append(time.monotonic())
        self.server.kill()

    def stop(self) -> None:
        self.start_ = None
        self.ends.append(time.monotonic())
        if code := self.server.stop():
            self.cluster.complaints.append(f'{self.name} stopped with exit code {code}')

    def ask_all(self, commands: list[list[Any]]) -> list[Any]:
        with contextlib.closing(Connection(self.port, self.life.patience_s)) as connection:
            connection.send(commands)
            return [connection.reply() for _ in commands]

    def ask(self, *words: Any) -> Any:
        return self.ask_all([list(words)])[0]

    @property
    def has_users(self) -> bool:
        """An event that keeps users from a member also keeps those of its leaves away."""
        dials = self.uplink.dials_since(time.monotonic())
        return len(dials) == 1 and dials[0].node.has_users

    def waits_since(self) -> float:
        """When its wait for missing writes has begun. math.inf: that wait may have no end."""
        return math.inf if self.life.plan.leaves_wait else self.uplink.dials[-1].began

    def await_upstream(self) -> None:
        until(2 * self.life.patience_s, lambda: self.ask('PUBLISH', 'probe', '') == 0,
              lambda: f'{self.name} stays offline: {self.ask("INFO", "leaf")}')

    @contextlib.contextmanager
    def trouble(self, what: str) -> Iterator[None]:
        self.life.note(f'{self.name}: {what}')
        self.troubles.append(span := [time.monotonic(), math.inf])
        yield
        self.await_upstream()
        span[1] = time.monotonic()
        self.life.note(f'{self.name}: {what} is over')


def link_cut(leaf: Leaf, rng: random.Random) -> None:
    leaf.uplink.is_up.clear()
    time.sleep(rng.choice((1.5, 1.5, 4, 4, 7, 7, 20)))
    leaf.uplink.is_up.set()


def link_slow(leaf: Leaf, rng: random.Random) -> None:
    leaf.uplink.delay_s = rng.choice((0.05, 0.2, 0.7))
    time.sleep(5)
    leaf.uplink.delay_s = 0


def partitioned_nodes(life: Any) -> set[str]:
    return {name for outage in life.outages if outage.how == 'cut' and outage.ended == math.inf for name in outage.away}


def upstream_changes(leaf: Leaf, _: random.Random) -> None:
    """In a partition, the leaf goes to the other side, which lacks writes that it has shown."""
    for dial in leaf.uplink.dials_since(time.monotonic()):
        away = partitioned_nodes(leaf.life) or {dial.node.name}
        leaf.uplink.barred += [node for node in leaf.life.nodes if (node.name in away) == (dial.node.name in away)]
        dial.hang_up()
    time.sleep(1.5)
    leaf.uplink.barred.clear()


def restart(leaf: Leaf, rng: random.Random) -> None:
    rng.choice((leaf.kill, leaf.stop))()
    leaf.start()


def browse(rng: random.Random, client: Any) -> None:
    """Copies of absent keys with long names fill the small leaf."""
    client.connection.ask('MGET', *('absent:' + rng.randbytes(500).hex() for _ in range(20)))


def pages_outlast_a_cut(life: Any, leaf: Leaf) -> None:
    """The cluster is whole. Full members may evict pages, and the leaf then owes only the others."""
    def on(server: Any, commands: list[list[Any]]) -> list[Any]:
        return list(server.ask_all([['SELECT', PAGES_DATABASE], *commands])[1:])

    def shown(server: Any) -> list[Any]:
        return on(server, [['GET', key] for key in keys])

    def await_equal(why: str) -> None:
        until(life.patience_s, lambda: shown(leaf) == shown(member), lambda: f'{leaf.name} {why}')

    member, rng = life.nodes[0], random.Random(life.plan.seed)
    keys, pages = [f'price:page:kept{n}' for n in range(PAGES)], [rng.randbytes(PAGE_BYTES).hex() for _ in range(PAGES)]
    on(member, [['SET', key, page, 'EX', 600] for key, page in zip(keys, pages)])
    life.sync()
    await_equal('does not get the pages')
    on(leaf, [['GET', 'price:live:kept']])
    with leaf.trouble('offline with pages'):
        leaf.uplink.is_up.clear()
        until(life.patience_s, lambda: info(leaf)['upstream_online'] == '0', lambda: f'{leaf.name} does not notice the cut')
        time.sleep(STALE_S['live'])
        refusals = on(leaf, [['GET', 'price:live:kept'], ['SET', keys[1], 'offline']])
        lacks = [(key, str(copy)[:100]) for key, copy, page in zip(keys, shown(leaf), shown(member)) if page and copy != page]
        if lacks or not all(str(reply).startswith('TRYAGAIN') for reply in refusals):
            raise RuntimeError(f'offline, {leaf.name} lacks {lacks}, and answers a live price and a write with {refusals}')
        on(member, [['SET', keys[0], 'changed', 'EX', 600]])
        before = leaf.uplink.bytes
        leaf.uplink.is_up.set()
    await_equal('keeps a page that has changed')
    if (carried := leaf.uplink.bytes - before) > PAGES * PAGE_BYTES // 2:
        raise RuntimeError(f'{leaf.name} has not kept its pages: its link has carried {carried} bytes')
    life.repeat(lambda: on(member, [['FLUSHDB']]) == ['OK'], lambda: 'FLUSHDB fails')
    await_equal('keeps pages after FLUSHDB')


class Edge(threading.Thread):
    def __init__(self, life: Any) -> None:
        super().__init__(daemon=True)
        self.life, self.stopping, self.failure = life, threading.Event(), ''
        self.leaves = [Leaf(life, number) for number in range(len(MAXMEMORY))]

    def begin(self) -> None:
        life = self.life
        life.begin_applications(apps.WITH_LEAVES)
        self.leaves[-1].habits.append((0.3, functools.partial(browse, random.Random(life.plan.seed))))
        for leaf in self.leaves:
            leaf.start()
            leaf.habits.append((0.2, life.applications['price'].view))
            life.workers.append(LeafWorker(leaf, life.schedule, life.ops, life.plan.seed))

    def begin_faults(self) -> None:
        for leaf in self.leaves:
            leaf.await_upstream()
            leaf.troubles[0][1] = time.monotonic()
        self.start()

    def run(self) -> None:
        rng = random.Random(f'{self.life.plan.seed} faults of leaves')
        try:
            while not self.stopping.wait(rng.uniform(1, 4)):
                faults = [link_cut, link_cut, link_slow, restart] + [upstream_changes] * (20 if partitioned_nodes(self.life) else 3)
                leaf, fault = rng.choice(self.leaves), rng.choice(faults)
                with leaf.trouble(fault.__name__):
                    fault(leaf, rng)
        except Exception as e:
            self.failure = repr(e)

    def check(self) -> None:
        if self.failure:
            raise RuntimeError(self.failure)
        for leaf in self.leaves:
            if (start := leaf.start_) and leaf.server.process.poll() is not None and start is leaf.start_:
                raise RuntimeError(f'{start} died by itself: {leaf.server.output()[-1500:]}')

    def end_faults(self) -> None:
        self.stopping.set()
        self.join()

    def judge_end(self) -> None:
        """The users have stopped, so the link carries little else than the pages."""
        pages_outlast_a_cut(self.life, self.leaves[0])
        for leaf in self.leaves:
            leaf.stop()
            lines = leaf.server.output().splitlines()
            self.life.cluster.complaints += [f'{leaf.name}: {line}' for line in lines if any(taint in line for taint in TAINTS)]

    def end(self) -> None:
        """However things stand."""
        self.stopping.set()
        if self.is_alive():
            self.join(10)
        for leaf in self.leaves:
            if leaf.server:
                leaf.server.discard()
            leaf.uplink.close()
