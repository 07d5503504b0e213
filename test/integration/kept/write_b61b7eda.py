"""Has written kept/b61b7eda and kept/b61b7eda-level-1. To see how, give it a folder that does not exist.
Run it in a checkout of a7667c70, since later test helpers cannot start 0.1.0:

    sh test/deps/release.sh b61b7eda && sh test/deps/release.sh b70f733
    ANNEAL_SERVER=$PWD/build/releases/b61b7eda/anneal-server /usr/bin/python3 -B test/integration/kept/write_b61b7eda.py FOLDER

The folder gets all that write_ce438d6e.py writes, and the data that test_kept_recovery.py opens.
FOLDER-level-1 gets the data of write.py, from a cluster that 0.1.0 began and that was never sent ANNEAL UPGRADE."""
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
import servers  # noqa: E402
import write  # noqa: E402
import write_ce438d6e  # noqa: E402
from kept_clusters import KeptCluster  # noqa: E402
from stores import checkpointed, flushed  # noqa: E402
from test_kept_recovery import LONG_HASH  # noqa: E402
from write_f74675ce import clients_of, keep  # noqa: E402


def write_long_image(target):
    """An image of over half of maxmemory is compressed slice by slice. The disk's files are not compressed, and are left out."""
    with KeptCluster("long-image", "--object-store-checkpoints", "1", has_store=True) as cluster:
        client, = clients_of(cluster)
        for field, value in LONG_HASH.items():
            client.hset("long", field, value)
        for _ in range(2):  # the second checkpoint replaces the many segments
            flushed(client)
            checkpointed(client)
        assert cluster.nodes[0].stop() == 0
        keep(cluster, target)
    shutil.rmtree(target / cluster.name / "n0")


def main(target):
    write_ce438d6e.main(target)
    shutil.rmtree(target / "transaction")  # this release logs the script as 9 MB of deltas, without markers
    write_long_image(target)
    write.main(f"{target}-level-1", founder=f"{servers.ROOT}/build/releases/b70f733/anneal-server")


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).resolve())
