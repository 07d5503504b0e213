"""Real nodes, real clients, real harm, and a judge: run.py --help.

Everything random follows from one seed, but not when threads and processes come to run: the same seed does the same
harm in the same order, and finds the same fault often, not always."""
import argparse
import collections
import heapq
import os
import random
import shutil
import signal
import sys
import tempfile
import time
import traceback

import excused
import judge
from clients import Client, Witness
from network import Loopback, Rule, make_network
from nodes import Broken, Cluster, digests, info, until
from tally import Tally

SLOW = bool(os.environ.get('SAN'))
HEAL_S = 180 if SLOW else 60
CLIENTS = 10
POLICIES = ('always', None, 'everysec', None, 'no')


class Nemesis:
    """Does harm, and undoes each after a while: a queue of (when, what)."""

    def __init__(self, cluster, rng):
        self.cluster, self.rng = cluster, rng
        self.due, self.count = [], 0
        self.busy = set()  # nodes whose process has been harmed, and 'network'
        self.healed = collections.defaultdict(float)  # when each of these was last left alone again
        self.done = collections.Counter()
        self.rules({})

    def rules(self, harm):
        if self.cluster.network.apart:
            self.cluster.set_rules(harm)

    def run(self, until):
        while time.monotonic() < until:
            self.harm()
            self.wait(min(until, time.monotonic() + self.rng.uniform(0.2, 1.5)))
        while self.due:
            self.wait(self.due[0][0])

    def wait(self, until):
        while time.monotonic() < until or (self.due and self.due[0][0] <= until):
            if self.due and self.due[0][0] <= time.monotonic():
                heapq.heappop(self.due)[2]()
            else:
                time.sleep(max(0, min([until] + [d[0] for d in self.due[:1]]) - time.monotonic()))
            for node in self.cluster.nodes:
                if node.died():
                    raise RuntimeError(f'{node.start_} died by itself: {node.server.output()[-1500:]}')

    def harm(self):
        kinds = ['kill', 'kill', 'kill', 'stop', 'pause', 'pause', 'gossip', 'leave', 'rewrite', 'blackout']
        kinds += ['cut', 'cut', 'cut', 'weather', 'weather'] if self.cluster.network.apart else []
        kinds += ['region', 'region'] if self.cluster.network.apart and self.cluster.regions else []
        kind = self.rng.choice(kinds)
        node = self.rng.choice(self.cluster.nodes)
        targets = {'network'} if kind in ('cut', 'weather', 'region') else set(self.cluster.nodes) if kind == 'blackout' else {node}
        seconds = self.rng.uniform(0.1, 4)
        if not targets & self.busy:
            undo = getattr(self, kind)(node)
            self.done[kind] += 1
            self.busy |= targets
            self.later(seconds, lambda: (undo(), self.note_healed(targets)))

    def note_healed(self, targets):
        self.busy -= targets
        self.healed.update(dict.fromkeys(targets, time.monotonic()))

    def has_peer(self, node):
        """Whether a peer has confirmed the node's writes, and no harm has met the two or the network since."""
        def is_spared(target, since):
            return target not in self.busy and self.healed[target] < since

        return any(copy.target is peer.start_ and all(is_spared(target, copy.sent) for target in (node, peer, 'network'))
                   for copy in node.start_.copies for peer in self.cluster.nodes)

    def later(self, seconds, what):
        self.count += 1
        heapq.heappush(self.due, (time.monotonic() + seconds, self.count, what))

    # Each returns how it is undone.

    def kill(self, node):
        node.kill()
        return node.start

    def blackout(self, _):
        for node in self.cluster.nodes:
            node.kill()
        return lambda: [node.start() for node in self.cluster.nodes]

    def stop(self, node):
        """Other harm may cut it off. Without a log it then has nowhere to leave its writes, and says so by its exit code."""
        node.stop(may_lose_writes=node.policy is None and not self.has_peer(node))
        return node.start

    def leave(self, node):
        """For good; later one joins that has its address and nothing else."""
        self.stop(node)
        node.wipe()
        return node.start

    def pause(self, node):
        node.pause()
        return node.resume

    def gossip(self, node):
        node.gossip('PAUSE')
        return lambda: node.gossip('RESUME')

    def rewrite(self, node):
        node.ask('BGREWRITEAOF')
        return lambda: None

    def cut(self, _):
        """Halves, one alone, one that hears nobody, one that nobody hears, one connection."""
        ids = [node.i for node in self.cluster.nodes]
        self.rng.shuffle(ids)
        some = set(ids[:self.rng.choice((1, 1, 1, len(ids) // 2))])
        there = [(a, b) for a in ids for b in ids if a in some and b not in some]
        back = [(b, a) for a, b in there]
        pairs = self.rng.choice((there + back, there + back, there, back, there[:1]))
        self.rules({pair: Rule(blocked=True) for pair in pairs})
        return lambda: self.rules({})

    def weather(self, _):
        ids, rng = [node.i for node in self.cluster.nodes], self.rng
        rule = lambda: Rule(False, rng.choice((0, 0.01, 0.1, 0.3)), rng.choice((0, 0.01, 0.1)), rng.choice((0, 0.005, 0.05)), rng.choice((0, 0.1)))
        self.rules({(a, b): rule() for a in ids for b in ids if a != b})
        return lambda: self.rules({})

    def region(self, _):
        """Cuts off a whole region."""
        alone = self.rng.randrange(self.cluster.regions)
        nodes = self.cluster.nodes
        self.rules({(a.i, b.i): Rule(blocked=True) for a in nodes for b in nodes if (a.region() == alone) != (b.region() == alone)})
        return lambda: self.rules({})


def settle(cluster, ops):
    """(digests, values) by node, once all agree; or after a while, what each has: the judge says what that means.

    TCP may deliver a dead node's writes seconds after a cut has healed. So the digests must be the same after the values were read."""
    def read():
        return digests(cluster), {node.name: read_finals(node, ops) for node in cluster.nodes}

    end = time.monotonic() + HEAL_S
    while True:
        try:
            until(end - time.monotonic(), lambda: len(set(digests(cluster).values())) == 1, lambda: '')
        except RuntimeError:
            return read()
        before, values = read()
        if (len(set(before.values())) == 1 and digests(cluster) == before) or time.monotonic() > end:
            return before, values
        cluster.tally.count('final-state-read-again')


def rss_max(ops):
    """Bytes that a node may hold: 64 MiB for a process that has done nothing, buffers, allocators, which keep what was freed,
    and up to 4 MiB of deltas; and for all that was ever written 1 KiB, though most has been overwritten. Does not depend on how long
    nodes were away, how much was lost, or how many deltas were made: a leak of such shows in a long run."""
    names = len({(op.name, op.value if op.kind == 'put' else None) for op in ops})
    return ((64 << 20) + (names << 10)) * (10 if SLOW else 1)


def read_finals(node, ops):
    """What the node says of every name; None for nothing."""
    kinds = {op.name: op.kind for op in ops if op.kind != 'wait'}
    names, commands = list(kinds), []
    for name in names:
        key, _, field = name.partition('/')
        commands.append(['SMEMBERS', key] if kinds[name] in ('put', 'cut', 'has') else ['HGET', key, field] if field else ['GET', key])
    values = {}
    for name, reply in zip(names, node.ask_all(commands)):
        if isinstance(reply, judge.Error):
            raise RuntimeError(f'{node.name} answers {name} with {reply}')
        if reply is not None:
            values[name] = set(reply) if isinstance(reply, list) else int(reply) if kinds[name] in ('add', 'sum') else reply
    return values


def harm_and_heal(cluster, args, rng, clients):
    cluster.began = time.monotonic()
    for node in cluster.nodes:
        node.start()
    until(HEAL_S, lambda: all(int(info(node)['peers_up']) == len(cluster.nodes) - 1 for node in cluster.nodes),
          lambda: 'the nodes do not meet')
    per_node = max(1, args.clients // len(cluster.nodes))
    clients += [Client(i, cluster.nodes[i % len(cluster.nodes)], args.seed, 8 if SLOW else 2) for i in range(per_node * len(cluster.nodes))]
    clients += [Witness(node) for node in cluster.nodes]
    nemesis = Nemesis(cluster, rng)
    nemesis.run(time.monotonic() + args.seconds)
    for client in clients:
        client.stopping.set()
    for client in clients:
        client.join(30)
        if client.failure or client.is_alive():
            raise RuntimeError(f'a client failed: {client.failure}')
    return nemesis


def gather(cluster, clients):
    ops = [op for client in clients for op in client.ops]
    until(HEAL_S, lambda: all(node.ask('PING') == 'PONG' for node in cluster.nodes), lambda: 'nodes do not come back')
    digest, values = settle(cluster, ops)
    nodes = {}
    for node in cluster.nodes:
        said = info(node)
        nodes[node.name] = judge.Node(digest[node.name], values[node.name], int(said['gossip_audit_mismatches']),
                                      int(said['used_memory_rss']), rss_max(ops))
    starts = [life for life in cluster.starts()]
    ended = [(life, life.ended, life.how, life.exit_code) for life in starts]
    for node in cluster.nodes:  # sanitizers speak at the end
        node.stop()
        cluster.complaints += node.taints()
    for life, when, how, code in ended:
        life.ended, life.how, life.exit_code = when, how, code
    return judge.History(ops, starts, nodes, cluster.complaints)


def parse():
    p = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    p.add_argument('--seconds', type=float, default=60, help='of harm; healing and judging come on top (%(default)s)')
    p.add_argument('--seed', type=int, default=random.SystemRandom().randrange(1 << 32), help='printed if not given')
    p.add_argument('--nodes', type=int, help='3 to 5, or 9 with regions; by the seed if not given')
    p.add_argument('--regions', type=int, default=0, choices=(0, 2, 3), help='regions that the nodes are in, 10 to 150 ms apart; 0: none')
    p.add_argument('--clients', type=int, default=CLIENTS, help='about so many (%(default)s)')
    p.add_argument('--loopback', action='store_true', help='all nodes in one network, even where they could have their own')
    p.add_argument('--keep', action='store_true', help='keep the directory of logs and data')
    p.add_argument('--tally', action='store_true', help='print how often each excuse was used')
    p.add_argument('--draws', action='store_true', help='print the names of all excuses, and run nothing')
    return p.parse_args()


def again(args):
    more = [f'--{name} {getattr(args, name)}' for name in ('nodes', 'regions') if getattr(args, name)]
    more += [f'--clients {args.clients}'] * (args.clients != CLIENTS) + ['--loopback'] * args.loopback
    words = [f'make stress TIME={args.seconds:.0f} SEED={args.seed}', SLOW and f'SAN={os.environ["SAN"]}',
             more and f'STRESS_ARGS="{" ".join(more)}"']
    return ' '.join(filter(None, words))


def report(history, nemesis, args):
    kinds, starts = collections.Counter(), len(history.starts)
    for op in history.ops:
        kinds['unknown' if op.done is None else 'refused' if judge.refused(op) else 'answered'] += 1
    print('  %d operations answered, %d unknown, %d refused while loading; %d starts of %d nodes' %
          (kinds['answered'], kinds['unknown'], kinds['refused'], starts, len(history.nodes)))
    print('  harm: ' + ', '.join(f'{n} {kind}' for kind, n in sorted(nemesis.done.items())))
    print('  memory: ' + ', '.join(f'{name} {n.rss >> 20} MiB' for name, n in history.nodes.items()) +
          ' of %d' % (max(n.rss_max for n in history.nodes.values()) >> 20))


def main():
    args, tally = parse(), Tally(excused.NAMES)
    if args.draws:
        print('\n'.join(tally.lines(with_unused=True)))
        return 0
    tally.count('rss-under-sanitizer', SLOW)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    rng = random.Random(args.seed)
    count = args.nodes or (3 * args.regions if args.regions else rng.randint(3, 5))
    policies = [POLICIES[i % len(POLICIES)] for i in range(count)]
    rng.shuffle(policies)
    network, why = (Loopback(count, args.seed), 'as asked') if args.loopback else make_network(count, args.seed)
    print(f'stress: seed {args.seed}, {args.seconds:.0f} s, {count} nodes' + f' in {args.regions} regions' * bool(args.regions) + f', logs: {", ".join(str(p) for p in policies)}' +
          (f'; no harm to the network: {why}' if why else ''), flush=True)
    directory, clients, passed, keep = tempfile.mkdtemp(prefix='anneal-stress-'), [], False, args.keep
    try:
        cluster = Cluster(directory, network, policies, rng.choice(('1mb', '4mb')), rng.choice((4, 32, 256)), args.seconds + 3 * HEAL_S + 120, args.regions, tally)
        try:
            nemesis = harm_and_heal(cluster, args, rng, clients)
            history = gather(cluster, clients)
        finally:
            for client in clients:
                client.stopping.set()
            cluster.end()
            network.close()
        faults = judge.judge(history)
        if args.tally:
            excused.count(history, tally)
        report(history, nemesis, args)
        for kind, text in faults[:20]:
            print(f'  FAULT {kind}: {text[:1500]}')
        passed = not faults
        keep = keep or not passed
        print(f'stress: {int(passed)} passed, {int(not passed)} failed' + (f' with {len(faults)} faults' if faults else ''))
    except Exception as e:
        if not isinstance(e, (RuntimeError, Broken, OSError)):
            traceback.print_exc()
        keep = True
        print(f'  FAULT {type(e).__name__}: {e}\nstress: 0 passed, 1 failed')
    finally:
        if not keep:
            shutil.rmtree(directory)
        else:
            print(f'  logs and data: {directory}; again: {again(args)}')
    for line in tally.lines() * args.tally:
        print(line)
    return not passed


if __name__ == '__main__':
    sys.exit(main())
