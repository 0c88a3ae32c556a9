#!/usr/bin/env python3
"""The job of job_bench.py with its totals in PostgreSQL.

    tests/bench/postgres_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

totals    Two million rows go to three workers.
latency   The same programs get 1,000 rows a second. A row's latency ends with its transaction.
recovery  At that rate, a worker is added, and a machine is lost while its worker holds a batch:
          once with kill -9, and once without another packet. This group needs root.
soak      An hour at that rate. Another session holds a snapshot from minute 30 to minute 45. This
          group runs only by name, and its function appends rows instead of updating them.
"""

import concurrent.futures
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from typing import Any, Iterable

import rows
from job.measuring import (
    ROWS,
    ROWS_PER_S,
    Figures,
    Orders,
    compare,
    feed,
    interleave,
    percentiles,
    tell_medians,
)
from job.postgres_systems import WeftOnHosts, WeftOnPostgres, WithPostgres
from job.systems import WORKERS, wait_until_ready
from support import machine

LATENCY_S = 8
SOAK_MINUTES = 60
SNAPSHOT_MINUTES = range(30, 45)
TABLE_BYTES = """SELECT sum(pg_total_relation_size(oid)) FROM pg_class
    WHERE relname LIKE 'weft%' AND relkind = 'r'"""


def now_us() -> int:
    return time.monotonic_ns() // 1000


def check(orders: Orders, system: WithPostgres) -> None:
    orders.check(system.db.execute("SELECT * FROM totals"))


def bench_totals(rounds: int) -> None:
    orders = Orders(ROWS)

    def run(path: pathlib.Path) -> Figures:
        with WeftOnPostgres() as system, open(path, "rb") as file:
            system.start()
            began, wal = time.monotonic(), system.wal_bytes()
            system.start_workers()
            system.start_sender(file)
            system.finish_job()
            figures = time.monotonic() - began, (system.wal_bytes() - wal) / path.stat().st_size
            check(orders, system)
        return figures

    with tempfile.TemporaryDirectory(prefix="weft-job-") as directory:
        path = orders.write(pathlib.Path(directory, "orders"))
        found = [run(path) for _ in range(rounds)]
    tell_medians(["job in PostgreSQL, time"], "s", found)
    tell_medians(["job in PostgreSQL, WAL for a byte of records"], "B", [f[1:] for f in found])


def start_timed_job(system: Any, mode: str = "timed") -> tuple[list[Any], Any]:
    system.start()
    sender, workers = system.start_sender(subprocess.PIPE), system.start_workers(mode)
    wait_until_ready(workers)
    return workers, sender


def measure_latency() -> Figures:
    orders = Orders(LATENCY_S * ROWS_PER_S)
    with WeftOnPostgres() as system:
        _, sender = start_timed_job(system)
        wal = system.wal_bytes()
        warm_us = feed(orders, sender)
        system.finish_job()
        check(orders, system)
        size = sum(map(len, map(orders.row, range(len(orders.cents)))))
        return (*percentiles((stored - sent) / 1000 for sent, stored in system.times()
                             if sent >= warm_us), (system.wal_bytes() - wal) / size)


def bench_latency(rounds: int) -> None:
    found = [measure_latency() for _ in range(rounds)]
    tell_medians(["latency in PostgreSQL, p50", "latency in PostgreSQL, p99"], "ms", found)
    tell_medians(["WAL for a byte of records at 1,000 rows/s"], "B", [f[2:] for f in found])


def measure_recovery(is_silent: bool) -> Figures:
    """Returns how long an added worker has waited for its first results, and the longest latency of
    any row, which is the time for which the loss has held up the results."""
    orders, lost = Orders((22 if is_silent else 9) * ROWS_PER_S), WORKERS[-1]
    with concurrent.futures.ThreadPoolExecutor() as threads, WeftOnHosts() as system:
        workers, sender = start_timed_job(system)
        feeding = threads.submit(feed, orders, sender)
        time.sleep(2)
        added_us = now_us()
        system.start_worker(0, "added", "timed")
        time.sleep(3)
        workers[lost].send_signal(signal.SIGUSR1)
        assert workers[lost].stdout.readline() == b"hanging\n"
        if is_silent:
            system.hosts.cut(lost + 1)
        system.kill(workers[lost], system.servers[lost])
        feeding.result()
        system.finish_job()
        check(orders, system)
        return ((next(system.times("added"))[1] - added_us) / 1e6,
                max(stored - sent for sent, stored in system.times() if sent > added_us) / 1e6)


def bench_recovery(rounds: int) -> None:
    if not machine.has("hosts"):
        sys.exit("the group `recovery` needs root, iproute2 and nftables")
    killed, vanished = interleave(rounds, lambda: measure_recovery(False),
                                  lambda: measure_recovery(True))
    for name, seconds in (
            ("start of an added worker until its first results", [f[0] for f in killed + vanished]),
            ("kill -9 of a worker and its node until results resume", [f[1] for f in killed]),
            ("silent loss of a machine until results resume", [f[1] for f in vanished])):
        rows.tell(name, max(seconds), "s")


def watch_tables(system: WithPostgres) -> list[int]:
    """Returns the size of Weft's tables after each minute, and holds the snapshot meanwhile."""
    sizes, began = [], time.monotonic()
    with system.postgres.connect() as other:
        for minute in range(SOAK_MINUTES):
            if minute == SNAPSHOT_MINUTES.start:
                other.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM sums")
            elif minute == SNAPSHOT_MINUTES.stop:
                other.execute("COMMIT")
            while time.monotonic() < began + 60 * (minute + 1):
                system.check(until=began + 60 * (SOAK_MINUTES + 1))
                time.sleep(1)
            sizes.append(int(system.value(TABLE_BYTES)))
    return sizes


def bench_soak() -> None:
    orders = Orders(SOAK_MINUTES * 60 * ROWS_PER_S)
    delays: list[list[float]] = [[] for _ in range(SOAK_MINUTES + 1)]
    with concurrent.futures.ThreadPoolExecutor() as threads, WeftOnPostgres() as system:
        _, sender = start_timed_job(system, "appended")
        began_us, feeding = now_us(), threads.submit(feed, orders, sender)
        sizes = watch_tables(system)
        feeding.result()
        system.finish_job()
        if system.db.execute("SELECT sum(orders), sum(cents) FROM sums").fetchone() != (
                len(orders.cents), sum(orders.cents)):
            raise AssertionError("the result of the job differs from the totals of its input")
        for sent, stored in system.times():
            delays[(sent - began_us) // 60_000_000].append((stored - sent) / 1000)
    medians = list(map(statistics.median, delays[:SOAK_MINUTES]))
    for minute, (median, size) in enumerate(zip(medians, sizes), 1):
        print(f"minute {minute}: {median:.1f} ms, {size / 1e6:.1f} MB", file=sys.stderr)

    def tell(name: str, unit: str, values: Iterable[float], beside: str,
             before: Iterable[float]) -> None:
        compare([name], unit, [(statistics.median(values),)], beside,
                [(statistics.median(before),)])

    # A table keeps the space that the snapshot has made it grow to, and then reuses it.
    start, stop, megabytes = SNAPSHOT_MINUTES.start, SNAPSHOT_MINUTES.stop, [s / 1e6 for s in sizes]
    tell("latency after an hour, p50", "ms", medians[-5:], "minutes 1-5", medians[:5])
    tell("latency after 15 minutes of a snapshot, p50", "ms", medians[stop - 2:stop], "before",
         medians[start - 5:start])
    tell("size of the tables before the snapshot", "MB", megabytes[start - 5:start],
         "minutes 6-10", megabytes[5:10])
    tell("size of the tables after an hour", "MB", megabytes[-5:], "the snapshot's end",
         megabytes[stop - 1:stop])


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0], ("totals", "latency", "recovery"), ("soak",))
    benches = {"totals": bench_totals, "latency": bench_latency, "recovery": bench_recovery,
               "soak": lambda rounds: bench_soak()}
    for group in arguments.groups:
        benches[group](arguments.rounds)


if __name__ == "__main__":
    main()
