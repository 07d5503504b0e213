"""Notes that the judge of make bench-ordered must refuse, beside notes that are right."""
import ordered_judge as judge


def test_each_job_runs_once():
    assert judge.jobs([1, 2], [(2, 0), (1, 2), (7, 0), (7, 1)]) == {judge.LOST: 0, judge.REPEATED: 0}
    assert judge.jobs([1, 2, 3], [(2, 0), (2, 1)]) == {judge.LOST: 2, judge.REPEATED: 1}


def test_each_entry_reaches_each_region_once():
    assert judge.entries([1], [(1, 0), (1, 1)], range(2)) == {judge.SKIPPED: 0, judge.REPEATED: 0}
    assert judge.entries([1], [(1, 0), (1, 0)], range(2)) == {judge.SKIPPED: 1, judge.REPEATED: 1}


def test_a_lock_has_one_holder():
    assert list(judge.overlaps([('in', 0), ('out', 0), ('in', 1), ('out', 1)])) == []
    assert list(judge.overlaps([('in', 0), ('in', 1), ('out', 0), ('in', 2)])) == [(1, {0}), (3, {1})]


def test_no_two_pages_find_the_same_cart():
    assert judge.lost_updates([(0, 0), (2, 1), (1, 1)]) == []
    assert judge.lost_updates([(0, 0), (1, 1), (1, 2)]) == [{1, 2}]
