"""The tests that chance.py can run, and the lines that each of them executes.

Each test gets a network and processes of its own (unshare), since a faulty server may never end."""
import collections
import hashlib
import json
import os
import pathlib
import pickle
import shutil
import subprocess
import sys
import tempfile
import time

import mistakes
import plant

SERVERS = ["anneal-server", "anneal-inspect", "test/integration/store", "test/integration/clock.so"]
ALONE = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"] + ["--map-root-user"] * (os.getuid() != 0)
PYTEST = f"{sys.executable} -B -m pytest -xq -p no:cacheprovider"
SETTINGS = {"CMOCKA_TEST_ABORT": "1", "LSAN_OPTIONS": f"suppressions={plant.ROOT}/test/unit/nng-leaks.supp",
            "TSAN_OPTIONS": f"detect_deadlocks=0:suppressions={plant.ROOT}/test/unit/nng-races.supp"}

Test = collections.namedtuple("Test", "name file targets command folder", defaults=[""])  # folder: it runs only for mistakes in there
Known = collections.namedtuple("Known", "seconds test lines")  # lines: the set of (path, number) that it executes


def all_tests():
    for path in sorted(plant.ROOT.glob("test/integration/test_*.py")):
        if path.stem == "test_store" and shutil.which("radosgw"):
            yield Test(path.stem, path, SERVERS + ["test/unit/persist_store"], f"{PYTEST} {path}", "persist/store/")
        elif path.stem not in ("test_made_up_type", "test_archive_s3", "test_store"):  # these need a build of their own, or an S3 server
            yield Test(path.stem, path, SERVERS, f"{PYTEST} -m 'not s3' {path}")
    for path in sorted(plant.ROOT.glob("test/unit/*.c")):
        yield Test(path.stem, path, ["test/unit/" + path.stem], "$BUILD/test/unit/" + path.stem)
    for first, count in (1, 20), (21, 130):
        yield Test(f"simulator from seed {first}", "sim/swarm.c", ["anneal-sim"], f"$BUILD/anneal-sim --seed {first} --seeds {count} --ops 400 --stop")
    yield Test("differential", "test/integration/grammar.py", SERVERS, f"{sys.executable} -B test/integration/differential.py 100000 1")


def passes(test, tree, seconds, **environment):
    memory = [] if tree.sanitizer else [f"--data={10 << 30}"]  # sanitizers reserve terabytes
    with tempfile.TemporaryDirectory(prefix="anneal-fault-") as scratch:
        env = {**os.environ, **SETTINGS, "BUILD": str(tree.path / "build"), "SAN": tree.sanitizer, "TMPDIR": scratch, **environment}
        command = ALONE + ["prlimit", "--core=0", *memory, "sh", "-c", f"ip link set lo up && {test.command}; exit $?"]
        with subprocess.Popen(command, cwd=plant.ROOT, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            try:
                return process.wait(seconds) == 0
            except subprocess.TimeoutExpired:
                return False
            finally:
                process.kill()


def executed(counts):
    """The lines that the files of gcov below this folder have counted."""
    files = list(pathlib.Path(counts).rglob("*.gcda"))
    for file in files:
        file.with_suffix(".gcno").symlink_to("/" / file.relative_to(counts).with_suffix(".gcno"))
    reports = subprocess.run(["gcov", "--json-format", "--stdout", *files], capture_output=True, text=True).stdout.splitlines()
    return {(file["file"], line["line_number"]) for report in reports for file in json.loads(report)["files"] for line in file["lines"] if line["count"]}


def get_to_know(test, tree):
    """Runs the test in a tree that counts lines. The result is kept there, until the test or the shipped code changes."""
    shipped = [text for path, text in sorted(tree.sources.items()) if path.startswith(mistakes.FOLDERS)]
    kept = tree.path / (hashlib.sha1("".join([test.command, (plant.ROOT / test.file).read_text(), *shipped]).encode()).hexdigest() + ".known")
    if kept.exists():
        return pickle.loads(kept.read_bytes())
    with tempfile.TemporaryDirectory(prefix="anneal-lines-") as counts:
        began = time.monotonic()
        good = passes(test, tree, 600, GCOV_PREFIX=counts)
        known = Known(time.monotonic() - began, test, executed(counts) if good else set())
    print(f"{test.name}: " + (f"{len(known.lines)} lines in {known.seconds:.1f} s" if good else "FAILS without a fault, and is left out"), flush=True)
    if good:
        kept.write_bytes(pickle.dumps(known))
    return known


def tests_for(mistake, known):
    """The compiler may count a line as part of its neighbour, and does not count declarations."""
    known = [k for k in known if mistake.path.startswith(k.test.folder)]
    near = lambda reach: [k for k in known if any((mistake.path, mistake.line + by) in k.lines for by in range(-reach, reach + 1))]
    return near(0) or near(2) or near(8)
