"""Faults: how planted.txt is read, and copies of the sources in which one of them is planted.

    python3 test/faults/plant.py        says which texts of planted.txt no longer occur in the sources (make lint)
"""
import collections
import os
import pathlib
import re
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
LIST = pathlib.Path(__file__).with_name("planted.txt")
FOLDERS = ("core", "lattice", "gossip", "persist", "net", "sim", "test")

Change = collections.namedtuple("Change", "path old new")  # texts, each a list of lines
Fault = collections.namedtuple("Fault", "name what test changes")  # test: that notices it


def read_list(text):
    faults = []
    for number, line in enumerate(text.splitlines(), 1):
        try:
            read_line(faults, line)
        except (IndexError, ValueError):
            sys.exit("%s:%d: a fault has no such line, or not here: %s" % (LIST.relative_to(ROOT), number, line))
    return faults


def read_line(faults, line):
    if head := re.fullmatch(r"(\w+): (.+)", line):
        faults.append(Fault(head[1], head[2], "", []))
    elif test := re.fullmatch(r"  noticed by (.+)", line):
        faults[-1] = faults[-1]._replace(test=test[1])
    elif path := re.fullmatch(r"  (\w+/\S+)", line):
        faults[-1].changes.append(Change(path[1], [], []))
    elif old := re.fullmatch(r"    - (.+)", line):
        if faults[-1].changes[-1].new:
            faults[-1].changes.append(Change(faults[-1].changes[-1].path, [], []))
        faults[-1].changes[-1].old.append(old[1])
    elif new := re.fullmatch(r"    \+ (.+)", line):
        faults[-1].changes[-1].new.append(new[1])
    elif line and line[0] != "#":
        raise ValueError(line)


def read_sources():
    """The text of each source, by its path."""
    paths = [path for folder in FOLDERS for path in (ROOT / folder).rglob("*.[ch]")]
    paths += [ROOT / "net/frontend/http" / name for name in ("page.html", "page.css", "page.js")]  # the build puts them into the server
    paths += [*ROOT.glob("test/**/*.mk"), *ROOT.glob("net/**/*.mk")]
    return {str(path.relative_to(ROOT)): path.read_text() for path in paths + [ROOT / "Makefile"]}


def changed(sources, changes):
    """(the files that differ, by path; what is wrong with the changes). Indentation does not matter."""
    files, errors = {}, []
    for path, old, new in changes:
        text = files.get(path, sources.get(path, ""))
        found = list(re.finditer(r"\n\s*".join(re.escape(line.strip()) for line in old), text))
        if old and len(found) == 1:
            files[path] = text[:found[0].start()] + "\n".join(new) + text[found[0].end():]
        else:
            errors.append("%s has this text %d times, not once: %s" % (path, len(found) if old else 0, " ".join(old)))
    return files, errors


def check(faults, sources):
    errors = ["%s is listed twice" % name for name, count in collections.Counter(f.name for f in faults).items() if count > 1]
    for fault in faults:
        if fault.test not in ("simulator", "simulated groups", "simulated SSDs", "simulated leaves", "simulated races", "simulated ordering", "kept seeds") and "test/unit/%s.c" % fault.test not in sources:
            errors.append("%s: there is no test %r" % (fault.name, fault.test))
        errors += ["%s: %s" % (fault.name, error) for error in changed(sources, fault.changes)[1]]
        if not fault.changes:
            errors.append("%s changes nothing" % fault.name)
    return errors


class DoesNotCompile(Exception):
    pass


class Tree:
    """A copy of the sources with a build of its own. Only what a fault changes is compiled again."""

    def __init__(self, path, sources, options="-O2", warnings="-w", sanitizer=""):
        self.path, self.sources, self.options, self.warnings, self.sanitizer = path, sources, options, warnings, sanitizer
        self.written = {}
        for file in path.rglob("*.[ch]") if path.exists() else []:
            if str(file.relative_to(path)) not in sources:
                file.unlink()
        self.write({})

    def write(self, files):
        """Makes the copy equal to the sources with these files in place of theirs."""
        for name, text in {**self.sources, **files}.items():
            file = self.path / name
            if name not in self.written and file.exists():
                self.written[name] = file.read_text()
            if self.written.get(name) != text:
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(text)
                self.written[name] = text

    def build(self, targets, jobs=1):
        env = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "MAKELEVEL", "MFLAGS")}
        command = ["make", "-s", "-j%d" % jobs, "-C", self.path, "BUILD=build", "SAN=" + self.sanitizer, "LTO=", "OPT=-DLOCKS_CHECKED", "SANFLAGS=" + self.options,
                   "WARN=" + self.warnings, "NNG=%s" % (ROOT / "build/nng"), "HEADERS=%s" % (ROOT / "build/headers")]
        made = subprocess.run(command + ["build/" + target for target in targets], env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if made.returncode:
            raise DoesNotCompile(made.stdout[-1000:])

    def copy(self, path):
        shutil.rmtree(path, ignore_errors=True)
        shutil.copytree(self.path, path, symlinks=True)
        return Tree(path, self.sources, self.options, self.warnings, self.sanitizer)


if __name__ == "__main__":
    wrong = check(read_list(LIST.read_text()), read_sources())
    if wrong:
        sys.exit("\n".join(wrong + ["Adapt test/faults/planted.txt to the sources."]))
