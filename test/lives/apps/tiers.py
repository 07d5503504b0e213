"""An operator watches the nodes with an SSD. A life in which no value comes back from one shows nothing about it.

Where the SSDs have room for all, the operator also moves all values there again and again, so that the hot keys of the other
applications go that way too."""
import collections
import re
from typing import Any

from apps.application import Application
from apps.ballast import judge_growth

MEASURE_EVERY_S, MOVE_EVERY_S = 1, 2.5

Usage = collections.namedtuple('Usage', 'used_memory maxmemory ssd_used_bytes ssd_limit_bytes ssd_reads ssd_damaged')


def usage(info: str) -> Usage:
    said = dict(re.findall(r'^(\w+):(\d+)', info, re.M))
    return Usage(*(int(said[name]) for name in Usage._fields))


class Tiers(Application):
    prefix = 'tier'
    promises = ('values come back from the SSD',)

    def begin(self) -> None:
        self.schedule.on_each_node(MEASURE_EVERY_S, self.measure)
        if self.plan.ssds_have_room and self.plan.draw('moves all', False, True, True):
            self.schedule.on_each_node(MOVE_EVERY_S, self.move_all)

    def measure(self, client: Any) -> None:
        if client.node.has_ssd:
            client.ask('measure', f'tier:{client.start}', [['INFO', 'memory', 'ssd']], usage)

    def move_all(self, client: Any) -> None:
        if client.node.has_ssd:
            client.ask('move', f'tier:{client.start}', [['DEBUG', 'EVICT']])

    def try_harder(self, client: Any) -> None:
        """A node whose group has few keys does not fill up."""
        self.move_all(client)

    def read(self, client: Any, key: str) -> None:
        return None

    @staticmethod
    def judge(history: Any, ops: list[Any], verdict: Any) -> None:
        measures = [op for op in ops if op.kind == 'measure' and op.answered]
        judge_growth(history, [(op, op.reply.used_memory / op.reply.maxmemory) for op in measures], verdict)
        for op in ops:
            if op.kind == 'measure' and op.answered:
                said = op.reply
                verdict.check('the files keep their limit', said.ssd_used_bytes <= said.ssd_limit_bytes, 'limit exceeded', op)
                verdict.tried['values come back from the SSD'] += said.ssd_reads > 0
                verdict.tried['damaged records are met'] += said.ssd_damaged > 0
