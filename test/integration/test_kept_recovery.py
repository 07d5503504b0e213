"""Today's program reads the formats with which b61b7eda shortened a recovery. kept/write_b61b7eda.py says how they were written."""
import pytest
from kept_clusters import KEPT
from test_kept_clusters import check, opened

pytestmark = pytest.mark.long
COMMIT = "b61b7eda"
LONG_HASH = {b"%d" % n: b"%05d" % n * 400 for n in range(9000)}
ZSTD_FRAME = bytes.fromhex("28b52ffd")


def test_an_image_in_several_frames_is_read_from_the_store():
    assert max(path.read_bytes().count(ZSTD_FRAME) for path in (KEPT / COMMIT).glob("long-image/store/checkpoint/*/*/*")) > 2
    with opened(COMMIT, "long-image", "store") as (_, (client,)):
        assert dict(client.hscan_iter("long", count=500)) == LONG_HASH


@pytest.mark.parametrize("name", ["ssd", "ssd-encrypted"])
def test_the_index_of_an_ssd_is_read_in_place_of_its_files(name):
    files = {path.name: path.stat().st_size for path in (KEPT / COMMIT / name / "n0/ssd").iterdir()}
    assert files.pop("anneal-ssd.index")
    with opened(COMMIT, name, "disk") as (cluster, (client,)):
        assert client.info("ssd")["ssd_read_bytes"] < sum(files.values())
        check(COMMIT, cluster)
