"""RQ with its defaults."""
import sys

from redis import Redis
from rq import Queue, Worker

from role import REDIS_URL, insist, note, play

queue = Queue("letters", connection=Redis.from_url(REDIS_URL))


def add():
    for line in sys.stdin:
        insist(queue.enqueue, note, int(line))


play(add=add, work=lambda: Worker([queue], connection=queue.connection).work(logging_level="WARNING"))
