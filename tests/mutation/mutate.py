#!/usr/bin/env python3
"""Mutation testing: changes one place of the cores at a time and runs the tests.

    mutate.py [--count 300] [--minutes 25] [--seed S] [--jobs 2] [--slow SECONDS]
              [--at FILE[:LINE]]... [FOLDER...]

A folder may be a subfolder, such as commit/leader. Mutants are drawn at random.

A mutant (mutants.py) is detected if a unit test, a simulation or the replay of a
fuzz corpus fails or does not end. Mutants that do not compile, or compile to the
same code, do not count. Undetected ones are tried again with the sanitizers, which
detect leaks and invalid reads.

Survivors are printed as they are found, and at the end the counts of each
folder. survivors.txt lists mutants without observable effect, with the reason; they
are counted separately and not tried again. A run judges too few mutants to measure a
rate of detection, so survivors are hints for new tests, and do not make it fail.

The builds are kept below build/mutation, with the tests that detected mutants of each
file: the next run starts with these.
"""

import argparse
import collections
import concurrent.futures
import json
import pathlib
import queue
import random
import re
import sys
import time

from builds import Build, copy_tree
from mutants import mutants_of

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
WORK = ROOT / "build/mutation"
KNOWN = WORK / "known.json"
ADAPTOR = re.compile(r"[/_](uv|ini|sodium|posix)\.c$|^(sim|cli/run|conf/manual)/")
# The tests that may detect a change in a folder: its own, and those of folders that use it.
ABOVE = {
    "base": ["base", "kv", "gossip", "shuffle", "conf", "commit", "api", "clients", "node",
             "connectors", "cli"],
    "kv": ["kv", "gossip", "node"],
    "gossip": ["gossip", "node"],
    "shuffle": ["shuffle", "commit", "api", "clients", "node", "connectors", "cli"],
    "conf": ["conf", "api", "clients", "node", "connectors", "cli"],
    "commit": ["commit", "node"],
    "api": ["api", "clients", "node", "connectors", "cli"],
    "clients": ["clients", "connectors", "cli"],
    "node": ["node", "cli"],
    "connectors": ["connectors", "cli"],
    "cli": ["cli"],
}
FOLDERS = list(ABOVE)
SLOW_SANITIZED_SECONDS = 2  # of a test that is not asked again
CONTROL_TESTS = 5  # This many tests show that an unchanged file works when built like a mutant.
TOLD_EACH = 25  # mutants, on the way


class Order:
    """The tests that may see a file, and which of them to ask first: by how many of
    its mutants they noticed for each second that they take."""

    GUESS = {"unit": 0.05, "fuzz": 0.1, "sim": 2.0}  # seconds of a test that never ran
    STARTING = 0.02

    def __init__(self, tests):
        self.tests = tests
        known = json.loads(KNOWN.read_text()) if KNOWN.exists() else {}
        self.seconds = known.get("seconds", {})
        self.noticed = {path: collections.Counter(by)
                        for path, by in known.get("noticed", {}).items()}

    def of(self, path):
        folder, stem = path.split("/")[0], pathlib.Path(path).stem
        parent = pathlib.Path(path).parent
        by = self.noticed.get(path, {})
        by_siblings = collections.Counter()
        for other, tests in list(self.noticed.items()):
            if pathlib.Path(other).parent == parent:
                by_siblings.update(dict(tests))

        def worth(test):
            is_own = test.name in {f"{stem}_test", f"{folder}_{stem}_test"}
            guess = 1 if is_own or parent.name in test.name else 0.02
            return (by.get(test.name, 0) + by_siblings[test.name] / 4 + guess) / \
                (self.STARTING + self.seconds_of(test))

        return sorted((t for t in self.tests.values() if self.sees(folder, t)), key=worth,
                      reverse=True)

    def sees(self, folder, test):
        return test.kind == "sim" or test.name.split("_")[0] in ABOVE[folder]

    def seconds_of(self, test):
        return test.seconds or self.seconds.get(test.name) or self.GUESS[test.kind]

    def note(self, path, name):
        self.noticed.setdefault(path, collections.Counter())[name] += 1

    def keep(self):
        seconds = {t.name: t.seconds for t in self.tests.values() if t.seconds}
        KNOWN.write_text(json.dumps({"seconds": {**self.seconds, **seconds},
                                     "noticed": self.noticed}, indent=1) + "\n")


class Judge:
    def __init__(self, src, jobs, slow_seconds):
        self.slow_seconds = slow_seconds
        self.plain = Build(src, WORK / "plain", sanitize=False)
        self.sanitized = Build(src, WORK / "sanitized", sanitize=True)
        self.order = Order(self.plain.tests)
        self.places = queue.Queue()
        for i in range(jobs):
            place = WORK / f"mutant{i}"
            (place / "sanitized").mkdir(parents=True, exist_ok=True)
            self.places.put(place)

    def control(self, path):
        """An unchanged file that is built like a mutant must pass its tests; otherwise
        tests would fail for another reason than the change."""
        text = (self.plain.src / path).read_text()

        def judge_at(place):
            self.plain.compile(path, text, place)
            return self.noticed_by(path, text, place, self.order.of(path)[:CONTROL_TESTS])

        by = self.at_a_place(judge_at)
        if by:
            sys.exit(f"mutate.py: {by} fails beside {path}, which is unchanged")

    def judge(self, mutant):
        """The mutant; noticed, survived, or same; and by what."""
        return self.at_a_place(lambda place: self.judge_at(mutant, place))

    def at_a_place(self, do):
        place = self.places.get()
        try:
            for old in place.rglob("*.so"):
                old.unlink()  # of another mutant, of another folder perhaps
            return do(place)
        finally:
            self.places.put(place)

    def judge_at(self, mutant, place):
        original = self.plain.original(mutant.path, place)
        changed = self.plain.compile(mutant.path, mutant.text, place)
        if changed is None or changed == original:
            return mutant, "same", ""
        by = self.noticed_by(mutant.path, mutant.text, place, self.order.of(mutant.path))
        return mutant, "noticed" if by else "survived", by

    def noticed_by(self, path, text, place, tests):
        """The first test that fails beside what was compiled there last, or None; the
        sanitizers' build compiles it only if the plain one saw nothing."""
        by = self.failing(self.plain, path, place, tests, self.slow_seconds)
        if by:
            return by
        again = place / "sanitized"
        self.sanitized.compile(path, text, again)
        return self.failing(self.sanitized, path, again, tests,
                            min(self.slow_seconds, SLOW_SANITIZED_SECONDS))

    def failing(self, build, path, where, tests, slow_seconds):
        if not build.link(path, where):
            sys.exit(f"mutate.py: {path} does not link")
        for test in tests:
            own = build.tests[test.name]
            if (self.order.seconds_of(test) <= slow_seconds
                    and build.is_quick(own, self.slow_seconds) and not build.passes(own, where)):
                return test.name
        return None


# --- which mutants --------------------------------------------------------------------


def cores(folders):
    return [name for folder in folders for path in sorted((ROOT / folder).rglob("*.c"))
            if not ADAPTOR.search(name := str(path.relative_to(ROOT)))]


def candidates(options, src):
    """All of the lines asked for, or of the folders, in the seed's order."""
    if not options.at:
        found = [m for path in cores(options.folders) for m in mutants_of(src, path)]
        random.Random(options.seed).shuffle(found)
        return found
    found = []
    for place in options.at:
        path, _, line = place.partition(":")
        found += [m for m in mutants_of(src, path) if not line or m.line == int(line)]
    return found


def explained(src):
    """Returns the keys in survivors.txt that identify exactly one mutant, and reports the rest."""
    rows = [line.split("\t") for line in (HERE / "survivors.txt").read_text().splitlines()
            if line and not line.startswith("#")]
    for row in rows:
        if len(row) != 5:
            sys.exit(f"survivors.txt: this row does not have five fields: {row}")
    listed = {tuple(row[:4]) for row in rows}
    matches = collections.Counter(
        m.key() for path in {row[0] for row in rows} for m in mutants_of(src, path))
    known = {key for key in listed if matches[key] == 1}
    for key in sorted(listed - known):
        print(f"survivors.txt: ignoring a row that matches {matches[key]} mutants: {key}")
    return known


# --- the run --------------------------------------------------------------------------


def judge_all(options, judge, wanted, known, deadline):
    """Judges mutants in their order, until there are enough or the time is up."""
    judged, running = [], set()
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        while True:
            while len(running) < options.jobs and len(judged) + len(running) < options.count:
                mutant = next(wanted, None) if time.monotonic() < deadline else None
                if mutant is None:
                    break
                if mutant.key() in known:
                    judged.append((mutant, "explained"))
                    continue
                running.add(pool.submit(judge.judge, mutant))
            if not running:
                return judged
            done, running = concurrent.futures.wait(
                running, return_when=concurrent.futures.FIRST_COMPLETED)
            for mutant, verdict, by in (future.result() for future in done):
                if verdict != "same":
                    judged.append((mutant, verdict))
                    if len(judged) % TOLD_EACH == 0:
                        print(f"{len(judged)} judged", file=sys.stderr, flush=True)
                if verdict == "survived":
                    print(mutant, flush=True)
                if verdict == "noticed":
                    judge.order.note(mutant.path, by)
                    if options.at:
                        print(f"{mutant}\n    noticed by {by}", flush=True)


def print_table(judged):
    row = "{:8} {:>8} {:>8} {:>10} {:>9}"
    print(row.format("", "mutants", "noticed", "explained", "survived"))
    total = collections.Counter()
    for folder in FOLDERS:
        of = collections.Counter(v for m, v in judged if m.path.startswith(folder + "/"))
        if of:
            print(row.format(folder, of.total(), of["noticed"], of["explained"],
                             of["survived"]))
        total += of
    print(row.format("all", total.total(), total["noticed"], total["explained"],
                     total["survived"]))


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--count", type=int, default=300, metavar="N",
                        help="mutants that compile to something else (300)")
    parser.add_argument("--minutes", type=float, default=25, metavar="N",
                        help="begin no further mutant this long after the build (25)")
    parser.add_argument("--seed", type=int, default=int(time.time()), metavar="S",
                        help="the same mutants again")
    parser.add_argument("--jobs", type=int, default=2, metavar="N",
                        help="how many at once (2)")
    parser.add_argument("--slow", type=float, default=10, metavar="SECONDS",
                        help="do not ask tests that take longer (10)")
    parser.add_argument("--at", metavar="FILE[:LINE]", action="append", default=[],
                        help="all mutants of that line or file; may be repeated")
    parser.add_argument("folders", nargs="*", default=FOLDERS, metavar="FOLDER",
                        help=", ".join(FOLDERS) + ", or one of their subfolders")
    options = parser.parse_args()
    for folder in options.folders:
        if folder.split("/")[0] not in FOLDERS or not cores([folder]):
            parser.error(f"\"{folder}\" has no cores; choose from {', '.join(FOLDERS)}")
    for place in options.at:
        if place.split(":")[0] not in cores(FOLDERS):
            parser.error(f"\"{place}\" is in no core")
    return options


def main():
    options = parse_arguments()
    print(f"seed {options.seed}", flush=True)
    start = time.monotonic()
    src = WORK / "src"
    copy_tree(ROOT, src)
    known = explained(src)
    judge = Judge(src, options.jobs, options.slow)
    wanted = candidates(options, src)
    for path in sorted({m.path.split("/")[0]: m.path for m in wanted}.values()):
        judge.control(path)
    deadline = time.monotonic() + 60 * options.minutes
    judged = judge_all(options, judge, iter(wanted), known, deadline)
    judge.order.keep()
    if not judged:
        sys.exit("mutate.py: no mutant was judged; allow more --minutes, or choose other lines")
    print_table(judged)
    print(f"{(time.monotonic() - start) / 60:.0f} minutes")


if __name__ == "__main__":
    main()
