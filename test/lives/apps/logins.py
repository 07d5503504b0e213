"""A login gives a guest's session a new name, by RENAME. The two names have no hash tag, so they are often in different groups.

Requests for both names are recorded under the new one."""
from apps.application import Renaming
from history import ends_within, lives_until
from users import seen

LOGIN_EVERY_S, READS_AFTER_S, TTL_S, WATCHED = 0.3, (0.1, 5), 25, 20
FIELDS = ['cart', 'token']


def guest_of(key):
    return key + ':guest'


class Logins(Renaming):
    prefix = 'login'
    promises = ('the old name of a session is gone',)
    unless_evicted = ('a renamed session is there',)

    def begin(self):
        self.keys = []
        self.schedule.every(LOGIN_EVERY_S, self.login)

    def watched(self):
        return self.keys[-WATCHED:]

    def read(self, client, key):
        names = {'old name': guest_of(key), 'new name': key}
        return client.pipeline([(kind, key, [['HKEYS', name], ['PTTL', name]], seen, None, None, 0) for kind, name in names.items()])[-1]

    def login(self, client, n):
        self.keys.append(key := f'login:{n}')
        commands = [['HSET', guest_of(key), field, 1] for field in FIELDS] + [['EXPIRE', guest_of(key), TTL_S]]
        if client.ask('arrive', key, commands, lambda *_: 'OK', ttl_s=TTL_S).refused:
            return
        for later_s in READS_AFTER_S:
            self.schedule.after(later_s, self.read, key)
        client.ask('rename', key, [['RENAME', guest_of(key), key]])
        self.read(client, key)

    @staticmethod
    def source_of(history, rename):
        return next(op for op in history.ops if op.key == rename.key and op.kind == 'arrive')

    @classmethod
    def judge_all(cls, history, ops, verdict):
        writes = [op for op in ops if op.kind in ('arrive', 'rename')]
        for read in ops:
            if read.answered and read not in writes and len(writes) == 2:
                judge_read(history, read, *writes, verdict)


def judge_read(history, read, arrival, rename, verdict):
    if read.reply:
        is_whole = sorted(read.reply.value) == FIELDS and ends_within(history, read, TTL_S)
        verdict.check('a renamed session is whole', is_whole, 'session not whole', read, 'after', rename)
    is_due = read.done < lives_until(history, arrival, [arrival]) and history.keeps(read, [arrival, rename])
    if rename.refused and read.kind == 'old name' and is_due and history.knows(read, arrival):
        verdict.check('a refused RENAME leaves its source', read.reply, 'session lost', read, 'after', rename)
    if not history.knows(read, rename):
        return
    if read.kind == 'old name':
        verdict.check('the old name of a session is gone', not read.reply, 'old name stays', read, 'after', rename)
    elif is_due:
        verdict.check('a renamed session is there', read.reply, 'session lost', read, 'after', rename)
