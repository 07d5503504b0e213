"""Looks for new faults with new seeds, for a given time. This is make hunt; README.md says more."""
import argparse
import collections
import concurrent.futures
import os
import pathlib
import re
import subprocess
import sys
import threading
import time

import kinds
import tables
from coverage_report import Coverage
from records import Records, describe

sys.path.append(str(tables.HERE.parent))
from processes import Command, end_commands_on_signals  # noqa: E402

HANG_S, PROGRESS_S = 900, 30


class Hunt:
    def __init__(self, chosen, records):
        self.kinds, self.records, self.lock = chosen, records, threading.Lock()
        self.coverage = {kind.name: Coverage(kind.name) for kind in chosen}
        self.runs, self.failed = collections.Counter(), collections.Counter()
        self.begun, self.ended, self.spent_s = collections.Counter(), collections.Counter(), collections.Counter()

    def share_used(self, kind):
        """A trial that still runs counts as long as the average one."""
        average_s = self.spent_s[kind.name] / self.ended[kind.name] if self.ended[kind.name] else 30
        return self.begun[kind.name] * average_s / kind.share

    def next_trial(self, ends):
        """Each kind gets one trial, however short the time is."""
        with self.lock:
            kind = min(self.kinds, key=self.share_used)
            if Command.ending.is_set() or (time.monotonic() >= ends and self.begun[kind.name]):
                return None
            self.begun[kind.name] += 1
            return kind, next(kind.trials)

    def work(self, worker, workers, ends):
        own_ports = {"PYTEST_XDIST_WORKER": f"gw{worker}", "PYTEST_XDIST_WORKER_COUNT": str(workers)}  # see integration/servers.py
        for kind, trial in iter(lambda: self.next_trial(ends), None):
            lines, began = [], time.monotonic()
            command = Command(trial.command, HANG_S, kind.is_cpu_bound, own_ports).wait(lines.append)
            if not Command.ending.is_set():
                with self.lock:
                    self.note(kind.name, trial, command.code, lines, time.monotonic() - began)

    def note(self, name, trial, code, lines, seconds):
        self.ended[name] += 1
        self.spent_s[name] += seconds
        for line in lines:
            self.coverage[name].read(line)
        failures = self.records.add(name, trial.command, "".join(lines)) if code else []
        for failure in failures:
            print(describe(failure), flush=True)
        self.failed[name] += len(failures)
        self.runs[name] += trial.runs if code in (0, 1) else len(failures)  # a crash leaves the later seeds untried

    def run(self, seconds, workers):
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(workers) as pool:
            futures = [pool.submit(self.work, worker, workers, began + seconds) for worker in range(workers)]
            while concurrent.futures.wait(futures, PROGRESS_S).not_done:
                print(f"{time.monotonic() - began:.0f} of {seconds:.0f} s: {self.progress()}", flush=True)
        for future in futures:
            future.result()

    def progress(self):
        return ", ".join(f"{kind.name} {self.runs[kind.name]}" for kind in self.kinds) + f"; {len(self.records.failures)} failed"

    def report(self):
        lines = [line for kind in self.kinds if kind.has_tally for line in self.coverage[kind.name].report()]
        lines += [f"runs at {self.records.commit}: {self.progress()}", *map(describe, self.records.failures)]
        if self.records.failures:
            lines.append(f"These are recorded in {self.records.file}. Mend each, or add it to test/hunt/known-failures.md.")
        return "\n".join(lines + [f"hunt: {(self.runs - self.failed).total()} passed, {self.failed.total()} failed"])


def replay_known(records):
    known = tables.known_failures()
    for failure in known:
        print(f"{failure.name}: {failure.command}", flush=True)
        lines = []
        code = Command(failure.command, HANG_S).wait(lines.append).code
        if Command.ending.is_set():
            return
        if code:
            print("    fails: " + records.add("known", failure.command, "".join(lines))[0]["log"], flush=True)
        else:
            print("    passes this time, which does not show that it is mended", flush=True)


def build(targets, jobs):
    for target in dict.fromkeys(targets):
        print(f"building {target}", flush=True)
        if subprocess.run(["make", "-s", "--no-print-directory", f"-j{jobs}", f"BUILD={kinds.BUILD}", target]).returncode:
            sys.exit(f"hunt: {target} could not be built")


def duration(text):
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([smh]?)", text)
    if not match:
        raise argparse.ArgumentTypeError(f"'{text}' is no time: write seconds, or a number with a unit, such as TIME=20m or TIME=2h")
    return float(match[1]) * {"m": 60, "h": 3600}.get(match[2], 1)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--time", type=duration, required=True, help="no trial begins after this time; building does not count")
    parser.add_argument("--only", help="kinds of tests, with commas; or known")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="cores to use")
    parser.add_argument("--fuzzers", nargs="+", required=True)
    args = parser.parse_args()
    for name in ("MAKEFLAGS", "TIME", "ONLY"):  # the trials' own make must not take these
        os.environ.pop(name, None)
    by_name = {kind.name: kind for kind in kinds.all_kinds(args.fuzzers)}
    names = list(dict.fromkeys(args.only.split(","))) if args.only else list(by_name)
    is_replay = names == ["known"]
    if not is_replay and not set(names) <= set(by_name):
        parser.error(f"ONLY takes some of {','.join(by_name)}, or known alone")
    build(["all"] if is_replay else [target for name in names for target in by_name[name].targets], args.jobs)
    end_commands_on_signals()
    records = Records(pathlib.Path("build/hunt"))
    if is_replay:
        replay_known(records)
    else:
        hunt = Hunt([by_name[name] for name in names], records)
        print(f"hunting at {records.commit} for {args.time:.0f} s; Ctrl-C ends it with a report", flush=True)
        hunt.run(args.time, args.jobs + args.jobs // 2)  # real nodes often wait
        report = hunt.report()
        (records.folder / "report.txt").write_text(report + "\n")
        print(report)
    return bool(records.failures)


if __name__ == "__main__":
    sys.exit(main())
