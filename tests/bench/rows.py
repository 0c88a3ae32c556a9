"""What the benches in Python share: the command line, and how a row is told."""

import argparse
import contextlib
import json
import os
import pathlib
import sys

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


def tell(name, value, unit, beside=None, baseline=None, ratio=None):
    """A row, as the benches of C print theirs."""
    if JSON:
        row = {"name": name, "value": value, "unit": unit}
        if beside is not None:
            row.update(beside=beside, baseline=baseline, ratio=ratio)
        print(json.dumps(row), flush=True)
        return
    text = f"{name:<42} {value:10.4g} {unit:<8}"
    if beside is not None:
        text += f" {ratio:6.2f} of {beside} {baseline:.4g}"
    print(text.rstrip(), flush=True)
