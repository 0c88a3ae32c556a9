#!/usr/bin/env python3
"""Runs the tests, and reports their coverage of each folder's cores and adaptors.

The exit code is 1 if a unit test or simulation fails, or if these tests reach less than 95 % of the
lines in any folder's cores, or if a FILE is not in the report. The end-to-end tests only add a
second report, which has no limit. The simulator's own code is not counted.
"""

import argparse
import os
import pathlib
import re
import sys
from collections.abc import Iterable

from counting import ROOT, File, read_c, read_python, run_tests

FOLDERS = ["base", "kv", "gossip", "shuffle", "conf", "commit", "api", "node", "clients",
           "embedded", "connectors", "cli"]
ADAPTOR = re.compile(r"[/_](uv|ini|sodium|posix)\.[ch]$")
CORES_PERCENT_MIN = 95
GAPS_LISTED = 10


def is_product(file: File) -> bool:
    return file.name.split("/")[0] in FOLDERS


def kind_of(file: File) -> str:
    if file.name.endswith(".py"):
        return "Python"
    return "adaptors" if ADAPTOR.search(file.name) else "cores"


def select(files: list[File], folder: str, kind: str) -> list[File]:
    return [file for file in files if file.name.startswith(f"{folder}/") and kind_of(file) == kind]


def lines_of(files: list[File]) -> list[bool]:
    return [is_reached for file in files for is_reached in file.lines.values()]


def percent(results: list[bool]) -> float:
    return 100 * sum(results) / max(len(results), 1)


def print_row(title: str, files: list[File]) -> None:
    branches = [is_taken for file in files for _, is_taken in file.branches]
    columns = [f"{len(results):8} {percent(results):6.1f} %"
               for results in (lines_of(files), branches) if results]
    if columns:
        print(f"{title:28}", *columns, flush=True)


def print_table(title: str, files: list[File]) -> None:
    print(f"\n{title:28}    lines  reached branches    taken")
    for folder in FOLDERS:
        for kind in "cores", "adaptors", "Python":
            print_row(f"{folder}, {kind}", select(files, folder, kind))
    for kind in "cores", "adaptors":
        print_row(f"all {kind}", [file for file in files if kind_of(file) == kind])


def ranges(numbers: Iterable[int]) -> str:
    """Formats 1, 2, 3 and 7 as "1-3 7"."""
    found: list[list[int]] = []
    for number in sorted(numbers):
        if found and found[-1][1] == number - 1:
            found[-1][1] = number
        else:
            found.append([number, number])
    return " ".join(f"{first}" if first == last else f"{first}-{last}" for first, last in found)


def print_missing(file: File) -> None:
    partial = {line for line, is_taken in file.branches if not is_taken and file.lines.get(line)}
    if file.unreached():
        print(f"{file.name}: not reached: {ranges(file.unreached())}")
    if partial:
        print(f"{file.name}: one way only: {ranges(partial)}")


def print_gaps(files: list[File]) -> None:
    print("\nThe files with the most unreached lines:")
    for file in sorted(files, key=lambda file: -len(file.unreached()))[:GAPS_LISTED]:
        print(f"{len(file.unreached()):5} of {len(file.lines):<5} {file.name}")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--build", type=pathlib.Path, default=ROOT / "build/coverage")
    parser.add_argument("--end-to-end", action="store_true",
                        help="add the tests with real processes, and the Python library")
    parser.add_argument("--no-run", action="store_true", help="reuse the previous run's counts")
    parser.add_argument("--missing", action="store_true",
                        help="list the unreached lines of all cores")
    parser.add_argument("files", nargs="*", metavar="FILE", help="list its unreached lines")
    return parser.parse_args()


def main() -> int:
    options = parse_arguments()
    build = options.build.resolve()
    units, processes = build / "counts/units", build / "counts/processes"
    cores = len(os.sched_getaffinity(0))
    if options.no_run and not (processes if options.end_to_end else units).exists():
        sys.exit("coverage.py: there are no counts of a previous run; omit --no-run")

    selection = [f"-j{cores}", "-R", "_(test|fuzz)$", "-E", "^e2e_"]
    if not options.no_run and not run_tests(build, units, selection):
        sys.exit(f"coverage.py: some tests have failed; see {units}/log")
    files = list(filter(is_product, read_c(build, units)))
    print_table("Unit tests and simulations", files)
    cores = {folder: lines_of(select(files, folder, "cores")) for folder in FOLDERS}
    failed = [folder for folder, lines in cores.items()
              if lines and percent(lines) < CORES_PERCENT_MIN]

    if options.end_to_end:
        # Counting slows Python down and writes to files, which a few tests cannot tolerate.
        selection = [f"-j{6 * cores}", "-R", "^e2e_|^clients_.*_python$", "-LE", "^release$"]
        if not options.no_run and not run_tests(build, processes, selection):
            print(f"\nSome tests have failed, so these figures may be low; see {processes}/log")
        files = [*filter(is_product, read_c(build, units, processes)), *read_python(processes)]
        print_table("With the end-to-end tests", files)
        print_gaps(files)

    for file in files:
        if file.name in options.files or (options.missing and kind_of(file) == "cores"):
            print_missing(file)
    for folder in failed:
        print(f"coverage.py: the unit tests and simulations reach less than {CORES_PERCENT_MIN} % "
              f"of the lines in the cores of {folder}", file=sys.stderr)
    unknown = sorted(set(options.files) - {file.name for file in files})
    for name in unknown:
        print(f"coverage.py: the report has no file {name}; give its path from the repository's "
              "root, and add --end-to-end for a Python file", file=sys.stderr)
    return 1 if failed or unknown else 0


if __name__ == "__main__":
    sys.exit(main())
