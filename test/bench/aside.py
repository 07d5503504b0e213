"""An application that uses a cache aside: it reads sessions and pages, writes those that it misses, and counts with INCR.

The requests follow from a seed, so every server gets the same ones in the same order."""
import collections
import itertools
import random
import socket

SKEW, CLIENTS, DEPTH = 0.9, 12, 8
KINDS = ("session", "counter", "page")
VALUE_BYTES = {"session": (100, 500), "counter": (1, 1), "page": (1000, 7000)}
TEXT = random.Random(0).randbytes(1 << 16)

Key = collections.namedtuple("Key", "kind name size request")


def encoded(*words):
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def keys_of(total_bytes, r):
    """Keys whose names and values have so many bytes together, the most popular first. The kinds take turns."""
    keys = []
    while total_bytes > 0:
        kind = KINDS[len(keys) % len(KINDS)]
        name, size = b"%s:%08d" % (kind.encode(), len(keys)), r.randint(*VALUE_BYTES[kind])
        keys.append(Key(kind, name, size, encoded(b"INCR" if kind == "counter" else b"GET", name)))
        total_bytes -= len(name) + size
    return keys


def write_of(key):
    start = key.size * 7 % 50000
    expiry = (b"EX", b"1800") if key.kind == "session" else ()
    return encoded(b"SET", key.name, TEXT[start:start + key.size], *expiry)


class Tally:
    def __init__(self):
        self.asked, self.hits = collections.Counter(), collections.Counter()  # by kind
        self.refused, self.failed_reads = collections.Counter(), collections.Counter()  # by the first word of the error
        self.writes = 0

    def hit_percent(self, *kinds):
        return 100 * sum(self.hits[kind] for kind in kinds) / sum(self.asked[kind] for kind in kinds)

    def wrote(self, reply):
        self.writes += 1
        if reply.startswith(b"-"):
            self.refused[reply[1:].split()[0].decode()] += 1

    def is_hit(self, key, reply):
        if key.kind == "counter":
            self.wrote(reply)
            hit = reply.startswith(b":") and int(reply[1:]) > 1
        else:
            hit = reply.startswith(b"$") and int(reply[1:]) >= 0
            if reply.startswith(b"-"):
                self.failed_reads[reply[1:].split()[0].decode()] += 1
        self.asked[key.kind] += 1
        self.hits[key.kind] += hit
        return hit


class Client:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb", 1 << 16)

    def reply(self):
        """The first line of the next reply."""
        line = self.file.readline()
        if not line:
            raise EOFError("a server has closed the connection")
        if line.startswith(b"$") and int(line[1:]) >= 0:
            self.file.read(int(line[1:]) + 2)
        return line

    def close(self):
        self.file.close()
        self.socket.close()


class Application:
    def __init__(self, total_bytes, seed):
        self.r = random.Random(seed)
        self.keys = keys_of(total_bytes, self.r)
        self.weights = list(itertools.accumulate((rank + 1) ** -SKEW for rank in range(len(self.keys))))
        self.clients = []

    def spread_over(self, ports):
        for client in self.clients:
            client.close()
        self.clients = [Client(port) for port in itertools.islice(itertools.cycle(ports), CLIENTS)]

    def round(self, tally):
        """Each client sends one pipeline of requests, and then one with the values that it has missed."""
        asked = [self.r.choices(self.keys, cum_weights=self.weights, k=DEPTH) for _ in self.clients]
        for client, keys in zip(self.clients, asked):
            client.socket.sendall(b"".join(key.request for key in keys))
        written = []
        for client, keys in zip(self.clients, asked):
            missed = [key for key in keys if not tally.is_hit(key, client.reply()) and key.kind != "counter"]
            client.socket.sendall(b"".join(map(write_of, missed)))
            written += [client] * len(missed)
        for client in written:
            tally.wrote(client.reply())
