"""Today's program has every name that the manual of the last release shows, since programs and scripts may use it."""
import functools
import re
import subprocess

import groups
import pytest
import redis
import voters
from leaves import Leaf
from nodes import LAST, Nodes, inspector_of, page_at
from servers import ROOT, SERVER, agree, connected, free_port, until
from stores import on_directory

ROUTES = ["/", "/page.css", "/page.js", "/state.json", "/history.json", "/metrics", "/healthz", "/readyz"]
REMOVED = re.compile("doctor_merged_(locks|queues)")  # the changelog has the upgrade step


def printed(*command):
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=True).stdout


def flags(*command):
    """The backup tool prints its usage as an error."""
    done = subprocess.run([*command, "--help"], capture_output=True, text=True, timeout=60)
    return set(re.findall(r"--[a-z][a-z0-9-]+", done.stdout or done.stderr))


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


def cause_error(client):
    """The metrics about errors need one."""
    with pytest.raises(redis.ResponseError):
        client.execute_command("INCR")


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
        cause_error(client)
        agree(cluster.clients())
        pages = {route: cluster.page(0, route) for route in ROUTES}
        return {"commands": set(client.execute_command("COMMAND LIST")), "options": set(client.config_get("*")),
                "INFO": info_fields(client), "metrics": metrics(pages["/metrics"])}


def served_with_leaves_and_regions(server):
    """The names of a leaf, of a member with a leaf and another region, and of the backup tool."""
    http_port = free_port()
    with Nodes(server, 2, own={0: ["--region", "east"], 1: ["--region", "west"]}) as cluster:
        connected(cluster.clients())
        member = cluster.clients()[0]
        until(lambda: "region0" in member.info())
        with Leaf(cluster.ports[:1], "--http-port", http_port, binary=server) as leaf:
            cause_error(member)
            cause_error(leaf.client)
            pages = {route: page_at(http_port, route) for route in ROUTES}
            rows = {name: set(member.execute_command("ANNEAL", name)[-1][::2]) for name in ("LEAVES", "NODES", "LAG")}
            return {"INFO of a leaf": info_fields(leaf.client), "metrics of a leaf": metrics(pages["/metrics"]),
                    "INFO": info_fields(member), "metrics": metrics(cluster.page(0, "/metrics")),
                    "flags of a backup": flags(server, "--backup"), **rows}


@functools.cache
def manual():
    return printed("git", "grep", "-hI", "", LAST, "--", "README.md", "net/docs").lower()


def is_shown(name):
    """A pair such as (metric, label) counts by its first part, and a subcommand or the field of a line by its last word."""
    name = name[0] if isinstance(name, tuple) else name
    word = re.split(r"[|.]", name.decode() if isinstance(name, bytes) else name)[-1].lower()
    return re.sub(r"^(--|anneal_)|(_total|_bucket|_sum|_count|\d+)$", "", word) in manual()


def check(then, now):
    then = {kind: {name for name in names if is_shown(name) and not REMOVED.search(str(name))} for kind, names in then.items()}
    assert all(then.values())
    assert {kind: names - now[kind] for kind, names in then.items() if names - now[kind]} == {}


def test_flags_keywords_and_units_stay(old):
    check(declared_by(old), declared_by(SERVER))


def test_commands_options_info_fields_metrics_and_routes_stay(old, tmp_path_factory):
    check(served_by(old, tmp_path_factory.mktemp("then")), served_by(SERVER, tmp_path_factory.mktemp("now")))


def test_the_names_of_leaves_regions_and_backups_stay(old):
    check(served_with_leaves_and_regions(old), served_with_leaves_and_regions(SERVER))


def test_make_targets_stay():
    shown = set(re.findall(r"(?:`|^ *(?:\$ )?(?:sudo )?)make ([a-z][a-z0-9-]*)", manual(), re.M))
    rules = printed("git", "grep", "-hE", "^[a-z0-9 -]+:", "--", "Makefile", "*.mk")
    targets = {name for rule in rules.splitlines() for name in rule.partition(":")[0].split()}
    assert "run" in shown and shown - targets == set()
