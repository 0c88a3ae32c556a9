#!/usr/bin/env python3
"""A whole job: totals per customer on three workers.

    tests/bench/job_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

totals   Two million CSV rows go to three workers that use polars and SQLite. The time and the
         processor time include starting the programs, but not starting the cluster.
latency  The same programs get 1,000 rows a second. A row's latency ends when the transaction
         that contains it has been committed. A second run puts `weft pipe` with `cat` in between.
         The baseline is NATS JetStream, whose sender in Python is fast enough at this rate.
members  The latency of a stage with one worker, in a cluster of 20 nodes of which 18 have no
         source or sink. The baseline is a cluster of three.
awk      Three pipes compute subtotals with awk, and a last awk adds them up. The baseline is
         one awk process that reads the file.
start    Three nodes form a cluster, and then commit 1,000 rows to files. One node is then killed
         twice and restarted at a new address: after it has been declared dead, and at once.

Every run has a new cluster, and its result must equal the totals of its input. Weft syncs each
record to disk before a worker sees it. NATS keeps one copy, and does not wait for the disk.
`./dev bench job` fetches NATS and the Python packages.
"""

import contextlib
import functools
import json
import pathlib
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from typing import Callable

import rows
from job.measuring import (
    ROWS,
    ROWS_PER_S,
    WARM_UP_S,
    Figures,
    Orders,
    compare,
    feed,
    interleave,
    percentiles,
    tell_medians,
)
from job.systems import (
    AWK,
    NATS_SERVER,
    PACKAGES,
    WORKERS,
    Nats,
    OneWorkerOfThree,
    OneWorkerOfTwenty,
    PipedWeft,
    System,
    Weft,
    free_ports,
    wait_until_ready,
)

SMALL_ROWS = 1000
MEASURED_S = 4
ADD_SUBTOTALS = ('{ orders[$1] += $2; cents[$1] += $3 } '
                 'END { for (c in orders) printf "%s,%d,%.0f\\n", c, orders[c], cents[c] }')


def check_databases(orders: Orders, system: System) -> None:
    subtotals = []
    for n in system.workers:
        with contextlib.closing(sqlite3.connect(system.dir / f"worker{n}.db")) as db:
            subtotals += db.execute("SELECT * FROM totals")
    orders.check(subtotals)


def bench_totals(rounds: int, large: Callable[[], tuple[Orders, pathlib.Path]]) -> None:
    orders, path = large()

    def run() -> Figures:
        with Weft() as system, open(path, "rb") as file:
            system.start()
            began, cpu = time.monotonic(), system.cpu_seconds()
            system.start_workers()
            system.start_sender(file)
            system.finish()
            figures = time.monotonic() - began, system.cpu_seconds() - cpu
            check_databases(orders, system)
        return figures

    tell_medians(["job with polars, time", "job with polars, CPU"], "s", *interleave(rounds, run))


def measure_latency(kind: type) -> Figures:
    """Returns the median and the 99th percentile, in milliseconds."""
    orders = Orders((WARM_UP_S + MEASURED_S) * ROWS_PER_S)
    with kind() as system:
        system.start()
        sender = system.start_sender(subprocess.PIPE)
        wait_until_ready(system.start_workers("timed") + ([sender] if kind is Nats else []))
        warm_us = feed(orders, sender)
        system.finish()
        check_databases(orders, system)
        delays_ms = [(stored_us - sent_us) / 1000 for n in system.workers for sent_us, stored_us
                     in json.loads((system.dir / f"worker{n}.json").read_text())
                     if sent_us >= warm_us]
    assert len(delays_ms) == MEASURED_S * ROWS_PER_S
    return percentiles(delays_ms)


def measure_latencies(rounds: int, *kinds: type) -> list[list[Figures]]:
    return interleave(rounds, *(functools.partial(measure_latency, kind) for kind in kinds))


def bench_latency(rounds: int) -> None:
    weft, nats, piped = measure_latencies(rounds, Weft, Nats, PipedWeft)
    for name, ours in (("latency at 1,000 rows/s", weft), ("latency through a pipe", piped)):
        compare([f"{name}, p50", f"{name}, p99"], "ms", ours, "NATS", nats)


def bench_members(rounds: int) -> None:
    twenty, three = measure_latencies(rounds, OneWorkerOfTwenty, OneWorkerOfThree)
    compare(["latency among 20 nodes, p50", "latency among 20 nodes, p99"], "ms", twenty,
            "3 nodes", three)


def bench_awk(rounds: int, large: Callable[[], tuple[Orders, pathlib.Path]]) -> None:
    orders, path = large()

    def finish_with(system: System, began: float, *command: object) -> Figures:
        with open(system.dir / "result", "wb") as result:
            system.spawn(*command, stdout=result)
        system.finish()
        took = time.monotonic() - began
        orders.check(line.split(",") for line in (system.dir / "result").read_text().split())
        return (took,)

    def run_alone() -> Figures:
        with System() as system:
            return finish_with(system, time.monotonic(), *AWK, path)

    def run_piped() -> Figures:
        with Weft() as system, open(path, "rb") as file:
            system.start()
            began = time.monotonic()
            system.weft(0, "recv", "piped", "--sources", len(WORKERS), "--commit-to", "out", "-q")
            system.start_pipes("--key-field", 1, "--", *AWK)
            system.start_sender(file)
            system.finish()
            return finish_with(system, began, "awk", "-F,", ADD_SUBTOTALS,
                               *system.dir.glob("out/piped-*"))

    piped, alone = interleave(rounds, run_piped, run_alone)
    compare(["job with awk, time"], "s", piped, "one awk", alone)


def time_return(system: Weft, waits_for_death: bool) -> float:
    """Kills a node, and times its return with the same data directory and a new address."""
    n = WORKERS[-1]
    address = f"127.0.0.1:{free_ports(1, socket.SOCK_DGRAM)[0]}"
    system.kill_last_node()
    if waits_for_death:
        system.wait_until_shown(WORKERS[:-1], n, live=False)
    began = time.monotonic()
    system.start_node(n, address)
    system.wait_until_shown(WORKERS, n, gossip_addr=address, live=True, state="active")
    return time.monotonic() - began


def bench_start(rounds: int) -> None:
    orders = Orders(SMALL_ROWS)

    def run() -> Figures:
        with Weft() as system, open(orders.write(system.dir / "orders"), "rb") as file:
            began = time.monotonic()
            system.start()
            usable = time.monotonic()
            for n in WORKERS:
                system.weft(n, "recv", "orders", "--commit-to", f"out{n}", "-q")
            system.start_sender(file)
            system.finish()
            figures = usable - began, time.monotonic() - usable
            stored = [line.split(",") for path in system.dir.glob("out*/orders-*")
                      for line in path.read_text().splitlines()]
            orders.check((fields[1], 1, fields[2]) for fields in stored)
            return *figures, time_return(system, True), time_return(system, False)

    names = ("starting three nodes until the cluster is usable", "job of 1,000 rows",
             "return of a dead node at a new address", "restart of a killed node at a new address")
    tell_medians(names, "s", *interleave(rounds, run))


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0],
                           ("totals", "latency", "members", "awk", "start"))
    if {"totals", "latency", "members"} & set(arguments.groups) and not (
            NATS_SERVER.exists() and PACKAGES.exists()):
        sys.exit("NATS or the Python packages are missing; `./dev bench job` fetches them")
    with tempfile.TemporaryDirectory(prefix="weft-job-") as directory:
        @functools.cache
        def large() -> tuple[Orders, pathlib.Path]:
            orders = Orders(ROWS)
            return orders, orders.write(pathlib.Path(directory, "orders"))

        benches = {"totals": lambda: bench_totals(arguments.rounds, large),
                   "latency": lambda: bench_latency(arguments.rounds),
                   "members": lambda: bench_members(arguments.rounds),
                   "awk": lambda: bench_awk(arguments.rounds, large),
                   "start": lambda: bench_start(arguments.rounds)}
        for group in arguments.groups:
            benches[group]()


if __name__ == "__main__":
    main()
