import os
import random
import sys

import pytest

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import servers  # noqa: E402, F401 (sets the environment of all programs that tests start)


def pytest_configure(config):
    config.addinivalue_line("markers", "seaweedfs: needs SeaweedFS, so only `make test-stores` has it")
    config.addinivalue_line("markers", "s3: needs an S3 server, so `make test` leaves it out; the gate has it")
    config.addinivalue_line("markers", "long: takes much time, so `make test` leaves it out; the gate has it")
    config.addinivalue_line("markers", "conda: needs a server from conda-forge, which bare Debian lacks; `make test-all` has it")
    config.addinivalue_line("markers", "builds: compiles another server, which takes minutes; `make test-all` has it")
    config.addinivalue_line("markers", "hunt: its result depends on scheduling, so the gate leaves it out; `make hunt` has it")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """A test draws the same numbers in each run, whichever tests ran before it."""
    random.seed(item.name)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item):
    """Again, since shared fixtures draw only for the first test that needs them."""
    random.seed("call " + item.name)


def pytest_collection_modifyitems(config, items):
    """Tests with SeaweedFS run only if -m names them. test_kept.py waits for a minute, so it starts first."""
    items.sort(key=lambda item: item.path.name != "test_kept.py")
    if "seaweedfs" not in config.getoption("markexpr"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("seaweedfs")])
        items[:] = [item for item in items if not item.get_closest_marker("seaweedfs")]
