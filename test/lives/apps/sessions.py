"""Sliding sessions of every type. Each visit prolongs one. In the end its user goes away, logs out, or asks to be remembered."""
import collections

from apps.application import Application
from history import FOR_EVER, Seen, ends_within, lives_until, outlives
from users import seen

TTL_S, REMEMBERED_S, REVOKED_S = 4, 3600, 3600
LOGIN_EVERY_S, VISIT_EVERY_S, STAYS_S = 0.4, 0.9, (1, 20)
FIRST = ('user', 'role', 'token')  # the members that a login stores

# add(key, member) and read(key) are commands. members(reply) are those that a read has found.
Type = collections.namedtuple('Type', 'add read members')
TYPES = {
    'string': Type(None, lambda key: ['GET', key], lambda reply: (reply or '').split()),
    'hash': Type(lambda key, m: ['HSET', key, m, 1], lambda key: ['HKEYS', key], list),
    'set': Type(lambda key, m: ['SADD', key, m], lambda key: ['SMEMBERS', key], list),
    'zset': Type(lambda key, m: ['ZADD', key, 1, m], lambda key: ['ZRANGE', key, 0, -1], list),
    'list': Type(lambda key, m: ['RPUSH', key, m], lambda key: ['LRANGE', key, 0, -1], list),
    'stream': Type(lambda key, m: ['XADD', key, '*', m, 1], lambda key: ['XRANGE', key, '-', '+'], lambda reply: [e[1][0] for e in reply]),
}
# A visit must not make a session that has ended anew.
ADD_IF_THERE = "if redis.call('EXPIRE', KEYS[1], ARGV[1]) == 1 then redis.call(ARGV[2], KEYS[1], unpack(ARGV, 3)) end"


def type_of(key):
    return TYPES[key.split(':')[1]]


class Sessions(Application):
    prefix, runs_on_leaves = 'sess', True
    promises = ('a session is whole', 'a session ends', 'a logout stays')
    unless_evicted = ('a prolonged session is there',)

    def begin(self):
        self.keys = []
        self.schedule.every(LOGIN_EVERY_S, self.login)

    def watched(self):
        return self.keys[-60:]

    def read(self, client, key):
        return self.show(client, 'read', key, [])

    def show(self, client, kind, key, commands, value=None, ttl_s=None):
        """Runs commands, and reads the session in the same transaction."""
        def meaning(*replies):
            return seen(sorted(type_of(key).members(replies[-2])), replies[-1])
        return client.ask(kind, key, commands + [type_of(key).read(key), ['PTTL', key]], meaning, value, ttl_s)

    def login(self, client, n):
        key = f'sess:{self.rng.choice(["string", "string", "hash", *TYPES])}:{n}'
        self.keys.append(key)
        end = (self.logout, self.remember, None, self.persist)[n % 4]
        self.schedule.after(VISIT_EVERY_S, self.visit, key, int(self.rng.uniform(*STAYS_S) / VISIT_EVERY_S), end)
        add = type_of(key).add
        store = [add(key, m) for m in FIRST] + [['EXPIRE', key, TTL_S]] if add else [['SET', key, ' '.join(FIRST), 'EX', TTL_S]]
        self.show(client, 'login', key, store, FIRST, TTL_S)

    def visit(self, client, key, left, end):
        if left:
            self.schedule.after(VISIT_EVERY_S, self.visit, key, left - 1, end)
            self.prolong(client, key, TTL_S, f'item{left}')
        elif end:
            end(client, key)

    def prolong(self, client, key, ttl_s, member):
        add = type_of(key).add
        how = self.rng.choice(('expire', 'add') if add else ('expire', 'getex', 'touch', 'store'))
        if how == 'touch':
            client.memcached(how, key, f'touch {key} {ttl_s}', {'TOUCHED': Seen(None, None), 'NOT_FOUND': None}, ttl_s)
        elif how == 'add':
            name, _, *args = add(key, member)
            self.show(client, how, key, [['EVAL', ADD_IF_THERE, 1, key, ttl_s, name, *args]], (member,), ttl_s)
        else:
            command = {'expire': ['EXPIRE', key, ttl_s], 'getex': ['GETEX', key, 'EX', ttl_s],
                       'store': ['SET', key, ' '.join(FIRST), 'XX', 'EX', ttl_s]}[how]
            self.show(client, how, key, [command], None, ttl_s)

    def remember(self, client, key):
        self.prolong(client, key, REMEMBERED_S, 'remembered')

    def persist(self, client, key):
        client.ask('persist', key, [['PERSIST', key]], lambda done: Seen(None, None) if done else None, ttl_s=FOR_EVER)

    def logout(self, client, key):
        """Another tab of the user goes on for some visits."""
        self.schedule.after(0, self.visit, key, 4, None)
        how = self.rng.choice(('DEL', 'UNLINK', 'EXPIRE', 'REVOKE')) if self.plan.final_deletes else 'REVOKE'
        if how == 'EXPIRE':
            client.ask('expire now', key, [[how, key, 0]])
        else:
            client.ask('logout', key, [[how, key] + ['EX', REVOKED_S] * (how == 'REVOKE')])

    @staticmethod
    def judge(history, ops, verdict):
        logouts = [op for op in ops if op.kind in ('logout', 'expire now')]
        final = [op for op in logouts if op.kind == 'logout' or op.reply == 1]
        visits = [op for op in ops if op not in logouts]
        writes = [op for op in visits if op.ttl_s is not None and (op.reply or not op.answered)]
        sets = [op for op in writes if op.kind == 'store']
        ends = {op: lives_until(history, op, writes, sets) for op in writes}
        missed = [op for op in visits if not op.reply and history.given_up(op, ops)]  # a visit then deletes the older string
        for read in visits:
            if not read.answered or (read.kind == 'persist' and not read.reply):  # PERSIST also says 0 of a key without an expiry
                continue
            logout = next((op for op in final if history.knows(read, op)), None)
            if logout:
                verdict.check('a logout stays', not read.reply, 'logout undone', read, 'after', logout)
            if read.kind != 'login':
                judge_end(history, read, writes, verdict)
            if not any(op.sent <= read.done for op in logouts + missed):
                known = [op for op in writes if history.knows(read, op)]
                if read.reply or history.keeps(read, writes):
                    judge_life(read, known, ends, verdict)


def judge_end(history, read, writes, verdict, what='session'):
    before = [op for op in writes if op.sent < read.sent][-1:]
    if outlives(history, read, writes):
        verdict.check(f'a {what} ends', not read.reply, f'{what} outlives its time', read, 'after', before)
    elif read.last and read.reply:
        asked_s = max(op.ttl_s for op in writes)
        verdict.check(f'a {what} will end', ends_within(history, read, asked_s), f'{what} outlives its time', read, 'after', before)


def judge_life(read, known, ends, verdict):
    keeper = max(known, key=ends.get, default=None)
    if not keeper or ends[keeper] <= read.done:
        return
    promise = 'a new session is there' if keeper.kind == 'login' else 'a prolonged session is there'
    verdict.check(promise, read.reply, 'session ends early', read, 'after', keeper)
    if read.reply and read.reply.value is not None:
        lacks = {member for op in known for member in op.value or ()} - set(read.reply.value)
        verdict.check('a session is whole', not lacks, 'session not whole', read, 'lacks', sorted(lacks))
