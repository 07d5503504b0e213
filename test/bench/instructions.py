"""Counts the instructions of GET, SET and INCR with callgrind: instructions.py SERVER [OTHER-SERVER ...], or make bench-instructions.

Each server runs twice, with few and with many commands in pipelines of 16 on 1,000 keys. The difference is what the commands cost."""
import re
import socket
import subprocess
import sys
import tempfile
import time

import loads
import servers

FEW, MANY = 16000, 176000
LOADS = {"GET": (["GET", "key:%012d"], 2), "SET": (["SET", "key:%012d", loads.VALUE], 1), "INCR": (["INCR", "ctr:%012d"], 1)}


def connect(port):
    for _ in range(600):
        try:
            s = socket.create_connection(("127.0.0.1", port), 60)
            if loads.ask(s, "PING").startswith(b"+"):
                return s
        except OSError:
            pass
        time.sleep(0.1)
    sys.exit("the server does not answer")


def send(s, name, count):
    (command, key, *rest), lines = LOADS[name]
    for first in range(0, count, 16):
        s.sendall("".join(loads.resp(command, key % (n % 1000), *rest) for n in range(first, first + 16)).encode())
        left = 16 * lines
        while left:
            left -= s.recv(65536).count(b"\n")


def instructions(binary, name, count):
    port = servers.free_port()
    with tempfile.TemporaryDirectory() as folder:
        command = ["valgrind", "--tool=callgrind", "--callgrind-out-file=build/callgrind." + name] + servers.anneal(binary)(port, folder, [])
        process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
        try:
            with connect(port) as s:
                send(s, "SET", 1000)
                send(s, name, count)
        finally:
            process.terminate()
        return int(re.search(r"Collected : (\d+)", process.communicate()[1])[1])


for server in sys.argv[1:]:
    print(server, *("%s %.0f" % (name, (-instructions(server, name, FEW) + instructions(server, name, MANY)) / (MANY - FEW)) for name in LOADS), sep="   ")
