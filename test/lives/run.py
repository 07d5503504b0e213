"""Lives of clusters of real nodes, judged as their users would: run.py --help."""
import argparse
import multiprocessing
import multiprocessing.connection
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback

import excuses
from shared import ROOT, Tally, by
from life import Life
from network import make_network
from nodes import servers
from plan import LAST_RELEASE, MEMORIES, Plan

CHOICES = {'yes': True, 'no': False}
FAILURE_REPORTED = 3  # the exit code of a life that has printed its faults


def parse():
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument('--seeds', type=int, default=1, help='how many lives (%(default)s)')
    p.add_argument('--first', type=int, default=random.SystemRandom().randrange(1 << 30), help='the first seed; a new one if not given')
    p.add_argument('--jobs', type=int, default=(3 * os.cpu_count() + 1) // 2, help='lives side by side (%(default)s)')
    other = p.add_mutually_exclusive_group()
    other.add_argument('--release', help='build this commit, of 0.5.0 or later, and run all nodes with it; no upgrades')
    other.add_argument('--binary', metavar='PATH', help='run all nodes with this program; no upgrades')
    p.add_argument('--groups', choices=('yes', 'no'), help='all lives have groups, or none; one in three if not given')
    p.add_argument('--ssd', choices=('yes', 'no'), help='all lives have nodes with an SSD, or none; one in three if not given')
    p.add_argument('--leaves', choices=('yes', 'no'), help='all lives have leaves, or none; one in three if not given')
    p.add_argument('--memory', choices=MEMORIES, help='the MB of full nodes, with a load to match; tiny is 2 to 9. Drawn if not given')
    p.add_argument('--backup', action='store_true', help='take the backup even through a full node of 32 or 64 MB with regions')
    p.add_argument('--loopback', action='store_true', help='all nodes in one network, even where they could have their own')
    p.add_argument('--keep', action='store_true', help='keep the folders of lives that pass, and tell what they have tried')
    p.add_argument('--tally', action='store_true', help='print the features of each life, and how often it has used each excuse')
    p.add_argument('--draws', action='store_true', help='print the names of all excuses and the features of each seed, and run nothing')
    args = p.parse_args()
    if args.seeds < 1 or args.jobs < 1:
        p.error('--seeds and --jobs must be at least 1')
    if args.binary and not os.access(args.binary, os.X_OK):
        p.error(f'{args.binary} is not a program')
    return args


def release(commit):
    """The server of a commit, which is built once."""
    if subprocess.run(['sh', 'test/deps/release.sh', commit], cwd=ROOT).returncode:
        sys.exit(f'lives: {commit} could not be built')
    return os.path.join(ROOT, 'build', 'releases', commit, 'anneal-server')


def again(seed, args):
    chosen = [f'--{name} {value}' for name in ('groups', 'ssd', 'leaves', 'memory') if (value := getattr(args, name))]
    more = ' '.join(['--loopback'] * args.loopback + ['--backup'] * args.backup + chosen)
    words = [f'make test-scenarios SEED={seed}', args.release and f'RELEASE={args.release}', args.binary and f'BINARY={args.binary}',
             os.environ.get('SAN') and f'SAN={os.environ["SAN"]}', more and f'LIVES_ARGS="{more}"']
    return ' '.join(filter(None, words))


def drawn(features):
    return 'drawn: ' + ' '.join(('+' if has else '-') + name for name, has in features.items())


def print_draws(args):
    print('\n'.join(Tally(excuses.NAMES).lines(with_unused=True)))
    for seed in range(args.first, args.first + args.seeds):
        print(drawn(Plan(seed, groups=CHOICES.get(args.groups), ssd=CHOICES.get(args.ssd), leaves=CHOICES.get(args.leaves)).features()))


def one_life(plan, args, program, old, slot):
    """Runs in a process of its own, and ends it with 0 if the life has passed."""
    servers.PORTS = servers.PORTS[slot::args.jobs]
    directory, tally, features = tempfile.mkdtemp(prefix=f'anneal-life-{plan.seed}-'), Tally(excuses.NAMES), plan.features()
    try:
        life = Life(plan, directory, program, old if plan.upgrade else program, tally, args.loopback, args.tally)
        features['join-by-name'] = life.nodes[0].joins_by_name
        has_failed, lines = run_and_report(life, directory, args)
    except SystemExit:  # by a signal
        shutil.rmtree(directory)
        raise
    except Exception as e:
        traceback.print_exc()
        has_failed, lines = True, [f'seed {plan.seed} FAILED: {plan}', f'  FAULT exception: {e!r}']
    if has_failed or args.keep:
        lines.append(f'  history, logs and data: {directory}; again: {again(plan.seed, args)}')
    else:
        shutil.rmtree(directory)
    print('\n'.join(lines + [drawn(features), *tally.lines()] * args.tally), flush=True)
    sys.exit(FAILURE_REPORTED if has_failed else 0)


def run_and_report(life, directory, args):
    """Whether the life has failed, and the lines to print."""
    plan, began = life.plan, time.monotonic()
    verdict = life.run()
    lines = [f'seed {plan.seed} {"FAILED" if verdict.faults else "passed"}: {plan}; {len(life.ops)} requests, ' +
             f'{time.monotonic() - began:.0f} s' + ('' if life.cluster.network.apart else '; on loopback')]
    for kind, faults in by(lambda fault: fault[0], verdict.faults):
        lines.append(f'  FAULT {kind} ({len(faults)} times): {faults[0][1][:1500]}')
    if args.keep:
        lines.append('  tried: ' + ', '.join(f'{promise} {n}' for promise, n in sorted(verdict.tried.items())))
    if verdict.faults or args.keep:
        life.write_history(os.path.join(directory, 'history'))
        with open(os.path.join(directory, 'faults'), 'w') as f:
            f.writelines(f'{kind}: {why}\n' for kind, why in verdict.faults)
    return bool(verdict.faults), lines


def end_once(*_):
    """Ends by way of all `finally`, which a second signal must not interrupt."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: None)
    sys.exit(1)


def main():
    args = parse()
    if args.draws:
        return print_draws(args)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, end_once)
    other = release(args.release) if args.release else args.binary and os.path.abspath(args.binary)
    network = make_network(1, 0)[0]
    network.close()
    plans = [Plan(seed, may_upgrade=not other, groups=CHOICES.get(args.groups), ssd=CHOICES.get(args.ssd), leaves=CHOICES.get(args.leaves),
                  has_network=network.apart and not args.loopback, memory=args.memory, always_backs_up=args.backup)
             for seed in range(args.first, args.first + args.seeds)]
    old = release(LAST_RELEASE) if any(plan.upgrade for plan in plans) else None
    print(f'lives of the seeds {args.first} to {plans[-1].seed}, {min(args.jobs, args.seeds)} at a time', flush=True)
    running, failed = {}, []
    try:
        while plans or running:
            for slot in sorted(set(range(args.jobs)) - set(running))[:len(plans)]:
                plan = plans.pop(0)
                running[slot] = multiprocessing.get_context('fork').Process(
                    target=one_life, name=str(plan.seed), args=(plan, args, other or servers.SERVER, old, slot))
                running[slot].start()
            multiprocessing.connection.wait([process.sentinel for process in running.values()])
            for slot, process in list(running.items()):
                if process.exitcode is not None:
                    del running[slot]
                    failed += [process.name] * bool(process.exitcode)
                    if process.exitcode not in (0, FAILURE_REPORTED):
                        print(f'seed {process.name} FAILED: exit code {process.exitcode}; again: {again(process.name, args)}', flush=True)
    finally:
        for process in running.values():
            process.terminate()
    if failed:
        print('failed seeds: ' + ' '.join(failed))
    print(f'lives: {args.seeds - len(failed)} passed, {len(failed)} failed')
    return bool(failed)


if __name__ == '__main__':
    sys.exit(main())
