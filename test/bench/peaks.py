"""Peak resident memory of full nodes in hard situations, beside redis-server: the part `peaks` of full.py. README.md has the method.

test/integration/test_memory_bound.py runs the same situations."""
import collections
import concurrent.futures
import contextlib
import itertools
import os
import random
import signal
import sys
import time

import redis

import aside
import servers

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "integration"))
import made_up_aws  # noqa: E402

MB = 1 << 20
CLIENT_BYTES = 16 * MB  # maxmemory-clients
PATIENCE_S = 300
SIZES = (500, 4000, 100000, 1000000)
TEXT = random.Random(0).randbytes(2 * MB)
CPUS = ",".join(map(str, os.sched_getaffinity(0)))
LOG = ("--appendonly", "yes")


def until(what, condition):
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline, f"never: {what}"
        time.sleep(0.05)


def ask(server, *command):
    with redis.Redis("127.0.0.1", server.port, socket_timeout=PATIENCE_S) as client:
        return client.execute_command(*command)


def answers(server, *command):
    with contextlib.suppress(redis.ResponseError, redis.BusyLoadingError):
        return ask(server, *command)


class Run(contextlib.ExitStack):
    """The servers of one situation. The peaks of all that have a limit count."""

    def __init__(self, name, most):
        super().__init__()
        self.name, self.most, self.is_anneal = name, most, name == "anneal"
        self.bound = most * 5 // 4 + 40 * MB
        self.measured, self.peaks, self.errors, self.numbers = [], [], collections.Counter(), itertools.count()

    def start(self, *options, peer=None, limited=True, **how):
        """Returns when the server has the data of its peer. A redis-server is a replica of its peer."""
        options += ("--maxmemory", str(self.most), "--maxmemory-policy", "allkeys-lru") if limited else ()
        options += ("--maxmemory-clients", str(CLIENT_BYTES))
        options += ("--threads", "2", "--join-patience-ms", str(PATIENCE_S * 1000)) if self.is_anneal else ()
        ports = [peer.port] if peer else []
        server = self.enter_context(servers.Server(self.name, ports, options, patience_s=PATIENCE_S, cpus=CPUS, **how))
        self.callback(server.kill)
        self.measured += [server] if limited else []
        if peer and not self.is_anneal:
            until("the replica has the data", lambda: ask(server, "INFO")["master_link_status"] == "up")
        return server

    def three(self, *options):
        first = self.start(*options)
        return first, self.start(*options, peer=first), self.start(*options, peer=first)

    def kill(self, server):
        self.peaks.append(server.peak_rss())
        self.measured.remove(server)
        server.kill()

    def restart(self, server, *options, peer=None):
        self.kill(server)
        return self.start(*options, peer=peer, port=server.port, folder=server.folder)

    def send(self, server, requests):
        with contextlib.closing(aside.Client(server.port)) as client:
            client.socket.sendall(b"".join(requests))
            replies = [client.reply() for _ in requests]
        self.errors.update(reply[1:].split()[0].decode() for reply in replies if reply.startswith(b"-"))

    def write_mb(self, server, size):
        """Returns the names of the new keys."""
        number = next(self.numbers)
        names = [b"%d:%d" % (number, i) for i in range(MB // size)]
        self.send(server, [aside.encoded(b"SET", name, TEXT[number + i * size:number + (i + 1) * size]) for i, name in enumerate(names)])
        return names

    def write(self, server, times):
        """Writes so many times maxmemory, with the same number of bytes in values of each size, and counters between them."""
        for size in itertools.islice(itertools.cycle(SIZES), int(times * self.most / MB)):
            name = self.write_mb(server, size)[0]
            self.send(server, [aside.encoded(b"INCR", b"%s:%d" % (name, i)) for i in range(100)])

    def catch_up(self, server, peers):
        def is_confirmed():
            with redis.Redis("127.0.0.1", server.port, socket_timeout=PATIENCE_S) as client:
                pipe = client.pipeline(transaction=False)
                for i in range(2000):  # WAIT covers the shards that its connection has written
                    pipe.set(f"mark:{i}", 1)
                return pipe.wait(peers, 2000).execute(raise_on_error=False)[-1] == peers

        until("the peers have caught up", is_confirmed)


@contextlib.contextmanager
def stopped(*some):
    for server in some:
        server.process.send_signal(signal.SIGSTOP)
    yield
    for server in some:
        server.process.send_signal(signal.SIGCONT)


class Store(made_up_aws.Aws):
    is_away = False

    def __init__(self):
        super().__init__()
        self.RequestHandlerClass = StoreHandler
        self.options = ("--object-store", "s3://b/p", "--object-store-endpoint", self.url,
                        "--object-store-access-key-id", "made-up", "--object-store-secret-access-key", "made-up")


class StoreHandler(made_up_aws.Handler):
    def parse_request(self):
        is_good = super().parse_request()
        if is_good and self.server.is_away:
            self.send_error(503)
            return False
        return is_good


def wait_for_store(server):
    until("the store has all writes", lambda: ask(server, "INFO")["object_store_behind_ms"] == 0)


# ------------------------------------------------------------------------- situations

def frozen(run):
    a, _, c = run.three()
    run.write(a, 1)
    with stopped(c):
        run.write(a, 2)
    run.write(a, 0.25)
    run.catch_up(a, 2)


def down(run):
    a, _, c = run.three()
    run.write(a, 1)
    run.kill(c)
    run.write(a, 2)
    run.catch_up(a, 1)


def minority(run):
    a, b, c = run.three("--voter", "yes", "--voters", "3", "--decided-keys", "lock:")
    run.bound += CLIENT_BYTES  # the requests of many clients wait
    until("the voters have a leader", lambda: answers(a, "SET", "lock:", 1))

    def decide(number):
        with contextlib.suppress(redis.ConnectionError):
            answers(a, "SET", f"lock:{number % 16}", TEXT[:100000])

    run.write(a, 1)
    with concurrent.futures.ThreadPoolExecutor(32) as clients:
        list(clients.map(decide, range(200)))
        with stopped(b, c):
            clients.map(decide, range(64))
            run.write(a, 2)
    run.catch_up(a, 2)


def store_away(run):
    store = run.enter_context(Store())
    a = run.start(*store.options)
    run.write(a, 1)
    store.is_away = True
    run.write(a, 2)
    store.is_away = False
    wait_for_store(a)


def join(run):
    a = run.start()
    run.write(a, 1.25)
    with concurrent.futures.ThreadPoolExecutor(1) as client:
        writes = client.submit(run.write, a, 0.5)
        run.start(*LOG, peer=a)
        writes.result()
    run.catch_up(a, 1)


def small_options(run):
    return () if run.is_anneal else ("--replica-ignore-maxmemory", "no")


def join_small(run):
    large = run.start(limited=False)
    run.write(large, 3)
    run.start(*small_options(run), peer=large)
    run.catch_up(large, 1)


def log(run):
    a = run.start(*LOG)
    run.write(a, 2.75)
    assert ask(run.restart(a, *LOG), "DBSIZE")


def log_small(run):
    large = run.start(limited=False)
    small = run.start(*LOG, peer=large)
    run.write(small, 2.75)
    run.catch_up(small, 1)
    run.catch_up(run.restart(small, *LOG, peer=large), 1)


def restore(run):
    store = run.enter_context(Store())
    a = run.start(*store.options)
    run.write(a, 2.75)
    wait_for_store(a)
    run.kill(a)
    assert ask(run.start(*store.options), "DBSIZE")


def shift(run):
    """One key in twenty stays in use, and so keeps its page of the allocator."""
    a, kept = run.start(), []
    for size in 550, 1150, 2400, 5000:
        for _ in range(8):
            for _ in range(run.most // MB // 8):
                kept += run.write_mb(a, size)[::20]
            for at in range(0, len(kept), 5000):
                run.send(a, [aside.encoded(b"STRLEN", name) for name in kept[at:at + 5000]])


def reply(run):
    """Asks for three times maxmemory in one reply."""
    a, count = run.start(), 3 * run.most // MB
    run.write(a, 1.25)
    run.bound += CLIENT_BYTES
    script = b"local v, t = redis.call('GET', KEYS[1]), {} for i = 1, ARGV[1] do t[i] = v end return t"
    for commands in ([[b"MGET"] + [b"page"] * count], [[b"MULTI"]] + [[b"GET", b"page"]] * count + [[b"EXEC"]],
                     [[b"EVAL", script, b"1", b"page", b"%d" % count]]):
        until("the page is written", lambda: answers(a, "SET", "page", TEXT[:MB]) and ask(a, "STRLEN", "page"))
        with contextlib.suppress(EOFError, ConnectionError):
            run.send(a, [aside.encoded(*command) for command in commands])
    run.errors.clear()


SITUATIONS = {play.__name__.replace("_", "-"): play
              for play in (frozen, down, minority, store_away, join, join_small, log, log_small, restore, shift, reply)}
ONLY_ANNEAL = (minority, store_away, log_small, restore)


def measure(situation, name, most):
    began = time.monotonic()
    with Run(name, most) as run:
        SITUATIONS[situation](run)
        peaks = run.peaks + [server.peak_rss() for server in run.measured]
    refused = "".join(f"; {count} writes got {word}" for word, count in run.errors.items())
    print(f"peaks, {most // MB} MB, {situation}, {name}: {max(peaks) / MB:.0f} MB, {'within' if max(peaks) <= run.bound else 'BEYOND'} "
          f"{run.bound // MB} (each process: {', '.join(f'{peak / MB:.0f}' for peak in peaks)}; {time.monotonic() - began:.0f} s{refused})",
          flush=True)


def peaks(args):
    for mb, situation, name in itertools.product([args.mb] if args.mb else [64, 640], args.situations, args.servers):
        if name == "anneal" or SITUATIONS[situation] not in ONLY_ANNEAL:
            measure(situation, name, mb * MB)
