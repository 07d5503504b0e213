"""Prometheus's own tool judges /metrics and the alert rules."""
import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest
import redis

import stores
from servers import ROOT, connected
from test_http import ONE_GROUP, Web, WebLeaf, get, metrics, with_ssd

pytestmark = pytest.mark.long
ALERTS = os.path.join(ROOT, "net", "frontend", "http", "alerts.yml")
# These are named after their fields in INFO, with units that promtool refuses.
REFUSED = {"anneal_arch_bits", "anneal_uptime_in_days", "anneal_tls_certificate_left_days", "anneal_instantaneous_ops_per_sec"}


@pytest.fixture(scope="module")
def promtool(tmp_path_factory):
    """Debian 12 has it in the package prometheus. That is only unpacked, since installing it would enable a service."""
    program = pathlib.Path(shutil.which("promtool") or os.path.join(ROOT, "build", "promtool"))
    if not program.exists():
        folder = tmp_path_factory.mktemp("prometheus")
        unpack = "(apt-get -qq download promtool || apt-get -qq download prometheus) && dpkg-deb -x ./*.deb ."
        subprocess.run(unpack, shell=True, cwd=folder, timeout=600, check=True)
        shutil.move(folder / "usr/bin/promtool", program)

    def run(*arguments, text=None):
        done = subprocess.run([program, *arguments], input=text, capture_output=True, text=True, timeout=300)
        assert done.returncode == 0, done.stdout + done.stderr

    return run


def check_metrics(promtool, text):
    lines = [line for line in text.splitlines(keepends=True) if REFUSED.isdisjoint(re.findall(r"^(?:# \w+ )?(\w+)", line))]
    promtool("check", "metrics", text="".join(lines))


def test_metrics_pass(promtool, tmp_path):
    with Web(2, "--appendonly", "yes", "--voter", "yes", "--voters", "2", *ONE_GROUP, *stores.on_directory(tmp_path),
             own=with_ssd(tmp_path)) as cluster:
        clients = [redis.Redis(port=port) for port in cluster.ports]
        connected(clients)
        clients[0].set("k", "v")
        with pytest.raises(redis.ResponseError):
            clients[0].lpop("k")
        text = get(cluster.http[0], "/metrics")[2]
    assert REFUSED <= set(re.findall(r"# TYPE (\S+)", text))
    for series in "anneal_peer_up{", "anneal_errors_total{", "anneal_command_seconds_bucket{", "anneal_object_store_behind_seconds ":
        assert "\n" + series in text
    check_metrics(promtool, text)


def test_the_metrics_of_a_leaf_pass_and_fire_no_alert(promtool, tmp_path):
    with Web(1) as cluster, WebLeaf(cluster.ports) as node:
        assert node.client.set("session:1", "anna", ex=600) and node.client.get("session:1")
        check_metrics(promtool, get(node.http, "/metrics")[2])
        values = {**metrics(node.http)[1], ("anneal_upstream_silent_seconds", None): 0}  # a busy machine raises that one
    series = {name + '{job="anneal", instance="a"}': f"{value:f}x30" for (name, labels), value in values.items() if not labels}
    check_firing(promtool, tmp_path, ALERTS, series, {})


def test_rules_pass(promtool):
    promtool("check", "rules", "--lint-fatal", ALERTS)


def test_the_queries_of_the_dashboard_pass(promtool, tmp_path):
    panels = json.loads(pathlib.Path(ROOT, "net", "frontend", "http", "grafana.json").read_text())["panels"]
    queries = [target["expr"].replace("$__rate_interval", "1m") for panel in panels for target in panel.get("targets", [])]
    rules = [{"record": f"query{n}", "expr": query} for n, query in enumerate(queries)]
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    promtool("check", "rules", tmp_path / "rules.yml")


def test_the_configuration_of_the_manual_passes(promtool, tmp_path):
    page = pathlib.Path(ROOT, "net", "docs", "monitoring.md").read_text()
    (tmp_path / "prometheus.yml").write_text(re.search(r"^```yaml.*?\n(.*?)^```", page, re.M | re.S)[1])
    shutil.copy(ALERTS, tmp_path)
    promtool("check", "config", tmp_path / "prometheus.yml")


def node(job, up, process_id, instance="a"):
    """One value a minute. A scrape that fails leaves the node's own series stale."""
    labels = f'{{job="{job}", instance="{instance}"}}'
    return {"up" + labels: up, "anneal_process_id" + labels: process_id}


WELL = node("anneal", "1x30", "7x30", "well")
PEER = '{job="anneal", instance="a", node="1"}'
REGION = '{job="anneal", instance="a", region="us"}'


def voters(**changed):
    """The metrics of decided keys at one node, with three voters that are well."""
    values = {"available": "1x30", "voters": "3x30", "voters_up": "3x30", "lag": "2x30", "options_differ": "0x30", **changed}
    return {**WELL, **{f'anneal_decided_{name}{{job="anneal", instance="a"}}': value for name, value in values.items()}}


def groups(**changed):
    """The metrics of groups at one node, while slots move and all is well."""
    values = {"have_slots": "1x30", "down": "0x30", "moves_waiting": "0x30", "slots_to_move": "5000-100x30", **changed}
    return {**WELL, **{f'anneal_groups_{name}{{job="anneal", instance="a"}}': value for name, value in values.items()}}


def leaf(**changed):
    """The metrics of a leaf that is well, and those of its member."""
    values = {"upstream_online": "1x30", "upstream_silent_seconds": "1x30", "leaves_stale_max_seconds": "1x30", **changed}
    return {**WELL, **{f'anneal_{name}{{job="anneal", instance="a"}}': value for name, value in values.items()}}


def ssd(**changed):
    """The metrics of an SSD that is well, and had two damaged records long ago."""
    values = {"failed": "0x30", "full": "0x30", "damaged_total": "2x30", **changed}
    return {**WELL, **{f'anneal_ssd_{name}{{job="anneal", instance="a"}}': value for name, value in values.items()}}


@pytest.mark.parametrize("series, firing", [
    (WELL, {}),
    ({**WELL, **node("anneal", "0x30", "_x30")}, {"AnnealNotScraped": "a"}),
    ({**WELL, **node("cache", "1x5 0x25", "7x5 stale")}, {"AnnealNotScraped": "a"}),
    ({**WELL, **node("anneal", "1x18 0 1x10", "7x18 stale 8x10")}, {}),
    ({**WELL, **node("postgres", "0x30", "_x30")}, {}),
    (node("anneal", "1x5 stale", "7x5 stale"), {"AnnealNoNodes": ""}),
    ({**WELL, "anneal_peer_heard" + PEER: "0x30", "anneal_peer_up" + PEER: "1x30"}, {"AnnealCutOff": "a"}),
    ({**WELL, "anneal_peer_heard" + PEER: "0x30", "anneal_peer_up" + PEER: "0x30"}, {"AnnealNodeSilent": "a"}),
    (voters(), {}),
    (voters(available="1x19 0 1x10", voters_up="3x17 2x3 3x8", lag="0x17 5000x3 0x8", options_differ="0x10 1x12 0x6"), {}),
    (voters(available="0x30", voters_up="1x30"), {"AnnealNoLeader": "a", "AnnealVoterDown": "a"}),
    (voters(sync_seconds="0.002x17 3x3 0.002x8", voters_full="0x17 1x3 0x8"), {}),
    (voters(sync_seconds="0.7x30", voters_full="1x30"), {"AnnealVoterDiskSlow": "a", "AnnealVoterFull": "a"}),
    (voters(voters_up="2x30"), {"AnnealVoterDown": "a"}),
    (voters(lag="0+500x30"), {"AnnealVoterLags": "a"}),
    (voters(options_differ="1x30"), {"AnnealVoterOptionsDiffer": "a"}),
    (groups(have_slots="0x2 1x27", down="0x19 1 0x10", moves_waiting="0x10 1x12 0x6"), {}),
    (groups(down="1x30", moves_waiting="1 0 " * 15), {"AnnealGroupDown": "a", "AnnealMoveWaits": "a"}),
    (groups(have_slots="0x30"), {"AnnealNoSlots": "a"}),
    (ssd(failed="0x17 1 0x10", full="0x18 1 0x10"), {}),
    (ssd(failed="1 0 " * 15), {"AnnealSsdFails": "a"}),
    ({**WELL, 'anneal_object_store_shards_behind{instance="a"}': "0x15 256x15"}, {"AnnealObjectStoreNeedsCheckpoint": "a"}),
    ({**WELL, 'anneal_object_store_shards_behind{instance="a"}': "0x19 256 0x10"}, {}),
    (ssd(full="1x30"), {"AnnealSsdFull": "a"}),
    (ssd(damaged_total="2x15 3x15"), {"AnnealSsdDamaged": "a"}),
    ({**WELL, "anneal_region_behind_seconds" + REGION: "0x10 0+60x20"}, {"AnnealRegionBehind": "a"}),
    ({**WELL, "anneal_region_behind_seconds" + REGION: "0x19 50 0x10", 'anneal_missing_values{instance="a"}': "0x10 900x19"}, {}),
    ({**WELL, 'anneal_missing_values{instance="a"}': "900x30"}, {"AnnealValuesMissing": "a"}),
    ({**WELL, 'anneal_doctor_findings{instance="a"}': "0x10 2x20", 'anneal_doctor_findings{instance="b"}': "0x30"}, {"AnnealDoctor": "a"}),
    ({**WELL, 'anneal_health_critical{instance="a"}': "0x10 1x20", 'anneal_health_warnings{instance="b"}': "1x30"},
     {"AnnealUnhealthy": "a", "AnnealDegraded": "b"}),
    (leaf(), {}),
    (leaf(upstream_online="1x18 0 1x10", leaves_dropped_total="3x17 90x12"), {}),
    (leaf(upstream_online="0x30", upstream_silent_seconds="0+60x30"), {"AnnealLeafOffline": "a"}),
    (leaf(upstream_silent_seconds="9x30"), {"AnnealLeafStale": "a"}),
    (leaf(leaves_stale_max_seconds="9x30"), {"AnnealLeafStale": "a"}),
    (leaf(leaves_dropped_total="0+1x30"), {"AnnealLeavesDropped": "a"}),
    (leaf(upstream_behind_refusals_total="0+1x30"), {"AnnealLeafUpstreamBehind": "a"}),
], ids=["well", "never scraped", "another job", "restart", "another program", "no targets", "cut off", "silent",
        "voters", "voters restart", "no leader", "voter recovers", "voter slow and full", "voter down", "voter lags", "options of voters",
        "groups restart", "group down", "no slots", "ssd recovers", "ssd fails",
        "store needs checkpoint", "store catches up", "ssd full", "ssd damaged",
        "region behind", "region catches up", "values missing", "findings", "health",
        "leaf well", "leaf reconnects", "leaf offline", "leaf stale", "leaf stale, says its member", "leaves dropped", "leaf refuses"])
def test_the_right_alerts_fire(promtool, tmp_path, series, firing):
    check_firing(promtool, tmp_path, ALERTS, series, firing)


def check_firing(promtool, tmp_path, rules, series, firing):
    expected = [{"labels": f'{{alertname="{name}", instance="{at}"}}' if at else f'{{alertname="{name}"}}', "value": 1}
                for name, at in firing.items()]
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(rules)], "tests": [{
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": 'count by (alertname, instance) (ALERTS{alertstate="firing"})', "eval_time": "20m",
                              "exp_samples": expected}]}]}))
    promtool("test", "rules", tmp_path / "test.yml")


def test_the_alert_of_a_region_tells_the_seconds_and_the_rates(promtool, tmp_path):
    series = {"behind_seconds": "45x9", "received_bytes_per_second": "625000x9", "sent_bytes_per_second": "2000x9"}
    alert = {"exp_labels": {"job": "anneal", "instance": "a", "region": "us", "severity": "warning"},
             "exp_annotations": {"summary": "a is 45 s behind region us",
                                 "description": "Its clients may read keys that were changed or deleted there. It receives 625kB/s from "
                                                "there and sends 2kB/s. Look for a partition, or a link that is full."}}
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [ALERTS], "tests": [{
        "interval": "1m",
        "input_series": [{"series": f"anneal_region_{name}{REGION}", "values": values} for name, values in series.items()],
        "alert_rule_test": [{"alertname": "AnnealRegionBehind", "eval_time": "5m", "exp_alerts": [alert]}]}]}))
    promtool("test", "rules", tmp_path / "test.yml")


def save_recipe(recipe, folder):
    """Writes the recipe's files for Prometheus, and returns the one with its own rules."""
    page = pathlib.Path(ROOT, "net", "docs", f"{recipe}.md").read_text()
    for name, text in re.findall(r"^```yaml file=(\S+)\n(.*?)^```", page, re.M | re.S):
        (folder / name).write_text(text)
    rules, = folder.glob("*-alerts.yml")
    return rules


@pytest.mark.parametrize("recipe", ["recipe-sessions", "edge-cache"])
def test_the_configuration_of_a_recipe_passes(promtool, tmp_path, recipe):
    save_recipe(recipe, tmp_path)
    shutil.copy(ALERTS, tmp_path)
    promtool("check", "config", "--lint-fatal", tmp_path / "prometheus.yml")


HEALTHY = {"used_memory_bytes": "70x30", "maxmemory_bytes": "100x30", "leaf_hits_total": "0+900x30",
           "leaf_misses_total": "0+100x30", "command_failed_total": "5x30",
           "command_rejected_total": "5x30", **{f"acl_access_denied_{what}_total": "5x30" for what in ("auth", "cmd", "key")}}
ONE_MORE = "5x17 6x12"


@pytest.mark.parametrize("recipe, changed, alert", [
    ("recipe-sessions", {}, None),
    ("recipe-sessions", {"used_memory_bytes": "90x30"}, "SessionsMemoryLow"),
    ("recipe-sessions", {"command_failed_total": ONE_MORE}, "SessionsLogoutsFail"),
    ("recipe-sessions", {"command_rejected_total": ONE_MORE}, "SessionsLogoutsFail"),
    ("recipe-sessions", {"acl_access_denied_key_total": ONE_MORE}, "SessionsAccessDenied"),
    ("edge-cache", {"used_memory_bytes": "100x30"}, None),
    ("edge-cache", {"leaf_hits_total": "0x30", "leaf_misses_total": "0+5x30"}, None),
    ("edge-cache", {"leaf_misses_total": "0+1000x30"}, "EdgeHitRateLow"),
    ("edge-cache", {"acl_access_denied_auth_total": ONE_MORE}, "EdgeAccessDenied"),
])
def test_the_alerts_of_a_recipe_fire(promtool, tmp_path, recipe, changed, alert):
    rules = save_recipe(recipe, tmp_path)
    job = re.search(r"job_name: (\S+)", (tmp_path / "prometheus.yml").read_text())[1]
    series = {}
    for name, values in {**HEALTHY, **changed}.items():
        command = ', command="del"' if name.startswith("command_") else ""
        series[f'anneal_{name}{{job="{job}", instance="a"{command}}}'] = values
    check_firing(promtool, tmp_path, rules, series, {alert: "a"} if alert else {})
