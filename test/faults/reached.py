"""The file in which programs note the switches that they ask (switches.c). As a plugin of pytest, this reads the file after each case."""
import json
import os
import re

SIZE = 1 << 20
reports = []


def take(path):
    """The numbers of the switches that were asked since the last call."""
    with open(path, "r+b") as file:
        numbers = [found.start() for found in re.finditer(b"\1", file.read())]
        file.seek(0)
        file.write(bytes(SIZE))
    return numbers


def pytest_runtest_logreport(report):
    reports.append(report)


def pytest_runtest_logfinish(nodeid):
    case = nodeid.split("::", 1)[1], not any(r.failed for r in reports), sum(r.duration for r in reports), take(os.environ["REACHED"])
    with open(os.environ["REACHED"] + ".cases", "a") as file:
        print(json.dumps(case), file=file)
    reports.clear()
