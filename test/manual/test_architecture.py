"""The index "Where to change what" in CONTRIBUTING.md follows the source tree."""
import re

from pages import ROOT

PAGE = ROOT / ".github/CONTRIBUTING.md"
SHIPPED = ("core", "lattice", "gossip", "net", "persist")


def index():
    """(folder, link, files) of each top-level item. An item begins with its folder's link, and only files are in backticks."""
    section = PAGE.read_text().split("\n## Where to change what\n")[1].split("\n## ")[0]
    items = section.split("\n- ")[1:]
    assert items
    for item in items:
        link = re.match(r"\[(.+?)\]\((.+?)\)", item)
        assert link, f"begin with a link to the folder: {item}"
        yield link[1], link[2], re.findall(r"`(.+?)`", item)


def test_each_file_of_the_index_is_in_its_folder():
    assert [f"{folder}/{name}" for folder, _, files in index() for name in files if not (ROOT / folder / name).exists()] == []


def test_the_index_names_a_file_in_each_folder_of_shipped_sources():
    shipped = {str(source.parent.relative_to(ROOT)) for top in SHIPPED for source in (ROOT / top).rglob("*.[ch]")}
    assert shipped - {folder for folder, _, files in index() if files} == set()


def test_each_link_of_the_index_leads_to_the_folder_that_it_names():
    assert [folder for folder, link, _ in index() if (PAGE.parent / link).resolve() != ROOT / folder] == []
