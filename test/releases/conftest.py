import os
import sys

import pytest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration"))
pytest.register_assert_rewrite("loads", "nodes")


def pytest_configure(config):
    config.addinivalue_line("markers", "older: needs a release before the last one, so the gate leaves it to make releases")
    config.addinivalue_line("markers", "long: a mark of the modules of test/integration, which these tests import")
