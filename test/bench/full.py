"""Full nodes beside redis-server with the same maxmemory and allkeys-lru: make bench-full. README.md has the method.

    mixed    sessions, counters and pages on three nodes, of which one is down half of the time: refused writes, hits, memory
    join     a small node joins a large one: memory
    writes   two full nodes get new keys at full speed, in turns with two that have room: speed, memory
    peaks    a frozen peer, a store that is away and other situations: peak resident memory

ANNEAL_SERVER in the environment names another program than build/anneal-server."""
import argparse
import collections
import concurrent.futures
import contextlib
import functools
import math
import signal
import statistics
import subprocess
import time

import redis

import aside
import peaks
import servers
import spread

ANY_CPU = "0,1"
TIMES_THE_MEMORY = 10
PATIENCE_S = 120
TURN_S = 0.5
ROUND_TURNS = 10


def start(name, most, peers=(), **how):
    """most: maxmemory, or 0. A node of anneal comes back when it has what its peers had. A redis-server is a replica of its peer."""
    options = ["--maxmemory", str(most), "--maxmemory-policy", "allkeys-lru"] if most else []
    options += ["--new-cluster-ms", "0", "--join-patience-ms", "60000"] if name == "anneal" else ["--replica-ignore-maxmemory", "no"]
    return servers.Server(name, [peer.port for peer in peers], options, patience_s=PATIENCE_S, **{"cpus": ANY_CPU, **how})


def info(server):
    with redis.Redis("127.0.0.1", server.port, socket_timeout=PATIENCE_S) as client:
        return client.info()


@functools.cache
def empty_rss(name, most):
    """The resident memory of an empty node that has a peer."""
    with start(name, 0) as first, start(name, most, [first]) as second:
        time.sleep(1)
        return second.rss()


def growth(name, peak_rss, most):
    grown = peak_rss - empty_rss(name, most)
    return f"a process grew by {grown / 2**20:.1f} MB, {grown / most:.2f} of maxmemory"


# ------------------------------------------------------------------------------ mixed

class Outages:
    """Three nodes of anneal, of which the last is killed and started again. Or one redis-server, which stays up."""

    def __init__(self, name, most, stack):
        self.name, self.most, self.stack = name, most, stack
        self.live, self.peak_rss, self.killed, self.starting = [], 0, None, None
        for _ in range(3 if name == "anneal" else 1):
            self.live.append(self.started())
        self.starter = stack.enter_context(concurrent.futures.ThreadPoolExecutor(1))
        if name == "anneal":
            time.sleep(4)  # until they know each other's limits

    def started(self, **how):
        return self.stack.enter_context(start(self.name, self.most, self.live, **how))

    def measure(self):
        self.peak_rss = max(self.peak_rss, *(node.peak_rss() for node in self.live))

    def kill(self):
        if self.name == "anneal":
            self.measure()
            self.killed = self.live.pop()
            self.killed.kill()

    def restart(self):
        """The load goes on while the node joins."""
        if self.killed:
            self.starting = self.starter.submit(self.started, port=self.killed.port, folder=self.killed.folder)

    def is_back(self, wait=False):
        """True once for each restart, when the node has begun to serve."""
        if not self.starting or not (wait or self.starting.done()):
            return False
        self.live.append(self.starting.result())
        self.starting = None
        return True

    def ports(self):
        return [node.port for node in self.live]


Phase = collections.namedtuple("Phase", "requests hit_percent")


def phase(application, nodes, requests, seconds, tally):
    """Ends after so many requests or seconds, whichever comes first."""
    hits, asked, deadline = tally.hits.total(), tally.asked.total(), time.monotonic() + seconds
    application.spread_over(nodes.ports())
    while tally.asked.total() < asked + requests and time.monotonic() < deadline:
        application.round(tally)
        if nodes.is_back():
            application.spread_over(nodes.ports())
    nodes.is_back(wait=True)
    return Phase(tally.asked.total() - asked, 100 * (tally.hits.total() - hits) / (tally.asked.total() - asked))


def errors(counter):
    return f"{counter.total()}" + "".join(f", {n} {word}" for word, n in counter.most_common())


def mixed_on(name, most, args, model):
    """model: the phases of another server, whose numbers of requests are repeated, or None. Returns the hit ratio and the phases."""
    application, warm, tally, phases = aside.Application(TIMES_THE_MEMORY * most, args.seed), aside.Tally(), aside.Tally(), []
    with contextlib.ExitStack() as stack:
        nodes = Outages(name, most, stack)
        stack.callback(application.spread_over, [])
        began = time.monotonic()
        for i, step in enumerate([nodes.measure] + [nodes.kill, nodes.restart] * args.outages):
            step()
            requests, seconds = (model[i].requests, math.inf) if model else (len(application.keys), args.phase_seconds)
            phases.append(phase(application, nodes, requests, seconds, tally if i else warm))
        nodes.measure()
        took, ends = time.monotonic() - began, [info(node) for node in nodes.live]
    print(f"mixed, {name}: {tally.hit_percent(*aside.KINDS):.1f} % hits of {tally.asked.total()} requests, in {took:.0f} s")
    print("    by kind: " + ", ".join(f"{kind}s {tally.hit_percent(kind):.1f}" for kind in aside.KINDS))
    print("    by phase (warm-up, down, up, ...): " + ", ".join(f"{p.hit_percent:.1f} of {p.requests}" for p in phases))
    print(f"    refused writes, of {warm.writes + tally.writes}: {errors(warm.refused + tally.refused)}")
    print(f"    failed reads: {errors(warm.failed_reads + tally.failed_reads)}")
    print("    keys in the end: " + ", ".join(str(end.get("keys_in_memory", end.get("db0", {}).get("keys", 0))) for end in ends))
    print("    " + growth(name, nodes.peak_rss, most), flush=True)
    return tally.hit_percent(*aside.KINDS), phases


def mixed(args):
    percent, phases = {}, None
    for name in args.servers:
        percent[name], phases = mixed_on(name, (args.mb or 16) << 20, args, phases)
    if len(percent) == 2:
        print(f"mixed: anneal's hit ratio minus Redis's is {percent['anneal'] - percent['redis']:+.1f} points")


# ------------------------------------------------------------------------------- join

def fill(server, keys):
    client, tally = aside.Client(server.port), aside.Tally()
    for at in range(0, len(keys), 100):
        some = keys[at:at + 100]
        client.socket.sendall(b"".join(key.request if key.kind == "counter" else aside.write_of(key) for key in some))
        for _ in some:
            tally.wrote(client.reply())
    client.close()
    assert not tally.refused, tally.refused


def has_joined(small):
    """A node of anneal answers LOADING until then."""
    with contextlib.suppress(redis.BusyLoadingError):
        return small.name == "anneal" or info(small)["master_link_status"] == "up"


def join(args):
    most = (args.mb or 16) << 20
    keys = aside.Application(TIMES_THE_MEMORY * most, args.seed).keys
    for name in args.servers:
        with start(name, 0) as large:
            fill(large, keys)
            began = time.monotonic()
            with start(name, most, [large]) as small:
                while not has_joined(small):
                    assert time.monotonic() < began + PATIENCE_S, "the small node does not join"
                    time.sleep(0.05)
                took = time.monotonic() - began
                time.sleep(3)  # for the work that follows a join
                peak_rss, used = small.peak_rss(), info(small)["used_memory"]
        print(f"join, {name}: {len(keys)} keys in {took:.1f} s; used_memory ends at {used / most:.2f}; {growth(name, peak_rss, most)}",
              flush=True)


# ----------------------------------------------------------------------------- writes

Turn = collections.namedtuple("Turn", "rate cpu_us")


class Writers(contextlib.ExitStack):
    """Servers on a core each, whose loads run only in their turns. A replica of Redis takes no writes, so its servers are not linked."""

    def __init__(self, name, most, args):
        super().__init__()
        self.are_linked = name == "anneal" and not args.alone
        self.nodes, self.most_used = [], 0
        for cpu in "01":
            self.nodes.append(self.enter_context(start(name, most, self.nodes if self.are_linked else [], cpus=cpu)))
        if self.are_linked:
            time.sleep(4 if most else 1)  # until they know each other's limits
        self.loads = [self.new_keys(node, args) for node in self.nodes]

    def new_keys(self, node, args):
        command = ["setpriv", "--pdeathsig", "KILL", "redis-benchmark", "-q", "-P", str(args.depth), "-c", "20", "-n", "2000000000",
                   "-r", "2000000000", "-d", str(args.bytes), "-t", "set", "-h", "127.0.0.1", "-p", str(node.port)]
        load = self.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        self.callback(load.kill)
        return load

    def signal_loads(self, number):
        for load in self.loads:
            assert load.poll() is None, "a node has refused a write, which ends its load"
            load.send_signal(number)

    def commands(self):
        infos = [info(node) for node in self.nodes]
        self.most_used = max(self.most_used, *(one["used_memory"] for one in infos))
        return sum(one["total_commands_processed"] for one in infos)

    def cpu_us(self):
        return sum(node.cpu_us() for node in self.nodes)

    def await_peers(self):
        """Otherwise the backlog of one turn would slow down the next contestant."""
        with redis.Redis("127.0.0.1", self.nodes[0].port) as a, redis.Redis("127.0.0.1", self.nodes[1].port) as b:
            for writer, peer in (a, b), (b, a):
                token = writer.execute_command("ANNEAL", "TOKEN")
                assert peer.execute_command("ANNEAL", "AWAIT", token, PATIENCE_S * 1000), "a peer does not catch up"

    def turn(self, seconds):
        commands, cpu_us, began = self.commands(), self.cpu_us(), time.monotonic()
        self.signal_loads(signal.SIGCONT)
        while time.monotonic() < began + seconds:
            self.commands()
            time.sleep(TURN_S / 2)
        self.signal_loads(signal.SIGSTOP)
        took, done = time.monotonic() - began, self.commands() - commands
        if self.are_linked:
            self.await_peers()
        return Turn(done / took, (self.cpu_us() - cpu_us) / done)


def writes_on(name, most, args):
    """Servers with room are replaced after each round, since they grow by gigabytes."""
    turns, rounds = {"full": [], "with room": []}, []
    with Writers(name, most, args) as full:
        full.turn(args.seconds / 2)
        for number in range(math.ceil(args.seconds / 2 / TURN_S / ROUND_TURNS)):
            with Writers(name, 0, args) as with_room:
                with_room.turn(TURN_S)
                for state, writers in spread.in_turns([("full", full), ("with room", with_room)], ROUND_TURNS):
                    turns[state].append(writers.turn(TURN_S))
            rounds += [number] * ROUND_TURNS
        assert all(info(node)["evicted_keys"] for node in full.nodes), "the nodes are not full: raise TIME, or lower MB"
        peak_rss, last_rss = max(node.peak_rss() for node in full.nodes), max(node.rss() for node in full.nodes)
    rates, cpu_us = zip(*(zip(*each) for each in turns.values()))
    for state, rate, cpu in zip(turns, map(statistics.median, rates), map(statistics.median, cpu_us)):
        print(f"writes, {name}, {state}: {rate:.0f} SETs a second, {cpu:.1f} µs of CPU each")
    print(f"    SETs a second, full to with room: {spread.ratio(*rates, rounds)}")
    print(f"    SETs for a second of CPU, with the peer's backlog: {spread.ratio(*reversed(cpu_us), rounds)}")
    print(f"    used_memory was {full.most_used / most:.3f} of maxmemory at most")
    print(f"    {growth(name, peak_rss, most)}, and ended at {(last_rss - empty_rss(name, most)) / most:.2f}", flush=True)


def writes(args):
    for name in args.servers:
        writes_on(name, (args.mb or 256) << 20, args)


PARTS = {"mixed": mixed, "join": join, "writes": writes, "peaks": peaks.peaks}


def some_of(names):
    def names_with_commas(text):
        if not set(text.split(",")) <= set(names):
            raise argparse.ArgumentTypeError("choose from " + ",".join(names))
        return text.split(",")
    return {"type": names_with_commas, "default": list(names), "metavar": ",".join(names)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("seconds", nargs="?", type=int, default=30, help="of writes to full nodes [30]")
    parser.add_argument("depth", nargs="?", type=int, default=16, help="of the pipelines of these writes [16]")
    parser.add_argument("--bytes", type=int, default=256, help="of their values [256]")
    parser.add_argument("--alone", action="store_true", help="the nodes of these writes have no peer")
    parser.add_argument("--only", **some_of(PARTS))
    parser.add_argument("--situations", **some_of(peaks.SITUATIONS), help="of peaks")
    parser.add_argument("--servers", **some_of(["anneal", "redis"]))
    parser.add_argument("--mb", type=int, help="maxmemory [16; 256 for writes; 64 and 640 for peaks]")
    parser.add_argument("--outages", type=int, default=2, help="how often a node is killed in mixed [2]")
    parser.add_argument("--phase-seconds", type=float, default=7, help="the longest time of a phase of mixed [7]")
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()
    if "redis" in args.servers:
        print(servers.version("redis"), flush=True)
    for part in args.only:
        PARTS[part](args)


if __name__ == "__main__":
    main()
