"""Each node publishes numbered messages, and has a subscriber. That must get each message once and in order, or be disconnected."""
import contextlib
import itertools
import math
import threading
import time
from dataclasses import dataclass, field
from typing import Any

from nodes import Broken, Connection, info, until

EVERY_S = 0.1
CHANNEL = 'chat'


@dataclass
class Subscription:
    """`heard` has the numbers of each publishing process."""
    start: Any
    since: float
    heard: dict[str, list[int]] = field(default_factory=dict)
    is_open: bool = True

    def lacks(self, publisher: str, sent: list[tuple[int, float]], is_complete: bool) -> list[int]:
        """`sent`: the numbers that PUBLISH has confirmed, each with its time. `is_complete`: even the last one must have come."""
        heard = self.heard.get(publisher, [])
        last, known = math.inf if is_complete else max(heard, default=-1), set(heard)
        return [number for number, at in sent if at > self.since and number < last and number not in known]

    def faults(self, sent: dict[str, list[tuple[int, float]]], running: set[str]) -> list[str]:
        """The last messages of a process that has ended may have died with it."""
        faults = [f'gets {after} of {publisher} behind {before}' for publisher, heard in self.heard.items()
                  for before, after in itertools.pairwise(heard) if after <= before]
        faults += [f'lacks {lacked[:5]} of {publisher}' for publisher in sent
                   if (lacked := self.lacks(publisher, sent[publisher], self.is_open and publisher in running))]
        return [f'the subscriber of {self.start} {fault}' for fault in faults]


class Chat:
    def __init__(self, life: Any) -> None:
        self.life, self.numbers, self.has_begun = life, itertools.count(), False
        self.sent: dict[str, list[tuple[int, float]]] = {}
        self.subscriptions: list[Subscription] = []
        self.listening: dict[Any, Subscription] = {}

    def begin(self) -> None:
        """The promise holds once all nodes run a release that makes it."""
        if not self.has_begun and all('pubsub_subscribers_closed' in info(node) for node in self.life.nodes):
            self.has_begun = True
            self.life.schedule.on_each_node(EVERY_S, self.publish)

    def publish(self, client: Any) -> None:
        if client.start not in self.listening or not self.listening[client.start].is_open:
            self.subscribe(client)
        number, at = next(self.numbers), time.monotonic()
        if isinstance(client.connection.ask('PUBLISH', CHANNEL, f'{number} {client.start}'), int):
            self.sent.setdefault(str(client.start), []).append((number, at))

    def subscribe(self, client: Any) -> None:
        connection = client.connect(client.node.port)
        if connection.ask('SUBSCRIBE', CHANNEL) != ['subscribe', CHANNEL, 1]:
            raise RuntimeError(f'{client.start} refuses SUBSCRIBE')
        subscription = self.listening[client.start] = Subscription(client.start, time.monotonic())
        self.subscriptions.append(subscription)
        connection.socket.settimeout(None)
        threading.Thread(target=self.listen, args=(connection, subscription), daemon=True).start()

    @staticmethod
    def listen(connection: Connection, subscription: Subscription) -> None:
        with contextlib.closing(connection), contextlib.suppress(Broken):
            while True:
                number, publisher = connection.reply()[2].split(' ', 1)
                subscription.heard.setdefault(publisher, []).append(int(number))
        subscription.is_open = False

    def judge(self) -> None:
        """All nodes hear each other, and the users have stopped. So no later message shows that the last one is missing."""
        def faults() -> list[str]:
            running = {str(node.start_) for node in self.life.nodes}
            return [fault for one in self.subscriptions for fault in one.faults(self.sent, running)]

        until(self.life.patience_s, lambda: not faults(), lambda: '; '.join(faults()[:3]))
        if self.has_begun and not any(len(one.heard) > 1 for one in self.subscriptions):
            raise RuntimeError('no subscriber has got a message from another node')
