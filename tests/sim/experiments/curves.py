#!/usr/bin/env python3
"""Draws what weft-sim measured: curves.py ROWS.json DIRECTORY

One picture for each experiment with rows of several sizes: how the samples grow
with the number of nodes, a line for each condition, solid for the half (p50) and
dashed for the 99th percentile; and the promise as a grey line. Plain SVG, which
a README shows as it is, on a light or a dark page.
"""

import json
import math
import pathlib
import sys

WIDTH, HEIGHT = 720, 400
LEFT, RIGHT, TOP, BOTTOM = 64, 190, 46, 52
COLOURS = ["#2f6f9f", "#c2542d", "#3f8f4f", "#8a5aa8", "#b08a1e", "#4a4a4a"]

# Experiments whose values are of very different size: drawn as log(1 + value).
STEEP = {"haste"}

TITLES = {
    "convergence": "Time until a write has reached all nodes",
    "crash": "Time until all nodes know of a crash",
    "haste": "Deaths found of nodes that were alive",
}


class Axis:
    """From what is measured to a place on paper; logarithmic for sizes."""

    def __init__(self, values, begin, end, logarithmic=False):
        self.log = logarithmic
        self.low = min(values) if logarithmic else 0
        self.high = max(values) or 1
        self.begin, self.end = begin, end

    def at(self, value):
        if self.log:
            share = math.log(value / self.low) / (math.log(self.high / self.low) or 1)
        else:
            share = (value - self.low) / (self.high - self.low)
        return self.begin + share * (self.end - self.begin)


def ticks(high):
    """Five or so round numbers from 0."""
    step = 10 ** math.floor(math.log10(high / 4)) if high > 0 else 1
    while high / step > 6:
        step *= 2.5 if f"{step:e}"[0] == "2" else 2
    count = int(high / step + 1e-9)
    return [i * step for i in range(count + 1)]


class SteepAxis(Axis):
    """As the logarithm of one more, so that nothing has its place, too."""

    def at(self, value):
        share = math.log1p(value) / math.log1p(self.high)
        return self.begin + share * (self.end - self.begin)


def powers(high):
    return [0] + [10 ** i for i in range(int(math.log10(high)) + 1)]


def text(x, y, words, anchor="start", size=12, colour="#555", weight="normal"):
    return (f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" font-size="{size}" '
            f'font-weight="{weight}" fill="{colour}">{words}</text>')


def path(points, colour, dashes="", width=2):
    line = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
    return (f'<polyline points="{line}" fill="none" stroke="{colour}" '
            f'stroke-width="{width}" stroke-dasharray="{dashes}"/>')


def condition(row):
    parts = [row["what"]] if row["what"] else []
    parts.append(f"{100 * row['loss']:.0f} % lost" if row["loss"] else "no loss")
    return ", ".join(parts)


def lines_of(rows):
    lines = {}
    for row in sorted(rows, key=lambda r: (r["what"], r["loss"], r["nodes"])):
        lines.setdefault(condition(row), []).append(row)
    return lines


def draw(experiment, rows):
    lines = lines_of(rows)
    sizes = sorted({row["nodes"] for row in rows})
    across = Axis(sizes, LEFT, WIDTH - RIGHT, logarithmic=True)
    most = max(max(row["p99"], row["bound"]) for row in rows) * 1.08
    up = (SteepAxis if experiment in STEEP else Axis)([most], HEIGHT - BOTTOM, TOP)
    bottom = HEIGHT - BOTTOM
    out = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" '
           'font-family="system-ui, sans-serif">',
           f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#fdfcf9" rx="6"/>',
           text(LEFT, 26, TITLES.get(experiment, experiment), size=15, colour="#222", weight="600"),
           text(WIDTH - RIGHT, HEIGHT - 14, "nodes", "end"),
           text(16, TOP - 8, rows[0]["unit"])]
    for tick in powers(most) if experiment in STEEP else ticks(most):
        y = up.at(tick)
        out.append(path([(LEFT, y), (WIDTH - RIGHT, y)], "#e4e0d8", width=1))
        out.append(text(LEFT - 8, y + 4, f"{tick:,g}", "end"))
    for size in sizes:
        out.append(text(across.at(size), bottom + 18, f"{size:,}", "middle"))
    out.extend(draw_lines(lines, across, up))
    out.append("</svg>")
    return "\n".join(out) + "\n"


def draw_lines(lines, across, up):
    y = TOP + 6
    beside = WIDTH - RIGHT + 16
    for colour, (name, rows) in zip(COLOURS, lines.items()):
        for key, dashes in (("p50", ""), ("p99", "5 4")):
            yield path([(across.at(r["nodes"]), up.at(r[key])) for r in rows], colour, dashes)
        bounded = [r for r in rows if r["bound"]]
        if bounded:
            yield path([(across.at(r["nodes"]), up.at(r["bound"])) for r in bounded],
                       colour, "1 3", 1.5)
        yield path([(beside, y - 4), (beside + 18, y - 4)], colour, width=3)
        yield text(beside + 24, y, name)
        y += 20
    y += 8
    kinds = [("half of all", ""), ("99 of 100", "5 4"), ("promised", "1 3")]
    if not any(r["bound"] for rows in lines.values() for r in rows):
        kinds.pop()
    for words, dashes in kinds:
        yield path([(beside, y - 4), (beside + 18, y - 4)], "#777", dashes, 1.5)
        yield text(beside + 24, y, words)
        y += 18


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__.splitlines()[0])
    experiments = {}
    with open(sys.argv[1], encoding="utf-8") as lines:
        for line in lines:
            row = json.loads(line)
            experiments.setdefault(row["experiment"], []).append(row)
    directory = pathlib.Path(sys.argv[2])
    directory.mkdir(parents=True, exist_ok=True)
    for experiment, rows in experiments.items():
        if experiment in TITLES and len({row["nodes"] for row in rows}) > 2:
            (directory / f"{experiment}.svg").write_text(draw(experiment, rows), encoding="utf-8")
            print(directory / f"{experiment}.svg")


if __name__ == "__main__":
    main()
