"""A session store with TLS, a write-ahead log and three regions, beside Redis and Valkey with TLS, an AOF and two replicas.

README.md has the method. The part `steady` runs alone."""
import argparse
import contextlib
import itertools
import os
import signal
import subprocess
import sys
import time

import deployed_steady
import loads
import report
import servers
import spread
from deployed_cluster import TTL_S, Cluster, session_key, session_value
from full import some_of
from peaks import PATIENCE_S, until
from report import progress

ANY_KEY = "sess:__rand_int__"
COMMANDS = {"get": ["GET", ANY_KEY], "getex": ["GETEX", ANY_KEY, "EX", TTL_S], "set": ["SET", ANY_KEY, session_value(), "EX", TTL_S]}
PARTS = ["load", *COMMANDS, "restart", "rebuild"]
WITH_STORE = "anneal-store"
PEERS = ["redis", "valkey", WITH_STORE]
# In a turn, by the depth of the pipeline. With far fewer, p99 would be the time of a handshake.
REQUESTS = {1: 15000, 16: 80000}
CLIENTS, LOAD_PIPELINE = 20, 500
RESULTS = "test/bench/results/deployed"


def login_pipelines(sessions):
    """Requests with their replies. They are made beforehand, so that the client leaves the CPU to the servers."""
    for first in range(0, sessions, LOAD_PIPELINE):
        numbers = range(first, min(sessions, first + LOAD_PIPELINE))
        logins = "".join(loads.resp("SET", session_key(n), session_value(), "EX", TTL_S) for n in numbers)
        yield logins.encode(), b"+OK\r\n" * len(numbers)


def measure_load(figures, system, cluster, pipelines, sessions):
    with cluster.connect(0) as s:
        cpu_us, began = cluster.cpu_us(), time.monotonic()
        for requests, replies in pipelines:
            s.sendall(requests)
            if loads.receive(s, len(replies)) != replies:
                raise RuntimeError(f"{system} refuses a login")
        ended = time.monotonic()
    until("all nodes have all values", lambda: cluster.has_all(sessions))
    lag_s = time.monotonic() - ended
    cluster.settle(sessions)
    cpu_s = (cluster.cpu_us() - cpu_us) / 1e6
    for figure, seconds in ("load", ended - began), ("load cpu", cpu_s), ("lag", lag_s):
        figures.add(figure, "s", system, seconds)
    figures.add("RSS", "MB", system, max(node.rss() for node in cluster.nodes) / 1e6)
    figures.add("peak RSS", "MB", system, max(node.peak_rss() for node in cluster.nodes) / 1e6)
    progress(f"  {system}: load {ended - began:.1f} s, cpu {cpu_s:.1f} s, lag {lag_s:.2f} s")


def take_turn(cluster, command, depth, requests, sessions):
    """Returns the servers' CPU time in microseconds, and the output of redis-benchmark."""
    words = ["redis-benchmark", "-h", "127.0.0.1", "-p", cluster.tls_ports[0], "--tls", "--cacert", cluster.ca["ca.crt"],
             "-c", CLIENTS, "-P", depth, "-n", requests, "-r", sessions, *COMMANDS[command]]
    before_us = cluster.cpu_us()
    output = subprocess.run(list(map(str, words)), check=True, capture_output=True, text=True, timeout=PATIENCE_S).stdout
    cluster.settle(sessions)
    return cluster.cpu_us() - before_us, output


def empty_turn_us(cluster, sessions):
    """The CPU time of a turn's TLS handshakes and checks."""
    return min(take_turn(cluster, "get", 1, CLIENTS, sessions)[0] for _ in range(2))


def measure_commands(figures, clusters, commands, args):
    overhead_us = {system: empty_turn_us(cluster, args.sessions) for system, cluster in clusters.items()}
    for command, (depth, requests) in itertools.product(commands, REQUESTS.items()):
        figure = f"{command.upper()} P{depth}"
        progress("  " + figure)
        for system in spread.in_turns(list(clusters), args.turns):
            cpu_us, output = take_turn(clusters[system], command, depth, requests, args.sessions)
            figures.add(figure + " cpu", "us", system, (cpu_us - overhead_us[system]) / requests)
            result = loads.benchmark_result(output)
            for percentile in "p50", "p99":
                figures.add(f"{figure} {percentile}", "ms", system, result[percentile])


def measure_recovery(figures, system, cluster, parts, sessions):
    for part in parts:
        seconds = cluster.recovery_s(sessions, loses_disk=part == "rebuild")
        figures.add(part, "s", system, seconds)
        progress(f"  {system}: {part} {seconds:.1f} s")
        if part != parts[-1]:
            cluster.settle(sessions)
    for node in cluster.nodes:  # its next checkpoint would slow the next cluster down
        node.kill()


def measure_round(figures, systems, pipelines, parts, args):
    with contextlib.ExitStack() as stack:
        clusters = {}
        for system in systems:
            clusters[system] = Cluster(stack, program_of(system), has_store=system == WITH_STORE)
            measure_load(figures, system, clusters[system], pipelines, args.sessions)
        if commands := [command for command in COMMANDS if command in parts]:
            measure_commands(figures, clusters, commands, args)
        for system, cluster in clusters.items():
            measure_recovery(figures, system, cluster, [part for part in ("restart", "rebuild") if part in parts], args.sessions)


def program_of(system):
    return "anneal" if system == WITH_STORE else system


def compare(args):
    systems = list(dict.fromkeys(["anneal", *args.peers] + ["anneal-beside"] * bool(os.environ.get("BESIDE"))))
    if missing := [system for system in systems if not servers.find(program_of(system))]:
        sys.exit("not found: " + ", ".join(missing))
    figures = report.Figures()
    figures.further_pairs = [(WITH_STORE, peer) for peer in systems if not peer.startswith("anneal")]
    figures.notes += [servers.version(system) for system in systems if system != WITH_STORE]
    figures.notes += [f"{args.sessions:,} sessions; cpu is that of all three servers; RSS is that of the largest after the load",
                      f"load of the machine before the run: {os.getloadavg()[0]:.1f}"]
    progress(f"making {args.sessions:,} sessions")
    pipelines = list(login_pipelines(args.sessions))
    order = spread.in_turns(systems, args.rounds)
    for number in range(args.rounds):
        progress(f"round {number + 1} of {args.rounds}")
        figures.round = number
        parts = args.only or [part for part in PARTS if part != "restart" or number == 0]
        measure_round(figures, itertools.islice(order, len(systems)), pipelines, parts, args)
        report.write(figures, RESULTS)  # an interrupted run keeps its rounds
    with open(RESULTS + "/report.txt") as text:
        print(f"{text.read()}\nthis report, figures.json and the plots are in {RESULTS}")


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", **some_of([*PARTS, "steady"]) | {"default": []})
    parser.add_argument("--peers", **some_of([*PEERS, "redis-debian", "anneal-beside"]) | {"default": PEERS})
    parser.add_argument("--rounds", type=positive, default=spread.FEWEST)
    parser.add_argument("--turns", type=positive, default=1, help="of each command in a round")
    parser.add_argument("--sessions", type=positive, default=2000000)
    parser.add_argument("--seconds", type=positive, default=3600, help="of the steady run")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    if "steady" not in args.only:
        compare(args)
    elif len(args.only) > 1:
        parser.error("steady runs alone")
    elif not deployed_steady.run(args.seconds):
        sys.exit(1)


if __name__ == "__main__":
    main()
