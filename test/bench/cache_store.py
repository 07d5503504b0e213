"""Cache libraries in three regions and on a leaf, with and without cache-keys, beside one Redis. README.md has the method.
The exit code says whether anneal with the rule has kept its promise. No time and no hit ratio counts for that."""
import argparse
import concurrent.futures
import os
import pathlib
import random
import sys
import threading
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / 'applications'))
import session_store as shared  # noqa: E402
from cache_judge import OUTLIVED, RACED  # noqa: E402
from cache_users import Users  # noqa: E402
from caches import shops  # noqa: E402
from caches.libraries import LIBRARIES  # noqa: E402
from sessions.stores import MBIT, Broken, far, servers  # noqa: E402

SYSTEMS = {'anneal': shops.Anneal, 'no-rule': shops.AnnealWithoutRule, 'redis': shops.Redis}
AUDIT_AFTER_S, SECONDS_MAX = 5, 1800
FULL_MBIT, OVERLOAD, FILE_BYTES, FILES = 10, 1.5, 100_000, 100


def full_link(store, users, seconds):
    """Another application in the far region stores more than the links carry. Its keys are outside the rule."""
    def set_mbit(mbit):
        store.bytes_per_s = mbit * 1e6 / 8
        store.set_links()

    def write(client, n):
        client.ask_all([['SET', f'file:{(10 * n + k) % FILES}', os.urandom(FILE_BYTES), 'EX', 30] for k in range(10)])

    set_mbit(FULL_MBIT)
    with far.Paced(store.connect(store.web[shops.FAR]), OVERLOAD * store.bytes_per_s / FILE_BYTES / 10, write):
        before = store.carried_to(0)
        time.sleep(seconds)
        print(f'      the link into {shops.HOME} was {(store.carried_to(0) - before) / seconds / store.bytes_per_s:.0%} full')
        set_mbit(MBIT)


PHASES = {'calm': shared.calm, 'partition': shared.partition, 'full': full_link, 'restart': shared.rolling_restart}


def percent(part, whole):
    return f'{100 * part / whole:.1f} %' if whole else '-'


class Run:
    def __init__(self, name, args):
        self.name, self.args, self.phases, self.dropped = name, args, {}, {}

    def say(self, text):
        print(f'{self.name}: {text}', flush=True)

    def phase(self, store, name):
        def drops():
            """By connection, since a server that restarts counts from 0."""
            return {client: int(client.info('all')['cache_keys_dropped']) for client in store.clients.values() if self.name == 'anneal'}

        users, stopping = Users(store, 1 + list(PHASES).index(name) * shops.ROWS // len(PHASES)), threading.Event()
        with concurrent.futures.ThreadPoolExecutor(len(store.libraries)) as pool:
            list(pool.map(users.warm_up, store.libraries))
            store.settle()
            before, visits = drops(), pool.submit(users.keep_visiting, stopping, random.Random(f'{self.args.seed} {name}'))
            try:
                time.sleep(shared.LEAD_S)
                PHASES[name](store, users, self.args.seconds)
            finally:
                stopping.set()
            visits.result()
            store.settle()
            time.sleep(AUDIT_AFTER_S)
            stale = sorted(sum(pool.map(users.audit, store.libraries), []))
        self.phases[name], self.dropped[name] = users, sum(n - before.get(client, 0) for client, n in drops().items())
        for line in [*stale[:20], *(f'{n} failed pages of {error}' for error, n in users.errors.most_common(5))] * (self.name == 'anneal'):
            self.say('      ' + line)
        if users.delay_s > 1:
            self.say(f'      slow pages have delayed the requests by {users.delay_s:.0f} s')
        if unserved := [library.name for library in store.libraries if not users.counts[library.name, 'hits']]:
            raise RuntimeError(f'no hit for {", ".join(unserved)}')

    def run(self):
        """True if it has passed. Only the rule promises anything, so the others' stale entries are only counted."""
        with SYSTEMS[self.name]([LIBRARIES[name] for name in self.args.libraries], shared.NODES_PER_REGION) as store:
            try:
                self.say(f'starting the servers, the database and {len(store.web) * len(store.libraries)} sites')
                shops.start(store)
                for n, name in enumerate(self.args.only, 1):
                    self.say(f'[{n}/{len(self.args.only)}] {name} (load average {os.getloadavg()[0]:.1f})')
                    self.phase(store, name)
                if self.name != 'anneal' or not self.total(OUTLIVED):
                    return True
            except (RuntimeError, Broken) as e:
                self.say(f'the run ends early: {e}')
            self.say(shared.keep_logs(store, 'caches'))
        return False

    def total(self, what, phase=None, library=None):
        return sum(n for name, users in self.phases.items() for (its_library, its_kind), n in users.counts.items()
                   if its_kind == what and phase in (None, name) and library in (None, its_library))

    def figures(self):
        """Pairs of a row's name and its cell."""
        def both(first, second, **where):
            return f'{self.total(first, **where):,} / {self.total(second, **where):,}'

        def hit_ratio(**where):
            return percent(self.total('hits', **where), self.total('reads', **where))

        so_far = ' so far' * (len(self.phases) < len(self.args.only))
        for verdict in OUTLIVED, RACED:
            yield f'stale entries, {verdict}', f'{self.total(verdict)}{so_far}'
        yield 'changes', f'{self.total("changes"):,}{so_far}'
        for phase in self.args.only:
            cells = {'stale entries, older fills / races': both(OUTLIVED, RACED, phase=phase), 'hit ratio': hit_ratio(phase=phase),
                     'reads of an old value': f'{self.total("old", phase):,}',
                     'reads, answered / failed': both('reads', 'failed', phase=phase),
                     'drops by the rule, on all members': self.dropped.get(phase)}
            yield from ((f'{phase}: {name}', cell if phase in self.phases else '-') for name, cell in cells.items())
        for name in self.args.libraries:
            yield (f'{name}: stale entries, older fills / races; hit ratio',
                   f'{both(OUTLIVED, RACED, library=name)}; {hit_ratio(library=name)}')


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    p.add_argument('--only', **shared.some_of(PHASES), help='the phases')
    p.add_argument('--libraries', **shared.some_of(LIBRARIES), help='they share one store')
    p.add_argument('--systems', **shared.some_of(SYSTEMS), help='they run one after the other')
    p.add_argument('--seconds', type=int, default=20, help='of a fault')
    p.add_argument('--seed', type=int, default=1, help='of the requests')
    p.add_argument('--may-skip', action='store_true', help='succeed on a machine that allows no network namespaces')
    args = p.parse_args()
    if not 1 <= args.seconds <= SECONDS_MAX:
        p.error(f'--seconds must be from 1 to {SECONDS_MAX}')
    servers.LIFETIME_S = str(1200 + 10 * args.seconds)
    if not shared.has_namespaces():
        return not args.may_skip
    return shared.run_all([Run(name, args) for name in args.systems], f'A round trip takes {2000 * far.ONE_WAY_S:.0f} ms.')


if __name__ == '__main__':
    sys.exit(main())
