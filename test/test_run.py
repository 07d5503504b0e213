"""The runner must never call a part passed that did not run."""
import os
import pathlib
import subprocess
import sys

import pytest

from processes import Command

TEST = pathlib.Path(__file__).parent
SKIP = "echo 'SKIPPED [2] test/a.py:7: {}'; echo '3 passed, 2 skipped in 1s'"


def outcome(stages, strict="1"):
    """(exit code, last line) of run.py with these stages."""
    script = f"import parts, run, sys; parts.QUICK = [parts.Stage(*stage) for stage in {stages!r}]; sys.exit(run.main())"
    done = subprocess.run([sys.executable, "-B", "-c", script], cwd=TEST, env={**os.environ, "STRICT": strict},
                          capture_output=True, text=True)
    return done.returncode, done.stdout.splitlines()[-1]


@pytest.mark.parametrize("command, expected", [
    ("echo '5 passed, 0 failed'", (0, "5 passed, 0 failed")),
    ("echo '20 seeds, 2 failed'; exit 1", (1, "18 passed, 2 failed")),
    ("echo '5 passed, 0 failed'; kill -9 $$", (1, "5 passed, 1 failed")),
    ("a-program-that-is-missing", (1, "0 passed, 1 failed")),
    ("echo '0 passed, 0 failed'", (1, "0 passed, 1 failed")),
    (SKIP.format("radosgw is not installed"), (1, "3 passed, 2 failed")),
    (SKIP.format("this machine allows no mount"), (0, "3 passed, 0 failed, 2 skipped")),
])
@pytest.mark.parametrize("in_background", [False, True])
def test_the_gate_fails_if_a_part_cannot_run(command, expected, in_background):
    part = [("part", command)]
    assert outcome([([], part) if in_background else (part, [])]) == expected


def test_a_skip_is_no_failure_outside_the_gate():
    assert outcome([([("part", SKIP.format("radosgw is not installed"))],)], strict="") == (0, "3 passed, 0 failed, 2 skipped")


@pytest.mark.parametrize("is_needed, last_line", [(True, "0 passed, 1 failed"), (False, "1 passed, 1 failed")])
def test_only_a_needed_stage_stops_the_later_ones(is_needed, last_line):
    assert outcome([([("first", "false")], [], is_needed), ([("second", "true")],)]) == (1, last_line)


def test_a_command_that_hangs_has_failed():
    lines = []
    assert Command("sleep 1000", 1).wait(lines.append).code != 0
    assert lines == ["no end after 1 s\n"]


def test_a_process_that_is_left_behind_is_ended():
    lines = []
    assert Command("(sleep 600; echo survived) & echo done", 1000).wait(lines.append).code == 0
    assert lines == ["done\n"]
