#!/usr/bin/env python3
"""Costly calls that are ordered for each key, compared with Procrastinate.

    tests/bench/keys_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

docs/internals/benchmarks.md describes the groups and the method.
"""

import collections
import functools
import json
import logging
import math
import random
import statistics
import time
from typing import Any, Callable, Iterable

import rows
from job.keyed_worker import FAILING_KEY, STAGE, START_FILE, THREADS
from job.measuring import Figures, compare, interleave
from job.postgres_systems import WeftOnPostgres, WithPostgres
from job.systems import TIMEOUT_S, WORKERS, wait_until_ready

KEYS = 1000
WARM_UP_S, ARRIVALS_S, BACKLOG_S = 1, 7, 3

Record = collections.namedtuple("Record", "number key seconds")
Call = collections.namedtuple("Call", "number began ended")


class Queue(WithPostgres):
    """A system whose workers store each successful call in the table `calls`."""

    def start_database(self, **options: Any) -> None:
        super().start_database(**options)
        self.db.execute("CREATE TABLE calls (number int, began float8, ended float8)")

    def worker_arguments(self, n: int) -> list[object]:
        return []

    def add_workers(self, numbers: Iterable[int]) -> None:
        wait_until_ready([self.python("keyed_worker.py", self.postgres.url(),
                                      *self.worker_arguments(n)) for n in numbers])
        time.sleep(1)  # The workers connect to the database meanwhile.

    def start_calls(self) -> float:
        (self.dir / START_FILE).touch()
        return time.monotonic()

    def wait_for(self, query: str) -> None:
        until = time.monotonic() + TIMEOUT_S
        while not self.value(query):
            self.check(until)
            time.sleep(0.1)

    def checked_calls(self, records: list[Record]) -> list[Call]:
        """Returns the calls so far. The calls of each key must be its first records, each of them
        once, in order and one at a time."""
        self.check(math.inf)
        calls = [Call(*row) for row in self.db.execute("SELECT * FROM calls ORDER BY began")]
        queues, latest = collections.defaultdict(collections.deque), {}
        for record in records:
            queues[record.key].append(record.number)
        for call in calls:
            key = records[call.number].key
            if not queues[key] or queues[key].popleft() != call.number:
                raise AssertionError(f"{type(self).__name__}: {call} is repeated or out of order")
            if key in latest and call.began < latest[key].ended:
                raise AssertionError(f"{type(self).__name__}: {call} overlaps {latest[key]}")
            latest[key] = call
        return calls


class WeftQueue(WeftOnPostgres, Queue):
    def worker_arguments(self, n: int) -> list[object]:
        return [self.socket(n)]

    def open(self, workers: int) -> None:
        import weft

        self.start()
        self.add_workers(range(workers))
        self.source = weft.connect(str(self.socket(0))).source(
            STAGE, key=lambda line: json.loads(line)["key"], sinks=workers, timeout=TIMEOUT_S)

    def send(self, records: list[Record]) -> None:
        self.source.send_many([json.dumps(record._asdict()) for record in records])
        self.source.flush()

    def finish_sending(self) -> None:
        self.source.close()
        self.wait_for("SELECT NOT EXISTS (SELECT FROM weft_batches)")


class ProcrastinateQueue(Queue):
    def open(self, workers: int) -> None:
        import procrastinate

        # It warns of an App in the main module, which matters only if the App defines tasks.
        logging.getLogger("procrastinate.blueprints").setLevel(logging.ERROR)
        self.start_database()
        self.app = procrastinate.App(
            connector=procrastinate.SyncPsycopgConnector(conninfo=self.postgres.url())).open()
        self.cleanups.callback(self.app.close)
        self.app.schema_manager.apply_schema()
        self.add_workers(range(workers))

    def send(self, records: list[Record]) -> None:
        self.app.job_manager.batch_defer_jobs([
            self.app.configure_task(STAGE, lock=record.key).make_new_job(**record._asdict())
            for record in records])

    def finish_sending(self) -> None:
        """Gives the planner the statistics that autovacuum would soon collect."""
        self.db.execute("ANALYZE")


def costly_records(count: int) -> list[Record]:
    chance = random.Random(1)
    return [Record(n, str(chance.randrange(KEYS)),
                   2 if n % 100 == 99 else 0.1 * chance.lognormvariate(0, 0.5))
            for n in range(count)]


def measure_waits(kind: type, per_second: int, has_failing_key: bool) -> Figures:
    """Returns the median and the 95th percentile of the wait for a call, in milliseconds."""
    records = costly_records(per_second * (WARM_UP_S + ARRIVALS_S))
    if has_failing_key:
        records[::100] = [record._replace(key=FAILING_KEY) for record in records[::100]]
    with kind() as system:
        system.open(len(WORKERS))
        began = system.start_calls()
        due = [began + record.number / per_second for record in records]
        for record in records:
            time.sleep(max(0, due[record.number] - time.monotonic()))
            system.send([record])
        expected = sum(record.key != FAILING_KEY for record in records)
        system.wait_for(f"SELECT count(*) >= {expected} FROM calls")
        system.finish_sending()
        calls = system.checked_calls(records)
    waits = statistics.quantiles((1000 * (call.began - due[call.number]) for call in calls
                                  if due[call.number] >= began + WARM_UP_S), n=100)
    return waits[49], waits[94]


def work_on_backlog(kind: type, records: list[Record],
                    first_workers: int) -> tuple[list[Call], float, float]:
    """Returns the calls, and the start and end of the period that is measured."""
    with kind() as system:
        system.open(first_workers)
        system.send(records)
        system.finish_sending()
        system.add_workers(WORKERS[first_workers:])
        start = system.start_calls() + WARM_UP_S
        # A call is visible only when it has ended.
        time.sleep(WARM_UP_S + BACKLOG_S + max(record.seconds for record in records) + 0.1)
        calls = system.checked_calls(records)
    done = {call.number for call in calls if call.began < start + BACKLOG_S}
    if len({each.key for each in records if each.number not in done}) < THREADS * len(WORKERS):
        raise AssertionError("the backlog has run out during the measurement; lower BACKLOG_S")
    return calls, start, start + BACKLOG_S


def measure_busy_threads(kind: type) -> Figures:
    calls, start, end = work_on_backlog(kind, costly_records(1500), 1)
    busy_s = sum(min(call.ended, end) - max(call.began, start)
                 for call in calls if call.ended > start and call.began < end)
    return (busy_s / BACKLOG_S / (THREADS * len(WORKERS)),)


def measure_rate(kind: type, count: int, of_first_key: int) -> Figures:
    records = [Record(n, "first" if n < of_first_key else key, 0)
               for n, key, _ in costly_records(count)]
    calls, start, end = work_on_backlog(kind, records, len(WORKERS))
    counted = sum(start <= call.began < end for call in calls)
    if not counted:
        raise AssertionError(f"{kind.__name__} has made no call in {BACKLOG_S} s")
    return (counted / BACKLOG_S,)


# The rows of each group, their unit, and the function that measures them on one kind of queue.
GROUPS: dict[str, tuple[list[str], str, Callable[[type], Figures]]] = {
    "steady": (["wait for a call, p50", "wait for a call, p95"], "ms",
               lambda kind: measure_waits(kind, 60, has_failing_key=False)),
    "stuck": (["wait beside a failing key, p50", "wait beside a failing key, p95"], "ms",
              lambda kind: measure_waits(kind, 40, has_failing_key=True)),
    "backlog": (["share of busy threads after adding workers"], "", measure_busy_threads),
    "shallow": (["calls with 10,000 waiting, one key first"], "1/s",
                lambda kind: measure_rate(kind, 10_000, of_first_key=2000)),
    "even": (["calls with 100,000 waiting, evenly spread keys"], "1/s",
             lambda kind: measure_rate(kind, 100_000, of_first_key=0)),
}


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0], tuple(GROUPS))
    for group in arguments.groups:
        names, unit, measure = GROUPS[group]
        ours, theirs = interleave(arguments.rounds, *(
            functools.partial(measure, kind) for kind in (WeftQueue, ProcrastinateQueue)))
        compare(names, unit, ours, "Procrastinate", theirs)


if __name__ == "__main__":
    main()
