"""Runs Maelstrom's workloads against a node, under partitions, and judges them at least as strictly.

  init -> a partition -> load, while the nemesis cuts and heals -> heal -> until all nodes show the same -> final reads

Then the judges are judged: each must fail nodes that are broken on purpose, for what is broken (broken.py),
and pass the same nodes when they are not. Ends with one line: N passed, N failed."""
import argparse
import math
import os
import random
import sys
import tempfile
import time

import broken
import judges
import network
import protocol
import workloads

HERE = os.path.dirname(os.path.abspath(__file__))
TOGETHER_S = 0.01       # clients act at multiples of it: at the same millisecond, where clocks tie
LOAD_MORE_S = 10        # that a load may last longer for its least number of operations
PROBE_S = 0.1           # between looks whether all nodes show the same
DECIDED_TIMES = 3       # as long are load and cuts on decided keys, so that the voters elect new leaders
DECIDED_LEAST = 50      # operations that must be served in it
DECIDED_WAIT_S = 60     # for a reply, a leader, and those operations
AT_ONCE_NODES = 60      # that run beside each other


class Run:
    """One workload on one cluster."""

    def __init__(self, loop, title, workload, count, argv, seed, options, env=None):
        self.loop, self.title, self.options, self.argv = loop, title, options, argv
        self.workload_class, self.count, self.seed, self.env = workload, count, seed, env
        self.history, self.faults, self.pending = [], [], {}
        self.messages = 0
        self.weight = count
        self.healed = self.settled_s = None
        self.done = False
        self.cuts_early = count > 2 and options.cut and argv[0] == options.binary
        if workload.decided and argv[0] == options.binary:
            longer = {'seconds': DECIDED_TIMES * options.seconds, 'cut': DECIDED_TIMES * options.cut}
            waits = {'answer': DECIDED_WAIT_S, 'settle': DECIDED_WAIT_S}
            self.options = argparse.Namespace(**{**vars(options), **longer, **waits})

    def start(self):
        self.rng = random.Random(f'{self.seed} {self.title}')
        self.log = tempfile.TemporaryFile()
        o = self.options
        faults = network.Faults(o.latency, o.loss / 100, o.repeat / 100, o.steady)
        self.cluster = network.Cluster(self.loop, self.rng, self.count, self.argv, self.env, self.log, faults)
        self.names, self.started = self.cluster.names, time.monotonic()
        self.workload = self.workload_class(self.rng, self.names)
        for i, name in enumerate(self.names):
            self.cluster.clients[f'c{i}'] = self.reply
        self.todo = len(self.names)
        for name in self.names: # not at once: peers speak to nodes that have no name yet
            self.loop.after(self.rng.random() * 0.15, lambda name=name: self.send_init(name))

    # -- asking

    def send_init(self, name):
        self.ask(name, {'type': 'init', 'node_id': name, 'node_ids': self.names}, self.init_answered)

    def ask(self, node, request, then, final=False):
        op = judges.Op(node, request, time.monotonic(), final)
        client = 'c' + node[1:]
        self.messages += 1
        key = (client, self.messages)
        self.pending[key] = (op, then)
        if request['type'] not in ('init', 'topology'):
            self.history.append(op)
        self.cluster.from_client(client, node, {**request, 'msg_id': self.messages})
        self.loop.after(self.options.answer, lambda: self.give_up(key))

    def give_up(self, key):
        op, then = self.pending.pop(key, (None, None))
        if op:
            op.answered = time.monotonic()
            self.faults.append(('unanswered', f'{op.node}: {op.request}'))
            then(op)

    def reply(self, message):
        body = message['body']
        op, then = self.pending.pop((message['dest'], body.get('in_reply_to')), (None, None))
        if not op:
            self.faults.append(('protocol', f'a reply to nothing that was asked: {message}'))
            return
        op.answered, op.body = time.monotonic(), body
        fault = self.reply_fault(op.request, body)
        if fault:
            self.faults.append(fault)
            op.body = None # no judge reads what has no form
        then(op)

    def reply_fault(self, request, body):
        if request['type'] == 'init':
            return None if set(body) - {'msg_id'} == {'type', 'in_reply_to'} and body['type'] == 'init_ok' else ('schema', str(body))
        return self.workload.reply_fault(request, body)

    # -- phases

    def all_done(self, _op, then):
        self.todo -= 1
        if self.todo == 0:
            then()

    def init_answered(self, op):
        if self.workload.setup:
            self.ask(op.node, self.workload.setup(), lambda op: self.all_done(op, self.begin))
        else:
            self.all_done(op, self.begin)

    def load(self):
        self.load_ends = time.monotonic() + self.options.seconds
        self.todo = len(self.names)
        for name in self.names:
            self.next_op(name)
        if self.count > 1 and self.options.cut:
            self.loop.after(self.rng.random() * self.options.cut / 2, self.nemesis)

    def begin(self):
        """The first partition comes before any client, and on decided keys it lasts until its majority has served a request."""
        if not self.cuts_early:
            self.load()
        elif self.workload.decided:
            self.ask_majority(self.rng.choice(self.cluster.halve()))
        else:
            self.cluster.halve()
            self.load()

    def ask_majority(self, name):
        def answered(op):
            if workloads.is_served(op):
                self.load()
            elif time.monotonic() < self.started + DECIDED_WAIT_S:
                self.loop.after(PROBE_S, lambda: self.ask_majority(name))
            else:
                self.faults.append(('unavailable', f'{name} serves nothing, although it has reached a majority since init'))
                self.load()
        self.ask(name, self.workload.finals()[0], answered)

    def has_enough(self, overtime_s):
        if self.workload.decided and sum(op.ok for op in self.history) < DECIDED_LEAST:
            if overtime_s > DECIDED_WAIT_S:
                self.faults.append(('unavailable', f'fewer than {DECIDED_LEAST} operations were served'))
            return overtime_s > DECIDED_WAIT_S
        return len(self.history) >= self.options.least or overtime_s > LOAD_MORE_S

    def next_op(self, name):
        pause = self.rng.expovariate(self.options.rate / len(self.names))
        when = math.ceil((time.monotonic() + pause) / TOGETHER_S) * TOGETHER_S
        if when > self.load_ends and self.has_enough(when - self.load_ends):
            self.loop.at(when, lambda: self.all_done(None, self.heal))
        else:
            self.loop.at(when, lambda: self.ask(name, self.workload.next(), lambda op: self.next_op(name)))

    def nemesis(self):
        if self.healed:
            return
        if self.cluster.cut:
            self.cluster.heal()
        elif not self.workload.decided or time.monotonic() < self.load_ends:
            self.cluster.partition()
        self.loop.after((0.3 + self.rng.random()) * self.options.cut, self.nemesis)

    def heal(self):
        self.cluster.heal()
        self.healed = time.monotonic()
        self.equal = 0
        self.probe()

    def read_all(self, then, final):
        requests = [(name, request) for name in self.names for request in self.workload.finals()]
        answers = {}
        self.todo = len(requests)

        def answered(op):
            answers.setdefault(op.node, []).append(op)
            self.all_done(op, lambda: then(answers))
        for name, request in requests:
            self.ask(name, request, answered, final)

    def probe(self):
        self.read_all(self.probed, False)

    def probed(self, answers):
        # Replies about decided keys come in any order.
        shown = {frozenset((str(op.request), shown_by(op)) for op in ops) for ops in answers.values()}
        free = self.workload.name in ('echo', 'unique-ids')
        done = free or (len(shown) == 1 and self.workload.may_be_done(self.history, answers))
        self.equal = self.equal + 1 if done else 0
        if self.equal and self.settled_s is None:
            self.settled_s = time.monotonic() - self.healed
        if self.equal >= 3 or time.monotonic() - self.healed > self.options.settle:
            self.read_all(lambda answers: self.loop.after(0, lambda: self.finish(answers)), True)
        else:
            self.loop.after(PROBE_S, self.probe)

    def finish(self, answers):
        for name, ops in answers.items():
            if any(op.body is None for op in ops):
                self.faults.append(('final', f'{name} has no final read'))
        self.cluster.close()
        self.faults += self.cluster.wrong
        self.done = True


def shown_by(op):
    """What a probe shows, so that equal states are equal texts."""
    if not op.body:
        return None
    value = {k: v for k, v in op.body.items() if k not in ('in_reply_to', 'msg_id')}
    for key in ('messages', 'value'):
        if isinstance(value.get(key), list):
            value[key] = sorted(judges.canonical(v) for v in value[key])
    return judges.canonical(value)


def run_all(loop, runs):
    """As many beside each other as their nodes allow; yields them judged. The caller may add more to `runs`, a list, which is emptied.

    A judge stops the network of all clusters, so none begins before they have all ended."""
    waiting = runs
    while waiting:
        going = []
        while waiting and (not going or sum(r.weight for r in going) + waiting[0].weight <= AT_ONCE_NODES):
            going.append(waiting.pop(0))
            going[-1].start()
        loop.run(lambda: all(r.done for r in going))
        for run in going:
            run.faults += run.workload.judge(run.history)
            yield run


# ------------------------------------------------------------------- verdicts

def print_faults(run):
    for kind, why in run.faults[:8]:
        print(f'    {kind}: {why[:500]}')
    run.log.seek(0)
    for line in run.log.read().decode(errors='replace').splitlines()[-8:]:
        print(f'    | {line}')


def describe(run):
    asked = len(run.history)
    refused = f' ({sum(not workloads.is_served(op) for op in run.history)} not served)' * run.workload.decided
    settled = f'settled {run.settled_s:.1f} s after' if run.settled_s is not None else 'never settled after'
    return f'{asked} operations{refused}, {run.cluster.sent} messages between nodes, {run.cluster.dropped} dropped, {settled} the last heal'


def judge_run(run, expected):
    """expected: None for a node that should pass, else the fault that must be found."""
    kinds = {kind for kind, _ in run.faults}
    good = not kinds if expected is None else expected in kinds
    found = describe(run) if expected is None or not good else f'found {", ".join(sorted(kinds))}'
    print(f'{"ok    " if good else "FAILED"} {run.title}: {found}', flush=True)
    if not good:
        print_faults(run)
    return good


def parse(**defaults):
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument('--binary', default='build/anneal-maelstrom')
    p.add_argument('--only', action='append', choices=list(workloads.ALL), help='this workload; may be repeated')
    p.add_argument('--nodes', default='3,5,9')
    p.add_argument('--seconds', type=float, default=2.5, help='of load')
    p.add_argument('--rate', type=float, default=60, help='operations a second on a cluster')
    p.add_argument('--cut', type=float, default=0.7, help='about how many seconds a partition lasts, and the peace after it; 0: none')
    p.add_argument('--latency', type=float, default=2, help='ms between nodes, on average')
    p.add_argument('--steady', action='store_true', help='all messages take the same time, as by default in Maelstrom')
    p.add_argument('--loss', type=float, default=3, help='percent of messages between nodes')
    p.add_argument('--repeat', type=float, default=2, help='percent that arrive twice')
    p.add_argument('--settle', type=float, default=10, help='seconds after the last heal until all must be right')
    p.add_argument('--least', type=int, default=0, help='operations, however long they take')
    p.add_argument('--answer', type=float, default=5, help='seconds within which every request must be answered, as in Maelstrom')
    p.add_argument('--seed', type=int, default=None)
    p.add_argument('--rounds', type=int, default=1)
    p.add_argument('--no-proof', action='store_true', help='leave the broken nodes out')
    p.set_defaults(**defaults)
    return p.parse_args()


def own_runs(loop, options, names):
    for round_ in range(options.rounds):
        for count in (int(n) for n in options.nodes.split(',')):
            for name in names:
                title = f'{name}, {count} nodes' + (f', round {round_ + 1}' if options.rounds > 1 else '')
                yield Run(loop, title, workloads.ALL[name], count, [options.binary, *workloads.ALL[name].arguments()], options.seed, options)


PROOF_TRIES = 6 # some faults show only if two operations meet, which one run in fifty may miss


def proof_runs(loop, options, names):
    """Three nodes each; a broken one need not be given the time in which a good one settles."""
    whole = argparse.Namespace(**{**vars(options), 'seconds': 1.4, 'rate': 170, 'cut': 0.5, 'least': 200})
    short = argparse.Namespace(**{**vars(whole), 'settle': 1.5, 'answer': 2})
    for name in names:
        for fault, expected in [(None, None)] * (not workloads.ALL[name].decided) + broken.FAULTS[name]:
            argv = [sys.executable, '-I', '-S', os.path.join(HERE, 'broken.py'), name] + ([fault] if fault else [])
            title = f'{name} by a node that is broken: {fault}' if fault else f'{name} by the same node, not broken'
            run = Run(loop, title, workloads.ALL[name], 3, argv, options.seed, short if fault else whole)
            run.expected = expected
            run.again = lambda run=run, argv=argv, seed=options.seed + 1: proof_again(loop, run, argv, seed)
            run.weight *= 2 # Python
            yield run


def proof_again(loop, missed, argv, seed):
    run = Run(loop, missed.title + ', again', missed.workload_class, 3, argv, seed, missed.options)
    run.expected, run.weight, run.tries = missed.expected, missed.weight, getattr(missed, 'tries', 1) + 1
    run.again = lambda: proof_again(loop, run, argv, seed + 1)
    return run


def main():
    options = parse()
    options.seed = options.seed if options.seed is not None else random.randrange(1 << 30)
    names = options.only or list(workloads.ALL)
    started, passed, failed = time.monotonic(), 0, 0
    print(f'seed {options.seed}')
    os.chdir(os.path.join(HERE, '..', '..'))
    loop = network.Loop()
    for good in protocol.check(options.binary):
        passed, failed = passed + good, failed + (not good)
    runs = sorted(own_runs(loop, options, names), key=lambda run: not run.workload_class.decided) # the long ones first
    if not options.no_proof:
        runs += proof_runs(loop, options, names)
    for run in run_all(loop, runs):
        expected = getattr(run, 'expected', None)
        if expected and getattr(run, 'tries', 1) < PROOF_TRIES and expected not in {kind for kind, _ in run.faults}:
            runs.append(run.again())
            continue
        good = judge_run(run, expected)
        passed, failed = passed + good, failed + (not good)
    print(f'maelstrom: {time.monotonic() - started:.0f} s')
    print(f'{passed} passed, {failed} failed')
    return 1 if failed or not passed else 0


if __name__ == '__main__':
    sys.exit(main())
