"""One run of a load: its processes, their files, and their processor time and memory."""

import contextlib
import os
import pathlib
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

SOURCES = pathlib.Path(__file__).resolve().parent
ROOT = SOURCES.parents[2]
TIMEOUT_S = 300

# Barriers under back-pressure are measured after a warm-up, in which the queues fill and adapt.
BARRIERS = 10
BARRIER_WARM_UP_S = 5
BARRIER_PAUSE_MS = 500


class Cost(NamedTuple):
    processor_s: float
    elapsed_s: float
    peak_mib: float


class Job(contextlib.ExitStack):
    """`count` programs with a numbered folder each. The processes `servers` work for them."""

    def __init__(self, count: int, servers: Iterable[int] = ()) -> None:
        super().__init__()
        self.pids = list(servers)
        self.programs: list[subprocess.Popen[str]] = []
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="job")))
        self.log = self.folder / "log"
        self.log.touch()
        self.folders = [self.folder / str(index) for index in range(count)]
        for folder in self.folders:
            folder.mkdir()
        # The programs wait for the end of this pipe. Otherwise, they could keep the benchmark from
        # reading their clocks until much of the load was over.
        self.input, gate = os.pipe()
        self.callback(os.close, self.input)
        self.gate = self.enter_context(os.fdopen(gate, "w"))

    def start(self, *command: object, **options: Any) -> subprocess.Popen[str]:
        with self.log.open("a") as log:
            process = self.enter_context(subprocess.Popen(
                list(map(str, command)), cwd=self.folder, text=True,
                **{"stdin": self.input, "stdout": log, "stderr": log, **options}))
        self.callback(process.kill)
        self.programs.append(process)
        self.pids.append(process.pid)
        return process

    def all_have(self, name: str) -> bool:
        return all(os.path.exists(f"{folder}/{name}") for folder in self.folders)

    def results(self) -> list[list[str]]:
        return [(folder / "result").read_text().splitlines() for folder in self.folders]

    def processor_s(self) -> float:
        # Python lacks clock_getcpuclockid, which returns this id on Linux.
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def memory_mib(self) -> float:
        shares = {"RssAnon": 1, "RssShmem": 0.5}  # A program and its node map the same memory.
        kib = 0.0
        for pid in self.pids:
            for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines():
                field, _, value = line.partition(":")
                if field in shares:
                    kib += shares[field] * int(value.split()[0])
        return kib / 1024

    def check_processes(self) -> None:
        """Does not reap a process that has exited, so that its clock stays readable."""
        for pid in self.pids:
            status = os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            assert not (status and status.si_status), f"a process failed:\n{self.log.read_text()}"

    def wait(self, condition: Callable[[], bool], pause_s: float = 0.005) -> float:
        """Waits until the condition holds, and returns the peak of the memory in MiB."""
        began = sample_at = time.monotonic()
        peak_mib = 0.0
        while not condition():
            assert time.monotonic() < began + TIMEOUT_S, f"the job hangs:\n{self.log.read_text()}"
            if time.monotonic() >= sample_at:
                self.check_processes()
                peak_mib = max(peak_mib, self.memory_mib())
                sample_at = time.monotonic() + 0.01 * len(self.pids)
            time.sleep(pause_s)
        return peak_mib

    def is_ready(self) -> bool:
        return self.all_have("ready")

    def is_done(self) -> bool:
        return self.all_have("done")

    def begin(self) -> float:
        """Lets the load begin, and returns the processor time that was used before it."""
        self.wait(self.is_ready, 0.002)
        used_s = self.processor_s()
        self.gate.close()
        return used_s

    def measure(self) -> Cost:
        used_s = self.begin()
        began = time.monotonic()
        peak_mib = self.wait(self.is_done)
        return Cost(self.processor_s() - used_s, time.monotonic() - began, peak_mib)
