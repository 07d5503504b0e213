"""Photos are large and cold, and together more than the memory of a node with an SSD. Some are replaced, and all are viewed late."""
import random
from typing import Any

from apps.application import Application

PHOTO_EVERY_S, PHOTO_BYTES, NAMES, WATCHED = 0.1, 20_000, 250, 20


def content(n: int) -> str:
    return f'{n} '.ljust(10) + random.Random(n).randbytes(PHOTO_BYTES // 2 - 5).hex()


def number(reply: str | None) -> int | str | None:
    """A damaged photo stays a text, which no write has stored."""
    head = (reply or '')[:10].strip()
    return int(head) if head.isdigit() and reply == content(int(head)) else reply and f'{reply[:40]}...'


class Photos(Application):
    prefix = 'photo'
    promises = ('a cold photo is there',)

    def begin(self) -> None:
        self.keys: list[str] = []
        self.schedule.every(PHOTO_EVERY_S, self.store)

    def watched(self) -> list[str]:
        return self.rng.sample(self.keys, min(WATCHED, len(self.keys)))

    def read(self, client: Any, key: str) -> Any:
        return client.ask('read', key, [['GET', key]], number)

    def store(self, client: Any, n: int) -> None:
        if len(self.keys) < NAMES:
            self.keys.append(key := f'photo:{n}')
        else:
            key = self.rng.choice(self.keys[:NAMES // 3])
        client.ask('set', key, [['SET', key, content(n + 1)]], value=n + 1)
        if n % 2:
            self.read(client, self.rng.choice(self.keys))

    @staticmethod
    def judge(history: Any, ops: list[Any], verdict: Any) -> None:
        for read in ops:
            if read.kind != 'read' or not read.answered:
                continue
            sets = [op for op in ops if op.kind == 'set' and op.sent <= read.done]
            source = next((op for op in sets if op.value == read.reply), None)
            verdict.check('a photo was stored', source or read.reply is None, 'photo invented', read)
            known = [op for op in sets if history.knows(read, op)]
            if known:
                is_new = source and all(source.ran_by >= op.sent - history.slack_s - op.lag_s for op in known)  # clocks order the writes
                verdict.check('a cold photo is there', is_new, 'write lost', read, 'after', known[-1])
