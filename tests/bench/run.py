#!/usr/bin/env python3
"""Runs the benches of a build and prints a table of what they found.

    tests/bench/run.py --build build/release [--rounds 9] [NAME…]

Each bench is a program, NAME_bench, that runs its rounds against its own
baseline in the same minutes: read the ratios, not the numbers. Beside them
stands what they must be, and what would be superb. A number never fails the
run: machines differ, and one that does something else meanwhile makes liars of
all of them, which is said.
"""

import argparse
import json
import os
import pathlib
import subprocess
import sys
import time

HERE = pathlib.Path(__file__).parent

AT_LEAST = "≥"
AT_MOST = "≤"


def program(name, *more):
    """A bench of C, which takes the rounds."""
    return lambda build, rounds: [
        build / "tests" / f"{name}_bench", "--json", "--rounds", rounds, *more]


def nodes(name, *more):
    """A bench of Python, which runs whole nodes."""
    return lambda build, rounds: [
        sys.executable, "-B", HERE / f"{name}_bench.py", "--json",
        "--weft", build / "weft", "--rounds", rounds, *more]


# What each bench is, and how it is run in a build for so many rounds.
BENCHES = {
    "frames": ("one process to another, beside raw sockets",
               program("frames", "--ms", 200)),
    "data": ("records in DATA frames, one process to another, beside raw sockets",
             program("data")),
    "pingpong": ("there and back, beside blocking sockets", program("pingpong")),
    "alltoall": ("all to all, compared with plain epoll", program("alltoall")),
    "records": ("through streams, without sockets", program("records")),
    "counts": ("what a record costs in copies and allocations", program("counts")),
    "gossip": ("what it costs a node, also at a stranger's worst", program("gossip")),
    "cluster": ("what gossip of a whole cluster costs each node", program("cluster")),
    "growth": ("how costs grow with ten times the usual size of everything",
               program("growth")),
    "node": ("whole nodes: lines, first contact, rest", nodes("node")),
    "checkpoint": ("call to commit, beside plain TCP there and back; and its price",
                   nodes("checkpoint")),
    "commit": ("each record in one file: its price, and what a failure takes",
               nodes("commit")),
    "service": ("a service beside idle and slow neighbours, and what a record waits for",
                nodes("service")),
    "follow": ("weft send --follow: a backlog, a single line, and an idle file", nodes("follow")),
    "job": ("totals per customer on three workers, compared with NATS JetStream", nodes("job")),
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
    "static": ("processor time and memory of the static executable, beside the dynamic one",
               nodes("static")),
    "laminar": ("one process to another, beside LaminarDB's own shuffle",
                nodes("laminar")),
}

# These run only by name: LaminarDB compiles for minutes, "static" needs ./dev package, the soak
# takes an hour, and the others are parts of "job".
BY_NAME = {"laminar", "static", "job-postgres-soak", "job-totals", "job-latency", "job-members",
           "job-awk", "job-start"}

# By a row's name: of its ratio where there is a baseline, else of its value.
TARGETS = {
    "frames of 64 B": (AT_LEAST, 0.75, 0.85),
    "frames of 256 B": (AT_LEAST, 0.85, 1.0),
    "frames of 1 KiB": (AT_LEAST, 0.85, 1.0),
    "frames of 24 KiB": (AT_LEAST, 0.85, 1.15),
    "frames of 64 KiB": (AT_LEAST, 0.9, 1.6),
    "frames of 1024 KiB": (AT_LEAST, 0.85, 1.2),
    "frames of 64 B, ZeroMQ": (AT_LEAST, 8, 12),
    "frames of 1 KiB, ZeroMQ": (AT_LEAST, 4, 6),
    "frames of 24 KiB, ZeroMQ": (AT_LEAST, 2.5, 4),
    "frames of 64 KiB, ZeroMQ": (AT_LEAST, 2, 3),
    "frames of 1 KiB, LaminarDB": (AT_LEAST, 40, 60),
    "frames of 24 KiB, LaminarDB": (AT_LEAST, 4, 6),
    "frames of 64 KiB, LaminarDB": (AT_LEAST, 5, 8),
    "records of 64 B": (AT_LEAST, 0.85, 0.95),
    "records of 1 KiB": (AT_LEAST, 0.85, 0.95),
    "records of 64 B, 3 sinks": (AT_LEAST, 0.7, 0.85),
    "records of 1 KiB, 3 sinks": (AT_LEAST, 0.85, 0.95),
    "records of 64 B, 16 sinks": (AT_LEAST, 0.45, 0.6),
    "records of 1 KiB, 16 sinks": (AT_LEAST, 0.65, 0.75),
    "encrypted frames of 64 B": (AT_LEAST, 0.45, 0.55),
    "encrypted frames of 1 KiB": (AT_LEAST, 0.5, 0.6),
    "encrypted frames of 24 KiB": (AT_LEAST, 0.5, 0.6),
    "encrypted frames of 64 KiB": (AT_LEAST, 0.5, 0.6),
    "encrypted frames of 1024 KiB": (AT_LEAST, 0.5, 0.6),
    "system calls at frames of 64 B": (AT_MOST, 0.05, 0.01),
    "system calls at frames of 24 KiB": (AT_MOST, 1.0, 0.7),
    "ping-pong of 64 B, p50": (AT_MOST, 1.25, 1.1),
    "ping-pong of 64 B, p99": (AT_MOST, 1.5, 1.2),
    "all-to-all of 3, 1 KiB": (AT_LEAST, 0.9, 1.2),
    "all-to-all of 8, 1 KiB": (AT_LEAST, 0.9, 1.2),
    "records of 24 B, confirmed": (AT_LEAST, 20, 40),
    "copies of a record of 100 B": (AT_MOST, 3.5, 3),
    "allocations for records of 100 B": (AT_MOST, 100, 20),
    "gossip exchange at 1000 members": (AT_MOST, 2, 0.5),
    "gossip exchange at 10000 members": (AT_MOST, 40, 8),
    "gossip of 1000 members, of a core": (AT_MOST, 0.5, 0.3),
    "gossip of 1000 members, bytes a second": (AT_MOST, 150e3, 100e3),
    "gossip of 1000 members, longest silence": (AT_MOST, 2500, 1500),
    "gossip of 1000 members, a death is known after": (AT_MOST, 6000, 5000),
    "gossip of 10000 members, of a core": (AT_MOST, 3, 2),
    "gossip of 10000 members, bytes a second": (AT_MOST, 500e3, 300e3),
    "gossip of 10000 members, longest silence": (AT_MOST, 2500, 1500),
    "gossip of 10000 members, a death is known after": (AT_MOST, 8000, 5000),
    "gossip exchange, growth to 1000": (AT_MOST, 1.1, 1.0),
    "gossip exchange, growth to 10000": (AT_MOST, 1.4, 1.1),
    "bytes of it, growth to 10000": (AT_MOST, 1.0, 0.9),
    "owner of a key, growth to 1000": (AT_MOST, 0.05, 0.02),
    "placement, growth to 1000": (AT_MOST, 1.15, 1.05),
    "setting keys, growth to 100000": (AT_MOST, 1.15, 1.05),
    "memory of keys, growth to 100000": (AT_MOST, 1.15, 1.05),
    "keys to a new node, growth to 100000": (AT_MOST, 1.15, 1.05),
    "one key to a node, growth to 100000": (AT_MOST, 0.15, 0.1),
    "expiry of keys, growth to 100000": (AT_MOST, 1.15, 1.05),
    "kv ls, growth to 100000": (AT_MOST, 1.15, 1.05),
    "kv watch, growth to 100000": (AT_MOST, 1.15, 1.05),
    "one key to kv watch, growth to 100000": (AT_MOST, 0.15, 0.05),
    "opening streams, growth to 4096": (AT_MOST, 1.15, 1.05),
    "memory of streams, growth to 4096": (AT_MOST, 1.15, 1.05),
    "record of a stream, growth to 4096": (AT_MOST, 0.2, 0.1),
    "record beside programs, growth to 1022": (AT_MOST, 0.1, 0.02),
    "record of a source, growth to 1024": (AT_MOST, 0.2, 0.1),
    "record to a sink, growth to 1000": (AT_MOST, 0.2, 0.1),
    "starting a source, growth to 1000": (AT_MOST, 1.15, 1.05),
    "record of a stage, growth to 512": (AT_MOST, 0.2, 0.1),
    "checkpoint of stages, growth to 512": (AT_MOST, 1.15, 1.05),
    "report of stages, growth to 1024": (AT_MOST, 1.15, 1.05),
    "list of sinks, growth to 1024": (AT_MOST, 1.15, 1.05),
    "byte of a long record, growth to 262144": (AT_MOST, 0.05, 0),
    "byte from LaminarDB, growth to 16777216": (AT_MOST, 0.2, 0.05),
    "record behind a backlog, growth to 10000": (AT_MOST, 0.1, 0.05),
    "ack before a backlog, growth to 10000": (AT_MOST, 0.1, 0.05),
    "repeating a backlog, growth to 100000": (AT_MOST, 1.15, 1.05),
    "lines of 100 B, send to recv": (AT_LEAST, 1, 3),
    "lines of 100 B into a pipe, two nodes": (AT_MOST, 1.15, 1.05),
    "Python client, lines of 100 B sent": (AT_LEAST, 0.5, 1),
    "Python client, lines of 100 B received": (AT_LEAST, 0.5, 1),
    "checkpoint, 3 idle nodes, p99": (AT_MOST, 5000, 1000),
    "lines of 3 nodes, a checkpoint each second": (AT_LEAST, 0.98, 0.995),
    "lines of 100 B into committed files": (AT_LEAST, 0.9, 0.95),
    "lines of 100 B into files of 2 fixed partitions": (AT_LEAST, 0.95, 1.0),
    "lines of 100 B through weft pipe": (AT_LEAST, 0.35, 0.5),
    **{f"{row} beside {neighbours}": target for neighbours in ("quiet sources", "idle stages")
       for row, target in (("processor time of a commit", (AT_MOST, 1.5, 1.0)),
                           ("latency of a commit", (AT_MOST, 1.5, 1.0)),
                           ("job", (AT_LEAST, 0.8, 1.0)),
                           ("memory added by a commit", (AT_MOST, 1000, 0)))},
    "latency of a record beside a slow stage": (AT_MOST, 1.5, 1.0),
    "round trips until a batch is processed": (AT_MOST, 3.6, 1.5),
    "syncs until a batch is processed": (AT_MOST, 5, 3),
    "round trips until a result is in PostgreSQL": (AT_MOST, 9, 4.5),
    "syncs until a result is in PostgreSQL": (AT_MOST, 6, 3),
    "backlog of a followed file": (AT_LEAST, 0.8, 1.0),
    "a line of a followed file until the node has it, worst": (AT_MOST, 50, 45),
    "processor time for 1,000 rotated files": (AT_MOST, 15, 10),
    "processor time of an idle follower": (AT_MOST, 0.5, 0.2),
    "job with polars, time": (AT_MOST, 0.55, 0.45),
    "job with polars, CPU": (AT_MOST, 0.45, 0.35),
    "latency at 1,000 rows/s, p50": (AT_MOST, 1, 0.7),
    "latency at 1,000 rows/s, p99": (AT_MOST, 0.8, 0.7),
    "latency through a pipe, p50": (AT_MOST, 4.2, 3),
    "latency through a pipe, p99": (AT_MOST, 3.8, 3),
    "latency among 20 nodes, p50": (AT_MOST, 1.4, 1.3),
    "job with awk, time": (AT_MOST, 2, 1.5),
    "starting three nodes until the cluster is usable": (AT_MOST, 0.08, 0.04),
    "job of 1,000 rows": (AT_MOST, 0.09, 0.05),
    "return of a dead node at a new address": (AT_MOST, 0.4, 0.35),
    "restart of a killed node at a new address": (AT_MOST, 0.4, 0.35),
    "job in PostgreSQL, time": (AT_MOST, 0.6, 0.5),
    "latency in PostgreSQL, p50": (AT_MOST, 1, 0.7),
    "start of an added worker until its first results": (AT_MOST, 2, 1),
    "kill -9 of a worker and its node until results resume": (AT_MOST, 2, 1),
    "silent loss of a machine until results resume": (AT_MOST, 15, 10),
    "latency after an hour, p50": (AT_MOST, 1.2, 1),
    "latency after 15 minutes of a snapshot, p50": (AT_MOST, 2, 1.2),
    "size of the tables before the snapshot": (AT_MOST, 1.2, 1),
    "size of the tables after an hour": (AT_MOST, 1.2, 1),
    "wait for a call, p50": (AT_MOST, 1.5, 1),
    "wait for a call, p95": (AT_MOST, 2.5, 1),
    "wait beside a failing key, p50": (AT_MOST, 1.5, 1),
    "wait beside a failing key, p95": (AT_MOST, 2.5, 1),
    "share of busy threads after adding workers": (AT_LEAST, 0.95, 0.98),
    "calls with 10,000 waiting, one key first": (AT_LEAST, 15, 20),
    "calls with 100,000 waiting, one key first": (AT_LEAST, 60, 100),
    "calls with ten times the backlog": (AT_LEAST, 0.75, 0.95),
    "static: lines between two nodes": (AT_MOST, 1.15, 1.0),
    "static: lines, encrypted": (AT_MOST, 1.15, 1.0),
    "static: lines into committed files": (AT_MOST, 1.3, 1.0),
    "a single line until it is in a file, p99": (AT_MOST, 50, 10),
    "kill -9 of a sink until its lines are in files, p99": (AT_MOST, 1000, 1000),
    "kill -9 of a node until its lines are in files, p99": (AT_MOST, 1000, 1000),
    "kill -9 of the leader until the next checkpoint, p99": (AT_MOST, 1000, 1000),
}

# Rows with a baseline whose target is an absolute value.
OF_VALUE = {"lines of 100 B, send to recv", "checkpoint, 3 idle nodes, p99",
            "share of busy threads after adding workers"}


def parse():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--build", default="build/release", type=pathlib.Path)
    parser.add_argument("--rounds", default=9, type=int)
    parser.add_argument("names", nargs="*", metavar="NAME",
                        help="of " + ", ".join(BENCHES))
    arguments = parser.parse_args()
    for name in arguments.names:
        if name not in BENCHES:
            parser.error(f"no bench is called {name}; there are "
                         + ", ".join(BENCHES))
    if "job" in arguments.names and "job-postgres" not in arguments.names:
        arguments.names.append("job-postgres")
    return arguments


def print_machine():
    cores = os.cpu_count()
    load = os.getloadavg()[0]
    print(f"{cores} cores, load {load:.1f}")
    if load > 0.5 * cores:
        print("the machine is busy with something else: "
              "trust none of the numbers and little of the ratios")


def number(value):
    """Three digits that matter."""
    if value >= 100:
        return f"{value:,.0f}"
    return f"{value:#.3g}".rstrip(".")


def judged(row):
    if row.get("ratio") is None or row["name"] in OF_VALUE:
        return row["value"]
    return row["ratio"]


def margin(row):
    """How far the row is from its must: below 1, it is missed."""
    sign, must, _ = TARGETS[row["name"]]
    value = max(judged(row), 1e-9)
    return value / must if sign == AT_LEAST else must / value


def verdict(row):
    sign, _, superb = TARGETS[row["name"]]
    value = judged(row)
    if value >= superb if sign == AT_LEAST else value <= superb:
        return "superb"
    return "holds" if margin(row) >= 1 else "MISSED"


def print_row(row):
    line = f"  {row['name']:<53}{number(row['value']):>9} {row['unit']:<8}"
    if row.get("ratio") is not None:
        beside = f"{row['beside']} {number(row['baseline'])}"
        line += f"{row['ratio']:>7.2f} of {beside:<22}"
    else:
        line += " " * 33
    if row["name"] in TARGETS:
        sign, must, superb = TARGETS[row["name"]]
        line += f"{sign} {must:<6g}{sign} {superb:<6g}{verdict(row)}"
    print(line.rstrip(), flush=True)


def is_missed(row):
    return row["name"] in TARGETS and margin(row) < 1


def run(build, name, rounds):
    """The rows of a bench, printed as they come; None if it failed.

    Rows with details are left out unless the row behind them is missed."""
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


def print_limits(rows):
    """One line: the missed or nearest target, and where the time goes."""
    held = [row for row in rows if row["name"] in TARGETS]
    kernel = [row for row in rows if row.get("kernel")]
    parts = []
    if held:
        missed = [row["name"] for row in held if is_missed(row)]
        nearest = min(held, key=margin)
        sign, must, _ = TARGETS[nearest["name"]]
        parts.append("missed: " + "; ".join(missed) if missed else
                     f"all {len(held)} hold, nearest to its bound {nearest['name']}"
                     f" ({judged(nearest):.2f}, {sign} {must:g})")
    if kernel:
        parts.append("the system's share of our time is " + ", ".join(
            f"{100 * row['kernel']:.0f} % at {row['name']}"
            for row in (kernel[0], kernel[-1])))
    if parts:
        print("\nwhat limits: " + "; ".join(parts))


def main():
    arguments = parse()
    start = time.monotonic()
    print_machine()
    print(f"\n  {'':<53}{'weft':>9} {'':<8}{'ratio':>7}    {'':<22}"
          f"{'must':<8}{'superb':<8}")
    results = [run(arguments.build, name, arguments.rounds)
               for name in arguments.names or [n for n in BENCHES if n not in BY_NAME]]
    print_limits([row for rows in results for row in rows or []])
    print(f"{time.monotonic() - start:.0f} s")
    return 0 if all(rows is not None for rows in results) else 1


if __name__ == "__main__":
    sys.exit(main())
