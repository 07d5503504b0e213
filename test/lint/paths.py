"""Prints the paths in comments and pages that name no file or folder of the project. A path may be the end of a longer one."""
import os
import pathlib
import re
import sys

SKIPPED = {".git", "build", "corpus", "node_modules", "__pycache__"}
TOPS = "core|lattice|gossip|net|persist|sim|test"
PATH = re.compile(rf"(?<![\w./$<*:@~-])((?:\.\./)*[\w-]+(?:/[\w.-]+)*\.(?:c|h|py|sh|mk|md)|(?:{TOPS})(?:/[a-z_0-9]+)+)(?![\w/*(=-]|\.\w)")
COMMENTS = {".c": r"/\*.*?\*/", ".h": r"/\*.*?\*/", ".py": r'""".*?"""|(?<!\S)# [^\n]*',
            ".sh": r"(?<!\S)# [^\n]*", ".mk": r"#[^\n]*", ".md": r".+"}
FOREIGN = {"arm_acle.h", "cmocka.h", "raft.h", "t_zset.c", "doc/protocol.md", "doc/workloads.md"}  # files of other projects


def walk():
    for folder, folders, names in os.walk("."):
        yield from (pathlib.Path(folder, name) for name in sorted(folders + names))
        folders[:] = sorted(set(folders) - SKIPPED)


def endings(paths):
    return {"/".join(path.parts[at:]) for path in paths for at in range(len(path.parts))}


def stale(text, suffix, known):
    """Yields each path with its line."""
    for comment in re.finditer(COMMENTS[suffix], text, re.S):
        for found in PATH.finditer(comment[0]):
            if found[1].replace("../", "") not in known:
                yield text.count("\n", 0, comment.start() + found.start()) + 1, found[1]


def main():
    paths = list(walk())
    known = endings(paths) | FOREIGN
    example = '#include "x.h"\n/* see core/mem.h, mem.c and gone.c,\n * in net/none. */'
    assert list(stale(example, ".c", known)) == [(2, "gone.c"), (3, "net/none")], "the check misses its example"
    found = [(path, *one) for path in paths if path.suffix in COMMENTS and path.is_file()
             for one in stale(path.read_text(errors="replace"), path.suffix, known)]
    for path, line, name in found:
        print(f"{path}:{line}: there is no {name}. Correct the path, or add a file of another project to FOREIGN in test/lint/paths.py")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
