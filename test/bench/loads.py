"""Loads: redis-benchmark for RESP, an own pipelining client for what that cannot send, and the probes of replication."""
import contextlib
import itertools
import multiprocessing
import random
import re
import selectors
import socket
import subprocess
import time

import servers

KEYS, CLIENTS, VALUE = 1000000, 50, "v" * 64
RESP = {"ping": ["PING"], "set": ["SET", "key:__rand_int__", VALUE], "get": ["GET", "key:__rand_int__"],
        "incr": ["INCR", "ctr:__rand_int__"], "hset": ["HSET", "hash:__rand_int__", "field", VALUE],
        "sadd": ["SADD", "sets", "member:__rand_int__"],
        # One sorted set, which the ZADDs fill: with some 400,000 members.
        "zadd": ["ZADD", "scores", "__rand_int__", "member:__rand_int__"], "zincrby": ["ZINCRBY", "scores", "1", "member:__rand_int__"],
        "zrank": ["ZRANK", "scores", "member:__rand_int__"], "zrange": ["ZRANGE", "scores", "0", "9"],
        "pfadd": ["PFADD", "visitors", "member:__rand_int__"], "pfcount": ["PFCOUNT", "visitors"],
        "xadd": ["XADD", "readings", "*", "sensor", "__rand_int__"], "xread": ["XREAD", "COUNT", "10", "STREAMS", "readings", "0"],
        "zrangebyscore": ["ZRANGE", "scores", "__rand_int__", "+inf", "BYSCORE", "LIMIT", "0", "10"],
        "eval": ["EVAL", "return redis.call('GET', KEYS[1])", "1", "key:__rand_int__"],
        "geosearch": ["GEOSEARCH", "places", "FROMLONLAT", "13.5", "52.5", "BYRADIUS", "2", "km", "ASC"],
        "publish": ["PUBLISH", "news", VALUE], "publish100": ["PUBLISH", "news", VALUE],
        # One list, which is filled first and emptied last.
        "lpush": ["LPUSH", "list", "item:__rand_int__"], "lrange": ["LRANGE", "list", "0", "99"], "lpop": ["LPOP", "list"]}
MIX = {"get": .8, "set": .2}  # of the load "mix"


def resp(*words):
    return "*%d\r\n" % len(words) + "".join("$%d\r\n%s\r\n" % (len(str(w)), w) for w in words)


def any_key(prefix="key:"):
    return "%s%012d" % (prefix, random.randrange(KEYS))


# The loads of our own client: what makes a request, and the lines of its reply.
OWN = {"setbit": (lambda: resp("SETBIT", "bits", random.randrange(KEYS), random.randrange(2)), 1),
       "multi": (lambda: resp("MULTI") + "".join(resp("SET", any_key(), VALUE) for _ in range(10)) + resp("EXEC"), 22)}
MEMCACHE = {"set": (lambda: "set %s 0 0 64\r\n%s\r\n" % (any_key(), VALUE), 1), "get": (lambda: "get %s\r\n" % any_key(), 3),
            "mg": (lambda: "mg %s v\r\n" % any_key(), 2), "incr": (lambda: "incr %s 1\r\n" % any_key("ctr:"), 1),
            "multiget": (lambda: "get %s\r\n" % " ".join(any_key() for _ in range(16)), 33)}
COSTLY = {"multi", "multiget", "geosearch", "publish100", "lrange"}  # a tenth as many requests are enough
SUBSCRIBERS = {"publish": 1, "publish100": 100}


def drain(sockets):
    watch = selectors.DefaultSelector()
    for s in sockets:
        watch.register(s, selectors.EVENT_READ)
    while True:
        for key, _ in watch.select():
            key.fileobj.recv(1 << 18)


@contextlib.contextmanager
def beside(work, *arguments):
    """Another process does this meanwhile."""
    process = multiprocessing.Process(target=work, args=arguments, daemon=True)
    process.start()
    try:
        yield
    finally:
        process.kill()
        process.join()


@contextlib.contextmanager
def prepared(server, op):
    """With the places and the subscribers that a load needs."""
    with contextlib.ExitStack() as stack:
        if op == "geosearch":
            ask(stack.enter_context(connect(server)), "GEOADD", "places", *[w for n in range(10000) for w in (13 + n % 100 / 100, 52 + n // 100 / 100, n)])
        sockets = [stack.enter_context(connect(server)) for _ in range(SUBSCRIBERS.get(op, 0))]
        for s in sockets:
            ask(s, "SUBSCRIBE", "news")
        if sockets:
            stack.enter_context(beside(drain, sockets))
        yield


def requests(op, ops):
    return ops // 10 if op in COSTLY else ops


def measure(server, op, pipeline, ops):
    """CPU per op, rate and latencies of one load on one server."""
    own = (MEMCACHE if server.protocol == "memcache" else OWN).get(op)
    ops = requests(op, ops)
    with prepared(server, op):
        before = server.cpu_us()
        result = own_load(server.port, own, pipeline, ops) if own else resp_load(server.port, op, pipeline, ops)
        result["cpu"] = (server.cpu_us() - before) / ops
    return result


def redis_benchmark(port, op, pipeline, ops, clients):
    return subprocess.Popen(
        ["taskset", "-c", servers.CLIENT_CPU, "redis-benchmark", "-p", str(port), "-c", str(clients),
         "-P", str(pipeline), "-n", str(ops), "-r", str(KEYS)] + RESP[op],
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)


def resp_load(port, op, pipeline, ops):
    """The mix is two generators side by side; its rate is theirs together, its latencies those of the GETs."""
    shares = MIX if op == "mix" else {op: 1}
    began = time.perf_counter()
    running = [redis_benchmark(port, part, pipeline, int(ops * share), int(CLIENTS * share))
               for part, share in shares.items()]
    texts = [p.communicate(timeout=60)[0] for p in running]
    took = time.perf_counter() - began
    if any(p.returncode for p in running):
        raise RuntimeError("redis-benchmark failed")
    result = benchmark_result(texts[0])
    if len(texts) > 1:
        result["ops"] = ops / took
    return result


def benchmark_result(text):
    steps = [(float(p), float(ms)) for p, ms in re.findall(r"([\d.]+)% <= ([\d.]+) milliseconds \(cum", text)]
    summary = re.search(r"avg +min +p50 +p95 +p99 +max\s+([\d. ]+)", text).group(1).split()
    return {"ops": float(re.search(r"throughput summary: ([\d.]+)", text).group(1)),
            "p50": float(summary[2]), "p99": float(summary[4]),
            "p99.9": next(ms for p, ms in steps if p >= 99.9)}


def own_load(port, load, pipeline, ops):
    """CLIENTS connections, each with one batch in flight. Batches are made before, so that the client costs as little as Python can. Replies are
    counted by their lines."""
    request, lines = load[0], pipeline * load[1]
    send = itertools.cycle(["".join(request() for _ in range(pipeline)).encode() for _ in range(min(ops, 200000) // pipeline)])
    watch, latencies, sent = selectors.DefaultSelector(), [], 0
    state = {}
    for _ in range(CLIENTS):
        s = socket.create_connection(("127.0.0.1", port), 10)
        watch.register(s, selectors.EVENT_READ)
        state[s] = [time.perf_counter(), 0]
    began = time.perf_counter()
    for s in state:
        state[s][0] = time.perf_counter()
        s.sendall(next(send))
        sent += pipeline
    done = 0
    while done < sent:
        for key, _ in watch.select(10):
            s, mine = key.fileobj, state[key.fileobj]
            mine[1] += s.recv(65536).count(b"\n")
            if mine[1] < lines:
                continue
            now = time.perf_counter()
            latencies.append((now - mine[0]) * 1e3)
            done += pipeline
            if sent < ops:
                mine[0], mine[1] = now, 0
                s.sendall(next(send))
                sent += pipeline
    took = time.perf_counter() - began
    watch.close()
    for s in state:
        s.close()
    latencies.sort()
    at = lambda share: latencies[min(len(latencies) - 1, int(len(latencies) * share))]
    return {"ops": done / took, "p50": at(.5), "p99": at(.99), "p99.9": at(.999)}


def receive(s, size):
    got = bytearray()
    while len(got) < size:
        part = s.recv(size - len(got))
        if not part:
            raise RuntimeError("the server closed the connection")
        got += part
    return bytes(got)


def receive_until(s, end):
    """Drops replies until the last one ends with these bytes."""
    got = b""
    while not got.endswith(end):
        part = s.recv(1 << 16)
        if not part:
            raise RuntimeError("the server closed the connection")
        got = got[-len(end):] + part


def fill_in_order(server, count, shape, answer):
    """In batches of 1000."""
    with socket.create_connection(("127.0.0.1", server.port), 30) as s:
        for first in range(0, count, 1000):
            s.sendall("".join([shape % n for n in range(first, first + 1000)]).encode())
            if receive(s, len(answer) * 1000) != answer * 1000:
                raise RuntimeError("%s refuses to be filled" % server.name)


def fill_counters(server):
    """By an INCR each."""
    fill_in_order(server, KEYS, "*2\r\n$4\r\nINCR\r\n$16\r\nctr:%012d\r\n", b":1\r\n")


def fill(server, count=KEYS, prefix="key:", value=VALUE, ttl_s=0):
    """COUNT keys in order."""
    memcache = server.protocol == "memcache"
    resp = "*3\r\n$3\r\nSET\r\n$%d\r\n%s%%012d\r\n$%d\r\n%s\r\n" % (len(prefix) + 12, prefix, len(value), value)
    if ttl_s:
        resp = resp.replace("*3", "*5") + "$2\r\nEX\r\n$%d\r\n%d\r\n" % (len(str(ttl_s)), ttl_s)
    shape = "set %s%%012d 0 0 %d\r\n%s\r\n" % (prefix, len(value), value) if memcache else resp
    fill_in_order(server, count, shape, b"STORED\r\n" if memcache else b"+OK\r\n")


def fill_flagged(server):
    fill_in_order(server, KEYS, "set key:%%012d 1 0 64\r\n%s\r\n" % VALUE, b"STORED\r\n")


def fill_tagged(server):
    """A thousand keys in a row have the same tag, of 16 bytes."""
    with connect(server) as s:
        for first in range(0, KEYS, 1000):
            s.sendall("".join(resp("SET", "key:%012d" % n, VALUE, "TAG", "tag:%012d" % first) for n in range(first, first + 1000)).encode())
            if receive(s, 5000) != b"+OK\r\n" * 1000:
                raise RuntimeError("%s refuses to be filled" % server.name)


def fill_lists(server, size, length=100000):
    """KEYS items of so many bytes, in lists of this length."""
    with connect(server) as s:
        for first in range(0, KEYS, 1000):
            words = ["RPUSH", "list:%d" % (first // length)] + [("%0*d" % (size, n))[-size:] for n in range(first, first + 1000)]
            s.sendall(("*%d\r\n" % len(words) + "".join("$%d\r\n%s\r\n" % (len(w), w) for w in words)).encode())
            answer = b":%d\r\n" % (first % length + 1000)
            if receive(s, len(answer)) != answer:
                raise RuntimeError("%s refuses to be filled" % server.name)


def fill_streams(server, length=100000):
    """KEYS entries with a field and a value of 12 bytes, in streams of this length. The ids differ in length, so an ECHO ends each batch."""
    with connect(server) as s:
        for first in range(0, KEYS, 1000):
            name = "stream:%d" % (first // length)
            entry = "*5\r\n$4\r\nXADD\r\n$%d\r\n%s\r\n$1\r\n*\r\n$6\r\nsensor\r\n$12\r\n%%012d\r\n" % (len(name), name)
            s.sendall(("".join([entry % n for n in range(first, first + 1000)]) + "*2\r\n$4\r\nECHO\r\n$3\r\nend\r\n").encode())
            receive_until(s, b"$3\r\nend\r\n")


def connect(server):
    s = socket.create_connection(("127.0.0.1", server.port), 10)
    s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return s


def ask(s, *words):
    """For short replies."""
    s.sendall(resp(*words).encode())
    return s.recv(65536)


def dbsize(s):
    s.sendall(b"DBSIZE\r\n")
    return int(s.recv(64)[1:])


def await_size(s, size, seconds=20):
    until = time.perf_counter() + seconds
    while dbsize(s) != size:
        if time.perf_counter() > until:
            raise RuntimeError("the peer does not converge")


def write_on(port, per_ms):
    """SETs of a thousand keys, per_ms each millisecond, for as long as the process lives."""
    with socket.create_connection(("127.0.0.1", port), 10) as s:
        due, n = time.perf_counter(), 0
        while True:
            batch = "".join("SET paced:%d %s\r\n" % ((n + i) % 1000, VALUE) for i in range(per_ms))
            s.sendall(batch.encode())
            receive(s, 5 * per_ms)
            n, due = n + per_ms, due + .001
            time.sleep(max(0, due - time.perf_counter()))


def writing(server, per_second):
    """Somebody else writes so much meanwhile."""
    return beside(write_on, server.port, per_second // 1000)


def lag_ms(writer, reader, prefix, count=100000):
    """Until DBSIZE elsewhere counts all of a burst: from before its first write, and from its last ack."""
    with connect(reader) as b:
        size = dbsize(b) + count
        began = time.perf_counter()
        fill(writer, count, prefix)
        acked = time.perf_counter()
        await_size(b, size)
        return [(time.perf_counter() - since) * 1e3 for since in (began, acked)]


def lo_bytes():
    """Bytes sent on loopback so far, by anyone."""
    with open("/proc/net/dev") as f:
        line = next(line for line in f if line.strip().startswith("lo:"))
    return int(line.split(":")[1].split()[8])
