"""Plants random mistakes in the shipped code, one at a time, and lists those that no test notices: make faults.

First each test runs once in a build that notes which lines it executes. For a mistake, only the tests that execute its line run, quickest first.
Mistakes that are in harmless.txt are not counted. Each test has a network and processes of its own (unshare), since a faulty server may never end."""
import argparse
import collections
import concurrent.futures
import itertools
import json
import os
import pathlib
import queue
import random
import signal
import subprocess
import sys
import tempfile
import time

import mistakes
import plant

FOLDER = plant.ROOT / "build/chance"
SERVERS = ["anneal-server", "anneal-inspect", "test/integration/store", "test/integration/clock.so"]
ALONE = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"] + ["--map-root-user"] * (os.getuid() != 0)
STRICT = "-Werror=incompatible-pointer-types -Werror=int-conversion"  # the compiler of a normal build notices these

Test = collections.namedtuple("Test", "name targets command")
Known = collections.namedtuple("Known", "seconds test lines")  # lines: the set of (path, number) that it executes


def all_tests():
    for path in sorted(plant.ROOT.glob("test/unit/*.c")):
        yield Test(path.stem, ["test/unit/" + path.stem], "$BUILD/test/unit/" + path.stem)
    for first, count in (1, 20), (21, 130):
        yield Test(f"simulator from seed {first}", ["anneal-sim"], f"$BUILD/anneal-sim --seed {first} --seeds {count} --ops 400 --stop")
    yield Test("differential", SERVERS, f"{sys.executable} -B test/integration/differential.py 100000 1")
    for path in sorted(plant.ROOT.glob("test/integration/test_*.py")):
        if path.stem not in ("test_made_up_type", "test_archive_s3", "test_store"):  # these need a build of their own, or an S3 server
            yield Test(path.stem, SERVERS, f"{sys.executable} -B -m pytest -xq -p no:cacheprovider -m 'not s3' {path}")


def passes(test, tree, seconds, **environment):
    with tempfile.TemporaryDirectory(prefix="anneal-fault-") as scratch:
        env = {**os.environ, "BUILD": str(tree.path / "build"), "CMOCKA_TEST_ABORT": "1", "TMPDIR": scratch, **environment}
        command = ALONE + ["prlimit", "--core=0", f"--data={10 << 30}", "sh", "-c", f"ip link set lo up && {test.command}; exit $?"]
        with subprocess.Popen(command, cwd=plant.ROOT, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            try:
                return process.wait(seconds) == 0
            except subprocess.TimeoutExpired:
                return False
            finally:
                process.send_signal(signal.SIGKILL)


def executed(counts):
    """The lines that the files of gcov below this folder have counted."""
    files = list(pathlib.Path(counts).rglob("*.gcda"))
    for file in files:
        file.with_suffix(".gcno").symlink_to("/" / file.relative_to(counts).with_suffix(".gcno"))
    reports = subprocess.run(["gcov", "--json-format", "--stdout", *files], capture_output=True, text=True).stdout.splitlines()
    return {(file["file"], line["line_number"]) for report in reports for file in json.loads(report)["files"] for line in file["lines"] if line["count"]}


def get_to_know(test, tree):
    with tempfile.TemporaryDirectory(prefix="anneal-lines-") as counts:
        began = time.monotonic()
        good = passes(test, tree, 600, GCOV_PREFIX=counts)
        known = Known(time.monotonic() - began, test, executed(counts) if good else set())
    print(f"{test.name}: " + (f"{len(known.lines)} lines in {known.seconds:.1f} s" if good else "FAILS without a fault, and is left out"), flush=True)
    return known


def tests_for(mistake, known):
    """The compiler may count a line as part of its neighbour."""
    near = lambda reach: [k for k in known if any((mistake.path, mistake.line + by) in k.lines for by in range(-reach, reach + 1))]
    return near(0) or near(2)


def noticed_by(mistake, tree, known):
    """The name of the first test that fails, or None. A test that fails runs again, so that a busy machine catches nothing."""
    tree.write(mistakes.planted(tree.sources, mistake))
    tree.build(["obj/" + mistake.path[:-1] + "o"])
    for seconds, test, _ in tests_for(mistake, known):
        tree.build(test.targets)
        if not passes(test, tree, 5 + 2 * seconds) and not passes(test, tree, 10 + 4 * seconds):
            return test.name
    return None


def described(mistake):
    return f"{mistake.path}\n  - {mistake.old.strip()}\n  + {mistake.new.strip()}\n"


def try_next(chosen, trees, known):
    """(the next mistake that compiles, the test that notices it)"""
    tree = trees.get()
    try:
        for mistake in chosen:
            try:
                test = noticed_by(mistake, tree, known)
            except plant.DoesNotCompile:
                continue
            print(f"{mistake.path}:{mistake.line}: {mistake.kind}: {test or 'SURVIVES'}", flush=True)
            return mistake, test
        return None
    finally:
        trees.put(tree)


def report(results):
    for mistake in sorted(mistake for mistake, test in results if not test):
        print(f"\nline {mistake.line}, {mistake.kind}:\n{described(mistake)}", end="")
    print()
    for folder in mistakes.FOLDERS:
        caught = [bool(test) for mistake, test in results if mistake.path.startswith(folder)]
        if caught:
            print(f"{folder}: {sum(caught)} of {len(caught)} caught, {100 * sum(caught) // len(caught)} %")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--count", type=int, default=100)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--jobs", type=int, default=2 * os.cpu_count(), help="how many mistakes are tried at a time; many tests mostly wait")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="plant no more mistakes after this time")
    parser.add_argument("paths", nargs="*", help="files or folders; all shipped code if none is named")
    args, began = parser.parse_args(), time.monotonic()
    if subprocess.run(ALONE + ["true"]).returncode:
        sys.exit("tests cannot get namespaces of their own: run this as root, or allow user namespaces")
    print(f"seed {args.seed}; building twice, and finding out which lines each test executes", flush=True)
    sources, tests, harmless = plant.read_sources(), list(all_tests()), plant.LIST.with_name("harmless.txt").read_text()
    counting, clean, trees = plant.Tree(FOLDER / "counting", sources, "-O1 --coverage"), plant.Tree(FOLDER / "clean", sources, "-O1", STRICT), queue.SimpleQueue()
    for tree in counting, clean:
        tree.build({target for test in tests for target in test.targets}, os.cpu_count())
    for number in range(args.jobs):
        trees.put(clean.copy(FOLDER / str(number)))
    chosen = iter([mistake for mistake in mistakes.choose(sources, args.seed, args.paths) if described(mistake) not in harmless])
    with concurrent.futures.ThreadPoolExecutor(args.jobs) as pool:
        known = sorted(pool.map(get_to_know, tests, itertools.repeat(counting)))
        results = list(filter(None, pool.map(lambda _: time.monotonic() < began + args.seconds and try_next(chosen, trees, known), range(args.count))))
    report(results)
    print(f"{len(results)} mistakes in {time.monotonic() - began:.0f} s. To repeat them: make faults SEED={args.seed} N={len(results)} ONLY={','.join(args.paths)}")
    return not all(test for _, test in results)


if __name__ == "__main__":
    sys.exit(main())
