"""A ledger without expiries: each order is counted, and added to a set. No write may be lost."""
from apps.application import Application

ORDER_EVERY_S, FACT_SETS, NEW_BOOK_EVERY = 0.2, 3, 50


class Ledger(Application):
    prefix, runs_on_leaves = 'ledger', True
    unless_evicted = ('an order is counted', 'an order is listed')

    def begin(self):
        self.books = list(range(FACT_SETS))
        self.schedule.every(ORDER_EVERY_S, self.order)

    def order(self, client, n):
        """The last book is replaced now and then, since a fault may leave nothing to judge in the old ones."""
        self.books[-1] = FACT_SETS + n // NEW_BOOK_EVERY
        count, orders = (f'ledger:{kind}:{self.books[n % FACT_SETS]}' for kind in ('count', 'orders'))
        client.ask('count', count, [['INCR', count]])
        client.ask('list', orders, [['SADD', orders, n]], value=str(n))

    def watched(self):
        return [f'ledger:{kind}:{book}' for kind in ('count', 'orders') for book in self.books]

    def read(self, client, key):
        return client.read(key, 'GET' if ':count:' in key else 'SMEMBERS')

    @staticmethod
    def judge(history, ops, verdict):
        writes = [op for op in ops if op.kind != 'read']
        for read in ops:
            if read.kind != 'read' or not read.answered:
                continue
            known, asked = [op for op in writes if history.knows(read, op)], [op for op in writes if op.sent <= read.done]
            known = known if history.keeps(read, asked) else since_last_eviction(history, read, known)
            if ':count:' in read.key:
                count = int(read.reply.value) if read.reply else 0
                least, most = len(known), len(asked)
                if known:
                    verdict.check('an order is counted', count >= least, 'write lost', read, 'is less than', least)
                verdict.check('no order is invented', count <= most, 'write invented', read, 'is more than', most)
            else:
                listed = set(read.reply.value if read.reply else ())
                lost, invented = [op for op in known if op.value not in listed], listed - {op.value for op in asked}
                if known:
                    verdict.check('an order is listed', not lost, 'write lost', lost[:3], 'by', read)
                verdict.check('no order is invented', not invented, 'write invented', sorted(invented), 'by', read)


def since_last_eviction(history, read, known):
    """A set that still has an order must have each later one that was added beside it."""
    first = next((op for op in known if read.reply and op.kind == 'list' and op.value in read.reply.value), None)
    return [op for op in known if history.knows(op, first)] if first else []
