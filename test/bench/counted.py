"""Servers under callgrind, so that make bench can count the instructions of the loads that it times."""

import os
import pathlib
import re
import subprocess
from collections.abc import Callable

import servers


class Server(servers.Server):
    """Instrumentation is on only during a count, so filling the server takes little time."""

    def __init__(self, name: str) -> None:
        self.dumps = 0
        super().__init__(name, patience_s=120)

    def wrapper(self) -> list[str]:
        return [*servers.CALLGRIND, "--instr-atstart=no", "--callgrind-out-file=" + os.path.join(self.folder, "counts")]

    def control(self, *words: str) -> None:
        subprocess.run(["vgdb", f"--pid={self.process.pid}", *words], check=True, capture_output=True, timeout=120)

    def instructions(self, load: Callable[[], object]) -> int:
        """Of all threads, outside the kernel."""
        self.control("instrumentation", "on")
        self.control("zero")
        load()
        self.control("dump")
        self.control("instrumentation", "off")
        self.dumps += 1
        text = pathlib.Path(self.folder, f"counts.{self.dumps}").read_text(errors="replace")
        return int(re.findall(r"^totals: (\d+)", text, re.MULTILINE)[0])
