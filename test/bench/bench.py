"""Compares servers in one run, in turns: bench.py, with ROUNDS, ONLY, PEERS, BESIDE, RATE, TIME, NODES and INSTRUCTIONS from make."""
import contextlib
import itertools
import os
import signal
import statistics
import sys
import time

import counted
import loads
import over_http
import report
import servers
import spread
import uses
from report import progress

ONLY = [*{**loads.RESP, **loads.OWN, **loads.MEMCACHE}, "mix", "ttl", "memory", "counters", "lists", "streams", "start", "replication",
        "flags", "tags", "seen", "rest", *uses.LOADS]
SETS = {"commands": ["set", "get", "incr", "lpush", "hset", "zadd", "xadd"], "keys": ["memory", "flags", "tags"], "users": list(uses.LOADS)}
FILLED = {*loads.RESP, *loads.OWN, *loads.MEMCACHE, "mix", "memory", "start"}  # these need servers with a million keys
OPS = {1: 60000, 16: 480000}
TURNS, GROUP_TURNS = 12, 5
GROUPS = [("anneal", 2), ("anneal", 1), ("anneal", 9), ("redis", 1), ("redis", 2)]
RESULTS = "test/bench/results"
BOUND_S = 3600  # a round that takes longer has hung
FURTHER_ROUNDS_S = 1800  # from the start of the run
MAIN_FIGURES = r".* cpu|SET until .* p50"
NOTES = [
    "servers pinned to CPU %s, load generators to CPU %s, everything on loopback" % (servers.SERVER_CPU,
                                                                                    servers.CLIENT_CPU),
    "64-byte values, 16-byte keys, 1,000,000 of them, 50 clients; cpu is user and system time of the server a command",
    "servers have one thread for clients; RESP is driven by redis-benchmark, latencies are its own",
    "memcached's protocol, SETBIT and MULTI are driven by a Python client with ready batches: their cpu compares,"
    " their ops/s and latencies are bounded by that client",
    "mix: 80 % GET and 20 % SET, by two load generators side by side; its latencies are those of the GETs",
    "replication: 2 and 9 nodes (anneal), a primary with an asynchronous replica (redis); cpu of the node that"
    " the clients use, and of one of the others (receiver)",
    "wire: bytes sent on lo a SET, less those of the same load on a lone server; TCP and IP headers count,"
    " and any other traffic on lo",
    "SET until a peer shows it, SET and WAIT 1: from before the SET is sent to the last reply, between two quiet servers. They and the client"
    " run on any core, or the servers share one core; busy: that, while another client sends 20 SETs each millisecond",
    "ycsb, sessions, limiter: Zipf keys, 100,000 values of 1,000 bytes, at a fixed rate; times count from when an operation was due;"
    " cpu is that of all servers for an operation",
    "HTTP: driven by wrk, with the headers of Upstash's client; cpu is that of a request; webdis shares its core with Redis, and both count",
    "burst: from before the first of 100,000 pipelined SETs until DBSIZE elsewhere counts all; lag: the part after their last ack",
    "ratio: the median of the ratios of single turns; spread: the least and greatest of them; more ROUNDS narrow the interval",
    "instructions: of the whole process outside the kernel, by callgrind, in one more turn on a server of its own",
]


def start_and_fill(figures, server, only):
    name = server.name
    try:
        if "start" in only:
            figures.add("start", "ms", name, server.start_ms)
        empty = server.rss()
        loads.fill(server)
        if "memory" in only:
            figures.add("memory", "B/key", name, (server.rss() - empty) / loads.KEYS)
        if "incr" in only:
            loads.fill(server, prefix="ctr:", value="0")  # memcached's incr makes no keys
        return server
    except BaseException:
        server.stop()
        raise


def chosen_loads(only):
    return [(op, pipeline, ops // TURNS) for op in ONLY if op in only for pipeline, ops in OPS.items()]


def takes(server, op):
    return op in (loads.MEMCACHE if server.protocol == "memcache" else [*loads.RESP, *loads.OWN, "mix"])


def measure_command(figures, group, op, pipeline, ops):
    """The servers take short turns, since the speed of a shared machine changes within seconds."""
    figure = "%s P%d " % (op.upper(), pipeline)

    def add_cpu(alone, us):
        figures.add(figure + "cpu", "us", alone[0].name, us / loads.requests(op, ops))

    for (server,) in servers.in_metered_turns([[s] for s in group if takes(s, op)], TURNS, add_cpu):
        result = loads.measure(server, op, pipeline, ops)
        figures.add(figure + "ops", "/s", server.name, result["ops"])
        for rank in ("p50", "p99", "p99.9"):
            figures.add(figure + rank, "ms", server.name, result[rank])


def count_commands(figures, name, only):
    with start_and_fill(report.Figures(), counted.Server(name), only) as server:
        for op, pipeline, ops in chosen_loads(only):
            if takes(server, op):
                count = server.instructions(lambda: loads.measure(server, op, pipeline, ops))
                figures.add("%s P%d instructions" % (op.upper(), pipeline), "/op", name, count / loads.requests(op, ops))


def measure_ttl(figures, names):
    """GET where every key has a TTL, beside GET where none has, on fresh servers."""
    with contextlib.ExitStack() as stack:
        group = []
        for name, (ttl_s, what) in itertools.product(names, [(0, "without"), (100000, "with")]):
            server = stack.enter_context(servers.Server(name))
            empty = server.rss()
            loads.fill(server, ttl_s=ttl_s)
            if ttl_s:
                figures.add("memory with TTLs", "B/key", name, (server.rss() - empty) / loads.KEYS)
            group.append((server, what))
        for op, pipeline, ops in chosen_loads(["get"]):
            for server, what in spread.in_turns(group, TURNS):
                figures.add("GET P%d %s TTLs cpu" % (pipeline, what), "us", server.name, loads.measure(server, op, pipeline, ops)["cpu"])


def measure_counters(figures, name):
    server = servers.Server(name)
    try:
        empty = server.rss()
        loads.fill_counters(server)
        figures.add("memory of counters", "B/key", name, (server.rss() - empty) / loads.KEYS)
    finally:
        server.stop()


def measure_extra(figures, name, what, fill):
    with servers.Server(name) as server:
        empty = server.rss()
        fill(server)
        figures.add("memory with " + what, "B/key", name.removesuffix("-memcached"), (server.rss() - empty) / loads.KEYS)


def measure_lists(figures, name):
    for size in 4, 10, 20, 64:
        server = servers.Server(name)
        try:
            empty = server.rss()
            loads.fill_lists(server, size)
            figures.add("memory of list items of %d bytes" % size, "B/item", name, (server.rss() - empty) / loads.KEYS)
        finally:
            server.stop()


def measure_streams(figures, name):
    server = servers.Server(name)
    try:
        empty = server.rss()
        loads.fill_streams(server)
        figures.add("memory of stream entries", "B/entry", name, (server.rss() - empty) / loads.KEYS)
    finally:
        server.stop()


def speaking_resp(peers):
    return [name for name in peers if servers.TABLE[name][2] == "resp"]


def measure_alone(figures, peers, only):
    """Servers without peers, started and filled anew in every round. One works at a time."""
    with contextlib.ExitStack() as stack:
        group = [stack.enter_context(start_and_fill(figures, servers.Server(name), only)) for name in peers if FILLED & set(only)]
        for load in chosen_loads(only):
            measure_command(figures, group, *load)
    if "flags" in only:
        for name in [n for n in ("anneal-memcached", "memcached") if n in peers or n.removesuffix("-memcached") in peers]:
            measure_extra(figures, name, "flags", loads.fill_flagged)
    if "tags" in only and "anneal" in peers:
        measure_extra(figures, "anneal", "a tag", loads.fill_tagged)
    if "ttl" in only:
        measure_ttl(figures, speaking_resp(peers))
    for name in speaking_resp(peers):
        if "counters" in only:
            measure_counters(figures, name)
        if "lists" in only:
            measure_lists(figures, name)
        if "streams" in only:
            measure_streams(figures, name)


def replicated_load(figures, system, group, op, pipeline, ops):
    """Bytes on lo, and CPU of the node that is written to and of all others, until they have come to rest."""
    figure = "replicated %s P%d " % (op.upper(), pipeline)
    wire, cpu = loads.lo_bytes(), [s.cpu_us() for s in group]
    loads.measure(group[0], op, pipeline, ops)
    time.sleep(0.3)
    spent = [(s.cpu_us() - before) / ops for s, before in zip(group, cpu)]
    figures.add(figure + "wire", "B", system, (loads.lo_bytes() - wire) / ops)
    figures.add(figure + "cpu", "us", system, spent[0])
    if group[1:] and op == "set":
        figures.add(figure + "receiver cpu", "us", system, statistics.mean(spent[1:]))


def await_link(group):
    """Until a write on the first node shows on each other one."""
    with loads.connect(group[0]) as a:
        a.sendall(b"SET link up\r\n")
        loads.receive(a, 5)
    for server in group[1:]:
        with loads.connect(server) as b:
            loads.await_size(b, 1)


def start_group(stack, kind, nodes):
    group, system = [], "%s x%d" % (kind, nodes)
    progress("  %s" % system)
    for _ in range(nodes):
        group.append(stack.enter_context(servers.Server(kind, [s.port for s in (group if kind == "anneal" else group[:1])])))
    await_link(group)
    loads.fill(group[0])
    uses.await_equal(group)
    return system, group


def measure_groups(figures, peers):
    with contextlib.ExitStack() as stack:
        groups = [start_group(stack, kind, nodes) for kind, nodes in GROUPS if kind in peers]
        for op, (pipeline, ops) in itertools.product(["set", "get"], OPS.items()):
            for system, group in spread.in_turns(groups, GROUP_TURNS):
                replicated_load(figures, system, group, op, pipeline, ops // GROUP_TURNS)
        for system, group in groups:
            if len(group) == 2:
                for figure, ms in zip(("burst", "lag"), loads.lag_ms(group[0], group[-1], "bst:")):
                    figures.add(figure, "ms", system, ms)


def less_lone(figures):
    """Takes the clients' bytes, known from the lone server, off those of a group."""
    for figure in [f for f in figures.samples if f.endswith(" wire")]:
        systems = figures.samples[figure]
        for system in [s for s in systems if not s.endswith(" x1")]:
            lone = systems.get(system.split()[0] + " x1", [])
            systems[system] = [a - b for a, b in zip(systems[system], lone)]
        for system in [s for s in systems if s.endswith(" x1") or not systems[s]]:
            del systems[system]


def options():
    only = [y for x in os.environ.get("ONLY", "").split(",") if x for y in SETS.get(x, [x])] or ONLY
    peers = [x for x in os.environ.get("PEERS", "").split(",") if x] or ["redis", "valkey", "memcached"]
    unknown = [x for x in only if x not in ONLY] + [x for x in peers if x not in servers.TABLE]
    if unknown:
        sys.exit("unknown: %s; ONLY=%s PEERS=%s" % (" ".join(unknown), ",".join([*ONLY, *SETS]), ",".join(servers.TABLE)))
    base = [] if {"redis-again", "anneal-memcached"} & set(peers) else ["anneal"]  # PEERS=redis,redis-again shows the noise
    names = list(dict.fromkeys(base + peers + ["anneal-beside"] * bool(os.environ.get("BESIDE"))))
    for name in [n for n in names if not servers.find(n)]:
        progress("%s is not on this machine: left out" % name)
    return number_of("ROUNDS", 5), only, [n for n in names if servers.find(n)]


def number_of(name, otherwise):
    text = os.environ.get(name) or str(otherwise)
    if not text.isdecimal() or not int(text):
        sys.exit("%s must be a whole number above 0" % name)
    return int(text)


def give_up(number, frame):
    raise SystemExit("bench: ended by signal %d" % number)


def attempt(figures, system, step, *arguments):
    """A step that fails is a note in the report, and the other steps run."""
    try:
        step(figures, *arguments)
    except Exception as error:
        progress("  FAILED %s: %s" % (system, error))
        figures.notes.append("FAILED %s: %s" % (system, error))


def count_instructions(figures, peers, only):
    for name in peers:
        signal.alarm(BOUND_S)
        if (FILLED - {"memory", "start"}) & set(only):
            progress("instructions of commands: " + name)
            attempt(figures, "instructions of " + name, count_commands, name, only)
        if set(uses.LOADS) & set(only) and speaking_resp([name]):
            progress("instructions of applications: " + name)
            attempt(figures, "instructions of " + name, uses.count_users, name, only)


def enough_rounds(figures, least):
    """Unless ROUNDS is given, further rounds follow until the main ratios tell 5 % apart."""
    until = time.monotonic() + FURTHER_ROUNDS_S
    for number in range(least):
        progress("round %d of %d" % (number + 1, least))
        yield number
    while not os.environ.get("ROUNDS") and time.monotonic() < until and (wide := figures.too_wide(MAIN_FIGURES)):
        number += 1
        progress("round %d, since intervals are wider than 5 %%: %s" % (number + 1, "; ".join(wide[:3])))
        yield number


def main():
    rounds, only, peers = options()
    rate, seconds = number_of("RATE", 10000), number_of("TIME", 2)
    sizes = [number_of("NODES", 1)] if os.environ.get("NODES") else [1, 3]
    signal.signal(signal.SIGALRM, give_up)
    signal.signal(signal.SIGTERM, give_up)
    os.sched_setaffinity(0, {int(servers.CLIENT_CPU)})
    figures = report.Figures()
    figures.notes += [servers.version(name) for name in peers] + ["the fixed rate is %d a second, for %d s" % (rate, seconds)]
    figures.notes += NOTES + ["load of the machine before the run: %.1f %.1f %.1f" % os.getloadavg()]
    for number in enough_rounds(figures, rounds):
        signal.alarm(BOUND_S)
        figures.round = number
        attempt(figures, "lone servers", measure_alone, peers, only)
        if "replication" in only:
            attempt(figures, "servers with peers", measure_groups, peers)
        if {"seen", "replication"} & set(only):
            attempt(figures, "writes to a peer", uses.measure_seen, speaking_resp(peers))
        if "rest" in only:
            attempt(figures, "commands over HTTP", over_http.measure)
        if set(uses.LOADS) & set(only):
            attempt(figures, "loads of users", uses.measure_users, speaking_resp(peers), only, rate, seconds, sizes)
    if os.environ.get("INSTRUCTIONS") != "no":
        count_instructions(figures, peers, only)
    less_lone(figures)
    report.write(figures, RESULTS)
    with open(RESULTS + "/report.txt") as f:
        print(f.read())
    print("this table, figures.json and a plot a figure (SVG) are in " + RESULTS)


main()
