"""Runs the example docs/examples/auctions, and times its output while it is resized."""

import collections
import contextlib
import os
import pathlib
import random
import signal
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

from streaming.jobs import Job
from streaming.systems import PROGRAMS

COPIES = 3
PARTITIONS = 12  # Two, three and four copies all get equal shares.
SELLERS = 100
WINDOW_MS = 10_000
OPEN_WINDOWS = 6  # An auction is open for the length of so many windows.
EVENTS = ("steady", "grow", "shrink", "lose a machine")


class Load(NamedTuple):
    open_auctions: int
    auctions: int
    bids_per_auction: float
    rate: int = 0  # Each copy reads so many rows a second. Zero means no limit.


class Input:
    """Writes the partitions of a load into a folder, and computes the correct result."""

    def __init__(self, folder: str, load: Load) -> None:
        self.folder, self.load = folder, load
        chance = random.Random(1)
        counts: collections.Counter[tuple[int, int]] = collections.Counter()
        totals: collections.Counter[tuple[int, int]] = collections.Counter()
        bids = 0
        with contextlib.ExitStack() as stack:
            files = [stack.enter_context(open(f"{folder}/{index}.csv", "w", encoding="ascii"))
                     for index in range(PARTITIONS)]
            for auction in range(load.auctions):
                now = auction * OPEN_WINDOWS * WINDOW_MS // load.open_auctions
                files[auction % PARTITIONS].write(f"{now},auction,{auction},{auction % SELLERS}\n")
                while bids < auction * load.bids_per_auction:
                    # Every bid is for an open auction, and so passes through both shuffles.
                    age = int(chance.random() * 0.99 * min(auction, load.open_auctions))
                    price = chance.getrandbits(10)
                    files[bids % PARTITIONS].write(f"{now},bid,{auction - age},{price}\n")
                    key = now - now % WINDOW_MS, (auction - age) % SELLERS
                    counts[key] += 1
                    totals[key] += price
                    bids += 1
        self.million_rows = (load.auctions + bids) / 1e6
        self.expected = sorted(f"{window},{seller},{count},{totals[window, seller]}"
                               for (window, seller), count in counts.items())

    def check(self, results: list[pathlib.Path]) -> None:
        lines = [line for path in results for line in path.read_text().splitlines()]
        assert sorted(lines) == self.expected, "the results are wrong"


class AuctionsJob(Job):
    """Starts three copies, beside nodes with the default failure detector."""

    def __init__(self, source: Input, program: str = "auctions") -> None:
        from support import cluster as e2e  # The module reads WEFT when it is imported.

        super().__init__(2)
        e2e.VERBOSE = False
        self.source, self.program = source, PROGRAMS / program
        self.store, self.counter = self.folders[0], self.folders[1] / "counter"
        self.settings = {"gossip.interval": "500ms"}
        self.cluster = self.enter_context(contextlib.closing(e2e.Cluster(e2e.DEFAULT_PHI)))
        for node in self.cluster.start(COPIES, **self.settings):
            self.start_copy(node)

    def start_copy(self, node) -> None:
        rate = ["--rate", self.source.load.rate] if self.source.load.rate else []
        self.pids.append(node.process.pid)
        self.start(self.program, "--copies", COPIES, *rate, self.source.folder, self.store,
                   env={**os.environ, "WEFT_NODE_SOCKET": node.socket,
                        "AUCTIONS_COUNTER": str(self.counter)})

    def repeated_rows(self) -> int:
        return int.from_bytes(self.counter.read_bytes()[:8], sys.byteorder)

    def output(self) -> list[pathlib.Path]:
        return list(self.store.glob("output/*.csv"))

    def windows(self) -> int:
        return sum(path.read_text().count("\n") for path in self.output()) // SELLERS

    def is_done(self) -> bool:
        return "the job is complete" in self.log.read_text()

    def finish(self) -> None:
        self.wait(self.is_done, 0.05)
        self.source.check(self.output())

    def wait_while_running(self, condition: Callable[[], bool]) -> None:
        self.wait(lambda: condition() or self.is_done(), 0.05)
        assert not self.is_done(), f"the input has ended too early:\n{self.log.read_text()}"

    def await_output(self, times: int) -> None:
        for _ in range(times):
            earlier = len(self.output())
            self.wait_while_running(lambda count=earlier: len(self.output()) > count)

    def resize(self, change: Callable[[], None], copies: int) -> float:
        """Returns the time of the change, once the new number of copies has published results."""
        def attempts() -> int:
            return self.log.read_text().count(f"as copy {copies} of {copies}")

        earlier, began = attempts(), time.time()
        change()
        self.wait_while_running(lambda: attempts() > earlier)
        self.await_output(2)
        return began

    def grow(self) -> None:
        self.start_copy(self.cluster.node(COPIES + 1, **self.settings).start())

    def shrink(self) -> None:
        copy = self.programs.pop(0)
        self.pids.remove(copy.pid)
        copy.terminate()
        assert copy.wait() == 128 + signal.SIGTERM, self.log.read_text()
        self.cluster.nodes[0].signal(signal.SIGTERM)

    def lose_machine(self) -> None:
        """A frozen node is silent. A killed one would close its connections, which is noticed."""
        self.cluster.nodes[1].freeze()
        self.programs[0].send_signal(signal.SIGSTOP)


def measure_resizes(source: Input) -> dict[str, tuple[float, int]]:
    """Returns, for the time from each event to the next, the longest time without new results and
    the number of rows that the job has read again."""
    with AuctionsJob(source, "auctions-counted") as job:
        job.wait_while_running(lambda: job.windows() >= OPEN_WINDOWS)
        times, counts = [time.time()], [job.repeated_rows()]
        job.await_output(3)
        for change, copies in ((job.grow, COPIES + 1), (job.shrink, COPIES),
                               (job.lose_machine, COPIES - 1)):
            counts.append(job.repeated_rows())
            times.append(job.resize(change, copies))
        job.finish()
        times.append(time.time())
        counts.append(job.repeated_rows())
        # The rename that publishes a file sets its ctime.
        published = sorted(path.stat().st_ctime for path in job.output())
    return {event: (max(after - before for before, after in zip(published, published[1:])
                        if times[index] < after <= times[index + 1]),
                    counts[index + 1] - counts[index])
            for index, event in enumerate(EVENTS)}


def measure_cost(source: Input) -> tuple[float, float]:
    """Returns the processor seconds of all copies and nodes for a million rows, and the part of
    them that precedes the first attempt, in which the copies check the input."""
    with AuctionsJob(source) as job:
        job.wait(lambda: "continuing from" in job.log.read_text())
        start_s = job.processor_s()
        job.finish()
        assert f"of {COPIES}\n" in job.log.read_text(), "a copy has not taken part"
        return job.processor_s() / source.million_rows, start_s / source.million_rows


def measure_cost_alone(source: Input) -> tuple[float]:
    """Returns the processor seconds for a million rows in one process, without Weft."""
    with Job(0) as job:
        program = job.start(PROGRAMS / "auctions-alone", source.folder)
        os.waitid(os.P_PID, program.pid, os.WEXITED | os.WNOWAIT)
        job.check_processes()
        source.check([job.log])
        return (job.processor_s() / source.million_rows,)
