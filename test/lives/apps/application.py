"""What an application gives a life: work, a way to read its keys, and a judge."""
import random


class Application:
    prefix = ''  # of its keys, up to the first colon
    promises = ()  # a life goes on until the judge has tried each of them

    def __init__(self, plan, agenda):
        self.plan, self.agenda = plan, agenda
        self.rng = random.Random(f'{plan.seed} {self.prefix}')

    @classmethod
    def promised(cls, limits):
        """The promises that a life with these Limits must try."""
        return cls.promises

    def begin(self):
        """Puts the first jobs on the agenda."""
        raise NotImplementedError

    def read(self, client, key):
        """Reads a key, and changes nothing. In the end each key is read on each node."""
        return client.read(key)

    def watched(self):
        """The keys to read on each node after each happening."""
        return []

    @staticmethod
    def excuse_for(history, op):
        """The excuse for a request that ends with an error, or without a reply from a process that goes on. None if there is none."""
        return history.excuse_for(op)

    @classmethod
    def judge_all(cls, history, ops, verdict):
        """Checks the requests for one key, also the refused ones."""
        taken = [op for op in ops if not op.refused]
        if taken:
            cls.judge(history, taken, verdict)

    @staticmethod
    def judge(history, ops, verdict):
        """Checks the requests for one key. Refused ones are left out."""
        raise NotImplementedError


class Decided(Application):
    """Its keys are decided. Without a leader, a request gets TRYAGAIN and has not run, or loses its connection and may have run.

    A slow machine can cost the leader at any time, so the judges allow both. But each node must serve again after each happening."""

    @staticmethod
    def excuse_for(history, op):
        if op.refused:
            return 'tryagain-for-decided-key' if op.reply.startswith('TRYAGAIN') else None
        return 'decided-write-unanswered' if op.kind != 'read' else None
