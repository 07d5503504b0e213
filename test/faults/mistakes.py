"""Small mistakes that can be made in a line of C. Some do not compile; chance.py takes others in their place."""
import collections
import random
import re
import zlib

FOLDERS = ("core", "lattice", "gossip", "persist", "net")
Mistake = collections.namedtuple("Mistake", "path line function kind old new start end text key")
# old and new are whole lines; text replaces the characters of the file from start to end; key stays the same when other lines change

INSIDE = r"(?:[^()]|\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\))*"  # with up to three levels of brackets
NAME = r"&?[a-z_](?:\w|\.|->)*"
# Each kind has a pattern, and a function from the texts of the pattern's groups to what replaces the first group.
KINDS = {
    "comparison turned round": (r" (<=|>=|==|!=|<|>) ", {"<": ">", ">": "<", "<=": ">=", ">=": "<=", "==": "!=", "!=": "=="}.get),
    "bound off by one": (r" (<=|>=|<|>|[-+] 1)[ );\],]", lambda text: {"<": "<=", ">": ">=", "<=": "<", ">=": ">"}.get(text, "")),
    "condition negated": (rf"\b(?:if|while) \(({INSIDE})\)", lambda condition: f"!({condition})"),
    "statement left out": (rf"^ +(?!return|else)(\*?{NAME}(?:\[.*\])?(?:\({INSIDE}\)| [-+|&]?= [^;]*|\+\+|--)); *$", lambda _: ""),
    "arguments exchanged": (rf"\w\((?:[^()]*, )?(({NAME}), ({NAME}))[,)]", lambda _, first, second: f"{second}, {first}"),
    "error ignored": (rf"\bif \(({INSIDE})\) (?:return (?:false|NULL|-1|status|STATUS_ERR\w+);|goto|r->bad = true)", lambda condition: f"({condition}) && 0"),
}


def only_code(text):
    """The text with spaces in place of comments, and quotes in place of the letters of strings."""
    blank = lambda found: re.sub(r"[^\n]", " " if found[0][0] == "/" else '"', found[0])
    return re.sub(r"""/\*.*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'""", blank, text, flags=re.S)


def mistakes_in(path, text):
    function, end, seen = "", 0, collections.Counter()
    for number, (line, code) in enumerate(zip(text.split("\n"), only_code(text).split("\n")), 1):
        start, end = end, end + len(line) + 1
        if head := re.match(r"(?:\w.*?[ *])?((?!__)\w+)\(", code):
            function = head[1]
        if code.startswith("#") or code.endswith("\\") or "assert" in code:
            continue
        for kind, (pattern, change) in KINDS.items():
            for found in re.finditer(pattern, code):
                groups = [line[found.start(i + 1):found.end(i + 1)] for i in range(len(found.groups()))]
                new = line[:found.start(1)] + change(*groups) + line[found.end(1):]
                if new != line:
                    seen[function, line, new] += 1
                    key = zlib.crc32(f"{path} {function} {line} {new} {seen[function, line, new]}".encode())
                    yield Mistake(path, number, function, kind, line, new, start + found.start(1), start + found.end(1), change(*groups), key)


def shipped(sources, prefixes=()):
    return [path for path in sorted(sources) if path.endswith(".c") and path.startswith(tuple(prefixes or FOLDERS))]


def described(mistake):
    """As harmless.txt has it."""
    return f"{mistake.path} {mistake.function}\n  - {mistake.old.strip()}\n  + {mistake.new.strip()}\n"


def choose(sources, seed, prefixes):
    """All mistakes in the shipped code, in the order that the seed gives them. The place of a mistake depends on its own text only, so a seed
    chooses nearly the same ones after the sources have changed."""
    seen, places = collections.Counter(), {}
    for mistake in (mistake for path in shipped(sources, prefixes) for mistake in mistakes_in(path, sources[path])):
        text = mistake.path + mistake.old + mistake.new
        seen[text] += 1
        places[mistake] = random.Random(f"{seed} {seen[text]} {text}").random()
    return sorted(places, key=places.get)


def planted(sources, mistake):
    """The file that differs, by its path."""
    lines = sources[mistake.path].split("\n")
    lines[mistake.line - 1] = mistake.new
    return {mistake.path: "\n".join(lines)}
