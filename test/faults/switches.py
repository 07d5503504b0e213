"""Rewrites the shipped code so that it contains all mistakes at once, each behind a switch.

    if (len > max) return false;      becomes about      if (((len > max) != (len == max ? SWITCH(1) : SWITCH(2))) && !SWITCH(3)) return false;

A switch is only asked where its mistake would change something: SWITCH(1), for `>=`, when both sides are equal. The program notes which switches
it has asked (switches.c). A test *reaches* these mistakes, and cannot notice any other."""
import collections
import functools
import hashlib
import pickle
import re
import subprocess

import mistakes
import plant

FOLDER = plant.ROOT / "build/chance"
STRICT = "-Werror=incompatible-pointer-types -Werror=int-conversion"  # the compiler of a normal build notices these
ROOM = 2048  # for the switches of a file
OWN_LINES = 100000  # a call with exchanged arguments gets a line number from here on, so that an error of the compiler names it
HEAD = """extern unsigned char switch_reached[1 << 20]; extern int switch_on;
#define SWITCH(n) (__builtin_expect(!switch_reached[n], 0) && (switch_on == (n) || !(switch_reached[n] = 1)))
#line 1
"""
ENDS_OPERAND = re.compile(r"[,;?:{}]|&&|\|\||\s[&|^]\s|=\s|\breturn\b")
Wrap = collections.namedtuple("Wrap", "start end before after")


def operand_end(code, at, step):
    """Where the operand of a comparison ends, to the right of `at` (step 1) or to its left (-1)."""
    depth = 0
    while True:
        depth += step * ((code[at] in "([") - (code[at] in ")]"))
        if depth < 0:
            return at + (step < 0)
        if not depth and (found := ENDS_OPERAND.match(code, at)):
            return at if step > 0 else found.end()
        at += step


def bracket(code, at, step):
    """The bracket that encloses `at`, to its right or left."""
    depth = 0
    while (depth := depth + step * ((code[at] == "(") - (code[at] == ")"))) >= 0:
        at += step
    return at


def wraps_for(m, number, bound, text, code):
    """Returns the texts to put around the code of mistake m. If m turns a `>` round, `bound` is the switch that makes the same `>` a `>=`."""
    old, switch = text[m.start:m.end], f"SWITCH({number})"
    if m.kind == "comparison turned round":
        start, end = operand_end(code, m.start - 1, -1), operand_end(code, m.end, 1)
        if bound is None:
            return [Wrap(start, end, " ((", f") != {switch})")]
        a, b = f"left{number}", f"right{number}"
        return [Wrap(start, end, f" ({{ __auto_type {a} = (0,", f"); ({a} {old} {b}) != ({a} == {b} ? SWITCH({bound}) : {switch}); }})"),
                Wrap(m.start, m.end, "); /*", f"*/ __auto_type {b} = (0,")]
    if m.kind == "bound off by one":
        return [] if m.text else [Wrap(m.end - 1, m.end, "(", f" - {switch})")]
    if m.kind == "arguments exchanged":
        start, end = bracket(code, m.start - 1, -1), bracket(code, m.end, 1) + 1
        start -= len(re.search(r"(\w|\.|->)+$", code[max(0, start - 100):start])[0])
        call, line = text[start:m.start] + m.text + text[m.end:end], code.count("\n", 0, start) + 1
        return [Wrap(start, end, f"({switch} ?\n#line {OWN_LINES + 100 * (number % ROOM)}\n{call}\n#line {line}\n: ", ")")]
    around = {"condition negated": ("!(", f") == {switch}"), "error ignored": ("((", f") && !{switch})"), "statement left out": (f"if ({switch}) ; else ", "")}
    return [Wrap(m.start, m.end, *around[m.kind])]


def rewritten(text, numbered):
    code, bounds = mistakes.only_code(text), {m.start: number for number, m in numbered.items() if m.kind == "bound off by one"}
    inner = lambda item: item[1].kind not in ("statement left out", "condition negated", "error ignored")
    wraps = [wrap for number, m in sorted(numbered.items(), key=inner) for wrap in wraps_for(m, number, bounds.get(m.start), text, code)]
    wraps.sort(key=lambda wrap: wrap.start - wrap.end)  # outer ones first
    insertions = sorted([(w.start, 1 + i, w.before) for i, w in enumerate(wraps)] + [(w.end, -i, w.after) for i, w in enumerate(wraps)])
    places = [0] + [at for at, _, _ in insertions]
    return HEAD + "".join(text[last:at] + new for last, (at, _, new) in zip(places, insertions)) + text[places[-1]:]


def lines_with_errors(text):
    command = f"cc -std=gnu23 -fsyntax-only -fno-diagnostics-show-caret {STRICT} -I. -Ibuild/nng/usr/include -Ibuild/headers/parsers/usr/include $(pkg-config --cflags lua5.1) -xc -"
    said = subprocess.run(command, shell=True, cwd=plant.ROOT, input=text, capture_output=True, text=True).stderr
    errors = re.findall(r"^.*: error: .*\n(?:.*in expansion of macro.*\n)*", said, re.M)
    return [[int(line) for line in re.findall(r"^<stdin>:(\d+)", error, re.M)] for error in errors]


def with_switches(path, text, first):
    """(the new text, its mistakes by the numbers of their switches). Switches that do not compile are left out, such as those in the size of an array."""
    kept = FOLDER / "switches" / hashlib.sha1(f"{path} {first} {text} {version()}".encode()).hexdigest()
    if not kept.exists():
        numbered = dict(enumerate(mistakes.mistakes_in(path, text), first))
        assert len(numbered) <= ROOM
        while errors := lines_with_errors(new := rewritten(text, numbered)):
            calls = {first + (line - OWN_LINES) // 100 for lines in errors for line in lines if line >= OWN_LINES}
            bad = calls or {number for number, m in numbered.items() if m.line in errors[0]}
            if not bad & numbered.keys():
                raise plant.DoesNotCompile(f"{path}, line {errors[0]}")
            numbered = {number: m for number, m in numbered.items() if number not in bad}
        keep(kept, (new, numbered))
    return pickle.loads(kept.read_bytes())


@functools.cache
def version():
    return "".join(plant.LIST.with_name(name).read_text() for name in ("switches.py", "mistakes.py"))


def keep(file, value):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.with_suffix(".new").write_bytes(pickle.dumps(value))
    file.with_suffix(".new").rename(file)


def put_into(sources, pool):
    """(the sources with switches, all mistakes by the numbers of their switches)"""
    paths = mistakes.shipped(sources)
    files = list(pool.map(with_switches, paths, [sources[path] for path in paths], range(0, len(paths) * ROOM, ROOM)))
    texts = {**sources, **{path: text for path, (text, _) in zip(paths, files)}, "core/switches.c": sources["test/faults/switches.c"]}
    return texts, {number: m for _, numbered in files for number, m in numbered.items()}
