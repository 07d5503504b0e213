"""Finds the times at which the machine holds up a life. Nodes cannot tell that from a freeze, and may answer as they do in one.

The measurements are the kernel's and the disk's. A node that hangs by itself does not show in them."""
import contextlib
import os
import pathlib
import threading
import time

LOOK_EVERY_S, STALL_S = 1, 0.5  # voters elect a new leader after 0.5 s of silence


def waits_for_cpu(pid):
    """The seconds that each thread of a process and of its descendants has spent in a run queue."""
    waits = {}
    with contextlib.suppress(OSError):
        for thread in pathlib.Path(f'/proc/{pid}/task').iterdir():
            with contextlib.suppress(OSError):
                waits[thread.name] = int((thread / 'schedstat').read_text().split()[1]) / 1e9
                for child in (thread / 'children').read_text().split():
                    waits.update(waits_for_cpu(child))
    return waits


def patience_after(stalls, quiet_s, now):
    """Nothing is promised to be quick on a machine that stalls. So a wait takes up to three times as long after recent stalls."""
    return quiet_s + int(2 * sum(max(0, ended - max(began, now - quiet_s)) for began, ended in stalls))


class StallWatch(threading.Thread):
    """Appends (began, ended) to `delays` for each stall."""

    def __init__(self, directory, delays):
        super().__init__(daemon=True)
        self.path, self.delays, self.stopping = os.path.join(directory, 'disk-probe'), delays, threading.Event()

    def run(self):
        with open(self.path, 'wb', buffering=0) as probe:
            before, began = waits_for_cpu(os.getpid()), time.monotonic()
            while not self.stopping.wait(LOOK_EVERY_S):
                probe.write(b'.')
                os.fsync(probe.fileno())
                waits, now = waits_for_cpu(os.getpid()), time.monotonic()
                if max([now - began - LOOK_EVERY_S] + [waits[thread] - before.get(thread, 0) for thread in waits]) >= STALL_S:
                    self.delays.append((began, now))
                before, began = waits, now
