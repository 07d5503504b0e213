"""Processes that are started by mistake, on the machine of a member. No user is sent to them."""
import contextlib
import os
import shutil
import tempfile

from nodes import Broken, Connection, servers
from ssds import FOLDER


def is_ready(network, i, http_port):
    with network.inside(i):
        connection = Connection(http_port, 20)
    try:
        connection.socket.sendall(b'GET /readyz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n')
        return connection.file.readline().split()[1:2] == [b'200']
    except OSError as e:
        raise Broken(str(e))
    finally:
        connection.close()


def copy_if_there(source, target):
    """A node that runs deletes its old logs."""
    with contextlib.suppress(FileNotFoundError):
        shutil.copy2(source, target)


class Stray:
    """It has the options of the member `like`, but its own ports and directory, and runs beside the member `beside`."""

    def __init__(self, like, beside, options=(), copies_data=False):
        self.network, self.i = beside.cluster.network, beside.i
        folder = tempfile.mkdtemp(prefix='stray-', dir=like.cluster.dir)
        data = os.path.join(folder, 'data')
        if copies_data:
            shutil.copytree(like.data, data, copy_function=copy_if_there)
        port, gossip_port, self.http_port = (servers.free_port() for _ in range(3))
        host = self.network.host(self.i)
        own = ['--port', port, '--http-port', self.http_port, '--memcached-port', 0, '--dir', data, '--gossip-bind', host,
               '--gossip-port', gossip_port, '--gossip-advertise', f'{host}:{gossip_port}', '--join', beside.address(), *options]
        own += ['--ssd-dir', os.path.join(data, FOLDER)] * like.has_ssd + ['--tls-port', 0] * like.has_tls
        with self.network.inside(self.i):
            self.server = servers.Server(like.command() + [str(word) for word in own], port, folder)

    def is_ready(self):
        return self.server.process.poll() is None and is_ready(self.network, self.i, self.http_port)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.server.discard()
