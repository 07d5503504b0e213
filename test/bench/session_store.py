"""Session libraries in three regions while the network and the servers fail, beside one Redis. README.md has the method.
The exit code says whether anneal's users got what they are promised. No time counts for that."""
import argparse
import concurrent.futures
import functools
import math
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import threading
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / 'applications'))
import session_judge as judge  # noqa: E402
import session_leaf  # noqa: E402
from session_probes import MISSES_PER_S, Probes  # noqa: E402
from session_users import KINDS, Users  # noqa: E402
from sessions import websites  # noqa: E402
from sessions.libraries import LIBRARIES  # noqa: E402
from sessions.stores import REGIONS, Anneal, AnnealWithoutOptions, Broken, Redis, far, servers  # noqa: E402
from network import make_network  # noqa: E402

SYSTEMS = {'anneal': Anneal, 'no-options': AnnealWithoutOptions, 'redis': Redis}
NODES_PER_REGION, FAR_REGION, LOSS = 2, REGIONS[-1], 0.02
LEAD_S, RESTART_S = 2, 2  # of load before a fault; before and after a server starts again


def calm(store, users, seconds):
    time.sleep(seconds)


def loss(store, users, seconds):
    store.set_links(loss=LOSS)
    time.sleep(seconds)
    store.set_links()


def dead_connections(store, users, seconds):
    """Those that one region has dialled to the others. It counts as cut off until it has closed them, and has caught up."""
    def dialled():
        return {s for i in inside for s in store.network.dialled(i, set(store.nodes) - inside)}

    inside, ends = {i for i, region in enumerate(store.regions) if region == FAR_REGION}, time.monotonic() + seconds
    users.cut_off = FAR_REGION
    dead = store.network.silence(dialled())
    far.until(far.PATIENCE_S, lambda: not dead & dialled(), lambda: 'dead connections are not replaced')
    store.settle()
    users.cut_off = None
    time.sleep(max(0, ends - time.monotonic()))


def partition(store, users, seconds):
    users.cut_off = FAR_REGION
    store.set_links(cut_off=FAR_REGION)
    time.sleep(seconds)
    store.set_links()
    store.settle()
    users.cut_off = None


def restart(store, users, i, end, down_s):
    users.is_server_down = True
    store.serving.remove(i)
    if code := end(store.servers[i]):
        raise RuntimeError(f'server {i} has stopped with the exit code {code}')
    websites.set_ready(store, i, False)
    time.sleep(down_s)
    store.start(i)
    websites.set_ready(store, i, True)
    time.sleep(RESTART_S)
    users.is_server_down = False


def killed_relay(store, users, seconds):
    restart(store, users, store.relay(REGIONS[0]), servers.Server.kill, max(RESTART_S, seconds / 2))
    time.sleep(seconds / 2)


def rolling_restart(store, users, seconds):
    def drain_and_stop(i, server):
        websites.set_ready(store, i, False)
        return server.stop()

    ends = time.monotonic() + seconds
    for i in store.nodes:
        restart(store, users, i, functools.partial(drain_and_stop, i), RESTART_S)
    time.sleep(max(0, ends - time.monotonic()))


PHASES = {'calm': calm, 'loss': loss, 'dead': dead_connections, 'partition': partition, 'kill': killed_relay, 'restart': rolling_restart}


def ms(times, *parts):
    return ' / '.join(f'{1000 * sorted(times)[math.ceil(part * len(times)) - 1]:.0f}' for part in parts) if times else '-'


def keep_logs(store, kind):
    """Returns the line that tells the hunt where a failed run's logs are."""
    folder = pathlib.Path(tempfile.mkdtemp(prefix=f'anneal-{kind}-'))
    for name, text in store.logs().items():
        (folder / f'{name}.log').write_text(text)
    return f'FAILED; logs and data: {folder}; again: ANNEAL_SERVER={servers.SERVER} {sys.executable} -B {" ".join(sys.argv)}'


class Run:
    def __init__(self, name, args):
        self.name, self.args, self.tally, self.rng = name, args, judge.Tally(), random.Random(args.seed)
        self.logouts, self.hits, self.has_ended = {}, [], False

    def say(self, text):
        print(f'{self.name}: {text}', flush=True)

    def report(self, phase):
        for line in f'{len(self.tally.seconds(phase))} requests', *self.tally.report(phase):
            self.say('      ' + line)

    def phase(self, store, users, probes, name):
        stopping, settled, users.phase = threading.Event(), threading.Event(), name
        jobs = [(users.keep_visiting, library) for library in store.libraries * self.args.users]
        jobs += [(job, region) for job in (probes.log_out, probes.shop) for region in REGIONS]
        with concurrent.futures.ThreadPoolExecutor(len(jobs) + len(store.nodes)) as pool:
            watchers = [pool.submit(probes.watch, settled, i) for i in store.nodes]
            clients = [pool.submit(job, stopping, subject, random.Random(self.rng.random())) for job, subject in jobs]
            try:
                time.sleep(LEAD_S)
                PHASES[name](store, users, self.args.seconds)
                stopping.set()
                concurrent.futures.wait(clients)
                store.settle()
            finally:
                stopping.set()
                settled.set()
        for future in clients + watchers:
            future.result()
        self.logouts[name] = probes.logout_times()

    def measure(self, store):
        self.say(f'starting the servers and {len(REGIONS) * len(store.libraries)} sites, with {self.args.sessions:,} sessions')
        websites.start(store)
        users, probes = Users(store, self.tally), Probes(store, self.args.sessions)
        probes.fill()
        for n, name in enumerate(self.args.only, 1):
            self.say(f'[{n}/{len(self.args.only)}] {name} (load average {os.getloadavg()[0]:.1f})')
            self.phase(store, users, probes, name)
            self.report(name)
        self.say('hits behind misses')
        self.hits = probes.hits_behind_misses(FAR_REGION, self.args.seconds)
        self.say(f'audit of {len(users.resting)} cookies, {sum(s.has_ended for s in users.resting)} of them ended, and the idle sessions')
        users.audit()
        probes.audit(self.tally)
        self.report('audit')
        self.has_ended = True

    def run(self):
        """True if it has passed. Redis promises less, so its faults are only counted. A slow request undoes a logout there,
        and so it does without final-deletes."""
        faults = set(judge.FAULTS) - (set() if self.name == 'anneal' else {judge.UNDONE_BY_SLOW, judge.UNDONE_BY_LONG_NEXT})
        with SYSTEMS[self.name]([LIBRARIES[name] for name in self.args.libraries], NODES_PER_REGION) as store:
            try:
                self.measure(store)
            except (RuntimeError, Broken) as e:
                self.say(f'the run ends early: {e}')
            if self.has_ended and (self.name == 'redis' or not self.tally.total(*faults)):
                return True
            self.say(keep_logs(store, 'sessions'))
        return False

    def figures(self):
        """Pairs of a row's name and its cell."""
        for kind in *judge.FAULTS, judge.NOT_ASKED, judge.ACROSS_CUT, judge.INTERRUPTED, *judge.SAMPLES:
            yield kind, f'{self.tally.total(kind)}{"" if self.has_ended else " so far"}'
        for phase in self.args.only:
            yield f'{phase}: a logout until all refuse it, p50 / p99 / max', ms(self.logouts.get(phase), 0.5, 0.99, 1)
        yield f'a hit behind {MISSES_PER_S} misses a second, p50 / p99', ms(self.hits, 0.5, 0.99)
        for phase in self.args.only:
            yield f'{phase}: all requests, p50 / p99', ms(self.tally.seconds(phase), 0.5, 0.99)
        for library in self.args.libraries * ('calm' in self.args.only):
            for kind in KINDS:
                yield f'calm, {library}: {kind}, p50 / p99', ms(self.tally.seconds('calm', library, kind), 0.5, 0.99)


def some_of(known):
    def names(text):
        if not set(text.split(',')) <= set(known):
            raise argparse.ArgumentTypeError(f'choose from {",".join(known)}')
        return list(dict.fromkeys(text.split(',')))
    return {'type': names, 'default': ','.join(known)}


def has_namespaces():
    network, why_not = make_network(1, 0)
    network.close()
    if why_not:
        print(f'this machine allows no network namespaces with /dev/net/tun: {why_not}')
    return not why_not


def run_all(runs, title):
    """Prints a table with a column for each run, and returns the exit code."""
    if any(run.name == 'redis' for run in runs):
        print(subprocess.check_output([far.REDIS, '--version'], text=True).split(' sha=')[0])
    passed = [run.run() for run in runs]
    print(f'\n{title:60}' + ''.join(f'{run.name:>24}' for run in runs))
    for row in zip(*(run.figures() for run in runs)):
        print(f'{row[0][0]:60}' + ''.join(f'{cell:>24}' for _, cell in row))
    return not all(passed)


def parse():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    p.add_argument('--only', **some_of(['leaf', *PHASES]), help='the phases; leaf needs Redis among the systems')
    p.add_argument('--libraries', **some_of(LIBRARIES), help='express always runs, since the idle sessions have its prefix')
    p.add_argument('--systems', **some_of(SYSTEMS), help='they run one after the other')
    p.add_argument('--seconds', type=int, default=30, help='of a phase')
    p.add_argument('--sessions', type=int, default=200_000, help='idle ones')
    p.add_argument('--users', type=int, default=2, help='of each library at a time')
    p.add_argument('--seed', type=int, default=1, help='of what the users do')
    p.add_argument('--may-skip', action='store_true', help='succeed on a machine that allows no network namespaces')
    args = p.parse_args()
    if min(args.seconds, args.users) < 1 or args.sessions < 5000 + 50 * args.seconds:
        p.error('--seconds and --users must be positive, and the logouts need --sessions of 5000, plus 50 for each of --seconds')
    args.libraries = list(dict.fromkeys(['express', *args.libraries]))
    return args


def main():
    args = parse()
    servers.LIFETIME_S = str(1200 + 20 * args.seconds)
    if 'leaf' in args.only and 'redis' in args.systems:
        session_leaf.report(args.seconds)
    args.only = [name for name in args.only if name in PHASES]
    if not args.only:
        return 0
    if not has_namespaces():
        return not args.may_skip
    return run_all([Run(name, args) for name in args.systems], f'Times are in ms. One way takes {1000 * far.ONE_WAY_S:.0f}.')


if __name__ == '__main__':
    sys.exit(main())
