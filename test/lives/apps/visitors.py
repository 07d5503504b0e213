"""Visitors log in, load a few pages at one node, and leave. Their sessions stay behind, and are never used again.

Under an -lru policy, a full cache logs out no visitor during the visit, however often older keys were used."""
import collections
import itertools

from apps.application import Application
from apps.favourites import stays_hot

STEP_EVERY_S, STEPS_A_PAGE, PAGES = 0.4, 3, 3
SESSION, SESSION_S = 's' * 300, 1800


class Visitors(Application):
    prefix = 'visitor'
    promises = ('a visitor stays logged in',)

    def begin(self):
        self.numbers, self.present = itertools.count(), collections.defaultdict(list)
        self.schedule.on_each_node(STEP_EVERY_S, self.step)

    def step(self, client):
        """One visitor arrives, and some of the earlier ones load a page."""
        keys = self.present[client.start]
        if not client.node.has_users:
            keys.clear()
            return
        keys[:] = [f'visitor:{next(self.numbers)}', *keys[:STEPS_A_PAGE * PAGES]]
        login = ('login', keys[0], [['SET', keys[0], SESSION, 'EX', SESSION_S]], str, None, SESSION_S, 0)
        pages = [('page', key, [['GET', key]], lambda reply: reply == SESSION, None, None, 0) for key in keys[STEPS_A_PAGE::STEPS_A_PAGE]]
        client.pipeline([login, *pages])

    def read(self, client, key):
        return None

    @classmethod
    def judge_all(cls, history, ops, verdict):
        """A visit is judged until its first long pause, or until another process serves it."""
        for before, page in itertools.pairwise(ops):
            if not (before.answered and before.reply and page.answered):
                return
            if not (history.is_steady(before, page) and history.keeps_routes(before, page) and stays_hot(history, before, page)):
                return
            verdict.check('a visitor stays logged in', page.reply, 'visitor logged out', page, 'after', before)
