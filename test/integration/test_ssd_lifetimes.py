"""A lasting value wins over an earlier one with an expiry, also if that has expired on an SSD when the two meet."""
import pytest

from servers import agree, until
from test_ssd import EDGE, cool, nodes, number, ssd

KEYS = [f"setting:{n}" for n in range(20)]
DEFAULT, CHOSEN = b"default" * 200, b"chosen" * 200


def held(client):
    return number(client, "expired_keys_held")


@pytest.mark.long
@pytest.mark.parametrize("peer", ["edge", "SSD"])
def test_a_lasting_value_is_not_removed_with_its_cold_rival(tmp_path, peer):
    options = {"edge": EDGE, "SSD": ssd(tmp_path / "winner")}[peer]
    with nodes(ssd(tmp_path / "loser"), options) as (_, loser, winner):
        winner.execute_command("DEBUG", "GOSSIP", "PAUSE")
        for key in KEYS:
            loser.set(key, DEFAULT, px=1000)
        cool(loser)
        until(lambda: held(loser) == len(KEYS))
        winner.mset(dict.fromkeys(KEYS, CHOSEN))
        winner.execute_command("DEBUG", "EVICT")  # like a node that is full, it then fetches no values by itself
        winner.execute_command("DEBUG", "GOSSIP", "RESUME")
        agree([loser, winner])
        until(lambda: not held(loser) and not held(winner))
        for client in loser, winner:
            assert client.mget(KEYS) == [CHOSEN] * len(KEYS) and {client.ttl(key) for key in KEYS} == {-1}
