"""The stores of the session libraries, with a database and a fourth web machine. On anneal, that machine has a leaf."""
import collections
import subprocess

from sessions import stores, websites
from sessions.stores import REGIONS, TLS_PORT, far, until

from .libraries import SITES

HOME, FAR, EDGE = REGIONS[0], REGIONS[-1], "edge"
PLACES = {**stores.Store.places, EDGE: FAR}
ROWS, DATABASE_PORT = 20_000, 3306
TABLES = f"""CREATE TABLE items (id INT PRIMARY KEY, version INT) SELECT seq AS id, 0 AS version FROM seq_1_to_{ROWS};
CREATE SQL SECURITY INVOKER VIEW copies AS SELECT id, CONCAT(version, '@', UNIX_TIMESTAMP(NOW(6))) AS copy FROM items;"""

Row = collections.namedtuple("Row", "way id")
# A cached row. read_at: when the database returned it.
Copy = collections.namedtuple("Copy", "version read_at")


class Anneal(stores.Anneal):
    places = PLACES

    def __init__(self, libraries, per_region):
        super().__init__(libraries, per_region)
        policies = {library.policy for library in libraries}
        self.options["maxmemory-policy"] = policies.pop() if len(policies) == 1 else "volatile-lru"
        self.files.sign("server", names=",".join("IP:" + host for host in ("127.0.0.1", *map(self.network.host, self.nodes))))
        self.write("leaf.password", self.password)
        with open(self.files["users.acl"], "a") as users:
            print(f"user leaf on >{self.password} +anneal|leaf", *(library.acl for library in libraries), file=users)

    def start_leaf(self):
        upstream = ",".join(f"{self.network.host(i)}:{TLS_PORT}" for i in self.nodes_for(FAR))
        self.run(self.web[EDGE], "leaf", [
            self.command(0)[0], "--port", 0, "--tls-port", TLS_PORT, *self.files.server_options(), "--tls-auth-clients", "no",
            "--aclfile", "users.acl", "--dir", "leaf", "--maxmemory-policy", self.options["maxmemory-policy"], "--upstream", upstream,
            "--upstream-tls", "yes", "--upstream-user", "leaf", "--upstream-password-file", "leaf.password"], TLS_PORT)


class AnnealWithoutRule(Anneal):
    def __init__(self, libraries, per_region):
        super().__init__(libraries, per_region)
        del self.options["cache-keys"]


class Redis(stores.Redis):
    places = PLACES


def start_database(store):
    """Sites reach it through a Unix socket, so each region seems to have a replica without lag, also in a partition."""
    path = f"{store.dir}/database/socket"
    store.run(store.web[HOME], "database", [
        "/usr/sbin/mariadbd", "--no-defaults", "--user=root", f"--datadir={store.dir}/database", "--socket=" + path, "--skip-grant-tables",
        "--bind-address=127.0.0.1", f"--port={DATABASE_PORT}", "--max-connections=1000", "--innodb-flush-log-at-trx-commit=0",
        "--innodb-log-file-size=16M"], DATABASE_PORT)
    client = ["mariadb", "--no-defaults", "--socket=" + path, "-e"]
    until(far.PATIENCE_S, lambda: not subprocess.run([*client, "DO 1"], capture_output=True).returncode, lambda: "no database")
    for library in store.libraries:
        subprocess.run([*client, f"CREATE DATABASE `{library.name}`; USE `{library.name}`; {TABLES}"], check=True)
        if (installer := SITES / library.site / "install.php").exists():
            with store.network.inside(store.web[HOME]):
                subprocess.run(["env", *library.environment(), "php", installer], cwd=store.dir, check=True)


def start(store):
    def start_proxy(_, place):
        if store.nodes_for(place):
            websites.start_balancer(store, place)
        else:
            store.start_leaf()

    start_database(store)
    websites.start(store, start_proxy)


class Shop(websites.Browser):
    """A library's sites."""

    def ask(self, place, path, rows, version=0):
        words = self.get(place, f"{path}?version={version}&rows=" + ",".join(f"{way}.{number}" for way, number in rows))
        if len(words) != len(rows):
            raise websites.Failed(f"{path} in {place}: {' '.join(words)[:500]}")
        return words

    def read(self, place, rows):
        return [Copy(int(version), float(at)) for version, at in (word.split("@") for word in self.ask(place, "/read", rows))]

    def change(self, place, rows, version):
        self.ask(place, "/change", rows, version)
