"""Reads Markdown: code blocks, links and anchors. README.md in this folder says how blocks are marked."""
import dataclasses
import os
import pathlib
import re
import shlex

ROOT = pathlib.Path(__file__).resolve().parents[2]
README = ROOT / "README.md"
DOCS = sorted((ROOT / "net/docs").glob("*.md"))
PAGES = [README] + DOCS
RECIPES = [ROOT / "net/docs/recipe-sessions.md", ROOT / "net/docs/edge-cache.md"]


@dataclasses.dataclass
class Block:
    line: int
    kind: str
    marks: dict
    lines: list

    @property
    def runs(self):
        return self.kind == "console" and not self.marks


@dataclasses.dataclass
class Step:
    line: int
    command: str
    shown: list


@dataclasses.dataclass
class Library:
    """The section of a page on one library."""
    text: str

    @property
    def options(self):
        return [line for block in split(self.text)[1] if block.kind == "conf" for line in block.lines]

    def item(self, label):
        """The text of the line `- label: text`."""
        text, = re.findall(rf"(?m)^- {label}: (.*)", self.text)
        return text

    def code(self, label):
        """The parts of that line that stand in backticks."""
        return re.findall("`(.+?)`", self.item(label))


def libraries(page):
    """By title. On a page about libraries, each heading of the third level begins the section of one."""
    return {title: Library(text) for title, text in re.findall(r"(?ms)^### ([^\n]+)\n(.*?)(?=^##|\Z)", page.read_text())}


def markdown_files():
    for folder, folders, files in os.walk(ROOT):
        folders[:] = [f for f in folders if f not in (".git", "build", "node_modules", ".pytest_cache")]
        yield from (pathlib.Path(folder, f) for f in files if f.endswith(".md"))


def split(text):
    """The lines outside of fences, with their numbers, and the fenced blocks."""
    prose, blocks, indent = [], [], None
    for number, line in enumerate(text.splitlines(), 1):
        fence = re.fullmatch(r"( *)(?:```|~~~)(.*)", line)
        if fence and indent is None:
            kind, *marks = shlex.split(fence[2]) or [""]
            blocks.append(Block(number, kind, dict(mark.partition("=")[::2] for mark in marks), []))
            indent = len(fence[1])
        elif fence:
            indent = None
        elif indent is None:
            prose.append((number, line))
        else:
            blocks[-1].lines.append(line[indent:])
    if indent is not None:
        raise ValueError(f"line {blocks[-1].line}: the block is not closed")
    return prose, blocks


def steps(block):
    """The commands of a console block, each with the lines that are shown below it."""
    found = []
    for number, line in enumerate(block.lines, block.line + 1):
        if found and found[-1].command.endswith("\\"):
            found[-1].command += "\n" + line
        elif line.startswith("$ "):
            found.append(Step(number, line[2:], []))
        else:
            found[-1].shown.append(re.sub(r"\s{2,}# .*", "", line))
    return found


def matches(shown, output):
    """`...` stands for any text within a line. On a line of its own it stands for any number of lines."""
    pattern = "".join(r"(?:.*\n)*" if line.strip() == "..." else ".*".join(map(re.escape, line.rstrip().split("..."))) + "\n"
                      for line in shown if line.strip())
    return bool(re.fullmatch(pattern, "".join(line.rstrip() + "\n" for line in output.splitlines() if line.strip())))


def mistakes(text):
    """Code that would be left out without saying so, or whose mark is wrong."""
    prose, blocks = split(text)
    found = [f"line {number}: fence this code" for (_, before), (number, line) in zip(prose, prose[1:])
             if not before.strip() and line.startswith(("    ", "\t"))]
    return found + [f"line {block.line}: {why}" for block in blocks if (why := mistake_of(block))]


def mistake_of(block):
    if set(block.marks) - {"file", "tried-by", "untried"} or not all(block.marks.values()):
        return "the marks are file=NAME, tried-by=PATH and untried=REASON"
    if "tried-by" in block.marks and not (ROOT / block.marks["tried-by"]).is_file():
        return block.marks["tried-by"] + " does not exist"
    if block.runs and not "".join(block.lines[:1]).startswith("$ "):
        return "a console block begins with `$ `"
    if block.kind == "text" and any(re.match(r"\$ |sudo |make |redis-cli |anneal-\w+ -", line) for line in block.lines):
        return "a text block holds no commands"
    if block.kind not in ("console", "conf", "text") and not block.marks:
        return "make it console, conf or text, or give it a mark"
    return None


def anchors(text):
    """The names that GitHub gives the headings."""
    found = []
    for _, line in split(text)[0]:
        if heading := re.match(r"#+ (.*)", line):
            name = re.sub(r"[^\w\- ]", "", re.sub(r"\]\([^)]*\)", "", heading[1]).lower()).replace(" ", "-")
            found.append(next(n for n in [name] + [f"{name}-{i}" for i in range(1, len(found) + 1)] if n not in found))
    return found


def links(text):
    """The targets of relative links and pictures."""
    prose = "\n".join(re.sub(r"`[^`]*`", "", line) for _, line in split(text)[0])
    return [target for target in re.findall(r"\]\(([^)\s]+)\)", prose) if not re.match(r"[a-z]+:", target)]


def broken_links(path):
    def leads_somewhere(link):
        name, _, anchor = link.partition("#")
        target = path.parent / name if name else path
        return target.exists() and (not anchor or target.suffix == ".md" and anchor in anchors(target.read_text()))
    return [link for link in links(path.read_text()) if not leads_somewhere(link)]
