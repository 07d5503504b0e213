"""A client of rest-port, for tests."""
import http.client
import json
import socket

from servers import PATIENCE, Cluster, free_port, until

USER = ("--user", "app on >secret ~* &* +@all")
TOKEN = "app:secret"


class Rest:
    """One connection. Like Upstash's client, it returns the last sync token that it got."""

    def __init__(self, port, token=TOKEN, context=None):
        self.port, self.token, self.sync_token = port, token, ""
        self.http = (http.client.HTTPSConnection("127.0.0.1", port, timeout=60 * PATIENCE, context=context) if context
                     else http.client.HTTPConnection("127.0.0.1", port, timeout=60 * PATIENCE))

    def raw(self, path, body=None, method="POST", **headers):
        """The status and the body."""
        usual = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        self.http.request(method, path, body, {**usual, "Upstash-Sync-Token": self.sync_token,
                                               **{name.replace("_", "-"): value for name, value in headers.items()}})
        response = self.http.getresponse()
        self.headers = response.headers
        if response.status == 200:
            self.sync_token = response.headers["upstash-sync-token"]
        return response.status, response.read()

    def ask(self, path, body=None, **more):
        status, text = self.raw(path, body if body is None or isinstance(body, bytes) else json.dumps(body), **more)
        return status, json.loads(text)

    def __call__(self, *command):
        status, reply = self.ask("/", command)
        assert status == 200, reply
        return reply["result"]

    def pipeline(self, *commands, path="/pipeline"):
        """The results, and errors as they come."""
        status, replies = self.ask(path, [command.split() if isinstance(command, str) else command for command in commands])
        assert status == 200, replies
        return [reply.get("result", reply) for reply in replies]

    def refusal(self, path, body=None, **more):
        status, reply = self.ask(path, body, **more)
        return f"{status} {reply['error']}"


def head(path="/", method="POST", token=TOKEN, **headers):
    lines = [f"{method} {path} HTTP/1.1", "Host: anneal", f"Authorization: Bearer {token}"]
    return "\r\n".join(lines + [f"{name.replace('_', '-')}: {value}" for name, value in headers.items()] + ["", ""]).encode()


def request(path, body):
    text = json.dumps(body).encode()
    return head(path, Content_Length=len(text)) + text


class Wire:
    """A connection for bytes that http.client would not send."""

    def __init__(self, port, *pieces):
        self.socket = socket.create_connection(("127.0.0.1", port), 60 * PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        for piece in pieces:
            self.socket.sendall(piece)

    def head(self):
        status = int(self.file.readline().split()[1])
        self.headers = http.client.parse_headers(self.file)
        return status

    def response(self):
        return self.head(), json.loads(self.file.read(int(self.headers["content-length"])))

    def event(self):
        """The next lines up to an empty one, without heartbeats."""
        lines = list(iter(lambda: self.file.readline().rstrip(b"\n"), b""))
        return self.event() if lines == [b":"] else lines


def subscriber(port, path, token=TOKEN):
    wire = Wire(port, head(path, token=token, Accept="text/event-stream"))
    assert wire.head() == 200 and wire.headers["content-type"] == "text/event-stream"
    return wire


def with_ports(count, own=None):
    """Returns free ports, and the options of Cluster that make them rest-ports."""
    ports = [free_port() for _ in range(count)]
    return ports, {i: ["--rest-port", str(port), *(own or {}).get(i, [])] for i, port in enumerate(ports)}


def serving(count, *options, own=None, **more):
    """A Cluster with the user of TOKEN, and its rest-ports in `rest`."""
    ports, own = with_ports(count, own)
    cluster = Cluster(count, "--shards", "8", "--threads", "2", *USER, *options, own=own, **more)
    cluster.rest = ports
    until(lambda: all(Rest(port).ask("/dbsize")[0] == 200 for port in ports))
    return cluster
