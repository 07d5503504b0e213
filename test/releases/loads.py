"""Clients that write to all nodes while these are replaced, and remember which writes were acknowledged."""
import concurrent.futures
import contextlib
import itertools
import random
import threading

import redis
from servers import agree, until

PAUSE_S = 0.02
STEP = 5  # writes on each node between two changes of the cluster


class Load:
    """Needs only what b70f733 has."""

    login = {}

    def __init__(self, cluster):
        self.cluster, self.ends = cluster, threading.Event()
        self.acknowledged = [[] for _ in cluster.ports]
        self.locks = [threading.Lock() for _ in cluster.ports]

    def __enter__(self):
        self.pool = concurrent.futures.ThreadPoolExecutor(len(self.locks))
        self.writers = [self.pool.submit(self.run, i) for i in range(len(self.locks))]
        return self

    def __exit__(self, *_):
        self.ends.set()
        self.pool.shutdown()
        for writer in self.writers:
            writer.result()

    def run(self, i):
        client = redis.Redis("127.0.0.1", self.cluster.ports[i], socket_timeout=120, **self.login)
        for n in itertools.count():
            with self.locks[i], contextlib.suppress(redis.ConnectionError, redis.ResponseError):
                name = b"%d:%d" % (i, n)
                self.write(client, i, name)
                self.acknowledged[i].append(name)
            self.pause(i)
            if self.ends.is_set():
                return

    def pause(self, i):
        self.ends.wait(PAUSE_S)

    @property
    def written(self):
        return sum(self.acknowledged, [])

    def goes_on(self):
        """Waits until each node has taken more writes."""
        goals = [len(names) + STEP for names in self.acknowledged]
        until(lambda: all(len(names) >= goal for names, goal in zip(self.acknowledged, goals)))

    @contextlib.contextmanager
    def drained(self, i):
        """Node i gets no writes in this block, and its peers have all earlier ones."""
        with self.locks[i]:
            with contextlib.ExitStack() as others:
                for lock in self.locks[:i] + self.locks[i + 1:]:
                    others.enter_context(lock)
                agree(self.cluster.clients())
            yield

    def write(self, client, i, name):
        writes = client.pipeline().set(name, name, ex=3600).sadd("set", name).rpush(f"list:{i}", name)
        writes.incr("count").expire("count", 3600).execute()

    def check(self, client):
        names = self.written
        assert client.mget(names) == names
        assert client.smembers("set") >= set(names)
        assert {item for i in range(len(self.locks)) for item in client.lrange(f"list:{i}", 0, -1)} >= set(names)
        assert int(client.get("count")) == client.scard("set")
        assert client.ttl(names[0]) > 0 and client.ttl(names[-1]) > 0


class PageLoad(Load):
    """Also replaces and deletes values that are large enough to cross regions in chunks, or as ghosts."""

    WRITES_MAX = 3 * STEP  # on each node after goes_on. Else slow restarts would bring more data, and so get slower

    def __init__(self, cluster):
        super().__init__(cluster)
        self.limits = [0] * len(cluster.ports)

    def goes_on(self):
        self.limits = [len(names) + self.WRITES_MAX for names in self.acknowledged]
        super().goes_on()

    def pause(self, i):
        while not self.ends.wait(5 * PAUSE_S) and len(self.acknowledged[i]) >= self.limits[i]:
            pass

    @staticmethod
    def page_of(name):
        return random.Random(name).randbytes(10000).hex().encode()

    def write(self, client, i, name):
        page = self.page_of(name)
        client.set(b"page:" + name, page[::-1])
        client.set(b"deleted:" + name, page)
        client.pipeline().set(b"page:" + name, page).delete(b"deleted:" + name).execute()
        super().write(client, i, name)

    def check(self, client):
        super().check(client)
        assert [name for name in self.written if client.get(b"page:" + name) != self.page_of(name)] == []
        assert client.exists(*(b"deleted:" + name for name in self.written)) == 0


class Level2Load(Load):
    """Logs in as a user, and writes to all groups and to decided keys (q:). Its strings are long enough to move to an SSD."""

    login = {"username": "app", "password": "secret"}
    FAR_MS = 9000000000000

    @staticmethod
    def tag_of(name):
        return "{%c}" % name[-1]

    def write(self, client, i, name):
        tag = self.tag_of(name)
        client.set(name, name * 100, pxat=self.FAR_MS)
        writes = client.pipeline().incr(tag + "count").hset(tag + "hash", name, name)
        writes.execute_command("HPEXPIREAT", tag + "hash", self.FAR_MS, "FIELDS", 1, name).execute()
        client.pipeline().set(b"deleted:" + name, name).delete(b"deleted:" + name).execute()
        client.rpush("q:list", name)

    def check(self, client):
        names = self.written
        assert client.mget(names) == [name * 100 for name in names]
        assert client.execute_command("PEXPIRETIME", names[0]) == self.FAR_MS
        assert client.exists(*(b"deleted:" + name for name in names)) == 0
        for tag in sorted(set(map(self.tag_of, names))):
            fields = [name for name in names if self.tag_of(name) == tag]
            assert client.hmget(tag + "hash", fields) == fields
            assert set(client.execute_command("HPEXPIRETIME", tag + "hash", "FIELDS", len(fields), *fields)) == {self.FAR_MS}
            assert int(client.get(tag + "count")) == client.hlen(tag + "hash")
        queue = client.lrange("q:list", 0, -1)
        for own in self.acknowledged:
            assert [name for name in queue if name in own] == own  # once each, and in order
