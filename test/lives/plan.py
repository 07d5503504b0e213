"""What a seed draws: the options of a cluster, and what happens to it."""
import os
import random

import happenings
from apps.sessions import REVOKED_S

OLD_RELEASE = 'b70f733'  # lives with an upgrade begin with it


class Plan:
    def __init__(self, seed, may_upgrade=True):
        self.seed = seed
        self.nodes = self.draw('nodes', 2, 3, 3, 3, 4, 5)
        self.regions = min(self.nodes, self.draw('regions', 0, 0, 2, 3))
        logs = self.draw('logs', (None,), ('everysec',), ('always', None, 'no'))
        self.logs = [logs[i % len(logs)] for i in range(self.nodes)]
        self.store = self.draw('store', False, False, True)
        self.final_deletes = self.draw('final deletes', False, True)
        policy = self.draw('maxmemory', None, 'noeviction', 'allkeys-lru', 'volatile-ttl')
        self.maxmemory_policy = 'noeviction' if policy and self.store else policy  # nodes with a store do not evict
        self.shards = self.draw('shards', 4, 32, 256)
        self.log_bytes = self.draw('log bytes', '1mb', '16mb')
        self.upgrade = self.draw('upgrade', False, False, False, True) and may_upgrade
        self.happenings = happenings.draw(random.Random(f'{seed} happenings'), self.upgrade)

    def draw(self, name, *choices):
        """Each option has random numbers of its own, so a new option leaves the others of a seed as they are."""
        return random.Random(f'{self.seed} {name}').choice(choices)

    def server_options(self, directory):
        """Beside those that every node of test/stress has."""
        words = ['--object-store', 'file://' + os.path.join(directory, 'store')] * self.store
        words += ['--final-deletes', f'sess: {REVOKED_S}'] * self.final_deletes
        return words + ['--maxmemory', '512mb', '--maxmemory-policy', self.maxmemory_policy] * bool(self.maxmemory_policy)

    def __str__(self):
        parts = [f'{self.nodes} nodes', self.regions and f'{self.regions} regions', any(self.logs) and 'logs', self.store and 'store',
                 self.final_deletes and 'final deletes', self.maxmemory_policy]
        return ', '.join(filter(None, parts)) + ': ' + ', '.join(happening.__name__ for happening in self.happenings)
