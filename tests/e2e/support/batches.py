"""Workers that read batches, and the reports that their nodes give about them."""

import contextlib
import glob
import os
import sqlite3
import sys

from support import ROOT
from support.cluster import LIMIT_S, wait_until
from support.pipes import OneNode

EXAMPLE = os.path.join(ROOT, "docs", "examples", "totals.py")


def query_live(path, statement):
    """Queries the database of a running worker, which may not have created its tables yet."""
    if not os.path.exists(path):
        return []
    with contextlib.closing(sqlite3.connect(path, timeout=LIMIT_S)) as db:
        try:
            return db.execute(statement).fetchall()
        except sqlite3.OperationalError as error:
            if "no such table" not in str(error):
                raise
            return []


def total_cents(path):
    """Adds up the results of the example."""
    return sum(cents for _, cents in query_live(path, "SELECT * FROM totals"))


class Pipe:
    """The output of a program, which waits when the pipe is full."""

    def __init__(self, test):
        self.reading, self.writing = os.pipe()
        test.addCleanup(os.close, self.reading)
        test.addCleanup(os.close, self.writing)

    def fill(self):
        """Opens the pipe again, because O_NONBLOCK on `writing` would affect the program too."""
        fd = os.open(f"/proc/self/fd/{self.writing}", os.O_WRONLY | os.O_NONBLOCK)
        for size in (4096, 1):
            with contextlib.suppress(BlockingIOError):
                while True:
                    os.write(fd, b"x" * size)
        os.close(fd)


class BusyWorker:
    """A mixin that starts a Python worker, which keeps its first batch until `go_on`."""

    PROGRAM = """if True:
        import os, sys, weft
        path, stage, sources, directory, results = sys.argv[1:]
        with open(results, "wb", buffering=0) as out:
            for batch in weft.connect(path).batches(stage, directory, 0, sources=int(sources),
                                                    max_bytes=int(os.environ["MAX_BYTES"])):
                print("batch", flush=True)
                out.write(b"".join(record + b"\\n" for record in batch))"""
    command = [sys.executable, "-c", PROGRAM]

    def start(self, sources, max_bytes, directory, launcher=()):
        self.printed = Pipe(self)
        self.printed.fill()
        return self.start_process([*launcher, *self.command, self.nodes[0].socket, self.stage(),
                                   str(sources), directory, self.path("results")],
                                  stdout=self.printed.writing, env={"MAX_BYTES": str(max_bytes)})

    def go_on(self):
        os.read(self.printed.reading, 1 << 20)


class Reports(OneNode):
    def report(self, directory):
        rows = [row for row in self.nodes[0].info().get("programs", ())
                if row.get("directory") == os.path.realpath(directory) and row["kind"] != "standby"]
        return rows[0] if rows else {}

    def await_report(self, directory, **fields):
        wait_until(f"the report has {fields}", lambda: self.report(directory) and all(
            self.report(directory).get(name) == value for name, value in fields.items()))
        return self.report(directory)

    def await_backlog(self, directory, count, batches=None, **fields):
        pattern = os.path.join(batches or directory, f"{self.stage()}-*")
        wait_until("the batches are there", lambda: len(glob.glob(pattern)) == count)
        size = sum(map(os.path.getsize, glob.glob(pattern)))
        return self.await_report(directory, batches=count, bytes=size, **fields)

    def await_full_disk(self, directory):
        return self.await_report(directory, error_kind="disk",
                                 error=f"the disk that holds {os.path.realpath(directory)} is full")

    def launch(self, launcher, *args):
        return self.start_process([*launcher, *self.nodes[0].command(*args)])
