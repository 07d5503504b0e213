"""Steady logins, refreshes, reads, logouts and expiry in three regions. Memory, disk, the object store and latency must level off."""
import collections
import contextlib
import dataclasses
import gc
import random
import statistics
import time

import report
import servers
from deployed_cluster import Cluster, session_key, session_value
from loads import resp

RATE, PIPELINE = 1500, 10
SHARES = {"login": 0.2, "refresh": 0.4, "read": 0.35, "logout": 0.05}
LIFETIME_S = 120  # of a session and of a revocation
MARGIN_S = 5  # for replication: a session is left alone for this long after a login or logout, and around its expiry
ROW_S, SAMPLE_S = 60, 5
JUDGED_FROM_S = 1800  # a third of the run must hold a whole cycle of checkpoints
MB = 1e6
# By how much a figure may grow from one third of the run to the next. Times are noisier than sizes.
SIZES = {"sessions": 1.05, "used MB": 1.05, "RSS MB": 1.05, "disk MB": 1.1, "store MB": 1.1, "objects": 1.1}
TIMES = {"CPU %": 1.25, "p50 ms": 1.25, "p99 ms": 1.25}


@dataclasses.dataclass(slots=True)
class Session:
    key: str
    value: str
    began: float
    ends: float
    is_logged_out: bool = False


class Users:
    """Knows the sessions that began in the last two lifetimes, and so the right reply to each request."""

    def __init__(self):
        self.sessions = collections.deque(maxlen=int(2 * LIFETIME_S * RATE * SHARES["login"]))
        self.logins = 0

    def login(self, now):
        session = Session(session_key(self.logins), session_value(), now, now + LIFETIME_S)
        self.logins += 1
        self.sessions.append(session)
        return "login", ("SET", session.key, session.value, "EX", LIFETIME_S), "+OK\r\n"

    def request(self, action, now):
        """Returns the kind of check, the command, and its reply."""
        if action == "login" or not self.sessions:
            return self.login(now)
        session = random.choice(self.sessions)
        if now - session.began < MARGIN_S or abs(now - session.ends) < MARGIN_S:
            return "unknown", ("GET", "sess:unknown"), "$-1\r\n"
        read = ("GETEX", session.key, "EX", LIFETIME_S) if action == "refresh" else ("GET", session.key)
        if now > session.ends:
            return "logged out" if session.is_logged_out else "expired", read, "$-1\r\n"
        if action == "logout":
            session.ends, session.is_logged_out = now, True
            return "logout", ("DEL", session.key), ":1\r\n"
        if action == "refresh":
            session.ends = now + LIFETIME_S
        return "live", read, f"${len(session.value)}\r\n{session.value}\r\n"


class Load:
    def __init__(self, stack, cluster):
        self.sockets = [stack.enter_context(cluster.connect(index)) for index in range(len(cluster.nodes))]
        self.readers = [stack.enter_context(s.makefile("r", newline="\r\n")) for s in self.sockets]
        self.users, self.checked, self.wrong = Users(), collections.Counter(), collections.Counter()

    def exchange(self, index):
        now = time.monotonic()
        requests = [self.users.request(action, now) for action in random.choices(list(SHARES), SHARES.values(), k=PIPELINE)]
        self.sockets[index].sendall("".join(resp(*words) for _, words, _ in requests).encode())
        for kind, words, wanted in requests:
            reply = self.readers[index].readline()
            if not reply:
                raise RuntimeError(f"node {index} closed the connection")
            if reply[0] == "$" and reply[1] != "-":
                reply += self.readers[index].readline()
            self.checked[kind] += 1
            if reply != wanted:
                self.wrong[kind] += 1
                if self.wrong[kind] <= 10:
                    print(f"WRONG: {words[0]} {words[1]} ({kind}) at node {index}: {reply[:80]!r}")

    def run(self, seconds):
        """Yields the milliseconds of each pipeline, from when it was due."""
        began = time.monotonic()
        for number in range(seconds * RATE // PIPELINE):
            due = began + number * PIPELINE / RATE
            time.sleep(max(0, due - time.monotonic()))
            self.exchange(number % len(self.sockets))
            yield (time.monotonic() - due) * 1e3


def sizes(cluster):
    """In the order of SIZES. Of the nodes, the largest counts."""
    of_nodes = []
    for node, admin in zip(cluster.nodes, cluster.admins):
        state = admin.info()
        of_nodes.append((state["db0"]["keys"], state["used_memory"] / MB, node.rss() / MB, servers.usage(node.folder)[0] / MB))
    store_bytes, objects = servers.usage(cluster.store)
    return [*map(max, zip(*of_nodes)), store_bytes / MB, objects]


def measure_row(cluster, load):
    """The peak of each size in a minute, and then TIMES."""
    began, cpu_us, took_ms, samples = time.monotonic(), cluster.cpu_us(), [], []
    for _ in range(ROW_S // SAMPLE_S):
        took_ms += load.run(SAMPLE_S)
        samples.append(sizes(cluster))
    percentiles = statistics.quantiles(took_ms, n=100)
    return [*map(max, zip(*samples)), (cluster.cpu_us() - cpu_us) / (time.monotonic() - began) / 1e4, percentiles[49], percentiles[98]]


def usual_peak(minutes):
    """Leaves out the highest fifth. A checkpoint takes extra memory and space for a moment, and only some samples fall into that."""
    return sorted(minutes, reverse=True)[len(minutes) // 5]


def judge(figure, minutes):
    """Compares the last two thirds. Sizes fall at each checkpoint, so their peaks count. Times have outliers, so their medians do."""
    third = len(minutes) // 3
    word, summary = ("usual peak", usual_peak) if figure in SIZES else ("median", statistics.median)
    before, after = summary(minutes[-2 * third:-third]), summary(minutes[-third:])
    is_level = after <= before * (SIZES | TIMES)[figure]
    print(f"{figure}: {word} {report.number(before)} in the second third, {report.number(after)} in the last:",
          "levelled off" if is_level else "STILL GROWS", f"(highest minute of the run: {report.number(max(minutes))})")
    return is_level


def print_row(cells):
    print("".join(f"{cell:>10}" for cell in cells))


def run(seconds):
    """Returns whether all replies were right and no figure still grows."""
    print(f"{RATE} commands a second; sessions and revocations last {LIFETIME_S} s")
    print("sizes are a minute's peak on the largest node; CPU is that of all nodes, in % of a core")
    print_row(["minute", *SIZES, *TIMES])
    rows = []
    gc.disable()  # its pauses would count as latency
    with contextlib.ExitStack() as stack:
        cluster = Cluster(stack, "anneal", has_store=True, final_deletes_s=LIFETIME_S)
        load = Load(stack, cluster)
        while len(rows) * ROW_S < seconds:
            rows.append(measure_row(cluster, load))
            print_row([len(rows), *map(report.number, rows[-1])])
            gc.collect()
    print("wrong replies:", ", ".join(f"{kind} {load.wrong[kind]} of {count}" for kind, count in load.checked.items()))
    if seconds < JUDGED_FROM_S:
        print(f"growth is judged in runs of at least {JUDGED_FROM_S} s")
        return not load.wrong
    return all([judge(figure, minutes) for figure, minutes in zip(SIZES | TIMES, zip(*rows))]) and not load.wrong
