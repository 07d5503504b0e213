"""The READMEs of the folders follow the source tree."""
import re

from pages import ROOT

SHIPPED = ("core", "lattice", "gossip", "net", "persist")


def is_described(folder):
    """True if the folder has a README, or the nearest README above it names the folder, as in `name/`."""
    home = next(above for above in (folder, *folder.parents) if (above / "README.md").exists())
    return home == folder or re.search(rf"[`\[]{folder.relative_to(home)}/", (home / "README.md").read_text())


def test_a_readme_names_each_folder_of_shipped_sources():
    folders = {source.parent for top in SHIPPED for source in (ROOT / top).rglob("*.[ch]")}
    assert folders
    assert sorted(str(folder.relative_to(ROOT)) for folder in folders if not is_described(folder)) == []
