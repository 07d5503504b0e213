"""make bench ONLY=rest: GET over HTTP, beside GET over RESP on the same node, and beside webdis in front of Redis."""
import contextlib
import json
import pathlib
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

import loads
import report
import servers
import spread

TURNS, PIPELINE = 3, 100
RESP_OPS = {1: 100_000, PIPELINE: 1_000_000}
# The headers of @upstash/redis 1.41 on Node, with the sync token of an earlier write.
HEADERS = {"Authorization": "Bearer bench:" + "5" * 64, "Content-Type": "application/json", "Connection": "keep-alive", "Accept": "*/*",
           "Upstash-Telemetry-Runtime": "node@v20.20.2", "Upstash-Telemetry-Platform": "unknown", "Accept-Language": "*",
           "Upstash-Telemetry-Sdk": "@upstash/redis@v1.41.1", "Sec-Fetch-Mode": "cors", "User-Agent": "node",
           "Accept-Encoding": "gzip, deflate", "Pragma": "no-cache", "Cache-Control": "no-cache"}
# wrk prepares its requests first, so that the generator spends no time on them. The bodies come from a file.
SCRIPT = """local all, at = {}, 0
function init(args) for body in io.lines(args[2]) do all[#all + 1] = wrk.format("POST", args[1], nil, body) end end
function request() at = at % #all + 1 return all[at] end
"""


def post(port: int, body: list[str]) -> bytes:
    text = json.dumps(body)
    with socket.create_connection(("127.0.0.1", port)) as s:
        s.sendall(f"POST / HTTP/1.0\r\nAuthorization: {HEADERS['Authorization']}\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
        return s.makefile("rb").read()


def wrk(folder: str, port: int, path: str, bodies: list[str], sync_token: str) -> Callable[[], tuple[int, float]]:
    """Returns a function that runs the load, and returns its number of requests and their rate."""
    script, lines = pathlib.Path(folder, "load.lua"), pathlib.Path(folder, f"{port}{path.replace('/', '-')}")
    script.write_text(SCRIPT)
    lines.write_text("\n".join(bodies))
    headers = [word for name, value in {**HEADERS, "Upstash-Sync-Token": sync_token}.items() for word in ("-H", f"{name}: {value}")]
    command = ["taskset", "-c", servers.CLIENT_CPU, "wrk", "-t1", f"-c{loads.CLIENTS}", "-d2s", "-s", str(script), *headers,
               f"http://127.0.0.1:{port}", "--", path, str(lines)]

    def run() -> tuple[int, float]:
        said = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        found = re.search(r"(\d+) requests in.*Requests/sec: +([\d.]+)", said, re.S)
        if not found or "Non-2xx" in said or "Socket errors" in said:
            raise RuntimeError(said)
        return int(found[1]), float(found[2])
    return run


@contextlib.contextmanager
def webdis(folder: str, redis_port: int) -> Iterator[tuple[int, int]]:
    """Yields its port and its process id. It has one thread, on the core of Redis."""
    port, config = servers.free_port(), pathlib.Path(folder, "webdis.json")
    config.write_text(json.dumps({"redis_host": "127.0.0.1", "redis_port": redis_port, "http_host": "127.0.0.1", "http_port": port,
                                  "threads": 1, "daemonize": False, "verbosity": 0, "logfile": f"{folder}/webdis.log"}))
    with subprocess.Popen(["setpriv", "--pdeathsig", "TERM", "taskset", "-c", servers.SERVER_CPU, "webdis", str(config)]) as process:
        try:
            time.sleep(0.5)
            yield port, process.pid
        finally:
            process.kill()


def cpu_us(pids: list[int]) -> float:
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids) * 1e6


def over_resp(node: Any, depth: int) -> Callable[[], tuple[int, float]]:
    return lambda: (RESP_OPS[depth] // depth, loads.resp_load(node.port, "get", depth, RESP_OPS[depth])["ops"] / depth)


def measure(figures: report.Figures) -> None:
    port = servers.free_port()
    options = "--rest-port", str(port), "--user", f"bench on >{'5' * 64} ~* &* +@all"
    with servers.Server("anneal", options=options) as node, servers.Server("redis") as redis, tempfile.TemporaryDirectory() as folder:
        loads.fill(node)
        loads.fill(redis)
        token = re.findall(r"Sync-Token: (\S+)", post(port, ["SET", "written", "1"]).decode())[0]
        keys = [loads.any_key() for _ in range(200_000)]
        gets, paths = [f'["get","{key}"]' for key in keys], [f"GET/{key}" for key in keys]
        batches = [f"[{','.join(gets[at:at + PIPELINE])}]" for at in range(0, len(gets), PIPELINE)]
        ours = [node.process.pid]
        with webdis(folder, redis.port) as (their_port, pid):
            contestants = [("HTTP GET", "anneal", ours, wrk(folder, port, "/", gets, token)),
                           ("HTTP GET", "anneal over RESP", ours, over_resp(node, 1)),
                           ("HTTP GET", "webdis", [pid, redis.process.pid], wrk(folder, their_port, "/", paths, token)),
                           (f"HTTP pipeline of {PIPELINE}", "anneal", ours, wrk(folder, port, "/pipeline", batches, token)),
                           (f"HTTP pipeline of {PIPELINE}", "anneal over RESP", ours, over_resp(node, PIPELINE))]
            for figure, system, pids, run in spread.in_turns(contestants, TURNS):
                before = cpu_us(pids)
                requests, rate = run()
                figures.add(figure + " cpu", "us", system, (cpu_us(pids) - before) / requests)
                figures.add(figure + " requests", "/s", system, rate)
