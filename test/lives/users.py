"""The users of a cluster. Applications put jobs on one schedule, and the client of any node takes those that are due.

So the load is the same however many nodes have clients, and the requests for one key go to all of them, as behind a balancer."""
import bisect
import itertools
import random
import re
import threading
import time

from history import FOR_EVER, Op, Seen, is_grouped
from shared import Error
from nodes import Broken, Connection

PAUSE_S = 0.2  # at most, between two looks at the schedule
LOOK_EVERY_S = 0.5
TIMEOUT_S = 120  # longer than a node is frozen: a request stays without a reply only if its process ends
ORDERED = {'EVAL', 'RPUSH', 'XADD', 'APPEND', 'RENAME', 'HSETEX'}  # those that the applications send for merged keys


class Schedule:
    def __init__(self):
        self.jobs, self.numbers, self.lock = [], itertools.count(), threading.Lock()
        self.habits = []

    def after(self, seconds, job, *args):
        """Some client will call job(client, *args)."""
        with self.lock:
            bisect.insort(self.jobs, (time.monotonic() + seconds, next(self.numbers), job, args))

    def every(self, seconds, job):
        """Some client will call job(client, n), for n = 0, 1, 2 and so on."""
        def turn(client, n):
            self.after(seconds, turn, n + 1)
            job(client, n)
        turn.__self__ = getattr(job, '__self__', None)  # its application
        self.after(0, turn, 0)

    def on_each_node(self, seconds, job):
        """The client of each node will call job(client) again and again, also while the balancer sends no users there."""
        self.habits.append((seconds, job))

    def take(self, fits):
        """The first job that is due, and for which fits(job) holds."""
        with self.lock:
            due = itertools.takewhile(lambda entry: entry[0] <= time.monotonic(), self.jobs)
            at = next((at for at, entry in enumerate(due) if fits(entry[2])), None)
            return None if at is None else self.jobs.pop(at)[2:]


def is_ordered(commands):
    replaces = len(commands) > 1 and any(words[0] == 'DEL' for words in commands)
    return replaces or any(words[0] in ORDERED or (words[0] == 'SET' and 'NX' in words[3:]) for words in commands)


def seen(value, pttl):
    """The replies to a read and to PTTL, as a Seen or None."""
    return None if pttl == -2 else Seen(value, FOR_EVER if pttl == -1 else pttl / 1000)


def first_error(reply):
    if isinstance(reply, list):
        return next(filter(None, map(first_error, reply)), None)
    return reply if isinstance(reply, Error) else None


class Client:
    """Connections to the process that a node runs now. Requests are written down in `ops`. They raise Broken if the process ends."""

    def __init__(self, node, ops, last=False):
        self.node, self.start, self.ops, self.last = node, node.start_, ops, last
        self.memcached_connection, self.looked, self.open_ops = None, -FOR_EVER, []
        self.connection, self.db = self.connect(node.port), 0

    def connect(self, port):
        with self.node.cluster.network.inside(self.node.i):
            connection = Connection(port, TIMEOUT_S)
        if self.start is None or self.start is not self.node.start_:
            connection.close()
            raise Broken('another process')
        return connection

    def close(self):
        for op in self.open_ops:
            if op.done is None:
                op.broke = time.monotonic()
        for connection in filter(None, (self.connection, self.memcached_connection)):
            connection.close()

    def is_healthy(self):
        """The balancer's health check."""
        sent, reply = time.monotonic(), self.connection.ask('PING')
        if reply == 'PONG':
            self.start.serves_since = min(self.start.serves_since, time.monotonic())
        else:
            self.start.refusals.append((sent, reply))
        return reply == 'PONG'

    def look(self):
        """Notes the lag of the node's clock, and how often it has turned to another node of a group."""
        self.looked, said = time.monotonic(), self.connection.ask('INFO', 'replication', 'groups')
        self.node.lag_s = abs(int(re.search(r'^clock_offset_ms:(\S+)', said, re.M)[1])) / 1000
        if is_grouped(self.start):
            turns = int(re.search(r'^groups_node_changes:(\d+)', said, re.M)[1])
            self.start.looks += [(self.looked, turns), (time.monotonic(), turns)]

    def takes(self, job):
        return True

    def new_op(self, kind, key, value, ttl_s):
        if time.monotonic() > self.looked + LOOK_EVERY_S:
            self.look()
        lag_s = max(node.lag_s for node in (self.node.cluster.nodes if is_grouped(self.start) else [self.node]))
        return Op(self.start, kind, key, value, ttl_s, time.monotonic(), last=self.last, lag_s=lag_s)

    def finish(self, op, reply):
        op.reply, op.done = reply, time.monotonic()

    def begin(self, kind, key, value, ttl_s):
        op = self.new_op(kind, key, value, ttl_s)
        self.ops.append(op)
        self.open_ops = [earlier for earlier in self.open_ops if earlier.done is None] + [op]
        return op

    def ask(self, kind, key, commands, meaning=lambda reply: reply, value=None, ttl_s=None, db=0):
        """Runs one command, or several in a transaction. The reply of the Op is meaning(*replies), or the first error."""
        return self.pipeline([(kind, key, commands, meaning, value, ttl_s, db)])[0]

    def pipeline(self, requests):
        """Each request has all arguments of `ask`."""
        ops, wires = [], []
        for kind, key, commands, _, value, ttl_s, db in requests:
            ops.append(self.begin(kind, key, value, ttl_s))
            ops[-1].is_ordered = is_ordered(commands) or (len(ops) > 1 and ops[-2].is_ordered)  # the rest of a pipeline goes along
            wires.append([['SELECT', db]] * (db != self.db) + ([['MULTI'], *commands, ['EXEC']] if len(commands) > 1 else commands))
            self.db = db
        self.connection.send(itertools.chain(*wires))
        for op, wire, (_, _, commands, meaning, *_) in zip(ops, wires, requests):
            replies = [self.connection.reply() for _ in wire]
            self.finish(op, first_error(replies) or meaning(*(replies[-1] if len(commands) > 1 else replies[-1:])))
        return ops

    def read(self, key, command='GET', *args):
        return self.ask('read', key, [[command, key, *args], ['PTTL', key]], seen)

    def memcached(self, kind, key, line, meanings, ttl_s=None):
        """Sends a line of memcached's protocol. A reply that `meanings` does not have is an error."""
        self.memcached_connection = connection = self.memcached_connection or self.connect(self.node.memcached_port)
        op = self.begin(kind, key, None, ttl_s)
        try:
            connection.socket.sendall(line.encode() + b'\r\n')
            reply = connection.file.readline().decode()
        except OSError as e:
            raise Broken(str(e))
        if not reply.endswith('\r\n'):
            raise Broken('closed')
        self.finish(op, meanings.get(reply.strip(), Error(reply.strip().removeprefix('SERVER_ERROR '))))
        return op


class Worker(threading.Thread):
    """Does jobs on one node, while the balancer sends users there."""
    client_type = Client

    def __init__(self, node, schedule, ops, seed):
        super().__init__(daemon=True)
        self.node, self.schedule, self.ops, self.rng = node, schedule, ops, random.Random(f'{seed} {node.name}')
        self.stopping, self.failure, self.jobs_done = threading.Event(), None, 0
        self.habits_due, self.rested = {}, -FOR_EVER
        self.start()

    def run(self):
        try:
            while not self.stopping.wait(0.05):
                try:
                    self.work(self.client_type(self.node, self.ops))
                except Broken:
                    pass
        except Exception as e:  # a mistake of the test, or a reply of a wrong form: the life must not pass
            self.failure = repr(e)
            raise

    def work(self, client):
        try:
            while not self.stopping.wait(self.rng.random() * PAUSE_S) and client.start is self.node.start_:
                if client.is_healthy():
                    self.keep_habits(client)
                    while self.node.has_users and not self.stopping.is_set() and (due := self.schedule.take(client.takes)):
                        due[0](client, *due[1])
                        self.jobs_done += 1
                        self.keep_habits(client)
                self.rested = time.monotonic()
        finally:
            client.close()

    def habits(self):
        return self.schedule.habits

    def keep_habits(self, client):
        for seconds, job in self.habits():
            if time.monotonic() >= self.habits_due.get(job, 0):
                self.habits_due[job] = time.monotonic() + seconds
                job(client)
