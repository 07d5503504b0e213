"""Banners have one tag, and are in all groups. Their tag must move with them, and one PURGE on any side of a cut must end them all."""
import time
from typing import Any

from history import Op
from nodes import until

BANNERS = 12


class Banners:
    def __init__(self, life: Any) -> None:
        self.life, self.round, self.is_purged = life, 0, False
        self.keys: list[str] = []

    def hang_up(self) -> None:
        self.round, self.is_purged = self.round + 1, False
        self.keys = [f'banner:{self.round}:{n}' for n in range(BANNERS)]
        sent = time.monotonic()
        for key in self.keys:
            self.insist('SET', key, 'sale', 'TAG', f'campaign:{self.round}')
        self.write = Op(self.life.nodes[0].start_, 'set', 'banner:', sent=sent, done=time.monotonic())
        self.life.sync()

    def insist(self, *words: str) -> None:
        """A node may need a moment to reach a group that it hears again."""
        self.life.repeat(lambda: self.life.nodes[0].ask(*words) in ('OK', *range(BANNERS + 1)), lambda: f'{words} fails')

    def purge(self, node: Any) -> None:
        if self.keys and not self.is_purged:
            self.is_purged = True
            node.ask('PURGE', f'campaign:{self.round}')

    def expect(self, value: str | None) -> None:
        def shown() -> dict[str, Any]:
            return {node.name: node.ask('MGET', *self.keys) for node in self.life.nodes}

        until(self.life.patience_s, lambda: all(values == [value] * BANNERS for values in shown().values()),
              lambda: f'all banners should be {value}: {shown()}')

    def are_kept(self) -> bool:
        start, now = self.life.nodes[0].start_, time.monotonic()
        return not any(self.life.plan.limits) or self.life.history().keeps(Op(start, 'read', 'banner:', sent=now, done=now), [self.write])

    def judge(self) -> None:
        """All nodes hear each other."""
        if not self.keys:
            return
        if not self.is_purged and self.are_kept():
            self.expect('sale')
        self.purge(self.life.nodes[self.round % len(self.life.nodes)])
        self.expect(None)
        self.insist('DEL', *self.keys)
        self.keys = []
