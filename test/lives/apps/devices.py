"""A user's hash has a field for each device that is logged in. Each visit prolongs one field, and the others end in their own time."""
from apps.application import Application
from apps.sessions import TTL_S, judge_end
from history import FOR_EVER, lives_until
from shared import by
from users import seen

REMEMBERED_S = 3600
LOGIN_EVERY_S, VISIT_EVERY_S, VISITS = 0.5, 0.9, (0, 12)
DEVICES = 4  # of one user


class Devices(Application):
    prefix, runs_on_leaves = 'devices', True
    promises = ('a field ends',)
    unless_evicted = ('a prolonged field is there',)

    def begin(self):
        self.keys = []
        self.schedule.every(LOGIN_EVERY_S, self.login)

    def watched(self):
        return self.keys[-15:]

    def read(self, client, key):
        return [self.show(client, 'read', key, device, []) for device in range(DEVICES)][-1]

    def show(self, client, kind, key, device, commands, ttl_s=None):
        """Runs commands, and reads the field in the same transaction. The value of the Op names the field."""
        def meaning(*replies):
            return seen(replies[-2], replies[-1][0])
        return client.ask(kind, key, commands + [['HGET', key, device], ['HPTTL', key, 'FIELDS', 1, device]], meaning, device, ttl_s)

    def login(self, client, n):
        key, device = f'devices:{n // DEVICES}', n % DEVICES
        self.keys += [key] * (device == 0)
        self.schedule.after(VISIT_EVERY_S, self.visit, key, device, self.rng.randint(*VISITS))
        self.show(client, 'login', key, device, [['HSETEX', key, 'EX', TTL_S, 'FIELDS', 1, device, 'token']], TTL_S)

    def visit(self, client, key, device, left):
        """In the end, the first device of a user is remembered for long, and the second for ever."""
        field = ['FIELDS', 1, device]
        if left:
            self.schedule.after(VISIT_EVERY_S, self.visit, key, device, left - 1)
            command = self.rng.choice((['HEXPIRE', key, TTL_S, *field], ['HGETEX', key, 'EX', TTL_S, *field]))
            self.show(client, 'expire', key, device, [command], TTL_S)
        elif device == 0:
            self.show(client, 'expire', key, device, [['HEXPIRE', key, REMEMBERED_S, *field]], REMEMBERED_S)
        elif device == 1:
            self.show(client, 'persist', key, device, [['HPERSIST', key, *field]], FOR_EVER)

    @staticmethod
    def judge(history, ops, verdict):
        of_key = [op for op in ops if op.ttl_s is not None]
        for _, of_field in by(lambda op: op.value, ops):
            of_field = sorted(of_field, key=lambda op: op.sent)
            writes = [op for op in of_field if op.ttl_s is not None and (op.reply or not op.answered)]
            for read in (op for op in of_field if op.answered and op.kind != 'login'):
                judge_end(history, read, writes, verdict, 'field')
                known = [op for op in writes if history.knows(read, op)]
                keeper = max(known, key=lambda op: lives_until(history, op, writes), default=None)
                if keeper and lives_until(history, keeper, writes) > read.done and history.keeps(read, of_key):
                    promise = 'a new field is there' if keeper.kind == 'login' else 'a prolonged field is there'
                    verdict.check(promise, read.reply and read.reply.value == 'token', 'field ends early', read, 'after', keeper)
