"""The idle sessions of make bench-sessions, two clients without a web server that use them to take times, and one that fills carts."""
import collections
import contextlib
import hashlib
import itertools
import math
import threading
import time

import session_judge as judge
from sessions.stores import REGIONS, Broken

BATCH, TTL_S = 500, 86400
LOGOUT_PAUSE_S, POLL_S = (0.2, 0.6), 0.002
MISSES_PER_S, MISSES_PER_HIT = 100, 5
# For each type, the commands that add ITEM to a cart, and that answer something other than nil or 0 if it is there.
CARTS = [(['HSET', 'ITEM', 1], ['HGET', 'ITEM']), (['HINCRBY', 'ITEM', 1], ['HGET', 'ITEM']), (['SADD', 'ITEM'], ['SISMEMBER', 'ITEM']),
         (['ZADD', 1, 'ITEM'], ['ZSCORE', 'ITEM']), (['RPUSH', 'ITEM'], ['LLEN'])]


def value(key):
    """300 bytes, a third of them random."""
    return '{"cookie":{"httpOnly":true,"path":"/"},"token":"'.ljust(198) + hashlib.shake_128(key.encode()).hexdigest(50) + '"}'


def on_cart(command, key, item):
    return [command[0], key, *(item if word == 'ITEM' else word for word in command[1:])]


def batches(keys):
    return [keys[at:at + BATCH] for at in range(0, len(keys), BATCH)]


class Probes:
    def __init__(self, store, count):
        self.store, self.live, self.ended = store, [f'sess:{n:032x}' for n in range(count)], []
        self.lock, self.accepted = threading.Lock(), {i: {} for i in store.nodes}  # by node, the logouts that it has not shown yet
        self.refused_after_s, self.reported = collections.defaultdict(float), 0
        self.cart_numbers, self.item_reads = itertools.count(), []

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

    def shop(self, stopping, region, rng):
        """A checkout deletes a cart, and at once another region adds an item to it."""
        def connect(place):
            return contextlib.closing(self.store.connect(self.store.web[place]))

        while not stopping.wait(0.1):
            with contextlib.suppress(Broken, RuntimeError), connect(region) as here, connect(REGIONS[REGIONS.index(region) - 1]) as there:
                while not stopping.is_set():
                    key, (add, read) = f'cart:{next(self.cart_numbers)}', rng.choice(CARTS)
                    here.ask_all([on_cart(add, key, 'bought'), ['EXPIRE', key, TTL_S]])
                    time.sleep(rng.uniform(*LOGOUT_PAUSE_S))
                    here.ask_all([['DEL', key]])
                    there.ask_all([on_cart(add, key, 'new'), ['EXPIRE', key, TTL_S]])
                    self.item_reads.append(on_cart(read, key, 'new'))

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
        shown = {key for i in self.store.serving for some in batches(keys)
                 for key, found in zip(some, self.store.clients[i].ask_all([['MGET', *some]])[0]) if found}
        return [math.inf if key in shown else self.refused_after_s[key] for key in keys]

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
        for reads in batches(self.item_reads):
            for read, *found in zip(reads, *(client.ask_all(reads) for client in self.store.clients.values())):
                tally.count(judge.ITEMS, 'audit', read[1])
                if not all(found):
                    tally.count(judge.LOST_ITEM, 'audit', ' '.join(read))
