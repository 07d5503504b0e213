"""Hashes that a program reads by position, as Traefik's rate limiter does. All writers give the fields in one order.

Each visit writes all fields of a bucket. Without memory limits, the visits of every second bucket change a single field instead."""
from apps.application import Application

FIELDS = ['last', 'tokens', 'owner', 'burst', 'route']
CONSTANT = 'owner'  # a bucket without it was removed, and a concurrent write has begun it anew
BUCKET_EVERY_S, VISIT_EVERY_S, VISITS, TTL_S, WATCHED = 1.5, 0.5, 12, 20, 10


class Buckets(Application):
    prefix = 'bucket'
    promises = ('a hash keeps its order',)

    def begin(self):
        self.keys = []
        self.schedule.every(BUCKET_EVERY_S, self.create)

    def watched(self):
        return self.keys[-WATCHED:]

    def read(self, client, key):
        return client.read(key, 'HKEYS')

    def create(self, client, n):
        self.keys.append(key := f'bucket:{n}')
        self.schedule.after(VISIT_EVERY_S, self.visit, key, VISITS, n % 2 and not any(self.plan.limits))
        self.write(client, key)

    def write(self, client, key):
        values = (word for field in FIELDS for word in (field, self.rng.randrange(1000)))
        client.ask('write', key, [['HSET', key, *values], ['EXPIRE', key, TTL_S]], lambda *_: 'OK', ttl_s=TTL_S)

    def visit(self, client, key, left, by_field):
        if left:
            self.schedule.after(VISIT_EVERY_S, self.visit, key, left - 1, by_field)
        self.read(client, key)
        if by_field:
            field = self.rng.choice([field for field in FIELDS if field != CONSTANT])
            client.ask('change', key, [['HSETEX', key, 'FXX', 'FIELDS', 1, field, left]])
        else:
            self.write(client, key)

    @staticmethod
    def judge(history, ops, verdict):
        for read in ops:
            if read.kind == 'read' and read.answered and read.reply and CONSTANT in read.reply.value:
                fields = list(read.reply.value)
                verdict.check('a hash keeps its order', fields == sorted(fields, key=FIELDS.index), 'fields out of order', read)
