#!/usr/bin/env python3
"""Runs the fuzz targets, and prints what they found.

    run.py --build build/fuzz [SECONDS [TARGET...]]
    run.py --build build/fuzz --keep [TARGET...]

Each target searches for SECONDS, on all cores, with the words in tests/fuzz/dict,
from the inputs in tests/fuzz/corpus and those that earlier runs left in
build/fuzz-corpus. An input that breaks one is kept in build/fuzz-crashes; how to
replay it is printed, and the exit code is 1. `--keep` reduces both sets to a few
small inputs that reach most of the same code, and puts these into
tests/fuzz/corpus."""

import argparse
import concurrent.futures
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
FOUND = ROOT / "build/fuzz-corpus"
BROKEN = ROOT / "build/fuzz-crashes"
INPUT_MAX_BYTES = 4096
KEPT_MAX_BYTES = 2048  # of an input that goes into the tree
KEPT_MAX_FILES = 16  # of a target, beside those that have names
# libFuzzer's own progress and frames, and the system's below main.
NOISE = re.compile(r"^#\d+\t|^INFO:|NEW_FUNC|stat::|^MS: |^0x|^Base64|fuzzer::|"
                   r"nptl|csu/|/libc\.so|in _start|artifact_prefix|^NOTE|rudiment|"
                   r"Combine libFuzzer|^\s*$")
ROW = "{:24} {:>10} {:>8} {:>7} {:>6} {:>6}  {}"


def main():
    options = parse_arguments()
    targets = chosen(options.build, options.targets)
    if options.keep:
        for target in targets:
            keep(options.build, target)
        return 0
    print(ROW.format("target", "runs", "exec/s", "edges", "corpus", "new",
                     "verdict"))
    runs = search_all(options, targets)
    broken = [run for run in runs if run.is_broken]
    for run in broken:
        print(f"\n{run.target}: {run.sentence()}")
    print(f"\n{len(runs) - len(broken)} clean, {len(broken)} broken")
    return 1 if broken else 0


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--build", type=pathlib.Path, required=True,
                        metavar="DIR", help="where the targets were built")
    parser.add_argument("--keep", action="store_true",
                        help="reduce what was found into tests/fuzz/corpus")
    parser.add_argument("--seed", type=int, default=0, metavar="N",
                        help="try the same inputs in each run; by default others")
    parser.add_argument("words", nargs="*", metavar="SECONDS|TARGET",
                        help="first how long, 10 by default; then of which, "
                             "all by default")
    options = parser.parse_args()
    words = options.words
    options.seconds = int(words.pop(0)) if words and words[0].isdigit() else 10
    options.targets = words
    return options


def chosen(build, names):
    there = sorted(path.name.removesuffix("_fuzz.c")
                   for path in HERE.glob("*_fuzz.c"))
    unknown = [name for name in names if name not in there]
    if unknown:
        sys.exit(f"there is no target \"{unknown[0]}\"; there are "
                 + ", ".join(there))
    for name in names or there:
        if not program_of(build, name).exists():
            sys.exit(f"{program_of(build, name)} is not there: "
                     "build the target \"fuzz\"")
    return names or there


def search_all(options, targets):
    """Targets side by side; when they are fewer than the cores, some of them
    share one target and what it finds."""
    cores = len(os.sched_getaffinity(0))
    workers = max(1, cores // len(targets))
    searches = [Search(options.build, target, options.seconds, workers, options.seed)
                for target in targets]
    with concurrent.futures.ThreadPoolExecutor(cores) as pool:
        for search in pool.map(Search.run, searches):
            print(search.row(), flush=True)
    return searches


class Search:
    """One target's turn."""

    def __init__(self, build, target, seconds, workers, seed):
        self.target = target
        self.program = program_of(build, target)
        self.seconds = seconds
        self.workers = workers
        self.seed = seed
        self.outputs = []
        self.is_broken = False

    def run(self):
        for directory in (FOUND, BROKEN):
            (directory / self.target).mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile("w") as dictionary:
            print(words_of(self.target), file=dictionary, flush=True)
            started = [self.start(worker, dictionary.name) for worker in range(self.workers)]
            self.outputs = [self.wait_for(process) for process in started]
        self.is_broken = any(process.returncode for process in started)
        return self

    def start(self, worker, dictionary):
        return subprocess.Popen(
            [self.program,
             f"-max_total_time={self.seconds}",
             f"-max_len={INPUT_MAX_BYTES}",
             f"-artifact_prefix={BROKEN / self.target}/",
             "-len_control=0",  # a long list of choices is as good as a short one
             # Inputs that expand to a MiB must not take all the time. The measured times
             # differ from run to run, so a search with a seed cannot use them.
             f"-entropic_scale_per_exec_time={0 if self.seed else 1}",
             "-timeout=20",
             "-rss_limit_mb=3000",
             f"-seed={self.seed + worker if self.seed else 0}",
             f"-reload={0 if self.seed else 1}",
             "-print_final_stats=1",
             f"-dict={dictionary}",
             FOUND / self.target,
             HERE / "corpus" / self.target],
            cwd=ROOT, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
            text=True, errors="replace")

    def wait_for(self, process):
        try:
            return process.communicate(timeout=self.seconds + 300)[1]
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGKILL)
            return process.communicate()[1] + "\nit did not end by itself\n"

    def row(self):
        return ROW.format(
            self.target,
            self.all_of(r"number_of_executed_units: (\d+)"),
            self.all_of(r"average_exec_per_sec: +(\d+)"),
            self.most_of(r"cov: (\d+)"),
            self.most_of(r"corp: (\d+)"),
            self.all_of(r"new_units_added: +(\d+)"),
            "BROKEN" if self.is_broken else "clean")

    def numbers(self, pattern):
        for output in self.outputs:
            found = [int(n) for n in re.findall(pattern, output)]
            yield max(found, default=0)

    def all_of(self, pattern):
        return sum(self.numbers(pattern))

    def most_of(self, pattern):
        return max(self.numbers(pattern), default=0)

    def sentence(self):
        """The end of what the sanitizer said, and how to see it again."""
        output = next((text for text in self.outputs
                       if "Test unit written" in text), self.outputs[0])
        written = re.findall(r"Test unit written to (\S+)", output)
        replay = f"{shown(self.program)} {shown(written[-1])}" if written \
            else f"it wrote no input; run {shown(self.program)}"
        lines = [re.sub(r" \(BuildId: .*", "", line)
                 for line in output.splitlines() if not NOISE.search(line)]
        return "\n".join([*lines[-40:], "", f"replay: {replay}"])


def words_of(target):
    """Joins the common dictionary and the target's own, because libFuzzer reads only one."""
    paths = [HERE / "dict" / f"{name}.dict" for name in ("repeats", target)]
    return "\n".join(path.read_text() for path in paths if path.exists())


def keep(build, target):
    """Seeds and findings have names, and stay. To these libFuzzer adds what
    reaches edges that they do not, the input with the most of them first."""
    tree = HERE / "corpus" / target
    tree.mkdir(parents=True, exist_ok=True)
    (FOUND / target).mkdir(parents=True, exist_ok=True)
    named = [path for path in tree.iterdir()
             if not re.fullmatch(r"[0-9a-f]{40}", path.name)]
    with tempfile.TemporaryDirectory() as directory:
        merged = pathlib.Path(directory)
        for path in named:
            shutil.copyfile(path, merged / path.name)
        subprocess.run(
            [program_of(build, target), "-set_cover_merge=1", "-use_counters=0",
             f"-max_len={KEPT_MAX_BYTES}", merged, tree, FOUND / target],
            cwd=ROOT, check=True, stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL)
        for path in set(tree.iterdir()) - set(named):
            path.unlink()
        names = {path.name for path in named}
        found = [path for path in merged.iterdir() if path.name not in names]
        found.sort(key=lambda path: (-path.stat().st_size, path.name))
        for path in found[:KEPT_MAX_FILES]:  # the longest reach the most
            shutil.copyfile(path, tree / path.name)
    sizes = [path.stat().st_size for path in tree.iterdir()]
    print(f"{target:24} {len(sizes):>4} files {sum(sizes):>7} bytes")


def program_of(build, target):
    return (build / "tests" / f"{target}_fuzz").resolve()


def shown(path):
    return os.path.relpath(path, ROOT)


if __name__ == "__main__":
    sys.exit(main())
