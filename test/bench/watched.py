"""Measures what it costs to watch a node, and whether used_memory is right: make bench-watched."""
import http.client
import statistics
import time

import redis

import loads
import servers

TYPES = {"strings": "SET k{n} {v}", "strings that expire": "SET k{n} {v} EX 9999", "strings with a tag": "SET k{n} {v} TAG t", "counters": "INCR k{n}",
         "small hashes": "HSET k{ten} f{n} {v}", "a hash": "HSET k f{n} {v}", "a set": "SADD k {v}{n}", "a sorted set": "ZADD k {n} {v}{n}",
         "a list": "RPUSH k {v}", "a stream": "XADD k 1-1{n} f {v}"}
COUNT = 500000


def get(connection, path):
    began = time.perf_counter()
    connection.request("GET", path)
    response = connection.getresponse()
    assert response.status == 200, path
    return len(response.read()), (time.perf_counter() - began) * 1e3


def share_of_core(server, viewers, seconds=5):
    before = server.cpu_us()
    for tenth in range(10 * seconds):
        for viewer in viewers[tenth % 10::10]:
            get(viewer, "/state.json")
        time.sleep(0.1)
    return (server.cpu_us() - before) / seconds / 1e4


def pages():
    port = servers.free_port()
    with servers.Server("anneal", options=["--http-port", str(port)]) as server, servers.Server("anneal", [server.port]):
        loads.fill(server)
        time.sleep(3)
        viewers = [http.client.HTTPConnection("127.0.0.1", port) for _ in range(10)]
        took = [get(viewers[0], "/metrics")[1] for _ in range(200)]
        print("/metrics with a million keys: half within %.1f ms, all within %.1f" % (statistics.median(took), max(took)))
        print("the page has %d kB" % (sum(get(viewers[0], path)[0] for path in ("/", "/page.js", "/page.css", "/state.json")) // 1000))
        print("the node uses %.2f %% of a core with ten viewers, and %.2f %% with none" % (share_of_core(server, viewers), share_of_core(server, [])))


def memory(name, command):
    with servers.Server("anneal") as server, loads.connect(server) as s:
        client, empty = redis.Redis(port=server.port), server.rss()
        for first in range(0, COUNT, 1000):
            s.sendall("".join(command.format(n=n, ten=n // 10, v=loads.VALUE) + "\r\n" for n in range(first, first + 1000)).encode() + b"PING\r\n")
            while not s.recv(1 << 20).endswith(b"PONG\r\n"):
                pass
        time.sleep(1.5)  # free memory is given back after a second
        used = client.info("memory")["used_memory"]
        print("%-20s used_memory is %.2f of the growth of the process, %d bytes for each" % (name, used / (server.rss() - empty), used / COUNT), flush=True)


pages()
for kind in TYPES.items():
    memory(*kind)
