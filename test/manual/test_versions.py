"""The manual names releases by version. Only upgrading.md names a commit: that of the last release."""
import re

import pages
from pages import ROOT

UPGRADING = ROOT / "net/docs/upgrading.md"
(LAST, COMMIT), = re.findall(r"(\d+\.\d+\.\d+) \(commit `([0-9a-f]{7,})`\)", UPGRADING.read_text())


def test_only_the_page_on_upgrading_names_the_commit_of_the_last_release():
    assert [f"{path.relative_to(ROOT)}:{number}: write {LAST}" for path in pages.markdown_files() if path != UPGRADING
            for number, line in enumerate(path.read_text().splitlines(), 1) if COMMIT[:7] in line] == []


def test_tests_build_the_last_release_from_the_commit_that_the_manual_names():
    assert re.search(r"^LAST_RELEASE := (\w+)", (ROOT / "test/tests.mk").read_text(), re.M)[1] == COMMIT


def test_the_changelog_begins_with_this_version_and_the_last_release():
    version = re.search(r'ANNEAL_VERSION "(.+)"', (ROOT / "core/version.h").read_text())[1]
    assert re.findall(r"^## (.+)", (ROOT / "net/docs/changelog.md").read_text(), re.M)[:2] == [version, LAST]
