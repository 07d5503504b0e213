"""The log file: its formats, its rotation, and readers that stall."""
import contextlib
import datetime
import json
import os
import pty
import re
import resource
import signal
import socket
import subprocess
import time

import pytest
import redis

from servers import LIFETIME_S, SERVER, free_port, until

FLOOD_LINES = 2000
FLOOD = f"for i = 1, {FLOOD_LINES} do redis.log(redis.LOG_WARNING, string.rep('x', 1000)) end"
CHANNELS = {"pipe": os.pipe, "terminal": pty.openpty, "socket": lambda: [end.detach() for end in socket.socketpair()]}


def say(client, text, level=3):
    client.eval("redis.log(tonumber(ARGV[1]), ARGV[2])", 0, level, text)


def answers(client):
    with contextlib.suppress(redis.ConnectionError):
        return client.ping()


@contextlib.contextmanager
def node(folder, *options, stderr=None):
    port = free_port()
    command = [SERVER, f"--port={port}", f"--gossip-port={free_port()}", f"--dir={folder}", "--shards=2", "--threads=1", *options]
    process = subprocess.Popen(["timeout", "-k", "5", LIFETIME_S, *command], stderr=stderr, cwd=folder,
                               env={**os.environ, "TZ": "IST-5:30"})
    try:
        client = redis.Redis("127.0.0.1", port, socket_timeout=60)
        until(lambda: answers(client))
        yield client, process
    finally:
        process.terminate()
        process.wait(60)


@contextlib.contextmanager
def stalled(folder, channel):
    ours, theirs = CHANNELS[channel]()
    with open(ours, "rb") as reader, node(folder, "--loglevel=warning", stderr=theirs) as (client, process):
        os.close(theirs)
        client.eval(FLOOD, 0)
        say(client, "last words")
        yield client, process, reader


def test_lines_follow_a_rotation_without_a_signal(tmp_path):
    log, old = tmp_path / "log", tmp_path / "old"
    rotations = [lambda: log.rename(old), lambda: (log.rename(old), log.touch()), log.unlink, lambda: os.truncate(log, 0)]
    with node(tmp_path, f"--logfile={log}") as (client, _):
        for i, rotate in enumerate(rotations):
            rotate()
            say(client, i)
            assert re.findall(r"\0|script: \d", log.read_text()) == [f"script: {i}"]


def test_the_old_file_stays_while_no_new_one_can_be_made(tmp_path):
    folder = tmp_path / "logs"
    folder.mkdir()
    with node(tmp_path, f"--logfile={folder}/log") as (client, _):
        old = folder.rename(tmp_path / "old") / "log"
        say(client, "one")
        say(client, "two")
        until(lambda: old.read_text().count("the old log file stays open") == 1)
        folder.mkdir()
        say(client, "three")
        assert "script: two" in old.read_text() and "script: three" in (folder / "log").read_text()


def test_lines_that_a_full_disk_refused_are_reported(tmp_path):
    log = tmp_path / "log"
    with node(tmp_path, f"--logfile={log}", "--loglevel=warning") as (client, _):
        pid = client.info("server")["process_id"]
        before = resource.prlimit(pid, resource.RLIMIT_FSIZE)
        resource.prlimit(pid, resource.RLIMIT_FSIZE, (log.stat().st_size + 1000, before[1]))
        say(client, "x" * 2000)
        say(client, "lost")
        resource.prlimit(pid, resource.RLIMIT_FSIZE, before)
        say(client, "kept")
        assert re.search(r"x\n\S+ # 2 lines of this log were dropped.*\n\S+ # script: kept\n", log.read_text())


@pytest.mark.parametrize("channel", CHANNELS)
def test_a_stalled_reader_stops_no_client_and_learns_what_it_missed(tmp_path, channel):
    if channel == "terminal" and not os.path.exists("/dev/pts/ptmx"):
        pytest.skip("this machine allows no pseudo-terminal")
    with stalled(tmp_path, channel) as (client, _, reader):
        got = reported = 0
        while b"last words" not in (line := next(reader)):
            got += b"x" * 1000 in line
            reported += sum(map(int, re.findall(rb"(\d+) lines of this log were dropped", line)))
        assert 0 < reported == FLOOD_LINES - got == client.info("server")["log_lines_dropped"]


def test_a_stalled_reader_stops_no_shutdown(tmp_path):
    with stalled(tmp_path, "pipe") as (client, process, _):
        os.kill(client.info("server")["process_id"], signal.SIGTERM)
        assert process.wait(60) == 0


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGABRT])
def test_queued_lines_are_written_before_the_end(tmp_path, end):
    with stalled(tmp_path, "pipe") as (client, process, reader):
        pid = client.info("server")["process_id"]
        resource.prlimit(pid, resource.RLIMIT_CORE, (0, 0))
        os.kill(pid, end)
        time.sleep(0.2)  # a process that does not flush is gone by now
        assert b"last words" in reader.read()
        assert (process.wait(60) == 0) == (end == signal.SIGTERM)


def test_the_default_line_has_the_time_in_utc_and_a_mark(tmp_path):
    with node(tmp_path, "--logfile=log") as (client, _):
        before = time.time()
        say(client, "left out", level=1)
        say(client, "the disk is full")
        [(stamp, rest)] = re.findall(r"(?m)^(\S+\.\d{3})Z (. script.*)", (tmp_path / "log").read_text())
        assert rest == "# script: the disk is full"
        assert before - 0.002 <= datetime.datetime.fromisoformat(stamp + "+00:00").timestamp() <= time.time()


def test_formats_are_those_of_valkey(tmp_path):
    stamps = {"legacy": r"\d\d \w{3} \d{4} [\d:]{8}\.\d{3}", "iso8601": r"[\d-]{10}T[\d:]{8}\.\d{3}\+05:30", "milliseconds": r"\d{13}"}
    lines = {"logfmt": r'''pid=\d+ role=primary timestamp="%s" level=info message="script: 'é' \\\\"''',
             "json": r'{"pid":\d+,"role":"primary","timestamp":"%s","level":"info","message":"script: \\"é\\" \\\\"}'}
    with node(tmp_path, "--logfile=log", "--loglevel=verbose") as (client, _):
        for form, line in lines.items():
            for name, stamp in stamps.items():
                client.execute_command("CONFIG", "SET", "log-format", form, "log-timestamp-format", name)
                say(client, '"é" \\', level=1)
                assert re.search(f"(?m)^{line % stamp}$", (tmp_path / "log").read_text("utf-8"))


def test_any_bytes_give_valid_json(tmp_path):
    texts = [bytes(range(1, 256)), b"\xff" * 5000, "€" * 2000, '","level":"debug', b"\xed\xa0\x80"]
    with node(tmp_path, "--logfile=log", "--log-format=json") as (client, _):
        for text in texts:
            say(client, text)
    lines = [json.loads(line) for line in (tmp_path / "log").read_text("utf-8").splitlines()]
    assert [line["level"] for line in lines if line["message"].startswith("script: ")] == ["warning"] * len(texts)
