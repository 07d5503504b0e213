"""Takes a process back to an earlier state, as a snapshot of its virtual machine does. For Linux on x86-64."""
import contextlib
import ctypes
import errno
import os
import platform
import socket
import subprocess

libc = ctypes.CDLL(None, use_errno=True)
GET_REGISTERS, SET_REGISTERS, GET_FLOATS, SET_FLOATS, DETACH, SEIZE, INTERRUPT = 12, 13, 14, 15, 17, 0x4206, 0x4207
WAIT_FOR_THREADS, PIDFD_GETFD = 0x40000000, 438
RESULT, SYSTEM_CALL, RESTARTS_BY_KERNEL = 10, 15, -516  # the registers rax and orig_rax, and ERESTART_RESTARTBLOCK


def ptrace(request, thread, data=None):
    if libc.ptrace(ctypes.c_long(request), ctypes.c_long(thread), None, data):
        raise OSError(ctypes.get_errno(), "ptrace")


@contextlib.contextmanager
def halted(pid):
    """Yields the threads of the process, and its memory as a file."""
    threads = [int(name) for name in os.listdir(f"/proc/{pid}/task")]
    for thread in threads:
        ptrace(SEIZE, thread)
        ptrace(INTERRUPT, thread)
        os.waitpid(thread, WAIT_FOR_THREADS)
    with open(f"/proc/{pid}/mem", "r+b", buffering=0) as memory:
        yield threads, memory.fileno()
    for thread in threads:
        ptrace(DETACH, thread)


def can_revert():
    if platform.machine() != "x86_64" or os.environ.get("SAN"):
        return False
    with subprocess.Popen(["sleep", "60"]) as child:
        try:
            with halted(child.pid), contextlib.closing(open(os.pidfd_open(child.pid), "rb")) as handle:
                os.close(libc.syscall(PIDFD_GETFD, handle.fileno(), 0, 0))
            return True
        except OSError:
            return False
        finally:
            child.kill()


def end_connections(pid):
    """The peers of a reverted machine reset its connections, since their sequence numbers have moved on."""
    handle = os.pidfd_open(pid)
    for name in os.listdir(f"/proc/{pid}/fd"):
        if os.readlink(f"/proc/{pid}/fd/{name}").startswith("socket:"):
            with socket.socket(fileno=libc.syscall(PIDFD_GETFD, handle, int(name), 0)) as s, contextlib.suppress(OSError):
                if s.family == socket.AF_INET and not s.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                    s.shutdown(socket.SHUT_RDWR)
    os.close(handle)


class Snapshot:
    """It has no files. So the process must open and close no connection until `revert`."""

    def __init__(self, pid):
        self.pid, self.registers, self.pages = pid, {}, {}
        with halted(pid) as (threads, memory), open(f"/proc/{pid}/maps") as maps:
            for thread in threads:
                plain, floats = self.registers[thread] = (ctypes.c_long * 27)(), ctypes.create_string_buffer(512)
                ptrace(GET_REGISTERS, thread, plain)
                ptrace(GET_FLOATS, thread, floats)
                if plain[RESULT] == RESTARTS_BY_KERNEL:  # the kernel will have forgotten how
                    plain[RESULT], plain[SYSTEM_CALL] = -errno.EINTR, -1
            for span, rights, *_ in map(str.split, maps):
                first, end = (int(address, 16) for address in span.split("-"))
                if rights == "rw-p":
                    self.pages[first] = os.pread(memory, end - first, first)

    def revert(self):
        with halted(self.pid) as (threads, memory):
            for first, data in self.pages.items():
                if os.pread(memory, len(data), first) != data:
                    os.pwrite(memory, data, first)
            for thread in set(threads) & set(self.registers):
                ptrace(SET_REGISTERS, thread, self.registers[thread][0])
                ptrace(SET_FLOATS, thread, self.registers[thread][1])
            end_connections(self.pid)
