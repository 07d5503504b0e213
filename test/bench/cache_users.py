"""The readers and editors of make bench-caches. Their requests follow from the seed alone."""
import collections
import concurrent.futures
import contextlib
import itertools
import math
import threading
import time

from cache_judge import History, Span
from caches.shops import HOME, PLACES, REGIONS, Row, Shop, far, until
from sessions.websites import Failed

# For each library. Readers prefer new rows, and editors pick any of the listed ones.
PAGES_PER_S, CHANGES_PER_S, NEW_ROWS_PER_S = 4, 2, 2
LISTED_ROWS, PAGE_ROWS = 120, 12
EDITORS = [HOME] * 6 + list(PLACES)
WAITING_MAX, TIMEOUT_S = 10, 10  # of a site's pages
NEAR_MAX, RETRY_S = 8, 0.5


class Users:
    """Of all libraries in one phase, which has rows of its own from first_id on. The fault sets cut_off and is_server_down."""

    def __init__(self, store, first_id):
        self.store, self.first_id, self.cut_off, self.is_server_down = store, first_id, None, False
        self.histories, self.row_locks = collections.defaultdict(History), collections.defaultdict(threading.Lock)
        self.room = {(library.name, place): threading.Semaphore(WAITING_MAX) for library in store.libraries for place in PLACES}
        self.counts, self.errors, self.delay_s, self.lock = collections.Counter(), collections.Counter(), 0, threading.Lock()

    def row(self, library, n):
        return Row(library.ways[n % len(library.ways)], self.first_id + n)

    def count(self, library, **counts):
        with self.lock:
            self.counts.update({(library.name, what): n for what, n in counts.items()})

    @contextlib.contextmanager
    def request(self, library, rows):
        """Yields its start, by the clock that the database reads too."""
        began, goes_on = time.time(), False
        try:
            yield began
        except Failed as e:
            goes_on = isinstance(e.__context__, TimeoutError)  # the site may store its copies at any later time
            raise
        finally:
            with self.lock:
                for row in rows:
                    self.histories[library.name, row].requests.append(Span(began, math.inf if goes_on else time.time()))

    def read(self, library, place, rows):
        room = self.room[library.name, place]
        if not room.acquire(blocking=False):
            return self.count(library, failed=len(rows))
        try:
            with self.request(library, rows) as began:
                copies = Shop(self.store, library, timeout_s=TIMEOUT_S).read(place, rows)
            old = sum(self.histories[library.name, row].is_old(copy.version, began) for row, copy in zip(rows, copies))
            self.count(library, reads=len(rows), hits=sum(copy.read_at < began for copy in copies), old=old)
        except Failed as e:
            self.count(library, failed=len(rows))
            self.errors[f'{library.name} in {place}: {str(e).partition(": ")[2]}'] += 1
        finally:
            room.release()

    def change(self, library, wanted_place, row):
        """A change that fails is repeated, as a job would be. So every change has its invalidation."""
        def is_in_doubt(place):
            return library.hides_errors and not self.store.serving.issuperset(self.store.nodes_for(PLACES[place]))

        def attempt():
            place = next(places)
            if PLACES[place] == self.cut_off or is_in_doubt(place):
                return None
            with contextlib.suppress(Failed), self.request(library, [row]) as began:
                Shop(self.store, library).change(place, [row], len(history.changes) + 1)
                return not is_in_doubt(place) and Span(began, time.time())
            time.sleep(RETRY_S)

        places = itertools.chain([wanted_place], itertools.cycle(REGIONS[:2]))
        with self.lock:
            history, row_lock = self.histories[library.name, row], self.row_locks[library.name, row]
        with row_lock:
            history.changes.append(until(2 * far.PATIENCE_S, attempt, lambda: f'{library.name} cannot change {row}'))
        self.count(library, changes=1)

    def schedule(self, rng):
        """Yields (second, job, library, place, its row or rows) without end."""
        at = 0
        while True:
            at += rng.expovariate((PAGES_PER_S + CHANGES_PER_S) * len(self.store.libraries))
            library, end = rng.choice(self.store.libraries), LISTED_ROWS + int(at * NEW_ROWS_PER_S)
            if rng.uniform(0, PAGES_PER_S + CHANGES_PER_S) < CHANGES_PER_S:
                row = self.row(library, end - rng.randint(1, LISTED_ROWS))
                yield at, self.change, library, HOME if row.way == 'pattern' else rng.choice(EDITORS), row
            else:
                ages = set()
                while len(ages) < PAGE_ROWS:
                    ages.add(int(LISTED_ROWS ** rng.random()))
                yield at, self.read, library, rng.choice(list(PLACES)), [self.row(library, end - age) for age in sorted(ages)]

    def keep_visiting(self, stopping, rng):
        """Pages with a server in their own region wait mostly for the CPU. When they pile up, the whole schedule is delayed.
        Otherwise timeouts and reconnects would keep a busy machine from ever recovering."""
        near = {place for place in PLACES if any(self.store.regions[i] == place for i in self.store.nodes)}
        began, futures, turns = time.monotonic(), [], threading.Semaphore(NEAR_MAX)
        with concurrent.futures.ThreadPoolExecutor(1000) as pool:
            for at, job, library, place, rows in self.schedule(rng):
                if stopping.wait(began + self.delay_s + at - time.monotonic()):
                    break
                futures.append(pool.submit(job, library, place, rows))
                if job == self.read and place in near:
                    futures[-1].add_done_callback(lambda _: turns.release())
                    if not turns.acquire(blocking=False):
                        turns.acquire()
                        self.delay_s = time.monotonic() - began - at
        for future in futures:
            future.result()

    def read_surely(self, library, place, rows):
        """A site may still hold connections that a fault has broken."""
        def attempt():
            with contextlib.suppress(Failed), self.request(library, rows):
                return Shop(self.store, library).read(place, rows)

        return until(far.PATIENCE_S, attempt, lambda: f'{library.name} does not answer in {place}') if rows else []

    def warm_up(self, library):
        """The older half of the rows stays uncached, like the long tail of a site."""
        rows = [self.row(library, n) for n in range(LISTED_ROWS // 2, LISTED_ROWS)]
        for place in PLACES:
            self.read_surely(library, place, rows if place == HOME else rows[:1])

    def audit(self, library):
        """Reads each changed row, and returns a line for each stale one. On one server, all places have the same entries."""
        with self.lock:
            changed = {row: history for (name, row), history in self.histories.items() if name == library.name and history.changes}
        stale = collections.defaultdict(list)
        for place in reversed(PLACES) if len(self.store.nodes) > 1 else [HOME]:
            for row, copy in zip(changed, self.read_surely(library, place, list(changed))):
                if verdict := changed[row].verdict(*copy, library.loses_tags):
                    stale[row, copy, verdict].append(place)
        self.count(library, **collections.Counter(verdict for _, _, verdict in stale))
        return [f'{verdict}: {library.name}, {row.way} of row {row.id}, in {" ".join(places)}; read at {copy.read_at:.3f}, changed after '
                + ', '.join(f'{change.began - copy.read_at:.2f} s' for change in changed[row].changes[copy.version:])
                for (row, copy, verdict), places in stale.items()]
