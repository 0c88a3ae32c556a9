"""What the benches in Python share: the command line, and how a row is told."""

import argparse
import contextlib
import json
import os
import pathlib
import statistics
import sys
from collections.abc import Sequence
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "e2e"))

JSON = False


def begin(description, groups=(), by_name=()):
    """Reads the command line, and tells `support.cluster` which program to run. A benchmark with
    `groups` of rows runs those that the command line selects, or all of them. The groups in
    `by_name` run only if they are selected."""
    global JSON
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--weft", default="build/release/weft")
    parser.add_argument("--rounds", default=9, type=int)
    parser.add_argument("--json", action="store_true", help="rows as objects, for run.py")
    usual, groups = groups, (*groups, *by_name)
    if groups:
        parser.add_argument("groups", nargs="*", metavar="GROUP", default=usual,
                            help="one of " + ", ".join(groups))
    arguments = parser.parse_args()
    if groups and not set(arguments.groups) <= set(groups):
        parser.error("the groups are " + ", ".join(groups))
    JSON = arguments.json
    os.environ["WEFT"] = str(pathlib.Path(arguments.weft).absolute())
    return arguments


def run(benches):
    """Runs each bench in a new cluster of the program that `begin` was given."""
    from support import cluster as e2e  # reads WEFT

    e2e.VERBOSE = False
    for bench in benches:
        with contextlib.closing(e2e.Cluster(e2e.DEFAULT_PHI)) as cluster:
            bench(cluster)


def tell(name: str, value: float, unit: str) -> None:
    """Prints a result that has no baseline."""
    _print({"name": name, "value": value, "unit": unit})


def compare(name: str, unit: str, beside: str, values: Sequence[float],
            baselines: Sequence[float]) -> None:
    """Prints the medians of Weft's rounds and of the baseline's, their ratio, and their ranges."""
    value, baseline = statistics.median(values), statistics.median(baselines)
    _print({"name": name, "value": value, "unit": unit, "beside": beside, "baseline": baseline,
            "ratio": value / baseline, "range": [min(values), max(values)],
            "baseline_range": [min(baselines), max(baselines)]})


def _print(row: dict[str, Any]) -> None:
    text = "{name:<42} {value:10.4g} {unit:<8}"
    if "beside" in row:
        text += " {ratio:6.2f} of {beside} {baseline:.4g}"
    print(json.dumps(row) if JSON else text.format(**row).rstrip(), flush=True)
