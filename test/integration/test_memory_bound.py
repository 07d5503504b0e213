"""A process stays within 1.25 x maxmemory + 40 MB, in the situations of test/bench/peaks.py."""
import os
import subprocess
import sys

import pytest

from servers import ROOT, SERVER

# The other situations would take the gate too long.
IN_GATE = ["frozen", "minority", "join", "log-small"]
IN_HUNT = ["down", "store-away", "join-small", "log", "restore", "shift", "reply"]


@pytest.mark.long
@pytest.mark.parametrize("situation", IN_GATE + [pytest.param(name, marks=pytest.mark.hunt) for name in IN_HUNT])
def test_the_process_keeps_its_bound(situation):
    command = [sys.executable, "-B", os.path.join(ROOT, "test/bench/full.py"), "--only", "peaks", "--servers", "anneal", "--mb", "64",
               "--situations", situation]
    done = subprocess.run(command, env={**os.environ, "ANNEAL_SERVER": SERVER}, capture_output=True, text=True, timeout=900)
    assert done.returncode == 0, done.stderr
    assert "writes got" not in done.stdout
    assert "MB, within" in done.stdout or os.environ.get("SAN"), done.stdout  # sanitizers have allocators of their own
