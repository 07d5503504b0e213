"""The server's CPU for a command with TLS, beside Redis; and the growth of the process for each client that has not logged in."""
import contextlib
import os
import pathlib
import resource
import statistics
import subprocess
import sys
import tempfile

from spread import in_turns, ratio

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration"))
from certificates import Authority  # noqa: E402
from servers import NEWER, NO_DISK, Server, free_port, until  # noqa: E402
from test_tls import Node, hello  # noqa: E402

REDIS = NEWER["redis"] if os.path.exists(NEWER["redis"]) else "redis-server"
ROUNDS = int(os.environ.get("ROUNDS") or 6)
CLIENTS = 20
STRANGERS = 2000


def cpu_ns(pid):
    return sum(int(task.read_text().split()[0]) for task in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat"))


def run_ns(ca, pid, port, command, depth, count):
    before = cpu_ns(pid)
    subprocess.run(["redis-benchmark", "-h", "127.0.0.1", "-p", str(port), *ca.tool_options(), "-t", command, "-P", str(depth),
                    "-c", str(CLIENTS), "-r", "10000", "-n", str(count), "-q"], check=True, capture_output=True, timeout=120)
    return cpu_ns(pid) - before


def cost_us(ca, pid, port, command, depth):
    """Subtracts a run of little more than the handshakes. Their cost depends on the key exchange that each server's OpenSSL is set to."""
    few, more = CLIENTS * depth, 10000 if depth == 1 else 128000
    return (run_ns(ca, pid, port, command, depth, few + more) - run_ns(ca, pid, port, command, depth, few)) / more / 1000


def compare(ca):
    port = free_port()
    redis = Server([REDIS, "--port", "0", "--tls-port", str(port), "--bind", "127.0.0.1", "--save", "",
                    *ca.server_options()], port, ca.folder)
    try:
        with Node(ca, "--threads", "1", *NO_DISK) as node:
            servers = (node.nodes[0].pid(), node.at["tls-port"]), (redis.pid(), port)
            for command, depth in ("set", 1), ("get", 1), ("set", 16), ("get", 16):
                costs = {server: [] for server in servers}
                for server in in_turns(servers, ROUNDS):
                    costs[server].append(cost_us(ca, *server, command, depth))
                ours, theirs = map(statistics.median, costs.values())
                print(f"{command} P{depth}: {ours:.2f} us, Redis {theirs:.2f} us, ratio {ratio(*costs.values())}", flush=True)
    finally:
        redis.stop()


def weigh(ca, name, count, connect, data, after_a_record=b""):
    with Node(ca, "--requirepass", "apple") as node, contextlib.ExitStack() as held:
        admin = node.client(password="apple")
        before = admin.info()["used_memory_rss"]
        for _ in range(count):
            s = held.enter_context(connect(node))
            s.sendall(data)
            os.write(s.fileno(), after_a_record)
        until(lambda: node.client(password="apple").ping())  # behind all the others
        print(f"{name}: {(admin.info()['used_memory_rss'] - before) / count / 1000:.1f} kB", flush=True)


def main():
    subprocess.run([REDIS, "--version"], check=True)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory(prefix="anneal-bench-") as folder:
        ca = Authority(folder)
        context = ca.context()
        compare(ca)
        weigh(ca, "Redis client, silent", STRANGERS, lambda node: node.plain("port"), b"")
        weigh(ca, "Redis client, 4 kB of a request", STRANGERS, lambda node: node.plain("port"), b"x" * 4000)
        weigh(ca, "memcached client, 4 kB of a login", STRANGERS, lambda node: node.plain("memcached-port"),
              b"set k 0 0 4000\r\n" + b"x" * 3990)
        weigh(ca, "TLS, silent", STRANGERS, lambda node: node.secure(context), b"")
        weigh(ca, "TLS, 4 kB and most of a record", 1000, lambda node: node.secure(context), b"x" * 4000, b"\x17\3\3\x40\0" + bytes(16000))
        weigh(ca, "TLS, half a handshake", 500, lambda node: node.plain("tls-port"), hello(ca))


if __name__ == "__main__":
    main()
