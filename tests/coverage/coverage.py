#!/usr/bin/env python3
"""Reports the test coverage of each folder: coverage.py --build build/coverage [FILE...]

Reads the counters of a build with --coverage, and prints the line and branch coverage
of each folder, separately for its cores and its adaptors. It also lists the unreached
lines of the named files, or with --missing those of all cores. The simulator and the
branches inside assert() are not counted. The exit code is 1 if the tests reach less
than 95 % of the lines in any folder's cores, or if the build has no data for them.
"""

import argparse
import json
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
FOLDERS = ["base", "kv", "gossip", "shuffle", "conf", "node", "clients", "cli"]
ADAPTOR = re.compile(r"[/_](uv|ini|sodium|posix)\.c$")
MUST = 0.95


class Count:
    def __init__(self):
        self.lines = self.reached = self.branches = self.taken = 0

    def add(self, file):
        for line in file["lines"]:
            if line.get("gcovr/noncode"):
                continue
            self.lines += 1
            self.reached += line["count"] > 0
            self.branches += len(line["branches"])
            self.taken += sum(b["count"] > 0 for b in line["branches"])

    @staticmethod
    def share(part, whole):
        return part / whole if whole else 1.0

    def __str__(self):
        if not self.lines:
            return "no data"
        return (f"{self.lines:7} {100 * self.share(self.reached, self.lines):6.1f} %"
                f" {self.branches:8} {100 * self.share(self.taken, self.branches):6.1f} %")


def measure(build):
    """gcovr's account of every file of ours."""
    command = ["gcovr", "--root", str(ROOT), "--object-directory", str(build), str(build),
               "--filter", f"{ROOT}/(?:{'|'.join(FOLDERS)})/",
               "--exclude", f"{ROOT}/node/sim/",
               "--exclude-branches-by-pattern", r".*\bassert\(.*", "--json", "-"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"coverage.py: gcovr failed: {done.stderr.strip()}")
    return [f for f in json.loads(done.stdout)["files"] if f["file"].endswith((".c", ".h"))]


def ranges(numbers):
    """1, 2, 3, 7 as "1-3 7"."""
    out = []
    for n in sorted(numbers):
        if out and out[-1][1] == n - 1:
            out[-1][1] = n
        else:
            out.append([n, n])
    return " ".join(f"{a}" if a == b else f"{a}-{b}" for a, b in out)


def print_missing(file):
    lines = [x for x in file["lines"] if not x.get("gcovr/noncode")]
    missing = {x["line_number"] for x in lines if x["count"] == 0}
    half = {x["line_number"] for x in lines
            if x["count"] > 0 and any(b["count"] == 0 for b in x["branches"])}
    if missing:
        print(f"{file['file']}: not reached: {ranges(missing)}")
    if half:
        print(f"{file['file']}: one way only: {ranges(half)}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--build", type=pathlib.Path, default=ROOT / "build/coverage")
    parser.add_argument("--missing", action="store_true", help="of all cores, what is not reached")
    parser.add_argument("files", nargs="*", metavar="FILE", help="what of it is not reached")
    options = parser.parse_args()
    files = measure(options.build)

    print(f"{'':22} {'lines':>7} {'reached':>8} {'branches':>8} {'taken':>8}")
    failures = []
    for folder in FOLDERS:
        cores, adaptors = Count(), Count()
        for file in files:
            if file["file"].startswith(folder + "/"):
                (adaptors if ADAPTOR.search(file["file"]) else cores).add(file)
        print(f"{folder + ', cores':22} {cores}")
        if adaptors.lines:
            print(f"{folder + ', adaptors':22} {adaptors}")
        if not cores.lines:
            failures.append(f"{options.build} has no data for the cores of {folder}")
        elif cores.reached < MUST * cores.lines:
            failures.append(f"the tests reach less than {100 * MUST:.0f} % of the lines "
                            f"in the cores of {folder}")
    for file in files:
        if file["file"] in options.files or (options.missing and not ADAPTOR.search(file["file"])):
            print_missing(file)
    for failure in failures:
        print(f"coverage.py: {failure}", file=sys.stderr)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
