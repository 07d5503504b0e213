"""redis-py's LagAwareHealthCheck, and HAProxy as in the recipe for sessions, on two regions of their own."""
import asyncio
import contextlib
import pathlib
import re
import socket
import subprocess
import sys
import types

import redis
from redis.asyncio.multidb.healthcheck import LagAwareHealthCheck
from redis.http.http_client import HttpError
from story import HERE, tell, until

sys.path.insert(0, str(pathlib.Path(HERE).parent / "integration"))
from certificates import Authority  # noqa: E402
from servers import ROOT, Cluster, connected, free_port  # noqa: E402


def is_healthy(client, https_port):
    check = LagAwareHealthCheck(rest_api_port=https_port, auth_basic=("app", "secret"), ca_file="ca.crt")
    try:
        return asyncio.run(check.check_health(types.SimpleNamespace(client=client, health_check_url="https://127.0.0.1"), None))
    except HttpError as error:
        assert error.status == 503, error
        return False


@contextlib.contextmanager
def balancer(ports, https_ports):
    """Yields its port. The recipe's third region stands for one that is dead."""
    port, recipe = free_port(), pathlib.Path(ROOT, "net/docs/recipe-sessions.md").read_text()
    config = re.findall(r"```haproxy .*?\n(.*?)```", recipe, re.S)[0].replace("bind 127.0.0.1:6380", f"bind 127.0.0.1:{port}")
    for i, (plain, https) in enumerate([*zip(ports, https_ports), (free_port(), free_port())]):
        config = config.replace(f"127.0.0.1{i + 1}:6380", f"127.0.0.1:{plain} port {https}")
    pathlib.Path("haproxy.cfg").write_text(config)
    with subprocess.Popen(["/usr/sbin/haproxy", "-f", "haproxy.cfg"]) as process:
        try:
            yield port
        finally:
            process.kill()


def node_behind(port):
    with contextlib.suppress(redis.ConnectionError), redis.Redis("127.0.0.1", port) as client:
        return client.config_get("region")["region"]


@contextlib.contextmanager
def lagging(client, peer, key):
    """A slow script holds the key, so the node cannot merge its peer's write."""
    def is_busy():
        try:
            client.get(key)
        except redis.ResponseError:
            return True

    with socket.create_connection(("127.0.0.1", client.get_connection_kwargs()["port"])) as script:
        script.sendall(b'EVAL "while true do end" 1 %s\r\n' % key)
        until(is_busy)
        peer.set(key, "anna")
        yield
        client.script_kill()


def story(*_):
    https = [free_port(), free_port()]
    own = {i: ["--region", region, "--http-tls-port", str(https[i])] for i, region in enumerate(("eu", "us"))}
    options = *Authority(pathlib.Path.cwd()).server_options(), "--tls-auth-clients", "no", "--busy-reply-threshold", "10"
    with Cluster(2, *options, own=own) as cluster, balancer(cluster.ports, https) as port:
        eu, us = nodes = [redis.Redis("127.0.0.1", one, decode_responses=True) for one in cluster.ports]
        connected(nodes)
        for node in nodes:
            node.execute_command("ACL", "SETUSER", "app", "on", ">secret")

        def expect(health, region):
            until(lambda: list(map(is_healthy, nodes, https)) == health and node_behind(port) == region, 60)

        expect([True, True], "eu")
        with lagging(eu, us, b"sess:1"):
            expect([False, True], "us")
            with lagging(us, eu, b"sess:2"):
                expect([False, False], "eu")
        expect([True, True], "eu")
        assert eu.get("sess:1") == us.get("sess:2") == "anna"
        cluster.nodes[0].kill()
        while "'down'" not in str(us.info("replication")):
            assert is_healthy(us, https[1])
        until(lambda: node_behind(port) == "us")
    return "redis-py and HAProxy avoid a node that lags, but not the survivor of a dead region; HAProxy still serves when all nodes lag"


tell(story)
