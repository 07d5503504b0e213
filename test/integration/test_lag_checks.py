"""/readyz?max-lag-ms and the routes of failover clients. test/unit/net_lag.c has members that lag."""
import json

import pytest

from leaves import Wire, connect, members
from servers import until
from test_http import Web, WebLeaf, get

ROUTES = "/v1/bdbs/1/availability", "/v1/local/bdbs/1/endpoint/availability"
TOLERANCE = "?extend_check=lag&availability_lag_tolerance_ms"


def test_any_user_may_ask_and_a_bad_query_is_refused():
    with Web(1, "--cluster-announce-hostname", "eu.example.org") as cluster:
        port, c = cluster.http[0], connect(cluster.ports[0])
        c.execute_command("ACL", "SETUSER", "any", "on", ">secret")
        c.config_set("requirepass", "other")
        until(lambda: get(port, "/readyz?max-lag-ms=0")[0] == 200)
        endpoint = {"dns_name": "127.0.0.1", "addr": ["127.0.0.1", "eu.example.org"]}
        assert json.loads(get(port, "/v1/bdbs", "secret")[2]) == [{"uid": 1, "endpoints": [endpoint]}]
        assert get(port, "/v1/../metrics", "secret")[0] == 404
        for route in ROUTES:
            assert get(port, route)[0] == 401
            paths = route, route + TOLERANCE + "=0", route + "?extend_check=disk", route.replace("/1/", "/2/")
            assert [get(port, path, "secret")[0] for path in paths] == [200, 200, 400, 404]
        for bad in "", "=", "=-1", "=5s", "=1.5", "=" + "9" * 30:
            for path in "/readyz?max-lag-ms", ROUTES[0] + TOLERANCE:
                status, _, body = get(port, path + bad, "secret")
                assert status == 400 and "milliseconds" in body


@pytest.mark.long
def test_an_offline_leaf_fails_only_checks_with_a_limit():
    limited = ["/readyz?max-lag-ms=100", *(route + "?extend_check=lag" for route in ROUTES)]
    others = ["/readyz", "/readyz?max-lag-ms=3600000", *ROUTES, ROUTES[0] + TOLERANCE + "=3600000"]
    with members() as cluster, Wire(cluster.ports[0]) as wire, WebLeaf([wire.port], "--upstream-timeout-ms", "1000") as leaf:
        def statuses(paths):
            return {get(leaf.http, path)[0] for path in paths}

        until(lambda: statuses(limited + others) == {200})
        wire.cut()
        until(lambda: statuses(limited) == {503})
        assert statuses(others) == {200}
        error = json.loads(get(leaf.http, limited[1])[2])
        assert error["error_code"] == "bdb_unavailable" and error["description"].startswith("lag: ")
