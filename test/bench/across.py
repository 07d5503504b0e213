"""How long things take from one node to another on this machine, in microseconds: make bench-across.

Times begin before the request is sent, and end when the other client has its reply. So they include a round trip of this Python client, which the first
line shows. There is a pause before each try, so that all threads sleep, as they do on a quiet node."""
import time

import loads
import servers

TRIES, ANY_CPU = 2000, "0,1"


def show(what, once, before=lambda: None):
    took = []
    for n in range(TRIES):
        before()
        time.sleep(0.002)
        began = time.perf_counter()
        once(n)
        took.append((time.perf_counter() - began) * 1e6)
    took.sort()
    print("%-60s half within %4.0f, 99 %% within %5.0f" % (what, took[TRIES // 2], took[TRIES * 99 // 100]), flush=True)


def passing(a, b, request):
    def once(_):
        a.sendall(request)
        b.recv(4096)
        a.recv(4096)
    return once


def publish(name, first, second):
    with loads.connect(first) as a, loads.connect(second) as b:
        loads.ask(a, "SET", "link", "up")
        loads.await_size(b, 1)
        show(name + ": PING", lambda _: (a.sendall(b"PING\r\n"), a.recv(64)))
        loads.ask(b, "SUBSCRIBE", "news")
        show(name + ": PUBLISH until a subscriber of another node has it", passing(a, b, b"PUBLISH news hello\r\n"))


def push(first, second):
    with loads.connect(first) as a, loads.connect(second) as b:
        show("anneal: RPUSH until BLPOP on another node has the item", passing(a, b, b"RPUSH jobs one\r\n"), lambda: b.sendall(b"BLPOP jobs 0\r\n"))


def fetch(large, small):
    """The small node has room for about a twentieth of the values."""
    with loads.connect(small) as b:
        loads.ask(b, "CONFIG", "SET", "maxmemory", "4mb", "maxmemory-policy", "allkeys-lru")
        time.sleep(2)
        loads.fill(large, 40000, value="v" * 1000)
        time.sleep(3)

        def once(n):
            b.sendall(b"GET key:%012d\r\n" % n)
            assert len(b.recv(4096)) > 1000
        show("anneal: GET of a value that comes from another node", once)


for kind in "redis", "anneal":
    with servers.Server(kind, cpus=ANY_CPU) as one, servers.Server(kind, [one.port], cpus=ANY_CPU) as two:
        publish(kind, one, two)
        if kind == "anneal":
            push(one, two)
            fetch(one, two)
