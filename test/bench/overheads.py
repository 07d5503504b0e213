"""The memory that a checkpoint takes under writes, and the bytes of a session between regions, beside Redis: make bench-overheads.

README.md has the method."""
import contextlib
import json
import pathlib
import random
import re
import statistics
import subprocess
import time

import redis

import loads
import servers
from peaks import CPUS, MB, until

KEYS, ROUNDS = 5000000, 3
RATES, SECONDS = (100, 2000), 5  # sessions a second
PAGES = ("/", "/cart", "/checkout", "/search?q=lamp", "/account/orders", "/products/garden/chairs")


def memory(pid: int) -> int:
    """Includes the child that Redis forks. A page that both share counts once."""
    total = 0
    for each in pid, *pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            total += sum(int(kb) << 10 for kb in re.findall(r"^Pss: +(\d+)", pathlib.Path(f"/proc/{each}/smaps_rollup").read_text(), re.M))
    return total


def checkpoint(name: str) -> str:
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(servers.Server(name, cpus=CPUS))
        stack.callback(server.kill)
        loads.fill(server, KEYS)
        load = ["redis-benchmark", "-p", str(server.port), "-r", str(KEYS), "-n", str(100 * KEYS), "-P", "16", *loads.RESP["set"]]
        writer = stack.enter_context(subprocess.Popen(load, stdout=subprocess.DEVNULL))
        stack.callback(writer.kill)
        client = stack.enter_context(redis.Redis("127.0.0.1", server.port))
        time.sleep(2)
        before = peak = memory(server.process.pid)
        began = time.monotonic()
        client.bgsave()
        while client.info("persistence")["rdb_bgsave_in_progress"]:
            peak = max(peak, memory(server.process.pid))
            time.sleep(0.05)
        if client.info("persistence")["rdb_last_bgsave_status"] != "ok" or writer.poll() is not None:
            raise RuntimeError(f"{name}: the checkpoint or the writer has failed")
        return f"{(peak - before) / MB:.0f} MB on top of {before / MB:.0f}, in {time.monotonic() - began:.1f} s"


def session(rng: random.Random) -> tuple[str, str]:
    """As express-session stores a user who is logged in."""
    user = rng.randrange(10 ** 6)
    cookie = {"originalMaxAge": 1800000, "expires": f"2027-01-09T10:{user % 60:02}:{user % 59:02}.{user % 1000:03}Z", "secure": True,
              "httpOnly": True, "path": "/", "sameSite": "lax"}
    content = {"cookie": cookie, "csrfSecret": rng.randbytes(12).hex(),
               "passport": {"user": {"id": user, "email": f"user{user}@example.com"}},
               "locale": rng.choice(("en-GB", "de-DE", "ja-JP")), "recent": rng.sample(PAGES, 3),
               "cart": [{"product": rng.randrange(5000), "quantity": rng.randrange(1, 4)} for _ in range(rng.randrange(4))]}
    return "sess:" + rng.randbytes(16).hex(), json.dumps(content, separators=(",", ":"))


def sessions(count: int) -> list[tuple[str, str]]:
    rng = random.Random(count)
    return [session(rng) for _ in range(count)]


def loopback_bytes(name: str, rate: int, has_peer: bool) -> float:
    """For each session, with the client's traffic."""
    regions = [["--region", region] if name == "anneal" else [] for region in ("eu", "us")]
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(servers.Server(name, options=regions[0], cpus=CPUS))
        client = stack.enter_context(redis.Redis("127.0.0.1", first.port))
        if has_peer:
            stack.enter_context(servers.Server(name, [first.port], regions[1], cpus=CPUS))
            until("the servers are linked", lambda: client.set("linked", 1) and client.wait(1, 100))
            time.sleep(2)
        written = sessions(rate * SECONDS)
        before, began = loads.lo_bytes(), time.monotonic()
        for count, (key, value) in enumerate(written):
            time.sleep(max(0, began + count / rate - time.monotonic()))
            client.set(key, value, ex=1800)
        if time.monotonic() - began > 1.1 * SECONDS:
            raise RuntimeError(f"the client is too slow for {rate} sessions a second")
        until("the peer has all sessions", lambda: not has_peer or client.wait(1, 100))
        return (loads.lo_bytes() - before) / len(written)


def main() -> None:
    print(servers.version("redis"))
    for name in ("anneal", "redis") * ROUNDS:
        print(f"{name}: a checkpoint of {KEYS:,} keys under writes takes {checkpoint(name)}", flush=True)
    print(f"a session's name and value have {statistics.mean(len(key + value) for key, value in sessions(1000)):.0f} bytes")
    for rate in RATES:
        for name in "anneal", "redis":
            each = loopback_bytes(name, rate, has_peer=True) - loopback_bytes(name, rate, has_peer=False)
            print(f"{name}: at {rate} a second, a session takes {each:.0f} bytes between regions", flush=True)


if __name__ == "__main__":
    main()
