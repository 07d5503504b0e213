"""Each process appends lines to a journal of its own, which soon is a long string. No line may be lost, moved or damaged."""
import collections
import itertools
from typing import Any

from apps.application import Application

LINE_EVERY_S, LINE_BYTES, LINES = 0.2, 250, 30


def line_of(n: int) -> str:
    return f'{n} '.ljust(LINE_BYTES - 1, chr(ord('a') + n % 26)) + '\n'


class Journals(Application):
    prefix = 'journal'
    unless_evicted = ('a journal has its lines',)

    def begin(self) -> None:
        self.counts: collections.Counter[Any] = collections.Counter()
        self.current: dict[Any, str] = {}
        self.schedule.every(LINE_EVERY_S, self.append)

    def append(self, client: Any, n: int) -> None:
        if self.counts[client.start] % LINES == 0:
            self.current[client.start] = f'journal:{n}'
        self.counts[client.start] += 1
        key = self.current[client.start]
        client.ask('append', key, [['APPEND', key, line_of(n)]], value=n)

    def watched(self) -> list[str]:
        return list(self.current.values())[-5:]

    @staticmethod
    def judge(history: Any, ops: list[Any], verdict: Any) -> None:
        writes = sorted((op for op in ops if op.kind != 'read'), key=lambda op: op.sent)
        for read in ops:
            if read.kind != 'read' or not read.answered:
                continue
            asked = [op for op in writes if op.sent <= read.done]
            lines = read.reply.value.splitlines(keepends=True) if read.reply else []
            in_order = [line_of(op.value) for op in asked if line_of(op.value) in lines]
            is_chain = all(history.knows(later, op) for op, later in itertools.pairwise(asked))  # of concurrent APPENDs, one wins
            is_sound = lines == in_order if is_chain else sorted(lines) == sorted(in_order)
            verdict.check('no line is invented', is_sound, 'write invented', [line[:8] for line in lines], 'by', read)
            known = [op for op in asked if history.knows(read, op)]
            shown = [op for op in asked if line_of(op.value) in lines]
            for op in shown:
                is_in_place = not op.answered or op.reply == (lines.index(line_of(op.value)) + 1) * LINE_BYTES
                verdict.check('a line keeps its place', is_in_place, 'line moved', op, 'by', read)
            if known and history.keeps(read, asked):
                lost = [op for op in known if op not in shown and all(history.knows(op, s) or history.knows(s, op) for s in shown)]
                verdict.check('a journal has its lines', not lost, 'write lost', lost[:3], 'by', read)
