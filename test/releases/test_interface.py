"""Today's program has every name that programs and scripts may have used with f74675ce."""
import os
import re
import subprocess

import groups
import pytest
import redis
import voters
from nodes import Nodes, inspector_of, release
from servers import ROOT, SERVER, agree, connected, until
from stores import on_directory

RELEASE = "f74675ce"
ROUTES = ["/", "/page.css", "/page.js", "/state.json", "/history.json", "/metrics", "/healthz", "/readyz"]


def printed(*command):
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=True).stdout


def flags(program):
    return set(re.findall(r"--[a-z][a-z0-9-]+", printed(program, "--help")))


def declared_by(server):
    usages = re.findall(r"^- `(\S+)([^`]*)`", printed(server, "--commands"), re.M)
    return {"flags": flags(server),
            "flags of the inspector": flags(inspector_of(server)),
            "keywords": {(name, word) for name, rest in usages for word in re.findall(r"[A-Z][A-Z0-9_-]*", rest)},
            "types and units": set(re.findall(r"^\| `(\w+)` \| (\w+) \| ([^|]+) \|", printed(server, "--metrics"), re.M))}


def info_fields(client):
    """A line such as peer0:state=up,lag=0 has fields of its own. The lines about errors depend on what the node has met."""
    info = {name: value for name, value in client.info().items() if not name.startswith("errorstat_")}
    return set(info) | {f"{name}.{field}" for name, value in info.items() if isinstance(value, dict) for field in value}


def metrics(page):
    """Names with their types, and with each of their labels."""
    samples = re.findall(r"^(\w+)\{(.*)\}", page, re.M)
    labels = {(name, label) for name, text in samples for label in re.findall(r'(\w+)="', text)}
    return labels | set(re.findall(r"^# TYPE (\w+) (\w+)", page, re.M))


def served_by(server, folder):
    """INFO leaves out the features that are off, so these nodes have all of them."""
    options = ["--appendonly", "yes", "--voter", "yes", "--voters", "2", "--group", "a", *on_directory(folder / "store")]
    ssd = ["--maxmemory", "64mb", "--ssd-dir", str(folder / "ssd"), "--ssd-max-size", "64mb"]
    with Nodes(server, 2, *options, own={0: ssd}) as cluster:
        connected(cluster.clients())
        client = groups.client(cluster, 0)
        until(lambda: groups.answers(client) and cluster.readiness(0) == "ok")
        voters.settled([client], 2)
        client.set("key", "value")
        with pytest.raises(redis.ResponseError):  # the metrics about errors need one
            client.incr("key")
        agree(cluster.clients())
        pages = {route: cluster.page(0, route) for route in ROUTES}
        return {"commands": set(client.execute_command("COMMAND LIST")), "options": set(client.config_get("*")),
                "INFO": info_fields(client), "metrics": metrics(pages["/metrics"])}


def check(then, now):
    assert all(then.values())
    assert {kind: names - now[kind] for kind, names in then.items() if names - now[kind]} == {}


def test_flags_keywords_and_units_stay():
    check(declared_by(release(RELEASE)), declared_by(SERVER))


def test_commands_options_info_fields_metrics_and_routes_stay(tmp_path_factory):
    check(served_by(release(RELEASE), tmp_path_factory.mktemp("then")), served_by(SERVER, tmp_path_factory.mktemp("now")))


def test_make_targets_stay():
    def targets(makefile, pattern):
        return {"targets": {name for names in re.findall(pattern, makefile, re.M) for name in names.split()}}

    with open(os.path.join(ROOT, "Makefile")) as f:
        check(targets(printed("git", "show", f"{RELEASE}:Makefile"), r"^([a-z -]+):.*##"), targets(f.read(), r"^([a-z0-9 -]+):"))
