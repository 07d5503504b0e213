"""What decided keys cost: make bench-decided. Writes a second beside Redis and etcd, and the pause after a kill of the leader.

Systems take turns in each round, so that ratios hold on a machine that others use too. All keep their files on the same disk."""
import contextlib
import json
import os
import resource
import statistics
import subprocess
import sys
import time
import urllib.request

import loads
import servers

WRITERS = sys.argv[1]
ROUNDS, SECONDS, KILLS = (int(os.environ.get(name) or usual) for name, usual in (("ROUNDS", 3), ("TIME", 3), ("KILLS", 10)))
CLIENTS, ANY_CPU = 50, ",".join(map(str, os.sched_getaffinity(0)))


def until(what):
    """The first true value of what()."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if value := what():
                return value
        time.sleep(0.02)
    raise RuntimeError("no leader within a minute")


def leader_first(members, leads):
    leader = until(lambda: next(filter(leads, members), None))
    return [leader] + [member for member in members if member is not leader]


def ask(server, request):
    with loads.connect(server) as s:
        s.sendall(request)
        return s.recv(65536)


def voters(stack):
    nodes = []
    for _ in range(3):
        options = ["--voter", "yes", "--decided-keys", "key:"]
        nodes.append(stack.enter_context(servers.Server("anneal", [node.port for node in nodes], options, cpus=ANY_CPU)))
    until(lambda: all(b"decided_available:1" in ask(node, b"INFO decided\r\n") for node in nodes))
    return leader_first(nodes, lambda node: b"decided_role:leader" in ask(node, b"INFO decided\r\n"))


def redis(stack):
    return [stack.enter_context(servers.Server("redis", options=["--appendonly", "yes", "--appendfsync", "always"], cpus=ANY_CPU))]


def etcd_command(port, folder, ports):
    clients, peers = ("http://127.0.0.1:%d" % p for p in (port, port + 1))
    return ["etcd", "--name", str(port), "--data-dir", folder, "--listen-client-urls", clients, "--advertise-client-urls", clients,
            "--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers,
            "--initial-cluster", ",".join("%d=http://127.0.0.1:%d" % (p, p + 1) for p in ports)]


servers.TABLE["etcd"] = ["etcd"], lambda _: etcd_command, "etcd"


class Etcd(servers.Server):
    def await_answer(self, _):
        """A member answers only when a majority runs."""

    def leads(self):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open("http://127.0.0.1:%d/metrics" % self.port, timeout=5) as page:
            return b"\netcd_server_is_leader 1" in page.read()


def etcd(stack):
    ports = [servers.free_port() for _ in range(3)]
    members = [stack.enter_context(Etcd("etcd", ports, port=port, cpus=ANY_CPU)) for port in ports]
    for member in members:
        until(lambda: member.leads() or True)
    return leader_first(members, Etcd.leads)


# name: what starts the servers, and to how many of them the clients connect
SYSTEMS = {"Redis, appendfsync always": (redis, 1), "anneal, clients at the leader": (voters, 1), "etcd, clients at the leader": (etcd, 1),
           "anneal, clients at all three": (voters, 3), "etcd, clients at all three": (etcd, 3)}


def client_cpu_s():
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def writes(start, doors):
    """Writes a second; ms within which half and 99 % are answered; the cores that the servers and the client keep busy."""
    with contextlib.ExitStack() as stack:
        members = start(stack)
        command = [WRITERS, "etcd" if start is etcd else "resp", CLIENTS, SECONDS, *(member.port for member in members[:doors])]
        began, before_us, before_s = time.monotonic(), sum(member.cpu_us() for member in members), client_cpu_s()
        said = json.loads(subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, check=True).stdout)
        took_s, used_us = time.monotonic() - began, sum(member.cpu_us() for member in members) - before_us
        return said["count"] / SECONDS, said["p50"] / 1e3, said["p99"] / 1e3, used_us / 1e6 / took_s, (client_cpu_s() - before_s) / took_s


def compare():
    print(servers.version("redis"), "; ", servers.version("etcd").splitlines()[0], sep="")
    rounds = []
    for _ in range(ROUNDS):
        rounds.append({name: writes(*system) for name, system in SYSTEMS.items()})
        print("writes/s:", *("%6.0f" % figures[0] for figures in rounds[-1].values()), "  load %.1f" % os.getloadavg()[0], flush=True)
    print("%-32s%10s%10s%10s%16s%16s" % ("medians", "writes/s", "p50 ms", "p99 ms", "servers' cores", "client's cores"))
    for name in SYSTEMS:
        print("%-32s%10.0f%10.1f%10.1f%16.2f%16.2f" % (name, *map(statistics.median, zip(*(r[name] for r in rounds)))))
    for name in (name for name in SYSTEMS if name.startswith("anneal")):
        for other in next(iter(SYSTEMS)), name.replace("anneal", "etcd"):
            ratios = [r[name][0] / r[other][0] for r in rounds]
            print("%s / %s: %.2f (%.2f to %.2f)" % (name, other.split(",")[0], statistics.median(ratios), min(ratios), max(ratios)))


def pause_s():
    """From SIGKILL for the leader until a follower has answered a SET that was sent after it."""
    with contextlib.ExitStack() as stack:
        leader, follower, _ = voters(stack)
        subprocess.run([WRITERS, "resp", str(CLIENTS), "1", str(follower.port)], stdout=subprocess.DEVNULL, check=True)
        if b"decided_role:leader" not in ask(leader, b"INFO decided\r\n"):
            return pause_s()
        began = time.monotonic()
        leader.kill()
        until(lambda: ask(follower, b"SET key:after kill\r\n") == b"+OK\r\n")
        return time.monotonic() - began


def kills():
    pauses = [pause_s() for _ in range(KILLS)]
    print("a new leader serves after %.2f s (%.2f to %.2f in %d kills)" % (statistics.median(pauses), min(pauses), max(pauses), KILLS))


PARTS = {"writes": compare, "kills": kills}
for part in (os.environ.get("ONLY") or ",".join(PARTS)).split(","):
    PARTS[part]()
