#!/usr/bin/env python3
"""Jobs of timely-dataflow on Weft, compared with the same jobs on timely's own TCP.

    tests/bench/timely_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

The program must be in its build directory. Everything runs in namespaces of its own, with its files
in memory. docs/internals/benchmarks.md describes the method.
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
FIGURES = {"processor": "s", "time": "s", "memory": "MiB"}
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


class Embedded(Job):
    def __init__(self, workers: int, load: Load) -> None:
        super().__init__(PROCESSES)
        for index in range(PROCESSES):
            host = f"127.0.1.{index + 1}"
            settings = {"WEFT_NODE_SOCKET": f"{self.folders[index]}/socket",
                        "WEFT_CLUSTER_SEED": "127.0.1.1:7741", "WEFT_GOSSIP_INTERVAL": "500ms",
                        "WEFT_GOSSIP_BIND": f"{host}:7741", "WEFT_SHUFFLE_BIND": f"{host}:0"}
            self.start(PROGRAM, "embedded", index, PROCESSES, workers, *load.arguments,
                       env={**os.environ, **settings})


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
        runs = (functools.partial(measure, each, workers, LOADS[name])
                for each in (OnWeft, Embedded, OnTcp))
        results = (zip(*figures) for figures in interleave(rounds, *runs))
        for (figure, unit), separate, embedded, tcp in zip(FIGURES.items(), *results):
            rows.compare(f"timely, {name}, {label}, {figure}", unit, "TCP", separate, tcp)
            rows.compare(f"timely, {name}, {label}, embedded, {figure}", unit, "TCP", embedded, tcp)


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


def build(directory: pathlib.Path) -> None:
    """The program contains the node and the library of the given build."""
    subprocess.run(["cmake", "--build", directory, "--target", "libweft_embedded_archive"],
                   stdout=subprocess.DEVNULL, check=True)
    subprocess.run(["cargo", "build", "--quiet", "--release", "--locked", "--target-dir",
                    CARGO_TARGET], cwd=ROOT / "tests/bench/timely", check=True,
                   env={**os.environ, "LIBWEFT_BUILD": str(directory)})


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0], (*LOADS, "reset"))
    if os.getpid() != 1:
        build(pathlib.Path(arguments.weft).resolve().parent)
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc",
                              "--kill-child", sys.executable, "-B", *sys.argv])
    subprocess.run("ip link set lo up && mount -t tmpfs none /dev/shm", shell=True, check=True)
    tempfile.tempdir = "/dev/shm"
    for name in LOADS:
        if name in arguments.groups:
            bench_cost(arguments.rounds, name)
    if "reset" in arguments.groups:
        for name, load in LOADS.items():
            check_weft_survives_resets(name, load)
        check_tcp_fails_at_resets(LOADS["exchange"])


if __name__ == "__main__":
    main()
