"""The link between a leaf and the members: a TCP relay that can be cut or slowed, and that notes which processes the leaf has used."""
import contextlib
import dataclasses
import math
import socket
import threading
import time
from collections.abc import Callable
from typing import Any

CHUNK_BYTES = 16384


@dataclasses.dataclass
class Dial:
    """One connection of the leaf, to the process `start`."""
    node: Any
    start: Any
    ends: tuple[socket.socket, socket.socket]
    began: float
    ended: float = math.inf

    def hang_up(self) -> None:
        self.ended = min(self.ended, time.monotonic())
        for end in self.ends:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class Uplink:
    def __init__(self, nodes: list[Any], port_of: Callable[[Any], int]) -> None:
        self.port_of, self.is_up = port_of, threading.Event()
        self.dials: list[Dial] = []
        self.barred: list[Any] = []  # these nodes refuse new connections
        self.delay_s, self.bytes = 0.0, 0  # the delay is for each chunk, so it limits the bandwidth too
        self.listeners = [socket.create_server(('127.0.0.1', 0)) for _ in nodes]
        self.addresses = ','.join(f'127.0.0.1:{listener.getsockname()[1]}' for listener in self.listeners)
        self.is_up.set()
        for pair in zip(self.listeners, nodes):
            threading.Thread(target=self.accept, args=pair, daemon=True).start()

    def accept(self, listener: socket.socket, node: Any) -> None:
        with contextlib.suppress(OSError), listener:
            while True:
                threading.Thread(target=self.relay, args=(listener.accept()[0], node), daemon=True).start()

    def relay(self, near: socket.socket, node: Any) -> None:
        with node.cluster.network.inside(node.i):
            far, start = socket.socket(), node.start_
        with contextlib.suppress(OSError), near, far:
            if not start or node in self.barred or not self.is_up.is_set():
                return
            far.connect(('127.0.0.1', self.port_of(node)))
            if start is not node.start_:
                return
            self.dials.append(dial := Dial(node, start, (near, far), time.monotonic()))
            back = threading.Thread(target=self.carry, args=(dial, far, near), daemon=True)
            back.start()
            self.carry(dial, near, far)
            back.join()

    def carry(self, dial: Dial, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(CHUNK_BYTES):
                time.sleep(self.delay_s)
                self.is_up.wait()
                self.bytes += len(chunk)
                target.sendall(chunk)
        dial.hang_up()

    def dials_since(self, moment: float) -> list[Dial]:
        return [dial for dial in self.dials if moment <= dial.ended]

    def close(self) -> None:
        self.is_up.set()
        for listener in self.listeners:
            listener.shutdown(socket.SHUT_RDWR)
