"""leaf_outages: subscribers, blocked readers and client-side caches of several libraries go through the outages of one leaf.

With CONTROL=path/to/redis-server (7.4 or later), they go through the same outages of a Redis. OUTAGE_S makes each outage longer."""
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time

from story import HERE, tell

ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.insert(0, os.path.join(ROOT, "test", "integration"))
from leaves import Leaf, Wire, connect  # noqa: E402
from servers import PATIENCE, SERVER, Server, free_port, until  # noqa: E402
from slow_links import spawn  # noqa: E402

CONTROL, OUTAGE_S = os.environ.get("CONTROL"), float(os.environ.get("OUTAGE_S", 1))
READERS = {"blpop": "BLPOP KEY 0", "bzpopmin": "BZPOPMIN KEY 0.5", "xread": "XREAD BLOCK 0 STREAMS KEY $",
           "xreadgroup": "XREADGROUP GROUP g c BLOCK 5000 STREAMS KEY >"}
ROLES = ["subscribe", "psubscribe", "events", *READERS]
NODE = ["node", f"{HERE}/outages/clients.js"]
NEW_PYTHON = f"{ROOT}/build/conda/redis-py/bin/python"
LIBRARIES = {"ioredis5": (NODE, [*ROLES, "ssubscribe"]), "ioredis": (NODE, [*ROLES, "ssubscribe"]),
             "redis": (NODE, [*ROLES, "ssubscribe", "cache"]), "bullmq": (NODE, ["worker"]),
             "redis-py-debian": ([sys.executable, f"{HERE}/outages/clients.py"], ROLES)}
if os.path.exists(NEW_PYTHON):
    LIBRARIES["redis-py"] = [NEW_PYTHON, f"{HERE}/outages/clients.py"], [*ROLES, "ssubscribe", "cache"]


class Library:
    """A process with a client for each role. It prints the role and the value of all that they get."""

    def __init__(self, name, port):
        command, self.roles = LIBRARIES[name]
        self.name, self.lines = name, []
        self.process = subprocess.Popen([*command, name, str(port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        spawn(self._read)

    def _read(self):
        for line in self.process.stdout:
            self.lines.append(line)

    def lacking(self, word):
        assert self.process.poll() is None, f"{self.name} has crashed before '{word}'"
        have = {line.split()[0] for line in self.lines if word in line}
        return [f"{self.name}:{role}" for role in self.roles if role not in have]


def reach_all(hub, libraries, word):
    """Sends the word until each client has it. The cached key changes only once."""
    deadline = time.monotonic() + 30 * PATIENCE
    hub.set("price", word)
    while lacking := [key for library in libraries.values() for key in library.lacking(word)]:
        assert time.monotonic() < deadline, f"'{word}' does not reach {lacking}"
        batch = hub.pipeline(False).publish("news", word).execute_command("SPUBLISH", "news", word).set(word, 1)
        for key in lacking:
            if key.endswith("blpop"):
                batch.lpush(key, word)
            elif key.endswith("bzpopmin"):
                batch.zadd(key, {word: 0})
            elif "xread" in key:
                batch.xadd(key, {"word": word})
            elif key.endswith("worker"):
                print(word, file=libraries["bullmq"].process.stdin, flush=True)
        batch.execute()
        time.sleep(0.1)


def story(*_):
    with contextlib.ExitStack() as stack:
        port, directory = free_port(), stack.enter_context(tempfile.TemporaryDirectory(prefix="anneal-test-"))
        hub, wire = connect(port), stack.enter_context(Wire(port))

        def start_hub():
            options = ["--port", str(port), "--bind", "127.0.0.1", "--appendonly", "yes", "--notify-keyspace-events", "E$"]
            server = Server([CONTROL or SERVER, *options, "--dir", directory], port, directory)
            stack.callback(server.stop)
            until(lambda: not hub.info("persistence")["loading"])
            return server

        def end_outage(word, end):
            if leaf:
                leaf.await_state("offline")
            time.sleep(OUTAGE_S)
            end()
            reach_all(hub, libraries, word)

        first = start_hub()
        wire.cut()
        timeouts = "--upstream-timeout-ms", 2000, "--leaf-stale-ms", 1000
        leaf = None if CONTROL else stack.enter_context(Leaf([wire.port], *timeouts, online=False))
        os.environ.update(READERS=json.dumps(READERS), DIRECT_PORT=str(port))
        libraries = {}
        for name in LIBRARIES:
            hub.xgroup_create(f"{name}:xreadgroup", "g", mkstream=True)
            libraries[name] = Library(name, (leaf or wire).port)
            stack.callback(libraries[name].process.kill)
        until(lambda: all(library.lines or library.process.poll() for library in libraries.values()))
        end_outage("offline-start", wire.heal)
        wire.cut()
        end_outage("refused-link", wire.heal)
        wire.stall()
        end_outage("silent-link", wire.heal)
        first.stop()
        end_outage("hub-restart", start_hub)
    return (f"{sum(len(library.roles) for library in libraries.values())} clients of {', '.join(libraries)} started during an outage, "
            "and recovered from a refused link, a silent link and a restart")


tell(story)
