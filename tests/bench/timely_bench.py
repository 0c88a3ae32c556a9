#!/usr/bin/env python3
"""Jobs of timely-dataflow on Weft, compared with the same jobs on timely's own TCP.

    tests/bench/timely_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

libweft must be beside the program. Everything runs in namespaces of its own, with its files in
memory. docs/internals/benchmarks.md describes the method.
"""

import contextlib
import functools
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import NamedTuple

import rows
from job.measuring import Figures, interleave
from streaming.jobs import ROOT, Job
from streaming.systems import CARGO_TARGET, WeftJob

PROGRAM = CARGO_TARGET / "release/jobs"
PROCESSES = 3
WORKERS = {1: "one worker", 2: "two workers"}
FAULT_S = 1


class Load(NamedTuple):
    arguments: tuple[object, ...]
    fault_after_kib: int  # The job sends several times as much, so the fault hits it in progress.


LOADS = {
    "exchange": Load(("exchange", 50, 300_000), fault_after_kib=100_000),
    "rounds": Load(("exchange", 500, 10_000), fault_after_kib=30_000),
    "large": Load(("large", 2000, 8192), fault_after_kib=20_000),
    "search": Load(("search", 1_000_000, 10_000_000), fault_after_kib=20_000),
    "barriers": Load(("barriers", 2000), fault_after_kib=500),
}


class OnWeft(WeftJob):
    def __init__(self, workers: int, load: Load) -> None:
        super().__init__(PROCESSES, workers, *load.arguments)

    def command(self, index: int, count: int, *load: object) -> list[object]:
        return [PROGRAM, "weft", index, count, *load]


class OnTcp(Job):
    def __init__(self, workers: int, load: Load, processes: int = PROCESSES) -> None:
        from support.ports import free_port

        super().__init__(processes)
        hosts = "".join(f"127.0.0.1:{free_port()}\n" for _ in range(processes))
        (self.folder / "hosts").write_text(hosts)
        for index in range(processes):
            self.start(PROGRAM, "tcp", index, processes, workers, *load.arguments)


def total(job: Job) -> list[int]:
    """Returns the count and the checksum of all processes together."""
    return [sum(map(int, column)) % 2**64 for column in zip(*job.results())]


@functools.cache
def correct_total(load: Load) -> list[int]:
    """Runs the job in a single worker, which sends no messages."""
    with OnTcp(1, load, processes=1) as job:
        job.measure()
        assert total(job)[0] > 0, "the job has done nothing"
        return total(job)


def check_result(job: Job, load: Load) -> None:
    assert all(program.wait() == 0 for program in job.programs), job.log.read_text()
    assert total(job) == correct_total(load), f"the result of {load.arguments} is wrong"


def measure(transport: type, workers: int, load: Load) -> Figures:
    with transport(workers, load) as job:
        cost = job.measure()
        check_result(job, load)
    return cost


def bench_cost(rounds: int, name: str) -> None:
    for workers, label in WORKERS.items():
        runs = (functools.partial(measure, each, workers, LOADS[name]) for each in (OnWeft, OnTcp))
        own, others = (zip(*figures) for figures in interleave(rounds, *runs))
        for figure, unit in ("processor", "s"), ("time", "s"), ("memory", "MiB"):
            rows.compare(f"timely, {name}, {label}, {figure}", unit, "TCP", next(own), next(others))


def nft(commands: str) -> str:
    return subprocess.check_output(["nft", commands], text=True)


def count_resets() -> int:
    return int(re.findall(r"counter packets (\d+)", nft("list table ip fault"))[0])


def connections() -> set[tuple[str, str]]:
    """Returns the addresses of the TCP connections that are established at both ends."""
    sockets = map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines())
    ends = {(local, remote) for _, local, remote, state, *_ in sockets if state == "01"}
    return {(local, remote) for local, remote in ends if local < remote and (remote, local) in ends}


@contextlib.contextmanager
def resetting(load: Load) -> Iterator[None]:
    """Lets the first part of the load pass, and then answers every TCP packet with a reset."""
    nft("add table ip fault; add chain ip fault input { type filter hook input priority 0; }; "
        f"add rule ip fault input tcp flags & rst == 0 quota over {load.fault_after_kib} kbytes "
        "counter reject with tcp reset")
    yield
    assert count_resets() > 0, "the fault has hit no packet"
    nft("delete table ip fault")


def check_weft_survives_resets(name: str, load: Load) -> None:
    with OnWeft(max(WORKERS), load) as job:
        job.wait(job.is_ready)
        before = connections()
        assert len(before) >= PROCESSES, "the nodes are not connected to each other"
        with resetting(load):
            job.begin()
            job.wait(lambda: count_resets() > 0 or job.is_done())
            began = time.monotonic()
            time.sleep(FAULT_S)
            # An idle connection is reset only by its next ping, which can prolong the fault.
            job.wait(lambda: not before & connections())
            assert not list(job.folder.glob("*/done")), "a process has finished despite the fault"
        healed_at = time.monotonic()
        job.wait(job.is_done)
        rest_s = time.monotonic() - healed_at
        check_result(job, load)
    rows.tell(f"timely, {name}, connections reset", len(before), "")
    rows.tell(f"timely, {name}, duration of the resets", healed_at - began, "s")
    rows.tell(f"timely, {name}, time to finish after the resets", rest_s, "s")


def check_tcp_fails_at_resets(load: Load) -> None:
    from support.cluster import wait_until

    with OnTcp(max(WORKERS), load) as job:
        job.wait(job.is_ready)
        with resetting(load):
            job.begin()
            wait_until("a process fails", lambda: any(each.poll() for each in job.programs))
        assert "timely communication error" in job.log.read_text(), job.log.read_text()


def build(library: pathlib.Path) -> None:
    """The crate asks pkg-config for libweft, so this describes the library of the build."""
    version = (library / "libweft.so").resolve().name.removeprefix("libweft.so.")
    CARGO_TARGET.mkdir(parents=True, exist_ok=True)
    (CARGO_TARGET / "weft.pc").write_text(
        f"Name: weft\nDescription: A build\nVersion: {version}\nLibs: -L{library} -lweft\n")
    subprocess.run(["cargo", "build", "--quiet", "--release", "--locked", "--target-dir",
                    CARGO_TARGET], cwd=ROOT / "tests/bench/timely", check=True,
                   env={**os.environ, "PKG_CONFIG_PATH": str(CARGO_TARGET)})


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0], (*LOADS, "reset"))
    library = pathlib.Path(arguments.weft).resolve().parent
    if os.getpid() != 1:
        build(library)
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc",
                              "--kill-child", sys.executable, "-B", *sys.argv])
    subprocess.run("ip link set lo up && mount -t tmpfs none /dev/shm", shell=True, check=True)
    tempfile.tempdir = "/dev/shm"
    os.environ["LD_LIBRARY_PATH"] = str(library)
    for name in LOADS:
        if name in arguments.groups:
            bench_cost(arguments.rounds, name)
    if "reset" in arguments.groups:
        for name, load in LOADS.items():
            check_weft_survives_resets(name, load)
        check_tcp_fails_at_resets(LOADS["exchange"])


if __name__ == "__main__":
    main()
