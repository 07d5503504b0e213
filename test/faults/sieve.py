"""Tries all mistakes of some files with the quickest tests, and prints the lines whose mistakes are left: make mutants-quick.

This is for writing tests. Mistakes are switched on, not compiled in (switches.py), so most take some milliseconds. A mistake that was noticed is
not tried again; remove build/chance/noticed to begin anew. `make faults` measures: it also runs the slow tests, and the thread sanitizer."""
import argparse
import collections
import itertools
import os

import mistakes
import plant
import suite
import switches

NOTICED = switches.FOLDER / "noticed"


def noticed_by(number, mistake, cases, trees, effort):
    """The name of the first test that fails. Only the address sanitizer notices a leak, or a byte too many."""
    for tree, share, slower in zip(trees, (effort, effort / 6), (1, 4)):
        for test, command, seconds in suite.runs(cases, share):
            if not suite.passes(command, tree, 2 * test.patience_s + 8 * slower * seconds, MISTAKE=str(number), CPU_MS=str(int(slower * (150 + 3000 * seconds)))):
                with NOTICED.open("a") as file:
                    print(mistake.key, test.name, file=file)
                return test.name
    return None


def change_of(m, text):
    if m.kind in ("statement left out", "condition negated", "error ignored"):
        return m.kind
    return f"{text[:m.start].split()[-1][-16:]} [{text[m.start:m.end]} => {m.text}]"


def show(left, text, reaching):
    for function, of_function in itertools.groupby(left, lambda m: m.function):
        print(f" {function}")
        for (line, old), of_line in itertools.groupby(of_function, lambda m: (m.line, m.old)):
            changes = collections.defaultdict(list)
            for m in of_line:
                tests = list(dict.fromkeys(case.test.name for case in reaching[m.key]))
                changes[" ".join(tests[:2]) + f" +{len(tests) - 2}" * (len(tests) > 2) or "UNREACHED"].append(change_of(m, text))
            print(f"  {line} {old.strip()}\n" + "".join(f"      {tests}: {'; '.join(each)}\n" for tests, each in changes.items()), end="")


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--effort", type=float, default=0.3, help="seconds of tests for a mistake; 0 only prints what is left")
    parser.add_argument("--tests", default="", help="names of tests, with commas: only these run")
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    parser.add_argument("paths", nargs="*", help="files or folders; all shipped code if none is named")
    return parser.parse_args()


def main():
    args, sources = parse(), plant.read_sources()
    with suite.workers(args.jobs) as pool:
        tests = [test for test in suite.all_tests() if not args.tests or test.name in args.tests.split(",")]
        plain, numbered, cases = suite.learn(sources, tests, pool)
        sanitized = plant.Tree(switches.FOLDER / "switched-address", plain.sources, "-O0 -fsanitize=address", sanitizer="address")
        if args.effort:
            sanitized.build(suite.targets_of(tests), os.cpu_count())
        cases += [case for test in suite.all_tests() if test.name not in {t.name for t in tests} for case in suite.last_cases_of(test)]
        NOTICED.touch()
        noticed = {int(key): test for key, test in map(str.split, NOTICED.read_text().splitlines())}
        for path in mistakes.shipped(sources, args.paths):
            here = {number: m for number, m in numbered.items() if m.path == path}
            reaching = suite.by_mistake(cases, {m.key for m in here.values()})

            def sift(number):
                m = here[number]
                record = collections.Counter(noticed.get(other.key) for other in here.values())  # tests that noticed much in this file come first
                chosen = sorted((case for case in reaching[m.key] if case.test in tests), key=lambda case: -record[case.test.name])
                noticed[m.key] = noticed_by(number, m, chosen, (plain, sanitized), args.effort)

            list(pool.map(sift, [number for number, m in here.items() if m.key not in noticed]))
            left = [m for m in here.values() if not noticed[m.key]]
            print(f"{path}: {len(here)} mistakes, {len(left)} left, {sum(not reaching[m.key] for m in left)} of them unreached", flush=True)
            show(left, sources[path], reaching)


if __name__ == "__main__":
    main()
