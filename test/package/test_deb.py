"""The package that make deb has built, unpacked and not installed."""
import gzip
import re
import shutil
import subprocess
import sys

import pytest

import bare

sys.path.append(str(bare.ROOT / "test/manual"))
import pages  # noqa: E402


def output(*command):
    return subprocess.check_output(command, text=True)


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    folder = tmp_path_factory.mktemp("deb")
    subprocess.run(["dpkg", "-x", bare.deb(), folder], check=True)
    return folder


def page(root, name):
    return gzip.decompress((root / f"usr/share/man/man{name[-1]}/{name}.gz").read_bytes()).decode().replace("\\-", "-").replace("\\&", "")


def test_lintian_finds_no_error_and_no_warning():
    done = subprocess.run(["lintian", "--fail-on", "error,warning", bare.deb()], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_package_has_the_version_of_its_server(root):
    assert output(root / "usr/bin/anneal-server", "--version") == "anneal-server " + output("dpkg-deb", "-f", bare.deb(), "Version")


def test_the_package_has_the_alerts_and_the_grafana_dashboard(root):
    for name in "alerts.yml", "grafana.json":
        assert (root / "usr/share/anneal" / name).read_text() == (bare.ROOT / "net/frontend/http" / name).read_text()


def test_the_packaged_manual_has_no_dead_link(root):
    manual = sorted(root.glob("usr/share/doc/anneal/manual/*.md"))
    assert [path.name for path in manual] == [path.name for path in pages.DOCS]
    assert [f"{path.name}: {link}" for path in manual for link in pages.broken_links(path)] == []
    assert "](../../../anneal/alerts.yml)" in manual[0].with_name("monitoring.md").read_text()


def test_the_sample_and_the_manual_page_have_each_option(root):
    names = set(re.findall(r"(?m)^\| `([a-z-]+)` \|", (bare.ROOT / "net/docs/options.md").read_text()))
    assert "maxmemory" in names
    assert set(re.findall(r"(?m)^#([a-z-]+) ", (root / "etc/anneal/anneal.conf").read_text())) == names
    assert set(re.findall(r"(?m)^\\fB([a-z-]+)\\fR ", page(root, "anneal.conf.5"))) == names


def test_the_manual_pages_have_each_command_and_each_option_of_the_inspector(root):
    usages = re.findall(r"(?m)^- `(.+?)`: ", output(root / "usr/bin/anneal-server", "--commands"))
    options = re.findall(r"(?m)^  (--[a-z-]+)", output(root / "usr/bin/anneal-inspect", "--help"))
    assert "GET key" in usages and "--json" in options
    for name, terms in ("anneal-commands.7", usages), ("anneal-inspect.1", options):
        text = page(root, name)
        assert [term for term in terms if f"\\fB{term}\\fR" not in text] == []


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd is not installed")
def test_systemd_rates_the_service_as_well_confined(root):
    done = subprocess.run(["systemd-analyze", "security", "--offline=true", "--threshold=20", root / "lib/systemd/system/anneal.service"],
                          capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
