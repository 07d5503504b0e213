"""Clients that write to all nodes while these are replaced, and remember which writes were acknowledged."""
import concurrent.futures
import contextlib
import itertools
import random
import threading

import redis
from servers import until

PAUSE_S = 0.02
STEP = 5  # writes on each node between two changes of the cluster


class Load:
    """Writes to each of the ports, and to all groups. It needs only format level 1."""

    login = {}

    def __init__(self, ports):
        self.ports, self.ends = list(ports), threading.Event()
        self.acknowledged = [[] for _ in ports]

    def __enter__(self):
        self.pool = concurrent.futures.ThreadPoolExecutor(len(self.ports))
        self.writers = [self.pool.submit(self.run, i) for i in range(len(self.ports))]
        return self

    def __exit__(self, *_):
        self.ends.set()
        self.pool.shutdown()
        for writer in self.writers:
            writer.result()

    def run(self, i):
        client = redis.Redis("127.0.0.1", self.ports[i], socket_timeout=120, **self.login)
        for n in itertools.count():
            with contextlib.suppress(redis.ConnectionError, redis.ResponseError):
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

    @staticmethod
    def tag_of(name):
        return "{%c}" % name[-1]

    def by_tag(self):
        return [(tag, list(names)) for tag, names in itertools.groupby(sorted(self.written, key=self.tag_of), self.tag_of)]

    def write(self, client, i, name):
        tag = self.tag_of(name)
        client.set(name, name, ex=3600)
        client.pipeline().sadd(tag + "set", name).rpush(tag + "list", name).incr(tag + "count").expire(tag + "count", 3600).execute()

    def check(self, client):
        names = self.written
        assert client.mget(names) == names
        for tag, tagged in self.by_tag():
            members = client.smembers(tag + "set")
            assert members >= set(tagged)
            assert sorted(client.lrange(tag + "list", 0, -1)) == sorted(members)
            assert int(client.get(tag + "count")) == len(members)
        assert client.ttl(names[0]) > 0 and client.ttl(names[-1]) > 0


class PageLoad(Load):
    """Also replaces and deletes values that are large enough to cross regions in chunks, or as ghosts."""

    WRITES_MAX = 3 * STEP  # on each node after goes_on. Else slow restarts would bring more data, and so get slower

    def __init__(self, ports):
        super().__init__(ports)
        self.limits = [0] * len(ports)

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


class FeatureLoad(Load):
    """Logs in as a user, and writes to all groups and to decided keys (q:). Its strings are long enough to move to an SSD."""

    login = {"username": "app", "password": "secret"}
    FAR_MS = 9000000000000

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
        for tag, fields in self.by_tag():
            assert client.hmget(tag + "hash", fields) == fields
            assert set(client.execute_command("HPEXPIRETIME", tag + "hash", "FIELDS", len(fields), *fields)) == {self.FAR_MS}
            assert int(client.get(tag + "count")) == client.hlen(tag + "hash")
        queue = client.lrange("q:list", 0, -1)
        for own in self.acknowledged:
            assert [name for name in queue if name in own] == own  # once each, and in order
