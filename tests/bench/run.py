#!/usr/bin/env python3
"""Runs the benchmarks of a build and prints a table of their results.

    tests/bench/run.py --build build/release [--rounds 9] [NAME…]

Each benchmark is a program, NAME_bench, that measures Weft and a baseline in turns. The ratios
between the two are more reliable than the absolute values, and both need an idle machine.

targets.py has a goal and a regression limit for most results. A missed goal is only reported.
The exit code is 1 if a result misses its limit or a benchmark fails.
"""

import argparse
import json
import os
import pathlib
import subprocess
import sys
import time

from targets import OF_VALUE, TARGETS

HERE = pathlib.Path(__file__).parent

MET, MISSED_GOAL, MISSED_LIMIT = "ok", "missed goal", "MISSED LIMIT"


def program(name, *more):
    """Describes how to run a benchmark that is written in C."""
    return lambda build, rounds: [
        build / "tests" / f"{name}_bench", "--json", "--rounds", rounds, *more]


def nodes(name, *more):
    """Describes how to run a benchmark that is written in Python and starts whole nodes."""
    return lambda build, rounds: [
        sys.executable, "-B", HERE / f"{name}_bench.py", "--json",
        "--weft", build / "weft", "--rounds", rounds, *more]


# Each benchmark has a title, and a function that returns its command for a build and a number of
# rounds.
BENCHES = {
    "frames": ("one process to another, beside raw sockets",
               program("frames", "--ms", 200)),
    "data": ("records in DATA frames, one process to another, beside raw sockets",
             program("data")),
    "records": ("through streams, without sockets", program("records")),
    "counts": ("what a record costs in copies and allocations", program("counts")),
    "gossip": ("the cost of an exchange, including the most expensive input", program("gossip")),
    "cluster": ("what gossip of a whole cluster costs each node", program("cluster")),
    "growth": ("how costs grow with ten times the usual size of everything",
               program("growth")),
    "node": ("whole nodes: throughput, the first connection, and idle cost", nodes("node")),
    "waits": ("KV entries, bursts of records, small jobs and a clean stop", nodes("waits")),
    "checkpoint": ("the latency of a checkpoint, and its effect on throughput",
                   nodes("checkpoint")),
    "peers": ("an all-to-all shuffle, compared with ZeroMQ and bare TCP", nodes("peers")),
    "streaming": ("stream jobs, latency and barriers, compared with timely and Flink",
                  nodes("streaming")),
    "timely": ("timely-dataflow on Weft, compared with its own TCP", nodes("timely")),
    "arrow": ("Arrow batches on embedded nodes, compared with Arrow Flight and bare TCP",
              nodes("arrow")),
    "rust": ("the crate's tasks on tokio, compared with its threads", nodes("rust")),
    "links": ("links of a limited rate, compared with a load on bare TCP", nodes("links")),
    "group": ("a round of a group, compared with Open MPI", nodes("group")),
    "commit": ("the cost of exactly-once delivery, and recovery from crashes",
               nodes("commit")),
    "service": ("a service: its neighbours, what a record waits for, and lost nodes",
                nodes("service")),
    "follow": ("weft send --follow: a backlog, a single line, and an idle file", nodes("follow")),
    "listen": ("requests to weft send --listen", nodes("listen")),
    "job": ("totals per customer on three workers", nodes("job")),
    "job-totals": ("the job's time and processor time", nodes("job", "totals")),
    "job-latency": ("the job's latency at 1,000 rows a second", nodes("job", "latency")),
    "job-members": ("the latency of a stage on two of 20 nodes", nodes("job", "members")),
    "job-awk": ("the job with weft pipe and awk", nodes("job", "awk")),
    "job-start": ("starting a cluster, a small job, and a node that returns",
                  nodes("job", "start")),
    "job-postgres": ("the job with its totals in PostgreSQL", nodes("postgres")),
    "job-postgres-soak": ("PostgreSQL workers for an hour, and during a long snapshot",
                          nodes("postgres", "soak")),
    "keys": ("costly calls in order for each key, compared with Procrastinate", nodes("keys")),
    "large": ("100 real nodes: membership compared with Serf, and the cost of a commit",
              nodes("large")),
    "static": ("processor time and memory of the static executable, beside the dynamic one",
               nodes("static")),
    "laminar": ("one process to another, beside LaminarDB's own shuffle",
                nodes("laminar")),
}

# These run only by name: LaminarDB compiles for minutes, "rust" needs cargo, "static" needs
# ./dev package, the soak takes an hour, "arrow", "keys", "large", "links", "streaming" and
# "timely" take minutes, and the others are parts of "job".
BY_NAME = {"laminar", "rust", "static", "job-postgres-soak", "keys", "large", "links", "streaming",
           "timely", "arrow", "job-totals", "job-latency", "job-members", "job-awk", "job-start"}


def parse():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--build", default="build/release", type=pathlib.Path)
    parser.add_argument("--rounds", default=9, type=int)
    parser.add_argument("names", nargs="*", metavar="NAME",
                        help="one of " + ", ".join(BENCHES))
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    for name in arguments.names:
        if name not in BENCHES:
            parser.error(f"there is no benchmark {name}; choose from "
                         + ", ".join(BENCHES))
    if "job" in arguments.names and "job-postgres" not in arguments.names:
        arguments.names.append("job-postgres")
    return arguments


def print_machine():
    cores = os.cpu_count()
    load = os.getloadavg()[0]
    print(f"{cores} cores, load {load:.1f}")
    if load > 0.5 * cores:
        print("the machine is busy, so the results are unreliable and may miss their limits")


def number(value):
    """Formats a value with at least three significant digits."""
    if value >= 100:
        return f"{value:,.0f}"
    return f"{value:#.3g}".rstrip(".")


def judged(row):
    if row.get("ratio") is None or row["name"] in OF_VALUE:
        return row["value"]
    return row["ratio"]


def verdict(row):
    """Compares the row with its target. Returns None if it has no target."""
    target = TARGETS.get(row["name"])
    if target is None:
        return None
    if not target.meets(judged(row), target.limit):
        return MISSED_LIMIT
    return MET if target.meets(judged(row), target.goal) else MISSED_GOAL


def print_row(row):
    line = f"  {row['name']:<53}{number(row['value']):>9} {row['unit']:<8}"
    if row.get("ratio") is not None:
        beside = f"{row['beside']} {number(row['baseline'])}"
        line += f"{row['ratio']:>7.2f} of {beside:<22}"
    else:
        line += " " * 33
    if row["name"] in TARGETS:
        target = TARGETS[row["name"]]
        line += f"{target.sign} {target.goal:<7g}{target.sign} {target.limit:<7g}{verdict(row)}"
    print(line.rstrip(), flush=True)
    if "range" in row:
        own, other = (" to ".join(map(number, row[key])) for key in ("range", "baseline_range"))
        print(f"      rounds: {own}; {row['beside']}: {other}", flush=True)


def is_missed(row):
    return verdict(row) in (MISSED_GOAL, MISSED_LIMIT)


def run(build, name, rounds):
    """Runs a benchmark, and prints its rows as they arrive. Returns them, or None if it failed.

    Rows of details are printed only if the row that follows them misses its goal."""
    title, command_of = BENCHES[name]
    command = [str(part) for part in command_of(build, rounds)]
    rows = []
    details = []
    print(f"\n{name}: {title}", flush=True)
    try:
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            for line in process.stdout:
                row = json.loads(line)
                if row.get("detail"):
                    details.append(row)
                    continue
                rows.append(row)
                for shown in [*(details if is_missed(row) else []), row]:
                    print_row(shown)
                details.clear()
    except FileNotFoundError:
        print(f"  {command[0]} is not built")
        return None
    return rows if process.returncode == 0 else None


def print_summary(rows):
    """Prints the kernel's share of the time, and each missed goal or limit."""
    print()
    kernel = [row for row in rows if row.get("kernel")]
    if kernel:
        print("the kernel's share of the processor time is " + ", ".join(
            f"{100 * row['kernel']:.0f} % for {row['name']}" for row in (kernel[0], kernel[-1])))
    for row in filter(is_missed, rows):
        target = TARGETS[row["name"]]
        print(f"{verdict(row)}: {row['name']} is {number(judged(row))} "
              f"(goal {target.sign} {target.goal:g}, limit {target.sign} {target.limit:g})")


def main():
    arguments = parse()
    start = time.monotonic()
    print_machine()
    print(f"\n  {'':<53}{'weft':>9} {'':<8}{'ratio':>7}    {'':<22}"
          f"{'goal':<9}limit")
    results = {name: run(arguments.build, name, arguments.rounds)
               for name in arguments.names or [n for n in BENCHES if n not in BY_NAME]}
    rows = [row for found in results.values() for row in found or []]
    failed = [name for name, found in results.items() if not found]
    print_summary(rows)
    for name in failed:
        print(f"FAILED: the benchmark {name} did not deliver its results")
    print(f"{time.monotonic() - start:.0f} s")
    return 1 if failed or MISSED_LIMIT in map(verdict, rows) else 0


if __name__ == "__main__":
    sys.exit(main())
