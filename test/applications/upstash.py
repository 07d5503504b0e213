"""upstash: the libraries of edge runtimes and the manual's worker, over HTTP, on three regions and a leaf of their own.

The first region is behind nginx, and the second behind HAProxy."""
import contextlib
import os
import pathlib
import re
import subprocess
import sys
import urllib.error
import urllib.request

from story import HERE, tell

ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.insert(0, os.path.join(ROOT, "test", "integration"))
from leaves import Leaf, Wire, connect  # noqa: E402
from rest import with_ports  # noqa: E402
from servers import Cluster, Server, free_port, until  # noqa: E402
from slow_links import Links, spawn  # noqa: E402

REGIONS, DELAY_S = ("eu", "us", "ap"), 0.03
MODULES, PAGE = pathlib.Path(os.environ["NODE_PATH"]), pathlib.Path(ROOT, "net/docs/rest.md").read_text()
USERS = "--user", "app on >secret ~* &* +@all -@dangerous", "--user", "worker on >change-me ~sess:* ~limit:* +@all -@dangerous"
OPTIONS = "--ask-peers", "user:", "--final-deletes", "user:session: 86400 except *:by-user-id:*"
NGINX = """daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    upstream anneal { server 127.0.0.1:%d; keepalive 8; }
    server { listen 127.0.0.1:%d; client_max_body_size 10m;
        location / { proxy_pass http://anneal; proxy_http_version 1.1; proxy_set_header Connection ""; } } }"""
HAPROXY = """defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
listen anneal
    server node 127.0.0.1:%d
    bind 127.0.0.1:%d
"""


def launch(stack, name, port, *command):
    os.mkdir(name)
    stack.callback(Server([str(word) for word in command], port, name).kill_group)
    return f"http://127.0.0.1:{port}"


def start_regions(stack):
    """Returns the nodes' rest-ports, and a client of each node."""
    links = Links(3)
    ports, own = with_ports(3, {i: ["--region", name, "--gossip-advertise", links.addresses[i]] for i, name in enumerate(REGIONS)})
    cluster = stack.enter_context(Cluster(3, *USERS, *OPTIONS, "--join", ",".join(links.addresses), own=own))
    for door, port in zip(links.doors, cluster.gossip):
        spawn(links.relay, door, port)
    clients = [connect(port) for port in cluster.ports]
    until(lambda: all(c.info()["peers_up"] == 2 for c in clients), 60)
    links.delay_s = DELAY_S
    ports.append(free_port())
    wire = stack.enter_context(Wire(cluster.ports[2], DELAY_S))
    return ports, [*clients, stack.enter_context(Leaf([wire.port], "--rest-port", ports[3], *USERS)).client]


def start_proxies(stack, first, second):
    nginx, haproxy = free_port(), free_port()
    pathlib.Path("nginx.conf").write_text(NGINX % (first, nginx))
    pathlib.Path("haproxy.cfg").write_text(HAPROXY % (second, haproxy))
    return [launch(stack, "nginx", nginx, "/usr/sbin/nginx", "-p", os.getcwd(), "-c", "nginx.conf", "-e", "stderr"),
            launch(stack, "haproxy", haproxy, "/usr/sbin/haproxy", "-f", "haproxy.cfg")]


def start_workers(stack, urls):
    """The manual's worker, once for each URL."""
    files = dict(re.findall(r"```\w+ file=(\S+)\n(.*?)```", PAGE, re.S))
    pathlib.Path("worker.js").write_text(files["worker.js"])
    subprocess.run([MODULES / ".bin/esbuild", "worker.js", "--bundle", "--format=esm", "--outfile=bundle.js"], check=True)
    for i, url in enumerate(urls):
        port = free_port()
        config = files["worker.capnp"].replace(":8787", f":{port}").replace("http://127.0.0.1:9001", url)
        pathlib.Path(f"worker{i}.capnp").write_text(config)
        yield launch(stack, f"worker{i}", port, "node", MODULES / ".bin/workerd", "serve", f"worker{i}.capnp")


def visit(workers):
    """One browser goes from worker to worker, until it is refused. A window of the limiter may end meanwhile."""
    browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
    for number in range(1, 22):
        try:
            page = browser.open(workers[number % len(workers)], timeout=60).read().decode()
        except urllib.error.HTTPError as error:
            assert error.code == 429 and number > 10, f"visit {number} gets {error.code}"
            return number - 1
        assert page == f"visit {number}\n", f"visit {number} shows {page!r}"
    raise AssertionError("the rate limit refuses nothing")


def story(*_):
    with contextlib.ExitStack() as stack:
        ports, clients = start_regions(stack)
        urls = [*start_proxies(stack, *ports[:2]), *(f"http://127.0.0.1:{port}" for port in ports[2:])]
        said = subprocess.run(["node", f"{HERE}/upstash/libraries.js", *urls], stdout=subprocess.PIPE, text=True, check=True).stdout
        visits = visit(list(start_workers(stack, urls)))
        assert not any(c.info()["rest_syncs_missed"] or c.info()["protocol_errors"] for c in clients)
    return f"{said.strip()}; in workerd, a session counts {visits} visits across all places before its rate limit refuses one"


tell(story)
