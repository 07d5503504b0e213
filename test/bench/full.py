"""Two nodes get new keys at full speed, first with room and then with maxmemory: full.py [SECONDS [DEPTH OF PIPELINES]], or make bench-full."""
import subprocess
import sys
import time

import redis

import servers

SECONDS, DEPTH, MOST = int((sys.argv[1:] or [30])[0]), (sys.argv[2:] or ["16"])[0], 256 << 20
LOAD = ["timeout", str(SECONDS + 60), "redis-benchmark", "-q", "-P", DEPTH, "-c", "20", "-n", "2000000000", "-r", "2000000000", "-d", "256", "-t", "set", "-p"]


def run(seconds, options):
    """Returns the SETs a second in the second half of the time."""
    with servers.Server("anneal", options=options, cpus="0") as a, servers.Server("anneal", [a.port], options, cpus="1") as b:
        clients = [redis.Redis(port=s.port) for s in (a, b)]
        done = lambda: sum(c.info("stats")["total_commands_processed"] for c in clients)
        time.sleep(4)  # until they know each other's limits
        empty, used, grown = a.rss(), 0, 0
        loads = [subprocess.Popen(LOAD + [str(s.port)], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for s in (a, b)]
        try:
            for _ in range(2):
                began, before = time.monotonic(), done()
                while time.monotonic() < began + seconds / 2:
                    time.sleep(0.2)
                    used = max(used, *(c.info("memory")["used_memory"] for c in clients))
                    grown = max(grown, a.rss() - empty, b.rss() - empty)
            rate = (done() - before) / (time.monotonic() - began)
            assert all(load.poll() is None for load in loads), "a node has refused a write"
        finally:
            for load in loads:
                load.terminate()
                load.wait()
        unit = MOST if options else used
        print("%s: %.0f SETs a second. used_memory was %d MB at most (%.3f), and a process grew by %d MB (%.3f), in the end %.3f"
              % ("full" if options else "with room", rate, used >> 20, used / unit, grown >> 20, grown / unit, (a.rss() - empty) / unit), flush=True)
        return rate


with_room = run(6, [])
print("full nodes take %.2f as many writes" % (run(SECONDS, ["--maxmemory", str(MOST), "--maxmemory-policy", "allkeys-lru"]) / with_room))
