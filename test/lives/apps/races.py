"""Commands that conflict during a partition, by the events of absences.py. No option for keys applies to them.

The name of a key tells its story. *Home* acts first, and the partitioned node, *far*, some seconds later."""
import collections

from apps.application import Application
from users import seen

EACH, TTL_S = 3, 3600
EXPIRE = ['EXPIRE', TTL_S]
HSET_IF_THERE = "if redis.call('EXISTS', KEYS[1]) == 1 then redis.call('HSET', KEYS[1], unpack(ARGV)) end"
LOG_IN, LOG_OUT, SAVE = [['SET', 'ann', 'EX', TTL_S]], [['DEL']], [['SET', 'saved', 'XX', 'EX', TTL_S]]
FILL_HASH = [['HSET', 'user', 'ann', 'book', 1], EXPIRE]

# `fill` runs before the partition. `wanted` is what `read` answers afterwards, and `fault` is the name of any other answer.
Story = collections.namedtuple('Story', 'fill home far read wanted fault')
STORIES = {
    'logout': Story(LOG_IN, LOG_OUT, SAVE, ['GET'], None, 'logout undone'),
    'far-logout': Story(LOG_IN, SAVE, LOG_OUT, ['GET'], None, 'logout undone'),
    'hash-logout': Story(FILL_HASH, LOG_OUT, [['EVAL', HSET_IF_THERE, 'user', 'saved']], ['HKEYS'], None, 'logout undone'),
    'old-string': Story([], LOG_IN, LOG_OUT, ['GET'], None, 'delete undone'),
    'new-login': Story(LOG_IN, LOG_OUT, [['DEL'], ['SET', 'ben', 'EX', TTL_S]], ['GET'], 'ben', 'write lost'),
    'cart': Story(FILL_HASH, LOG_OUT, [['HSET', 'pen', 1], ['EVAL', HSET_IF_THERE, 'pen', 2], EXPIRE], ['HKEYS'], ['pen'], 'write lost'),
    'score': Story([['ZADD', 5, 'ann'], EXPIRE], [['ZADD', 'GT', 20, 'ann']], [['ZADD', 'GT', 10, 'ann']], ['ZSCORE', 'ann'], '20',
                   'best score lost'),
    'name': Story([], [['SET', 'ann', 'NX', 'EX', TTL_S]], [['SET', 'ben', 'NX', 'EX', TTL_S]], ['GET'], 'ann', 'earlier value replaced'),
}


def story_of(key):
    return STORIES[key.split(':')[1]]


def on_key(key, name, *args):
    return [name, args[0], 1, key, *args[1:]] if name == 'EVAL' else [name, key, *args]


class Races(Application):
    prefix = 'race'

    def begin(self):
        self.keys = []

    def watched(self):
        return self.keys

    def read(self, client, key):
        return client.read(key, *story_of(key).read)

    def act(self, client, kind):
        """Runs the commands that each story has for `kind`, in one transaction."""
        for key in self.keys:
            if commands := getattr(story_of(key), kind):
                client.ask(kind, key, [on_key(key, *words) for words in (story_of(key).read, ['PTTL'], *commands)],
                           lambda *replies: seen(*replies[:2]))

    def fill(self, home):
        self.keys = [f'race:{story}:{self.rng.getrandbits(32)}' for story in STORIES for _ in range(EACH) if self.plan.runs_this_build]
        self.act(home, 'fill')

    @staticmethod
    def judge(history, ops, verdict):
        story, writes = story_of(ops[0].key), [op for op in ops if op.kind != 'read']
        kinds = [kind for kind in ('fill', 'home', 'far') if getattr(story, kind)]
        if [op.kind for op in writes] != kinds or (story.fill and not all(op.reply for op in writes[1:2])):
            return
        for read in ops:
            if read.kind != 'read' or not read.answered or not all(is_everywhere(history, read, op) for op in writes):
                continue
            value = read.reply.value if read.reply else None
            if (story.wanted is None and all(op.reply for op in writes[1:])) or history.keeps(read, writes):
                verdict.check('a race ends as promised', value == story.wanted, story.fault, read, 'after', writes)


def is_everywhere(history, read, write):
    """A node removes a write that has lost when it has both sides. The next Sync brings that removal to the others."""
    at = history.spread_by(write) if write.answered else None
    return at is not None and any(sync.done <= read.sent and history.has_reached(read, sync) for sync in history.syncs[at + 1:])
