"""The clients of redis-py for leaf_outages.py, with default options: clients.py NAME PORT"""
import json
import os
import sys
import threading
import time
import traceback

import redis

NAME, PORT = sys.argv[1], int(sys.argv[2])


def say(role, value):
    os.write(1, f"{role} {value}\n".encode())


def repeat(role, read, expected=redis.ConnectionError):
    """An error that the application does not expect ends the process."""
    def run():
        while True:
            try:
                say(role, read())
            except expected:
                pass
            except Exception:
                traceback.print_exc()
                os._exit(1)
            time.sleep(0.02)
    threading.Thread(target=run).start()


def listen(role, method, channel):
    def read():
        with redis.Redis(port=PORT).pubsub() as subscriber:
            getattr(subscriber, method)(channel)
            for message in subscriber.listen():
                say(role, message["data"])
    repeat(role, read)


def read_blocking(role, words):
    client = redis.Redis(port=PORT)
    repeat(role, lambda: client.execute_command(*words.replace("KEY", f"{NAME}:{role}").split()))


listen("subscribe", "subscribe", "news")
listen("psubscribe", "psubscribe", "n*s")
listen("events", "subscribe", "__keyevent@0__:set")
for reader in json.loads(os.environ["READERS"]).items():
    read_blocking(*reader)
if redis.VERSION >= (5, 1):
    listen("ssubscribe", "ssubscribe", "news")
    cache = redis.Redis(port=PORT, protocol=3, cache_config=redis.cache.CacheConfig())
    repeat("cache", lambda: cache.get("price"), (redis.ConnectionError, redis.exceptions.TryAgainError))
say("process", "started")
