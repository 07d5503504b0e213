"""The statistics of the benchmarks, on made-up machines."""
import collections
import random

import report
import spread


def compare(rng, true_ratio, rounds=8, turns=10, process_noise=.01):
    """The machine's speed changes by a third between turns, and one sample in twenty has a pause."""
    samples, numbers = ([], []), []
    for number in range(rounds):
        costs = [cost * rng.lognormvariate(0, process_noise) for cost in (true_ratio, 1)]
        for _ in range(turns):
            speed = rng.lognormvariate(0, .3)
            numbers.append(number)
            for own, cost in zip(samples, costs):
                own.append(cost * speed * rng.lognormvariate(0, .04) * (3 if rng.random() < .05 else 1))
    return spread.ratio(*samples, numbers)


def test_five_percent_are_told_apart_and_equals_are_not():
    rng = random.Random(1)
    assert sum(compare(rng, 1.05).low > 1 for _ in range(20)) >= 18
    assert sum(found.low < 1 < found.high for found in (compare(rng, 1) for _ in range(20))) >= 19


def test_many_turns_do_not_hide_that_processes_differ():
    found = compare(random.Random(1), 1, rounds=4, turns=100, process_noise=.2)
    assert "wider than 5 %" in str(found)


def test_few_samples_claim_no_interval():
    assert str(spread.ratio([1, 2, 9], [1, 1, 3])) == "2.00 (spread 1.00-3.00, n=3)"
    assert spread.ratio([1], [0]) is None


def test_each_contestant_has_each_place_equally_often():
    places = collections.Counter((at % 3, name) for at, name in enumerate(spread.in_turns("abc", 6)))
    assert len(places) == 9 and set(places.values()) == {2}


def test_only_wide_figures_ask_for_more_rounds():
    figures = report.Figures()
    for turn in range(10):
        for figure, cost in ("steady cpu", 1), ("noisy cpu", 1 + turn), ("noisy p99", 1 + turn):
            figures.add(figure, "us", "anneal", cost)
            figures.add(figure, "us", "redis", 2)
    assert figures.too_wide(".* cpu") == ["noisy cpu"]
