"""The parts of make test, the gate and make test-all, each a name and a shell command. run.py runs them.

QUICK and GATE are all that .ci/run runs. Their seeds are fixed, and they need only Debian's packages. Tests that draw new seeds,
or whose result depends on scheduling, belong in hunt/kinds.py."""
import collections
import os
import sys

# The parts of a stage run in turn. Those of `background` only compute, and get the CPU while the others wait.
# is_needed: later stages cannot run if this one fails.
Stage = collections.namedtuple("Stage", "parts background is_needed", defaults=((), False))

BUILD, SAN = os.environ.get("BUILD", "build"), os.environ.get("SAN", "")
CORES = len(os.sched_getaffinity(0))
WORKERS = min(16, 2 * CORES if SAN else 3 * CORES + 1)  # most tests wait, and each worker needs a share of the ports
MAKE = f"make -s --no-print-directory -j{CORES}"
BUILD_PROGRAMS = f"sh test/build.sh -j{CORES}"
PYTHON = f"{sys.executable} -B"
# Without cached bytecode, each worker compiles all tests, which takes 5 s. Many container images turn the cache off.
PYTEST = f"env -u PYTHONDONTWRITEBYTECODE {sys.executable} -m pytest -q -rfEs -p no:cacheprovider"
IN_GATE = "not builds and not conda and not hunt and not seaweedfs"
QUICK_FOLDERS = "test/integration test/stress test/lives test/hunt test/test_run.py test/package/test_option_page.py"
PAUSES = f"LD_PRELOAD={os.path.abspath(BUILD)}/test/shake.so"


def fewer_if_sanitized(count):
    return count // 5 if SAN else count


def differential(name, commands, more=""):
    script = "_".join(["differential", *name.lower().split()])
    return f"differential, {name or 'plain'}", f"{PYTHON} test/integration/{script}.py {fewer_if_sanitized(commands)} 1{more}"


def seeds(count):
    return f"sh sim/run-seeds.sh {BUILD}/anneal-sim 1 {fewer_if_sanitized(count)} 1000"


def files(*names):
    return " ".join(f"test/integration/test_{name}.py" for name in names)


def sanitizer_build(sanitizer, *more):
    """Optimising would take longer than it saves in a short run."""
    targets = " ".join(f"build/gate-{sanitizer}/{name}" for name in ("anneal-server", "anneal-inspect", "test/integration/clock.so", *more))
    return f"{sanitizer} sanitizer, build", f"{MAKE} SAN={sanitizer} BUILD=build/gate-{sanitizer} OPT='-O0 -g1' {targets} >/dev/null"


def sanitizer_run(sanitizer):
    some = files("threads", "transactions", "pubsub", "wait", "revoke", "failing_log", "kept_clusters", "decided", "ssd_lifetimes",
                 "ordered")
    return (f"{sanitizer} sanitizer, integration",
            f"SAN={sanitizer} BUILD=build/gate-{sanitizer} {PYTEST} -n {CORES + 1} -m 'not long and not s3 and {IN_GATE}' {some}")


BUILD_ALL = [("build", f"{BUILD_PROGRAMS} all")]
BYTECODE = [("bytecode", f"{PYTEST} --collect-only {QUICK_FOLDERS} | tail -n 1")]
QUICK = [Stage([("build", f"{BUILD_PROGRAMS} quick-programs")], BYTECODE, is_needed=True), Stage(
    [
        ("unit tests", f"{MAKE} unit-other"),
        differential("", 30000),
        differential("users", 200),
        ("integration", f"{PYTEST} -n {WORKERS} --durations 3 -m 'not long and not s3 and {IN_GATE}' {QUICK_FOLDERS}"),
    ],
    background=[("unit tests, pure", f"{MAKE} unit-pure"), ("simulator", seeds(10))],
)]

GATE = [
    Stage(BUILD_ALL, [("packages", f"{MAKE} test-deps && {PYTHON} test/lint/run.py --install")], is_needed=True),
    Stage(
        [
            ("integration, long", f"{PYTEST} -n {WORKERS} --dist loadfile -m 'long and not s3 and {IN_GATE}' test/integration"),
            differential("", 100000),
            differential("evicted", 4000),
            differential("SSD", 4000),
            differential("decided", 20000),
            differential("groups", 20000),
            differential("leaf", 10000),
            differential("import", 6000, " 7.0"),
            ("manual, links and options", f"{PYTEST} test/manual -k 'not commands_print and not page_that_is_wrong'"),
            ("statistics of the benchmarks", f"{PYTEST} test/bench"),
            ("the last release", f"{MAKE} releases NO_KEPT=1"),
            ("S3", f"{PYTEST} -n 3 --dist loadfile -m 's3 and {IN_GATE}' test/integration"),
        ],
        background=[
            ("unit tests, long", f"{MAKE} unit-long"),
            ("costs", f"{MAKE} test-costs SAN= BUILD=build"),  # sanitizers would add nothing but time
            ("lint", f"{MAKE} lint"),
            ("kept seeds", f"sh sim/run-kept.sh {BUILD}/anneal-sim"),
            sanitizer_build("address", "anneal-sim"),
            sanitizer_build("thread"),
        ],
    ),
    Stage(
        [sanitizer_run("address"), sanitizer_run("thread")],
        background=[
            ("address sanitizer, seeds", "sh sim/run-seeds.sh build/gate-address/anneal-sim 1 10 300"),
            ("fixed seeds", seeds(250)),
        ],
    ),
]

REST = [
    ("lint, deep", f"{MAKE} lint DEEP=1"),
    ("workflow", f"{MAKE} lint-workflow"),
    differential("newer", 50000),  # installs servers for the next part, too
    differential("import", 20000, " 6.2 7.4 8 valkey"),
    ("integration, rest", f"{PYTEST} -n {CORES} --dist loadfile -m 'builds or conda or hunt' test/integration"),
    ("manual", f"{MAKE} test-manual"),
    ("SeaweedFS", f"{MAKE} test-stores"),
    ("lives", f"{PYTHON} test/lives/run.py --seeds 6 --jobs {3 if SAN or CORES < 4 else 6}"),  # their relays need the CPU
    ("stress", f"{PYTHON} test/stress/run.py --seconds 20"),
    ("stress, three regions", f"{PYTHON} test/stress/run.py --seconds 20 --regions 3 --clients 9"),
    ("applications", f"{MAKE} applications"),
    ("simulator, more seeds", f"{MAKE} sim SEEDS={100 if SAN else 1000}"),
    ("simulator, 100 nodes", f"{BUILD}/anneal-sim $(grep -m 1 '^-' sim/seeds) --nodes 100 --databases 0 --posts 0 --tags 0 --apps 0"),
    ("page", f"{MAKE} test-page"),
    ("maelstrom", f"{PYTHON} test/maelstrom/run.py --binary {BUILD}/anneal-maelstrom" + " --no-proof" * bool(SAN)),
]
SHAKEN = [  # test_costs.py would count the pauses as wake-ups
    ("unit tests, shaken", f"{PAUSES} {MAKE} unit"),
    ("integration, shaken", f"{PAUSES} {PYTEST} -n {6 * CORES} -m 'not s3 and not seaweedfs' --ignore {files('costs')} test/integration"),
]
WITH_OWN_BUILDS = [
    ("package", f"{MAKE} test-deb"),
    ("bare systems", f"{MAKE} test-package"),
    ("image", f"{MAKE} image"),
    ("Kubernetes", f"{MAKE} test-kubernetes"),
    ("fuzz", f"{MAKE} fuzz TIME=brief"),
    ("arm64", f"{MAKE} test-arm64"),
    ("contention", f"{MAKE} contention"),
    ("thread sanitizer, optimised build", f"{MAKE} SAN=thread programs build/thread/test/integration/clock.so"),
    ("thread sanitizer, more integration", f"BUILD=build/thread SAN=thread {PYTEST} -n {CORES} {files('server', 'cluster', 'archive')}"),
    ("thread sanitizer, stress", f"{MAKE} stress SAN=thread TIME=15"),
    ("same trace", f"{MAKE} sim-same"),
    ("planted faults", f"{PYTHON} test/faults/run.py"),
]
ALL = QUICK + GATE + [Stage(REST if SAN else REST + SHAKEN + WITH_OWN_BUILDS)]
SHAKE = [Stage(BUILD_ALL, BYTECODE, is_needed=True), Stage(SHAKEN)]
