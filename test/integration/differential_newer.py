"""Runs the comparisons with Redis beside Redis 7.4 and a current Redis, and beside Valkey for the commands that only it has.

    differential_newer.py [COMMANDS] [SEED]               BESIDE=7.4, 8 or valkey in the environment: only that server

grammar.py has the commands of Redis 7.0. Later ones stand in the files newer_*.py, each of which may define:

    REDIS_7_4, REDIS_8, VALKEY   lines as those of grammar.py, for that server
    POOLS                        more words for those lines
    ACCEPTED                     more differences that are none, as in differential.py
    LEFT_OUT                     functions that are true of commands which must not be sent

net/package/deps/conda.sh installs the servers. One that cannot be installed is skipped.
"""
import importlib
import os
import pathlib
import random
import subprocess
import sys

import differential
import differential_users
import grammar
from servers import REDIS_PROGRAMS, REDIS_VERSION

HERE = pathlib.Path(__file__).parent
# Commands of Redis 7.0, which make keys of all types and show what became of them.
OLDER = """
SET ks v
SET ks n
GET ks
HSET kh m v m v
HGETALL kh
SADD km m+
ZADD kz lim m lim m
RPUSH kl m+
DEL k
EXISTS k+
TYPE k
PEXPIRE k later
PERSIST k
PTTL k
RENAME k k
COPY k k REPLACE
DBSIZE
SELECT db
FLUSHALL
"""
# The package of each server, and its lines in newer_*.py
SERVERS = {"7.4": ("redis-server=7.4", ["REDIS_7_4"]), "8": ("redis-server", ["REDIS_7_4", "REDIS_8"]),
           "valkey": ("valkey-server", ["VALKEY"])}
TESTS = ["test_borders.py", "test_commands.py", "test_resp3.py", "test_events.py::test_events_are_those_of_redis",
         "test_scripts.py::test_replies_are_those_of_redis", "test_scripts.py::test_a_dump_of_libraries_is_exchanged_with_redis"]


def install(server, package=None):
    """False if there is no micromamba."""
    program = pathlib.Path(REDIS_PROGRAMS[server])
    if program.exists():
        return True
    code = subprocess.run(["sh", HERE / "../../net/package/deps/conda.sh", program.parents[1], package or SERVERS[server][0]]).returncode
    if code not in (0, 77):
        sys.exit(code)
    return code == 0


def compare_later_commands(count, seed):
    parts = [importlib.import_module(path.stem) for path in sorted(HERE.glob("newer_*.py"))]
    for part in parts:
        grammar.POOLS.update(getattr(part, "POOLS", {}))
        grammar.LEFT_OUT += getattr(part, "LEFT_OUT", [])
        differential.ACCEPTED += getattr(part, "ACCEPTED", [])
    lines = OLDER + "".join(getattr(part, name, "") for part in parts for name in SERVERS[REDIS_VERSION][1])
    return differential.run(count, seed, lines, checks=[])


def compare(count, seed):
    if REDIS_VERSION == "valkey":
        return compare_later_commands(count // 10, seed)
    tests = subprocess.run([sys.executable, "-B", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider",
                            *(HERE / name for name in TESTS)])
    return all([tests.returncode == 0, differential.run(count, seed), differential_users.main(max(count // 100, 20), seed),
                compare_later_commands(count, seed)])


def main(count, seed):
    if REDIS_VERSION in SERVERS:
        return install(REDIS_VERSION) and compare(count, seed)
    codes = []
    for server in list(filter(install, SERVERS)):
        print(f"BESIDE={server}", flush=True)
        codes.append(subprocess.call([sys.executable, "-B", __file__, str(count), str(seed)], env={**os.environ, "BESIDE": server}))
    print(f"{codes.count(0)} passed, {len(codes) - codes.count(0)} failed, {len(SERVERS) - len(codes)} skipped")
    return not any(codes)


if __name__ == "__main__":
    number = int(sys.argv[1]) if len(sys.argv) > 1 else 100000
    sys.exit(0 if main(number, int(sys.argv[2]) if len(sys.argv) > 2 else random.SystemRandom().randrange(1 << 32)) else 1)
