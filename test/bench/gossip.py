"""What two nodes say to each other: large values, a hot key, idle with a million keys, catching up after a cut."""
import time

import loads
import servers


def ask(s, *words):
    s.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in words))
    head = b""
    while not head.endswith(b"\r\n"):
        head += loads.receive(s, 1)
    if head[:1] != b"$":
        return head[1:-2].decode()
    return loads.receive(s, int(head[1:]) + 2)[:-2].decode()


class Node(servers.Server):
    def __init__(self, join=()):
        super().__init__("anneal", join, ["--enable-debug-command", "yes"])
        self.client = loads.connect(self)

    def ask(self, *words):
        return ask(self.client, *[w.encode() for w in words])

    def sent(self):
        lines = self.ask("INFO", "gossip").splitlines()
        return next(int(line.split(":")[1]) for line in lines if line.startswith("gossip_bytes_sent:"))


def sent(nodes):
    return sum(node.sent() for node in nodes)


def settle(nodes, seconds=30):
    until = time.monotonic() + seconds
    while len({node.ask("ANNEAL", "DIGEST") for node in nodes}) > 1:
        if time.monotonic() > until:
            raise SystemExit("bench: the nodes do not agree")
        time.sleep(0.05)
    time.sleep(1.5)  # acks


def cost_of(nodes, step):
    """Bytes sent by all nodes until they agree and have said so, and how long that took."""
    before, began = sent(nodes), time.monotonic()
    step()
    settle(nodes)
    return sent(nodes) - before, time.monotonic() - began


def send_all(node, requests):
    """In one pipeline; each reply is a line."""
    node.client.sendall(b"".join(requests))
    got = 0
    while got < len(requests):
        got += node.client.recv(1 << 20).count(b"\n")


def increments(node, count):
    send_all(node, [b"*2\r\n$4\r\nINCR\r\n$3\r\nhot\r\n"] * count)


def members(node, first, count, rate):
    """So many PFADDs a second of new members; 0: as fast as they go."""
    requests = [b"*3\r\n$5\r\nPFADD\r\n$8\r\nvisitors\r\n$9\r\n%09d\r\n" % n for n in range(first, first + count)]
    step = 1 if rate else count
    for at in range(0, count, step):
        began = time.monotonic()
        send_all(node, requests[at:at + step])
        if rate:
            time.sleep(max(0, 1 / rate - (time.monotonic() - began)))


def missed(nodes, count, prefix):
    for node in nodes:
        node.ask("DEBUG", "GOSSIP", "PAUSE")
    loads.fill(nodes[0], count, prefix=prefix)
    for node in nodes:
        node.ask("DEBUG", "GOSSIP", "RESUME")


def small_write_ms(nodes):
    """How long a small write takes until the second node shows it."""
    began = time.monotonic()
    nodes[0].ask("SET", "small", str(began))
    while nodes[1].ask("GETRANGE", "small", "0", "-1") != str(began):
        pass
    return (time.monotonic() - began) * 1e3


def large_values(nodes):
    nodes[0].ask("SETRANGE", "large", str(100 << 20), "x")
    waits = [small_write_ms(nodes)]
    while nodes[1].ask("EXISTS", "large") == "0":
        waits.append(small_write_ms(nodes))
    print("%d small writes behind a value of 100 MB: the slowest is shown after %.0f ms" % (len(waits), max(waits)))
    nodes[0].ask("SET", "large", "x" * (1 << 20))
    settle(nodes)
    before, began = sent(nodes), time.monotonic()
    for n in range(4500):
        nodes[0].ask("APPEND", "large", "x" * 20)
        time.sleep(max(0, began + n / 1500 - time.monotonic()))
    took = time.monotonic() - began
    print("%.0f APPENDs a second to 1 MB: %.1f MB a second" % (4500 / took, (sent(nodes) - before) / took / 1e6))
    nodes[0].ask("DEL", "large")
    settle(nodes)


def main():
    nodes = []
    try:
        nodes.append(Node())
        nodes.append(Node([nodes[0].port]))
        time.sleep(2)
        large_values(nodes)
        hot, _ = cost_of(nodes, lambda: increments(nodes[0], 10000))
        wide, _ = cost_of(nodes, lambda: loads.fill(nodes[0], 10000, prefix="wide"))
        print("10,000 INCRs of one key: %d bytes; 10,000 SETs of different keys: %d bytes; ratio %.4f"
              % (hot, wide, hot / wide))
        for first, count, rate in ((0, 20000, 0), (20000, 20000, 1000), (40000, 200000, 0), (240000, 20000, 1000)):
            bytes_, took = cost_of(nodes, lambda: members(nodes[0], first, count, rate))
            print("PFADDs of the members %d to %d, %s: %.0f bytes each" % (first, first + count, "%d a second" % rate if rate else "in a pipeline", bytes_ / count))
        loads.fill(nodes[0])
        settle(nodes)
        before, began = sent(nodes), time.monotonic()
        time.sleep(10)
        print("idle, 1,000,000 keys: %.0f bytes a second, both ways" % ((sent(nodes) - before) / (time.monotonic() - began)))
        bytes_, took = cost_of(nodes, lambda: missed(nodes, 1000, "miss"))
        print("catching up 1,000 of 1,000,000 keys: %d bytes in %.1f s, %.2f times those keys' names and values"
              % (bytes_, took, bytes_ / 1000 / 80))
    finally:
        for node in nodes:
            node.stop()


main()
