"""Servers in regions that are far apart, and pages to fill their links with. For benchmarks and integration tests."""
import contextlib
import itertools
import math
import os
import random
import shutil
import tempfile
import threading
import time

from network import Link, Namespaces, Rule
from nodes import Broken, Connection, Error, servers, until

ONE_WAY_S, QUEUE_S = 0.075, 2
REDIS = shutil.which(servers.NEWER['redis']) or shutil.which('redis-server')
HTTP_PORT = 8080
PATIENCE_S = 20 * servers.PATIENCE

# Small writes that must not wait behind pages. Each changes a key that `login` has made.
LOGGED_IN = 'user 7'
CHANGES = {
    'REVOKE': lambda key: ['REVOKE', key, 'EX', 600],
    'DEL': lambda key: ['DEL', key],
    'PURGE': lambda key: ['PURGE', key],
    'SET': lambda key: ['SET', key, 'logged out'],
    'PEXPIRE': lambda key: ['PEXPIRE', key, 50],
    'EVAL': lambda key: ['EVAL', "return redis.call('DEL', KEYS[1])", 1, key],
}


def login(key, change):
    return ['SET', key, LOGGED_IN] + ['TAG', key] * (change == 'PURGE')


def html_pages(count, size):
    """Lists of products, with markup that repeats and words by Zipf's law."""
    rng = random.Random(1)
    words = [''.join(rng.choices('eeetttaaooiinnsshrdlcumwfgypb', k=rng.randint(2, 9))) for _ in range(5000)]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(words) + 1)))

    def item():
        name, *text = rng.choices(words, cum_weights=weights, k=16)
        return (f'<li class="product-list__item"><article class="card card--product" data-id="{rng.randrange(10 ** 6)}">\n'
                f'  <a class="card__link" href="/products/{name}"><img src="/media/{rng.getrandbits(32):x}.jpg" loading="lazy"></a>\n'
                f'  <p class="card__text">{" ".join(text)}</p><span class="price">{rng.randrange(200)}.99</span>\n</article></li>\n')

    items = [item().encode() for _ in range(min(20000, count * size // 300))]
    return [b''.join(rng.sample(items, size // 300))[:size] for _ in range(count)]


def percentiles(name, times):
    p50, p99, most = (1000 * sorted(times)[math.ceil(part * len(times)) - 1] for part in (0.5, 0.99, 1))
    unseen = f', of which {times.count(math.inf)} never showed' * (math.inf in times)
    return f'{name:6} p50 {p50:5.0f}  p99 {p99:5.0f}  max {most:5.0f} ms; {len(times)} samples{unseen}'


class Client(Connection):
    def ask_all(self, commands):
        """Raises the first error."""
        self.send(commands)
        replies = [self.reply() for _ in commands]
        for words, reply in zip(commands, replies):
            if isinstance(reply, Error):
                raise RuntimeError(f'{words[0]}: {reply}')
        return replies

    def info(self, section):
        return dict(line.split(':', 1) for line in self.ask('INFO', section).splitlines() if ':' in line)


class Regions(contextlib.ExitStack):
    """`regions` has a letter for each node: 'abb' is one node in a, and two in b. All traffic into a region shares one link."""
    one_way_s = ONE_WAY_S

    def __init__(self, regions, mbit):
        super().__init__()
        self.regions, self.bytes_per_s, self.servers, self.clients = regions, mbit * 1e6 / 8, {}, {}
        self.network = Namespaces(len(regions), 0)
        self.callback(self.network.close)
        self.dir = self.enter_context(tempfile.TemporaryDirectory(prefix='anneal-far-'))
        with open(os.path.join(self.dir, 'key'), 'w') as f:
            f.write(os.urandom(32).hex() + '\n')
        self.network.tune_tcp(self.bytes_per_s)
        self.set_links()

    def set_links(self, cut_off=None, among=None, loss=0.0):
        """`cut_off`: a region, or a node's number, that loses all packets from and to other regions.
        `among`: regions between which packets pass at once. `loss`: the share of packets that is lost between regions."""
        self.network.set_rules({(i, j): Rule(cut_off in (a, b, i, j), loss, self.one_way_s, link=Link(b, self.bytes_per_s, QUEUE_S))
                                for (i, a), (j, b) in itertools.permutations(enumerate(self.regions), 2)
                                if a != b and not {a, b} <= set(among or ())})

    def carried_to(self, i):
        return self.network.carried()[self.regions[i]]

    def connect(self, i, port=Namespaces.port, host='127.0.0.1'):
        with self.network.inside(i):
            return Client(port, PATIENCE_S, host)

    def launch(self, i, command, n=0):
        """The last machine may run several servers. Server i + n listens n ports higher."""
        folder, port = os.path.join(self.dir, f'n{i + n}'), Namespaces.port + n
        os.mkdir(folder)
        with self.network.inside(i):
            server = self.servers[i + n] = servers.Server([*map(str, command), '--dir', folder], port, folder)
        self.callback(server.log.close)
        self.callback(lambda: server.process.poll() is None and server.kill())
        self.clients[i + n] = self.enter_context(contextlib.closing(self.connect(i, port)))
        return self.clients[i + n]

    def start(self, i, *options):
        """Node 0 founds the cluster. Returns a client."""
        join = ['--join', f'{self.network.host(0)}:{Namespaces.gossip_port}'] if i else ['--new-cluster-ms', 0]
        return self.launch(i, [servers.SERVER, '--gossip-bind', self.network.host(i), '--region', self.regions[i], '--threads', 1,
                               '--http-port', HTTP_PORT, '--cluster-key-file', os.path.join(self.dir, 'key'), *servers.NO_DISK, *join,
                               *options])

    def start_redis(self, i):
        """Node 0 is the primary. Its buffers are so large that a replica never needs a second full sync."""
        return self.launch(i, [REDIS, '--bind', '127.0.0.1', self.network.host(i), '--protected-mode', 'no', '--save', '',
                               '--repl-diskless-sync-delay', 0, '--repl-backlog-size', '256mb',
                               '--client-output-buffer-limit', 'replica', 0, 0, 0,
                               *['--replicaof', self.network.host(0), self.network.port] * i])

    def is_ready(self, i):
        with contextlib.suppress(Broken), contextlib.closing(self.connect(i, HTTP_PORT)) as connection:
            connection.socket.sendall(b'GET /readyz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n')
            return connection.file.readline().split()[1:2] == [b'200']
        return False

    def has_met(self, i):
        return int(self.clients[i].info('replication')['peers_up']) == len(self.clients) - 1

    def meet(self):
        until(PATIENCE_S, lambda: all(self.is_ready(i) and self.has_met(i) for i in self.clients),
              lambda: f'the nodes do not meet: {[server.output()[-1000:] for server in self.servers.values()]}')


def write_page(client, n, page):
    """The marker is small and in the page's shard. So it tells that the write has arrived, and reading it fetches no page."""
    client.ask_all([['SET', f'page:{{{n}}}', page], ['SET', f'marker:{{{n}}}', 1]])


def pages_held(client, count):
    """Of the pages 0 to count - 1, how many a server has with their values, at least. No page is read."""
    known, = client.ask_all([['EXISTS', *(f'marker:{{{n}}}' for n in range(count))]])
    return known - int(client.info('memory').get('evicted_values', 0))


class Paced(threading.Thread):
    """Within `with`, calls job(client, n) for n = 0, 1, 2 and so on at a fixed rate. Closes the client."""

    def __init__(self, client, per_s, job):
        super().__init__(daemon=True)
        self.client, self.per_s, self.job = client, per_s, job
        self.count, self.failure, self.stopping = 0, None, threading.Event()

    def run(self):
        began = time.monotonic()
        try:
            while not self.stopping.wait(began + self.count / self.per_s - time.monotonic()):
                self.job(self.client, self.count)
                self.count += 1
        except Exception as e:
            self.failure = e

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()
        self.client.close()
        if self.failure:
            raise self.failure
