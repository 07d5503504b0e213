"""Favourites are small keys that clients use all the time. Each node's clients have some of their own, and share some with all others.

A full cache must keep them. A favourite that is missed is stored again."""
import collections

from apps.application import Application
from shared import by

USE_EVERY_S = 0.3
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
        return ('a favourite stays',) * (limits.policy != 'allkeys-random')

    def begin(self):
        self.agenda.on_each_node(USE_EVERY_S, self.use_all)

    def use_all(self, client):
        if not client.node.has_users:
            return
        for key in [f'favourite:{kind}:{client.node.name}' for kind in KINDS] + [f'favourite:{kind}:shared' for kind in SHARED]:
            kind = KINDS[key.split(':')[1]]
            if not client.ask('use', key, [kind.use(key)], lambda reply: int(reply or 0), db=kind.db).reply:
                client.ask('store', key, [kind.store(key)], db=kind.db)

    def read(self, client, key):
        return None

    @classmethod
    def judge_all(cls, history, ops, verdict):
        """TRYAGAIN counts as a miss: the node has evicted the key."""
        if not cls.promised(history.limits) and history.allows('hot-key-evicted-at-random'):
            return
        for _, uses in by(lambda op: op.start, [op for op in ops if op.kind == 'use' and op.done is not None]):
            hot_since = None
            for before, use in zip(uses, uses[1:]):
                if not (before.answered and before.reply and stays_hot(history, before, use)):
                    hot_since = None
                    continue
                hot_since = before.sent if hot_since is None else hot_since
                # A node may have deleted the key while it was cold. Only a Sync shows that no such delete is on its way.
                is_settled = any(hot_since <= sync.sent and sync.done <= before.sent for sync in history.syncs)
                if is_settled or not may_evict(history, 'hot-key-evicted-early'):
                    kept = use.answered and use.reply >= before.reply
                    verdict.check('a favourite stays', kept, 'favourite evicted', use, 'after', before)
                    hot_since = hot_since if kept else None


def stays_hot(history, before, use):
    """Nodes that fill up on the other side of a cut cannot know which keys the clients on this side use."""
    limits = history.limits
    unseen = not use.key.endswith(':shared') and any(o.divides_users and o.overlaps(before.sent, use.done) for o in limits.outages)
    if unseen and not limits.large and may_evict(history, 'hot-key-evicted-in-partition'):
        return False
    is_calm = history.bulk_bytes(before.sent, use.done) <= COLD_AFTER * min(limits.maxmemory[name] for name in limits.small)
    return is_calm or not may_evict(history, 'hot-key-evicted-in-burst')


def may_evict(history, excuse):
    """Under allkeys-random each eviction counts for the policy, and for no other excuse."""
    return bool(Favourites.promised(history.limits)) and history.allows(excuse)
