"""Stale copies that the judge of make bench-caches must refuse, and the race that it lets pass."""
import pytest

from cache_judge import OUTLIVED, RACED, History, Span

CHANGE = Span(10, 10.1)


@pytest.mark.parametrize('fill, changes, wanted', [
    (Span(8, 8.9), [CHANGE], OUTLIVED),
    (Span(8, 9.1), [CHANGE], RACED),
    (Span(10, 12), [CHANGE], RACED),
    (Span(9.8, 9.9), [CHANGE, Span(12, 12.1)], OUTLIVED),
    (Span(8, 8.9), [], None),
])
def test_a_stale_copy_is_judged_by_the_end_of_its_fill_and_the_last_change(fill, changes, wanted):
    later_hit = Span(20, 21)
    assert History(changes, [fill, later_hit]).verdict(0, fill.began + 0.01) == wanted


def test_a_read_is_old_only_after_the_change_was_answered():
    history = History([CHANGE])
    assert [history.is_old(0, 10.05), history.is_old(0, 10.2), history.is_old(1, 10.2)] == [False, True, False]


def test_only_a_fill_during_a_change_can_have_lost_its_tags():
    history = History([CHANGE, Span(20, 20.1)])
    assert history.verdict(1, 10.05, loses_tags=True) == RACED
    assert history.verdict(1, 10.2, loses_tags=True) == history.verdict(1, 10.05) == OUTLIVED
