"""Counts the instructions of common commands with callgrind: instructions.py SERVER [OTHER-SERVER ...], or make bench-instructions.

Each server runs twice, with few and with many commands in pipelines of 16 on 1,000 keys. The difference is what the commands cost.
Only the parsing and running of requests is counted, since the work of timers grows with the time that a run takes.
Loads that end in -PEER count the merging of deltas on a second node instead. GET-LEAF counts hits on a leaf.
Loads that end in -MEMBER count the requests of a node that has a peer, and those that end in -DELTA its encoding of deltas.
Loads that end in -RULE run beside a rule of cache-keys for other keys.
ONLY=GET,GET-USER in the environment chooses among the loads."""
import os
import re
import socket
import subprocess
import sys
import tempfile
import time

import loads
import servers

FEW, MANY = 4000, 20000
# A request is its words, and the lines of its reply. In the words, `n` counts the requests, `key` repeats after 1,000, and `mixed` has no order.
GET, GETEX = (["GET", "key:%(key)012d"], 2), (["GETEX", "key:%(key)012d", "EX", "3600"], 2)
SET, SET_EX = (["SET", "key:%(key)012d", loads.VALUE], 1), (["SET", "key:%(key)012d", loads.VALUE, "EX", "3600"], 1)
INCR, EXPIRE = (["INCR", "ctr:%(key)012d"], 1), (["EXPIRE", "ctr:%(key)012d", "3600"], 1)
SET_NEW = (["SET", "new:%(n)012d", loads.VALUE], 1)
HSET = (["HSET", "hash:%(key)012d", "field", loads.VALUE], 1)
HSET_NEW = (["HSET", "new:%(n)012d", *(word for i in range(5) for word in (f"field{i}", f"value{i:05d}"))], 1)
LPUSH, RPUSH_10 = (["LPUSH", "list", "item:%(n)012d"], 1), (["RPUSH", "list", *(f"item:{i:05d}" for i in range(10))], 1)
ZADD, XADD = (["ZADD", "scores", "%(mixed)d", "member:%(mixed)012d"], 1), (["XADD", "readings", "*", "sensor", "%(n)012d"], 2)
ADD, LOCK = (["SET", "new:%(n)012d", loads.VALUE, "NX", "EX", "3600"], 1), (["SET", "lock:%(n)012d", "holder", "NX", "EX", "3600"], 1)
DEL, RPOP = (["DEL", "new:%(n)012d"], 1), (["RPOP", "list"], 2)
SCRIPT = (["EVAL", "return redis.call('incr', KEYS[1])", "1", "ctr:%(key)012d"], 1)
# The requests that prepare each key, and last the one that is counted.
LOADS = {"GET": [SET, GET], "SET": [SET, SET], "INCR": [SET, INCR],
         "SET-EX": [SET_EX, SET_EX], "GETEX": [SET_EX, GETEX], "INCR-EX": [INCR, EXPIRE, INCR],
         "SET-NEW": [SET_NEW], "HSET": [HSET, HSET], "HSET-NEW-5": [HSET_NEW], "LPUSH": [LPUSH], "RPUSH-10": [RPUSH_10], "ZADD": [ZADD], "XADD": [XADD],
         "SET-NX": [ADD], "LOCK": [LOCK], "DEL": [SET_NEW, DEL], "RPOP": [LPUSH, RPOP], "SCRIPT": [SCRIPT, SCRIPT],
         "SET-PEER": [SET, SET], "SET-EX-PEER": [SET_EX, SET_EX], "DEL-PEER": [SET_NEW, DEL],
         "GET-MEMBER": [SET, GET], "SET-MEMBER": [SET, SET], "SET-EX-MEMBER": [SET_EX, SET_EX], "DEL-MEMBER": [SET_NEW, DEL],
         "DEL-ABSENT-MEMBER": [DEL], "DEL-DELTA": [SET_NEW, DEL],
         "GET-USER": [SET, GET], "SET-USER": [SET, SET], "GET-LEAF": [SET, GET, GET], "GET-RULE": [SET, GET], "SET-RULE": [SET, SET]}
# The rules for loads that end in -USER. The keys fit the last pattern.
USER = ["on", ">secret", "+@read", "+@write", "~session:*", "%R~shared:*", "~key:*"]


def connect(port):
    for _ in range(600):
        try:
            s = socket.create_connection(("127.0.0.1", port), 60)
            if loads.ask(s, "PING").startswith(b"+"):
                return s
        except OSError:
            pass
        time.sleep(0.1)
    sys.exit("the server does not answer")


def nth(words, n):
    numbers = {"n": n, "key": n % 1000, "mixed": n * 7919 % 1000003}
    return loads.resp(*(word % numbers for word in words))


def send(s, request, count, then):
    words, lines = request
    for first in range(0, count, 16):
        s.sendall("".join(nth(words, n) for n in range(first, first + 16)).encode())
        left = 16 * lines
        while left:
            left -= s.recv(65536).count(b"\n")
        then(s)


def has_option(binary, name):
    return name in subprocess.run([binary, "--help"], capture_output=True, timeout=60).stdout


def log_in(s):
    for request in (["ACL", "SETUSER", "app", *USER], ["AUTH", "app", "secret"]):
        s.sendall(loads.resp(*request).encode())
        if s.recv(4096) != b"+OK\r\n":
            sys.exit("the server refuses the user")


def await_peer(s):
    while loads.ask(s, "WAIT", "1", "1000") != b":1\r\n":
        pass


def run_load(s, name, count):
    """A peer gets each pipeline before the next, so that it merges the same deltas in each run."""
    then = await_peer if name.endswith(("-PEER", "-DELTA")) else lambda s: None
    if name.endswith("-MEMBER"):
        loads.ask(s, "SET", "met", "1")
        await_peer(s)
    if name.endswith("-USER"):
        log_in(s)
    if name.endswith("-RULE") and loads.ask(s, "CONFIG", "SET", "cache-keys", "cache:") != b"+OK\r\n":
        sys.exit("the server refuses the rule")
    for request in LOADS[name][:-1]:
        send(s, request, MANY if LOADS[name][-1] in (DEL, RPOP) else 1000, then)
    send(s, LOADS[name][-1], count, then)


def commands_of(binary, name, ports, folder):
    """The first server is counted."""
    if name.endswith("-LEAF"):
        leaf = [binary, "--port", str(ports[0]), "--threads", "1", "--maxmemory", "256mb", "--upstream", f"127.0.0.1:{ports[1]}",
                "--upstream-timeout-ms", "60000"]
        return [leaf, servers.anneal(binary)(ports[1], folder, [])]
    return [servers.anneal(binary)(port, tempfile.mkdtemp(dir=folder), [p for p in ports if p != port]) for port in ports]


def instructions(binary, name, count):
    ports = [servers.free_port() for _ in range(1 + name.endswith(("-PEER", "-LEAF", "-MEMBER", "-DELTA")))]
    counted = {"PEER": "read_deltas", "DELTA": "delta_write*"}.get(name.split("-")[-1], "resp_client_data")
    with tempfile.TemporaryDirectory() as folder:
        commands = commands_of(binary, name, ports, folder)
        toggles = [f"--toggle-collect={counted}{suffix}" for suffix in ("", ".lto_priv.?")]  # the linker renames static functions
        commands[0][:0] = [*servers.CALLGRIND, *toggles, "--callgrind-out-file=build/callgrind." + name]
        processes = [subprocess.Popen(command, stderr=subprocess.PIPE, text=True) for command in commands]
        try:
            with connect(ports[0]) as first, connect(ports[-1]) as last:
                run_load(last if name.endswith("-PEER") else first, name, count)
        finally:
            for process in processes:
                process.terminate()
        outputs = [process.communicate()[1] for process in processes]
        return int(re.search(r"Collected : (\d+)", outputs[0])[1]) or sys.exit(f"{binary} does not call {counted}")


for server in sys.argv[1:]:
    names = [name for name in os.environ.get("ONLY", "").split(",") if name] or LOADS
    names = [name for name in names if not name.endswith("-USER") or has_option(server, b"aclfile")]
    names = [name for name in names if not name.endswith("-LEAF") or has_option(server, b"upstream")]
    names = [name for name in names if not name.endswith("-RULE") or has_option(server, b"cache-keys")]
    costs = {name: (-instructions(server, name, FEW) + instructions(server, name, MANY)) / (MANY - FEW) for name in names}
    print(server, *("%s %.0f" % cost for cost in costs.items()), sep="   ", flush=True)
