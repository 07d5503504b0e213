"""The tables and the requests of make bench-shapes."""
import pytest

import shapes_data
from shapes import SETUPS, Results


def test_tables_have_only_what_was_measured() -> None:
    results = Results()
    for system, us in ("anneal", 3), ("redis", 2):
        results.add("hash HSET", "three", system, us)
    results.add("queue RPOP", "one", "anneal", 1)  # the run ended before the turn of Redis
    results.pulls["hash HSET", "three", "anneal"].update(gossip_pulls_sent=4, gossip_pieces_received=0)
    assert results.tables(["anneal", "redis"]) == [
        "| CPU time of anneal, µs | one | three |\n|---|---|---|\n| hash HSET |  | 3 |\n| queue RPOP | 1 |  |",
        "| CPU time, ratio to redis | three |\n|---|---|\n| hash HSET | 1.50 (1.50-1.50) |",
        "| pulls, pieces of long answers: anneal | three |\n|---|---|\n| hash HSET | 4, 0 |"]


@pytest.mark.parametrize("setup, wanted, requests", [("one", 1000, 992), ("writers", 1000, 960), ("writers", 1, 48), ("single", 1000, 125)])
def test_each_writer_gets_whole_pipelines(setup: str, wanted: int, requests: int) -> None:
    assert SETUPS[setup].requests(wanted) == requests


def test_batches_have_each_item_once() -> None:
    board = shapes_data.shapes(0.0101)["board"]
    batches = shapes_data.batches(board)
    assert len(batches) > 1
    assert all(batch.endswith(shapes_data.BATCH_END) for batch in batches)
    assert b"".join(batches).count(b"\r\nu:") == board.size == 5050
