"""Leaves beside the nodes of a release, and in a release of their own."""
import pytest
import redis

from certificates import Authority
from control import CHART
from kubelet import Kubelet, http_get
from servers import until
from test_cluster import Release


def ready_leaves(release, count):
    """The addresses behind the leaves' service."""
    def addresses():
        release.kubelet.check()
        return release.kubelet.names.get(f"anneal-leaves.{release.namespace}.svc.cluster.local", [])

    until(lambda: len(addresses()) == count, 60)
    return addresses()


def client_of(release, address):
    return redis.Redis(address, password=release.secret()["password"], socket_timeout=60)


def add_secret(kubelet, name, entries):
    kubelet.kube.call("POST", kubelet.path + "/secrets", {"metadata": {"name": name}, "stringData": entries})


def test_leaves_serve_beside_the_nodes_and_at_a_site_that_goes_offline(kubelet, kube, network, image, tmp_path):
    service = f"anneal.{kubelet.namespace}.svc"
    Authority(tmp_path).sign("tls", names="DNS:" + service)
    files = {name: (tmp_path / name).read_text() for name in ("tls.crt", "tls.key", "ca.crt")}
    add_secret(kubelet, "anneal-tls", files)
    hub = Release(kubelet, replicas=1, persistence={"enabled": False}, tls={"secret": "anneal-tls"}, leaves={"replicas": 1, "tls": True})
    hub.apply()
    assert client_of(hub, ready_leaves(hub, 1)[0]).mset({"page:/": "home", "other": "hidden"})
    client_of(hub, hub.addresses()[0]).execute_command("ACL", "SETUSER", "edge", "on", ">secret", "~page:*", "+@read", "+anneal|leaf")

    (tmp_path / "edge").mkdir()
    with Kubelet(kube, kube.new_namespace(), network, image, tmp_path / "edge") as site:
        add_secret(site, "anneal-hub", {"password": "secret", "ca.crt": files["ca.crt"]})
        edge = Release(site, CHART / "examples/edge.yaml", replicas=0, leaves={"upstream": [service + ":6380"]})
        edge.apply()
        address = ready_leaves(edge, 2)[0]
        leaf = client_of(edge, address)
        assert leaf.get("page:/") == b"home"
        with pytest.raises(redis.exceptions.NoPermissionError):
            leaf.get("other")
        hub.apply(replicas=0)
        until(lambda: not leaf.info("leaf")["upstream_online"], 60)
        assert http_get(address, 8001, "/readyz")[0] == 200 and leaf.get("page:/") == b"home"
