"""A publisher builds a set that is too large for one step, and renames it. Clients on other nodes read the new name meanwhile."""
from apps.application import Application

EDITION_EVERY_S, READS_AFTER_S, LIFE_S = 7, (0.02, 0.05, 1), 20
MEMBERS = 8300
BUILD = "for i = 1, ARGV[1] do redis.call('SADD', KEYS[1], i) end return redis.call('EXPIRE', KEYS[1], ARGV[2])"


class Editions(Application):
    prefix = 'edition'

    def begin(self):
        """Small nodes have no room for them."""
        if not self.plan.has_small_nodes:
            self.agenda.every(EDITION_EVERY_S, self.publish)

    def read(self, client, key):
        return client.ask('read', key, [['SCARD', key]])

    def publish(self, client, n):
        key, draft = f'edition:{{{n}}}', f'edition:draft:{{{n}}}'
        if client.ask('build', draft, [['EVAL', BUILD, 1, draft, MEMBERS, LIFE_S]]).reply != 1:
            return
        for later_s in READS_AFTER_S:
            self.agenda.after(later_s, self.read, key)
        client.ask('rename', key, [['RENAME', draft, key]])

    @staticmethod
    def excuse_for(history, op):
        """With groups, RENAME may come to a node that does not have the draft yet."""
        if op.refused and op.kind == 'rename' and 'no such key' in op.reply:
            draft = op.key.replace(':', ':draft:')
            is_known = any(build.kind == 'build' and build.key == draft and history.knows(op, build) for build in history.ops)
            return None if is_known else 'rename-misses-key'
        return history.excuse_for(op)

    @staticmethod
    def judge(history, ops, verdict):
        for read in ops:
            if read.kind == 'read' and read.answered:
                verdict.check('an edition is whole or absent', read.reply in (0, MEMBERS), 'edition in part', read)
