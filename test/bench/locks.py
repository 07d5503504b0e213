"""How long a lock takes when voters are 150 ms apart: make bench-locks. README.md has the method."""
import collections
import contextlib
import os
import resource
import select
import signal
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), 'stress'))
import far  # noqa: E402
from nodes import until  # noqa: E402

RATE, SECONDS, MBIT = (int(os.environ.get(name) or usual) for name, usual in (('RATE', 5000), ('TIME', 10), ('MBIT', 50)))
WARM_UP_S, DRAIN_S = 1, 10


def leader_among(system, nodes):
    def leaders():
        return [i for i in nodes if system.clients[i].info('decided')['decided_role'] == 'leader']

    until(far.PATIENCE_S, leaders, lambda: 'no leader')
    return leaders()[0]


def start(system):
    """Returns the leader, which is not node 2."""
    for i in range(3):
        system.start(i, '--voter', 'yes', '--decided-keys', 'lock:')
    system.meet()
    if leader_among(system, range(3)) == 2:
        os.kill(system.servers[2].pid(), signal.SIGSTOP)
        leader_among(system, range(2))
        os.kill(system.servers[2].pid(), signal.SIGCONT)
    time.sleep(2)
    return leader_among(system, range(2))


def take_locks(sockets, rate, after_warm_up):
    """The seconds from when each lock was due until it was granted. A connection has one request under way."""
    free, due, took, sent = collections.deque(sockets), {}, [], 0
    count, began = rate * (WARM_UP_S + SECONDS), time.monotonic()
    with select.epoll() as poll:
        for fd in sockets:
            poll.register(fd, select.EPOLLIN)
        while (sent < count or due) and (now := time.monotonic() - began) < WARM_UP_S + SECONDS + DRAIN_S:
            while free and sent < min(count, now * rate):
                if sent == rate * WARM_UP_S:
                    after_warm_up()
                fd, name = free.popleft(), os.urandom(16).hex().encode()
                os.write(fd, b'SET lock:%s %s NX PX 2000\r\n' % (name[:16], name[16:]))
                due[fd], sent = sent / rate, sent + 1
            for fd, _ in poll.poll(0.001):
                reply, due_s = os.read(fd, 4096), due.pop(fd)
                if not reply:
                    sys.exit('the leader has closed a connection')
                if reply == b'+OK\r\n' and due_s >= WARM_UP_S:
                    took.append(time.monotonic() - began - due_s)
                free.append(fd)
    return sorted(took)


def measure(name, system, leader, rate, after_warm_up=lambda: None):
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(system.connect(leader))) for _ in range(10 + rate // 3)]
        carried = system.carried_to(2)
        took = take_locks([client.socket.fileno() for client in clients], rate, after_warm_up)
    mbit = (system.carried_to(2) - carried) * 8e-6 / (WARM_UP_S + SECONDS)
    times = ''.join(f'{1000 * took[int(part * (len(took) - 1))]:8.0f}' for part in (0.5, 0.99, 1) if took)
    print(f'{name:32}{rate:8}{times:24}{rate * SECONDS - len(took):8}{mbit:8.1f}{os.getloadavg()[0]:6.1f}', flush=True)


def main():
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    print(f'A round trip between regions takes {2000 * far.ONE_WAY_S:.0f} ms, and a link carries {MBIT} Mbit/s.')
    print(f'{"voters":32} locks/s  p50 ms  p99 ms  max ms  failed  Mbit/s  load')
    with far.Regions('abc', MBIT) as system:
        leader = start(system)
        for rate in 50, RATE:
            measure('in three regions', system, leader, rate)
    with far.Regions('aab', MBIT) as system:
        leader = start(system)
        measure('two near, one far', system, leader, RATE)
        follower = system.servers[1 - leader].pid()
        measure('the near follower is killed', system, leader, RATE, lambda: os.kill(follower, signal.SIGKILL))


if __name__ == '__main__':
    main()
