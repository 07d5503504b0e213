"""A site for each library in each region, behind which HAProxy picks a server that is ready. A browser visits them."""
import concurrent.futures
import contextlib
import dataclasses
import http.client
import socket

from pages import ROOT

from .stores import TLS_PORT, Store, far

ADMIN_PORT, FIRST_PORT = 2999, 3000
# Keepalive and tcp-ut close dead connections to a far server.
BALANCER = f"""global
    nbthread 1
    maxconn 400
    stats socket 127.0.0.1:{ADMIN_PORT} level admin
listen store
    bind 127.0.0.1:{TLS_PORT}
    balance roundrobin
    option redispatch 1
    timeout connect 5s
    timeout client 1h
    timeout server 1h
    option srvtcpka
    srvtcpka-idle 2s
    srvtcpka-intvl 1s
"""


class Failed(Exception):
    """A request got an error or no answer. It may have taken effect."""


class Invalidated(Failed):
    """The library has refused to save a session that ended during the request."""


def port_of(store, library):
    return FIRST_PORT + store.libraries.index(library)


def start_balancer(store, place, more=""):
    backends = [f"    server n{i} {store.network.host(i)}:{TLS_PORT} tcp-ut 5s\n" for i in store.nodes_for(place)]
    store.write(f"{place}.cfg", BALANCER + more + "".join(backends))
    store.run(store.web[place], f"haproxy-{place}", ["/usr/sbin/haproxy", "-f", f"{place}.cfg"], TLS_PORT)


def start(store, start_proxy=start_balancer):
    """The store's servers too. start_proxy(store, place) starts the program that a machine's sites connect to."""
    def start_region(region, machine):
        start_proxy(store, region)
        for library in store.libraries:
            port, ca_file = port_of(store, library), store.files["ca.crt"]
            # SSL_CERT_FILE keeps Python from loading all of the system's authorities for each connection.
            environment = [f"STORE_URL={store.url(library)}", f"STORE_CA={ca_file}", f"SSL_CERT_FILE={ca_file}", f"PORT={port}",
                           f"NODE_PATH={ROOT}/build/applications/node_modules", "PHP_CLI_SERVER_WORKERS=6"]
            store.run(machine, f"{library.name}-{region}", environment + library.command(port, ca_file), port)

    store.start(*store.nodes)
    store.settle()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(start_region, store.web, store.web.values()))


def set_ready(store, i, is_ready):
    """Tells the load balancers. Health checks of their own would time out on a busy machine."""
    for machine in [machine for region, machine in store.web.items() if i in store.nodes_for(region)]:
        with store.network.inside(machine), socket.create_connection(("127.0.0.1", ADMIN_PORT), far.PATIENCE_S) as admin:
            admin.sendall(f"set server store/n{i} state {'ready' if is_ready else 'maint'}\n".encode())
            complaint = admin.recv(200).strip()
            assert not complaint, complaint


@dataclasses.dataclass
class Browser:
    """It takes no time to reach any region, which leaves replication no head start."""
    store: Store
    library: object
    cookie: str = ""
    timeout_s: float = far.PATIENCE_S

    def copy(self):
        return dataclasses.replace(self)

    def get(self, region, path="/"):
        """The words of the page."""
        connection = http.client.HTTPConnection("127.0.0.1", port_of(self.store, self.library), self.timeout_s)
        try:
            with self.store.network.inside(self.store.web[region]), contextlib.closing(connection):
                connection.request("GET", path, headers={"Cookie": self.cookie} if self.cookie else {})
                response = connection.getresponse()
                text = response.read().decode()
        except (OSError, http.client.HTTPException) as e:
            raise Failed(f"{path} in {region}: {e!r}")
        if response.status != 200:
            raise (Invalidated if response.status == 400 else Failed)(f"{path} in {region}: status {response.status}")
        for header in response.headers.get_all("Set-Cookie", []):
            self.cookie = header.split(";")[0]
        return text.split()
