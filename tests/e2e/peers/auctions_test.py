"""docs/examples/auctions must publish each result once, and only because it fences its commits."""

import collections
import contextlib
import os
import pathlib
import shutil
import signal
import sqlite3
import subprocess

from support import ROOT
from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest, wait_until

EXAMPLE = pathlib.Path(ROOT, "docs/examples/auctions")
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

# Without the fence, the last writer wins: a commit replaces whichever head it finds.
FENCE = "!move(store, head_name(head), head_name(next))"
NO_FENCE = f"{FENCE} && !move(store, head_name(store_read_head(store)), head_name(next))"


class Auctions(ClusterTest):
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
        compile_sources(self.folder / "auctions", "-Wl,--wrap=renameat", *flags,
                        *self.folder.glob("*.c"))

    def generate(self):
        subprocess.run([EXAMPLE / "generate", self.input, str(ROWS), "5"], check=True)
        with contextlib.closing(sqlite3.connect(":memory:")) as database:
            database.execute("CREATE TABLE rows (time INT, kind TEXT, id INT, value INT)")
            for path in self.input.iterdir():
                database.executemany("INSERT INTO rows VALUES (?, ?, ?, ?)",
                                     (line.split(",") for line in path.read_text().splitlines()))
            database.execute("CREATE INDEX by_id ON rows (id, kind)")
            self.expected = collections.Counter(
                ",".join(map(str, row)) for row in database.execute(QUERY))

    def start(self, node, rate=RATE):
        path = pathlib.Path(node.dir, "auctions.log")
        options = ["--rate", str(rate)] if rate else []
        with path.open("wb") as log:
            copy = self.start_process(["./auctions", *options, "input", "store"],
                                      {"WEFT_NODE_SOCKET": node.socket},
                                      cwd=self.folder, stderr=log)
        copy.said = path.read_text
        return copy

    def consume(self):
        """Reads and deletes the output, as a reader may. Returns whether there was any."""
        paths = list(self.store.glob("output/*.csv"))
        for path in paths:
            self.results.update(path.read_text().splitlines())
            path.unlink()
        return bool(paths)

    def await_work(self, copies):
        wait_until(f"{len(copies)} copies share the job", lambda: all(
            copy.said().endswith(f" of {len(copies)}\n") for copy in copies))
        self.consume()
        wait_until("they publish results", self.consume)

    def trap(self, copy, action):
        (self.folder / f"trap-{action}").touch()
        wait_until(f"a copy is about to {action}",
                   lambda: os.waitid(os.P_PID, copy.pid, os.WSTOPPED | os.WNOHANG))

    def stop(self, copy, number=signal.SIGTERM):
        copy.send_signal(number)
        self.assertEqual(copy.wait(LIMIT_S), 0, copy.said())
        self.assertNotIn("complete", copy.said())

    def finish(self, nodes):
        for copy in [self.start(node, rate=None) for node in nodes]:
            self.assertEqual(copy.wait(LIMIT_S), 0, copy.said())
        self.consume()

    def assert_exact(self):
        self.assertEqual(list(self.results - self.expected)[:5], [], "wrong or repeated results")
        self.assertEqual(list(self.expected - self.results)[:5], [], "missing results")


class Rescaling(Auctions):
    def test_results_are_exact_while_copies_join_crash_and_leave(self):
        self.compile()
        self.generate()
        nodes = self.cluster.start(3)
        copies = [self.start(nodes[0])]
        self.await_work(copies)
        copies += [self.start(node) for node in nodes[1:]]
        self.await_work(copies)

        self.trap(copies[0], "commit")
        wait_until("the others report their wait", lambda: all(
            copy.said().endswith("waiting for a barrier from node 1\n") for copy in copies[1:]))
        copies[0].kill()
        copies[0] = self.start(nodes[0])
        self.await_work(copies)

        self.trap(copies[0], "publish")
        copies.pop(0).kill()
        nodes.pop(0).kill()
        nodes.append(self.cluster.node(4).start())
        self.await_work(copies)
        copies.append(self.start(nodes[-1]))
        self.await_work(copies)

        self.stop(copies.pop(), signal.SIGINT)
        self.await_work(copies)
        for copy in copies:
            self.stop(copy)
        self.finish(nodes)
        self.assert_exact()


class Fence(Auctions):
    def wake_outdated_commit(self):
        """Runs the job on two nodes that cannot see each other. Returns what the loser says."""
        self.compile()
        self.generate()
        nodes = [self.cluster.node(number, seeds=[]).start() for number in (1, 2)]
        loser = self.start(nodes[0])
        self.await_work([loser])
        self.trap(loser, "commit")
        winner = self.start(nodes[1], rate=3 * RATE)
        for _ in range(4):
            self.await_work([winner])
        self.stop(winner)
        self.consume()

        loser.send_signal(signal.SIGCONT)
        wait_until("the woken copy publishes results", self.consume)
        self.stop(loser)
        said = loser.said()
        self.finish(nodes)
        return said

    def test_outdated_commit_is_rejected(self):
        said = self.wake_outdated_commit()
        self.assert_exact()
        self.assertIn("rolling back: other copies have committed first", said)

    def test_results_are_repeated_without_the_fence(self):
        source = self.folder / "store.c"
        self.assertIn(FENCE, source.read_text())
        source.write_text(source.read_text().replace(FENCE, NO_FENCE))
        self.wake_outdated_commit()
        self.assertGreater(max(self.results.values()), 1)


class Mistakes(Auctions):
    def setUp(self):
        super().setUp()
        self.compile()
        self.node = self.cluster.node(1).start()

    def assert_refused(self, cause):
        copy = self.start(self.node)
        self.assertEqual(copy.wait(LIMIT_S), 1, copy.said())
        self.assertIn(cause, copy.said())

    def test_fractional_rate_is_refused_with_the_reason(self):
        copy = self.start(self.node, rate=1.5)
        self.assertEqual(copy.wait(LIMIT_S), 2)
        self.assertIn('"1.5", and must be a positive whole number', copy.said())

    def test_bad_line_is_reported_and_the_corrected_input_runs(self):
        path = self.input / "a.csv"
        for line in ("9,bid,1", "9,bid,1,-1", "9,bid,1,1,1", "9,bid,1,1\0", "8,bid,1,1",
                     f"9,bid,1,{2**64}", f"{2**62},bid,1,1"):
            with self.subTest(line=line):
                path.write_text(f"9,auction,1,7\n\n{line}\n")
                self.assert_refused("input/a.csv:3: expected")
                self.assertEqual(list(self.store.iterdir()), [])

        lines = ["\ufeff8,bid,1,1", "9,bid,1,2", "9,auction,1,7", "", "10,auction,1,8",
                 "60008,bid,1,4", " ", "60009,bid,1,8"]
        path.write_bytes("\r\n".join(lines).encode())
        self.finish([self.node])
        self.assertCountEqual(self.results.elements(), ["0,7,1,2", "60000,7,1,4", "60000,8,2,12"])

    def test_store_survives_a_rebuild_but_refuses_other_changes(self):
        self.generate()
        copy = self.start(self.node)
        self.await_work([copy])
        self.stop(copy)

        (self.input / "new.csv").write_text("1,bid,1,1\n")
        self.assert_refused("belongs to another input")
        (self.input / "new.csv").unlink()

        parts = {path: path.read_bytes() for path in self.store.glob("parts/*.state")}
        for path, data in parts.items():
            damaged = bytearray(data)
            damaged[len(data) // 2] ^= 1
            path.write_bytes(damaged)
        self.assert_refused(".state is missing or damaged")
        for path, data in parts.items():
            path.write_bytes(data)

        self.compile("-DQUERY_VERSION=2")
        self.assert_refused("belongs to another query")
        self.compile("-g")
        self.finish([self.node])
        self.assert_exact()
