"""Sums up the lines that tests print with --tally: `drawn: +log -store` for each run, and `excused: NAME COUNT`."""
import collections
import itertools

import tables


class Coverage:
    """The excuses and pairs of features that the runs of one test have used."""

    def __init__(self, test):
        self.test, self.features, self.pairs = test, set(), set()
        self.uses, self.runs_with = collections.Counter(), collections.Counter()

    def read(self, line):
        if line.startswith("drawn: "):
            words = line.split()[1:]
            self.features.update(word[1:] for word in words)
            self.pairs.update(itertools.combinations(sorted(word[1:] for word in words if word[0] == "+"), 2))
        elif line.startswith("excused: "):
            _, name, count = line.split()
            self.uses[name] += int(count)
            self.runs_with[name] += int(count) > 0

    def never_drawn(self):
        return set(itertools.combinations(sorted(self.features), 2)) - self.pairs

    def report(self):
        lines = [f"{self.test}: excuses (test/hunt/excuses.md)", f"{'uses':>10} {'runs':>6}"]
        names = sorted({*tables.excuses(self.test), *self.uses}, key=lambda name: (-self.uses[name], name))
        lines += [f"{self.uses[name]:10} {self.runs_with[name]:6}  {name}" for name in names]
        never, listed = self.never_drawn(), tables.pairs_never_drawn(self.test)
        for pairs, title in (never & listed, "that no seed draws"), (never - listed, "that this hunt did not happen to draw"):
            if self.features:
                lines.append(f"{self.test}: {len(pairs)} pairs {title}")
            for first, some in itertools.groupby(sorted(pairs), lambda pair: pair[0]):
                lines.append(f"    {first} + " + ", ".join(other for _, other in some))
        return lines
