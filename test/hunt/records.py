"""Records the failures of a hunt, each with its commit, its output, and the command that replays it."""
import json
import pathlib
import re
import shutil
import subprocess
import tempfile
import time

REPLAY = re.compile(r"(?m)(?:^replay|; again): (.+)$")
KEPT_FOLDER = re.compile(r"logs and data: (\S+); again: ")


def git(*words):
    """Empty outside a repository."""
    return subprocess.run(["git", *words], capture_output=True).stdout if shutil.which("git") else b""


class Records:
    """Each hunt has a folder below `base`. All hunts append to its failures.jsonl."""

    def __init__(self, base):
        base.mkdir(parents=True, exist_ok=True)
        self.file, self.failures = base / "failures.jsonl", []
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-", time.gmtime()), dir=base))
        self.commit = git("rev-parse", "--short=12", "HEAD").decode().strip() or "unknown"
        if git("status", "--porcelain"):
            self.commit += "-dirty"
            (self.folder / "uncommitted.patch").write_bytes(git("diff", "--binary", "HEAD"))

    def add(self, kind, command, output):
        """Returns the failures that the output names. A trial that names none is replayed as a whole."""
        log = self.folder / f"{len(self.failures) + 1}-{kind}.log"
        for kept in KEPT_FOLDER.findall(output):
            output = output.replace(kept, shutil.move(kept, self.folder))
        log.write_text(f"$ {command}\n{output}")
        found = [{"kind": kind, "commit": self.commit, "replay": replay, "log": str(log)}
                 for replay in dict.fromkeys(REPLAY.findall(output) or [command])]
        with self.file.open("a") as file:
            file.writelines(json.dumps(failure) + "\n" for failure in found)
        self.failures += found
        return found


def describe(failure):
    return "FAILED {kind} at {commit}: {replay}\n    output: {log}".format(**failure)
