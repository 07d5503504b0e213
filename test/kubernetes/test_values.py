"""The schema of the chart's values, judged by Helm alone."""
import pytest

from control import CHART, TOOLS, run, with_image

pytestmark = pytest.mark.usefixtures("tools")


def template(values, *more):
    return run(TOOLS / "bin/helm", "template", "anneal", CHART, *more, "-f", "-", input=with_image(values))


@pytest.mark.parametrize("values, name", [
    ({"replicaCount": 5}, "replicaCount"),
    ({"replicas": "three"}, "replicas"),
    ({"persistence": {"enable": False}}, "enable"),
    ({"persistence": {"enabled": "false"}}, "enabled"),
    ({"objectStore": {"keysecret": "key"}}, "keysecret"),
    ({"leaves": {"service": {"type": "Loadbalancer"}}}, "type"),
    ({"resources": {"limit": {"memory": "4Gi"}}}, "limit"),
    ({"maxmemoryPercent": "60%"}, "maxmemoryPercent"),
    ({"options": {"maxmemory": {"policy": "allkeys-lru"}}}, "maxmemory"),
])
def test_a_typing_error_is_named(values, name):
    with pytest.raises(AssertionError, match=f"(?s)schema.*{name}"):
        template(values)


@pytest.mark.parametrize("values", [
    {"tls": None, "leaves": None, "gossip": None, "groups": None, "maxmemoryPercent": 40},
    {"replicas": "3", "networkPolicy": "true", "region": 1, "tls": {"authClients": False}, "podLabels": None},
    {"global": {"a": "b"}, "enabled": True, "x-common": {"a": "b"}},
], ids=["of the first chart", "loose types", "of a parent chart"])
def test_values_that_worked_without_a_schema_pass(values):
    template(values)


def test_leaves_spread_over_machines():
    text = template({"leaves": {"replicas": 2}}, "--show-only", "templates/leaves.yaml")
    assert '"app.kubernetes.io/component":"leaf"' in text.partition("topologyKey: kubernetes.io/hostname")[2].partition("topologyKey")[0]
