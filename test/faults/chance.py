"""Plants random mistakes in the shipped code, one at a time, and lists those that no test notices: make faults.

First each test runs once in a build that notes which lines it executes. For a mistake, only the tests that execute its line run, quickest first.
Some of them also run with a sanitizer, since only that notices a leak or a missing lock. Mistakes in harmless.txt are not counted."""
import argparse
import concurrent.futures
import functools
import itertools
import os
import queue
import random
import re
import subprocess
import sys
import threading
import time

import mistakes
import plant
import suite

FOLDER = plant.ROOT / "build/chance"
SURVIVORS = FOLDER / "survivors.txt"
STRICT = "-Werror=incompatible-pointer-types -Werror=int-conversion"  # the compiler of a normal build notices these
SANITIZED_TESTS, QUICK_S = 2, 3  # so many of the quickest tests run with a sanitizer, and of the quick ones that execute most of the file
SLOWER = 3  # so many times as long they take then
HARMLESS = "harmless"


def described(mistake):
    return f"{mistake.path}\n  - {mistake.old.strip()}\n  + {mistake.new.strip()}\n"


def sanitizer_for(mistake):
    return "thread" if re.search(r"_(un)?lock\(|pthread_", mistake.old) else "address,undefined"


class Trial:
    """Tries mistakes, each in a set of trees: a plain one, and one for each sanitizer."""

    def __init__(self, sources, known, jobs, effort):
        self.known, self.effort, self.free, self.building = known, effort, queue.SimpleQueue(), threading.Lock()
        self.harmless = plant.LIST.with_name("harmless.txt").read_text()
        self.clean = {}
        for name in "", "address,undefined", "thread":
            options = "-O1" + f" -fsanitize={name} -fno-sanitize-recover=all" * bool(name)
            self.clean[name] = plant.Tree(FOLDER / "clean" / (name or "plain"), sources, options, STRICT, name)
            self.clean[name].build(suite.SERVERS + ["anneal-sim"] if name else {target for k in known for target in k.test.targets}, os.cpu_count())
        for number in range(jobs):
            self.free.put({name: tree.copy(FOLDER / str(number) / tree.path.name) for name, tree in self.clean.items()})

    @functools.cache
    def is_sound(self, name, sanitizer):
        """True if the test passes with this sanitizer and without a mistake."""
        seconds, test, _ = next(k for k in self.known if k.test.name == name)
        with self.building:
            self.clean[sanitizer].build(test.targets)
        sound = suite.passes(test, self.clean[sanitizer], 10 + 4 * SLOWER * seconds)
        if not sound:
            print(f"{name}: FAILS with SAN={sanitizer} and without a fault, and is left out", flush=True)
        return sound

    def runs_for(self, mistake):
        """(seconds, test, sanitizer), quickest first. Building with a sanitizer takes some seconds, too."""
        tests = suite.tests_for(mistake, self.known)
        thorough = sorted((k for k in tests[SANITIZED_TESTS:] if k.seconds < QUICK_S), key=lambda k: -sum(path == mistake.path for path, _ in k.lines))
        sanitized = tests[:SANITIZED_TESTS] + thorough[:SANITIZED_TESTS]
        runs = sorted([(k.seconds, k.test, "") for k in tests] + [(3 + SLOWER * k.seconds, k.test, sanitizer_for(mistake)) for k in sanitized])
        return [run for run, spent in zip(runs, itertools.accumulate((run[0] for run in runs), initial=0)) if spent < self.effort]

    def noticed_by(self, mistake, trees):
        """The name of the first test that fails, or None. A test that fails runs again, so that a busy machine catches nothing."""
        files = mistakes.planted(trees[""].sources, mistake)
        trees[""].write(files)
        trees[""].build(["obj/" + mistake.path[:-1] + "o"])
        for seconds, test, sanitizer in self.runs_for(mistake):
            tree = trees[sanitizer]
            tree.write(files)
            tree.build(test.targets)
            if suite.passes(test, tree, 5 + 2 * seconds) or suite.passes(test, tree, 10 + 4 * seconds):
                continue
            if not sanitizer or self.is_sound(test.name, sanitizer):
                return test.name + f" with SAN={sanitizer}" * bool(sanitizer)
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
    if subprocess.run(suite.ALONE + ["true"]).returncode:
        sys.exit("tests cannot get namespaces of their own: run this as root, or allow user namespaces")
    if args.again and not SURVIVORS.exists():
        sys.exit("there was no last run: leave AGAIN out")
    print(f"seed {args.seed}; building four times, and finding out which lines each test executes", flush=True)
    sources, tests = plant.read_sources(), list(suite.all_tests())
    chosen = mistakes.choose(sources, args.seed, args.paths)
    if args.again:
        last = SURVIVORS.read_text()
        chosen = [mistake for mistake in chosen if f"line {mistake.line}, {mistake.kind}:\n{described(mistake)}" in last]
        args.count = len(chosen)
    counting = plant.Tree(FOLDER / "counting", sources, "-O1 --coverage -D_exit=exit")  # a server that refuses to start must write its counts, too
    counting.build({target for test in tests for target in test.targets}, os.cpu_count())
    with concurrent.futures.ThreadPoolExecutor(args.jobs) as pool:
        trial = Trial(sources, sorted(pool.map(suite.get_to_know, tests, itertools.repeat(counting))), args.jobs, args.effort)
        SURVIVORS.write_text("")
        results = list(filter(None, pool.map(lambda rest: time.monotonic() < began + args.seconds and trial.try_next(rest), [iter(chosen)] * args.count)))
    report(results)
    print(f"{len(results)} mistakes in {time.monotonic() - began:.0f} s. To repeat the survivors: make faults AGAIN=1")
    if not args.again:
        print(f"To repeat all: make faults SEED={args.seed} N={len(results)} ONLY={','.join(args.paths)}")
    return not all(test for _, test in results)


if __name__ == "__main__":
    sys.exit(main())
