"""Records are cold keys of every type, in several databases. A few visits come to each, long after each other, and on any node.

A visit reads the record, or adds a numbered part to it. Part 3 of a counter is an increment of 2**3, so a value always tells which writes
it has. A string has one part, and a visit stores it only if the key is absent."""
import collections

from apps.application import Application
from apps.ballast import DATABASES

RECORD_EVERY_S, PAUSES_S, VISITS = 0.12, (1, 20), (0, 1, 2, 3)
FIRST = (0, 1, 2)  # the parts of a new record
LARGE, LARGE_BYTES, LARGE_EVERY = 9, 4000, 10  # a part that some strings have
PART_BYTES, WATCHED = 300, 30
AT_TIMES_DECIDED = ('record:0:counter:', 'record:1:hash:')  # a script must have a decided key in KEYS


def text(part):
    return str(part).ljust(LARGE_BYTES if int(part) == LARGE else PART_BYTES, '.')


def numbers(texts):
    """A damaged part stays a text, which no write has stored."""
    return [int(t[0]) if t[:1].isdigit() and t == text(t[0]) else t for t in texts]


def bits(reply):
    return [bit for bit in range(64) if int(reply) >> bit & 1]


# add(key, part) and read(key) are commands. parts(reply) are those that a read has found, if it has found the key.
Type = collections.namedtuple('Type', 'add read parts')
TYPES = {
    'counter': Type(lambda key, p: ['INCRBY', key, 1 << p], lambda key: ['GET', key], bits),
    'string': Type(lambda key, p: ['SET', key, text(p), 'NX'], lambda key: ['GET', key], lambda reply: numbers([reply])),
    'hash': Type(lambda key, p: ['HSET', key, p, text(p)], lambda key: ['HVALS', key], numbers),
    'counters': Type(lambda key, p: ['HINCRBY', key, p, 1 << p], lambda key: ['HVALS', key], lambda reply: sum(map(bits, reply), [])),
    'set': Type(lambda key, p: ['SADD', key, text(p)], lambda key: ['SMEMBERS', key], numbers),
    'zset': Type(lambda key, p: ['ZADD', key, p, text(p)], lambda key: ['ZRANGE', key, 0, -1], numbers),
    'list': Type(lambda key, p: ['RPUSH', key, text(p)], lambda key: ['LRANGE', key, 0, -1], numbers),
    'stream': Type(lambda key, p: ['XADD', key, '*', 'part', text(p)], lambda key: ['XRANGE', key, '-', '+'],
                   lambda reply: numbers(entry[1][1] for entry in reply)),
}
# Runs the commands in ARGV. Each is its number of words, and then these words.
RUN = """local replies, at = {}, 1
while at <= #ARGV do
    replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, at + ARGV[at]))
    at = at + ARGV[at] + 1
end
return replies"""

# What a visit has found before it wrote: the reply to EXISTS, or None if it did not ask, and the parts.
Found = collections.namedtuple('Found', 'exists parts')


def place(key):
    _, db, name, _ = key.split(':')
    return int(db), TYPES[name]


class Records(Application):
    prefix = 'record'

    @classmethod
    def promised(cls, limits):
        are_kept = limits.large or limits.is_volatile or not limits
        return ('a record is whole', 'a cold record is there' if are_kept else 'a vanished record is written again')

    def begin(self):
        self.keys, self.unvisited = [], []
        self.schedule.every(RECORD_EVERY_S * (4 if self.plan.has_groups else 1), self.create)  # reads cross the network there

    def watched(self):
        return self.rng.sample(self.keys, min(WATCHED, len(self.keys)))

    def read(self, client, key):
        return self.ask(client, key, 'transaction', ())

    def try_harder(self, client):
        """A node with an SSD keeps small records for longer than their visits last."""
        if self.unvisited and client.node.i == 0:  # more are created than are taken, so each is older than the last
            self.ask(client, self.unvisited.pop(0), 'transaction', FIRST[:1])

    def create(self, client, n):
        if n % LARGE_EVERY == 0:
            self.unvisited.append(key := f'record:0:string:{n}')
            self.ask(client, key, 'transaction', (LARGE,))
            return
        name = self.rng.choice(['counter'] * 3 + list(TYPES))
        key = f'record:{self.rng.choice(DATABASES)}:{name}:{n}'
        self.keys.append(key)
        self.ask(client, key, 'transaction', FIRST[:1] if name == 'string' else FIRST)
        self.come_again(key, len(FIRST), self.rng.choice(VISITS))

    def come_again(self, key, part, left):
        if left:
            self.schedule.after(self.rng.uniform(*PAUSES_S), self.visit, key, part, left)

    def visit(self, client, key, part, left):
        self.come_again(key, part + 1, left - 1)
        how = self.rng.choice(('plain', 'transaction', 'script', 'script' if key.startswith(AT_TIMES_DECIDED) else 'undeclared'))
        self.ask(client, key, how, (part,) if self.rng.random() < 0.6 else ())

    def ask(self, client, key, how, parts):
        """A plain request is one command, so a plain write finds nothing. Other requests read the record, and then add the parts."""
        db, type_ = place(key)
        adds = [type_.add(key, part) for part in parts]

        def found(exists, reply, *_):
            return Found(exists, sorted(type_.parts(reply) if reply else (), key=str))

        if how == 'plain' and adds:
            return client.ask(how, key, adds, lambda _: None, parts, db=db)
        if how == 'plain':
            return client.ask(how, key, [type_.read(key)], lambda reply: found(None, reply), parts, db=db)
        commands = [['EXISTS', key], type_.read(key), *adds]
        if how == 'transaction':
            return client.ask(how, key, commands, found, parts, db=db)
        declared = [1, key] if how == 'script' else [0]
        words = [word for command in commands for word in (len(command), *command)]
        return client.ask(how, key, [['EVAL', RUN, *declared, *words]], lambda replies: found(*replies), parts, db=db)

    @staticmethod
    def judge(history, ops, verdict):
        writes = [op for op in ops if op.value]
        for read in ops:
            if not read.answered or not read.reply:
                continue
            earlier = [op for op in writes if op is not read and op.sent <= read.done]
            parts, asked = read.reply.parts, {part for op in earlier for part in op.value}
            true = set(parts) <= asked and len(set(parts)) == len(parts)
            verdict.check('a record was written', true, 'record invented', read, 'after', earlier)
            agree = read.reply.exists in (None, bool(parts))
            verdict.check('commands agree on a record', agree, 'record there and absent', read)
            known = [op for op in earlier if history.knows(read, op)]
            if known and (parts or read.kind != 'plain' or not history.allows(history.limits.miss_excuse(read))):
                (judge_string if ':string:' in read.key else judge_parts)(history, read, known, earlier, verdict)


def judge_presence(history, read, earlier, there, verdict):
    if history.keeps(read, earlier):
        verdict.check('a cold record is there', there, 'record lost', read, 'after', earlier)
    elif not read.reply.parts and read.value:
        verdict.tried['a vanished record is written again'] += 1


def judge_string(history, read, known, earlier, verdict):
    """SET NX stores nothing if it finds a string, which may be lost later with its process. So only a write that found none counts."""
    if any(op.reply and not op.reply.parts for op in known):
        judge_presence(history, read, earlier, read.reply.parts, verdict)


def judge_parts(history, read, known, earlier, verdict):
    """The parts that one visit has seen and written can only vanish together."""
    parts, due = set(read.reply.parts), {part for op in known for part in op.value}
    judge_presence(history, read, earlier, due <= parts, verdict)
    for op in earlier:
        together = set(op.value) | set(op.reply.parts if op.reply else ())
        if parts & together and (op in known or parts & set(op.value)):
            verdict.check('a record is whole', together & due <= parts, 'record not whole', read, 'after', earlier)
