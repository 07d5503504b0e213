#!/usr/bin/python3
"""`cluster.py demo`: a story on three nodes, its own or those of run.sh. FIRST_PORT=7001 is the port of the first."""
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
SERVER = os.path.join(ROOT, "build", "anneal-server")
A = int(os.environ.get("FIRST_PORT", 7001))
PORTS = A, B, C = A, A + 1, A + 2
LEAF = A + 3
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def cli(port, *args, check=True):
    done = subprocess.run(["redis-cli", "-p", str(port), *args], capture_output=True, text=True, timeout=20)
    if check and done.returncode:
        raise RuntimeError(done.stderr.strip())
    return done.stdout.strip()


def http_port(port):
    """1000 above the port for clients, or any free one if that is taken."""
    for wanted in port + 1000, 0:
        with socket.socket() as s:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                s.bind(("127.0.0.1", wanted))
                return s.getsockname()[1]
            except OSError:
                continue


def page(port):
    """The address of a node's page."""
    return f"http://127.0.0.1:{cli(port, 'config', 'get', 'http-port').split()[-1]}/"


def start(base, nodes):
    """Into `nodes`. Each has a folder of its own in base; the object store that they share is a folder there, too."""
    for port in PORTS:
        if info(port):
            sys.exit(f"something answers on port {port} already: end it, or use it")
    nodes.clear()
    for port in PORTS:
        directory = os.path.join(base, str(port))
        os.makedirs(directory, exist_ok=True)
        join = ",".join(f"127.0.0.1:{p + 10000}" for p in PORTS)
        nodes.append(subprocess.Popen([SERVER, "--port", str(port), "--http-port", str(http_port(port)), "--dir", directory, "--join", join, "--logfile",
                                       os.path.join(directory, "log"), "--enable-debug-command", "local", "--appendonly", "yes",
                                       "--object-store", "file://" + os.path.join(base, "store")],
                                      start_new_session=True))
    deadline = time.monotonic() + 15
    for node, port in zip(nodes, PORTS):
        while (info(port).get("peers_up"), info(port).get("loading")) != (str(len(PORTS) - 1), "0"):
            if node.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"the node on port {port} did not start; see {base}/{port}/log")
            time.sleep(0.05)


def stop(nodes):
    for node in nodes:
        if node.poll() is None:
            node.send_signal(signal.SIGTERM)
    for node in nodes:
        try:
            node.wait(10)
        except subprocess.TimeoutExpired:
            node.kill()


def info(port):
    try:
        lines = cli(port, "info", check=False).splitlines()
    except subprocess.TimeoutExpired:
        return {}
    return dict(line.split(":", 1) for line in lines if ":" in line)


def show(port, *args):
    """The command and its reply, as one would see them."""
    reply = cli(port, *args)
    print(f"  {port}> {' '.join(args):34} {', '.join(reply.splitlines()) or '(nothing)'}", flush=True)
    return reply


def everywhere(*args):
    replies = [show(port, *args) for port in PORTS]
    return len({tuple(sorted(reply.splitlines())) for reply in replies}) == 1


def lose(base, nodes, title, disks, meanwhile=lambda: True):
    """Whether all that was there is there again."""
    before = cli(PORTS[0], "anneal", "digest")
    print("\n" + title)
    if disks:
        stop(nodes)
    for node in nodes:
        node.kill()
        node.wait()
    for port in disks:
        shutil.rmtree(os.path.join(base, str(port)))
    is_well = meanwhile()
    start(base, nodes)
    agreed()
    return is_well and everywhere("GET", "visits") and everywhere("HGETALL", "user") and cli(PORTS[1], "anneal", "digest") == before


def agreed():
    deadline = time.monotonic() + 20
    while len({cli(port, "anneal", "digest") for port in PORTS}) > 1 and time.monotonic() < deadline:
        time.sleep(0.02)


def look(at, seconds=20):
    """Gives people at a terminal time to look at the page."""
    print(f"\n   On the dashboard: {at}", flush=True)
    if not sys.stdin.isatty() or not sys.stdout.isatty():
        return
    print(f"   (continues in {seconds} s, or at once with Enter)", flush=True)
    if select.select([sys.stdin], [], [], seconds)[0]:
        sys.stdin.readline()


def soon(what):
    deadline = time.monotonic() + 20
    while not what() and time.monotonic() < deadline:
        time.sleep(0.02)


def start_leaf(base):
    if info(LEAF):
        sys.exit(f"something answers on port {LEAF} already: end it, or set FIRST_PORT")
    return subprocess.Popen([SERVER, "--port", str(LEAF), "--http-port", str(http_port(LEAF)), "--logfile", os.path.join(base, "leaf.log"),
                             "--upstream", ",".join(f"127.0.0.1:{port}" for port in PORTS), "--maxmemory", "64mb",
                             "--leaf-stale-ms", "5000 page: 3600000"], start_new_session=True)


def leaf_follows():
    soon(lambda: info(LEAF).get("upstream_online") == "1")
    print("\n4. A leaf connects to one node, and keeps only the keys that its clients read. A change on any node invalidates its copy.")
    show(LEAF, "SET", "page:/", "old")
    first = show(LEAF, "GET", "page:/")
    agreed()
    show(C, "SET", "page:/", "new")
    soon(lambda: cli(LEAF, "get", "page:/") == "new")
    second = show(LEAF, "GET", "page:/")
    look(f"one node has a leaf. The leaf's own dashboard is {page(LEAF)}")
    return (first, second) == ("old", "new")


def leaf_serves_offline():
    soon(lambda: info(LEAF).get("upstream_online") == "0")
    print("   The leaf still serves its copy, and refuses writes:")
    serves = show(LEAF, "GET", "page:/") == "new" and show(LEAF, "SET", "page:/", "newer").startswith("TRYAGAIN")
    print("   The nodes are back:")
    return serves


def demo():
    base, nodes, leaves = tempfile.mkdtemp(prefix="anneal-demo-"), [], []
    try:
        ours = not info(PORTS[0])
        if ours:
            start(base, nodes)
        print(f"Watch the nodes in a browser: {page(A)}, and beside it {page(C)}\n\n1. Three nodes, one state.")
        for key in ("visits", "cart", "user", "greeting"):
            cli(PORTS[0], "del", key)
        show(A, "SET", "visits", "10")
        show(B, "SADD", "cart", "apple", "pear")
        show(C, "HSET", "user", "name", "Ada", "logins", "1")
        agreed()
        look("all nodes have a green sign, and the same data.")
        print("\n2. The nodes are partitioned; each keeps answering, and takes writes to the same keys.")
        for port in PORTS:
            show(port, "DEBUG", "GOSSIP", "PAUSE")
        show(A, "INCRBY", "visits", "1")
        show(B, "INCRBY", "visits", "20")
        show(C, "INCRBY", "visits", "300")
        show(A, "SADD", "cart", "plum")
        show(B, "SREM", "cart", "apple")
        show(C, "SADD", "cart", "apple")
        show(A, "HINCRBY", "user", "logins", "1")
        show(B, "HSET", "user", "city", "London")
        show(C, "HINCRBY", "user", "logins", "1")
        show(A, "SET", "greeting", "hello")
        time.sleep(0.01)
        show(C, "SET", "greeting", "hallo")
        print("\n   They differ:")
        everywhere("GET", "visits")
        look("each node is alone on its side of the partition, and counts the writes that the others lack.")
        print("\n3. They reach each other again.")
        for port in PORTS:
            show(port, "DEBUG", "GOSSIP", "RESUME")
        agreed()
        print("\n   Every increment counts; the added apple wins over the removal it had not seen;\n"
              "   fields merge one by one; of two concurrent SETs the later one is read:")
        agree = [everywhere("GET", "visits"), everywhere("SMEMBERS", "cart"), everywhere("HGETALL", "user"),
                 everywhere("GET", "greeting"), everywhere("ANNEAL", "DIGEST")]
        look("the nodes are together again. \"Conflicts\" has both greetings, and which one is read now.")
        right = cli(A, "get", "visits") == "331" and cli(B, "hget", "user", "logins") == "3"
        leaves.append(start_leaf(base))
        agree.append(leaf_follows())
        agreed()
        if ours:
            agree += [lose(base, nodes, "5. All nodes are killed (kill -9), and started again.", [], leaf_serves_offline),
                      lose(base, nodes, "6. All nodes are stopped, and their disks are lost. The object store is left.", PORTS)]
        print("\nAll three agree, and nothing is lost." if all(agree) and right else "\nTHEY DO NOT AGREE, or something is lost: this is a bug.")
        return 0 if all(agree) and right else 1
    finally:
        stop(leaves + nodes)
        shutil.rmtree(base, ignore_errors=True)


def take_signals():
    """The nodes are in sessions of their own: they end when we end them, also if our terminal is closed (but under nohup)."""
    for number in signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


if __name__ == "__main__":
    take_signals()
    if sys.argv[1:] == ["demo"]:
        sys.exit(demo())
    else:
        sys.exit(__doc__)
