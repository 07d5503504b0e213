"""The steady run must tell growth from the sawtooth of checkpoints, and from a noisy minute."""
import pytest

from deployed_steady import judge


@pytest.mark.parametrize("figure, at_minute, is_level", [
    ("disk MB", lambda minute: 20 + minute % 13 * 5, True),
    ("disk MB", lambda minute: 20 + minute % 13 * 5 + minute, False),
    ("RSS MB", lambda minute: min(minute, 30), True),
    ("RSS MB", lambda minute: 50 + minute / 4, False),
    ("RSS MB", lambda minute: 57 if minute in (45, 48) else 38, True),
    ("p99 ms", lambda minute: 100 if minute == 50 else 1, True),
    ("p99 ms", lambda minute: 1 + minute / 20, False),
])
def test_verdicts(figure, at_minute, is_level):
    assert judge(figure, [at_minute(minute) for minute in range(60)]) == is_level
