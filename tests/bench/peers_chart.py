"""Draws the rates of the benchmark `peers` against the size of the records, with gnuplot.

docs/reference/peers.svg is a copy of the result.
"""

import collections
import pathlib
import statistics
import subprocess
from collections.abc import Sequence

# Each system has a label and a style. The shapes of the points tell the lines apart without colour.
LINES = {
    "Weft": ("Weft", "lc '#2f6f9f' pt 7"),
    "embedded": ("Embedded", "lc '#2f6f9f' pt 6 dt 2"),
    "lending": ("Embedded, lending", "lc '#2f6f9f' pt 12 dt 4"),
    "ZeroMQ": ("ZeroMQ", "lc '#c2542d' pt 5"),
    "bare TCP": ("bare TCP", "lc '#777777' pt 9 dt 3"),
    "tuned ZeroMQ": ("ZeroMQ, tuned malloc", "lc '#c2542d' pt 4 dt 2"),
}

PREAMBLE = """
set terminal svg size 860,440 font 'sans-serif,13' background '#fdfcf9'
set multiplot layout 1,2
set logscale x 2
set xrange [40:1700000]
set yrange [0:*]
set xtics nomirror ('64 B' 64, '512 B' 512, '4 KiB' 4096, '64 KiB' 65536, '1 MiB' 1048576)
set ytics nomirror
set xlabel 'Size of a record'
set ylabel 'MB/s, summed over three programs'
set border 3
set grid ytics lt 1 lc '#e4e0d8'
set key at graph -0.05, -0.32 top left maxrows 3 reverse Left samplen 2 width -9
set bmargin 8.5
set errorbars 0
"""


class Chart:
    """One panel for each language. A point is the median of the rounds, and its bar their range."""

    def __init__(self) -> None:
        self.panels: dict[str, dict[str, dict[int, Sequence[float]]]] = collections.defaultdict(
            lambda: collections.defaultdict(dict))

    def add(self, language: str, system: str, record_bytes: int, rates: Sequence[float]) -> None:
        self.panels[language][system][record_bytes] = rates

    def draw(self, path: pathlib.Path) -> None:
        script = [PREAMBLE]
        for language, lines in self.panels.items():
            systems = sorted(lines, key=list(LINES).index)
            script.append(f"set title 'Programs in {language}'")
            script.append("plot " + ", ".join(
                "'-' with yerrorlines title '{}' lw 1.5 ps 0.7 {}".format(*LINES[system])
                for system in systems))
            for system in systems:
                script += [f"{size} {statistics.median(rates)} {min(rates)} {max(rates)}"
                           for size, rates in sorted(lines[system].items())]
                script.append("e")
        script.append("unset multiplot\n")
        path.write_bytes(subprocess.check_output(["gnuplot"], input="\n".join(script).encode()))
