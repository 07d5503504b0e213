"""Articles are large, and are rewritten all the time, at a share of the link into one region. All nodes read them.

Each has a small marker in its shard, which gets the article's version with it or after it. So a reader can tell a replaced article."""
import collections
import itertools
import random
import time
from typing import Any

from apps.application import Application
from apps.ballast import BEYOND_LIFE_S, DATABASES
from history import ARTICLE_BYTES

NAMES, WATCHED, PIPELINE = 48, 8, 16
LINK_BYTES = ARTICLE_BYTES * 7 // 8  # ASCII that is random cannot be compressed further
USUAL_LOAD, READ_EVERY_S, TTL_S = 0.05, 0.5, 3
CATCHES_UP_S = 0.5  # a writer that was held up for longer leaves articles out
ASCII = bytes(range(128)) * 2
STORE = "redis.call('SET', KEYS[1], unpack(ARGV, 2)) return redis.call('SET', KEYS[2], ARGV[1])"

Versions = collections.namedtuple('Versions', 'marker article')


def content(version: int) -> str:
    return f'{version:<10}' + random.Random(version).randbytes(ARTICLE_BYTES - 10).translate(ASCII).decode()


def version_of(text: str | None) -> int | str | None:
    """A damaged article stays a text, which no write has stored."""
    head = (text or '')[:10].strip()
    return int(head) if head.isdigit() and text == content(int(head)) else text and f'{text[:40]!r}...'


def name(n: int) -> str:
    return f'article:{DATABASES[n % len(DATABASES)]}:{{{n}}}'


def database(key: str) -> int:
    return int(key.split(':')[1])


class Articles(Application):
    prefix = 'article'
    promises = ('a replaced article is not served',)

    def begin(self) -> None:
        self.load, self.versions = USUAL_LOAD, itertools.count(1)
        self.burst = 0  # if not 0, writers send pipelines of so many requests without a pause
        self.due = dict.fromkeys(self.plan.far_writers, 0.0)
        self.written = dict.fromkeys(self.plan.far_writers, 0)
        self.schedule.on_each_node(0, self.write)
        self.schedule.on_each_node(READ_EVERY_S, self.view)

    @property
    def link_bytes(self) -> int:
        """Of all that were written so far."""
        return sum(self.written.values()) * LINK_BYTES

    def watched(self) -> list[str]:
        return [name(n) for n in self.rng.sample(range(NAMES), WATCHED)]

    def read(self, client: Any, key: str) -> Any:
        return client.ask('read', key, [['MGET', key + ':marker', key]],
                          lambda reply: Versions(int(reply[0] or 0), version_of(reply[1])) if any(reply) else None, db=database(key))

    def view(self, client: Any) -> None:
        """A read may wait for its value, so writers do not read while they have to fill the link."""
        if client.node.has_users and (client.node.i not in self.due or self.load == USUAL_LOAD):
            self.read(client, name(self.rng.randrange(NAMES)))

    def write(self, client: Any) -> None:
        """Each article has one writer. The pipeline keeps the rate up beside slow disks and far groups."""
        i, now, writers, requests = client.node.i, time.monotonic(), self.plan.far_writers, []
        while i in writers and client.node.has_users and (self.due[i] <= now or self.burst):
            pause_s = len(writers) * LINK_BYTES / (self.load * self.plan.link_bytes_per_s)
            self.due[i] = min(max(self.due[i], now - CATCHES_UP_S), now) + pause_s
            requests += self.store(name((self.written[i] * len(writers) + writers.index(i)) % NAMES))
            self.written[i] += 1
            if len(requests) >= max(PIPELINE, self.burst):
                client.pipeline(requests)
                requests = []
        client.pipeline(requests)

    def store(self, key: str) -> list[Any]:
        version, ttl_s, db = next(self.versions), self.rng.choice((None, None, TTL_S)), database(key)
        expiry_s = ttl_s or BEYOND_LIFE_S * self.plan.is_volatile
        value, mark = [content(version)] + ['EX', expiry_s] * bool(expiry_s), ['SET', key + ':marker', version]
        ways = {'script': [['EVAL', STORE, 2, key, key + ':marker', version, *value]], 'transaction': [['SET', key, *value], mark]}
        if not self.plan.has_groups:  # two requests might be passed on to two nodes
            ways['plain'] = [['SET', key, *value]]
        way = self.rng.choice(sorted(ways))
        marks = [('mark', key, [mark], str, version, None, db)] * (way == 'plain')
        return [('set', key, ways[way], lambda *_: way, version, ttl_s, db), *marks]

    def delete_all(self, client: Any) -> None:
        """So the nodes must give their memory back."""
        for key in map(name, range(NAMES)):
            client.ask('delete', key, [['DEL', key, key + ':marker']], db=database(key))

    @staticmethod
    def judge(history: Any, ops: list[Any], verdict: Any) -> None:
        for read in ops:
            if read.kind != 'read' or not read.answered:
                continue
            writes = [op for op in ops if op.kind in ('set', 'delete') and op.sent <= read.done]
            sets = {op.value: op for op in writes if op.kind == 'set'}
            marker, article = read.reply or Versions(0, None)
            source = sets.get(article)
            verdict.check('an article was stored', source or article is None, 'article invented', read)
            shown = [op for op in writes if op.value == marker or history.knows(read, op)]
            if source and len(writes) > 1:
                later = [op for op in shown if history.knows(op, source)]
                verdict.check('a replaced article is not served', not later, 'replaced article served', read, 'after', later[:1])
            if writes and must_be_there(history, read, writes):
                verdict.check('an article arrives', article == writes[-1].value, 'article missed', read, 'after', writes[-1])


def must_be_there(history: Any, read: Any, writes: list[Any]) -> bool:
    """An article may be missed while it is on its way, but not once the node has caught up with its last version."""
    last = writes[-1]
    is_due = last.kind == 'set' and not last.ttl_s and history.knows(read, last) and all(history.knows(last, op) for op in writes[-2:-1])
    return bool(is_due and history.keeps(read, [last]) and not history.allows(history.limits.miss_excuse(read)))
