"""The applications of make bench-ordered, each with users in all regions. Regions are numbered as in REGIONS."""
import collections
import contextlib
import functools
import os
import pathlib
import threading

import ordered_judge as judge
from ordered_stores import DOORS, PHP, REGIONS, far, servers
from decided import trials
from limiters import stores as callers
from limiters.checks import ENDLESS_S, LIMIT
from limiters.libraries import INTERPRETERS, LIMITERS, ROOT
from sessions import websites

os.environ.update(NODE_PATH=f'{ROOT}/build/applications/node_modules', PAUSE_MS='50')
ALL = range(len(REGIONS))
CALL_PATIENCE_S = 15  # Symfony would wait for 300 s behind a lock whose holder has failed. A first call includes the program's start


class Application:
    """While a phase runs, step(region) is called again and again in each region, with pauses of about `pause_s`."""
    pause_s = 0.5
    counts = 'second holders'  # what its cells show

    def __init__(self, store, name):
        self.store, self.name, self.phase = store, name, None
        self.folder = pathlib.Path(store.dir, name)
        self.folder.mkdir()
        self.log = store.enter_context(open(self.folder / 'log', 'a'))

    def machine(self, region):
        return self.store.web[REGIONS[region]]

    def begin(self, phase):
        self.phase = phase

    def step(self, region):
        pass

    def successes(self):
        """How often each region has been served."""
        raise NotImplementedError

    def pending(self):
        """How much of this phase's work is not done yet."""
        return 0

    def cell(self, phase):
        count, faults, _ = self.verdict(phase, None)
        return ' / '.join(map(str, faults.values())) + f' of {count}'

    def verdict(self, phase, killed):
        """How much work the phase had, its faults by kind, and how many of those a crash in the region `killed` may explain."""
        raise NotImplementedError


class Program(Application):
    """One of applications/decided, whose roles trials.py describes."""

    def __init__(self, program, store, name):
        super().__init__(store, name)
        path = pathlib.Path(trials.HERE, program)
        command = ['timeout', servers.LIFETIME_S, *INTERPRETERS[path.suffix], path]
        self.stage = store.enter_context(contextlib.closing(trials.Stage(command, DOORS, None, 0, self.folder, self.log)))
        self.spans = {}  # of the notes, by phase

    def begin(self, phase):
        at = len(self.stage.notes())
        if self.phase:
            self.spans[self.phase] = slice(self.spans[self.phase].start, at)
        self.phase, self.spans[phase] = phase, slice(at, None)

    def start(self, role, region):
        with self.store.network.inside(self.machine(region)):
            return self.stage.start(role, region)


class Queue(Program):
    """Job n is added in region n % 3."""
    counts = 'jobs lost / repeated'

    def __init__(self, *args):
        super().__init__(*args)
        self.numbers, self.next = collections.defaultdict(list), list(ALL)
        self.adders = [self.start('add', region) for region in ALL]
        for region in ALL:
            self.start('work', region)

    def step(self, region):
        self.numbers[self.phase].append(self.next[region])
        print(self.next[region], file=self.adders[region].stdin)
        self.next[region] += len(ALL)

    def runs(self):
        return [(int(text), region) for text, region in self.stage.notes() if text.isdigit()]

    def successes(self):
        return collections.Counter(number % len(ALL) for number, _ in self.runs())

    def pending(self):
        return self.verdict(self.phase, None)[1][judge.LOST]

    def verdict(self, phase, killed):
        faults = judge.jobs(self.numbers[phase], self.runs())
        # A run without the job's data is one run too many, whichever job it was.
        faults[judge.REPEATED] += sum(not text.isdigit() for text, _ in self.stage.notes()[self.spans[phase]])
        return len(self.numbers[phase]), faults, 0 if killed is None else sum(faults.values())


class Stream(Queue):
    counts = 'entries skipped / repeated'

    def successes(self):
        return collections.Counter(region for number, region in self.runs() if number % len(ALL) == region)

    def pending(self):
        return self.verdict(self.phase, None)[1][judge.SKIPPED]

    def verdict(self, phase, killed):
        faults = judge.entries(self.numbers[phase], self.runs(), ALL)
        return len(self.numbers[phase]), faults, 0 if killed is None else sum(faults.values())


class Lock(Program):
    """Its programs keep their own pace, also between the phases."""

    def __init__(self, *args):
        super().__init__(*args)
        for region in ALL:
            self.start('hold', region)

    def successes(self):
        return collections.Counter(region for _, region in self.stage.notes())

    def verdict(self, phase, killed):
        notes = self.stage.notes()
        span = range(len(notes))[self.spans[phase]]
        found = [holders for at, holders in judge.overlaps(notes) if at in span]
        return len(span) // 2, {judge.SECOND: len(found)}, found.count({killed})


class Tabs(Application):
    """One user of PHP for each phase, with a tab in each region."""

    def __init__(self, *args):
        super().__init__(*args)
        self.pages = collections.defaultdict(list)

    def begin(self, phase):
        self.phase, self.browser = phase, websites.Browser(self.store, PHP)
        far.until(far.PATIENCE_S, lambda: self.visit(self.browser, 0), lambda: 'PHP makes no session')
        self.store.settle()

    def visit(self, browser, region):
        with contextlib.suppress(websites.Failed):
            self.pages[self.phase].append((int(browser.get(REGIONS[region], '/cart?ms=20')[1]), region))
            return True

    def step(self, region):
        self.visit(self.browser.copy(), region)

    def successes(self):
        return collections.Counter(region for _, region in self.pages[self.phase][1:])

    def verdict(self, phase, killed):
        found = judge.lost_updates(self.pages[phase])
        return len(self.pages[phase]), {judge.SECOND: len(found)}, sum(killed in regions for regions in found)


class Limit(Application):
    """All regions call for one customer, and go on to the next one after a refusal or a failure. No window ends."""
    pause_s = 0.2
    counts = 'calls admitted / allowed'

    def __init__(self, limiter, store, name):
        super().__init__(store, name)
        self.limiter, self.customer, self.lock, self.first_call = limiter, 0, threading.Lock(), threading.Lock()
        self.admitted, self.refused, self.answers = collections.Counter(), collections.defaultdict(set), collections.Counter()
        self.callers = [self.new_caller(region) for region in ALL]

    def new_caller(self, region):
        return callers.Caller(self.store, self.machine(region), self.limiter, self.log)

    def turn(self, customer):
        """Laravel's throttle begins a new window if a call from the second before the first call arrives after it, with any Redis."""
        must_be_alone = self.name == 'laravel_throttle' and not self.admitted[self.phase, customer]
        return self.first_call if must_be_alone else contextlib.nullcontext()

    def begin(self, phase):
        self.phase, self.customer = phase, self.customer + 1

    def step(self, region):
        caller, customer, is_admitted = self.callers[region], self.customer, None
        try:
            with self.turn(customer):
                is_admitted = caller.call(customer, LIMIT, ENDLESS_S, CALL_PATIENCE_S if caller.times_s else far.PATIENCE_S)
        except (callers.Failed, BrokenPipeError):  # most callers end at an error, like a request of a web application
            caller.close()
            self.callers[region] = self.new_caller(region)
        with self.lock:
            self.answers[region] += is_admitted is not None
            if is_admitted:
                self.admitted[self.phase, customer] += 1
            else:
                self.customer = max(self.customer, customer + 1)
            if is_admitted is False:
                self.refused[self.phase].add(customer)

    def successes(self):
        with self.lock:
            return self.answers.copy()

    def cell(self, phase):
        """Only customers that met a refusal count, since the others have not used up their limit."""
        customers = self.refused[phase]
        admitted, allowed = sum(self.admitted[phase, n] for n in customers), LIMIT * len(customers)
        return f'{admitted} / {allowed} = {admitted / allowed:.2f}' if allowed else '-'

    def verdict(self, phase, killed):
        counts = [count for (its_phase, _), count in self.admitted.items() if its_phase == phase]
        surplus = sum(max(0, count - LIMIT) for count in counts)
        return sum(counts), {judge.SURPLUS: surplus}, surplus if killed is not None or not self.limiter.is_exact else 0


APPLICATIONS = {
    'bullmq': functools.partial(Queue, 'bullmq.js'),
    'sidekiq': functools.partial(Queue, 'sidekiq_jobs.rb'),
    'celery': functools.partial(Queue, 'celery_tasks.py'),
    'socket_io': functools.partial(Stream, 'socket_io.js'),
    'redlock': functools.partial(Lock, 'redlock.js'),
    'php': Tabs,
    **{limiter.name: functools.partial(Limit, limiter) for limiter in LIMITERS},
}
