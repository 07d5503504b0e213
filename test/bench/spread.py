"""Paired comparisons on a noisy machine: contestants take turns, and each figure comes with a confidence interval.

A turn is one short measurement of each contestant. A round is the turns of one set of processes."""

import random
import statistics
from collections.abc import Iterator, Sequence
from typing import NamedTuple, TypeVar

Contestant = TypeVar("Contestant")
RESAMPLES = 600
# With fewer samples, even their whole range holds the true median in less than 95 % of the runs.
FEWEST = 6


class Estimate(NamedTuple):
    median: float
    low: float
    high: float
    least: float
    greatest: float
    samples: int

    def tells_5_percent_apart(self) -> bool:
        """Whether the interval excludes a figure that is 5 % larger or smaller."""
        return self.samples >= FEWEST and self.median / 1.05 < self.low and self.high < self.median * 1.05

    def __str__(self) -> str:
        spread = f"spread {self.least:.2f}-{self.greatest:.2f}, n={self.samples}"
        if self.samples < FEWEST:
            return f"{self.median:.2f} ({spread})"
        remark = "" if self.tells_5_percent_apart() else ", wider than 5 %"
        return f"{self.median:.2f} (95 % interval {self.low:.2f}-{self.high:.2f}{remark}; {spread})"


def in_turns(contestants: Sequence[Contestant], turns: int) -> Iterator[Contestant]:
    """A B C, B C A, C A B, ..., so that a drift of the machine's speed favours nobody."""
    for turn in range(turns):
        for place in range(len(contestants)):
            yield contestants[(turn + place) % len(contestants)]


def estimate(rounds: Sequence[Sequence[float]]) -> Estimate:
    """The median of all samples. The bootstrap draws rounds first, since a process may be slow for all its life."""
    samples = [sample for turns in rounds for sample in turns]
    low, high = min(samples), max(samples)
    if len(samples) >= FEWEST:
        draw = random.Random(0).choices
        medians = [statistics.median([sample for turns in draw(rounds, k=len(rounds)) for sample in draw(turns, k=len(turns))])
                   for _ in range(RESAMPLES)]
        low, *_, high = statistics.quantiles(medians, n=40)
    return Estimate(statistics.median(samples), low, high, min(samples), max(samples), len(samples))


def ratio(mine: Sequence[float], theirs: Sequence[float], rounds: Sequence[int] = ()) -> Estimate | None:
    """Pairs the samples turn by turn. `rounds` has the round of each turn, if there are several."""
    ratios: dict[int, list[float]] = {}
    for a, b, number in zip(mine, theirs, rounds or [0] * len(mine)):
        if b > 0:
            ratios.setdefault(number, []).append(a / b)
    return estimate(list(ratios.values())) if ratios else None
