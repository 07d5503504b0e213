"""A new type takes one row and one file of commands: made_up/ has both, and a copy of the sources gets them here. Nodes that know
the type and nodes that do not are one cluster."""
import os
import pathlib
import subprocess

import pytest
import redis

from servers import ROOT, Cluster, agree, connected, until
from stores import checkpointed, connect, flushed, on_directory, wipe

pytestmark = pytest.mark.long

MADE_UP = pathlib.Path(__file__).with_name("made_up")
FOLDERS = ("core", "lattice", "gossip", "persist", "net", "sim")


def read_changes():
    """(path, old text, new lines), in order."""
    changes, path = [], None
    for line in (MADE_UP / "changes.txt").read_text().splitlines():
        if line.startswith("- "):
            changes.append((path, line[2:], []))
        elif line.startswith("+ "):
            changes[-1][2].append(line[2:])
        elif line and not line.startswith("#"):
            path = line
    return changes


def changed_sources():
    root = pathlib.Path(ROOT)
    paths = [path for folder in FOLDERS for path in (root / folder).rglob("*.[ch]")] + [root / "net/http" / name for name in ("page.html", "page.css", "page.js")]
    paths += [*root.glob("test/**/*.mk"), *root.glob("net/**/*.mk")]
    sources = {str(path.relative_to(root)): path.read_text() for path in paths}
    sources["Makefile"] = (root / "Makefile").read_text()
    sources["net/commands/types/greatest.c"] = (MADE_UP / "greatest.c").read_text()
    for path, old, new in read_changes():
        assert sources[path].count(old) == 1, f"{MADE_UP}/changes.txt: {path} has this text {sources[path].count(old)} times: {old}"
        sources[path] = sources[path].replace(old, "\n".join(new))
    return sources


@pytest.fixture(scope="module")
def build():
    """The folder of a build that knows the type. Only what has changed since the last time is compiled, and without optimising, which is quicker."""
    tree = pathlib.Path(ROOT) / "build" / "made-up"
    sources = changed_sources()
    for path in tree.rglob("*.[ch]"):
        if str(path.relative_to(tree)) not in sources:
            path.unlink()
    for name, text in sources.items():
        path = tree / name
        if not path.exists() or path.read_text() != text:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
    env = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "MAKELEVEL", "MFLAGS", "BUILD", "SAN")}
    subprocess.run(["make", "-s", f"-j{os.cpu_count()}", "-C", tree, "BUILD=build", "OPT=-O0", "LTO=", f"NNG={ROOT}/build/nng",
                    f"HEADERS={ROOT}/build/headers", "build/anneal-server", "build/anneal-sim"], env=env, check=True)
    return tree / "build"


def test_it_replicates_and_persists_beside_nodes_that_do_not_know_it(build, tmp_path):
    with Cluster(3, "--appendonly", "yes", *on_directory(tmp_path / "store")) as cluster:
        for i in range(2):
            cluster.nodes[i].stop()
            cluster.start(i, binary=str(build / "anneal-server"))
        a, b, ordinary = (connect(cluster, i) for i in range(3))
        connected([a, b, ordinary])
        assert a.execute_command("MAXADD", "k", "m", "x", "c") == b"x"
        agree([a, b, ordinary])
        assert b.execute_command("MAXADD", "k", "p") == b"x"
        assert ordinary.type("k") == b"unknown"
        with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
            ordinary.get("k")
        with pytest.raises(redis.ResponseError, match="does not know"):
            ordinary.rename("k", "l")
        assert a.rename("k", "l")
        flushed(a, b, ordinary)
        checkpointed(ordinary)  # whoever stores it need not know it
        for node in cluster.nodes:
            node.stop()
        wipe(cluster, 0)  # this one has the store and its peers, the others their disks
        cluster.start(2, loaded=False)
        ordinary = connect(cluster, 2)
        assert ordinary.type("l") == b"unknown"
        cluster.start(0, binary=str(build / "anneal-server"), loaded=False)
        a = connect(cluster, 0)
        until(lambda: a.execute_command("MAXGET", "l") == b"x")
        assert a.type("l") == b"greatest"
        assert ordinary.delete("l") == 1
        until(lambda: a.execute_command("MAXGET", "l") is None)


def test_the_simulator_finds_nothing(build):
    done = subprocess.run([build / "anneal-sim", "--seed", "1", "--seeds", "40", "--ops", "500", "--others", "60"], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-3000:]
