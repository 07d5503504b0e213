"""Plants random mistakes in the shipped code, one at a time, and lists those that no test notices: make faults.

First each case of each test runs once, to learn which mistakes it reaches (switches.py). For a mistake, only the cases that reach it run, quickest first.
Some of them also run with a sanitizer, since only that notices a leak or a missing lock. Mistakes in harmless.txt are not counted."""
import argparse
import hashlib
import os
import queue
import random
import re
import sys
import threading
import time

import mistakes
import plant
import suite
import switches
from mistakes import described

FOLDER = switches.FOLDER
SURVIVORS = FOLDER / "survivors.txt"
SLOWER = 4  # so many times as long a test takes with a sanitizer
FIRST_S = 3  # sanitizers have their turn when the tests have passed for so long without them
HARMLESS = "harmless"


def sanitizer_for(mistake):
    return "thread" if re.search(r"(\b|_)(un)?lock\w*\(|pthread_", mistake.old) else "address,undefined"


class Trial:
    """Tries mistakes, each in a set of trees: a plain one, and one for each sanitizer."""

    def __init__(self, sources, switched, cases, jobs, effort):
        self.switched, self.cases, self.effort, self.free, self.building = switched, cases, effort, queue.SimpleQueue(), threading.Lock()
        self.harmless = plant.LIST.with_name("harmless.txt").read_text()
        self.clean = {}
        for name in "", "address,undefined", "thread":
            options = f"-Og -fsanitize={name} -fno-sanitize-recover=all" if name else "-O1"
            self.clean[name] = plant.Tree(FOLDER / "clean" / (name or "plain"), sources, options, switches.STRICT, name)
            self.clean[name].build(suite.SERVERS + ("anneal-sim",) if name else suite.targets_of(case.test for case in cases), os.cpu_count())
        for number in range(jobs):
            self.free.put({name: tree.copy(FOLDER / str(number) / tree.path.name) for name, tree in self.clean.items()})

    def cases_for(self, mistake):
        """A mistake without a switch is in a declaration, so it may concern every case that runs code of its file."""
        keys = {m.key for m in self.switched if m.path == mistake.path}
        reaching = suite.by_mistake(self.cases, keys)
        return reaching[mistake.key] if mistake.key in keys else list({id(case): case for cases in reaching.values() for case in cases}.values())

    def runs_for(self, mistake):
        """(test, command, seconds, sanitizer)"""
        cases, timed = self.cases_for(mistake), []
        for sanitizer, at_s, slower in ("", 0, 1), (sanitizer_for(mistake), FIRST_S, SLOWER):
            for test, command, seconds in suite.runs(cases, self.effort / slower):
                timed.append((at_s, (test, command, seconds * slower, sanitizer)))
                at_s += seconds * slower + bool(sanitizer)  # building with a sanitizer takes time, too
        spent_s = 0
        for _, run in sorted(timed, key=lambda pair: pair[0]):
            if spent_s < self.effort:
                spent_s += run[2]
                yield run

    def noticed_by(self, mistake, trees):
        """The name of the first test that fails twice, and passes without the mistake. So a busy machine catches nothing."""
        files = mistakes.planted(trees[""].sources, mistake)
        trees[""].write(files)
        trees[""].build(["obj/" + mistake.path[:-1] + "o"])
        built = set()
        for test, command, seconds, sanitizer in self.runs_for(mistake):
            tree, name = trees[sanitizer], test.name + f" with SAN={sanitizer}" * bool(sanitizer)
            if (sanitizer, test.targets) not in built:
                built.add((sanitizer, test.targets))
                tree.write(files)
                tree.build(test.targets)
            limit_s = test.patience_s + 3 * seconds
            if suite.passes(command, tree, limit_s) or suite.passes(command, tree, 2 * limit_s):
                continue
            with self.building:
                self.clean[sanitizer].build(test.targets)
            if suite.passes(command, self.clean[sanitizer], limit_s):
                return name
            print(f"{name} FAILS without a mistake, too: {command[:300]}", flush=True)
        return None

    def try_next(self, chosen):
        """(the next mistake that compiles, the test that notices it)"""
        trees, began = self.free.get(), time.monotonic()
        try:
            for mistake in chosen:
                try:
                    test = HARMLESS if described(mistake) in self.harmless else self.noticed_by(mistake, trees)
                except plant.DoesNotCompile:
                    continue
                print(f"{mistake.path}:{mistake.line}: {mistake.kind}: {test or 'SURVIVES'}, {time.monotonic() - began:.0f} s\n", end="", flush=True)
                if not test:
                    with SURVIVORS.open("a") as file:
                        file.write(f"\nline {mistake.line}, {mistake.kind}:\n{described(mistake)}")
                return mistake, test
            return None
        finally:
            self.free.put(trees)


def report(results):
    print(SURVIVORS.read_text())
    for folder in mistakes.FOLDERS:
        tests = [test for mistake, test in results if mistake.path.startswith(folder)]
        caught = [bool(test) for test in tests if test != HARMLESS]
        if caught:
            print(f"{folder}: {sum(caught)} of {len(caught)} caught, {100 * sum(caught) // len(caught)} %; {tests.count(HARMLESS)} more are harmless")


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--count", type=int, default=100)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--jobs", type=int, default=2 * os.cpu_count(), help="how many mistakes are tried at a time; many tests mostly wait")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="plant no more mistakes after this time")
    parser.add_argument("--effort", type=float, default=float("inf"), help="a mistake survives when its tests have passed for so many seconds")
    parser.add_argument("--again", action="store_true", help="only the survivors of the last run, to see whether new tests notice them")
    parser.add_argument("paths", nargs="*", help="files or folders; all shipped code if none is named")
    return parser.parse_args()


def main():
    args, began = parse(), time.monotonic()
    pool = suite.workers(args.jobs)
    if args.again and not SURVIVORS.exists():
        sys.exit("there was no last run: leave AGAIN out")
    print(f"seed {args.seed}; building four times, and finding out which mistakes each test reaches", flush=True)
    sources, tests = plant.read_sources(), list(suite.all_tests())
    chosen = mistakes.choose(sources, args.seed, args.paths)
    if args.again:
        last = SURVIVORS.read_text()
        chosen = [mistake for mistake in chosen if f"line {mistake.line}, {mistake.kind}:\n{described(mistake)}" in last]
        args.count = len(chosen)
    with pool:
        version = hashlib.sha1("".join(sources[path] for path in mistakes.shipped(sources)).encode()).hexdigest()
        _, numbered, cases = suite.learn(sources, tests, pool, version)
        trial = Trial(sources, numbered.values(), cases, args.jobs, args.effort)
        SURVIVORS.write_text("")
        results = list(filter(None, pool.map(lambda rest: time.monotonic() < began + args.seconds and trial.try_next(rest), [iter(chosen)] * args.count)))
    report(results)
    print(f"{len(results)} mistakes in {time.monotonic() - began:.0f} s. To repeat the survivors: make faults AGAIN=1")
    if not args.again:
        print(f"To repeat all: make faults SEED={args.seed} N={len(results)} ONLY={','.join(args.paths)}")
    return not all(test for _, test in results)


if __name__ == "__main__":
    sys.exit(main())
