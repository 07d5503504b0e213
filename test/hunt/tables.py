"""Reads the tables of excuses.md and known-failures.md."""
import collections
import pathlib
import re

HERE = pathlib.Path(__file__).resolve().parent
KNOWN_DEFECTS = 1  # the section of known-failures.md
KnownFailure = collections.namedtuple("KnownFailure", "name commit command")


def quoted(cell):
    return re.findall(r"`([^`]+)`", cell)


def rows(name, table=0):
    """The cells of each row below the head of the table in one section of the page."""
    section = (HERE / name).read_text().split("\n## ")[table]
    lines = [line for line in section.splitlines() if line.startswith("|")]
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines[2:]]


def excuses(test):
    return [quoted(names)[0] for of, names, case, _ in rows("excuses.md") if of == test and case != "never drawn"]


def pairs_never_drawn(test):
    """`a` + `b`, `c` stands for two pairs."""
    lists = [quoted(names) for of, names, case, _ in rows("excuses.md") if of == test and case == "never drawn"]
    return {tuple(sorted((first, other))) for first, *others in lists for other in others}


def known_failures():
    return [KnownFailure(name, commit, *quoted(command)) for name, _, _, commit, command in rows("known-failures.md", KNOWN_DEFECTS)]
