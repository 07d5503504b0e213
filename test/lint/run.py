"""Runs the linters on each source that older.txt does not list, and installs those that are missing.

    run.py -- FLAGS           all of them; FLAGS are the compiler's           make lint
    run.py --quick            all but clang-tidy                              make lint QUICK=1
    run.py --deep             the analyzer follows more paths, in tests too   make lint DEEP=1
    run.py --install          only installs them
    run.py --format           lays the C files out                            make format

A check that has passed leaves a stamp in build/lint. It is run again when the file, a header of it, or the linter's settings change."""
import argparse
import collections
import concurrent.futures
import functools
import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import sys

OLDER = pathlib.Path("test/lint/older.txt")
STAMPS = pathlib.Path("build/lint")
BATCH = 30
TIDY = "clang-tidy-22"  # older ones cannot read C23
SETTINGS = {"clang-format": ".clang-format", TIDY: ".clang-tidy", "flake8": ".flake8"}
# Steps of the static analyzer in one function. Its own limit of 225,000 takes seven times as long.
FEWER_PATHS = ["-Xclang", "-analyzer-config", "-Xclang", "max-nodes=10000"]
WITHOUT_ANALYZER = "--checks=-clang-analyzer-*"  # it takes three quarters of the time for a test
# Huge pages for its heap save clang-tidy a tenth of its time.
os.environ.setdefault("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216")


def language(path):
    """c, python, shell, or None. A file without a suffix is known by its first line."""
    if path.suffix:
        return {".c": "c", ".h": "c", ".py": "python", ".sh": "shell"}.get(path.suffix)
    with path.open("rb") as file:
        program = re.match(rb"#!.*\b(sh|bash|python3)\b", file.readline(100))
    return program and ("python" if program[1] == b"python3" else "shell")


def sources():
    for folder, folders, names in os.walk("."):
        folders[:] = sorted(set(folders) - {".git", "build", "corpus", "node_modules"})
        yield from (path for path in (pathlib.Path(folder, name) for name in sorted(names)) if path.is_file() and language(path))


def commands(path, flags, is_deep):
    """The file goes after the first word. Each linter's name is also that of its Debian package."""
    if language(path) == "c":
        checks = [WITHOUT_ANALYZER] * (path.parts[0] == "test" and not is_deep)
        return [(TIDY, "--quiet", *checks, "--", "-xc", *flags), ("clang-format", "--dry-run", "--Werror")]
    if language(path) == "python":
        return [("flake8", "--jobs=1")] + [("mypy", "--cache-dir=/dev/null")] * (path.parts[0] != "test")
    return [("shellcheck", "--format=gcc")]


@functools.cache
def digest_of(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


@functools.cache
def includes_of(path):
    named = (pathlib.Path(name.decode()) for name in re.findall(rb'(?m)^#include "(.+?)"', path.read_bytes()))
    return [header for header in named if header.is_file()]


def with_headers(path, found):
    if path not in found:
        found.add(path)
        for header in includes_of(path):
            with_headers(header, found)
    return found


@functools.cache
def stamp_of(path, command):
    tool = command[0]
    read = sorted(with_headers(path, set())) if tool == TIDY else [path]
    read += [pathlib.Path(SETTINGS[tool])] if tool in SETTINGS else []
    digest = hashlib.sha256(repr((command, os.stat(shutil.which(tool)).st_mtime, [digest_of(file) for file in read])).encode())
    return STAMPS / f"{path}.{tool}", digest.hexdigest()


def has_passed(path, command):
    stamp, digest = stamp_of(path, command)
    return stamp.exists() and stamp.read_text() == digest


def batches(checks):
    """Starting a linter takes longer than checking most files. clang's analyzer keeps state between files, so each source runs alone."""
    shared = collections.defaultdict(list)
    for path, command in checks:
        if command[0] == TIDY and path.suffix == ".c":
            yield [path], command
        else:
            shared[command].append(path)
    for command, paths in shared.items():
        yield from ((paths[at:at + BATCH], command) for at in range(0, len(paths), BATCH))


def check(paths, command):
    """Returns the number of files that fail."""
    done = subprocess.run([command[0], *paths, *command[1:]], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    if done.returncode and len(paths) > 1:
        return sum(check([path], command) for path in paths)
    if done.returncode:
        said = f"{paths[0]}: not laid out by .clang-format: run make format" if command[0] == "clang-format" else done.stdout.strip()
        print(said, flush=True)
        return 1
    for stamp, digest in (stamp_of(path, command) for path in paths):
        stamp.parent.mkdir(parents=True, exist_ok=True)
        stamp.write_text(digest)
    return 0


def install(tools):
    missing = sorted(tool for tool in tools if not shutil.which(tool))
    if missing and subprocess.run(["sh", "net/package/deps/packages.sh", *missing]).returncode:
        sys.exit(1)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--deep", action="store_true")
    parser.add_argument("--install", action="store_true")
    parser.add_argument("--format", action="store_true")
    parser.add_argument("flags", nargs="*")
    args = parser.parse_args()
    older = {pathlib.Path(line) for line in OLDER.read_text().splitlines() if line and not line.startswith("#")}
    gone = [path for path in sorted(older) if not path.exists()]
    if gone:  # a moved file would count as new, and be laid out anew
        sys.exit("\n".join(f"{OLDER}: {path} is gone. Write its new path there if it has moved, else delete its line." for path in gone))
    new = [path for path in sources() if path not in older]
    if args.format:
        install(["clang-format"])
        return subprocess.run(["clang-format", "-i", *(path for path in new if language(path) == "c")]).returncode
    flags = args.flags + ([] if args.deep else FEWER_PATHS)
    checks = [(path, command) for path in new for command in commands(path, flags, args.deep) if not (args.quick and command[0] == TIDY)]
    install({command[0] for _, command in checks})
    if args.install:
        return 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        failed = sum(pool.map(lambda batch: check(*batch), batches(each for each in checks if not has_passed(*each))))
    print(f"lint: {len(checks) - failed} passed, {failed} failed")
    return failed > 0


if __name__ == "__main__":
    sys.exit(main())
