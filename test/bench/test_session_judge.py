"""Pages that the judge of make bench-sessions must refuse, and the one kind of miss that it lets pass."""
import pytest

from session_judge import ACROSS_CUT, LOST, MISSED, UNDONE, WRONG_USER, Session, verdict


@pytest.mark.parametrize('has_ended, shown, region, phase, cut_off, wanted', [
    (False, 'ann', 'us', 'first', None, None),
    (False, 'guest', 'us', 'first', None, MISSED),
    (False, 'guest', 'us', 'first', 'ap', MISSED),
    (False, 'guest', 'eu', 'first', 'eu', MISSED),
    (False, 'guest', 'ap', 'first', 'ap', ACROSS_CUT),
    (False, 'guest', 'ap', 'first', 'eu', ACROSS_CUT),
    (False, 'guest', 'ap', 'second', 'ap', LOST),
    (False, 'ben', 'ap', 'first', 'ap', WRONG_USER),
    (True, 'guest', 'us', 'second', None, None),
    (True, 'ann', 'ap', 'second', 'ap', UNDONE),
])
def test_verdicts(has_ended, shown, region, phase, cut_off, wanted):
    assert verdict(Session(None, 'ann', 'eu', 'first', has_ended), shown, region, phase, cut_off) == wanted
