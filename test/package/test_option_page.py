"""net/docs/options.md follows from the table of options."""
import os
import pathlib
import re
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = ROOT / os.environ.get("BUILD", "build")
PAGE = ROOT / "net/docs/options.md"


def test_the_page_is_current():
    fresh = subprocess.check_output([BUILD / "describe", "markdown"], text=True)
    assert PAGE.read_text() == fresh, "net/docs/options.md is stale: run make options"


def test_the_page_has_each_option_of_the_server():
    names = re.findall(r"(?m)^  --([a-z-]+)", subprocess.check_output([BUILD / "anneal-server", "--help"], text=True))
    assert "maxmemory" in names
    assert [name for name in names if f"`{name}" not in PAGE.read_text()] == []


def sections(command, heading, option):
    """Returns each heading that the command prints, with the options below it."""
    text = subprocess.check_output([BUILD / command[0], *command[1:]], text=True).replace("\\-", "-")
    parts = re.split(f"(?m)^{heading}$", text)
    return [(title, re.findall(f"(?m)^{option}", body)) for title, body in zip(parts[1::2], parts[2::2])]


def test_all_lists_have_the_common_options_first_and_then_the_same_topics():
    page = sections(["describe", "markdown"], "## (.+)", r"\| `([a-z-]+)`")
    (title, common), *topics = page
    assert title == "Common options" and len(set(common)) == 15
    assert [title for title, names in page if "maxmemory" in names] == ["Common options", "Memory"]
    assert sections(["anneal-server", "--help"], "([A-Z][A-Za-z -]+)", "  --([a-z-]+)") == page
    assert sections(["describe", "roff"], r"\.SS (.+)", r"\\fB([a-z-]+)") == page
    each_once = page[:1] + [(title, [name for name in names if name not in common]) for title, names in topics]
    assert sections(["describe", "conf"], "##+ (.+)", "#([a-z-]+) ") == each_once
