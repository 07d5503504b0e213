"""Express with rolling sessions at a site that is 100 ms from its store, beside a local Redis. README.md has the method."""
import contextlib
import http.client
import itertools
import pathlib
import tempfile
import time

from sessions.libraries import LIBRARIES, ROOT, SITES
from sessions.stores import far, servers
from leaves import Leaf, Wire, connect, members

ONE_WAY_S, USERS, SESSION_S, PAUSE_S = 0.05, 20, 1800, 0.005


def run(stack, port, *command):
    folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
    stack.callback(servers.Server(['env', '-C', str(folder), *map(str, command)], port, folder).kill_group)
    return port


class Site:
    """store: a client of the server that holds the sessions for good."""

    def __init__(self, stack, store_port, store):
        port = servers.free_port()
        run(stack, port, f'STORE_URL=redis://127.0.0.1:{store_port}', f'PORT={port}', f'ROLLING_MS={1000 * SESSION_S}',
            f'NODE_PATH={ROOT}/build/applications/node_modules', 'node', SITES / LIBRARIES['express'].site)
        self.store, self.seconds, self.visited = store, [], {}
        self.browser = stack.enter_context(contextlib.closing(http.client.HTTPConnection('127.0.0.1', port, far.PATIENCE_S)))
        self.users = itertools.cycle([(f'u{n}', self.get(f'/login?user=u{n}', '')[1]) for n in range(USERS)])
        self.browser.close()  # Express would close it while the other sites start

    def get(self, path, cookie):
        self.browser.request('GET', path, headers={'Cookie': cookie})
        response = self.browser.getresponse()
        return response.read().decode(), response.headers['Set-Cookie'].split(';')[0]

    def visit(self):
        user, cookie = next(self.users)
        self.visited['sess:' + cookie.split('%3A')[1].split('.')[0]] = time.time()
        began = time.monotonic()
        page = self.get('/', cookie)[0]
        self.seconds.append(time.monotonic() - began)
        assert page == f'{user} 0', page

    def has_all_refreshes(self):
        """A leaf knows the cluster's time to within a round trip."""
        return all(self.store.pexpiretime(key) / 1000 >= at + SESSION_S - 2 * ONE_WAY_S for key, at in self.visited.items())


def measure(seconds):
    """Returns the times of the requests, by store."""
    with contextlib.ExitStack() as stack:
        def behind_link(port):
            return stack.enter_context(Wire(port, ONE_WAY_S)).port

        def leaf(*options):
            return stack.enter_context(Leaf([behind_link(hub.ports[0])], *options, user='edge', password='secret')).port

        port, hub = servers.free_port(), stack.enter_context(members(1))
        redis, member = connect(run(stack, port, far.REDIS, '--port', port, '--bind', '127.0.0.1', '--save', '')), hub.clients[0]
        member.execute_command('ACL', 'SETUSER', 'edge', 'on', '>secret', '+anneal|leaf', *LIBRARIES['express'].acl.split())
        near = {'a local Redis': Site(stack, port, redis),
                'a leaf with leaf-defer-refresh': Site(stack, leaf('--leaf-defer-refresh', 'sess:'), member)}
        distant = {'a leaf without it': Site(stack, leaf(), member), 'Redis across the link': Site(stack, behind_link(port), redis)}
        for sites in near.values(), distant.values():
            ends = time.monotonic() + seconds
            while time.monotonic() < ends:
                for site in sites:
                    site.visit()
                    time.sleep(PAUSE_S)
            for site in sites:
                servers.until(site.has_all_refreshes)
        return {name: sorted(site.seconds) for name, site in (near | distant).items()}


def report(seconds):
    print(f'Express with rolling sessions, {2000 * ONE_WAY_S:.0f} ms from its store: {2 * seconds} s', flush=True)
    for name, times in measure(seconds).items():
        p50, p99 = (1000 * times[int(part * len(times))] for part in (0.5, 0.99))
        print(f'      {name:32} p50 {p50:7.2f} ms   p99 {p99:7.2f} ms   {len(times)} requests')
