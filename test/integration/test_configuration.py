"""A server that is set up by files, the environment and SIGHUP, as net/docs/configuration.md says."""
import contextlib
import os
import pty
import signal
import subprocess

import pytest
import redis

from servers import SERVER, Cluster, Server, agree, connected, free_port, until

# The settings that the stock files of Redis 7.2 to 8.8 and Valkey 8 have beside those of Redis 7.0.
NEWER_SETTINGS = '''locale-collate ""
set-max-listpack-entries 128
set-max-listpack-value 64
array-slice-size 4096
array-sparse-kmax 10
array-sparse-kmin 5
hide-user-data-from-log yes
dual-channel-replication-enabled no
commandlog-execution-slower-than 10000
commandlog-slow-execution-max-len 128
commandlog-request-larger-than 1048576
commandlog-large-request-max-len 128
commandlog-reply-larger-than 1048576
commandlog-large-reply-max-len 128
'''


@contextlib.contextmanager
def running(folder, text, *options, environment=()):
    file, port = folder / 'anneal.conf', free_port()
    file.write_text(text)
    file.chmod(0o644)
    command = ['env', *environment, SERVER, str(file), f'--port={port}', f'--gossip-port={free_port()}', f'--dir={folder}', '--shards=2']
    server = Server(command + [f'--pidfile={folder}/pid', *options], port, folder)
    try:
        until((folder / 'pid').exists)  # the node has loaded its data
        yield server, file
    finally:
        assert server.discard() == 0


def log_of(server):
    names = [name for name in sorted(os.listdir(server.dir)) if 'log' in name and 'anneal-log' not in name]
    return ''.join(open(os.path.join(server.dir, name)).read() for name in names)


def client(server, password=None):
    return redis.Redis('127.0.0.1', server.port, password=password, decode_responses=True)


def hang_up(server, line='SIGHUP: the log file was reopened'):
    before = log_of(server).count(line)
    os.kill(server.pid(), signal.SIGHUP)
    until(lambda: log_of(server).count(line) > before)


def test_file_environment_and_arguments_replace_each_other_in_this_order(tmp_path):
    (tmp_path / 'conf.d').mkdir()
    (tmp_path / 'conf.d' / 'a.conf').write_text('final-deletes cart: 60\r\n')
    text = NEWER_SETTINGS + 'maxmemory = 1gb\ntimeout 1\ndatabases 1\nbind 127.0.0.1, 127.0.0.2\n'
    text += 'final-deletes sess: 5\ninclude conf.d/*.conf\n'
    environment = 'ANNEAL_TIMEOUT=200', 'ANNEAL_DATABASES=2', 'ANNEAL_PORT=tcp://10.0.0.1:6379', 'ANNEAL_MAXMEMROY=1'
    with running(tmp_path, text, '--databases=3', environment=environment) as (server, _):
        got = redis.Redis('127.0.0.2', server.port, decode_responses=True).config_get('*')
        want = {'maxmemory': '1073741824', 'timeout': '200', 'databases': '3', 'final-deletes': 'sess: 5 cart: 60'}
        assert {name: got[name] for name in want} == want
        assert 'ANNEAL_MAXMEMROY has no effect' in server.output()


def test_a_rewrite_lets_no_others_read_a_secret(tmp_path):
    (tmp_path / 'password').write_text('of the file\n')
    environment = f'ANNEAL_REQUIREPASS_FILE={tmp_path}/password', 'ANNEAL_OBJECT_STORE_SECRET_ACCESS_KEY=of-the-environment'
    with running(tmp_path, 'maxmemory 1gb\n', environment=environment) as (server, file):
        c = client(server, 'of the file')
        assert c.config_rewrite()
        assert 'of' not in file.read_text().replace(str(tmp_path), '') and file.stat().st_mode & 0o777 == 0o644
        assert c.config_set('requirepass', 'by-a-client') and c.config_rewrite()
        assert 'requirepass by-a-client\n' in file.read_text() and file.stat().st_mode & 0o777 == 0o600
        assert 'only its owner may read it' in server.output()


def test_sighup_opens_the_log_again_and_reads_the_password(tmp_path):
    password, log = tmp_path / 'password', tmp_path / 'anneal.log'
    password.write_text('one')
    with running(tmp_path, f'logfile {log}\nrequirepass-file {password}\n') as (server, _):
        log.rename(tmp_path / 'anneal.log.1')
        password.write_text('')
        hang_up(server)
        assert 'requirepass stays as it is' in log.read_text() and client(server, 'one').config_get('port')
        password.write_text('two')
        hang_up(server)
        assert client(server, 'two').config_get('port')
        with pytest.raises(redis.ResponseError, match='WRONGPASS'):
            client(server, 'one').ping()
    assert 'bye' in log.read_text() and 'SIGHUP' not in (tmp_path / 'anneal.log.1').read_text()


def test_keys_of_cluster_and_store_change_without_a_restart(tmp_path):
    old, new, keys = 'a' * 64, 'b' * 64, tmp_path / 'keys'
    keys.write_text(old)
    (tmp_path / 'store').mkdir()
    store = '--object-store', f'file://{tmp_path}/store', '--segment-interval-ms', '10'
    with Cluster(2, '--cluster-key-file', str(keys), '--object-store-key-file', str(keys), *store, '--shards', '2') as cluster:
        clients = [client(node) for node in cluster.nodes]
        connected(clients)
        keys.write_text('half a ke')
        hang_up(cluster.nodes[0], 'the keys of the object store stay as they are')
        for lines in [old, new], [new, old]:
            keys.write_text('\n'.join(lines))
            for node, c in zip(cluster.nodes, clients):
                hang_up(node, 'object-store-key-file has changed')
                c.incr('n')
                agree(clients)
        keys.write_text(new)
        cluster.nodes[1].stop()
        cluster.start(1, '--object-store', '')  # knows only the new key
        until(lambda: clients[1].get('n') == '4')
        clients[0].set('last', 'under the new key')
    inspect = [os.path.join(os.path.dirname(SERVER), 'anneal-inspect'), f'file://{tmp_path}/store', 'dump', '--key-file', keys]
    for lines, is_whole in ([old], False), ([new, old], True):
        keys.write_text('\n'.join(lines))
        assert ('under the new key' in subprocess.run(inspect, capture_output=True, text=True, timeout=60).stdout) == is_whole


@pytest.mark.skipif(not os.path.exists("/dev/pts/ptmx"), reason="this machine allows no pseudo-terminal")
def test_a_closed_terminal_ends_the_node_in_good_order(tmp_path):
    ours, theirs = pty.openpty()
    command = [SERVER, '--port', '0', '--shards', '1', '--dir', tmp_path, '--logfile', tmp_path / 'log']
    with subprocess.Popen(['env', '--default-signal=HUP', *command], stderr=theirs) as process:
        try:
            os.close(theirs)
            until(lambda: (tmp_path / 'log').exists() and 'clients on port' in (tmp_path / 'log').read_text())
            process.send_signal(signal.SIGHUP)  # while the terminal is open, this is no reason to end
            until(lambda: 'SIGHUP' in (tmp_path / 'log').read_text())
            os.close(ours)
            process.send_signal(signal.SIGHUP)
            assert process.wait(60) == 0 and 'bye' in (tmp_path / 'log').read_text()
        finally:
            process.kill()
