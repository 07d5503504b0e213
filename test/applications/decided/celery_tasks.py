"""Celery with its defaults, and Redis as its broker and for its results."""
import sys

from celery import Celery

from role import REDIS_URL, insist, note, play

app = Celery("celery_tasks", broker=REDIS_URL, backend=REDIS_URL)


@app.task(name="resize")
def resize(number):
    note(number)


def add():
    for line in sys.stdin:
        insist(resize.delay, int(line))


play(add=add, work=lambda: app.worker_main(["worker", "-c", "2", "-l", "warning", "-n", REDIS_URL.split(":")[2].split("/")[0]]))
