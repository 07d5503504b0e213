"""The users of make bench-sessions. Each of their requests goes to a random region."""
import concurrent.futures
import contextlib
import dataclasses
import itertools
import threading
import time

import session_judge as judge
from sessions.stores import REGIONS, Anneal, far
from sessions.websites import Browser, Failed, Invalidated

LOGIN, FIRST_PAGE, PAGE, LOGOUT = KINDS = 'login', 'page right after it', 'later page', 'logout'
THINK_S, SLOW_REQUEST_MS, AUDITORS = (0.1, 0.5), 400, 24


class Missed(Exception):
    """The user was taken for a guest, and leaves."""


class Users:
    phase, cut_off, is_server_down = None, None, False

    def __init__(self, store, tally):
        self.store, self.tally, self.numbers = store, tally, itertools.count()
        self.lock, self.resting = threading.Lock(), []  # the sessions that no user is using, live or ended

    def get(self, browser, region, path, kind, has_ended=False):
        """Returns the page, and the region that was partitioned meanwhile. A request without a kind is not timed."""
        began, cut_off, was_down = time.monotonic(), self.cut_off, self.is_server_down
        try:
            return browser.get(region, path), cut_off or self.cut_off
        except Failed as e:
            if has_ended and isinstance(e, Invalidated):  # the store has it again, and only the library's database refuses it
                return None, cut_off
            needs_far_server = browser.library.is_ordered or not isinstance(self.store, Anneal)
            has_cause = was_down or self.is_server_down or needs_far_server and (cut_off or self.cut_off)
            if kind or not isinstance(e, Invalidated):
                self.tally.count(judge.INTERRUPTED if has_cause else judge.UNAVAILABLE, self.phase, f'{browser.library.name}: {e} ({kind})')
            raise
        finally:
            if kind:
                self.tally.times.append(({self.phase, browser.library.name, kind}, time.monotonic() - began))

    def check(self, session, region, path, kind):
        """Judges a page. Returns the browser with its new cookie."""
        browser = session.browser.copy()
        page, cut_off = self.get(browser, region, path, kind, session.has_ended)
        shown, cart = page or (session.user, '?')
        if verdict := judge.verdict(session, shown, region, self.phase, cut_off):
            if verdict == judge.MISSED and not self.store.asks_peers_for(browser.library):
                verdict = judge.NOT_ASKED
            self.tally.count(verdict, self.phase, f'{browser.library.name}: {path} ({kind}) in {region} shows "{shown} {cart}" for '
                                                  f'{session.user} from {session.home}, {session.phase}')
            session.undone = None if session.has_ended else session.undone  # a logout counts once
            raise Missed
        return browser

    def rest(self, session, **changes):
        with self.lock:
            self.resting.append(dataclasses.replace(session, **changes))

    def take(self, library, rng, has_ended):
        """A session from an earlier phase, or None."""
        with self.lock:
            found = [n for n, s in enumerate(self.resting)
                     if s.browser.library is library and s.has_ended == has_ended and s.phase != self.phase]
            return self.resting.pop(rng.choice(found)) if found else None

    def use(self, session, region, path, kind):
        """A session that is left after a miss or an error must still be there in the end, unless its library may have deleted it."""
        try:
            return self.check(session, region, path, kind)
        except (Missed, Failed) as e:
            may_be_deleted = session.browser.library.is_proxy if isinstance(e, (Missed, Invalidated)) else path in ('/rotate', '/logout')
            if not may_be_deleted:
                self.rest(session)
            raise

    def log_in(self, library, rng):
        session = judge.Session(Browser(self.store, library), f'user{next(self.numbers)}', rng.choice(REGIONS), self.phase)
        self.get(session.browser, rng.choice(REGIONS), '/cart?ms=0', 'form')
        time.sleep(rng.uniform(*THINK_S))
        self.get(session.browser, session.home, '/login?user=' + session.user, LOGIN)
        self.use(session, rng.choice(REGIONS), '/', FIRST_PAGE)
        return session

    def change_id(self, old, rng):
        region = rng.choice(REGIONS)
        new = judge.Session(self.use(old, region, '/rotate', 'new id'), old.user, region, self.phase)
        self.rest(old, has_ended=True, phase=self.phase)
        self.use(new, rng.choice(REGIONS), '/', FIRST_PAGE)
        return new

    def log_out_before_request(self, session, rng):
        """Another tab then saves the session in another region, if it finds one there. If that takes so long that the DEL may arrive
        between its read and its write, it stores a new key, as a slow request does."""
        (home, other), began, is_apart = rng.sample(REGIONS, 2), time.monotonic(), False
        self.use(session, home, '/logout', LOGOUT)
        with contextlib.suppress(Failed):
            (shown, _), cut_off = self.get(session.browser.copy(), other, '/cart?ms=0', None)
            is_apart = cut_off in (home, other)
            self.tally.count(judge.NEXT, self.phase, session.user)
            if shown == session.user:
                self.tally.count(judge.NEXT_FOUND, self.phase, session.user)
            if shown == session.user and is_apart:
                self.tally.count(judge.NEXT_ACROSS_CUT, self.phase, session.user)
        is_quick = is_apart or time.monotonic() - began < far.ONE_WAY_S
        self.rest(session, has_ended=True, phase=self.phase, undone=judge.UNDONE_BY_NEXT if is_quick else judge.UNDONE_BY_LONG_NEXT)

    def log_out_during_request(self, session, rng):
        """Meanwhile a slow request of another tab saves the session."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(self.get, session.browser.copy(), rng.choice(REGIONS), f'/cart?ms={SLOW_REQUEST_MS}', None)
            time.sleep(rng.random() * SLOW_REQUEST_MS / 1000)
            self.use(session, rng.choice(REGIONS), '/logout', LOGOUT)
        self.rest(session, has_ended=True, phase=self.phase, undone=judge.UNDONE_BY_SLOW)

    def visit(self, library, rng):
        with contextlib.suppress(Missed, Failed):
            if ended := self.take(library, rng, has_ended=True):
                with contextlib.suppress(Missed, Failed):
                    self.check(ended, rng.choice(REGIONS), '/', 'old cookie')
                self.rest(ended)
            session = rng.random() < 0.3 and self.take(library, rng, has_ended=False) or self.log_in(library, rng)
            for path in rng.sample(['/', '/', '/', '/cart?ms=0'], 4):
                time.sleep(rng.uniform(*THINK_S))
                self.use(session, rng.choice(REGIONS), path, PAGE)
            if rng.random() < 0.3 and not library.is_proxy:
                session = self.change_id(session, rng)
            if rng.random() < 0.6:
                rng.choice([self.log_out_before_request, self.log_out_during_request])(session, rng)
            else:
                self.rest(session)

    def keep_visiting(self, stopping, library, rng):
        while not stopping.wait(rng.uniform(*THINK_S)):
            self.visit(library, rng)

    def audit(self):
        """Shows each cookie to each region."""
        def show(session):
            with contextlib.suppress(Missed, Failed):
                for region in REGIONS:
                    self.check(session, region, '/', 'audit')

        self.phase = 'audit'
        with concurrent.futures.ThreadPoolExecutor(AUDITORS) as pool:
            list(pool.map(show, self.resting))
