"""One life of a cluster: starts its nodes and users, lets things happen, and collects what the judges need.

The seed decides on options and events, but not when threads and processes run. So a seed finds its fault again often, not always."""
import concurrent.futures
import contextlib
import itertools
import math
import os
import random
import re
import shutil
import time

import absences
import apps
import findings
import grouping
import health
import judges
from apps.ballast import DATABASES, Ballast
from apps.sessions import TTL_S
from backups import Backups
from banners import Banners
from chat import Chat
from edge import Edge
from history import SLACK_S, History, Sync
from limits import Limits, Outage
from moving import FileMove, LiveMove
from rights import Operator
from routes import GroupedHistory
from seats import Seats
from stalls import StallWatch, patience_after
from strays import is_ready
from users import Schedule, Client, Worker
from network import Link, Loopback, Rule, make_network
from nodes import Broken, Cluster, Node, digests, info, servers, until
from certificates import Authority

LIFETIME_S = 1200  # of a node, whatever happens to the test
MORE_ROUNDS = 12  # of work, while a promise has not been tried
SERVICE = 'anneal.test'  # lists all nodes, and two addresses where none is
BALLAST = ('ballast:*', 'favourite:*', 'photo:*', 'visitor:*')  # these keys are deleted in the end, and their memory must come back


class Machine(Node):
    """A node as its operator would run it: it answers LOADING until it has caught up. It notes in `outages` when it is away."""

    def __init__(self, cluster, i, policy, program, options, outages, plan):
        super().__init__(cluster, i, policy)
        self.program, self.options, self.outages, self.has_users = program, options, outages, True
        self.plan, self.group, self.lag_s = plan, plan.founders[i] if i < len(plan.founders) else None, 0
        self.config_file = None
        self.memcached_port = 11211 if cluster.network.apart else servers.free_port()
        self.http_port = 8080 if cluster.network.apart else servers.free_port()
        self.tls_port = plan.leaves_use_tls and (6380 if cluster.network.apart else servers.free_port())

    def command(self):
        words = super().command()[1:]
        for name in self.plan.left_at_default():
            del words[words.index(name):words.index(name) + 2]
        ports = ['--memcached-port', str(self.memcached_port), '--http-port', str(self.http_port)]
        ssd = self.plan.ssd_options(self.i, self.cluster.dir, self.data)
        words = [self.program, *filter(None, [self.config_file]), *words, *ports, *ssd, *self.options]
        words += ['--gossip-replaced-ms', '1000'] * (not self.plan.has_defaults) + self.plan.voter_options(self.i)
        words += ['--acl-replicate', 'yes'] * self.plan.shares_users
        words += ['--group', self.group, '--groups', str(len(set(self.plan.founders)) or 1)] * bool(self.group)
        words += ['--retire-after-ms', str(self.plan.retire_after_ms)] * bool(self.plan.retire_after_ms)
        words += ['--save', self.plan.save] * self.saves
        words += ['--split-transactions', 'yes'] * self.plan.splits_transactions
        words += ['--leaf-missing-writes-ms', '0'] * self.plan.leaves_wait
        if self.has_tls:
            words += ['--tls-port', str(self.tls_port), *self.cluster.authority.server_options()]
        if not self.joins_by_name:
            return words
        words[words.index('--join') + 1] = SERVICE
        return servers.with_hosts(self.cluster.dir) + words

    @property
    def joins_by_name(self):
        return self.plan.by_name and self.cluster.network.apart and servers.hosts_are_private()

    @property
    def saves(self):
        return bool(self.plan.save) and not self.policy

    @property
    def has_tls(self):
        return bool(self.tls_port)

    @property
    def has_ssd(self):
        return self.plan.ssds[self.i]

    def new_start(self):
        start = super().new_start()
        start.is_grouped, start.looks = bool(self.group), []
        start.serves_since, start.refusals = math.inf, []
        start.sources = [node.start_ for node in self.cluster.nodes if node.start_ and node.group == self.group]
        return start

    def note_peak(self):
        """Call it before the process ends."""
        with open(f'/proc/{self.server.pid()}/status') as f:
            peak_bytes = int(re.search(r'VmHWM:\s*(\d+)', f.read())[1]) << 10
        words = self.command()
        limits = [int(value) for name, value in zip(words, words[1:]) if name == '--maxmemory']
        if limits:
            self.start_.peak = peak_bytes // (10 if os.environ.get('SAN') else 1), limits[-1]

    def member_states(self):
        return [dict(zip(member[::2], member[1::2]))['state'] for member in self.ask('ANNEAL', 'NODES')]

    def is_ready(self):
        return is_ready(self.cluster.network, self.i, self.http_port)

    def lacks_values(self):
        """Whether it has room for all values, and knows of some that have not come yet."""
        return not self.plan.limits[self.i] and int(info(self).get('evicted_values', 0)) > 0

    def ghosts(self):
        """The writes whose values it waits for. None if it cannot list them."""
        names = str(self.ask('DEBUG', 'GHOSTS')).split() if self.lacks_values() else []
        return set(names) if all(re.fullmatch(r'[\d:]+', name) for name in names) else None

    def note_outage(self, how, has_left=False):
        keeps_all = not has_left and (self.policy is not None or (self.saves and how == 'stop'))
        self.outages.append(Outage(how, [self.name], time.monotonic(), logged=keeps_all))

    def stop(self, has_left=False, is_last=False):
        """`is_last`: its peers have stopped, so without a disk or store nothing keeps its latest writes."""
        start = self.start_
        self.note_outage('stop', has_left)
        self.note_peak()
        super().stop(may_lose_writes=is_last and not (self.policy or self.saves or self.plan.store))
        if has_left or not self.policy:  # a node with a log may keep its writes there
            start.handed_over_until = math.inf

    def kill(self):
        self.note_outage('kill')
        self.note_peak()
        super().kill()

    def pause(self):
        self.note_outage('freeze')
        super().pause()

    def wipe(self):
        self.note_outage('wipe')
        super().wipe()


class Life:
    quiet_patience_s = 180 if os.environ.get('SAN') else 60  # for what takes a second or two

    def __init__(self, plan, directory, program, first_program, tally, loopback=False, counts_checks=False):
        """Nodes begin with `first_program`. An upgrade gives them `program`. `counts_checks`: `tally` gets the judges' excuses too."""
        self.plan, self.program, self.tally, self.counts_checks = plan, program, tally, counts_checks
        for name, applies in plan.excuses().items():
            tally.count(name, applies)
        tally.count('rss-under-sanitizer', bool(os.environ.get('SAN')))
        machines = plan.nodes + grouping.ADDED * plan.has_groups
        network = Loopback(machines, plan.seed) if loopback else make_network(machines, plan.seed)[0]
        self.cluster = Cluster(directory, network, [], plan.log_bytes, plan.shards, LIFETIME_S, plan.regions, tally)
        self.stalls, self.overloads = [], []
        self.nodes, self.outages, self.full_disks = self.cluster.nodes, [], []
        self.nodes += [Machine(self.cluster, i, log, first_program, plan.server_options(directory), self.outages, plan)
                       for i, log in enumerate(plan.logs)]
        os.makedirs(os.path.join(directory, 'store'))
        shutil.copy(self.cluster.key, os.path.join(directory, 'ssd-key'))
        with open(os.path.join(directory, 'hosts'), 'w') as f:
            f.writelines(f'{host} {SERVICE}\n' for host in ('::1', '127.0.0.2', *(network.host(i) for i in range(plan.nodes))))
        self.schedule, self.workers = Schedule(), []
        self.applications, self.seats, self.decided_schedule = {}, None, Schedule()
        self.banners, self.moves, self.forced_moves, self.rule_changes = Banners(self), [], [], []
        self.operator, self.move, self.chat = None, None, Chat(self)
        self.troubles = []
        self.cluster.authority = Authority(directory) if plan.leaves_use_tls else None
        self.edge = Edge(self) if plan.has_leaves else None
        self.ops, self.syncs, self.notes, self.empty_bytes = [], [], [], 0

    # ------------------------------------------------------- for events

    @property
    def patience_s(self):
        return patience_after(self.stalls, self.quiet_patience_s, time.monotonic())

    def note(self, text):
        self.notes.append((time.monotonic(), text))

    @contextlib.contextmanager
    def trouble(self, name):
        began = time.monotonic()
        yield
        self.troubles.append(health.Span(name, began, time.monotonic()))

    def others(self, nodes):
        return [node for node in self.nodes if node not in nodes]

    def members(self):
        """The names of the nodes of each group. Empty until all nodes have a group."""
        groups = {node.group for node in self.nodes}
        return {} if None in groups else {group: {node.name for node in self.nodes if node.group == group} for group in groups}

    def fellows(self, node):
        """The nodes that hold the same keys as this one, and itself."""
        return [other for other in self.nodes if other.group == node.group or not self.members()]

    def order(self, node, *words, again_on=None):
        """`again_on`: the words of an error that tells the operator to repeat the command."""
        end = time.monotonic() + self.patience_s
        reply = node.ask(*words, timeout_s=self.patience_s)
        while again_on and again_on in str(reply) and time.monotonic() < end:
            self.tally.count('command-repeated')
            reply = node.ask(*words, timeout_s=self.patience_s)
        if reply != 'OK':
            raise RuntimeError(f'{node.name} answers {" ".join(words)} with {reply}')

    def repeat(self, command, why):
        """An operator calls `command` until it succeeds."""
        def succeeds():
            is_done = command()
            self.tally.count('command-repeated', not is_done)
            return is_done

        until(self.patience_s, succeeds, why)

    def send_users_to(self, nodes):
        for node in self.nodes:
            node.has_users = node in nodes

    def rest_users(self):
        """Sends the users away, and waits for their last requests."""
        self.send_users_to([])
        since = time.monotonic()
        until(self.patience_s, lambda: all(worker.rested > since for worker in self.workers), lambda: 'a request does not end')

    def forget(self, node, node_id, *how):
        self.repeat(lambda: node.ask('ANNEAL', 'FORGET', node_id, *how) == 'OK', lambda: f'{node.name} does not forget {node_id}')

    def share_users(self):
        if self.plan.shares_users:
            self.operator = Operator(self)
            self.operator.make_users()

    def go_on(self, seconds):
        """Lets time pass. Users must get work done meanwhile, whatever is wrong with other nodes."""
        before = sum(worker.jobs_done for worker in self.workers)
        time.sleep(seconds)
        until(self.patience_s, lambda: self.check() or sum(worker.jobs_done for worker in self.workers) > before, lambda: 'no work is done')

    def begin_cut(self, nodes):
        self.note('cut off: ' + ', '.join(node.name for node in nodes))
        divides_users = all(any(node.has_users for node in side) for side in (nodes, self.others(nodes)))
        self.outages.append(Outage('cut', [node.name for node in nodes], time.monotonic(), divides_users=divides_users))
        if self.cluster.network.apart:
            self.cluster.set_rules({(a.i, b.i): Rule(blocked=True) for a in self.nodes for b in self.nodes if (a in nodes) != (b in nodes)})
        else:
            self.order(*nodes, 'DEBUG', 'GOSSIP', 'PAUSE')

    def cut_off(self, nodes, seconds, meanwhile=lambda: None):
        self.begin_cut(nodes)
        with self.trouble('partition'):
            meanwhile()
            if self.operator:
                self.operator.act_apart(nodes[0], self.others(nodes)[0])
            self.banners.purge(nodes[0])
            self.go_on(seconds)
        if self.cluster.network.apart:
            self.cluster.set_rules({})
        else:
            self.order(*nodes, 'DEBUG', 'GOSSIP', 'RESUME')

    def set_limits(self):
        """Gives the nodes their memory limits, if the plan has any, and puts the jobs that fill the cache on the schedule."""
        if not any(self.plan.limits):
            return
        for node in self.nodes:
            self.set_limit(node)
        self.begin_applications(apps.WITH_LIMITS + apps.WITH_LRU * self.plan.has_visitors)

    def set_limit(self, node):
        for name, value in self.plan.limit_options(node.i).items():
            node.options += [f'--{name}', str(value)]

    def use_features(self):
        """Begins the applications that only some lives have."""
        plan = self.plan
        self.begin_applications(apps.WITH_SSDS * any(plan.ssds) + apps.WITH_ROOMY_SSDS * plan.ssds_have_room)
        if plan.ssds_have_room and plan.has_ordinary_nodes:
            self.begin_applications([Ballast])
        if plan.voters:
            self.use_voters()
        if plan.runs_this_build and not plan.upgrade:
            self.begin_applications(apps.WITHOUT_UPGRADE)
        if plan.has_groups:
            self.begin_applications(apps.WITH_GROUPS + apps.WITH_SPLITS * plan.splits_transactions)

    def await_full(self):
        """Nodes of ordinary size are filled before the next event."""
        if ballast := self.applications.get('ballast'):
            until(3 * self.patience_s, lambda: self.check() or not ballast.is_filling, lambda: 'the ballast is not taken')

    def use_voters(self):
        self.seats = Seats(self)
        self.begin_applications(apps.WITH_VOTERS, self.decided_schedule)
        self.workers += [Worker(node, self.decided_schedule, self.ops, f'{self.plan.seed} decided') for node in self.nodes]

    def set_links(self):
        plan = self.plan
        self.cluster.network.tune_tcp(plan.link_bytes_per_s)
        self.cluster.far_s = {**self.cluster.far_s, (0, 1): plan.one_way_s}
        if plan.has_groups and plan.has_ordinary_nodes:  # a migration takes some round trips for each 2 MB
            self.cluster.far_s = dict.fromkeys(self.cluster.far_s, min(self.cluster.far_s.values()))
        self.cluster.links = {region: Link(region, plan.link_bytes_per_s, plan.queue_s) for region in range(plan.regions)}

    def use_links(self):
        schedule = Schedule()
        self.begin_applications(apps.WITH_LINKS, schedule)
        self.workers += [Worker(node, schedule, self.ops, f'{self.plan.seed} links') for node in self.nodes]

    def add_group(self, name, count):
        options, logs = self.plan.server_options(self.cluster.dir), self.plan.logs
        added = [Machine(self.cluster, len(self.nodes) + n, logs[n], self.program, list(options), self.outages, self.plan)
                 for n in range(count)]
        for node in added:
            node.group = name
            self.set_limit(node)
        self.nodes += added
        if self.cluster.network.apart:
            self.cluster.set_rules({})
        for node in added:
            node.start()
            self.workers += [Worker(node, self.schedule, self.ops, self.plan.seed)]
            if self.seats:
                self.workers += [Worker(node, self.decided_schedule, self.ops, f'{self.plan.seed} decided')]
        self.sync()

    def await_values(self):
        """Between regions, large values follow their writes. Those that are missing now must come, while users write new ones."""
        def have_come():
            for node, old in awaited.items():
                if old != set() and (now := node.ghosts()) is not None:
                    awaited[node] = now if old is None else old & now
            return all(old == set() for old in awaited.values())

        awaited = dict.fromkeys(self.nodes)
        until(self.patience_s, have_come, lambda: f'values do not arrive: {[(node.name, old) for node, old in awaited.items()]}')

    def sync(self):
        """Waits until all nodes hear each other, and each has what the others of its group have now."""
        def heard():
            return {node.name: node.ask('PING') == 'PONG' and int(info(node)['peers_up']) for node in self.nodes}

        def spread():
            sent, tokens = time.monotonic(), {node: node.ask('ANNEAL', 'TOKEN') for node in self.nodes}
            for node in self.nodes:
                awaits = [['ANNEAL', 'AWAIT', tokens[other], 10000] for other in self.fellows(node) if other is not node]
                if set(node.ask_all(awaits)) != {1}:
                    return None
            if self.plan.has_links:
                self.await_values()
            return Sync(sent, time.monotonic(), [node.start_ for node in self.nodes])

        peers = {node.name: len(self.fellows(node)) - 1 for node in self.nodes}
        until(self.patience_s, lambda: self.check() or heard() == peers, lambda: f'peers up: {heard()}')
        if self.members():
            grouping.await_groups(self)
        self.syncs.append(until(self.patience_s, spread, lambda: 'writes do not reach all nodes'))
        if any(self.plan.limits) or any(self.plan.ssds):  # a node may have a write, and only the ghost of its value
            if self.seats and self.seats.ids != self.seats.ids_now():
                self.seats.fill()  # a new machine is not ready before it has its vote
            until(self.patience_s, lambda: all(node.is_ready() for node in self.nodes), lambda: 'not all nodes are ready')
        for outage in self.outages:
            outage.ended = min(outage.ended, time.monotonic())
        for overload in self.overloads:
            overload[1] = min(overload[1], time.monotonic())
        self.note('all nodes have all writes')

    # ------------------------------------------------------------- its course

    def check(self):
        for node in self.nodes:
            if node.died():
                raise RuntimeError(f'{node.start_} died by itself: {node.server.output()[-1500:]}')
        for worker in self.workers:
            if worker.failure:
                raise RuntimeError(f'the client of {worker.node.name} failed: {worker.failure}')
        if self.edge:
            self.edge.check()

    def history(self):
        maxmemory = {node.name: self.plan.limits[node.i] for node in self.nodes}
        limits = Limits(maxmemory, self.plan.maxmemory_policy, self.outages, self.stalls,
                        self.members().values(), self.plan.reads_wait_s, self.overloads,
                        self.plan.bytes_before_ssd * self.plan.ssds_have_room, self.full_disks)
        voters = [node.name for node in self.nodes[:self.plan.voters]]
        history = History(list(self.ops), self.syncs, limits, voters, self.rule_changes)
        return GroupedHistory(history, self.cluster.starts(), self.members(), self.moves, self.forced_moves) if self.members() else history

    def begin_applications(self, kinds, schedule=None):
        for kind in kinds:
            self.applications[kind.prefix] = kind(self.plan, schedule or self.schedule)
            self.applications[kind.prefix].begin()

    def read(self, client, key):
        """All nodes hear each other, so TRYAGAIN must come to an end."""
        def is_over():
            op = self.applications[key.split(':')[0]].read(client, key)
            return not (op and op.refused and 'TRYAGAIN' in op.reply)

        until(self.patience_s, is_over, lambda: f'{client.node.name} gives no value of {key}, and no miss')

    def read_on(self, node, keys, last):
        client = Client(node, self.ops, last)
        try:
            for key in keys:
                self.read(client, key)
        finally:
            client.close()

    def read_everywhere(self, keys, last=False):
        """With groups or links, reads may wait for the network, so the nodes read side by side. With groups, two nodes read each key."""
        if not self.members() and not self.plan.has_links:
            for node in self.nodes:
                self.read_on(node, keys, last)
            return
        step = len(self.nodes) // 2 if self.members() else 1
        with concurrent.futures.ThreadPoolExecutor(len(self.nodes)) as pool:
            list(pool.map(lambda node: self.read_on(node, keys[node.i % step::step], last), self.nodes))

    def heal(self):
        self.sync()
        if self.operator:
            self.operator.judge()
        if self.seats:
            self.seats.fill()
        self.banners.judge()
        self.chat.begin()
        self.send_users_to(self.nodes)
        self.read_everywhere([key for app in self.applications.values() for key in app.watched()])

    def begin(self):
        if self.plan.has_links:
            self.set_links()
        if self.cluster.network.apart:
            self.cluster.set_rules({})
        self.set_limits()
        if self.plan.from_redis:
            self.move = (LiveMove if self.plan.imports else FileMove)(self)
        for node in self.nodes:
            node.start()
        self.sync()
        # The promises need format level 3, and a new cluster of 0.5.0 begins at level 1.
        until(self.patience_s, lambda: all(info(node)['format_level'] == '3' for node in self.nodes), lambda: 'the format level stays low')
        if self.move:
            self.move.judge_load()
            if self.members() and not self.plan.imports:  # the group with the keys has got all slots
                grouping.rebalance(self)
        self.empty_bytes = max(int(info(node)['used_memory_dataset']) for node in self.nodes)
        self.begin_applications(apps.ALWAYS)
        self.chat.begin()
        self.use_features()
        self.workers += [Worker(node, self.schedule, self.ops, self.plan.seed) for node in self.nodes]
        if self.plan.has_links:
            self.use_links()
        self.share_users()
        if self.edge:
            self.edge.begin()
            self.edge.begin_faults()
        self.go_on(2)
        self.await_full()
        self.sync()
        if self.operator:  # no token stands for the users in other groups
            self.operator.judge()

    def untried(self):
        """Users pause meanwhile, or a slow judge would give itself more to judge."""
        self.send_users_to([])
        history = self.history()
        untried = judges.untried(history, judges.judge_requests(history))
        self.send_users_to(self.nodes)
        return untried

    def work_until_all_is_tried(self):
        """A slow machine gives the judges less to go by in the same time."""
        limits = self.history().limits
        for _ in range(MORE_ROUNDS):
            if not (untried := self.untried()):
                return
            self.note(f'not tried yet: {untried}')
            if self.members() and not all(row['slots'] for row in grouping.overview(self.nodes[0]).values()):
                grouping.rebalance(self)
            for app, node in itertools.product(self.applications.values(), self.nodes):
                if set(app.promised(limits)) & set(untried):
                    absences.visit(self, node, app.try_harder)
            self.go_on(5)
            self.heal()

    def stop_users(self):
        for worker in self.workers:
            worker.stopping.set()
        for worker in self.workers:
            worker.join(self.patience_s)
            if worker.is_alive():
                raise RuntimeError(f'{worker.node.name} does not answer')
        self.check()

    def count_keys(self, node):
        """DBSIZE asks the leader, if there are decided keys."""
        replies = []
        self.repeat(lambda: replies.append(node.ask('DBSIZE')) or isinstance(replies[-1], int), lambda: str(replies[-1:]))
        return replies[-1]

    def ends(self):
        said, digest = {node: info(node) for node in self.nodes}, digests(self.cluster)
        return [judges.End(node.name, digest[node.name], self.count_keys(node),
                           int(of['used_memory_dataset']) + int(of.get('ssd_live_bytes', 0)) - self.empty_bytes,
                           int(of['used_memory_rss']) // (10 if os.environ.get('SAN') else 1), int(of['evicted_keys']),
                           int(of['gossip_audit_mismatches']), node.group, int(of.get('expired_keys_held', 0)))
                for node, of in said.items()]

    def delete_ballast(self):
        for node, db, pattern in itertools.product(self.nodes, DATABASES, BALLAST):
            keys = node.ask_all([['SELECT', db], ['KEYS', pattern]])[1]
            if isinstance(keys, list):
                node.ask_all([['SELECT', db]] + [['DEL', *keys[at:at + 500]] for at in range(0, len(keys), 500)])

    def come_to_rest(self):
        """What the nodes say when they have removed what has expired, or when they have had far more than enough time for it."""
        self.stop_users()
        over = time.monotonic() + TTL_S + 2 * SLACK_S
        self.sync()
        health.await_healthy(self)
        self.chat.judge()
        if self.edge:
            self.edge.judge_end()
        if self.plan.has_links:
            with contextlib.closing(Client(self.nodes[0], self.ops)) as client:
                self.applications['article'].delete_all(client)
            self.sync()
        time.sleep(max(0, over - time.monotonic()))
        self.read_everywhere(sorted({op.key for op in self.ops}), last=True)
        deadline, history = time.monotonic() + self.patience_s, self.history()
        while judges.judge_nodes(history, ends := self.ends(), judges.Verdict()).faults and time.monotonic() < deadline:
            if self.plan.has_small_nodes:
                self.delete_ballast()
            time.sleep(0.5)
        return ends

    def live(self):
        self.begin()
        backups = Backups(self)
        for number, event in enumerate(self.plan.events):
            if number == len(self.plan.events) - 1:
                backups.act()
            if self.members():
                self.banners.hang_up()
            self.note(event.__name__)
            event(self, random.Random(f'{self.plan.seed} {number}'))
            self.note(event.__name__ + ' is over')
            self.heal()
        backups.judge()
        if self.edge:
            self.edge.end_faults()
        self.work_until_all_is_tried()
        if self.move:
            self.move.judge_end()
        ends = self.come_to_rest()
        verdict = judges.judge(self.history(), ends)
        if self.counts_checks:
            self.tally.counts += judges.count_excuses(self.history())
        for node in self.nodes:  # sanitizers speak at the end
            node.stop(is_last=node is self.fellows(node)[-1])
            self.cluster.complaints += node.taints()
            with open(os.path.join(node.dir, 'log'), errors='replace') as log:
                findings.judge(self.plan, log.read(), {op.key for op in self.ops}, verdict, bool(self.stalls))
        health.judge(self, verdict)
        for start in self.cluster.starts():
            judges.judge_process(start, verdict, self.tally)
        verdict.faults += [('log', line) for line in self.cluster.complaints]
        return verdict

    def run(self):
        """The Verdict. No process is left afterwards."""
        watch = StallWatch(self.cluster.dir, self.stalls)
        watch.start()
        try:
            return self.live()
        except (RuntimeError, Broken, OSError) as e:
            verdict = judges.Verdict()
            verdict.faults.append(('life cut short', f'{type(e).__name__}: {e}'))
            return verdict
        finally:
            watch.stopping.set()
            for worker in self.workers:
                worker.stopping.set()
            if self.edge:
                self.edge.end()
            self.cluster.end()
            for worker in self.workers:
                worker.join(5)
            self.cluster.network.close()

    def write_history(self, path):
        """All events and requests, in the order of time."""
        lines = [(when, f'== {when:.2f} {text}') for when, text in self.notes] + [(op.sent, repr(op)) for op in self.ops]
        lines += [(began, f'== {began:.2f} the machine stalls until {ended:.2f}') for began, ended in self.stalls]
        for start in self.cluster.starts():
            lines += [(when, f'== {when:.2f} {start}: {what}') for when, what in ((start.began, 'start'), (start.ended, start.how)) if when]
        with open(path, 'w') as f:
            f.writelines(text + '\n' for _, text in sorted(lines))
