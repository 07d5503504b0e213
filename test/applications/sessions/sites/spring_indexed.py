"""Replays RedisIndexedSessionRepository.java of spring-projects/spring-session at e050a92f, and RedisSessionExpirationPolicy.java
at 8b9d421a. With ConfigureRedisAction.NO_OP they send no CONFIG. The sweep of expired sessions, once a minute, is left out.

A logout keeps the hash for five minutes, marked as expired. It deletes an empty second key, whose event tells all web servers."""
import time

import redis

import replay
from replay import send
from spring import IDLE_S, SESSIONS, Plain, read

EXPIRES, CREATED, KEPT_S = SESSIONS + "expires:", "spring:session:event:0:created:", 300
INDEX = "spring:session:index:org.springframework.session.FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME:"
destroyed = set()


def minute_set(accessed_ms, idle_s):
    return f"spring:session:expirations:{((int(accessed_ms) + 1000 * idle_s) // 60000 + 1) * 60000}"


class Indexed(Plain):
    def is_valid(self):
        return self.fields.get("maxInactiveInterval") != "0"

    def rename(self, new_id):
        for prefix in SESSIONS, EXPIRES:
            try:
                send("RENAME", prefix + self.id, prefix + new_id)
            except redis.ResponseError as e:
                if str(e) != "no such key":
                    raise
        if self.user:
            send("SREM", INDEX + self.user, self.id)
            send("SADD", INDEX + self.user, new_id)

    def schedule(self, old_set, idle_s):
        new_set = minute_set(self.now_ms, idle_s)
        if old_set and old_set != new_set:
            send("SREM", old_set, "expires:" + self.id)
        send("SADD", new_set, "expires:" + self.id)
        send("PEXPIRE", new_set, 1000 * (idle_s + KEPT_S))
        if idle_s:
            send("APPEND", EXPIRES + self.id, "")
            send("PEXPIRE", EXPIRES + self.id, 1000 * idle_s)
        else:
            send("DEL", EXPIRES + self.id)
        send("PEXPIRE", SESSIONS + self.id, 1000 * (idle_s + KEPT_S))

    def old_set(self):
        return self.id and minute_set(self.fields.get("lastAccessedTime", self.now_ms), IDLE_S)

    def save(self, new_id=None, **attributes):
        old_set = self.old_set()
        if self.id and new_id:
            self.rename(new_id)
        self.write(new_id, attributes)
        if "user" in attributes:
            send("SADD", INDEX + attributes["user"], self.id)
        self.schedule(old_set, IDLE_S)
        if not old_set:
            send("PUBLISH", CREATED + self.id, "")

    def destroy(self):
        if read(self.id):
            send("SREM", INDEX + self.user, self.id)
            send("SREM", self.old_set(), self.id)
            send("DEL", EXPIRES + self.id)
            send("HMSET", SESSIONS + self.id, "maxInactiveInterval", 0)
            self.schedule(None, 0)

    def answer(self, path, query):
        if path == "/index":
            return " ".join(send("SMEMBERS", INDEX + query["user"]))
        return " ".join(destroyed) if path == "/destroyed" else super().answer(path, query)


def on_removal(event):
    id = event["data"].removeprefix(EXPIRES)
    if id != event["data"] and (user := read(id).get("sessionAttr:user")):
        send("SREM", INDEX + user, id)
        destroyed.add(id)


events = replay.store.pubsub()
events.subscribe(**{"__keyevent@0__:del": on_removal, "__keyevent@0__:expired": on_removal})
events.psubscribe(**{CREATED + "*": lambda event: None})
events.run_in_thread(sleep_time=1, exception_handler=lambda *_: time.sleep(1))  # it then connects again
replay.serve(Indexed)
