import os
import sys

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))


def pytest_configure(config):
    config.addinivalue_line("markers", "s3: needs an S3 server, so `make test` leaves it out; `make test-all` has it")
    config.addinivalue_line("markers", "long: takes much processor time, so `make test` leaves it out; `make test-all` has it")
