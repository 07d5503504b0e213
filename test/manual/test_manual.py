"""The commands of the manual print what it shows, its links lead somewhere, and the top level stays small."""
import functools
import os
import re
import shutil
import subprocess
import sys

import pytest

import pages
import reader
from pages import DOCS, PAGES, README, RECIPES, ROOT

INDEX = ROOT / "net/docs/README.md"
TOP_LEVEL = {"Makefile", "README.md", "LICENSE", "core", "lattice", "gossip", "net", "persist", "test", "sim"}


def name(path):
    return str(path.relative_to(ROOT))


def blocks(page):
    return pages.split(page.read_text())[1]


@functools.cache
def has_namespaces():
    return bool(shutil.which("unshare")) and subprocess.run(reader.ALONE + ["true"], capture_output=True, timeout=60).returncode == 0


def files_of_recipe(folder, pattern):
    """A recipe works in a folder of its own, beside the links to the tree."""
    return sorted(path for path in folder.glob("home/*/" + pattern) if not path.parent.is_symlink())


def read(page, folder, **env):
    """What is wrong with the page, and the log of its nodes. Empty if all is well."""
    if not has_namespaces():
        pytest.skip("this machine does not allow: " + " ".join(reader.ALONE))
    done = subprocess.run(reader.ALONE + [sys.executable, "-B", reader.__file__, page, folder], capture_output=True, text=True,
                          timeout=300, env={**os.environ, **env})
    log = "\n".join(path.read_text()[-4000:] for path in [*folder.glob("log"), *files_of_recipe(folder, "*.log")])
    return f"{done.stderr}\n--- log of the nodes\n{log}" if done.returncode else ""


@pytest.mark.parametrize("page", [page for page in PAGES if page not in RECIPES and any(block.runs for block in blocks(page))], ids=name)
def test_commands_print_what_the_page_shows(page, tmp_path):
    wrong = read(page, tmp_path)
    assert not wrong, wrong


@pytest.mark.parametrize("page", RECIPES, ids=name)
def test_commands_print_what_the_recipe_shows_and_its_nodes_have_the_metrics_of_its_alerts(page, tmp_path):
    wrong = read(page, tmp_path)
    assert not wrong, wrong
    (scrape,), (rules,) = files_of_recipe(tmp_path, "metrics.txt"), files_of_recipe(tmp_path, "*-alerts.yml")
    shipped = shipped_alerts()
    queries = [rules.read_text()] + [shipped[alert] for alert in re.findall(r"`(Anneal\w+)`", page.read_text())]
    used = set(re.findall(r"\banneal_\w+", " ".join(queries)))
    used.discard("anneal_decided_store_behind_seconds")  # an alternative in AnnealObjectStoreBehind, for clusters with voters
    assert used and used - set(re.findall(r"^\w+", scrape.read_text(), re.M)) == set()


def shipped_alerts():
    """The expression of each alert, by its name."""
    return dict(re.findall(r"- alert: (\w+)\n +expr: (.*)", (ROOT / "net/frontend/http/alerts.yml").read_text()))


def test_the_manual_lists_each_alert():
    listed = re.findall(r"^\| `(\w+)` \| (?:critical|warning) ", (ROOT / "net/docs/monitoring.md").read_text(), re.M)
    assert {"Anneal" + alert for alert in listed} == set(shipped_alerts())


@pytest.mark.parametrize("page", PAGES, ids=name)
def test_each_block_runs_or_says_why_not(page):
    assert pages.mistakes(page.read_text()) == []


def test_options_in_conf_blocks_exist():
    usage = subprocess.run([reader.SERVER, "--help"], capture_output=True, text=True, timeout=60).stdout
    known = set(re.findall(r"^  --([\w-]+)", usage, re.M)) | {"include"}
    used = {(name(page), option[1]) for page in PAGES for block in blocks(page) if block.kind == "conf" and not block.marks
            for line in block.lines if (option := re.match(r"\s*([^#\s=]+)", line))}
    assert used
    assert [(page, option) for page, option in used if option not in known] == []


def test_links_lead_to_files_and_headings():
    files = list(pages.markdown_files())
    assert set(PAGES) <= set(files)
    assert [f"{name(path)}: {link}" for path in files for link in pages.broken_links(path)] == []


def test_each_guarantee_names_tests_that_exist():
    page = ROOT / "net/docs/guarantees.md"
    rows = [line for line in page.read_text().splitlines() if line.startswith("| ") and not line.startswith("| promise |")]
    assert rows
    for row in rows:
        for test in row.split("|")[-2].split(";"):
            files = pages.links(test)
            assert len(files) == 1, row
            defined = re.findall(r"^(?:TEST\(|\w[\w *]* )(\w+)[()]", (page.parent / files[0]).read_text(), re.M)
            assert set(re.findall(r"`([^`]+)`", test)) - set(defined) == set(), files[0]


def test_each_page_is_in_the_index():
    assert {page.name for page in DOCS} - set(pages.links(INDEX.read_text())) == {INDEX.name}
    assert name(INDEX) in pages.links(README.read_text())


@pytest.mark.parametrize("page", [README, ROOT / "net/docs/figures.md"], ids=name)
def test_it_names_this_version_and_figures_of_the_last_one_at_most(page):
    version = re.search(r'ANNEAL_VERSION "(.*)"', (ROOT / "core/version.h").read_text())[1]
    newest, last, *_ = re.findall(r"(?m)^## (.*)", (ROOT / "net/docs/changelog.md").read_text())
    named = set(re.findall(r"(?<![.\d])0\.\d+\.\d+", page.read_text()))
    assert newest == version and f"Version {version}." in README.read_text()
    assert named and named <= {version, last}


def test_the_top_level_has_nothing_else():
    """Of the files that git tracks: a user's own notes and keys do not count."""
    tracked = subprocess.run(["git", "-C", ROOT, "ls-files"], capture_output=True, text=True, timeout=60).stdout.splitlines()
    names = {path.split("/")[0] for path in tracked} or set(os.listdir(ROOT)) - {"build"}
    assert {n for n in names if not n.startswith(".")} == TOP_LEVEL


@pytest.mark.parametrize("lines, complaint", [
    ("$ redis-cli -p 7001 INCR n\n(integer) 2", "(integer) 1"),
    ('$ cli() { redis-cli -p "${@:2}"; }\n$ cli app 7001 INCR n\n(integer) 2', "(integer) 1"),
    ("$ echo one; echo two\none", "two"),
    ("$ false", "ends with 1"),
])
def test_a_page_that_is_wrong_fails(lines, complaint, tmp_path):
    (tmp_path / "page.md").write_text(f"```console\n{lines}\n```\n")
    assert complaint in read(tmp_path / "page.md", tmp_path, PATIENCE_S="60" if "redis-cli" in lines else "0")


@pytest.mark.parametrize("text", [
    "Type:\n\n    redis-cli PING\n", "```\nredis-cli PING\n```", "```sh\nredis-cli PING\n```", "```text\n$ redis-cli PING\n```",
    "```console\nredis-cli PING\n```", "```sh tried-by=test/nothing.py\nls\n```", "```sh untried\nls\n```", "```console skip=1\n$ ls\n```",
])
def test_code_that_would_be_left_out_silently_is_a_mistake(text):
    assert len(pages.mistakes(text)) == 1


def test_broken_links_are_found(tmp_path):
    (tmp_path / "a.md").write_text("# The `dir`, again\n[1](#the-dir-again) [2](a.md#other) [3](b.md) `[4](c.md)` [5](https://example.org)")
    assert pages.broken_links(tmp_path / "a.md") == ["a.md#other", "b.md"]
