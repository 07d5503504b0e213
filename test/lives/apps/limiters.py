"""Rate limiters: INCR, and EXPIRE only if the reply is 1. A key that is left without an expiry blocks its client for ever."""
from apps.application import Application
from history import ends_within

WINDOW_S = 1
CALLER_EVERY_S, CALL_EVERY_S, CALLS = 0.25, 0.2, (3, 14)
COUNT = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return n"


class Limiters(Application):
    prefix, runs_on_leaves = 'rate', True
    promises = ('a limiter begins anew',)

    def begin(self):
        self.schedule.every(CALLER_EVERY_S, lambda client, n: self.call(client, f'rate:{n}', self.rng.randint(*CALLS), n % 2))

    def call(self, client, key, left, by_script):
        if left:
            self.schedule.after(CALL_EVERY_S, self.call, key, left - 1, by_script)
        if by_script:
            client.ask('count', key, [['EVAL', COUNT, 1, key, WINDOW_S]], ttl_s=WINDOW_S)
        elif client.ask('incr', key, [['INCR', key]]).reply == 1:
            client.ask('expire', key, [['EXPIRE', key, WINDOW_S]], ttl_s=WINDOW_S)

    @staticmethod
    def judge(history, ops, verdict):
        if any(left_open(history, op, ops) for op in ops if op.kind == 'incr') and history.allows('limiter-without-expiry'):
            return
        firsts = [op for op in ops if op.kind in ('count', 'incr') and op.reply == 1]
        verdict.tried['a limiter begins anew'] += len(firsts) > 1
        for read in ops:
            if read.last:
                ends = not read.reply or ends_within(history, read, WINDOW_S)
                verdict.check('a limiter ends', ends, 'limiter never ends', read, 'after', [op for op in ops if not op.last][-4:])


def left_open(history, incr, ops):
    """Whether a crash may have come between an INCR and its EXPIRE. The key without an expiry is the application's fault then."""
    if incr.answered and incr.reply != 1:
        return False
    return not any(op.kind == 'expire' and history.is_steady(incr, op) and op.sent >= incr.ran_by and op.answered and
                   history.spread_by(op) is not None for op in ops)
