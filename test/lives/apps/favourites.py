"""Favourites are small keys that clients use all the time. Each node's clients have some of their own, and share some with all others.

A full cache must keep them. A favourite that is missed is stored again. After a pause, a node's clients take new ones."""
import collections
import time

from apps.application import Application
from history import FOR_EVER, is_grouped
from shared import by

USE_EVERY_S, PAUSE_S = 0.3, 2
COPY_S = 1  # with groups, a node may answer from its copy for so long, and the key's group sees no use
COLD_AFTER = 0.25  # a key is cold if this part of the least maxmemory is written between two uses

# use(key) and store(key) are commands. The reply to a use is a number that never falls, or nothing.
Kind = collections.namedtuple('Kind', 'db use store')
KINDS = {
    'tally': Kind(0, lambda key: ['INCR', key], None),
    'counter': Kind(1, lambda key: ['GET', key], lambda key: ['INCR', key]),
    'string': Kind(5, lambda key: ['GET', key], lambda key: ['SET', key, '1'.zfill(200)]),
    'hash': Kind(0, lambda key: ['HGET', key, 'field'], lambda key: ['HSET', key, 'field', '1'.zfill(200)]),
}
SHARED = ('tally', 'string')


class Favourites(Application):
    prefix = 'favourite'

    @classmethod
    def promised(cls, limits):
        return ('a favourite stays',) * (limits.policy != 'allkeys-random' and not limits.is_tiny)

    def begin(self):
        self.used, self.pauses = collections.defaultdict(float), collections.Counter()
        self.schedule.on_each_node(USE_EVERY_S, self.use_all)

    def use_all(self, client):
        if not client.node.has_users:
            return
        name = client.node.name
        self.pauses[name] += time.monotonic() > self.used[client.start] + PAUSE_S
        self.used[client.start] = time.monotonic()
        for key in [f'favourite:{kind}:{name}.{self.pauses[name]}' for kind in KINDS] + [f'favourite:{kind}:shared' for kind in SHARED]:
            kind = KINDS[key.split(':')[1]]
            if not client.ask('use', key, [kind.use(key)], lambda reply: int(reply or 0), db=kind.db).reply:
                client.ask('store', key, [kind.store(key)], db=kind.db)

    def read(self, client, key):
        return None

    @classmethod
    def judge_all(cls, history, ops, verdict):
        """TRYAGAIN counts as a miss: the node has evicted the key."""
        if not cls.promised(history.limits) and history.allows(excuse_of_life(history.limits)):
            return
        for _, uses in by(lambda op: op.start, [op for op in ops if op.kind == 'use' and op.done is not None and not op.is_after_leave]):
            is_own = not uses[0].key.endswith(':shared')
            cold_until = -FOR_EVER if is_own else uses[0].sent
            for before, use in zip(uses, uses[1:]):
                is_out_of_reach = use.refused and history.excuse_for(use)
                is_on_one_node = before.answered and history.is_steady(before, use) and history.keeps_routes(before, use)
                if is_out_of_reach or not (is_on_one_node and stays_hot(history, before, use)):
                    cold_until = use.sent
                # A key that was cold may have been deleted. A Sync shows that no such delete is on its way.
                elif before.reply and (cold_until == -FOR_EVER or history.synced_after(cold_until) <= before.sent):
                    kept = use.answered and use.reply >= before.reply
                    verdict.check('a favourite stays', kept, 'favourite evicted', use, 'after', before)
                    cold_until = cold_until if kept else use.sent


def excuse_of_life(limits):
    return 'below-least-maxmemory' if limits.is_tiny else 'hot-key-evicted-at-random'


def stays_hot(history, before, use):
    """Nodes that fill up on the other side of a cut cannot know which keys the clients on this side use."""
    limits = history.limits
    unseen = not use.key.endswith(':shared') and any(o.divides_users and o.overlaps(before.sent, use.done) for o in limits.outages)
    if unseen and not limits.large and may_evict(history, 'hot-key-evicted-in-partition'):
        return False
    is_outgrown = any(o.how == 'outgrown' and o.overlaps(before.sent, use.done) for o in limits.outages)
    if is_outgrown and limits.small - {use.start.node} and may_evict(history, 'evicted-everywhere'):
        return False
    since = before.sent - COPY_S * is_grouped(use.start)
    written = history.bulk_bytes(since, use.done) + history.edition_bytes(since, use.done)
    is_calm = written <= COLD_AFTER * min(limits.maxmemory[name] for name in limits.small)
    is_calm = is_calm and not history.is_forced(since, use.done)
    return is_calm or not may_evict(history, 'hot-key-evicted-in-burst')


def may_evict(history, excuse):
    """Where no favourite is promised, each eviction counts for excuse_of_life alone."""
    return bool(Favourites.promised(history.limits)) and history.allows(excuse)
