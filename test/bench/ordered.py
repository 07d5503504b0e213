"""Queues, locks, streams and limiters in three regions without any option, beside one Redis. README.md has the method.
The exit code says whether anneal's users got what they are promised. No time counts for that."""
import argparse
import concurrent.futures
import itertools
import os
import pathlib
import random
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / 'applications'))  # its package `decided` hides decided.py
import ordered_stores  # noqa: E402
import ordered_costs  # noqa: E402
from ordered_stores import REGIONS, far, servers  # noqa: E402
from ordered_users import ALL, APPLICATIONS  # noqa: E402
from session_store import LEAD_S, RESTART_S, Broken, has_namespaces, keep_logs, restart, rolling_restart, run_all, some_of  # noqa: E402
from sessions.websites import Failed  # noqa: E402

SYSTEMS = {'anneal': ordered_stores.Anneal, 'redis': ordered_stores.Redis}
STANDSTILL_S = 5  # after which work that may be lost is not awaited
TAKE_BACK_S = 70  # BullMQ needs two checks, 30 s apart, to find a job whose worker has not got it
WORK_S, OVERLOADED_S = 0.01, 0.5  # so much CPU time may take so long


def is_ever_overloaded(stopping):
    """On such a machine, the timeouts of clients and nodes pass without a fault. Sidekiq then sends a job again, with any Redis."""
    while not stopping.wait(0.5):
        began, ends = time.monotonic(), time.thread_time() + WORK_S
        while time.thread_time() < ends:
            pass
        if time.monotonic() - began > OVERLOADED_S:
            return True
    return False


def calm(store, run, seconds):
    time.sleep(seconds)


def killed_sequencer(store, run, seconds):
    i = store.sequencer()
    run.killed['kill'] = REGIONS.index(store.regions[i])
    restart(store, run, i, servers.Server.kill, seconds / 2)
    time.sleep(max(0, seconds / 2 - RESTART_S))


def partition(store, run, seconds):
    store.set_links(cut_off=store.regions[store.sequencer()])
    time.sleep(seconds)
    if run.is_judged:
        run.await_service('in the partition')
    store.set_links()
    store.settle()


PHASES = {'calm': calm, 'restart': rolling_restart, 'kill': killed_sequencer, 'partition': partition}


class Run:
    def __init__(self, name, args):
        self.name, self.args, self.is_judged, self.rng = name, args, name == 'anneal', random.Random(args.seed)
        self.applications, self.phases, self.killed, self.times, self.overloaded = [], [], {}, {}, set()

    def say(self, text):
        print(f'{self.name}: {text}', flush=True)

    def await_service(self, when):
        """Until each application has been served in each region. A lock that was lost in a fault must expire first."""
        def unserved():
            return [f'{app.name} in {REGIONS[region]}' for app, old in before.items() for new in [app.successes()] for region in ALL
                    if new[region] == old[region]]

        before = {app: app.successes() for app in self.applications}
        far.until(2 * far.PATIENCE_S, lambda: time.sleep(0.5) or not unserved(), lambda: f'not served {when}: {", ".join(unserved())}')

    def drain(self, pending, standstill_s):
        left, deadline = None, None
        while count := pending():
            if count != left:
                left, deadline = count, time.monotonic() + standstill_s
            if time.monotonic() > deadline:
                return
            time.sleep(0.5)

    def phase(self, store, name, fault):
        def keep_using(app, region, rng):
            while not stopping.wait(rng.uniform(0, 2 * app.pause_s)):
                app.step(region)

        stopping = threading.Event()
        for app in self.applications:
            app.begin(name)
        with concurrent.futures.ThreadPoolExecutor(len(self.applications) * len(ALL) + 1) as pool:
            overloaded = pool.submit(is_ever_overloaded, stopping)
            users = [pool.submit(keep_using, app, region, random.Random(self.rng.random())) for app in self.applications for region in ALL]
            try:
                time.sleep(LEAD_S + self.rng.random())
                fault(store, self, self.args.seconds)
                self.await_service(f'after the phase {name}')
            finally:
                stopping.set()
                for user in users:
                    user.result()
        if self.is_judged and name in PHASES and overloaded.result():
            self.say(f'the machine was overloaded, so the counts of the phase {name} are not judged')
            self.overloaded.add(name)
        may_lose = not self.is_judged or name in self.overloaded or name not in ('calm', 'restart')
        self.drain(lambda: sum(app.pending() for app in self.applications), STANDSTILL_S if may_lose else far.PATIENCE_S)

    def await_bullmq(self):
        for app in self.applications:
            if app.name == 'bullmq' and 'kill' in self.phases:
                self.drain(lambda: app.verdict('kill', None)[1]['lost'], TAKE_BACK_S)

    def measure(self, store):
        store.start_all()
        if 'times' in self.args.only:
            self.say(f'times (load average {os.getloadavg()[0]:.1f})')
            self.times = dict(zip(ordered_costs.ROWS, ordered_costs.times(store)))
        phases = [name for name in self.args.only if name in PHASES]
        if not phases:
            return
        self.say('starting the applications')
        self.applications = [APPLICATIONS[name](store, name) for name in self.args.applications]
        self.phase(store, 'start', lambda *_: None)  # a reader of a stream gets only what is added after it has begun
        for n, name in enumerate(phases, 1):
            self.say(f'[{n}/{len(phases)}] {name} (load average {os.getloadavg()[0]:.1f})')
            self.phase(store, name, PHASES[name])
            self.phases.append(name)
        self.await_bullmq()

    def broken_promises(self):
        """A partition promises service, and no order."""
        for phase, app in itertools.product(self.phases, self.applications):
            _, faults, explained = app.verdict(phase, self.killed.get(phase))
            if phase not in ('partition', *self.overloaded) and sum(faults.values()) > explained:
                yield f'{phase}, {app.name}: ' + ', '.join(f'{count} {kind}' for kind, count in faults.items() if count)

    def report(self):
        print(f'\n{self.name:44}' + ''.join(f'{phase:>22}' for phase in self.phases))
        for app in self.applications:
            print(f'{app.name:18}{app.counts:26}' + ''.join(f'{app.cell(phase):>22}' for phase in self.phases))
        print()

    def run(self):
        """True if it has passed. Redis's faults are only counted."""
        problems = []
        with SYSTEMS[self.name]() as store:
            try:
                self.measure(store)
            except (RuntimeError, Broken, Failed) as e:
                problems.append(f'the run ends early: {e}')
            if self.phases:
                self.report()
            if self.is_judged:
                problems += self.broken_promises()
            for line in problems and [*problems, keep_logs(store, 'ordered')]:
                self.say(line)
        return not problems

    def figures(self):
        """Pairs of a row's name and its cell."""
        for row in ordered_costs.ROWS:
            yield row, f'{self.times[row]:.{2 if self.times[row] < 10 else 0}f}' if row in self.times else '-'


def parse():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    p.add_argument('--only', **some_of(['times', *PHASES, 'instructions']), help='the phases run in this order')
    p.add_argument('--applications', **some_of(APPLICATIONS), help='they run at the same time')
    p.add_argument('--systems', **some_of(SYSTEMS), help='they run one after the other')
    p.add_argument('--beside', help='an earlier anneal-server; without it, no instructions are counted')
    p.add_argument('--seconds', type=int, default=15, help='of a phase')
    p.add_argument('--seed', type=int, default=1, help='of the pauses of users, and of the times of faults')
    p.add_argument('--may-skip', action='store_true', help='succeed on a machine that allows no network namespaces')
    args = p.parse_args()
    if args.seconds < 1:
        p.error('--seconds must be positive')
    return args


def main():
    args, code = parse(), 0
    servers.LIFETIME_S = str(1200 + 20 * args.seconds)
    if args.only != ['instructions']:
        if not has_namespaces():
            return not args.may_skip
        runs, title = [Run(name, args) for name in args.systems], f'Times are medians in ms. One way takes {1000 * far.ONE_WAY_S:.0f}.'
        code = run_all(runs, title) if 'times' in args.only else not all([run.run() for run in runs])
    if 'instructions' in args.only and args.beside:
        print(f'\n{"instructions":60}{"anneal":>24}{"earlier build":>24}')
        for name, now, earlier in ordered_costs.instructions(args.beside):
            print(f'{name:60}{f"{now} ({now / earlier - 1:+.1%})":>24}{earlier:24}')
    elif 'instructions' in args.only:
        print('No instructions are counted without an earlier build: set BESIDE.')
    return code


if __name__ == '__main__':
    sys.exit(main())
