"""A page cache: a page that is missed is stored with an expiry and its article's tag. Some articles change, and are purged."""
from apps.application import Application
from history import lives_until, outlives

TTL_S, PURGE_AHEAD_S = 4, 1
VIEW_EVERY_S, VIEWS_OF_ARTICLE, ARTICLES_HOT, PAGES_OF_ARTICLE = 0.06, 30, 4, 2


class Pages(Application):
    prefix, runs_on_leaves = 'page', True
    promises = ('a purged page is gone',)
    unless_evicted = ('a hot page hits',)

    def begin(self):
        self.schedule.every(VIEW_EVERY_S, self.view)

    def view(self, client, n):
        newest = n // VIEWS_OF_ARTICLE + ARTICLES_HOT
        article = newest - self.rng.randrange(ARTICLES_HOT)
        key = f'page:{article}:{self.rng.randrange(PAGES_OF_ARTICLE)}'
        if not client.read(key).reply:
            client.ask('set', key, [['SET', key, f'v{n}', 'EX', TTL_S, 'TAG', f'article:{article}']], value=f'v{n}', ttl_s=TTL_S)
        if n % (2 * VIEWS_OF_ARTICLE) == 0:
            self.purge(client, newest - 2)

    def purge(self, client, article):
        """One request, which is written down for each page."""
        ops = [client.begin('purge', f'page:{article}:{page}', None, None) for page in range(1, PAGES_OF_ARTICLE)]
        first = client.ask('purge', f'page:{article}:0', [['PURGE', f'article:{article}']])
        for op in ops:
            op.reply, op.done = first.reply, first.done

    @staticmethod
    def judge(history, ops, verdict):
        sets, purges = ([op for op in ops if op.kind == kind] for kind in ('set', 'purge'))
        ends = {op: lives_until(history, op, sets, sets) for op in sets}
        for read in ops:
            if read.kind != 'read' or not read.answered:
                continue
            source = next((op for op in sets if read.reply and op.value == read.reply.value), None)
            verdict.check('a page was stored', source or not read.reply, 'page invented', read)
            for purge in purges:
                stale = [op for op in sets if op.ran_by < purge.sent]
                if stale and history.knows(read, purge):
                    verdict.check('a purged page is gone', source not in stale, 'purged page shown', read, 'after', purge)
            if outlives(history, read, sets):
                before = [op for op in sets if op.sent < read.sent][-1:]
                verdict.check('a page ends', not read.reply, 'page outlives its time', read, 'after', before)
            fresh = [op for op in sets if ends[op] > read.done and history.knows(read, op)]
            if fresh and history.keeps(read, sets) and not may_be_purged(history, read, fresh[-1], sets, purges):
                verdict.check('a hot page hits', read.reply or history.given_up(read, ops), 'hot page missed', read, 'after', fresh[-1])


def may_be_purged(history, read, write, sets, purges):
    """A purge also ends values that are written shortly after it, where it is not known yet. Their concurrent values go with them."""
    def escapes(op, purge):
        return history.knows(op, purge) or op.sent - op.lag_s > purge.ran_by + purge.lag_s + PURGE_AHEAD_S + history.slack_s

    left = [op for op in sets if op.sent <= read.done and not history.knows(write, op)]
    return not all(escapes(op, purge) for purge in purges if purge.sent <= read.done for op in left)
