"""Runs the tests part by part and adds up what passed and failed: N passed, N failed.

    run.py                  the quick parts                                   make test
    run.py --all            the quick parts, then the rest                    make test-all
    run.py --seconds 2400   the quick parts, then what fits of the rest       .ci/run   (but none of ONLY_IN_ALL)
    run.py --shaken         tests whose threads pause at random               make shake

The numbers below are the seconds that a part usually takes on 2 cores that do nothing else. With --seconds, a part of the rest
is left out if the time that is left might not be enough. The rest is in order of what it finds for its time."""
import argparse
import collections
import glob
import os
import pathlib
import re
import resource
import signal
import subprocess
import sys
import threading
import time
import zlib

BUILD, SAN = os.environ.get("BUILD", "build"), os.environ.get("SAN", "")
FEW, MANY = (20, 100) if SAN else (150, 1000)  # seeds: sanitizers take the same paths with fewer
# A simulated node that runs out of memory never gives its locks back, which the detector of deadlocks would report.
os.environ.setdefault("TSAN_OPTIONS", "detect_deadlocks=0:suppressions=" + os.path.abspath("test/unit/nng-races.supp"))
if os.path.exists("build/reference/done"):  # test/deps/reference.sh says why; .ci/run comes here without make
    os.environ["PATH"] = os.path.abspath("build/reference/bin") + ":" + os.environ["PATH"]
    os.environ["PYTHONPATH"] = os.path.abspath("build/reference/python")

CORES = os.cpu_count()
MAKE = f"make -s --no-print-directory -j{CORES}"
PYTHON = f"{sys.executable} -B"
PYTEST = f"{PYTHON} -m pytest -q -rs -p no:cacheprovider"
# Each change of the code meets new seeds, and a run of the same code meets the same ones.
SOURCES = sorted(name for top in ("core", "lattice", "gossip", "persist", "net", "sim") for name in glob.glob(f"{top}/**/*.[ch]", recursive=True))
NEW_FROM = zlib.crc32(b"".join(pathlib.Path(name).read_bytes() for name in SOURCES))
SEEDS = f"NEW_FROM={NEW_FROM} sh sim/run-seeds.sh {BUILD}/anneal-sim"
SHAKE = f"LD_PRELOAD={os.path.abspath(BUILD)}/test/shake.so"
THREADS = "BUILD=build/thread SAN=thread"

QUICK = [
    ("build", 35, f"{MAKE} all"),
    ("unit tests", 45, f"{MAKE} unit"),
    ("kept seeds", 20, f"sh sim/run-kept.sh {BUILD}/anneal-sim"),
    ("simulator", 35, f"{SEEDS} 1 {FEW} 1000 {FEW}"),
    ("differential", 10, f"{PYTHON} test/integration/differential.py {20000 if SAN else 100000} 1"),  # make differential draws a new seed
    ("differential, users", 2, f"{PYTHON} test/integration/differential_users.py {50 if SAN else 200} 1"),
    ("differential, evicted", 5, f"{PYTHON} test/integration/differential_evicted.py {1000 if SAN else 4000} 1"),
    ("integration", 120, f"{PYTEST} -n {(2 if SAN else 4) * CORES} -m 'not s3 and not seaweedfs and not long' "  # most wait
                        "test/integration test/stress test/lives test/package/test_option_page.py"),
]
REST = [
    ("lint", 550, f"{MAKE} lint"),
    ("differential, decided", 10, f"{PYTHON} test/integration/differential_decided.py {5000 if SAN else 20000} 1"),
    ("differential, SSD", 15, f"{PYTHON} test/integration/differential_ssd.py {1000 if SAN else 4000} 1"),
    ("differential, groups", 15, f"{PYTHON} test/integration/differential_groups.py {5000 if SAN else 20000} 1"),
    ("differential, newer", 20, f"{PYTHON} test/integration/differential_newer.py {10000 if SAN else 50000} 1"),  # installs servers for the next part, too
    ("integration, long", 190, f"{PYTEST} -n {CORES} --dist loadfile -m 'long and not seaweedfs' test/integration"),
    ("costs", 35, f"{MAKE} test-costs SAN= BUILD=build"),  # sanitizers would add nothing but time
    ("manual", 40, f"{MAKE} test-manual"),
    ("SeaweedFS", 60, f"{MAKE} test-stores"),
    ("earlier releases", 110, f"{MAKE} releases"),
    ("lives", 150, f"{PYTHON} test/lives/run.py --seeds 6 --first {NEW_FROM >> 2} --jobs {3 if SAN or CORES < 4 else 6}"),  # their relays need processors
    ("S3", 130, f"{MAKE} test-deps && {PYTEST} -n 3 --dist loadfile -m s3 test/integration"),
    ("stress", 35, f"{PYTHON} test/stress/run.py --seconds 20"),
    ("stress, three regions", 45, f"{PYTHON} test/stress/run.py --seconds 20 --regions 3 --clients 9"),
    ("applications", 40, f"{MAKE} applications"),
    ("simulator, more seeds", 240, f"{SEEDS} 1 {MANY} 1000 {MANY}"),
    ("page", 60, f"{MAKE} test-page"),
    ("maelstrom", 60, f"{PYTHON} test/maelstrom/run.py --binary {BUILD}/anneal-maelstrom" + " --no-proof" * bool(SAN)),
]
SHAKEN = [  # test_costs.py would count the pauses as wake-ups
    ("unit tests, shaken", 90, f"{SHAKE} {MAKE} unit"),
    ("integration, shaken", 150, f"{SHAKE} {PYTEST} -n {6 * CORES} -m 'not s3 and not seaweedfs' --ignore test/integration/test_costs.py test/integration"),
]
if not SAN:  # these bring builds or libraries of their own
    REST.insert(4, ("package", 100, f"{MAKE} test-deb"))
    REST += SHAKEN + [
        ("bare systems", 500, f"{MAKE} test-package"),
        ("image", 40, f"{MAKE} image"),
        ("Kubernetes", 120, f"{MAKE} test-kubernetes"),
        ("fuzz", 260, f"{MAKE} fuzz TIME=brief"),
        # The three parts after this one need its build. Their numbers are no lower, so they are left out with it.
        ("thread sanitizer, build", 90, f"{MAKE} SAN=thread build/thread/anneal-server"),
        ("contention", 90, f"{MAKE} contention"),
        ("thread sanitizer, integration", 200,
         f"{THREADS} {PYTEST} -n {CORES} " + " ".join(f"test/integration/test_{name}.py" for name in ("server", "cluster", "archive"))),
        ("thread sanitizer, stress", 90, f"{THREADS} {PYTHON} test/stress/run.py --seconds 15"),
        ("same trace", 60, f"{MAKE} sim-same"),
        ("planted faults", 500, f"{PYTHON} test/faults/run.py --seconds $LEFT"),  # as many as there is time for; all take 1,200
    ]
# The named ones install hundreds of megabytes, some from npm or conda-forge. The shaken ones would take minutes from the planted faults.
ONLY_IN_ALL = ("applications", "page", "bare systems", "image", "Kubernetes", *(name for name, _, _ in SHAKEN))

SUMMARY = re.compile(r"(?:[a-z ]+: )?\d+ (?:passed|failed|skipped|seeds)\b")


def end(process):
    """Ends a part as Ctrl-C would. Whatever is left of its processes after a while is killed."""
    os.killpg(process.pid, signal.SIGINT)
    try:
        process.wait(20)
    except subprocess.TimeoutExpired:
        pass
    for pid in [int(name) for name in os.listdir("/proc") if name.isdigit()]:
        try:
            if os.getsid(pid) == process.pid:
                os.kill(pid, signal.SIGKILL)
        except ProcessLookupError:
            pass


def run(command, limit, left):
    """(exit code, the last line that sums up, the last lines); everything is passed on as it comes. A part that takes longer than the
    limit has failed. $LEFT tells the command in how many seconds it should begin to end."""
    summary, late, last = "", [], collections.deque(maxlen=25)
    with subprocess.Popen(["sh", "-c", command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
                          start_new_session=True, env={**os.environ, "LEFT": str(left)}) as process:
        timer = threading.Timer(limit, lambda: (late.append(1), end(process)))
        timer.start()
        try:
            for line in process.stdout:
                print(line, end="", flush=True)
                last.append(line)
                if SUMMARY.match(line):
                    summary = line
        except KeyboardInterrupt:
            end(process)
            raise
        finally:
            timer.cancel()
    if late:
        last.append(f"no end after {limit:.0f} s\n")
        print(last[-1], end="", flush=True)
    return process.returncode or len(late), summary, last


def counts(code, summary):
    """(passed, failed, skipped). A part that sums nothing up counts as one; one that ends badly without a number has failed once."""
    said = {word: int(n) for n, word in re.findall(r"(\d+) (passed|failed|skipped|error|seeds)", summary)}
    failed = said.get("failed", 0) + said.get("error", 0) or int(code != 0)
    passed = said["seeds"] - failed if "seeds" in said else said.get("passed", int(code == 0))
    return passed, failed, said.get("skipped", 0)


def cpu_seconds():
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


class Budget:
    """How much time is left, and how long parts take here: other work on the machine makes all of them slower."""

    def __init__(self, seconds):
        self.ends = time.monotonic() + seconds
        self.usual = self.taken = 0

    def left(self):
        return self.ends - time.monotonic()

    def took(self, usual, taken):
        self.usual += usual
        self.taken += taken

    def allows(self, usual):
        return 1.5 * usual * max(1, self.taken / self.usual) < self.left()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--all", action="store_true")
    parser.add_argument("--shaken", action="store_true")
    parser.add_argument("--seconds", type=float)
    args = parser.parse_args()
    budget, total, left_out, bad = Budget(args.seconds or float("inf")), [0, 0, 0], [], []
    for part in QUICK[:1] + SHAKEN if args.shaken else QUICK + (REST if args.all or args.seconds else []):
        name, usual, command = part
        if name in ONLY_IN_ALL and args.seconds:
            continue
        if part in REST and not budget.allows(usual):
            left_out.append(name)
            continue
        print(f"== {name}", flush=True)
        began, cpu = time.monotonic(), cpu_seconds()
        code, summary, last = run(command, max(1, min(300 + 10 * usual, budget.left())), budget.left() - 240)
        found, took = counts(code, summary), time.monotonic() - began
        budget.took(usual, took)
        if found[1]:
            bad.append((name, last))
        total = [a + b for a, b in zip(total, found)]
        print("== %s: %d passed, %d failed, %.0f s, %.0f s of processors" % (name, *found[:2], took, cpu_seconds() - cpu), flush=True)
        if name == "build" and code:
            break
    for name, last in bad:  # again, since whoever reads a long log begins at its end
        print(f"== {name} failed, its last lines:\n" + "".join(last), end="")
    if left_out:
        print("no time was left for: " + ", ".join(left_out))
    passed, failed, skipped = total[0], total[1], total[2] + len(left_out)
    print(f"{passed} passed, {failed} failed" + f", {skipped} skipped" * (skipped > 0))
    return failed > 0


if __name__ == "__main__":
    sys.exit(main())
