"""What the programs in Python share. trials.py says what each role does."""
import os
import sys
import time

REDIS_URL = os.environ["REDIS_URL"]


def note(text):
    with open("notes", "a") as f:
        f.write(f"{text} {os.environ['PORT']}\n")


def insist(what, *args):
    while True:
        try:
            return what(*args)
        except Exception as error:
            print(repr(error), file=sys.stderr)
            time.sleep(0.1)


def play(**roles):
    roles[sys.argv[1]]()
