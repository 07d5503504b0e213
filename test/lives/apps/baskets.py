"""Baskets are hashes that are changed at chosen moments of a partition, by the events of absences.py.

The name of a basket tells what happens to it. *Far* is the node that is partitioned, and *home* is another one."""
from apps.application import Application
from history import outlives
from users import seen

TTL_S, REMEMBERED_S, EACH = 4, 3600, 3
FIRST, ADDED = ('user', 'book'), 'pen'


class Baskets(Application):
    prefix = 'basket'

    def begin(self):
        self.keys = {}

    def watched(self):
        return [key for keys in self.keys.values() for key in keys]

    def read(self, client, key):
        return client.read(key, 'HKEYS')

    def change(self, client, story, kind, *commands, ttl_s=None):
        """Reads each basket of a story, and then runs the commands on it, in one transaction."""
        commands = [['HKEYS'], ['PTTL'], *commands] + [['EXPIRE', ttl_s]] * bool(ttl_s)
        for key in self.keys[story]:
            client.ask(kind, key, [[name, key, *args] for name, *args in commands], lambda *replies: seen(*replies[:2]), ttl_s=ttl_s)

    def fill(self, home):
        for story, ttl_s in ('deleted', None), ('changed', None), ('expired', TTL_S), ('prolonged', TTL_S):
            self.keys[story] = [f'basket:{story}:{self.rng.getrandbits(32)}' for _ in range(EACH)]
            self.change(home, story, 'fill', *(['HSET', field, 1] for field in FIRST), ttl_s=ttl_s)

    def prolong(self, home):
        self.change(home, 'prolonged', 'prolong', ttl_s=REMEMBERED_S)

    def use_far(self, far):
        """This node takes the prolonged baskets for expired."""
        self.change(far, 'deleted', 'delete', ['DEL'])
        self.change(far, 'changed', 'swap', ['HSET', ADDED, 1], ['HDEL', 'book'])
        for story in 'expired', 'prolonged':
            self.change(far, story, 'add', ['HSET', ADDED, 1], ttl_s=REMEMBERED_S)

    @staticmethod
    def judge(history, ops, verdict):
        writes = {op.kind: op for op in ops if op.kind != 'read'}
        for read in ops:
            if read.kind != 'read' or not read.answered or 'fill' not in writes:
                continue
            known = {kind: op for kind, op in writes.items() if history.knows(read, op)}
            fields, (due, gone) = set(read.reply.value if read.reply else ()), expected(history, known, writes)
            if gone:
                verdict.check('a removed item is gone', not fields & gone, 'delete undone', read, 'after', writes)
            if due and history.keeps(read, list(writes.values())):
                verdict.check('a basket has its items', due <= fields, 'write lost', read, 'after', writes)


def expected(history, known, writes):
    """The fields that a basket must have, and those that it must lack."""
    has_found = {kind for kind, op in known.items() if op.reply}
    if 'delete' in has_found:
        return set(), set(FIRST)
    if 'swap' in has_found:
        return {'user', ADDED}, {'book'}
    if 'prolong' in has_found:
        return {*FIRST, *[ADDED] * ('add' in known)}, set()
    if 'add' in known and outlives(history, known['add'], [op for op in writes.values() if op.ttl_s]):
        return {ADDED}, set(FIRST)
    return set(), set()
