"""The input of the job, and how its runs are measured and compared."""

import collections
import itertools
import os
import pathlib
import random
import statistics
import time
from typing import Any, Callable, Iterable, Sequence

import rows

ROWS = 2_000_000
CUSTOMERS = 100_000
NOTE = b"please leave the parcel with the neighbour at number 12"
ROWS_PER_S = 1000
WARM_UP_S = 2

Totals = dict[str, tuple[int, int]]
Figures = tuple[float, ...]


def add_up(subtotals: Iterable[Sequence[Any]]) -> Totals:
    totals: Totals = collections.defaultdict(lambda: (0, 0))
    for customer, orders, cents in subtotals:
        before = totals[customer]
        totals[customer] = (before[0] + int(orders), before[1] + int(cents))
    return totals


class Orders:
    """Random orders of about 100 bytes. The nth customer orders 1/n as often as the first."""

    def __init__(self, count: int) -> None:
        chance = random.Random(1)
        names = [f"c{n:06}" for n in range(CUSTOMERS)]
        weights = list(itertools.accumulate(1 / (n + 1) for n in range(CUSTOMERS)))
        self.customers = chance.choices(names, cum_weights=weights, k=count)
        self.cents = chance.choices(range(1, 50_000), k=count)
        self.totals = add_up(zip(self.customers, itertools.repeat(1), self.cents))

    def row(self, n: int, sent_us: int = 1_000_000_000_000) -> bytes:
        return b"%d,%s,%d,%d,article-%d,%s\n" % (n, self.customers[n].encode(), self.cents[n],
                                                 sent_us, n % 9973, NOTE)

    def write(self, path: pathlib.Path) -> pathlib.Path:
        with open(path, "wb") as file:
            file.writelines(map(self.row, range(len(self.cents))))
            file.flush()
            os.fsync(file.fileno())  # Otherwise the disk would write the file during a round.
        return path

    def check(self, subtotals: Iterable[Sequence[Any]]) -> None:
        if add_up(subtotals) != self.totals:
            raise AssertionError("the result of the job differs from the totals of its input")


def interleave(rounds: int, *runs: Callable[[], Figures]) -> list[list[Figures]]:
    """Returns the figures of each run in each round. The order of the runs alternates."""
    found: dict[Callable[[], Figures], list[Figures]] = {run: [] for run in runs}
    for turn in range(rounds):
        for run in runs[::-1] if turn % 2 else runs:
            found[run].append(run())
    return list(found.values())


def compare(names: Sequence[str], unit: str, ours: list[Figures], beside: str,
            theirs: list[Figures]) -> None:
    for name, values, baselines in zip(names, zip(*ours), zip(*theirs)):
        rows.compare(name, unit, beside, values, baselines)


def tell_medians(names: Sequence[str], unit: str, rounds: list[Figures]) -> None:
    for name, values in zip(names, zip(*rounds)):
        rows.tell(name, statistics.median(values), unit)


def feed(orders: Orders, sender: Any) -> int:
    """Writes the orders at a steady rate, and returns the time at which the warm-up ended. A row
    carries the time at which it was due, so a sender that blocks cannot hide its delay."""
    began_us = time.monotonic_ns() // 1000
    with sender.stdin:
        for n in range(len(orders.cents)):
            due_us = began_us + n * 1_000_000 // ROWS_PER_S
            time.sleep(max(0, due_us / 1e6 - time.monotonic()))
            sender.stdin.write(orders.row(n, due_us))
            sender.stdin.flush()
    return began_us + WARM_UP_S * 1_000_000


def percentiles(values: Iterable[float]) -> Figures:
    """Returns the median and the 99th percentile."""
    found = statistics.quantiles(values, n=100)
    return found[49], found[98]
