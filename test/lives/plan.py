"""What a seed draws: the options of a cluster, and what happens to it."""
import os
import random

import absences
import grouping
import events
import links
import recoveries
import ssds
import surroundings
import tenants
import voting
from apps import WITH_VOTERS
from apps.sessions import REVOKED_S
from limits import DEFAULT_READS_WAIT_S, READS_WAIT_S

LAST_RELEASE = 'b61b7eda'  # lives with an upgrade begin with it
MEMORIES = {'tiny': 0, '32': 32 << 20, '64': 64 << 20}
TINY_SSD_BYTES = 4 << 20
AMPLE_BYTES = 512 << 20


class Plan:
    decided_keys = ' '.join(app.prefix + ':' for app in WITH_VOTERS)

    def __init__(self, seed, may_upgrade=True, may_limit=True, groups=None, ssd=None, has_network=True, leaves=None, memory=None,
                 always_backs_up=False):
        """`groups`, `ssd`, `leaves`: whether the life has some; None draws it.
        `has_network`: nodes have networks of their own, and are not on loopback.
        `memory`: one of MEMORIES, the size of full nodes; None draws it."""
        self.seed, self.always_backs_up = seed, always_backs_up
        self.runs_this_build = may_upgrade  # after its upgrade, if it has one
        self.upgrade = self.draw('upgrade', False, False, False, True) and may_upgrade
        self.has_groups = self.draw('groups', False, False, True) if groups is None else groups
        may_found = self.has_groups and (not self.upgrade or self.draw('upgrade of groups', False, True, True))
        self.founders = self.draw('founders', '', 'aabb', 'aabb') if may_found else ''
        self.nodes = len(self.founders) or self.draw('nodes', *((2, 3) if self.has_groups else (2, 3, 3, 3, 4, 5)))
        self.regions = min(self.nodes, self.draw('regions', 0, 0, 2, 3))
        logs = self.draw('logs', (None,), ('everysec',), ('always', None, 'no'))
        self.logs = [logs[i % len(logs)] for i in range(self.nodes)]
        self.store = self.draw('store', False, False, True)
        self.keeps_history = self.store and self.draw('history', False, True)
        self.final_deletes = self.draw('final deletes', False, True)
        self.maxmemory_policy = self.draw('maxmemory', None, 'noeviction', 'allkeys-lru', 'volatile-ttl')
        self.shards = self.draw('shards', 4, 32, 256)
        self.log_bytes = self.draw('log bytes', '1mb', '16mb')
        self.events = events.draw(random.Random(f'{seed} happenings'), self.upgrade)
        self.shares_users = self.draw('users', False, True)
        self.by_name = self.draw('join', False, True)
        self.has_defaults = self.draw('defaults', False, False, False, True)
        self.retire_after_ms = self.draw('retire', None, None, 100, 1000)
        self.events += events.draw_for_members(random.Random(f'{seed} members'), None in self.logs)
        self.events += [events.cluster_key_changes] * self.draw('new key', 0, 0, 1)
        self.voters = self.draw('voters', 0, 0, 3, 5 if self.nodes == 5 else 3) if self.nodes > 2 else 0
        has_ssds = self.draw('ssd', False, False, True) if ssd is None else ssd
        may_limit = may_limit and not (self.has_groups and self.draw('ample groups', False, True))
        may_limit = may_limit and not (has_ssds and self.draw('roomy', False, True))
        sizes = ('tiny',) if self.has_groups and self.regions else ('tiny', 'tiny', '32', '64')  # their migrations would take minutes
        self.ordinary_bytes = MEMORIES[memory or self.draw('memory', *sizes)]
        self.limits = self.draw_limits() if may_limit else [0] * self.nodes
        self.is_volatile = any(self.limits) and self.draw('volatile', False, False, False, True)
        if any(self.limits):
            self.maxmemory_policy = self.draw('eviction', 'allkeys-lru', 'allkeys-lru', 'allkeys-lfu', 'allkeys-random')
            self.events += [events.large_nodes_restart_in_turn] * (self.limits.count(0) > 1)
        if self.is_volatile:  # keys without an expiry need room
            self.maxmemory_policy = 'volatile-' + self.draw('volatile policy', 'lru', 'lfu', 'ttl', 'random')
            self.limits = [limit and limit + (3 << 20) * (not self.ordinary_bytes) for limit in self.limits]
        if self.has_groups:
            self.draw_groups()
        self.ssds, self.ssds_have_room = [bool(has_ssds and limit) for limit in self.limits], has_ssds and not any(self.limits)
        if self.ssds_have_room:
            self.draw_roomy_ssds()
        elif any(self.ssds):
            self.events += self.draw('SSD fault', [], [ssds.files_removed], [ssds.files_damaged])
        is_outgrown = any(self.limits) and not all(self.limits) and self.draw('outgrown', False, True)
        self.events += [events.counters_outgrow_small_nodes] * is_outgrown
        if self.store and self.has_ordinary_nodes:  # the memory bound needs shards that are small beside maxmemory
            has_large_tags = self.has_groups and is_outgrown
            self.shards = max(self.shards, 256 if any(self.ssds) or has_large_tags else 32)
        self.events += absences.draw(random.Random(f'{seed} absences'), all(self.limits), self.store)
        self.has_links = bool(self.regions) and has_network
        if self.has_links:
            self.draw_links()
        self.save, self.splits_transactions = None, False
        self.from_redis = self.draw('from Redis', False, False, True)
        self.imports = self.from_redis and self.draw('live import', False, True)
        self.has_leaves = self.draw('leaves', False, False, True) if leaves is None else leaves
        self.leaves_wait = self.has_leaves and self.draw('long wait of leaves', False, True)
        self.leaves_use_tls = self.has_leaves and self.draw('TLS of leaves', False, True)
        self.draw_saves_and_last_events()

    def draw_saves_and_last_events(self):
        """Only nodes without a write-ahead log get `save`."""
        if self.has_groups:
            self.save = self.draw('save', None, '3600 1', '3600 1', '5 1') if None in self.logs else None
            self.splits_transactions = self.draw('split transactions', False, True)
            self.events += [grouping.plan_cancelled] * self.draw('cancel', 0, 1) + [grouping.all_crash_after_save] * bool(self.save)
        elif not self.has_small_nodes:
            self.events += [tenants.large_shard_catches_up]
        self.events += surroundings.draw(random.Random(f'{self.seed} surroundings'), self)
        if self.voters:
            self.events += voting.draw(random.Random(f'{self.seed} voting'))
        self.events += recoveries.draw(self)

    def draw_links(self):
        """Each region has one link for all that it receives. One or two nodes of other regions fill that of `far_region`."""
        rng = random.Random(f'{self.seed} links')
        self.link_mbit, self.queue_s, self.far_region = rng.choice((10, 10, 20)), rng.choice((0.5, 2, 5)), rng.randrange(self.regions)
        self.link_bytes_per_s = self.link_mbit * 1e6 / 8
        self.one_way_s = rng.choice((0.005, 0.02) if self.has_groups else (0.02, 0.075))  # between the first two regions
        others = [i for i in range(self.nodes) if i % self.regions != self.far_region]
        self.far_writers = rng.sample(others, min(len(others), rng.choice((1, 2))))
        self.events += links.draw(rng)

    def draw_roomy_ssds(self):
        """All nodes get one, or some. Their events take the place of others, so that the life is no longer."""
        rng, share = random.Random(f'{self.seed} ssds'), self.draw('share of SSDs', 0.5, 1, 1)
        self.ssds = [rng.random() < share for _ in self.limits]
        self.ssds[rng.randrange(self.nodes)] = True
        self.maxmemory_policy = None
        self.events = self.events[:-1] + ssds.draw(rng)

    def draw_groups(self):
        """Other events take the place of the first ones, so that the life is no longer."""
        rng = random.Random(f'{self.seed} moves')
        pair = [min(filter(None, self.limits), default=0), min(self.limits) and max(self.limits)]  # each group has a large node, or none
        self.limits = (2 * pair if self.founders else self.limits) + pair
        growth, faults = grouping.draw(rng, bool(self.founders), all(self.logs))
        faults += rng.sample(self.events[3 if self.upgrade else 4:], 1 + bool(self.founders))
        faults = [grouping.while_slots_move(fault) if not n or rng.random() < 0.6 else fault for n, fault in enumerate(faults)]
        upgrade = events.upgrade
        if self.founders:
            upgrade = self.draw('way up', upgrade, events.upgrade_after_going_back)
            upgrade = self.draw('moves in upgrade', upgrade, *[grouping.while_slots_move(upgrade)] * 2)
        self.events = [upgrade] * self.upgrade + growth + faults

    def draw_limits(self):
        """The maxmemory of each node, 0 for none: for no node, for all, or for all but one or two."""
        small = self.ordinary_bytes or self.draw('limit', 2, 3) << 20
        others = self.draw('limits', None, None, None, (), (), (2 * small,), (0,), (0, 0), (0, 0))
        if others is None:
            return [0] * self.nodes
        limits = [small, *others, *[small] * self.nodes][:self.nodes]
        random.Random(f'{self.seed} small nodes').shuffle(limits)
        return limits

    def draw(self, name, *choices):
        """Each option has random numbers of its own, so a new option leaves the others of a seed as they are."""
        return random.Random(f'{self.seed} {name}').choice(choices)

    @property
    def has_small_nodes(self):
        return any(self.limits) or any(self.ssds)

    @property
    def has_ordinary_nodes(self):
        return self.has_small_nodes and bool(self.ordinary_bytes)

    @property
    def bytes_before_ssd(self):
        """The maxmemory of a node whose SSD has room for all."""
        return self.ordinary_bytes or 3 << 20

    @property
    def ssd_bytes(self):
        return (256 << 20) + 16 * self.ordinary_bytes if self.ssds_have_room else self.ordinary_bytes or TINY_SSD_BYTES

    @property
    def has_visitors(self):
        return any(self.limits) and self.has_ordinary_nodes and self.maxmemory_policy.endswith('-lru')

    @property
    def has_many_counters(self):
        return len(set(self.limits)) == 1 and not self.has_groups and not any(self.ssds)

    @property
    def reads_wait_s(self):
        return DEFAULT_READS_WAIT_S if self.has_defaults else READS_WAIT_S

    def skips_backup(self, i):
        """Whether a backup through node i is left out, since it would fetch values from another region for many minutes."""
        reads_full_node = any(self.limits) if self.has_groups else self.limits[i]
        return bool(self.ordinary_bytes and self.has_links and reads_full_node) and not self.always_backs_up

    def left_at_default(self):
        """Options that the nodes of test/stress set, and those of this life do not."""
        names = ['--gossip-log-bytes', '--auto-aof-rewrite-min-size', '--shards']
        return ['--join-patience-ms'] + (names + ['--threads'] * ('ANNEAL_THREADS' not in os.environ)) * self.has_defaults

    def features(self):
        """Whether the life has each feature that users know."""
        names = {name for event in self.events for name in event.__name__.split('+')}
        return {'log': any(self.logs), 'store': self.store, 'ssd': any(self.ssds),
                'ssd-faults': bool(names & {'files_damaged', 'files_removed'}), 'eviction': any(self.limits),
                'unequal-limits': len(set(self.limits)) > 1, 'groups': self.has_groups, 'moves': bool(names & {'moves', 'group_joins'}),
                'voters': bool(self.voters), 'upgrade': self.upgrade, 'regions': bool(self.regions), 'shared-users': self.shares_users,
                'final-deletes': self.final_deletes, 'join-by-name': self.by_name, 'early-retirement': bool(self.retire_after_ms),
                'key-rotation': 'cluster_key_changes' in names, 'fault-during-overload': 'overload' in names,
                'volatile-policy': self.is_volatile, 'default-options': self.has_defaults, 'store-away': 'store_away' in names,
                'kept-history': self.keeps_history, 'all-stop': 'all_stop_beside_slow_store' in names,
                'ssd-nodes-replaced': 'ssd_nodes_replaced_in_turn' in names,
                'member-forgotten': 'member_forgotten' in names, 'save': bool(self.save),
                '256-shards': self.shards == 256 or '--shards' in self.left_at_default(), 'split-transactions': self.splits_transactions,
                'plan-cancelled': 'plan_cancelled' in names, 'rule-change': 'rule_changes' in names,
                'voters-restart': 'voters_restart_in_turn' in names, 'from-redis': self.from_redis, 'leaves': self.has_leaves}

    def excuses(self):
        """Whether the life has each of the excuses that skip a check, or make the load gentler."""
        return {'gentler-with-groups': self.has_groups}

    def server_options(self, directory):
        """Beside those that every node of test/stress has."""
        words = ['--object-store', 'file://' + os.path.join(directory, 'store')] * self.store
        words += ['--object-store-keep', '86400'] * self.keeps_history
        words += ['--final-deletes', f'sess: {REVOKED_S}'] * self.final_deletes
        with_room_to_spare = bool(self.maxmemory_policy) and not any(self.limits)
        return words + ['--maxmemory', str(AMPLE_BYTES), '--maxmemory-policy', self.maxmemory_policy] * with_room_to_spare

    def voter_options(self, i):
        """The first nodes vote."""
        words = ['--decided-keys', self.decided_keys, '--voters', str(self.voters)]
        words += ['--voter', 'yes'] * (i < self.voters)
        return words if self.voters else []

    def ssd_options(self, i, directory, data):
        """Options that follow may lower maxmemory."""
        memory = str(self.bytes_before_ssd if self.ssds_have_room else AMPLE_BYTES)
        words = ['--ssd-dir', os.path.join(data, ssds.FOLDER), '--maxmemory', memory]
        words += ['--ssd-max-size', str(self.ssd_bytes)]
        words += ['--ssd-key-file', os.path.join(directory, 'ssd-key')] * self.draw('SSD key', False, True)
        return words * self.ssds[i]

    def limit_options(self, i):
        """The options of node i for its memory limit, by their names."""
        limit = {'maxmemory-policy': self.maxmemory_policy, 'maxmemory': self.limits[i]} if self.limits[i] else {}
        return limit if self.has_defaults or not any(self.limits) else {**limit, 'evicted-reads-ms': int(READS_WAIT_S * 1000)}

    def __str__(self):
        parts = [f'{self.nodes} nodes', self.founders and f'groups {self.founders}',
                 self.regions and f'{self.regions} regions', self.has_links and f'{self.link_mbit} Mbit/s into r{self.far_region}',
                 self.upgrade and f'from {LAST_RELEASE}', any(self.logs) and 'logs', self.store and 'store',
                 self.keeps_history and 'history',
                 self.final_deletes and 'final deletes', self.by_name and 'join by name', self.shares_users and 'users',
                 self.voters and f'{self.voters} voters', self.retire_after_ms and f'retire after {self.retire_after_ms} ms',
                 'defaults' if self.has_defaults else f'{self.shards} shards', self.save and f'save {self.save}',
                 self.splits_transactions and 'split transactions', self.from_redis and 'from Redis', self.imports and 'live import',
                 self.has_leaves and 'leaves' + ' with TLS' * self.leaves_use_tls + ' that wait long' * self.leaves_wait,
                 self.maxmemory_policy, any(self.ssds) and 'SSD ' + '/'.join('s' if has else '-' for has in self.ssds),
                 self.ssds_have_room and f'MB {self.bytes_before_ssd >> 20}',
                 any(self.limits) and 'MB ' + '/'.join(str(limit >> 20 or '-') for limit in self.limits)]
        return ', '.join(filter(None, parts)) + ': ' + ', '.join(event.__name__ for event in self.events)
