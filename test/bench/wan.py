"""Small writes, catch-up and joins between three regions that are 150 ms apart, beside a Redis replica. README.md has the method.
The rows about leaves are in wan_leaves.py."""
import argparse
import concurrent.futures
import ctypes
import functools
import math
import os
import statistics
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'stress'))
import far  # noqa: E402
import wan_leaves  # noqa: E402
from network import make_network  # noqa: E402
from nodes import Broken, until  # noqa: E402

PAGE_BYTES, DISTINCT_PAGES = 100_000, 600
CHANGES_PER_S, POLL_S = 97, 0.001  # a prime, so that the writes keep no step with a server's timers
WARM_UP_S, REWRITTEN_AFTER_S = 3, 5
CAUGHT_UP_S = 0.5  # the pages of this time may be on their way
JOIN_MAX_S = 45


@functools.cache
def pages():
    return far.html_pages(DISTINCT_PAGES, PAGE_BYTES)


@functools.cache
def compressed_bytes():
    """Of a page, by zstd at the level that anneal uses."""
    compress, out = ctypes.CDLL('libzstd.so.1').ZSTD_compress, ctypes.create_string_buffer(2 * PAGE_BYTES)
    compress.argtypes = [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int]
    compress.restype = ctypes.c_size_t
    return statistics.mean(compress(out, len(out), page, len(page), 1) for page in pages()[:50])


class Anneal(far.Regions):
    changes, last = ('REVOKE', 'DEL', 'PURGE', 'SET'), 2

    def __init__(self, mbit):
        super().__init__('abc', mbit)
        self.page_bytes = compressed_bytes()


class Redis(far.Regions):
    changes, last, page_bytes = ('DEL', 'SET'), 1, PAGE_BYTES

    def __init__(self, mbit):
        super().__init__('ac', mbit)

    start = far.Regions.start_redis

    def is_ready(self, i):
        return not i or self.clients[i].info('replication')['master_link_status'] == 'up'

    def has_met(self, i):
        return True


def start(system, count):
    clients = [system.start(i) for i in range(count)]
    system.meet()
    return clients[0], clients[-1]


def page_writer(system, load, rewrites):
    per_s = load * system.bytes_per_s / system.page_bytes
    names = math.ceil(per_s * REWRITTEN_AFTER_S) if rewrites else sys.maxsize
    return far.Paced(system.connect(0), per_s, lambda client, n: far.write_page(client, n % names, pages()[n % DISTINCT_PAGES]))


def time_changes(system, keys, max_s):
    """For each key, the seconds from its change until the far server shows that. Infinite if that was not within the run."""
    def change(client, n):
        if n < len(keys):
            key, name = keys[n]
            pending[key] = time.monotonic()
            client.ask_all([far.CHANGES[name](key)])

    pending, took, end = {}, {}, time.monotonic() + max_s
    with far.Paced(system.connect(0), CHANGES_PER_S, change):
        while len(took) < len(keys) and time.monotonic() < end:
            asked = list(pending)
            values = system.clients[system.last].ask_all([['MGET', *asked]])[0] if asked else []
            now = time.monotonic()
            took.update((key, now - pending.pop(key)) for key, value in zip(asked, values) if value != far.LOGGED_IN)
            time.sleep(POLL_S * max(1, len(asked) / 10))
    return {key: took.get(key, math.inf) for key, _ in keys}


def small_writes(system, args, load):
    near, distant = start(system, system.last + 1)
    keys = [(f'token:{n}', system.changes[n % len(system.changes)]) for n in range(args.seconds * CHANGES_PER_S)]
    near.ask_all([far.login(*key) for key in keys])
    until(10, lambda: distant.ask('EXISTS', *dict(keys)) == len(keys), lambda: 'the keys do not arrive')
    writer = system.enter_context(page_writer(system, load, rewrites=True)) if load else None
    time.sleep(WARM_UP_S if load else 1)
    began, carried, written = time.monotonic(), system.carried_to(system.last), writer and writer.count
    took = time_changes(system, keys, 2.2 * (args.seconds + WARM_UP_S) if load else args.seconds + 2)
    room = (time.monotonic() - began) * system.bytes_per_s
    use = f'the link was {(system.carried_to(system.last) - carried) / room:.0%} full'
    if writer:
        use += f'; {writer.per_s:.0f} pages a second were due, and those written were '
        use += f'{(writer.count - written) * system.page_bytes / room:.0%} of the link'
    return [far.percentiles(name, [took[key] for key, change in keys if change == name]) for name in system.changes] + [use]


def catch_up(system, args):
    _, distant = start(system, system.last + 1)
    with page_writer(system, 0.5, rewrites=False) as writer:
        time.sleep(WARM_UP_S)
        system.set_links(cut_off='c')
        time.sleep(args.partition)
        held, carried = far.pages_held(distant, writer.count), system.carried_to(system.last)
        system.set_links()
        began, allowed = time.monotonic(), math.ceil(writer.per_s * CAUGHT_UP_S)
        while True:
            written = writer.count
            lacking, took = written - far.pages_held(distant, written), time.monotonic() - began
            if lacking <= allowed or took > 3 * args.partition + 7:
                break
            time.sleep(0.1)
        room, arrived = took * system.bytes_per_s, (written - lacking - held) * system.page_bytes
        return [f'{took:.1f} s' if lacking <= allowed else f'NOT caught up after {took:.0f} s: {lacking} of {written} pages are missing',
                f'the link was {(system.carried_to(system.last) - carried) / room:.0%} full; '
                f'the pages that arrived were {arrived / room:.0%} of the link']


def join(system, args):
    system.set_links(among='ab')
    near, other = start(system, system.last)
    for n in range(args.pages):
        far.write_page(near, n, pages()[n % DISTINCT_PAGES])
    until(20, lambda: far.pages_held(other, args.pages) == args.pages, lambda: 'the first nodes do not get the pages')
    system.set_links()
    began, new = time.monotonic(), system.start(system.last)
    max_s = max(20, JOIN_MAX_S * 5e6 / 8 / system.bytes_per_s) * max(1, args.pages / DISTINCT_PAGES)

    def so_far():
        return f'{system.carried_to(system.last) / 1e6:.1f} MB in {time.monotonic() - began:.1f} s'

    until(max_s, lambda: system.is_ready(system.last), lambda: f'not ready; {so_far()}')
    ready = f'ready after {time.monotonic() - began:.1f} s, with {far.pages_held(new, args.pages)} of {args.pages} pages'
    until(round(began + max_s - time.monotonic()), lambda: far.pages_held(new, args.pages) == args.pages,
          lambda: f'pages are still missing; {so_far()}; {ready}')
    return [so_far(), ready]


SYSTEMS = {'anneal': Anneal, 'redis': Redis}
ROWS = {
    'idle': (functools.partial(small_writes, load=0), 'small writes until they show, for {seconds} s on an idle link'),
    'full': (functools.partial(small_writes, load=2), 'small writes until they show, for {seconds} s beside pages at 200% of the link'),
    'catch-up': (catch_up, 'catch-up after a partition of {partition} s, with pages at 50% of the link'),
    'join': (join, 'a join of {pages} pages'),
}


def measure(name, row, mbit, args):
    with SYSTEMS[name](mbit) as system:
        return ROWS[row][0](system, args)


def parse():
    def positive(text):
        if int(text) < 1:
            raise ValueError
        return int(text)

    def rates(text):
        return [positive(word) for word in text.split(',')]

    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    p.add_argument('--only', default=','.join([*ROWS, 'leaves']), help=f'the rows; leaves stands for {", ".join(wan_leaves.ROWS)}')
    p.add_argument('--quick', action='store_true', help='a tenth of the sizes for leaves, whose rows take no other option')
    p.add_argument('--systems', default=','.join(SYSTEMS), help='they run at the same time')
    p.add_argument('--mbit', type=rates, default='5,50', help='the rates of the links')
    p.add_argument('--seconds', type=positive, default=20, help='of small writes')
    p.add_argument('--partition', type=positive, default=6, help='its length in seconds')
    p.add_argument('--pages', type=positive, default=DISTINCT_PAGES, help='of the join')
    args = p.parse_args()
    args.only, args.systems = args.only.replace('leaves', ','.join(wan_leaves.ROWS)).split(','), args.systems.split(',')
    for names, known in (args.only, ROWS | wan_leaves.ROWS), (args.systems, SYSTEMS):
        if not set(names) <= set(known):
            p.error(f'{",".join(names)}: choose from {",".join(known)}')
    if 'redis' in args.systems and not far.REDIS:
        p.error('redis-server is missing: run make bench-deps')
    return args


def run_regions(rows, args):
    has_failed = False
    print(f'One way takes {far.ONE_WAY_S * 1000:.0f} ms. A page counts as what it takes on the link: '
          f'{compressed_bytes() / 1000:.1f} kB for anneal, {PAGE_BYTES // 1000} kB for Redis.')
    runs = [(mbit, row) for mbit in args.mbit for row in rows]
    for number, (mbit, row) in enumerate(runs, 1):
        print(f'\n[{number}/{len(runs)}] {mbit} Mbit/s: {ROWS[row][1].format(**vars(args))} (load average {os.getloadavg()[0]:.1f})')
        with concurrent.futures.ProcessPoolExecutor(len(args.systems)) as pool:
            for name, future in [(name, pool.submit(measure, name, row, mbit, args)) for name in args.systems]:
                try:
                    lines = future.result()
                except (RuntimeError, Broken) as e:
                    lines, has_failed = [f'FAILED: {e}'], True
                print('\n'.join(f'  {name:7}{line}' for line in lines))
    return has_failed


def run_leaves(rows, args):
    has_failed = False
    print(f'\nLeaves: one way takes {wan_leaves.ONE_WAY_S * 1000:.0f} ms.')
    size = (lambda full: full // 10) if args.quick else int
    runs = [(row, title, begin(size)) for row, (begin, title) in wan_leaves.ROWS.items() if row in rows]
    for number, (row, title, lines) in enumerate(runs, 1):
        print(f'\n[{number}/{len(rows)}] {row}: {title} (load average {os.getloadavg()[0]:.1f})')
        try:
            for line in lines:
                print('  ' + line)
        except (RuntimeError, Broken) as e:
            print(f'  FAILED: {e}')
            has_failed = True
    return has_failed


def main():
    args = parse()
    network, why_not = make_network(1, 0)
    network.close()
    if why_not:
        sys.exit(f'bench-wan needs root, ip and /dev/net/tun: {why_not}')
    if 'redis' in args.systems:
        print(subprocess.check_output([far.REDIS, '--version'], text=True).split(' sha=')[0])
    parts = [(run, [row for row in args.only if row in known]) for run, known in ((run_regions, ROWS), (run_leaves, wan_leaves.ROWS))]
    return any([run(rows, args) for run, rows in parts if rows])


if __name__ == '__main__':
    sys.exit(main())
