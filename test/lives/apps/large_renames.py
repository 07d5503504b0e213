"""A publisher builds a set that is too large for one step, and renames it. Clients on other nodes read the new name meanwhile."""
from apps.application import Renaming

EDITION_EVERY_S, READS_AFTER_S, LIFE_S = 7, (0.02, 0.05, 1), 20
MEMBERS, BYTES = 8300, 520_000
RARELY_S, BRIEFLY_S = 20, 4  # small nodes have room for one edition
BUILD = "for i = 1, ARGV[1] do redis.call('SADD', KEYS[1], i) end return redis.call('EXPIRE', KEYS[1], ARGV[2])"


class LargeRenames(Renaming):
    prefix = 'edition'

    def begin(self):
        every_s, self.life_s = (RARELY_S, BRIEFLY_S) if self.plan.has_small_nodes else (EDITION_EVERY_S, LIFE_S)
        self.schedule.every(every_s, self.publish)

    def read(self, client, key):
        return client.ask('read', key, [['SCARD', key]])

    def publish(self, client, n):
        key, draft = f'edition:{n}', f'edition:draft:{n}'
        if client.ask('build', draft, [['EVAL', BUILD, 1, draft, MEMBERS, self.life_s]], value=BYTES, ttl_s=self.life_s).reply != 1:
            return
        for later_s in READS_AFTER_S:
            self.schedule.after(later_s, self.read, key)
        client.ask('rename', key, [['RENAME', draft, key]])

    @staticmethod
    def source_of(history, rename):
        return next(build for build in history.builds if build.key == rename.key.replace(':', ':draft:'))

    @staticmethod
    def judge(history, ops, verdict):
        for read in ops:
            if read.kind == 'read' and read.answered:
                verdict.check('an edition is whole or absent', read.reply in (0, MEMBERS), 'edition in part', read)
