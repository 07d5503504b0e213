"""Judges pages by what a user is promised: a login holds in every region until the logout, and never afterwards."""
import collections
import dataclasses
import threading
import time

MISSED, LOST, UNDONE, UNDONE_BY_NEXT, UNDONE_BY_LONG_NEXT, UNDONE_BY_SLOW, LOST_ITEM, WRONG_USER, UNAVAILABLE = FAULTS = (
    'missed logins', 'sessions lost', 'logouts undone without a request', 'logouts undone by the next request',
    'logouts undone by a next request that outlasts one way', 'logouts undone by a slow request', 'additions to carts lost',
    'pages of another user', 'errors without a cause')
NEXT, NEXT_FOUND, NEXT_ACROSS_CUT, ITEMS = SAMPLES = (
    'next requests after a logout', 'of these, still found the session', 'of these, across the cut', 'additions to deleted carts')
ACROSS_CUT, INTERRUPTED = 'new logins unknown across the cut', 'errors from the outage'
NOT_ASKED = 'missed logins under names without "sess"'


@dataclasses.dataclass
class Session:
    """One id of a user. It was made in the region `home`, and made or ended in `phase`. Replication catches up between phases."""
    browser: object
    user: str
    home: str
    phase: str
    has_ended: bool = False
    undone: str = UNDONE  # the verdict if it is back after its end


def verdict(session, shown, region, phase, cut_off):
    """For a page that shows this user; None if that is right. `cut_off` is the region that was disconnected meanwhile, if any."""
    if shown not in (session.user, 'guest'):
        return WRONG_USER
    if session.has_ended:
        return session.undone if shown == session.user else None
    if shown == session.user:
        return None
    if session.phase != phase:
        return LOST
    return ACROSS_CUT if (session.home == cut_off) != (region == cut_off) else MISSED


class Tally:
    def __init__(self):
        self.lock, self.cases, self.times = threading.Lock(), collections.defaultdict(list), []

    def count(self, kind, phase, text):
        with self.lock:
            self.cases[kind, phase].append(f'{time.strftime("%T")} {text}')

    def report(self, phase):
        """Lines with the count of each kind, and of each fault by library, and its first cases."""
        for (kind, its_phase), texts in self.cases.items():
            if its_phase == phase:
                libraries = collections.Counter(text.split()[1][:-1] for text in texts if text.split()[1].endswith(':'))
                yield f'{kind}: {len(texts)}' + ''.join(f', {name} {count}' for name, count in libraries.items() if kind in FAULTS)
                yield from ['  ' + text for text in texts[:5] if kind in FAULTS]

    def total(self, *kinds):
        return sum(len(texts) for (kind, _), texts in self.cases.items() if kind in kinds)

    def seconds(self, *labels):
        """Of the requests that have all of these labels: a phase, a library, a kind of request."""
        return [seconds for its_labels, seconds in self.times if set(labels) <= its_labels]
