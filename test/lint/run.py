"""Runs the linters on each source that older.txt does not list, and installs those that are missing.

    run.py -- FLAGS           all of them; FLAGS are the compiler's      make lint
    run.py --quick            all but clang-tidy                         make lint QUICK=1
    run.py --deep             the analyzer follows more paths            make lint DEEP=1
    run.py --install          only installs them
    run.py --format           lays the C files out                       make format

A check that has passed leaves a stamp in build/lint. It is run again when the file, a header of it, or the linter's settings change."""
import argparse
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
SETTINGS = {"clang-format": ".clang-format", "clang-tidy": ".clang-tidy", "flake8": ".flake8"}
# Steps of the static analyzer in one function. Its own limit of 225,000 takes seven times as long.
FEWER_PATHS = ["-Xclang", "-analyzer-config", "-Xclang", "max-nodes=10000"]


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


def commands(path, flags):
    """Each linter's name is also that of its Debian package."""
    if language(path) == "c":
        return [["clang-tidy", "--quiet", str(path), "--", "-xc", *flags], ["clang-format", "--dry-run", "--Werror", str(path)]]
    if language(path) == "python":
        return [["flake8", str(path)]] + [["mypy", "--cache-dir=/dev/null", str(path)]] * (path.parts[0] != "test")
    return [["shellcheck", "--format=gcc", str(path)]]


@functools.cache
def text_of(path):
    return path.read_bytes()


def with_headers(path, found):
    if path not in found and path.is_file():
        found.add(path)
        for name in re.findall(rb'(?m)^#include "(.+?)"', text_of(path)):
            with_headers(pathlib.Path(name.decode()), found)
    return found


def stamp_of(path, command):
    tool = command[0]
    read = sorted(with_headers(path, set())) if tool == "clang-tidy" else [path]
    read += [pathlib.Path(SETTINGS[tool])] if tool in SETTINGS else []
    digest = hashlib.sha256(repr((command, os.stat(shutil.which(tool)).st_mtime, [text_of(file) for file in read])).encode())
    return STAMPS / f"{path}.{tool}", digest.hexdigest()


def check(path, command):
    stamp, digest = stamp_of(path, command)
    if stamp.exists() and stamp.read_text() == digest:
        return True
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    if done.returncode:
        said = f"{path}: not laid out by .clang-format: run make format" if command[0] == "clang-format" else done.stdout.strip()
        print(said, flush=True)
        return False
    stamp.parent.mkdir(parents=True, exist_ok=True)
    stamp.write_text(digest)
    return True


def install(tools):
    missing = sorted(tool for tool in tools if not shutil.which(tool))
    if missing and subprocess.run(["sh", "test/deps/packages.sh", *missing]).returncode:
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
    checks = [(path, command) for path in new for command in commands(path, flags) if not (args.quick and command[0] == "clang-tidy")]
    install({command[0] for _, command in checks})
    if args.install:
        return 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        passed = list(pool.map(check, *zip(*checks)))
    print(f"lint: {passed.count(True)} passed, {passed.count(False)} failed")
    return not all(passed)


if __name__ == "__main__":
    sys.exit(main())
