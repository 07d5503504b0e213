"""The users of a leaf. A forwarded request counts as one of the member that has run it, so the applications' judges apply unchanged."""
import time
from typing import Any

from apps.prices import STALE_S, class_of
from history import Op
from nodes import Broken, Connection
from users import TIMEOUT_S, Client, Worker


class LeafClient(Client):
    """Its `node` is the leaf, and its `start` the leaf's process."""

    def connect(self, port: int) -> Connection:
        connection = Connection(port, TIMEOUT_S)
        if self.start is None or self.start is not self.node.start_:
            connection.close()
            raise Broken('another process')
        return connection

    def is_healthy(self) -> bool:
        return bool(self.node.uplink.dials)

    def takes(self, job: Any) -> bool:
        return getattr(getattr(job, '__self__', None), 'runs_on_leaves', False)

    def ask(self, kind: str, key: str, commands: list[list[Any]], meaning: Any = lambda reply: reply, value: Any = None,
            ttl_s: float | None = None, db: int = 0) -> Any:
        """A read is judged as one of the upstream, so no copy may answer it. With TOUCH, a leaf forwards the transaction."""
        if kind != 'read':
            return super().ask(kind, key, commands, meaning, value, ttl_s, db)
        return super().ask(kind, key, [*commands, ['TOUCH', commands[0][1]]], lambda *replies: meaning(*replies[:-1]), value, ttl_s, db)

    def new_op(self, kind: str, key: str, value: Any, ttl_s: float | None) -> Op:
        now, uplink = time.monotonic(), self.node.uplink
        dial = (uplink.dials_since(now) or uplink.dials[-1:])[0]
        return Op(dial.start, kind, key, value, ttl_s, now, lag_s=max(node.lag_s for node in self.node.cluster.nodes), leaf=self.start)

    def finish(self, op: Op, reply: Any) -> None:
        """A request that either of two members may have run counts as one without a reply."""
        super().finish(op, reply)
        if op.refused and 'lacks writes' in op.reply:
            op.waits_since = self.node.waits_since()
        if op.kind == 'view':
            op.has_moved = any(dial.start is not op.start for dial in self.node.uplink.dials_since(op.sent))
            op.upstreams = {op.start} | {dial.start for dial in self.node.uplink.dials_since(op.sent - STALE_S[class_of(op.key)])}
        elif op.refused:
            op.upstreams |= {dial.start for dial in self.node.uplink.dials_since(op.sent)}
        elif {dial.start for dial in self.node.uplink.dials_since(op.sent)} != {op.start}:
            self.start.troubles.append([op.sent, op.done])
            op.reply = op.done = None
            raise Broken('another upstream')


class LeafWorker(Worker):
    client_type = LeafClient

    def habits(self) -> list[Any]:
        return list(self.node.habits)
