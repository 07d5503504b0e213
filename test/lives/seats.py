"""An operator looks after the voters of the decided keys: a new machine gets the seat of the one that it replaces."""
import time

from health import Span
from nodes import info, until


def seats_seen_by(node):
    """The state of each node that has a vote, by its id."""
    lines = [dict(zip(line[::2], line[1::2])) for line in node.ask('ANNEAL', 'VOTERS')]
    return {line['node']: line['state'] for line in lines if line['role'] in ('leader', 'follower')}


class Seats:
    def __init__(self, life):
        self.life, self.voters = life, life.nodes[:life.plan.voters]
        self.ids = self.ids_now()
        self.expect()

    def ids_now(self):
        return [info(node)['node_id'] for node in self.voters]

    def expect(self):
        """All nodes know all voters, and hear them."""
        def seen():
            return {node.name: seats_seen_by(node) for node in self.life.nodes}

        until(self.life.patience_s, lambda: self.life.check() or all(seats == dict.fromkeys(self.ids, 'up') for seats in seen().values()),
              lambda: f'the voters should be {self.ids}: {seen()}')

    def replace(self, node, old, new):
        """The leader may not have heard of the new node yet, or may change meanwhile. Then the operator looks, and asks again."""
        replies = []

        def is_replaced():
            seats = seats_seen_by(node)
            if old not in seats and new in seats:
                return True
            replies.append(node.ask('ANNEAL', 'VOTER', 'REPLACE', old, new, timeout_s=self.life.patience_s))
            return replies[-1] == 'OK'

        self.life.note(f'{node.name} replaces the voter {old} by {new}')
        until(self.life.patience_s, is_replaced, lambda: f'ANNEAL VOTER REPLACE {old} {new}: {replies[-3:]}')
        self.life.tally.count('command-repeated', len(replies[1:]))

    def fill(self):
        """All nodes hear each other."""
        before, self.ids = self.ids, self.ids_now()
        for voter, old, new in zip(self.voters, before, self.ids):
            if old != new:
                self.replace(self.life.nodes[int(new, 16) % len(self.life.nodes)], old, new)
                self.life.troubles.append(Span('lost_voter', voter.starts[-1].began, time.monotonic()))
        self.expect()
