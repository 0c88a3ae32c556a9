#!/usr/bin/env python3
"""Stream jobs, latency and barriers among peers, compared with timely-dataflow and Apache Flink.

    [BASELINES="timely flink"] tests/bench/streaming_bench.py --weft build/release/weft
        [--rounds 9] [--json] [GROUP...]

libweft must be beside the program. Everything runs in namespaces of its own, with its files in
memory. docs/internals/benchmarks.md describes the method.
"""

import collections
import concurrent.futures
import contextlib
import os
import pathlib
import random
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from typing import Optional, Union

import rows
from job.measuring import Figures, interleave, percentiles
from streaming import auctions, flink, systems
from streaming.flink import FlinkJob
from streaming.jobs import BARRIERS, Job
from streaming.systems import ExampleJob, TimelyJob, WeftJob

BASELINES = os.environ.get("BASELINES", "").split()
FLINK_GROUPS = ("groupby", "latency", "pressure")
PEERS = 3
ROWS_PER_PEER = 1_000_000
KEYS = (1000, 1_000_000)
LATENCY_RECORDS = 750  # Each peer sends so many, in equal parts to all peers.
LATENCY_PERIOD_NS = PEERS * 1_000_000
COSTS_US = (1000, 100)
BARRIER_ROUNDS = {3: 2000, 30: 30}  # The rounds of a run, for each number of peers.
RESIZED_LOADS = (auctions.Load(1000, auctions=15_000, bids_per_auction=9, rate=5000),
                 auctions.Load(1_000_000, auctions=6_000_000, bids_per_auction=0.1, rate=200_000))
FULL_SPEED_LOADS = (auctions.Load(1000, auctions=300_000, bids_per_auction=9),
                    auctions.Load(1_000_000, auctions=2_000_000, bids_per_auction=1))

Starters = dict[str, Callable[[], Job]]
Results = dict[str, list[Figures]]


def take_turns(rounds: int, starters: Starters, measure: Callable[[Job], Figures]) -> Results:
    def run(system: str) -> Figures:
        with starters[system]() as job:
            return measure(job)

    return dict(zip(starters, interleave(rounds, *(partial(run, name) for name in starters))))


def report(name: str, units: dict[str, str], results: Results) -> None:
    """Prints each of Weft's figures alone, and then beside each baseline."""
    for column, (figure, unit) in enumerate(units.items()):
        values = {system: [run[column] for run in runs] for system, runs in results.items()}
        own = values.pop("Weft")
        rows.tell(f"{name}, {figure}", statistics.median(own), unit)
        for system, others in values.items():
            rows.compare(f"{name}, {figure}, {system}", unit, system, own, others)


def write_input(folder: str, keys: int) -> set[str]:
    """Writes a CSV file for each peer, and returns the lines of the correct result."""
    chance = random.Random(1)
    counts, sums = [0] * keys, [0] * keys
    for index in range(PEERS):
        with open(f"{folder}/{index}.csv", "w", encoding="ascii") as file:
            for key in chance.choices(range(keys), k=ROWS_PER_PEER):
                value = chance.getrandbits(16)
                file.write(f"customer-{key},{value}\n")
                counts[key] += 1
                sums[key] += value
    return {f"customer-{key},{counts[key]},{sums[key]}" for key in range(keys) if counts[key]}


def measure_groupby(expected: set[str], job: Job) -> Figures:
    cost = job.measure()
    lines = [line for result in job.results() for line in result]
    assert len(lines) == len(expected) and set(lines) == expected, "the totals are wrong"
    return cost


def bench_groupby(rounds: int, cluster: Optional[flink.Cluster]) -> None:
    for keys in KEYS:
        with tempfile.TemporaryDirectory() as folder:
            measure = partial(measure_groupby, write_input(folder, keys))
            starters: Starters = {"Weft": partial(ExampleJob, PEERS, "groupby", folder)}
            if "timely" in BASELINES:
                starters["timely"] = partial(TimelyJob, PEERS, "groupby", folder)
            if cluster:
                starters["Flink"] = partial(FlinkJob, cluster, flink.SNAPSHOTS, "groupby", folder)
            if cluster and keys == KEYS[0]:
                with starters["Flink"]() as warm_up:
                    measure(warm_up)
            report(f"GROUP BY, {keys:,} keys", {"processor": "s", "time": "s", "memory": "MiB"},
                   take_turns(rounds, starters, measure))


def measure_latency(job: Job) -> Figures:
    job.begin()
    job.wait(job.is_done, 0.2)
    results = job.results()
    assert all(len(lines) == LATENCY_RECORDS for lines in results), "records are lost or repeated"
    return percentiles(int(ns) / 1e6 for lines in results for ns in lines[len(lines) // 3:])


def bench_latency(rounds: int, cluster: Optional[flink.Cluster]) -> None:
    schedule = LATENCY_RECORDS, LATENCY_PERIOD_NS
    starters: Starters = {"Weft": partial(WeftJob, PEERS, "latency-threads", *schedule),
                          "event loop": partial(WeftJob, PEERS, "latency", *schedule)}
    if "timely" in BASELINES:
        starters["timely"] = partial(TimelyJob, PEERS, "latency", *schedule)
    if cluster:
        for name, settings in ("Flink", []), ("unbuffered Flink", flink.UNBUFFERED):
            starters[name] = partial(FlinkJob, cluster, settings, "latency", *schedule)
        # Java compiles only code that has run often, so the warm-up sends 50 times as fast.
        with FlinkJob(cluster, flink.UNBUFFERED, "latency", LATENCY_RECORDS * 200,
                      LATENCY_PERIOD_NS // 50) as warm_up:
            warm_up.measure()
    report("latency of peers", {"p50": "ms", "p99": "ms"},
           take_turns(rounds, starters, measure_latency))


def busy_share(alignments: list[str], cost_us: int) -> float:
    """Returns the share of its time that a consumer has worked during the measured barriers."""
    first_ns, first_records = map(int, alignments[-BARRIERS].split())
    last_ns, last_records = map(int, alignments[-1].split())
    assert last_records > first_records, "a consumer has received no records"
    return (last_records - first_records) * cost_us * 1000 / (last_ns - first_ns)


def bench_pressure(cluster: Optional[flink.Cluster]) -> None:
    """The consumers sleep, so separate clusters can run at the same time."""
    results: dict[int, Results] = collections.defaultdict(dict)

    def measure(system: str, start: Callable[..., Union[WeftJob, FlinkJob]],
                costs_us: tuple[int, ...] = COSTS_US) -> None:
        for cost_us in costs_us:
            with start("pressure", cost_us * 1000) as job:
                times = job.time_barriers()
                busy = statistics.mean(busy_share(lines, cost_us) for lines in job.results())
            results[cost_us][system] = [(seconds, busy) for seconds in times]

    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor() as pool:
        if cluster:
            debloated = stack.enter_context(flink.Cluster(debloats=True))
            slowest = pool.submit(measure, "Flink", partial(FlinkJob, cluster, flink.ALIGNED))
            measure("debloated Flink", partial(FlinkJob, debloated, flink.ALIGNED))
            stack.close()
        measure("Weft", partial(WeftJob, PEERS))
        if cluster:
            slowest.result()
            measure("unaligned Flink", partial(FlinkJob, cluster, flink.UNALIGNED), COSTS_US[:1])
    for cost_us in COSTS_US:
        report(f"barrier, {cost_us:,} us a record", {"time": "s", "busy": ""}, results[cost_us])


def measure_rounds(barriers: int, job: Job) -> Figures:
    return (job.measure().processor_s / barriers * 1000,)


def bench_rounds(rounds: int) -> None:
    for count, barriers in BARRIER_ROUNDS.items():
        starters: Starters = {"Weft": partial(WeftJob, count, "rounds", barriers)}
        if "timely" in BASELINES:
            starters["timely"] = partial(TimelyJob, count, "rounds", barriers)
        report(f"round of barriers among {count}", {"processor": "ms"},
               take_turns(rounds, starters, partial(measure_rounds, barriers)))


def bench_resize(rounds: int) -> None:
    for load in RESIZED_LOADS:
        with tempfile.TemporaryDirectory() as folder:
            source = auctions.Input(folder, load)
            runs = [auctions.measure_resizes(source) for _ in range(rounds)]
        for event in auctions.EVENTS:
            pauses, repeats = zip(*(run[event] for run in runs))
            rows.tell(f"{load.open_auctions:,} auctions, pause, {event}", max(pauses), "s")
            rows.tell(f"{load.open_auctions:,} auctions, read again, {event}", max(repeats), "rows")


def bench_auctions(rounds: int) -> None:
    for load in FULL_SPEED_LOADS:
        with tempfile.TemporaryDirectory() as folder:
            source = auctions.Input(folder, load)
            own, alone = interleave(rounds, partial(auctions.measure_cost, source),
                                    partial(auctions.measure_cost_alone, source))
        report(f"{load.open_auctions:,} auctions", {"processor": "s/Mrow"},
               {"Weft": own, "one process": alone})
        rows.tell(f"{load.open_auctions:,} auctions, processor, start",
                  statistics.median(start for _, start in own), "s/Mrow")


def build(library: pathlib.Path) -> None:
    systems.build_for_weft(library)
    if "timely" in BASELINES:
        systems.build_for_timely()
    if "flink" in BASELINES:
        flink.build()


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0],
                           ("rounds", "resize", "auctions", *FLINK_GROUPS))
    if not set(BASELINES) <= {"timely", "flink"}:
        sys.exit(f'BASELINES is "{" ".join(BASELINES)}", and may contain only timely and flink')
    if os.getpid() != 1:
        build(pathlib.Path(arguments.weft).resolve().parent)
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc",
                              "--kill-child", sys.executable, "-B", *sys.argv])
    subprocess.run("ip link set lo up && mount -t tmpfs none /dev/shm", shell=True, check=True)
    tempfile.tempdir = "/dev/shm"
    if "rounds" in arguments.groups:
        bench_rounds(arguments.rounds)
    if "resize" in arguments.groups:
        bench_resize(arguments.rounds)
    if "auctions" in arguments.groups:
        bench_auctions(arguments.rounds)
    needs_flink = "flink" in BASELINES and set(arguments.groups) & set(FLINK_GROUPS)
    with flink.Cluster() if needs_flink else contextlib.nullcontext() as cluster:
        if "groupby" in arguments.groups:
            bench_groupby(arguments.rounds, cluster)
        if "latency" in arguments.groups:
            bench_latency(arguments.rounds, cluster)
        if "pressure" in arguments.groups:
            bench_pressure(cluster)


if __name__ == "__main__":
    main()
