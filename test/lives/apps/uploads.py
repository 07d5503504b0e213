"""Uploads are large and live for a moment. They take far more memory than all other keys, so it shows if nodes do not give it back."""
from apps.application import Application
from history import outlives

TTL_S, BYTES, UPLOAD_EVERY_S = 1, 100_000, 0.4


class Uploads(Application):
    prefix, runs_on_leaves = 'upload', True

    def begin(self):
        self.content = self.rng.randbytes(BYTES)
        self.schedule.every(UPLOAD_EVERY_S, self.upload)

    def upload(self, client, n):
        client.ask('set', f'upload:{n}', [['SET', f'upload:{n}', self.content, 'EX', TTL_S]], value=BYTES, ttl_s=TTL_S)

    def read(self, client, key):
        return client.read(key, 'STRLEN')

    @staticmethod
    def judge(history, ops, verdict):
        sets = [op for op in ops if op.kind == 'set']
        for read in ops:
            if read.last and outlives(history, read, sets):
                verdict.check('an upload ends', not read.reply, 'upload outlives its time', read, 'after', sets)
