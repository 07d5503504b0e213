import os
import subprocess
import sys

import pytest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration"))
pytest.register_assert_rewrite("loads", "nodes")

from nodes import LAST  # noqa: E402
from servers import ROOT  # noqa: E402


def pytest_configure(config):
    for name in "long", "conda":
        config.addinivalue_line("markers", f"{name}: a mark of the modules of test/integration, which these tests import")


@pytest.fixture(scope="session")
def old():
    """The server of the last release."""
    subprocess.run(["sh", "test/deps/release.sh", LAST], cwd=ROOT, check=True)
    return os.path.join(ROOT, "build", "releases", LAST, "anneal-server")
