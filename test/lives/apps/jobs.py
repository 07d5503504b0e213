"""A queue on a decided key. The client of each node pushes jobs and takes jobs, also while that node is partitioned."""
import bisect
import itertools

from apps.application import Decided
from history import FOR_EVER

KEY, TURN_S, WAIT_S = 'jobs:waiting', 0.15, 0.05


class Jobs(Decided):
    prefix = 'jobs'
    promises = ('a job is taken once', 'no job is lost')

    def begin(self):
        self.numbers = itertools.count()
        self.schedule.on_each_node(TURN_S, self.turn)

    def turn(self, client):
        """As many takes as pushes on average, so the queue is empty at times and long at others."""
        job = str(next(self.numbers))
        client.ask('push', KEY, [['RPUSH', KEY, job]], value=job)
        for _ in range(self.rng.choice((0, 1, 2))):
            if self.rng.random() < 0.5:
                client.ask('take', KEY, [['LPOP', KEY]])
            else:
                client.ask('take', KEY, [['BLPOP', KEY, WAIT_S]], lambda reply: reply and reply[1])

    def watched(self):
        return [KEY]

    def read(self, client, key):
        return client.ask('read', key, [['LRANGE', key, 0, -1]])

    @staticmethod
    def judge(history, ops, verdict):
        pushes = {op.value: op for op in ops if op.kind == 'push'}
        takers = {}
        for take in (op for op in ops if op.kind == 'take' and op.answered and op.reply):
            verdict.check('a job is taken once', take.reply not in takers, 'job taken twice', takers.get(take.reply), take)
            takers.setdefault(take.reply, take)
        unanswered = [op for op in ops if op.kind == 'take' and not op.answered]
        waiting = sorted((push for push in pushes.values() if push.answered), key=lambda push: push.done)
        for look in (op for op in ops if op.kind != 'push' and op.answered):
            shown = look.reply if look.kind == 'read' else [look.reply] * bool(look.reply)
            invented = [job for job in shown if job not in pushes or pushes[job].sent > look.done]
            verdict.check('no job is invented', not invented and len(set(shown)) == len(shown), 'job invented', invented, 'by', look)
            if look.kind == 'read':
                back = [takers[job] for job in shown if job in takers and takers[job].done < look.sent]
                verdict.check('a taken job is gone', not back, 'job is back', back[:3], 'by', look)
            if not invented:
                due = bisect.bisect_left(waiting, look.sent, key=lambda push: push.done)
                waiting[:due] = [push for push in waiting[:due] if push.value not in takers or takers[push.value].sent >= look.sent]
                judge_passed(history, look, set(shown), pushes, waiting, takers, sum(op.sent <= look.done for op in unanswered), verdict)


def judge_passed(history, look, shown, pushes, waiting, takers, unanswered, verdict):
    """A job that a request should have met first must have gone to another worker. Each take without a reply may have cost one job."""
    before = pushes[look.reply].sent if look.kind == 'take' and look.reply else look.sent
    passed = [push for push in itertools.takewhile(lambda push: push.done < before, waiting) if push.value not in shown]
    lost = [push for push in passed if (takers[push.value].sent if push.value in takers else FOR_EVER) > look.done]
    if takers or passed:
        # Each later request lacks the job too, so only the last reads count the excuse.
        kept = not lost or (len(lost) <= unanswered and (not look.last or history.allows('job-lost-with-its-take')))
        verdict.check('no job is lost', kept, 'job lost or overtaken', lost[:unanswered + 3], 'by', look)
