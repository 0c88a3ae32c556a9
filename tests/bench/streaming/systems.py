"""How the loads are built and started on Weft and on timely-dataflow."""

import contextlib
import os
import pathlib
import signal
import subprocess
import time

from streaming.jobs import BARRIER_PAUSE_MS, BARRIER_WARM_UP_S, BARRIERS, ROOT, SOURCES, Job

PROGRAMS = ROOT / "build/streaming"
CARGO_TARGET = ROOT / "build/timely"


def build_for_weft(library: pathlib.Path) -> None:
    PROGRAMS.mkdir(parents=True, exist_ok=True)
    examples = ROOT / "docs/examples"
    query = [examples / f"auctions/{name}.c" for name in ("input", "query", "table", "util")]
    counter = [SOURCES / "auctions_counter.c", "-Wl,--wrap=input_advance"]
    for name, files in (("loads", [SOURCES / "loads.c"]),
                        ("groupby", examples.glob("groupby/*.c")),
                        ("auctions", examples.glob("auctions/*.c")),
                        ("auctions-counted", [*examples.glob("auctions/*.c"), *counter]),
                        ("auctions-alone", [SOURCES / "auctions_alone.c", *query])):
        subprocess.run(["cc", "-O2", "-pthread", f"-I{ROOT}", f"-I{ROOT}/clients/c",
                        *files, "-o", PROGRAMS / name, f"-L{library}", "-lweft",
                        f"-Wl,-rpath,{library}"], check=True)


def build_for_timely() -> None:
    subprocess.run(["cargo", "build", "--quiet", "--release", "--locked", "--target-dir",
                    CARGO_TARGET], cwd=SOURCES / "timely", check=True)


class WeftJob(Job):
    """Runs loads.c beside new nodes."""

    def __init__(self, count: int, *load: object) -> None:
        from support import cluster as e2e  # The module reads WEFT when it is imported.

        super().__init__(count)
        e2e.VERBOSE = False
        cluster = self.enter_context(contextlib.closing(e2e.Cluster()))
        nodes = cluster.start(count, **{"gossip.interval": "500ms"})
        self.pids += [node.process.pid for node in nodes]
        self.node_start_s = self.processor_s()
        for index, node in enumerate(nodes):
            self.start(*self.command(index, count, *load),
                       env={**os.environ, "WEFT_NODE_SOCKET": node.socket, "STAGE": "streaming"})

    def command(self, index: int, count: int, *load: object) -> list[object]:
        return [PROGRAMS / "loads", index, count, *load]

    def time_barrier(self) -> float:
        """Triggers a barrier, and returns the seconds until the last peer has aligned it."""
        earlier = len(self.results()[0])
        time.sleep(BARRIER_PAUSE_MS / 1000)
        began_ns = time.monotonic_ns()
        for program in self.programs:
            program.send_signal(signal.SIGUSR1)
        self.wait(lambda: all(len(lines) > earlier for lines in self.results()), 0.02)
        return (max(int(lines[-1].split()[0]) for lines in self.results()) - began_ns) / 1e9

    def time_barriers(self) -> list[float]:
        self.begin()
        warm_at = time.monotonic() + BARRIER_WARM_UP_S
        while time.monotonic() < warm_at:
            self.time_barrier()
        return [self.time_barrier() for _ in range(BARRIERS)]


class ExampleJob(WeftJob):
    """Runs the unchanged GROUP BY example, for the load "groupby FOLDER"."""

    def command(self, index: int, count: int, *load: object) -> list[object]:
        return [PROGRAMS / "groupby", count, f"{load[1]}/{index}.csv", index]

    def begin(self) -> float:
        """The example does not wait for the benchmark, so all of its processor time is counted."""
        super().begin()
        return self.node_start_s

    def is_ready(self) -> bool:
        return "continuing from" in self.log.read_text()

    def is_done(self) -> bool:
        return self.all_have("result")


class TimelyJob(Job):
    def __init__(self, count: int, *load: object) -> None:
        from support.ports import free_port

        super().__init__(count)
        hosts = "".join(f"127.0.0.1:{free_port()}\n" for _ in range(count))
        (self.folder / "hosts").write_text(hosts)
        for index in range(count):
            self.start(CARGO_TARGET / "release/loads", index, count, *load)
