"""Bytes between two regions of three nodes, beside the same six nodes without regions: text, and random bytes.

Each node takes 300 writes a second. Bytes are those that the kernel has sent on connections between the two groups of nodes."""
import os
import re
import subprocess
import threading
import time

import loads
import servers

SECONDS, WRITES = 10, 300


def crossing_bytes(nodes):
    """The regions of nodes are told by their place: the first three are one."""
    place = {node.process.pid: i // 3 for i, node in enumerate(nodes)}
    gossip = {node.port + above: i // 3 for i, node in enumerate(nodes) for above in (1, 1001)}
    total = 0
    lines = subprocess.run(["ss", "-tniHpO"], capture_output=True, text=True, check=True).stdout.splitlines()
    for line in lines:
        pid, sent, peer = re.search(r"pid=(\d+)", line), re.search(r"bytes_sent:(\d+)", line), re.search(r"127\.0\.0\.1:\d+ +127\.0\.0\.1:(\d+)", line)
        if not pid or not sent or not peer:
            continue
        here, there = place.get(int(pid.group(1))), gossip.get(int(peer.group(1)))
        if here is not None and there is not None and here != there:
            total += int(sent.group(1))
    return total


def text():
    return (b'{"user":"%d","name":"a visitor","cart":["book","lamp","chair"],"seen":"2026-12-17T10:00:00Z"}' % int.from_bytes(os.urandom(3), "big"))[:100]


def write(node, value, seconds):
    with_ = loads.connect(node)
    for i in range(seconds * WRITES):
        v, k = value(), b"session:%d" % int.from_bytes(os.urandom(3), "big")
        with_.sendall(b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n" % (len(k), k, len(v), v))
        loads.receive(with_, 5)
        time.sleep(max(0, 1 / WRITES - 0.0002))


def measure(regions, value):
    nodes = []
    try:
        for i in range(6):
            options = ["--region", "ab"[i // 3]] if regions else []
            nodes.append(servers.Server("anneal", [n.port for n in nodes], options))
        time.sleep(8)
        before = crossing_bytes(nodes)
        threads = [threading.Thread(target=write, args=(node, value, SECONDS)) for node in nodes]
        for t in threads:
            t.start()
        for t in threads:
            t.join()
        time.sleep(1.5)
        return crossing_bytes(nodes) - before
    finally:
        for node in nodes:
            node.stop()


def main():
    for name, value in (("text", text), ("random bytes", lambda: os.urandom(100))):
        mesh, regions = measure(False, value), measure(True, value)
        print("%s: %d bytes between two regions, %d without regions, ratio %.2f" % (name, regions, mesh, regions / mesh), flush=True)


main()
