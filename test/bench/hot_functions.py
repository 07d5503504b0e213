"""Prints net/server/hot_functions.txt: hot_functions.py SERVER. Build that server with OPT=-Og LTO=, so that few functions are inlined."""

import collections
import pathlib
import re
import socket
import subprocess
import sys
import tempfile
import textwrap
import time

import loads
import servers

ROUNDS = 1000
REQUESTS = ["SET s# value", "SET s# other", "GET s#", "GET absent", "DEL s#", "SET t# value EX 100", "SET t# other EX 100",
            "GETEX t# EX 200", "MULTI", "INCR c#", "EXPIRE c# 100 NX", "EXEC", "INCR c#", "HSET h# field value", "HGET h# field", "PING"]


def connect(port: int) -> socket.socket:
    for _ in range(600):
        s = socket.socket()
        if s.connect_ex(("127.0.0.1", port)) == 0 and loads.ask(s, "PING").startswith(b"+"):
            return s
        s.close()
        time.sleep(0.1)
    sys.exit("the server does not answer")


def send_requests(s: socket.socket) -> None:
    """The node gets so many keys that it prefetches them."""
    loads.ask(s, "EVAL", "for i = 1, 70000 do redis.call('set', i, i) end", "0")
    loads.ask(s, "ECHO", "the count begins")
    for n in range(ROUNDS):
        for request in REQUESTS:
            loads.ask(s, *request.replace("#", str(n)).split())


def calls_in(profile: str) -> collections.Counter[str]:
    """Leaves out calls into libraries, which name their file with cob=."""
    calls: collections.Counter[str] = collections.Counter()
    for part in re.split(r"(?m)^ob=", profile)[1:]:
        if ".so" not in part.partition("\n")[0]:
            for library, name, count in re.findall(r"(?m)^(cob=.*\n)?(?:cfi=.*\n)?cfn=([A-Za-z]\w*).*\ncalls=(\d+)", part):
                calls[name] += 0 if library else int(count)
    return calls


def main() -> None:
    port = servers.free_port()
    with tempfile.TemporaryDirectory() as folder:
        callgrind = ["valgrind", "--tool=callgrind", "--compress-strings=no", "--zero-before=cmd_echo", "--separate-threads=yes",
                     f"--callgrind-out-file={folder}/calls"]
        with subprocess.Popen(callgrind + servers.anneal(sys.argv[1])(port, folder, []), stdout=sys.stderr) as server:
            try:
                with connect(port) as s:
                    send_requests(s)
            finally:
                server.terminate()
        threads = [calls_in(path.read_text()) for path in pathlib.Path(folder).glob("calls-*")]
    calls = max(threads, key=lambda thread: thread["cmd_get"])
    print("# The linker puts these functions side by side. test/bench/hot_functions.py prints this file. Outdated names do no harm.")
    names = {"run", *(name for name, count in calls.items() if count >= ROUNDS)}  # the event loop is called only once
    print(textwrap.fill(" ".join(sorted(names)), 140))


if __name__ == "__main__":
    main()
