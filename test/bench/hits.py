"""Which keys full servers keep: make bench-hits. README.md has the method.

    traces   hit ratios on the files of --traces, with room for a tenth of their keys
    loads    hit ratios on made-up requests
    visits   users who are logged out during their visit

ANNEAL_SERVER in the environment names another program than build/anneal-server."""
import argparse
import contextlib
import lzma
import os
import random
import socket
import statistics
import tempfile
import time

import hit_loads
import servers

PIPELINE = 8
STEER_REQUESTS = 500
SUBJECTS = "anneal-lru,anneal-lfu,redis-lfu"


class Client:
    """Several times as fast as redis-py. Words have no spaces, and replies are no arrays."""

    def __init__(self, stack, name, options, peers=()):
        self.server = stack.enter_context(servers.Server(name, [peer.server.port for peer in peers], options, cpus="0,1", patience_s=60))
        self.socket = stack.enter_context(socket.create_connection(("127.0.0.1", self.server.port), 60))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = stack.enter_context(self.socket.makefile("rb"))

    def reply(self):
        line = self.input.readline()
        if line[:1] not in (b"+", b":", b"$"):
            raise RuntimeError(f"{self.server.name} answers {line!r}")
        if line.startswith(b"$"):
            return self.input.read(int(line[1:]) + 2) if int(line[1:]) >= 0 else None
        return line[1:]

    def ask(self, *commands):
        parts = []
        for words in (command.split(" ") for command in commands):
            parts += [f"*{len(words)}\r\n", *(f"${len(word)}\r\n{word}\r\n" for word in words)]
        self.socket.sendall("".join(parts).encode())
        return [self.reply() for _ in commands]

    def used_memory(self):
        return int(self.ask("INFO memory")[0].partition(b"\nused_memory:")[2].split()[0])


# ------------------------------------------------------------------------------ hits

def pipelines(series):
    """No key is twice in one, since its miss is stored only afterwards."""
    numbers, keys = {}, []
    for key in series:
        name = f"key:{numbers.setdefault(key, len(numbers)):08}"
        if len(keys) == PIPELINE or name in keys:
            yield keys
            keys = []
        keys.append(name)
    yield keys


def replay(subject, series, room):
    """Returns the hits, and the mean number of keys held. maxmemory is steered so that this stays at `room`."""
    name, _, policy = subject.rpartition("-")
    value = "v" * max(1000, 2**22 // room)
    misses, asked, most, held, stores = 0, 0, 0, [], []
    with contextlib.ExitStack() as stack:
        client = Client(stack, name, ["--maxmemory", "16gb", "--maxmemory-policy", "allkeys-" + policy])
        for keys in pipelines(series):
            values = client.ask(*stores, *(f"GET {key}" for key in keys))[len(stores):]
            stores = [f"SET {key} {value}" for key, found in zip(keys, values) if found is None]
            misses, asked = misses + len(stores), asked + len(keys)
            if misses < room or (most and asked < STEER_REQUESTS):
                continue
            held.append(int(client.ask("DBSIZE")[0]))
            most, asked = (most or client.used_memory()) + (room - held[-1]) * len(value) // 2, 0
            client.ask(f"CONFIG SET maxmemory {most}")
    return len(series) - misses, statistics.mean(held or [misses])


def compare(loads, subjects):
    """`loads` has (name, series, room). Returns the mean of each column."""
    print(f"{'hits in percent [keys held]':28}{'room':>7}" + "".join(f"{name:>16}" for name in ["exact LRU", "S3-FIFO", *subjects]))
    rows = []
    for name, series, room in loads:
        results = [(model(series, room), room) for model in (hit_loads.exact_lru, hit_loads.s3_fifo)]
        results += [replay(subject, series, room) for subject in subjects]
        rows.append([100 * hits / len(series) for hits, _ in results])
        print(f"{name:28}{room:7}" + "".join(f"{ratio:.1f} [{held:.0f}]".rjust(16) for ratio, (_, held) in zip(rows[-1], results)))
    return [statistics.mean(column) for column in zip(*rows)]


def traces(args):
    loads = []
    for name in args.traces:
        try:
            series = hit_loads.read_trace(name, args.requests)
        except (OSError, EOFError, lzma.LZMAError) as error:
            raise SystemExit(f"cannot read the trace {name}: {error}") from error
        if len(set(series)) < 1000:
            raise SystemExit(f"{name} has fewer than 1,000 keys. {hit_loads.read_trace.__doc__}")
        loads.append((os.path.basename(name), series, len(set(series)) // 10))
    if not loads:
        print('no traces: name their files with TRACES="FILE..."')
        return
    means = compare(loads, args.on.split(","))
    print(f"{'mean':35}" + "".join(f"{mean:16.2f}" for mean in means))


def loads(args):
    made_up = hit_loads.made_up(args.requests, args.keys, args.room)
    compare([(name, series, args.room) for name, series in made_up.items()], args.on.split(","))


# ------------------------------------------------------------------------------ visits

USERS, LOGINS_A_TURN, PAGES = 60000, 200, 5
TURN_S = 0.03  # Redis's LRU clock counts whole seconds


def logouts(name, policy, nodes, session_bytes, has_ssd=False):
    """In each turn some users log in, and those of the last five turns load a page from any node."""
    rng, lost = random.Random(1), set()
    memory = 10000 * (session_bytes + 100)
    with contextlib.ExitStack() as stack:
        options, clients = ["--maxmemory", str(2**21 if has_ssd else memory), "--maxmemory-policy", policy], []
        if has_ssd:
            options += ["--ssd-dir", stack.enter_context(tempfile.TemporaryDirectory()), "--ssd-max-size", "10gb"]
        for _ in range(nodes):
            clients.append(Client(stack, name, options, clients))
        for first in range(0, USERS, LOGINS_A_TURN):
            began = time.monotonic()
            users = list(range(max(0, first - PAGES * LOGINS_A_TURN), first))
            rng.shuffle(users)
            for n, client in enumerate(clients):
                found = client.ask(*(f"GET sess:{user}" for user in users[n::nodes]))
                lost.update(user for user, session in zip(users[n::nodes], found) if session is None)
                new = range(first + n, first + LOGINS_A_TURN, nodes)
                logins = (f"SET sess:{user} {rng.randbytes(session_bytes // 2).hex()} EX 1800" for user in new)
                client.ask(*logins, f"WAIT {nodes - 1} 30000")
            time.sleep(max(0, began + TURN_S - time.monotonic()))
    return len(lost)


def visits(args):
    print(f"{f'logged out of {USERS} users':35}{'300 bytes':>16}{'2,000 bytes':>16}")
    for name, policy in [subject.rsplit("-", 1) for subject in args.on.split(",")] + [("redis", "lru")]:
        layouts = {"one node": (1, False), "three nodes": (3, False), "with an SSD": (1, True)}
        for layout, (nodes, has_ssd) in list(layouts.items())[:3 if name.startswith("anneal") else 1]:
            counts = [logouts(name, "volatile-" + policy, nodes, size, has_ssd) for size in (300, 2000)]
            print(f"{name}-{policy}, {layout}".ljust(35) + "".join(f"{count:16}" for count in counts))


def main():
    parts = {part.__name__: part for part in (traces, loads, visits)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("requests", type=int, nargs="?", default=150000, help="of each trace and load, at most")
    parser.add_argument("keys", type=int, nargs="?", default=20000, help="of the Zipf loads")
    parser.add_argument("room", type=int, nargs="?", default=2000, help="keys held in the made-up loads")
    parser.add_argument("--traces", nargs="*", default=[], help=hit_loads.read_trace.__doc__)
    parser.add_argument("--only", default=",".join(parts))
    parser.add_argument("--on", default=SUBJECTS, help="servers and their policies; default: %(default)s")
    args = parser.parse_args()
    if args.room < 100 or args.keys < 2 * args.room:
        parser.error("room must be at least 100, and keys twice as many")
    if set(args.only.split(",")) - set(parts):
        parser.error("--only takes " + ", ".join(parts))
    for name in sorted({subject.rpartition("-")[0] for subject in args.on.split(",")} | {"redis"}):
        if name not in servers.TABLE or not servers.find(name):
            parser.error(f"{name} is not installed: run make bench-deps")
        print(servers.version(name))
    for part in args.only.split(","):
        print()
        parts[part](args)


if __name__ == "__main__":
    main()
