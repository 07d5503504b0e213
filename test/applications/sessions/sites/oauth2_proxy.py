"""Replays oauth2-proxy/oauth2-proxy: pkg/middleware/stored_session.go at 2aaf4f1e, pkg/sessions/redis/lock.go at f8e2bc9a and
pkg/sessions/persistence/ticket.go at 01579e79. The lock sends the commands of obtain.lua in bsm/redislock at 0255f550.

The proxy has no sessions for guests, and never changes an id. Adding to the cart stands for a refresh of the access token."""
import contextlib
import hashlib
import json
import secrets
import time

import redis

import replay
from replay import send

COOKIE_S, LOCK_MS, OBTAIN_S, RETRY_S = 7 * 86400, 2000, 5, 0.01
OBTAIN = """local is_mine = redis.call('MSETNX', KEYS[1], ARGV[1]) == 1 or redis.call('GETRANGE', KEYS[1], 0, #ARGV[1] - 1) == ARGV[1]
            return is_mine and redis.call('PEXPIRE', KEYS[1], ARGV[2])"""
RELEASE = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])"


def run(script, *words):
    try:
        return send("EVALSHA", hashlib.sha1(script.encode()).hexdigest(), 1, *words)
    except redis.exceptions.NoScriptError:
        return send("EVAL", script, 1, *words)


@contextlib.contextmanager
def locked(key):
    token, deadline = secrets.token_hex(11), time.monotonic() + OBTAIN_S
    while not run(OBTAIN, key, token, LOCK_MS):
        assert time.monotonic() < deadline, "the lock was not obtained"
        time.sleep(RETRY_S)
    try:
        yield
    finally:
        run(RELEASE, key, token)


class Ticket(replay.Session):
    def load(self, id):
        if data := send("GET", id):
            self.id, (self.user, self.cart) = id, json.loads(data)
        else:
            self.id = None
            send("DEL", id)

    def save(self, **changes):
        if changes:
            send("SET", self.id, json.dumps([changes.get("user", self.user), changes.get("cart", self.cart)]), "EX", COOKIE_S)

    def add_to_cart(self, pause_s):
        if self.id:
            with locked(self.id + ".lock"):
                self.load(self.id)
                if not self.id:
                    raise replay.Invalidated
                super().add_to_cart(pause_s)

    def renew(self, user):
        self.id = self.id or "_oauth2_proxy-" + secrets.token_hex(16)
        self.save(user=user)

    def destroy(self):
        send("DEL", self.id)


replay.serve(Ticket)
