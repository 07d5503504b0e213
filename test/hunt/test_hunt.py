"""The hunt's records and report, and its two tables."""
import itertools
import json
import pathlib
import re
import subprocess

import pytest

import hunt
import kinds
import tables
from coverage_report import Coverage
from records import Records

DRAWS = {
    "sim": f"{kinds.BUILD}/anneal-sim --draws --seed 1 --seeds 20000 --ops 1000",
    "lives": f"{kinds.PYTHON} test/lives/run.py --draws --first 1 --seeds 5000",
    "stress": f"{kinds.PYTHON} test/stress/run.py --draws",
}


def shell(command, **more):
    return subprocess.run(command, shell=True, check=True, capture_output=True, text=True, **more).stdout


@pytest.mark.parametrize("test", DRAWS)
def test_the_table_has_the_excuses_and_missing_pairs_of_the_code(test):
    coverage = Coverage(test)
    for line in set(shell(DRAWS[test], cwd=tables.HERE.parents[1]).splitlines()):
        coverage.read(line)
    assert sorted(tables.excuses(test)) == sorted(coverage.uses)
    assert tables.pairs_never_drawn(test) == coverage.never_drawn()


@pytest.mark.parametrize("page, table, cells", [("excuses.md", 0, 4), ("known-failures.md", tables.KNOWN_DEFECTS, 5)])
def test_each_row_is_complete(page, table, cells):
    assert tables.rows(page, table)
    assert [row for row in tables.rows(page, table) if len(row) != cells or not all(row)] == []


def test_each_known_defect_names_a_commit():
    assert [failure.name for failure in tables.known_failures() if not re.fullmatch("[0-9a-f]{8}", failure.commit)] == []


def test_a_seed_that_outgrows_its_memory_fails():
    with pytest.raises(subprocess.CalledProcessError) as failure:
        shell(f"{kinds.BUILD}/anneal-sim --seed 1 --ops 100000 --memory 1", cwd=tables.HERE.parents[1])
    assert "takes over 1 MB of memory\nreplay: build/anneal-sim --seed 1 " in failure.value.stdout


@pytest.fixture
def records(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Records(pathlib.Path("hunts"))


def hunted(records, **commands):
    """The report of a hunt with one trial of each kind."""
    chosen = [kinds.Kind(name, 1, [], itertools.repeat(kinds.Trial(text, 3)), has_tally=True) for name, text in commands.items()]
    one = hunt.Hunt(chosen, records)
    one.run(0, 2)
    return one.report().splitlines()


def recorded(records):
    return [json.loads(line) for line in records.file.read_text().splitlines()]


def test_each_failure_is_recorded_with_its_replay(records):
    report = hunted(records, sim="echo 'replay: sim --seed 7'; echo 'replay: sim --seed 9'; exit 1", fuzz="kill -9 $$", stress="true",
                    lives="mkdir kept; echo why >kept/faults; "
                          "echo '  history, logs and data: kept; again: make test-scenarios SEED=3'; exit 1")
    assert sorted((failure["kind"], failure["replay"]) for failure in recorded(records)) == [
        ("fuzz", "kill -9 $$"), ("lives", "make test-scenarios SEED=3"), ("sim", "sim --seed 7"), ("sim", "sim --seed 9")]
    assert all(failure["replay"] in pathlib.Path(failure["log"]).read_text() for failure in recorded(records))
    assert (records.folder / "kept/faults").read_text() == "why\n"
    assert report[-1] == "hunt: 6 passed, 4 failed"


def test_a_failure_names_its_commit_and_keeps_uncommitted_changes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    commit = shell("git init -q && echo hunts >.gitignore && git add . && "
                   "git -c user.name=a -c user.email=a@b -c commit.gpgsign=no commit -qm a && git rev-parse HEAD")[:12]
    hunted(Records(pathlib.Path("hunts")), sim="false")
    shell("echo changed >>.gitignore")
    records = Records(pathlib.Path("hunts"))
    hunted(records, sim="false")
    assert [failure["commit"] for failure in recorded(records)] == [commit, commit + "-dirty"]
    assert "+changed" in (records.folder / "uncommitted.patch").read_text()


def test_the_report_counts_excuses_and_names_pairs(records, monkeypatch):
    monkeypatch.setattr(tables, "rows", lambda *_: [["sim", "`unused`", "a case", "why"], ["sim", "`ssd` + `log`", "never drawn", "why"]])
    runs = r"drawn: +log +store -ssd\nexcused: late 5\ndrawn: -log -store +ssd\nexcused: late 2\n"
    assert [" ".join(line.split()) for line in hunted(records, sim=f"printf '{runs}'")[2:8]] == [
        "7 2 late", "0 0 unused",
        "sim: 1 pairs that no seed draws", "log + ssd",
        "sim: 1 pairs that this hunt did not happen to draw", "ssd + store"]


def test_a_known_failure_that_passes_is_not_called_mended(records, monkeypatch, capsys):
    monkeypatch.setattr(tables, "rows", lambda _, table: [["one", "a", "b", "abc", "`true`"], ["two", "a", "b", "abc", "`false`"]])
    hunt.replay_known(records)
    assert "one: true\n    passes this time, which does not show that it is mended\ntwo: false\n    fails: " in capsys.readouterr().out


@pytest.mark.parametrize("text, seconds", [("90", 90), ("90s", 90), ("20m", 1200), ("1.5h", 5400)])
def test_times_have_units(text, seconds):
    assert hunt.duration(text) == seconds


@pytest.mark.parametrize("words, advice", [("--time soon", "TIME=20m"), ("--time 1 --only seeds", "sim,lives")])
def test_a_wrong_argument_gets_advice(words, advice):
    with pytest.raises(subprocess.CalledProcessError) as error:
        shell(f"{kinds.PYTHON} {hunt.__file__} {words} --fuzzers resp")
    assert advice in error.value.stderr
