"""The rows of wan.py about leaves that are 100 ms from their members. README.md has the method."""
import base64
import concurrent.futures
import contextlib
import itertools
import os
import random
import statistics
import subprocess
import sys
import threading
import time

import far
from nodes import Error, servers, until

ONE_WAY_S, FAST_MBIT = 0.05, 200
MEMBER, EDGE = 0, 1
BATCH = 4000
PAGE_BYTES, PAGE_READERS = 100_000, 16
ROUTES = (100, 20), (126, 20), (200, 20), (100, 8), (100, 20)  # the round trip in ms, and Mbit/s
RECOVERY_S = 5
CHANGES_PER_S, POLL_S = 97, 0.0005


def names(count, prefix='key'):
    """Those of redis-benchmark."""
    return [f'{prefix}:{n:012d}' for n in range(count)]


def value(size):
    """Pages fill the link, so they must not shrink. Other values are compared as text."""
    return os.urandom(size) if size == PAGE_BYTES else base64.b64encode(os.urandom(size))[:size].decode()


def batches(items, size=BATCH):
    return [items[at:at + size] for at in range(0, len(items), size)]


def fill(client, keys, size):
    values = {key: value(size) for key in keys}
    client.ask_all([['MSET', *(word for key in some for word in (key, values[key]))] for some in batches(keys, 100)])
    return values


def read(client, keys):
    return dict(zip(keys, (found for some in batches(keys) for found in client.ask_all([['MGET', *some]])[0])))


def expect(client, values):
    until(far.PATIENCE_S, lambda: read(client, list(values)) == values, lambda: 'the far side has other values than were written')


def await_writes(client):
    until(far.PATIENCE_S, lambda: not isinstance(client.ask('DEL', 'probe'), Error), lambda: f'no upstream: {client.ask("DEL", "probe")}')


def timed(job, *arguments):
    began = time.monotonic()
    job(*arguments)
    return time.monotonic() - began


def cpu_s(server):
    return time.clock_gettime(~server.pid() << 3 | 2)  # clock_getcpuclockid


def rss(server):
    """Without the program's code, which processes share."""
    with open(f'/proc/{server.pid()}/status') as f:
        return next(int(line.split()[1]) * 1024 for line in f if line.startswith('RssAnon:'))


class Site(far.Regions):
    """Members in one region, and an edge in another."""
    one_way_s = ONE_WAY_S

    def __init__(self, mbit=FAST_MBIT, members=1):
        super().__init__('a' * members + 'b', mbit)
        self.edge = members

    def client(self, i, port=far.Namespaces.port, host='127.0.0.1'):
        return self.enter_context(contextlib.closing(self.connect(i, port, host)))

    def far_client(self):
        """At the edge, of the member."""
        return self.client(self.edge, host=self.network.host(MEMBER))

    def received(self):
        return self.carried_to(self.edge)


class Anneal(Site):
    name, changes = 'leaf', ('SET', 'DEL', 'REVOKE', 'PURGE')

    def start_member(self, i=MEMBER):
        client = self.start(i, '--bind', '127.0.0.1', self.network.host(i), '--protected-mode', 'no')
        self.meet()
        return client

    def launch_leaf(self, n=0):
        upstream = ','.join(f'{self.network.host((n + i) % self.edge)}:{self.network.port}' for i in range(self.edge))
        command = [servers.SERVER, '--upstream', upstream, '--maxmemory', '256mb', '--threads', 1, '--port', self.network.port + n]
        return self.launch(self.edge, command, n)

    def start_edge(self, n=0):
        client = self.launch_leaf(n)
        await_writes(client)
        return client

    start_cache = start_edge

    def move_pages(self, seconds):
        """Each reader fetches one new page after the other."""
        pages = iter(fill(self.clients[MEMBER], names(int(2 * seconds * self.bytes_per_s / PAGE_BYTES) + 100, 'page'), PAGE_BYTES))
        return [far.Paced(self.connect(EDGE), 1000, lambda client, _: client.ask_all([['STRLEN', next(pages)]]))
                for _ in range(PAGE_READERS)]


class Redis(Site):
    name, changes = 'Redis', ('SET', 'DEL')

    def start_member(self):
        return self.start_redis(MEMBER)

    def start_edge(self):
        """A primary streams writes only after the replica's first acknowledgement."""
        client = self.start_redis(EDGE)
        until(60, lambda: self.clients[MEMBER].ask_all([['SET', 'probe', 1], ['WAIT', 1, 200]])[1], lambda: 'the replica does not sync')
        return client

    def start_cache(self, _):
        client = self.far_client()
        client.ask_all([['CLIENT', 'TRACKING', 'ON']])
        return client

    def move_pages(self, _):
        commands = [['SET', 'page', value(PAGE_BYTES)], ['WAIT', 1, 0]]
        return [far.Paced(self.connect(MEMBER), 1000, lambda client, _: client.ask_all(commands)) for _ in range(PAGE_READERS)]


def run_on(kind, mbit, job, *arguments):
    with kind(mbit) as site:
        return job(site, *arguments)


def on_both(job, *arguments, mbit=FAST_MBIT):
    """Starts the job for anneal and for Redis. Returns an iterator that waits for their results."""
    def results():
        with pool:
            yield from [future.result() for future in futures]

    pool = concurrent.futures.ProcessPoolExecutor(2)
    futures = [pool.submit(run_on, kind, mbit, job, *arguments) for kind in (Anneal, Redis)]
    return results()


# ---------------------------------------------------------------- hits and misses

def cpu_of_get(site, i, keys, pipeline, count):
    """In seconds. The server has one core, and the client another."""
    cores, server = sorted(os.sched_getaffinity(0)), site.servers[i]
    subprocess.run(f'taskset -a -p -c {cores[0]} {server.pid()}'.split(), check=True, capture_output=True)
    before = cpu_s(server)
    with site.network.inside(i):
        subprocess.run(f'taskset -c {cores[-1]} redis-benchmark -t get -r {keys} -P {pipeline} -n {count}'.split(), check=True,
                       capture_output=True, timeout=120)
    return (cpu_s(server) - before) / count


def hit(size):
    with Anneal() as site:
        values = fill(site.start_member(), names(size(10_000)), 64)
        expect(site.start_edge(), values)
        for pipeline, count in (1, size(40_000)), (16, size(400_000)):
            turns = [{i: cpu_of_get(site, i, len(values), pipeline, count) for i in (n % 2, 1 - n % 2)} for n in range(9)]
            member, leaf = (1e6 * statistics.median(turn[i] for turn in turns) for i in (MEMBER, EDGE))
            ratios = [turn[EDGE] / turn[MEMBER] for turn in turns]
            yield (f'CPU time in pipelines of {pipeline}: leaf {leaf:.3f} µs, member {member:.3f} µs; '
                   f'ratio {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})')
    script = os.path.join(os.path.dirname(__file__), 'instructions.py')
    done = subprocess.run([sys.executable, '-B', script, servers.SERVER], env={**os.environ, 'ONLY': 'GET,GET-LEAF'}, text=True,
                          capture_output=True, timeout=300)
    if done.returncode:
        raise RuntimeError(f'instructions.py, which needs valgrind: {done.stderr[-300:]}')
    member, leaf = map(int, done.stdout.split()[-3::2])
    yield f'instructions: leaf {leaf}, member {member}; ratio {leaf / member:.2f}'


def miss(size):
    def time_reads(client, keys):
        time.sleep(random.random() * 2 * ONE_WAY_S)
        return [timed(expect, client, {key: values[key]}) for key in keys]

    with Anneal() as site, concurrent.futures.ThreadPoolExecutor(10) as pool:
        values = fill(site.start_member(), names(size(200)), 1000)
        site.start_edge()
        shares = batches(list(values), len(values) // 10)
        for name, connect in ('leaf', lambda: site.client(EDGE)), ('direct', site.far_client):
            clients = [future.result() for future in [pool.submit(connect) for _ in shares]]
            yield far.percentiles(name, sum(pool.map(time_reads, clients, shares), []))


def read_rates(site, is_direct, seconds):
    """In Mbit/s of values, on each of ROUTES. Readers keep the link full with new pages of random bytes."""
    def read_page(client, _):
        key = f'page:{next(numbers)}'
        with lock:
            near.ask_all([['SET', key, os.urandom(PAGE_BYTES), 'EX', 30]])
        client.send([['GET', key]])
        if client.file.readline() != b'$%d\r\n' % PAGE_BYTES:
            raise RuntimeError(f'GET {key} does not return its page')
        client.file.read(PAGE_BYTES + 2)

    near, numbers, lock, rates = site.start_member(), itertools.count(), threading.Lock(), []
    site.start_edge()
    host = site.network.host(MEMBER) if is_direct else '127.0.0.1'
    readers = [site.enter_context(far.Paced(site.connect(EDGE, host=host), 1000, read_page)) for _ in range(PAGE_READERS)]
    for trip_ms, mbit in ROUTES:
        site.one_way_s, site.bytes_per_s = trip_ms / 2000, mbit * 1e6 / 8
        site.set_links()
        time.sleep(RECOVERY_S)
        before, took = sum(reader.count for reader in readers), timed(time.sleep, seconds)
        rates.append((sum(reader.count for reader in readers) - before) * PAGE_BYTES * 8e-6 / took)
    return rates


def miss_rate(size):
    with concurrent.futures.ProcessPoolExecutor(2) as pool:
        runs = [pool.submit(run_on, Anneal, ROUTES[0][1], read_rates, is_direct, max(2, size(6))) for is_direct in (False, True)]
    for (trip_ms, mbit), leaf, direct in zip(ROUTES, *(run.result() for run in runs)):
        yield f'{trip_ms} ms, {mbit:2} Mbit/s: leaf {leaf:.1f}, direct {direct:.1f} Mbit/s; ratio {leaf / direct:.2f}'


def page_bytes(size):
    with Anneal() as site:
        near, clients = site.start_member(), {'leaf': site.start_edge(), 'direct': site.far_client()}
        for length in 10_000, PAGE_BYTES:
            pages = {f'page:{length}:{n}': page.decode() for n, page in enumerate(far.html_pages(size(50), length))}
            near.ask_all([['SET', *page] for page in pages.items()])
            for name, client in clients.items():
                before = site.received()
                expect(client, pages)
                carried, total = site.received() - before, sum(map(len, pages.values()))
                yield f'{name:6} {carried // len(pages):,} bytes for a page of {total // len(pages):,}; ratio {carried / total:.2f}'


# ------------------------------------------------------------------ invalidations

def time_change(site, key, change):
    """The seconds from sending a change until the start of the first read that shows it, and until that read's reply."""
    with contextlib.closing(site.connect(MEMBER)) as near, contextlib.closing(site.connect(EDGE)) as distant:
        began = time.monotonic()
        near.ask_all([far.CHANGES[change](key)])
        time.sleep(max(0, began + 0.9 * ONE_WAY_S - time.monotonic()))
        while (asked := time.monotonic() - began) < far.PATIENCE_S:
            if distant.ask_all([['GET', key]]) != [far.LOGGED_IN]:
                return asked, time.monotonic() - began
            time.sleep(max(POLL_S, (asked - ONE_WAY_S) / 20))
    raise RuntimeError(f'{change} does not arrive')


def time_changes(site, count, is_full):
    near, distant = site.start_member(), site.start_edge()
    keys = [(key, site.changes[n % len(site.changes)]) for n, key in enumerate(names(count))]
    near.ask_all([far.login(*key) for key in keys])
    expect(distant, dict.fromkeys(dict(keys), far.LOGGED_IN))
    movers = site.move_pages(count / CHANGES_PER_S + 4) if is_full else []
    for mover in movers:
        site.enter_context(mover)
    time.sleep(2 * is_full)
    began, received, futures = time.monotonic(), site.received(), []
    with concurrent.futures.ThreadPoolExecutor(400) as pool:
        for n, key in enumerate(keys):
            time.sleep(max(0, began + n / CHANGES_PER_S - time.monotonic()))
            futures.append(pool.submit(time_change, site, *key))
        use = (site.received() - received) / (time.monotonic() - began) / site.bytes_per_s
        for mover in movers:
            mover.stopping.set()
    gone, shown = zip(*(future.result() for future in futures))
    return f'{far.percentiles(site.name, gone)}; the reply came after {1000 * statistics.median(shown):.0f} ms; the link was {use:.0%} full'


def invalidation(size):
    for mbit, is_full in (50, False), (50, True), (5, True):
        yield f'{mbit} Mbit/s, {"full of pages" if is_full else "idle"}:'
        yield from on_both(time_changes, size(600), is_full, mbit=mbit)


# -------------------------------------------------------------------------- bytes

def count_bytes(site, count, size, together):
    """Until the edge has its keys, and then while each key of the cluster is written once."""
    near, keys = site.start_member(), names(count)
    values, wanted = fill(near, keys, size), keys[::100]
    distant = site.start_edge()
    expect(distant, {key: values[key] for key in wanted})
    first, began = site.received(), time.monotonic()
    reads = [['MGET' if together > 1 else 'GET', *some] for some in batches(wanted, together)]
    with far.Paced(site.connect(EDGE), 10, lambda client, _: client.ask_all(reads)):
        for n, some in enumerate(batches(random.Random(1).sample(keys, count), max(1, count // 500))):
            time.sleep(max(0, began + n / 100 - time.monotonic()))
            values.update((key, value(size)) for key in some)
            near.ask_all([['SET', key, values[key]] for key in some])
    expect(distant, {key: values[key] for key in wanted + some[-1:] * isinstance(site, Redis)})
    return first, site.received() - first


def traffic(size):
    for count, value_bytes, together in (size(50_000), 100, 1), (size(50_000), 100, 50), (size(3000), 10_000, 1):
        yield f'{count:,} keys of {value_bytes:,} bytes, {together} in a read:'
        for phase, leaf, replica in zip(('first copy', 'each key rewritten'), *on_both(count_bytes, count, value_bytes, together)):
            yield f'  {phase}: leaf {leaf:,} bytes, replica {replica:,}; {leaf / replica:.2%}'


def count_after_outage(site, count, seconds):
    near = site.start_member()
    values, distant = fill(near, names(count), 10_000), site.start_edge()
    for some in batches(list(values), 500):
        expect(distant, {key: values[key] for key in some})
    site.set_links(cut_off='b')
    values.update(fill(near, list(values)[::100], 10_000))
    time.sleep(seconds)
    received, sent, began = site.received(), site.carried_to(MEMBER), time.monotonic()
    site.set_links()
    key = next(iter(values))
    until(60, lambda: distant.ask('GET', key) == values[key], lambda: 'the edge does not reconnect')
    expect(distant, values)
    took = time.monotonic() - began
    time.sleep(0.5)
    received, sent = site.received() - received, site.carried_to(MEMBER) - sent
    return (f'{site.name:6} received {received:,} bytes, {received / count / 10_000:.2%} of its {count:,} values, and sent {sent:,}; '
            f'all were read after {took:.1f} s')


def offline(size):
    """It starts at once, so its minute passes during the rows before it."""
    return on_both(count_after_outage, size(2000), size(60))


# ------------------------------------------------------------------------- memory

def weigh_edge(site, counts):
    near, distant, sizes = site.start_member(), site.start_edge(), []
    for count in counts:
        values = fill(near, names(count), 64)
        expect(distant, dict(list(values.items())[:counts[0]]))
        expect(distant, fill(near, ['last'], 64))
        sizes.append(f'{rss(site.servers[EDGE]) / 1e6:.1f} MB with {count:,} keys in the cluster')
    return f'{site.name:6} {", ".join(sizes)}'


def leaf_memory(size):
    yield from on_both(weigh_edge, (size(5000), size(500_000)))


def weigh_member(site, count):
    def settled():
        time.sleep(4)  # the allocator returns free pages
        return int(near.info('memory')['used_memory']), rss(site.servers[MEMBER])

    def add_cache(n):
        expect(site.start_cache(n), values)

    near = site.start_member()
    values, sizes = fill(near, names(count), 16), [settled()]
    for numbers in [0], [1, 2, 3, 4]:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(add_cache, numbers))
        sizes.append(settled())
    return [f'{site.name:6} {what}: {(one - none) / 1e6:.2f} MB for the first with {count:,} keys, '
            f'{(five - one) / 4e6:.2f} MB for each of 4 more' for what, none, one, five in zip(('used_memory', 'RSS'), *sizes)]


def member_memory(size):
    yield from sum(on_both(weigh_member, size(100_000)), [])


# -------------------------------------------------------------------- many leaves

def idle_cpu(site):
    """Of one core, for a member."""
    def spent():
        return statistics.mean(cpu_s(site.servers[i]) for i in range(site.edge))

    before = spent()
    return 1 / timed(time.sleep, 2) * (spent() - before)


def poll(leaf, values):
    """Unlike `expect`, it tries again after an error."""
    until(far.PATIENCE_S, lambda: leaf.ask('MGET', *values) == list(values.values()), lambda: 'a leaf does not show a write')


def many(size):
    def show_everywhere():
        values = fill(members[1], names(10), 100)
        list(pool.map(lambda leaf: poll(leaf, values), leaves))

    with Anneal(members=3) as site, concurrent.futures.ThreadPoolExecutor(size(100)) as pool:
        members = [site.start_member(i) for i in range(3)]
        alone = idle_cpu(site)
        leaves = [site.launch_leaf(n) for n in range(size(100))]
        list(pool.map(await_writes, leaves))
        show_everywhere()
        counts = [member.info('leaves')['leaves_connected'] for member in members]
        began, received, busy = time.monotonic(), site.received(), idle_cpu(site)
        rate = (site.received() - received) / (time.monotonic() - began) / len(leaves)
        yield f'{" + ".join(counts)} leaves; an idle one receives {rate:.0f} bytes a second'
        yield f'an idle member takes {busy:.2%} of a core, and {alone:.2%} without leaves'
        yield far.percentiles('a write until all leaves have read it:', [timed(show_everywhere) for _ in range(10)])
        site.servers[0].kill()
        yield f'after kill -9 of a member, all leaves have read a new write within {timed(show_everywhere):.1f} s'


# Each function takes one that scales sizes, and yields lines. Rows that measure time follow leaf-offline, so they run alone.
ROWS = {
    'leaf-bytes': (traffic, 'bytes to a leaf that reads 1% of the keys, beside a Redis replica'),
    'leaf-memory': (leaf_memory, 'RSS of a leaf with the same copies, beside a Redis replica'),
    'leaf-index': (member_memory, "a member's memory for an idle leaf, beside Redis's for a client with CLIENT TRACKING"),
    'leaf-page': (page_bytes, 'bytes on the link for an HTML page, beside a direct read'),
    'leaf-offline': (offline, 'bytes after a minute offline with 1% of the copies changed, beside a Redis replica'),
    'leaf-hit': (hit, "a hit, beside the member's GET"),
    'leaf-miss': (miss, 'a miss, beside a read of the member over the same link'),
    'leaf-rate': (miss_rate, f'throughput of misses beside direct reads, from {RECOVERY_S} s after each change of the route'),
    'leaf-invalidation': (invalidation, 'a change until no new read gets the old value, beside a Redis replica'),
    'leaf-many': (many, 'many leaves on three members'),
}
