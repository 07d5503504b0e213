"""Runs the parts of parts.py, and adds up what passed and failed: N passed, N failed.

    run.py             the quick parts                          make test
    run.py --gate      the parts of the gate that follow        make test-gate
    run.py --all       both, then the rest                      make test-all
    run.py --shaken    tests whose threads pause at random      make test-races

With STRICT=1, as in .ci/run, a test that is skipped has failed, unless the kernel has denied it something."""
import argparse
import collections
import concurrent.futures
import os
import re
import sys
import threading
import time

import parts
from processes import Command, end_commands_on_signals

# A simulated node that runs out of memory never gives its locks back, which the detector of deadlocks would report.
os.environ.setdefault("TSAN_OPTIONS", "detect_deadlocks=0:suppressions=" + os.path.abspath("test/unit/nng-races.supp"))

HANG_S = 3600  # only ends a part that hangs
PROGRESS_S = 15
PYTEST_DOTS = r"^[.sFEx]+ +(?=\[)"
SUMMARY = re.compile(r"(?:[a-z ]+: )?\d+ (?:passed|failed|skipped|seeds)\b")
# Containers deny mounts, namespaces or IPv6, and no installation changes that.
DENIED = re.compile(r"SKIPPED \[(\d+)\] \S+ this machine allows no ")
ALWAYS_SHOWN = re.compile(r"SKIPPED|\d{3,}\.\d+s (?:setup|call|teardown) ")
Result = collections.namedtuple("Result", "name passed failed skipped last_lines")


def counts(code, lines, strict):
    """(passed, failed, skipped). A part that sums nothing up counts as one; one that ends badly without a number has failed once."""
    summary = next(filter(SUMMARY.match, reversed(lines)), "")
    said = {word: int(n) for n, word in re.findall(r"(\d+) (passed|failed|skipped|error|seeds)", summary)}
    failed = said.get("failed", 0) + said.get("error", 0) or int(code != 0)
    passed = said["seeds"] - failed if "seeds" in said else said.get("passed", int(code == 0 and not said))
    skipped = said.get("skipped", 0)
    if not strict:
        return passed, failed, skipped
    denied = sum(int(match[1]) for match in map(DENIED.match, lines) if match)
    return passed, failed + max(0, skipped - denied) or int(not passed), denied


def say(text):
    """One write, since parts run in several threads."""
    print(text + "\n", end="", flush=True)


def show_progress(name, lines, command, every_s):
    while not command.ended.wait(every_s):
        last = lines and lines[-1].strip() or "running"
        say(f"   {name}: {re.sub(PYTEST_DOTS, '', last).strip('[] ')[:100]}")


def run_part(name, text, in_background):
    """The output is printed if the part fails, or with V=1. Else only skipped tests are, and those that took 100 s or more."""
    lines, began = [], time.monotonic()
    command = Command(text, HANG_S, low_priority=in_background)
    threading.Thread(target=show_progress, args=(name, lines, command, PROGRESS_S * (4 if in_background else 1)), daemon=True).start()
    command.wait(lines.append)
    result = Result(name, *counts(command.code, lines, bool(os.environ.get("STRICT"))), lines[-25:])
    shown = [line for line in lines if result.failed or os.environ.get("V") or ALWAYS_SHOWN.match(line)]
    say("".join(shown) + f"== {name}: {result.passed} passed, {result.failed} failed, "
        f"{time.monotonic() - began:.0f} s, {command.cpu_s:.0f} s of CPU time")
    return result


def run_in_turn(some, in_background=False):
    return [run_part(name, text, in_background) for name, text in some if not Command.ending.is_set()]


def run_stages(stages):
    results = []
    for stage in stages:
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            background = pool.submit(run_in_turn, stage.background, True)
            found = run_in_turn(stage.parts) + background.result()
        results += found
        if stage.is_needed and any(result.failed for result in found):
            break
    return results


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for flag, stages in ("--gate", parts.GATE), ("--all", parts.ALL), ("--shaken", parts.SHAKE):
        parser.add_argument(flag, dest="stages", action="store_const", const=stages, default=parts.QUICK)
    stages = parser.parse_args().stages
    end_commands_on_signals()
    say(f"running {sum(len(stage.parts) + len(stage.background) for stage in stages)} parts; V=1 shows their output")
    results = run_stages(stages)
    if Command.ending.is_set():
        return "interrupted"
    for result in results:  # again, since whoever reads a long log begins at its end
        if result.failed:
            print(f"== {result.name} failed, its last lines:\n" + "".join(result.last_lines), end="")
    passed, failed, skipped = (sum(getattr(result, count) for result in results) for count in ("passed", "failed", "skipped"))
    print(f"{passed} passed, {failed} failed" + f", {skipped} skipped" * (skipped > 0))
    return failed > 0


if __name__ == "__main__":
    sys.exit(main())
