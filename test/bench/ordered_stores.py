"""The stores of sessions/stores.py without TLS, users or any option for keys."""
import dataclasses
import functools
import pathlib

from sessions import stores, websites
from sessions.libraries import LIBRARIES, Library
from sessions.stores import REGIONS, far, servers

NODES_PER_REGION = 2
PORT = stores.TLS_PORT  # where the balancers expect their servers
# Each balancer also listens on these. A program's notes name its region by the port, and the limiters use the last one.
DOORS = [far.Namespaces.port - n for n in reversed(range(len(REGIONS)))]


class Supervised(Library):
    """phpredis 5.3 may crash when its connection breaks. The process is then replaced, as PHP-FPM would do."""

    def command(self, *args):
        return ['sh', '-c', 'unset PHP_CLI_SERVER_WORKERS; while :; do "$@"; done', 'sh', *super().command(*args)]


PHP = Supervised(**dataclasses.asdict(LIBRARIES['php_locks']))


class Plain:
    def __init__(self):
        super().__init__([PHP], NODES_PER_REGION)
        self.options = {}

    def url(self, library):
        return f'redis://127.0.0.1:{PORT}'

    def connect(self, i, port=PORT):
        return far.Regions.connect(self, i, port)

    def listening(self, i):
        return ['--port', PORT, '--bind', '127.0.0.1', self.network.host(i), '--protected-mode', 'no', '--dir', f'n{i}']

    def start_all(self):
        websites.start(self, functools.partial(websites.start_balancer, more=f'    bind 127.0.0.1:{DOORS[0]}-{DOORS[-1]}\n'))


class Anneal(Plain, stores.Anneal):
    is_ready = far.Regions.is_ready

    def command(self, i):
        return [pathlib.Path(servers.SERVER).resolve(), *self.listening(i), '--http-port', far.HTTP_PORT, '--region', self.regions[i],
                '--gossip-bind', self.network.host(i), '--join', ','.join(map(self.network.host, self.nodes)),
                '--cluster-key-file', 'cluster.key']

    def sequencer(self):
        """A build that orders no commands has none, and its first node stands in."""
        def agreed():
            ids = {client.info('everything').get('ordered_sequencer') for client in self.clients.values()}
            return [i for i in self.nodes if ids in ({None}, {self.clients[i].ask('ANNEAL', 'NODES')[0][1]})]

        return far.until(far.PATIENCE_S, agreed, lambda: 'the nodes do not agree on a sequencer')[0]


class Redis(Plain, stores.Redis):
    def command(self, i):
        return [far.REDIS, *self.listening(i), '--save', '', '--appendonly', 'yes']

    def sequencer(self):
        return 0
