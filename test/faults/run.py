"""Plants each fault of planted.txt in turn, and says which test notices it.

    python3 test/faults/run.py [--seeds 300] [--jobs 2] [--seconds 600] [name...]

The test that planted.txt names runs first. If it passes, the others follow, quickest first. A fault that no test notices is a
failure. Before a test counts, it must have passed without a fault. After --seconds no further fault is planted."""
import argparse
import concurrent.futures
import os
import queue
import re
import shlex
import signal
import subprocess
import sys
import threading
import time

import plant

WORDS = re.compile(r"^\[ RUN      \] (\w+)|^(seed \d+):", re.M)  # the last one is about what failed
NOBODYS = (signal.SIGKILL, signal.SIGTERM)  # no test ends itself by these


class Unclear(Exception):
    """A test neither passed nor failed: it could not be run, or was killed. Nothing is known then."""


def binary(test):
    return "anneal-sim" if test.startswith("simulat") or test == "kept seeds" else "test/unit/" + test


def commands(test, program, seeds):
    """What to run, one after the other."""
    if test == "simulator":
        return [[program, "--seed", "1", "--seeds", str(seeds), "--ops", "400", "--stop"]]
    if test == "simulated groups":
        return [[program, "--groups", "3", "--seeds", str(seeds), "--ops", "1000", "--stop"]]
    if test == "simulated leaves":
        return [[program, "--leaf_nodes", "3", "--seeds", str(seeds), "--ops", "500", "--stop"]]
    if test == "simulated ordering":
        return [[program, "--ordered", "1", "--seeds", str(seeds), "--stop"]]
    if test == "simulated races":
        races = [program, "--apps", "90", "--races", "100", "--groups", "0", "--seeds", str(seeds), "--stop"]
        only_cuts = "--nodes 3 --cuts 200 --disks 0 --stores 0 --rooms 0 --caps 0 --crashes 0 --latency_us 3000 --pause_us 5000"
        return [[*races, "--ops", "600", *only_cuts.split()], [*races, "--ops", "1000"]]
    if test == "simulated SSDs":
        return [[program, "--groups", "1", "--ssds", "200000", "--disks", "1", "--sync", "2", "--power", "80", "--rots", "0", "--ssd_rots", "0",
                 "--rewrite_bytes", "500", "--crashes_all", "6", "--seeds", str(seeds), "--ops", "1000", "--stop"]]
    if test == "kept seeds":
        lines = (plant.ROOT / "sim/seeds").read_text().splitlines()
        return [[program, "--sketches", "0", "--streams", "0", "--tags", "0", *shlex.split(line), "--stop"] for line in lines if line and line[0] != "#"]
    return [[program]]


def run(test, tree, seeds, limit):
    """What fails first in a test (a case or a seed), or None if it passes. The limit is in seconds of CPU, so that other load on the
    machine does not matter."""
    env = {**os.environ, "SEEDS": str(seeds), "CMOCKA_TEST_ABORT": "1"}
    for command in commands(test, tree.path / "build" / binary(test), seeds):
        try:
            done = subprocess.run(["prlimit", "--core=0", "--cpu=%d:%d" % (limit, limit + 10), *command], cwd=plant.ROOT, env=env,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", timeout=10 * limit)
        except subprocess.TimeoutExpired:
            return "no end"
        if done.returncode == -signal.SIGXCPU:
            return "no end"
        if done.returncode:
            words = WORDS.findall(done.stdout)
            if -done.returncode in NOBODYS or not words:
                raise Unclear("%s: exit %d, and no word of a failure: %s" % (test, done.returncode, done.stdout[-500:]))
            return "".join(words[-1])
    return None


class Tests:
    """The tests, each with the time that it takes without a fault."""

    def __init__(self, names, tree, seeds):
        self.names, self.tree, self.seeds = names, tree, seeds
        self.locks = {name: threading.Lock() for name in names}
        self.took = {}

    def limit(self, test):
        with self.locks[test]:
            if test not in self.took:
                began = time.monotonic()
                word = run(test, self.tree, self.seeds, 1000)
                if word:
                    raise Unclear("%s fails without a fault: %s" % (test, word))
                self.took[test] = time.monotonic() - began
            return 20 + 4 * self.took[test]

    def notice(self, tree, first):
        """(the test that fails in this tree, its word), or None."""
        for test in [first] + sorted(set(self.names) - {first}, key=lambda name: self.took.get(name, 0)):
            limit = self.limit(test)
            tree.build([binary(test)])
            word = run(test, tree, self.seeds, limit)
            if word:
                return test, word
        return None


class Runner:
    """Tries faults, as many at a time as there are trees."""

    def __init__(self, sources, tests, seeds, jobs):
        folder = plant.ROOT / "build/faults"
        clean = plant.Tree(folder / "clean", sources)
        clean.build([binary(test) for test in tests], jobs)
        self.tests = Tests(tests, clean, seeds)
        self.trees = queue.SimpleQueue()
        for number in range(jobs):
            self.trees.put(clean.copy(folder / str(number)))

    def is_noticed(self, fault):
        """Prints a row."""
        tree, began = self.trees.get(), time.monotonic()
        try:
            tree.write(plant.changed(tree.sources, fault.changes)[0])
            test, word = self.tests.notice(tree, fault.test) or ("nothing", "-")
        except (Unclear, plant.DoesNotCompile) as error:
            test, word = "nothing", "-"
            print("%s: %s" % (fault.name, error), flush=True)
        self.trees.put(tree)
        print("%-22s %-20s %-10s %6.1f  %s" % (fault.name, test, word, time.monotonic() - began, fault.what), flush=True)
        return test != "nothing"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=300, help="how many the simulator runs")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="how many faults are tried at a time")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="plant no more faults after this time")
    parser.add_argument("names", nargs="*", help="faults; all if none is named")
    args = parser.parse_args()
    began = time.monotonic()
    sources, faults = plant.read_sources(), plant.read_list(plant.LIST.read_text())
    wrong = plant.check(faults, sources) + ["there is no fault " + name for name in set(args.names) - {fault.name for fault in faults}]
    if wrong:
        sys.exit("\n".join(wrong))
    runner = Runner(sources, sorted({fault.test for fault in faults}), args.seeds, args.jobs)
    print("%-22s %-20s %-10s %6s  %s" % ("fault", "noticed by", "how", "s", "what it is"))
    with concurrent.futures.ThreadPoolExecutor(args.jobs) as pool:
        results = list(pool.map(lambda fault: runner.is_noticed(fault) if time.monotonic() < began + args.seconds else None,
                                [fault for fault in faults if not args.names or fault.name in args.names]))
    noticed, not_noticed, left_out = (results.count(result) for result in (True, False, None))
    print("planted faults: %d passed, %d failed, %d skipped (noticed, not noticed, no time left), in %d s"
          % (noticed, not_noticed, left_out, time.monotonic() - began))
    return not_noticed > 0


if __name__ == "__main__":
    sys.exit(main())
