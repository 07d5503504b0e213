"""Replays RedisSessionRepository.java of spring-projects/spring-session at 4e63eae0. A session is a hash, and only changes are written."""
import itertools
import time
import uuid

import replay
from replay import send

SESSIONS, IDLE_S = "spring:session:sessions:", 1800


def read(id):
    words = send("HGETALL", SESSIONS + id)
    return dict(zip(words[::2], words[1::2]))


class Plain(replay.Session):
    def __init__(self):
        self.now_ms = int(time.time() * 1000)

    def load(self, id):
        self.fields = read(id)
        if self.fields and self.is_valid():
            self.id, self.user, self.cart = id, self.fields.get("sessionAttr:user"), int(self.fields.get("sessionAttr:cart", 0))

    def is_valid(self):
        assert {"creationTime", "lastAccessedTime", "maxInactiveInterval"} <= set(self.fields), f"a partial session: {self.fields}"
        return True

    def write(self, new_id, attributes):
        changes = {"lastAccessedTime": self.now_ms, **{"sessionAttr:" + name: value for name, value in attributes.items()}}
        if not self.id:
            changes.update(creationTime=self.now_ms, maxInactiveInterval=IDLE_S)
        self.id = new_id or self.id or str(uuid.uuid4())
        send("HMSET", SESSIONS + self.id, *itertools.chain(*changes.items()))

    def save(self, new_id=None, **attributes):
        if self.id and not send("EXISTS", SESSIONS + self.id):
            raise replay.Invalidated
        if self.id and new_id:
            send("RENAME", SESSIONS + self.id, SESSIONS + new_id)
        self.write(new_id, attributes)
        send("PEXPIREAT", SESSIONS + self.id, self.now_ms + 1000 * IDLE_S)

    def renew(self, user):
        self.save(str(uuid.uuid4()), **({} if user == self.user else {"user": user}))

    def destroy(self):
        send("DEL", SESSIONS + self.id)


if __name__ == "__main__":
    replay.serve(Plain)
