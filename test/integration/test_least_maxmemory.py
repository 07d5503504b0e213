"""The least maxmemory for which the memory bound and "no OOM" are promised."""
import pytest

from servers import Cluster
from stores import connect

WARNING = "maxmemory is below 32mb"


@pytest.mark.parametrize("limit, warnings", [(0, 0), (32 << 20, 0), ((32 << 20) - 1, 1)])
def test_a_smaller_node_works_and_warns_at_its_start_and_at_config_set(limit, warnings):
    with Cluster(1, "--maxmemory", str(limit)) as cluster:
        client = connect(cluster, 0)
        assert client.set("key", "value")
        client.config_set("maxmemory-policy", "allkeys-lru")
        assert cluster.nodes[0].output().count(WARNING) == warnings
        client.config_set("maxmemory", limit)
        assert cluster.nodes[0].output().count(WARNING) == 2 * warnings
