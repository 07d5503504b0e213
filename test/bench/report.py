"""Medians, ratios with spread, the table, JSON and plots."""
import json
import os
import re
import statistics
import subprocess
import sys
import time

import spread


class Figures:
    """Samples by figure and system, a sample a turn; smaller is better unless the unit is a rate."""

    def __init__(self):
        self.samples, self.units, self.notes = {}, {}, []
        self.round, self.rounds = 0, {}
        self.further_pairs = []  # of systems to compare, besides the first with each other one

    def add(self, figure, unit, system, value):
        self.units[figure] = unit
        self.samples.setdefault(figure, {}).setdefault(system, []).append(value)
        self.rounds.setdefault(figure, {}).setdefault(system, []).append(self.round)

    def ratio(self, figure, a, b):
        return spread.ratio(self.samples[figure][a], self.samples[figure][b], self.rounds[figure][a])

    def too_wide(self, pattern):
        """The figures of this pattern with a ratio that does not tell 5 % apart."""
        def is_wide(figure, first, *others):
            return any(ratio and not ratio.tells_5_percent_apart() for ratio in (self.ratio(figure, first, other) for other in others))

        return [figure for figure, systems in self.samples.items() if re.fullmatch(pattern, figure) and is_wide(figure, *systems)]

    def beside_cpu(self, figure, a, b):
        """The ratio of sums shows costs that are too rare to move a median."""
        if not figure.endswith(" cpu"):
            return ""
        text = "; of the sums %.2f" % (sum(self.samples[figure][a]) / sum(self.samples[figure][b]))
        counts = self.samples.get(figure.removesuffix("cpu") + "instructions", {})
        if a in counts and b in counts:
            text += "; instructions %.0f and %.0f, ratio %.2f" % (counts[a][0], counts[b][0], counts[a][0] / counts[b][0])
        return text

    def lines(self):
        """One a figure and peer; the first system that has the figure is compared with each other one."""
        for figure, systems in self.samples.items():
            unit = self.units[figure]
            first, *others = systems
            medians = {name: "%s %s %s" % (name, number(statistics.median(values)), unit) for name, values in systems.items()}
            for a, b in [(first, other) for other in others] + [pair for pair in self.further_pairs if set(pair) <= set(systems)]:
                ratio = self.ratio(figure, a, b)
                verdict = "ratio %s%s" % (ratio, self.beside_cpu(figure, a, b)) if ratio else "no ratio"
                yield "%s: %s, %s, %s" % (figure, medians[a], medians[b], verdict)
            if not others:
                yield "%s: %s" % (figure, medians[first])

    def table(self):
        names = list(dict.fromkeys(name for systems in self.samples.values() for name in systems))
        rows = [["median", "unit"] + names]
        for figure, systems in self.samples.items():
            cells = [number(statistics.median(systems[n])) if n in systems else "-" for n in names]
            rows.append([figure, self.units[figure]] + cells)
        widths = [max(len(row[i]) for row in rows) for i in range(len(rows[0]))]
        return "\n".join("  ".join(cell.ljust(w) if i < 2 else cell.rjust(w)
                                   for i, (cell, w) in enumerate(zip(row, widths))).rstrip() for row in rows)


def progress(text):
    print("%s %s" % (time.strftime("%H:%M:%S"), text), file=sys.stderr, flush=True)


def number(value):
    return "%.0f" % value if abs(value) >= 1000 else "%.3g" % value


def write(figures, folder):
    """figures.json, report.txt, and one bar chart with spread a figure."""
    os.makedirs(folder, exist_ok=True)
    for old in os.listdir(folder):
        if old.endswith(".svg"):
            os.remove(os.path.join(folder, old))
    lines = list(figures.lines())
    with open(os.path.join(folder, "figures.json"), "w") as f:
        json.dump({"notes": figures.notes, "units": figures.units, "samples": figures.samples,
                   "rounds": figures.rounds, "lines": lines}, f, indent=1)
    with open(os.path.join(folder, "report.txt"), "w") as f:
        f.write("\n\n".join(["\n".join(figures.notes), figures.table(), "\n".join(lines)]) + "\n")
    script = "".join(plot(figures, figure, folder) for figure in figures.samples)
    subprocess.run(["gnuplot"], input=script, text=True, timeout=60, check=False)


def plot(figures, figure, folder):
    rows = ["%d %r %r %r \"%s\"" % (i, statistics.median(v), min(v), max(v), name)
            for i, (name, v) in enumerate(figures.samples[figure].items())]
    file = os.path.join(folder, figure.lower().replace(" ", "-") + ".svg")
    return ("$data << END\n%s\nEND\nset terminal svg size 480,320 noenhanced\nset output '%s'\nset title '%s'\n"
            "set ylabel '%s'\nset yrange [0:*]\nset xrange [-0.6:%g]\nset style fill solid 0.5\nset boxwidth 0.6\n"
            "set key off\nset xtics rotate by -20\n"
            "plot $data using 1:2:xtic(5) with boxes, $data using 1:2:3:4 with yerrorbars lc rgb 'black' pt 0\n"
            % ("\n".join(rows), file, figure, figures.units[figure], len(rows) - 0.4))
