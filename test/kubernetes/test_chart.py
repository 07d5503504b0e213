"""What the chart renders, judged by Helm and by a real API server. No pod runs here."""
import json

import pytest

from control import CHART, ROOT, with_image

EVERYTHING = {
    "existingSecret": "mine", "region": "eu", "join": ["us.example.org", "10.1.0.1:16379"], "ipv6": True, "maxUnavailable": "34%",
    "voters": 3,
    "persistence": {"size": "100Gi", "storageClass": "fast"}, "service": {"type": "LoadBalancer", "annotations": {"a": "b"}},
    "objectStore": {"url": "s3://b/p", "region": "eu-1", "credentialsSecret": "aws", "keySecret": "key"},
    "serviceAccount": {"annotations": {"eks.amazonaws.com/role-arn": "arn:aws:iam::1:role/r"}},
    "metrics": {"podMonitor": True, "labels": {"release": "p"}, "rules": (ROOT / "net/frontend/http/alerts.yml").read_text()},
    "options": {"memcached-port": 11211}, "env": [{"name": "A", "value": "b"}], "imagePullSecrets": [{"name": "pull"}],
    "volumes": [{"name": "ca", "configMap": {"name": "ca"}}], "volumeMounts": [{"name": "ca", "mountPath": "/ca"}],
    "podLabels": {"a": "b"}, "podAnnotations": {"a": "b"}, "nodeSelector": {"a": "b"}, "priorityClassName": "high",
    "tolerations": [{"operator": "Exists"}],
    "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "rack", "labelSelector": {}}]}},
    "topologySpreadConstraints": [{"topologyKey": "rack", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {}}],
}
THIRD_SITE = {"voterOnly": True, "replicas": 1, "voters": 1, "region": "third", "join": ["eu.example.org"], "options": {"voters": 3}}
EDGE = {"replicas": 0, "leaves": {"replicas": 2, "upstream": ["a.example.org:1", "b.example.org:1"], "passwordSecret": "hub"}}
LEAST = {"persistence": {"enabled": False}, "resources": None, "drainSeconds": 0, "networkPolicy": False, "serviceAccount": {"name": "s"}}


@pytest.fixture(scope="module")
def render(kube):
    """Returns the objects as the API server would store them, by kind, or those of one kind. Any warning fails, as of Pod Security."""
    namespace = kube.new_namespace()
    for kind in "PodMonitor", "PrometheusRule":  # only their names: the operator's schemas are not at hand
        plural, anything = kind.lower() + "s", {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
        kube.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
            "metadata": {"name": f"{plural}.monitoring.coreos.com"},
            "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                     "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": anything}}]}})
    kube.kubectl("wait", "--for=condition=Established", "--timeout=10m", "crd", "--all")

    def objects(values, release="anneal", kind=None):
        text = kube.helm("template", release, CHART, "-n", namespace, "-f", "-", input=with_image(values))
        stored = kube.kubectl("apply", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-o", "json", "-f", "-", input=text)
        items = json.loads(stored)["items"]
        return [item for item in items if item["kind"] == kind] if kind else {item["kind"]: item for item in items}

    return objects


def pod_of(objects, kind="StatefulSet"):
    return objects[kind]["spec"]["template"]["spec"]


def options_of(objects, kind="StatefulSet"):
    return dict(word[2:].split("=", 1) for word in pod_of(objects, kind)["containers"][0]["args"])


@pytest.mark.parametrize("values, kinds", [
    ({}, "Job NetworkPolicy Secret ServiceAccount"),
    (LEAST, "Secret"),
    ({"groups": 3, "clusterClientPort": 6380}, "Job NetworkPolicy Secret ServiceAccount"),
    (EVERYTHING, "Job PodMonitor PrometheusRule Secret ServiceAccount"),
    (THIRD_SITE, "Job Secret ServiceAccount"),
], ids=["defaults", "least", "groups", "everything", "third site"])
def test_helm_and_the_api_server_accept_the_chart(kube, render, values, kinds):
    kube.helm("lint", "--strict", CHART, "-f", "-", input=with_image(values))
    assert set(render(values)) == {"StatefulSet", "Service", "PodDisruptionBudget", *kinds.split()}


def test_the_longest_name_of_a_release_fits(render):
    assert len(render(EVERYTHING, "r" * 53)["StatefulSet"]["metadata"]["name"]) == 52
    assert max(len(item["metadata"]["name"]) for item in render({"groups": 10}, "r" * 53, "StatefulSet")[1:]) <= 52


def test_the_first_group_keeps_all_that_an_upgrade_cannot_change(render):
    def fixed(item):
        return item["metadata"]["name"], {key: value for key, value in item["spec"].items() if key != "template"}

    before = render({})
    assert not {"group", "groups"} & options_of(before).keys()
    assert [fixed(render({"groups": count}, kind="StatefulSet")[0]) for count in (1, 3)] == [fixed(before["StatefulSet"])] * 2


def test_each_group_has_its_own_pods_and_budget_and_only_the_first_one_votes(render):
    values = {"groups": 3, "voters": 3}
    sets = [{"StatefulSet": item} for item in render(values, kind="StatefulSet")]
    labels = [objects["StatefulSet"]["spec"]["template"]["metadata"]["labels"] for objects in sets]

    def groups_of(selector):
        return [i for i in range(3) if selector.items() <= labels[i].items()]

    assert [(options["group"], options["groups"]) for options in map(options_of, sets)] == [("g1", "3"), ("g2", "3"), ("g3", "3")]
    assert len({options_of(objects)["join"] for objects in sets}) == 1
    assert ["command" in pod_of(objects)["containers"][0] for objects in sets] == [True, False, False]
    assert [groups_of(item["spec"]["selector"]) for item in render(values, kind="Service")] == [[0, 1, 2]] * 2
    assert [groups_of(item["spec"]["selector"]["matchLabels"]) for item in render(values, kind="PodDisruptionBudget")] == [[0], [1], [2]]
    for i, pod in enumerate(map(pod_of, sets)):
        [apart] = pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
        for term in apart["podAffinityTerm"], *pod["topologySpreadConstraints"]:
            assert groups_of(term["labelSelector"]["matchLabels"]) == [i]


def test_a_third_site_only_votes(render):
    objects = render(THIRD_SITE)
    assert [options_of(objects).get(name) for name in ("voter", "voters", "group", "groups")] == ["only", "3", None, None]
    assert "command" not in pod_of(objects)["containers"][0] and objects["StatefulSet"]["spec"]["volumeClaimTemplates"]


def test_a_drain_stops_at_most_a_minority_of_the_voters(render):
    for voters, asked, allowed in (3, 2, 1), (3, "50%", 1), (5, 4, 2), (5, "10%", 1), (3, 0, 0), (1, 3, 1):
        budgets = render({"groups": 2, "replicas": 8, "voters": voters, "maxUnavailable": asked}, kind="PodDisruptionBudget")
        assert [item["spec"]["maxUnavailable"] for item in budgets] == [allowed, asked]


def test_cluster_clients_reach_their_port(render):
    values = {"clusterClientPort": 6380}
    objects = render(values)
    assert options_of(objects)["cluster-client-port"] == "6380"
    for ports in objects["NetworkPolicy"]["spec"]["ingress"][0]["ports"], render(values, kind="Service")[0]["spec"]["ports"]:
        assert 6380 in [port["port"] for port in ports]


@pytest.mark.parametrize("values, served, also_open, probed", [
    ({"tls": None, "gossip": None}, {6379}, {8001}, "http"),
    ({"options": {"tls-port": 7000, "memcached-port": 11211, "sentinel-port": 26379}}, {6379, 7000, 11211, 26379}, {8001}, "http"),
    ({"tls": {"secret": "s", "clusterClientPort": 7001}, "options": {"memcached-tls-port": 11212, "http-tls-port": 9443}},
     {6379, 6380, 7001, 11212}, {8001, 9443}, "http"),
    ({"tls": {"secret": "s", "only": True, "port": 6379}, "options": {"sentinel-tls-port": 26380}}, {6379, 26380}, {8443}, "https"),
    ({"tls": {"secret": "s", "only": True, "authClients": True}}, {6380}, {8443}, "http"),
], ids=["reused values", "options", "both", "only", "mutual"])
def test_service_policy_and_probes_have_the_ports_of_the_pods(render, values, served, also_open, probed):
    objects = render({**values, "metrics": {"podMonitor": True}})
    [container], [scraped] = pod_of(objects)["containers"], objects["PodMonitor"]["spec"]["podMetricsEndpoints"]
    named = {port["name"]: port["containerPort"] for port in container["ports"]}
    service = render(values, kind="Service")[0]["spec"]["ports"]
    assert {port["port"] for port in service} == {named[port["targetPort"]] for port in service} == served
    assert {port["port"] for port in objects["NetworkPolicy"]["spec"]["ingress"][0]["ports"]} == served | also_open
    assert named[scraped["port"]] in also_open and scraped.get("scheme", "http") == scraped["port"]
    assert probed in named and container["readinessProbe"]["httpGet"] == {"path": "/readyz", "port": probed, "scheme": probed.upper()}


def test_other_releases_reach_each_pod_from_their_ranges(render):
    values = {"groups": 2, "replicas": 1, "region": "eu", "join": ["us.example.org"], "gossip": {"domain": "eu.example.org"}}
    assert "NetworkPolicy" not in render({**values, "join": []})
    values["gossip"]["sourceRanges"] = ["10.1.0.0/16"]
    assert render(values)["NetworkPolicy"]["spec"]["ingress"][-1] == {"from": [{"ipBlock": {"cidr": "10.1.0.0/16"}}],
                                                                      "ports": [{"port": 16379, "protocol": "TCP"}]}
    balancers = [item["spec"] for item in render(values, kind="Service") if item["spec"]["type"] == "LoadBalancer"]
    assert [(*spec["selector"].values(), *spec["loadBalancerSourceRanges"]) for spec in balancers] == [
        ("anneal-0", "10.1.0.0/16"), ("anneal-g2-0", "10.1.0.0/16")]


def test_the_package_takes_the_version_of_the_release(kube, version, tmp_path):
    kube.helm("package", CHART, "--version", version, "--app-version", version, "-d", tmp_path)
    assert "ANNEAL FORGET" in kube.helm("template", tmp_path / f"anneal-{version}.tgz", "--set", "image=i")


@pytest.mark.parametrize("limit, size", [("512Mi", 512 << 20), ("1.5Gi", 3 << 29), ("2G", 2 * 10**9), (3 * 10**9, 3 * 10**9)])
def test_maxmemory_follows_the_limit(render, limit, size):
    options = options_of(render({"resources": {"limits": {"memory": limit}, "requests": {"memory": limit}}}))
    assert 1.25 * int(options["maxmemory"]) + (40 << 20) == pytest.approx(size * 0.85) and int(options["maxmemory-clients"]) == size // 10
    assert int(options_of(render({"resources": {"limits": {"memory": limit}, "requests": {"memory": limit}},
                                  "maxmemoryPercent": 40}))["maxmemory"]) == size * 4 // 10


def test_options_arrive_as_the_server_reads_them(render):
    given = {"maxmemory": 0, "gossip-gone-ms": 86400000, "protected-mode": False, "save": [3600, 1000000], "ask-peers": 's": 20 #'}
    wanted = {"maxmemory": "0", "gossip-gone-ms": "86400000", "protected-mode": "no", "save": "3600 1000000", "ask-peers": 's": 20 #'}
    assert wanted.items() <= options_of(render({"options": given})).items()


def test_a_client_stays_on_one_pod(render):
    def affinities(values):
        return {item["metadata"]["name"]: item["spec"]["sessionAffinity"] for item in render(values, kind="Service")}

    assert affinities({"leaves": {"replicas": 1}}) == {"anneal": "ClientIP", "anneal-leaves": "ClientIP", "anneal-nodes": "None"}
    assert affinities({"service": {"sessionAffinity": "None"}})["anneal"] == "None"


def test_the_store_keeps_a_day_and_a_pod_without_a_volume_saves_nothing(render):
    store = {"objectStore": {"url": "s3://bucket/prefix"}}
    assert options_of(render(store))["object-store-keep"] == "86400"
    assert options_of(render({**store, "options": {"object-store-keep": 0}}))["object-store-keep"] == "0"
    assert {"appendonly": "no", "save": ""}.items() <= options_of(render({"persistence": {"enabled": False}})).items()


def test_cold_values_go_to_the_volume_unless_another_directory_is_named(render):
    given = [{}, {"ssd-max-size": "5gb"}, {"ssd-max-size": "5gb", "ssd-dir": "/nvme"}]
    assert [options_of(render({"options": options})).get("ssd-dir") for options in given] == [None, "/data/ssd", "/nvme"]


def test_leaves_leave_the_nodes_alone_and_get_none_of_their_keys(render):
    values = {**EVERYTHING, "leaves": {"replicas": 2, "resources": {"limits": {"memory": "100Mi"}}}}
    objects = render(values)
    assert objects["StatefulSet"]["spec"] == render(EVERYTHING)["StatefulSet"]["spec"]
    pod, options = pod_of(objects, "Deployment"), options_of(objects, "Deployment")
    assert {item["key"] for volume in pod["volumes"] if "secret" in volume for item in volume["secret"]["items"]} == {"password"}
    assert "serviceAccountName" not in pod and not {"env", "envFrom"} & pod["containers"][0].keys()
    assert options["upstream"].endswith(".svc.cluster.local:6379") and 1.25 * int(options["maxmemory"]) < (100 - 40) << 20
    labels = objects["Deployment"]["spec"]["template"]["metadata"]["labels"]
    services = [item["metadata"]["name"] for item in render(values, kind="Service") if item["spec"]["selector"].items() <= labels.items()]
    assert services == ["anneal-leaves"]
    scraped = objects["PodMonitor"]["spec"]["selector"]
    assert scraped["matchLabels"].items() <= labels.items() and scraped["matchExpressions"][0]["values"] == ["node", "leaf"]


def test_a_release_of_only_leaves_has_no_nodes(kube, render):
    kube.helm("lint", "--strict", CHART, "-f", "-", input=with_image(EDGE))
    objects = render({**EDGE, "tls": {"secret": "s", "only": True}}, "r" * 53)
    assert set(objects) == {"Deployment", "Service", "PodDisruptionBudget", "NetworkPolicy", "Secret"}
    assert options_of(objects, "Deployment")["upstream"] == "a.example.org:1,b.example.org:1"
    assert [port["port"] for port in objects["Service"]["spec"]["ports"]] == [6380]
    assert {port["port"] for port in objects["NetworkPolicy"]["spec"]["ingress"][0]["ports"]} == {6380, 8443}


@pytest.mark.parametrize("checks_clients", ["yes", "no"])
def test_a_leaf_checks_its_clients_and_its_upstream_by_different_authorities(render, checks_clients):
    values = {**EDGE, "leaves": {**EDGE["leaves"], "tls": True, "caSecret": "hub"}, "tls": {"secret": "s", "authClients": checks_clients}}
    options = options_of(render(values), "Deployment")
    assert options.get("tls-ca-cert-file") == {"yes": "/etc/anneal/tls/ca.crt", "no": None}[checks_clients]
    assert options["tls-client-ca-cert-file"] == "/etc/anneal/upstream-ca/ca.crt"


def test_a_pod_has_time_to_stop(render):
    objects = render({"shutdownTimeoutSeconds": 100, "drainSeconds": 7})
    assert options_of(objects)["shutdown-timeout"] == "100"
    assert pod_of(objects)["terminationGracePeriodSeconds"] > 107


def test_prometheus_gets_the_rules_and_the_password(render):
    objects = render(EVERYTHING)
    assert "AnnealNotScraped" in [rule["alert"] for rule in objects["PrometheusRule"]["spec"]["groups"][0]["rules"]]
    [endpoint] = objects["PodMonitor"]["spec"]["podMetricsEndpoints"]
    assert endpoint["basicAuth"]["password"] == {"name": "mine", "key": "password"}
    assert endpoint["basicAuth"]["username"]["name"] == objects["Secret"]["metadata"]["name"]


@pytest.mark.parametrize("values, error", [
    ({"image": ""}, "set image"),
    ({"options": {"requirepass": "x"}}, "options.requirepass cannot be set"),
    ({"options": {"port": 1}}, "options.port cannot be set"),
    ({"options": {"save": "60 1"}, "persistence": {"enabled": False}}, "needs persistence"),
    ({"options": {"ssd-max-size": "5gb"}, "persistence": {"enabled": False}}, "ssd-max-size needs persistence"),
    ({"options": {"voter": True}}, "options.voter cannot be set"),
    ({"voters": 3, "persistence": {"enabled": False}}, "voters needs persistence"),
    ({"voters": 3, "replicas": 2}, "replicas is below voters"),
    ({"options": {"decided-keys": "lock:"}}, "decided keys need voters"),
    ({**THIRD_SITE, "join": []}, "voterOnly needs join"),
    ({**THIRD_SITE, "groups": 1}, "set groups only in the other releases"),
    ({**THIRD_SITE, "clusterClientPort": 6380}, "set clusterClientPort only in the other releases"),
    ({**THIRD_SITE, "replicas": 3}, "all voterOnly pods vote"),
    ({**THIRD_SITE, "options": {}}, "voterOnly needs options.voters"),
    ({**THIRD_SITE, "persistence": {"enabled": False}}, "voters needs persistence"),
    ({**EDGE, "replicas": 3}, "leaves.upstream is for a release of only leaves"),
    ({**EDGE, "options": {"maxclients": 5}}, "takes its options from leaves.options"),
    ({"leaves": {"replicas": "two"}}, "leaves.replicas must be a number"),
    ({"leaves": {"replicas": 1, "user": "edge"}}, "set leaves.passwordSecret"),
    ({"leaves": {"replicas": 1, "tls": True}}, "leaves.tls needs tls.secret"),
    ({"leaves": {"replicas": 1, "options": {"upstream": "a:1"}}}, "leaves.options.upstream cannot be set"),
    ({"groups": -1}, "groups must be a number"),
    ({"groups": "two"}, "groups must be a number"),
    ({"options": {"group": "a"}}, "options.group cannot be set"),
    ({"clusterClientPort": 6379}, "clusterClientPort must be"),
    ({"tls": {"only": True}}, "TLS needs tls.secret"),
    ({"tls": {"secret": "s", "authClients": "maybe"}}, "tls.authClients must be"),
    ({"tls": {"secret": "s", "port": 443}}, "the ports of tls must be"),
    ({"tls": {"secret": "s"}, "clusterClientPort": 6380}, "port 6380 is used twice"),
    ({"tls": {"secret": "s", "only": True}, "clusterClientPort": 7000}, "tls.only allows no port without TLS"),
    ({"tls": {"secret": "s", "only": True}, "options": {"sentinel-port": 26379}}, "tls.only allows no port without TLS"),
    ({"gossip": {"domain": "eu.example.org"}}, "gossip.domain needs region"),
    ({"join": ["a.example.org"]}, "join needs region"),
    ({"resources": {"limits": {"memory": "1gb"}}}, "1gb is not a size"),
    ({"maxmemoryPercent": 100}, "from 0 to 90"),
])
def test_a_wrong_value_is_named(render, values, error):
    with pytest.raises(AssertionError, match=error):
        render(values)
