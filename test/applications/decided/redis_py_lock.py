"""redis-py's lock."""
import time

from redis import Redis

from role import REDIS_URL, insist, note, play

node = Redis.from_url(REDIS_URL)


def enter():
    with node.lock("lock:door", timeout=10, sleep=0.002):
        note("in")
        time.sleep(0.002)
        note("out")


def hold():
    while True:
        insist(enter)
        time.sleep(0.002)


play(hold=hold)
