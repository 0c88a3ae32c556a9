"""Copies of docs/examples/auctions, and the results that they must publish."""

import collections
import contextlib
import os
import pathlib
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
import typing

from support import ROOT
from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest, wait_until

EXAMPLE = pathlib.Path(ROOT, "docs/examples/auctions")
COUNTER = pathlib.Path(ROOT, "tests/bench/streaming/auctions_counter.c")
ROWS, RATE = 100_000, 1000

QUERY = """
    SELECT bid.time / 10000 * 10000, auction.value, count(*), sum(bid.value)
    FROM rows AS bid JOIN rows AS auction USING (id)
    WHERE bid.kind = 'bid' AND auction.kind = 'auction'
        AND bid.time - auction.time BETWEEN 0 AND 59999
    GROUP BY 1, 2
"""

# A copy that finds a trap file removes it, and stops just before it commits or publishes.
TRAPS = r"""
    #include <signal.h>
    #include <string.h>
    #include <unistd.h>

    int __real_renameat(int, const char *, int, const char *);

    int __wrap_renameat(int from_fd, const char *from, int to_fd, const char *to)
    {
        const char *trap = strstr(to, ".csv") ? "trap-publish" : "trap-commit";

        if (faccessat(from_fd, from, F_OK, 0) == 0 && unlink(trap) == 0) {
            raise(SIGSTOP);
        }
        return __real_renameat(from_fd, from, to_fd, to);
    }
"""


def generate_input(directory):
    """The stores in tests/stored/auctions belong to this input."""
    subprocess.run([EXAMPLE / "generate", directory, str(ROWS), "5"], check=True)


class Auctions(ClusterTest):
    programs: typing.ClassVar = {}  # Compiling takes longer than most tests.
    usual_seconds = 30

    def setUp(self):
        super().setUp()
        self.folder = pathlib.Path(self.path("auctions"))
        self.input, self.store = self.folder / "input", self.folder / "store"
        for directory in self.folder, self.input, self.store:
            directory.mkdir()
        for source in EXAMPLE.glob("*.[ch]"):
            shutil.copy(source, self.folder)
        (self.folder / "traps.c").write_text(TRAPS)
        self.results = collections.Counter()

    def compile(self, *flags):
        sources, program = sorted(self.folder.glob("*.c")), self.folder / "auctions"
        key = (*flags, *(source.read_text() for source in sources))
        if key not in self.programs:
            compile_sources(program, "-Wl,--wrap=renameat,--wrap=input_advance", "-I", ROOT,
                            COUNTER, *flags, *sources)
            self.programs[key] = program.read_bytes()
        program.write_bytes(self.programs[key])
        program.chmod(0o755)

    def edit(self, name, old, new):
        source = self.folder / name
        self.assertIn(old, source.read_text())
        source.write_text(source.read_text().replace(old, new))

    def generate(self):
        generate_input(self.input)
        with contextlib.closing(sqlite3.connect(":memory:")) as database:
            database.execute("CREATE TABLE rows (time INT, kind TEXT, id INT, value INT)")
            for path in self.input.iterdir():
                database.executemany("INSERT INTO rows VALUES (?, ?, ?, ?)",
                                     (line.split(",") for line in path.read_text().splitlines()))
            database.execute("CREATE INDEX by_id ON rows (id, kind)")
            self.expected = collections.Counter(
                ",".join(map(str, row)) for row in database.execute(QUERY))

    def start(self, node, *options, rate=RATE, program="./auctions"):
        path = pathlib.Path(node.dir, "auctions.log")
        options += ("--rate", str(rate)) if rate else ()
        with path.open("wb") as log:
            copy = self.start_process(
                [program, *options, "input", "store"],
                {"WEFT_NODE_SOCKET": node.socket, "AUCTIONS_COUNTER": "counter"},
                cwd=self.folder, stderr=log)
        copy.said = path.read_text
        return copy

    def repeated_rows(self):
        return int.from_bytes((self.folder / "counter").read_bytes()[:8], sys.byteorder)

    def await_message(self, copy, text):
        wait_until(f"a copy says {text!r}", lambda: text in copy.said())

    def assert_fails(self, copy, cause):
        self.assertEqual(copy.wait(LIMIT_S), 1, copy.said())
        self.assertIn(cause, copy.said())

    def consume(self):
        """Reads and deletes the output, as a reader may. Returns whether there was any."""
        paths = list(self.store.glob("output/*.csv"))
        for path in paths:
            self.results.update(path.read_text().splitlines())
            path.unlink()
        return bool(paths)

    def await_work(self, copies):
        wait_until(f"{len(copies)} copies share the job", lambda: all(
            re.findall(r"as copy \d+ of (\d+)", copy.said())[-1:] == [str(len(copies))]
            for copy in copies))
        self.consume()
        wait_until("they publish results", self.consume)

    def trap(self, copy, action):
        (self.folder / f"trap-{action}").touch()
        wait_until(f"a copy is about to {action}",
                   lambda: os.waitid(os.P_PID, copy.pid, os.WSTOPPED | os.WNOHANG))

    def stop(self, copy, number=signal.SIGTERM):
        copy.send_signal(number)
        self.assert_stopped(copy, number)

    def assert_stopped(self, copy, number=signal.SIGTERM):
        self.assertEqual(copy.wait(LIMIT_S), 128 + number, copy.said())
        self.assertIn("the job is incomplete", copy.said())

    def finish(self, nodes):
        for copy in [self.start(node, rate=None) for node in nodes]:
            self.assertEqual(copy.wait(LIMIT_S), 0, copy.said())
        self.consume()

    def assert_exact(self):
        self.assertEqual(list(self.results - self.expected)[:5], [], "wrong or repeated results")
        self.assertEqual(list(self.expected - self.results)[:5], [], "missing results")
