"""Counts excuses: cases that a judge lets pass although a user would call them wrong. test/hunt/excuses.md explains each."""
import collections


class Tally:
    def __init__(self, names):
        self.ranks = {name: rank for rank, name in enumerate(names)}
        self.counts, self.asked, self.denied = collections.Counter(), set(), set()

    def known(self, name):
        if name not in self.ranks:
            raise ValueError(f'{name} is not in the list of excuses')
        return name

    def count(self, name, times=1):
        self.counts[self.known(name)] += times

    def allows(self, name):
        """A judge asks this where an excuse applies. The answer is yes, except within `count_needed`."""
        self.asked.add(self.known(name))
        return name not in self.denied

    def count_needed(self, find_faults):
        """Takes from a judge one excuse after the other, in the order of the names, and counts the faults that each had hidden.

        A fault that two excuses hide counts once, for the one that is taken last."""
        self.asked.clear()
        found = len(find_faults())
        while name := min(self.asked - self.denied, key=self.ranks.get, default=None):
            self.denied.add(name)
            before, found = found, max(found, len(find_faults()))
            self.count(name, found - before)
        self.denied.clear()

    def lines(self, with_unused=False):
        return [f'excused: {name} {self.counts[name]}' for name in self.ranks if with_unused or self.counts[name]]
