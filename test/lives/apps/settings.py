"""Settings are set without an expiry. Another node may store a default with an expiry under the same key, before or afterwards."""
from apps.application import Application
from history import FOR_EVER, outlives

DEFAULT_S = 3
KEY_EVERY_S, GAPS_S = 0.4, (0, 0.05, 1.5, 1.5)


class Settings(Application):
    prefix, runs_on_leaves = 'setting', True
    unless_evicted = ('a setting stays',)

    def begin(self):
        self.schedule.every(KEY_EVERY_S, self.change)

    def change(self, client, n):
        key, gap_s = f'setting:{n}', self.rng.choice(GAPS_S)
        first, second = (self.choose, self.default) if n % 4 == 3 else (self.default, self.choose)
        self.schedule.after(gap_s, second, key)
        for later_s in (1, 4):
            self.schedule.after(gap_s + later_s, self.read, key)
        first(client, key)

    def default(self, client, key):
        client.ask('set', key, [['SET', key, 'default', 'EX', DEFAULT_S]], value='default', ttl_s=DEFAULT_S)

    def choose(self, client, key):
        client.ask('set', key, [['SET', key, 'chosen']], value='chosen', ttl_s=FOR_EVER)

    @staticmethod
    def judge(history, ops, verdict):
        chosen, defaults = ([op for op in ops if op.value == value] for value in ('chosen', 'default'))
        winners = [op for op in chosen if all(default.ran_by + history.slack_s < op.sent - op.lag_s for default in defaults)]
        for read in ops:
            if read.kind != 'read' or not read.answered or (not read.reply and history.given_up(read, ops)):
                continue
            value = read.reply and read.reply.value
            if any(history.knows(read, op) for op in winners) and history.keeps(read, chosen + defaults):
                verdict.check('a setting stays', value == 'chosen', 'setting ends', read, 'after', defaults + chosen)
            if value == 'chosen':
                verdict.check('a setting has no expiry', read.reply.left_s == FOR_EVER, 'setting ends', read, 'after', defaults + chosen)
            elif outlives(history, read, defaults):
                verdict.check('a default ends', not value, 'default outlives its time', read, 'after', defaults + chosen)
