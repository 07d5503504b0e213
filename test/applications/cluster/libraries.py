"""Client libraries in cluster mode, each in a process that runs the commands it is given."""

import json
import os
import subprocess

HERE = os.path.dirname(os.path.abspath(__file__))
PROGRAMS = {name: ["node", f"{HERE}/clients.js", name] for name in ("ioredis", "node-redis", "valkey-glide")}
WITH_TLS = ["node", f"{HERE}/clients.js", "ioredis with TLS"]
CONDA_PYTHON = os.path.join(HERE, "../../../build/conda/redis-py/bin/python")
if os.path.exists(CONDA_PYTHON):  # Debian's redis-py 4.3 never recovers from the loss of a node, also not with Redis
    PROGRAMS["redis-py"] = [CONDA_PYTHON, "-B", f"{HERE}/client.py"]


class Library:
    def __init__(self, program, ports):
        self.process = subprocess.Popen([*program, *map(str, ports)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, commands):
        """The reply and the error of each."""
        print(json.dumps(commands), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())
