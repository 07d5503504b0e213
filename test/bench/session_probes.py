"""The idle sessions of make bench-sessions, and two clients without a web server that use them to take times."""
import collections
import contextlib
import hashlib
import math
import threading
import time

import session_judge as judge
from sessions.stores import Broken

BATCH, TTL_S = 500, 86400
LOGOUT_PAUSE_S, POLL_S = (0.2, 0.6), 0.002
MISSES_PER_S, MISSES_PER_HIT = 100, 5


def value(key):
    """300 bytes, a third of them random."""
    return '{"cookie":{"httpOnly":true,"path":"/"},"token":"'.ljust(198) + hashlib.shake_128(key.encode()).hexdigest(50) + '"}'


def batches(keys):
    return [keys[at:at + BATCH] for at in range(0, len(keys), BATCH)]


class Probes:
    def __init__(self, store, count):
        self.store, self.live, self.ended = store, [f'sess:{n:032x}' for n in range(count)], []
        self.lock, self.accepted = threading.Lock(), {i: {} for i in store.nodes}  # by node, the logouts that it has not shown yet
        self.refused_after_s, self.reported = collections.defaultdict(float), 0

    def fill(self):
        for n, keys in enumerate(batches(self.live)):
            self.store.clients[n % len(self.store.nodes)].ask_all([['SET', key, value(key), 'EX', TTL_S] for key in keys])
        self.store.settle()

    def log_out(self, stopping, region, rng):
        """Through the region's load balancer. A logout that is not acknowledged does not count."""
        while not stopping.wait(0.1):
            with contextlib.suppress(Broken, RuntimeError), contextlib.closing(self.store.connect(self.store.web[region], 'app')) as client:
                while not stopping.wait(rng.uniform(*LOGOUT_PAUSE_S)):
                    key = self.live.pop()
                    with self.lock:
                        for keys in self.accepted.values():
                            keys[key] = time.monotonic()
                    client.ask_all([['DEL', key]])
                    self.ended.append(key)

    def watch(self, stopping, i):
        """Reads those sessions on one server while it is ready, until it refuses them."""
        while not stopping.wait(0.05):
            with contextlib.suppress(Broken, RuntimeError), contextlib.closing(self.store.connect(i)) as client:
                was_accepted = set()
                while i in self.store.serving and not stopping.is_set():
                    time.sleep(POLL_S * max(1, len(was_accepted) / 2))
                    was_accepted = self.poll(client, self.accepted[i], was_accepted)

    def poll(self, client, began, was_accepted):
        keys = list(began)
        values, now = client.ask_all([['MGET', *keys]])[0] if keys else [], time.monotonic()
        with self.lock:
            for key, found in zip(keys, values):
                if found or key in was_accepted:
                    self.refused_after_s[key] = max(self.refused_after_s[key], now - began[key])
                if not found:
                    del began[key]
        return set(keys) & set(began)

    def logout_times(self):
        """Of the logouts since the last call. A logout that a server still does not show takes for ever."""
        keys, self.reported = self.ended[self.reported:], len(self.ended)
        for began in self.accepted.values():
            began.clear()
        return [math.inf if any(self.store.clients[i].ask('EXISTS', key) for i in self.store.serving) else self.refused_after_s[key]
                for key in keys]

    def hits_behind_misses(self, region, seconds):
        """One connection sends GETs at a fixed rate, without waiting for replies. A hit's time counts from when it was due."""
        hit, due, times, rest = self.live[0], collections.deque(), [], b''
        with contextlib.closing(self.store.connect(self.store.web[region], 'app')) as client:
            began, sent, count = time.monotonic(), 0, seconds * MISSES_PER_S
            while (sent < count or due) and time.monotonic() < began + seconds + 10:
                at = began + sent / MISSES_PER_S
                if sent < count and at <= time.monotonic():
                    sent += 1
                    hits = int(sent % MISSES_PER_HIT == 0)
                    client.send([['GET', f'sess:expired{sent}']] + [['GET', hit]] * hits)
                    due += [at] * hits
                    continue
                client.socket.settimeout(max(0.001, at - time.monotonic()))
                with contextlib.suppress(TimeoutError):
                    *lines, rest = (rest + client.socket.recv(65536)).split(b'\r\n')
                    times += [time.monotonic() - due.popleft() for line in lines if line.decode() == value(hit)]
        return times + [math.inf] * len(due)

    def audit(self, tally):
        for keys, wanted, fault in (self.live, value, judge.LOST), (self.ended, lambda key: None, judge.UNDONE):
            for some in batches(keys):
                for key, *found in zip(some, *(client.ask_all([['MGET', *some]])[0] for client in self.store.clients.values())):
                    if set(found) != {wanted(key)}:
                        tally.count(fault, 'audit', key)
