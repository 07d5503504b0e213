"""Shell commands that are bounded in time, and leave no process behind."""
import contextlib
import os
import signal
import subprocess
import threading

GRACE_S = 20
# Linux may share the CPU among sessions first (autogroup). Then only the session's own nice value counts.
LOW_PRIORITY = "renice -n 19 $$ >/dev/null; { echo 19 >/proc/self/autogroup; } 2>/dev/null; "


class Command:
    """Runs in a session of its own. After `wait`, it has `code`, `cpu_s` and `is_late`."""
    running = set()
    ending = threading.Event()

    def __init__(self, text, limit_s, low_priority=False, env=None):
        self.process = subprocess.Popen(["sh", "-c", LOW_PRIORITY * low_priority + text], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True, errors="replace", start_new_session=True,
                                        env={**os.environ, **(env or {})})
        self.limit_s, self.is_late, self.ended = limit_s, False, threading.Event()
        Command.running.add(self)
        if Command.ending.is_set():
            self.kill()

    def wait(self, on_line):
        reader = threading.Thread(target=self.read, args=(on_line,))
        timer = threading.Timer(self.limit_s, self.time_out)
        reader.start()
        timer.start()
        _, status, used = os.wait4(self.process.pid, 0)
        timer.cancel()
        self.process.returncode = os.waitstatus_to_exitcode(status)
        if self.is_late or Command.ending.is_set():
            reader.join(GRACE_S)  # the shell ends at once, while its children still clear up
        self.kill()
        reader.join()
        self.ended.set()
        Command.running.discard(self)
        if self.is_late:
            on_line(f"no end after {self.limit_s:.0f} s\n")
        self.code, self.cpu_s = self.process.returncode or int(self.is_late), used.ru_utime + used.ru_stime
        return self

    def read(self, on_line):
        with self.process.stdout as lines:
            for line in lines:
                on_line(line)

    def time_out(self):
        self.is_late = True
        self.interrupt()

    def interrupt(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGINT)
        if not self.ended.wait(GRACE_S):
            self.kill()

    def kill(self):
        """A process may fork after /proc was listed, so the list is read until it has no new member of the session."""
        killed, count = set(), None
        while count != len(killed):
            count = len(killed)
            for pid in [int(name) for name in os.listdir("/proc") if name.isdigit()]:
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    if os.getsid(pid) == self.process.pid:
                        killed.add(pid)
                        os.kill(pid, signal.SIGKILL)


def end_commands_on_signals():
    """Ctrl-C does not reach other sessions, so it is passed on. Callers start no more commands once `Command.ending` is set."""
    def end(*_):
        Command.ending.set()
        for command in list(Command.running):
            threading.Thread(target=command.interrupt).start()

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, end)
