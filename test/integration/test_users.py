"""Users on real nodes: files, restarts, other protocols, and a cluster that shares them."""
import base64
import contextlib
import http.client
import json
import socket
import subprocess

import pytest
import redis

from servers import KEYED, SERVER, Cluster, agree, connected, until
from test_configuration import running
from test_http import Web


def client(port, username=None, password=None):
    return redis.Redis('127.0.0.1', port, username=username, password=password, decode_responses=True, single_connection_client=True)


def acl(c, *words):
    return c.execute_command('ACL', *words)


def logs_in(port, name, password):
    with socket.create_connection(('127.0.0.1', port), 60) as s:
        s.sendall(f'AUTH {name} {password}\r\n'.encode())
        return s.recv(200).startswith(b'+OK')


def test_users_of_lines_come_back_after_a_rewrite(tmp_path):
    with running(tmp_path, 'user gone on nopass\nuser app on ">a b" ~a* +get  # the shop\nrequirepass admin\n') as (server, file):
        c = client(server.port, password='admin')
        acl(c, 'SETUSER', 'app', '(~"quoted" +set)', 'max-bytes=1mb')
        acl(c, 'DELUSER', 'gone')
        before = acl(c, 'LIST')
        assert c.config_rewrite() and file.stat().st_mode & 0o777 == 0o600
    with running(tmp_path, file.read_text(), '--requirepass', 'new') as (server, _):
        assert acl(client(server.port, password='new'), 'LIST')[:-1] == before[:-1]
        assert client(server.port, 'app', 'a b').set('"quoted"', 1)


def test_an_aclfile_is_read_as_saved_and_a_wrong_one_changes_nothing(tmp_path):
    file = tmp_path / 'users.acl'
    file.write_bytes(b'\xef\xbb\xbf# ours\r\nuser app\ton >pw ~* +@all  # the shop\r\n\r\nuser old on nopass +ping\r\n')
    with running(tmp_path, f'aclfile {file}\n') as (server, _):
        c, app = client(server.port), client(server.port, 'app', 'pw')
        ids = app.client_id()
        file.write_text('user app on >pw ~* +@all\nuser new on +nope\nusr x\n')
        with pytest.raises(redis.ResponseError, match=r"users.acl:2: user 'new': .*'\+nope'.*users.acl:3: a line must begin"):
            acl(c, 'LOAD')
        assert acl(c, 'USERS') == ['app', 'default', 'old']
        file.write_text('user app on >pw ~* +@all -set\n')
        acl(c, 'LOAD')
        assert acl(c, 'USERS') == ['app', 'default'] and app.client_id() == ids
        with pytest.raises(redis.exceptions.NoPermissionError):
            app.set('k', 1)
        acl(c, 'SETUSER', 'third', 'on', '>x')
        before = acl(c, 'LIST')
        acl(c, 'SAVE')
        acl(c, 'LOAD')
        assert file.read_text().splitlines() == before == acl(c, 'LIST') and file.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize('options, cause', [
    (['--user', 'app', 'on', '+nope'], "user 'app': Error in ACL SETUSER modifier '+nope'"),
    (['--aclfile', 'missing.acl'], 'cannot read missing.acl'),
    (['--aclfile', '/dev/null', '--user', 'app on'], 'move them all into one place')])
def test_wrong_users_stop_the_start(tmp_path, options, cause):
    done = subprocess.run([SERVER, '--port', '0', '--shards', '1', *options], cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and cause in done.stderr


def page(port, path, login):
    with contextlib.closing(http.client.HTTPConnection('127.0.0.1', port, timeout=60)) as web:
        web.request('GET', path, headers={'Authorization': 'Basic ' + base64.b64encode(login.encode()).decode()})
        answer = web.getresponse()
        return answer.status, answer.read().decode()


def test_the_page_shows_a_user_nothing_of_other_keys():
    users = '--user', 'shop on >pw ~shop:* +@all', '--user', 'scraper on >pw +info', '--user', 'blind on >pw ~* +get'
    with Web(2, '--requirepass', 'admin', '--shards', '2', *users, *KEYED) as cluster:
        a, b = clients = [client(port, password='admin') for port in cluster.ports]
        connected(clients)
        b.execute_command('DEBUG', 'GOSSIP', 'PAUSE')
        for key in 'shop:1', 'secret:1':
            b.set(key, 'of b')
            a.set(key, 'of a')
        b.execute_command('DEBUG', 'GOSSIP', 'RESUME')
        agree(clients)

        def keys(login):
            """Only samples of commands make a key hot."""
            for _ in range(20):
                a.mget('shop:1', 'secret:1')
            state = json.loads(page(cluster.http[0], '/state.json', login)[1])
            return [{one['key'] for one in state[part]} for part in ('hot', 'conflicts')]

        until(lambda: keys('anybody:admin') == 2 * [{'shop:1', 'secret:1'}])
        looks = []  # a key may cool between two looks
        until(lambda: looks.append(keys('shop:pw')) or looks[-1] == 2 * [{'shop:1'}])
        assert all(part <= {'shop:1'} for look in looks for part in look)
        asked = ('/metrics', 'scraper:pw'), ('/state.json', 'scraper:pw'), ('/metrics', 'blind:pw'), ('/metrics', 'shop:admin')
        assert [page(cluster.http[0], path, login)[0] for path, login in asked] == [200, 403, 403, 401]


def test_memcached_clients_have_the_rights_of_their_user():
    with Cluster(1, '--requirepass', 'admin', '--user', 'app on >pw ~my:* +get +set', '--shards', '2', memcached=True) as cluster:
        with socket.create_connection(('127.0.0.1', cluster.memcached[0]), 60) as s, s.makefile('rb') as replies:
            s.sendall(b'set x 0 0 9\r\napp admin\r\nset x 0 0 6\r\napp pw\r\nset my:1 0 0 1\r\nv\r\nset other 0 0 1\r\nv\r\n'
                      b'mg other v\r\ndelete my:1\r\nflush_all\r\nmg my:1 s\r\nmn\r\n')
            got = [b' '.join(replies.readline().split()[:2]).decode() for _ in range(9)]
    assert got == ['CLIENT_ERROR authentication', 'STORED', 'STORED', *4 * ['CLIENT_ERROR NOPERM'], 'HD s1', 'MN']


def test_guesses_wait_while_others_are_served_and_the_right_password_gets_in():
    with Cluster(1, '--requirepass', 'admin', '--login-delay-max-ms', '100', '--shards', '2') as cluster:
        port = cluster.ports[0]
        c = client(port, password='admin')
        with contextlib.ExitStack() as stack:
            for i in range(20):
                stack.enter_context(socket.create_connection(('127.0.0.1', port), 60)).sendall(
                    b''.join(b'AUTH guess-%d-%d\r\n' % (i, n) for n in range(100)))
            until(lambda: c.info('stats')['acl_logins_delayed'] >= 20)
            with socket.create_connection(('127.0.0.1', port), 60) as s, s.makefile('rb') as replies:
                s.sendall(b'AUTH admin\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000\r\n' + 100000 * b'v' + b'\r\n')
                assert replies.read(10) == b'+OK\r\n+OK\r\n'
            stats = c.info('stats')
            assert stats['acl_access_denied_auth'] - stats['acl_logins_delayed'] <= 5


def test_users_of_the_cluster_merge_and_outlive_restarts():
    lines = '--user', 'first on >pw +ping', '--acl-replicate', 'yes', '--appendonly', 'yes', '--shards', '2'
    with Cluster(2, *lines) as cluster:
        a, b = clients = [client(port) for port in cluster.ports]
        connected(clients)
        acl(a, 'SETUSER', 'app', 'on', '>old', '~shop:*', '+@all')
        until(lambda: logs_in(cluster.ports[1], 'app', 'old'))
        with socket.create_connection(('127.0.0.1', cluster.ports[1]), 60) as idle:
            idle.sendall(b'AUTH first pw\r\n')
            assert idle.recv(100) == b'+OK\r\n'
            acl(a, 'DELUSER', 'first')
            assert idle.recv(100) == b''
        b.execute_command('DEBUG', 'GOSSIP', 'PAUSE')
        acl(a, 'SETUSER', 'app', 'resetkeys', '~shop:1:*', '-flushall', '>new', '<old')
        acl(b, 'SETUSER', 'app', 'allkeys', 'max-requests=1000')
        b.flushall()
        b.execute_command('DEBUG', 'GOSSIP', 'RESUME')
        until(lambda: acl(a, 'LIST') == acl(b, 'LIST'))
        merged = acl(a, 'LIST')
        assert merged[0].endswith(' ~shop:1:* resetchannels +@all -flushall max-requests=1000') and len(merged) == 2
        cluster.nodes[1].stop()
        cluster.nodes[0].kill()
        cluster.start(1)
        assert acl(client(cluster.ports[1]), 'LIST') == merged
        assert logs_in(cluster.ports[1], 'app', 'new') and not logs_in(cluster.ports[1], 'app', 'old')
