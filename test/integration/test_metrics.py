"""INFO and the list of metrics, net/docs/metrics.md, follow from the same tables."""
import os
import re
import subprocess

import redis

import stores
from leaves import Leaf
from servers import ROOT, SERVER, Cluster, connected


def listed():
    """Section and name of each metric in metrics.md, in its order; all must have a type, a unit and a help text."""
    metrics, section = [], None
    with open(os.path.join(ROOT, "net", "docs", "metrics.md")) as f:
        for line in f:
            if line.startswith("## "):
                section = line[3:].strip()
            elif line.startswith("| `"):
                name, kind, unit, text = [cell.strip() for cell in line.strip("|\n").split("|")]
                assert kind in ("counter", "gauge", "text") and unit and text, line
                metrics.append((section, name.strip("`")))
    return metrics


def printed(port):
    """Section and name of each line of INFO that metrics.md lists in a table."""
    metrics, section = [], None
    info = subprocess.run(["redis-cli", "-p", str(port), "info"], capture_output=True, text=True, timeout=30, check=True).stdout
    for line in info.splitlines():
        if line.startswith("# "):
            section = line[2:]
        elif line and not re.match(r"peer\d+:|voter\d+:|group\d+:|db0:|errorstat_", line):
            metrics.append((section, line.split(":")[0]))
    return metrics


def test_the_list_of_metrics_is_fresh():
    fresh = subprocess.run([SERVER, "--metrics"], capture_output=True, text=True, timeout=30, check=True).stdout
    with open(os.path.join(ROOT, "net", "docs", "metrics.md")) as f:
        assert f.read() == fresh, "net/docs/metrics.md is stale: run make metrics"


def test_info_prints_each_metric_once(tmp_path):
    ssd = ["--maxmemory", "64mb", "--ssd-dir", str(tmp_path / "ssd"), "--ssd-max-size", "64mb"]
    with Cluster(2, "--appendonly", "yes", "--voter", "yes", "--group", "a", *stores.on_directory(tmp_path / "store"), own={0: ssd}) as cluster:
        connected([redis.Redis("127.0.0.1", port) for port in cluster.ports])
        metrics = listed()
        assert len({name for _, name in metrics}) == len(metrics)
        assert printed(cluster.ports[0]) == [one for one in metrics if one[0] != "Leaf" or one[1] == "leaf_enabled"]
        with Leaf(cluster.ports, online=False) as leaf:
            assert [one for one in printed(leaf.port) if one[0] in ("Leaf", "Leaves")] == [one for one in metrics if one[0] == "Leaf"]
