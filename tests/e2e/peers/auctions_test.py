"""docs/examples/auctions must publish each result once, and only because it fences its commits."""

import collections
import contextlib
import shutil
import signal
import sys
import threading
import time

from support.auctions import RATE, Auctions
from support.cluster import LIMIT_S, wait_until

# Without the fence, the last writer wins: a commit replaces whichever head it finds.
FENCE = "!store_move_head(store, head_name(store, head), next)"
NO_FENCE = f"{FENCE} && {FENCE.replace('store, head)', 'store, store_read_head(store))')}"

# Like some shared folders, this file system cannot sync a directory.
NO_DIRECTORY_SYNC = r"""
    #include <errno.h>
    #include <stdio.h>
    #include <sys/stat.h>

    int __wrap_fsync(int fd)
    {
        struct stat status;

        if (fstat(fd, &status) == 0 && S_ISDIR(status.st_mode)) {
            fputs("a directory was not synced\n", stderr);
            errno = EINVAL;
            return -1;
        }
        return 0;
    }
"""


class Rescaling(Auctions):
    def setUp(self):
        super().setUp()
        self.compile()
        self.generate()
        self.nodes = self.cluster.start(3)

    def test_planned_changes_repeat_no_row(self):
        first, second, third = self.nodes
        copies = [self.start(first, "--copies", "2")]
        self.await_message(copies[0], "waiting for more copies: 1 of 2")
        self.assertNotIn("continuing", copies[0].said())
        copies.append(self.start(second, "--copies", "2"))
        self.await_work(copies)

        # While the members are busy, one newcomer gives up, and another dies.
        self.trap(copies[0], "commit")
        for number in signal.SIGTERM, signal.SIGKILL:
            newcomer = self.start(third)
            self.await_message(newcomer, "waiting for a barrier")
            newcomer.send_signal(number)
            self.assertIn(newcomer.wait(LIMIT_S), (128 + signal.SIGTERM, -signal.SIGKILL))
        copies[0].send_signal(signal.SIGCONT)

        copies.append(self.start(third, "--copies", "9"))  # A running job ignores the option.
        self.await_work(copies)
        self.stop(copies.pop(0), signal.SIGINT)
        self.await_work(copies)
        self.stop(copies.pop())
        self.await_work(copies)
        self.stop(copies[0])
        self.assertNotIn("rolling back", copies[0].said())
        self.finish([first])
        self.assert_exact()
        self.assertEqual(self.repeated_rows(), 0)
        self.assertEqual(self.start(first, "--copies", "9").wait(LIMIT_S), 0)

    def test_results_are_exact_while_copies_crash_and_nodes_stop(self):
        nodes = self.nodes
        copies = [self.start(node) for node in nodes]
        self.await_work(copies)

        self.trap(copies[0], "commit")
        copies[0].kill()
        copies[0] = self.start(nodes[0])
        self.await_work(copies)
        self.assertGreater(self.repeated_rows(), 0)

        self.trap(copies[0], "publish")
        copies.pop(0).kill()
        nodes.pop(0).kill()
        nodes.append(self.cluster.node(4).start())
        self.await_work(copies)
        copies.append(self.start(nodes[-1]))
        self.await_work(copies)

        nodes.pop().signal(signal.SIGTERM)
        self.assert_fails(copies.pop(), "the job is incomplete")
        self.await_work(copies)

        # A second signal ends the wait for a frozen member.
        self.trap(copies[0], "commit")
        copies[1].terminate()
        self.await_message(copies[1], "waiting for a barrier from node 2")
        self.stop(copies[1])
        copies[0].send_signal(signal.SIGCONT)
        self.stop(copies[0])
        self.finish(nodes)
        self.assert_exact()


class Following(Auctions):
    def setUp(self):
        super().setUp()
        self.compile()
        self.generate()
        self.unwritten = {path: path.read_bytes() for path in self.input.iterdir()}
        for path in self.unwritten:
            path.write_bytes(b"")

    def append(self, size):
        """Adds so many bytes to each file, which usually ends it in the middle of a line."""
        for path, data in self.unwritten.items():
            with path.open("ab") as file:
                file.write(data[:size])
            self.unwritten[path] = data[size:]

    @contextlib.contextmanager
    def growing_input(self):
        def grow():
            while not done.wait(0.02):
                self.append(101)

        done, writer = threading.Event(), threading.Thread(target=grow)
        writer.start()
        try:
            yield
        finally:
            done.set()
            writer.join()

    def test_results_are_exact_while_copies_join_stop_crash_and_freeze(self):
        nodes = self.cluster.start(3)
        with self.growing_input():
            copies = [self.start(nodes[0], "--follow", rate=None)]
            self.await_work(copies)
            copies += [self.start(node, "--follow", rate=None) for node in nodes[1:]]
            self.await_work(copies)
            self.stop(copies.pop())
            self.await_work(copies)
            self.assertEqual(self.repeated_rows(), 0)

            self.trap(copies[0], "commit")
            copies[0].kill()
            copies[0] = self.start(nodes[0], "--follow", rate=None)
            self.await_work(copies)

            self.trap(copies[0], "commit")
            nodes[0].freeze()
            self.await_work(copies[1:])
            nodes[0].signal(signal.SIGCONT)
            copies[0].send_signal(signal.SIGCONT)
            self.await_message(copies[0], "rolling back")
            self.await_work(copies)
        self.assertGreater(self.repeated_rows(), 0)

        self.append(sys.maxsize)
        self.assert_fails(self.start(nodes[2]), "other copies run this job with --follow")
        for copy in copies:
            self.stop(copy)
        self.finish(nodes)
        self.assert_exact()
        self.assert_fails(self.start(nodes[0], "--follow"), "has already run without --follow")

    def test_idle_job_names_the_file_and_writes_nothing(self):
        node = self.cluster.node(1).start()
        self.append(50_000)
        del self.unwritten[self.input / "3.csv"]
        self.append(50_000)
        copy = self.start(node, "--follow", rate=None)
        self.await_message(copy, "results wait until input/3.csv has a row after")
        self.assertTrue(self.consume())
        self.assertEqual(self.results - self.expected, {})

        # The message has taken five seconds, in which the last commit must not have been repeated.
        for folder in "job", "parts":
            self.assertGreater(time.time() - (self.store / folder).stat().st_mtime, 1)

    def test_changes_other_than_growth_are_refused(self):
        node = self.cluster.node(1).start()
        path, new = self.input / "a.csv", self.input / "b.csv"
        for other in self.unwritten:
            other.unlink()
        rows = b"0,auction,1,7\n1,bid,1,5\n20000,bid,1,6\n"
        path.write_bytes(rows)

        def start():
            copy = self.start(node, "--follow")
            self.await_message(copy, "continuing")
            return copy

        copy = start()
        wait_until("the copy publishes a result", self.consume)
        path.write_bytes(rows.replace(b",5", b",9") + b"30000,bid,1,1\n")
        self.assert_fails(copy, "a.csv has changed in the part that the job has already read")
        for options in ["--follow"], []:
            self.assert_fails(self.start(node, *options), "a.csv has changed in the part")
        path.write_bytes(rows + b"20001,bid,1,10")

        copy = start()
        new.touch()
        self.assert_fails(copy, "b.csv is new")
        self.assert_fails(self.start(node, "--follow"), "belongs to another input")
        new.unlink()
        self.finish([node])
        self.assertCountEqual(self.results.elements(), ["0,7,1,5", "20000,7,2,16"])


class FutureRows(Auctions):
    """Two sellers each have a file, with an auction and a bid in every second."""

    SOON, TOMORROW = 45, 86_400

    def setUp(self):
        super().setUp()
        self.compile()
        self.nodes = self.cluster.start(2)
        for seller in 1, 2:
            self.append(seller, range(21))

    def append(self, seller, seconds, future=()):
        """Adds bids without an effect at the times in `future`, and then the ordinary rows."""
        lines = [f"{second}000,bid,0,1\n" for second in future]
        for second in seconds:
            lines += [f"{second}000,auction,{seller}{second},{seller}\n",
                      f"{second}000,bid,{seller}{second},5\n"]
        with (self.input / f"{seller}.csv").open("a") as file:
            file.write("".join(lines))

    def correct(self, future, second):
        path = self.input / "1.csv"
        for wrong in future:
            path.write_text(path.read_text().replace(f"{wrong}000,bid,0,", f"{second}000,bid,0,"))

    def follow(self, count):
        return [self.start(node, "--follow", "--copies", str(count), rate=None)
                for node in self.nodes[:count]]

    def await_windows(self, end):
        def are_published():
            self.consume()
            return self.results == self.windows(end)

        wait_until(f"the windows before second {end} are published", are_published)

    def windows(self, end):
        return collections.Counter(f"{start * 1000},{seller},10,50"
                                   for start in range(0, end, 10) for seller in (1, 2))

    def assert_correctable(self, copies, future, second):
        for copy in copies:
            self.assert_fails(copy, "but this one is older than the previous")
            self.assertIn("input/1.csv:", copy.said())
        self.correct(future, second)
        self.finish(self.nodes[:1])
        self.assertEqual(self.results, self.windows(40))

    def test_rows_behind_a_future_row_are_checked_before_a_commit(self):
        future = [self.SOON, self.SOON + 1]
        self.append(1, range(21, 40), future)
        self.append(2, range(21, 40))
        self.assert_correctable(self.follow(1), future, 21)

    def check_correction_after_a_commit(self, future):
        """The job commits while the future rows end their file, but does not pass second 30."""
        self.append(1, range(21, 31))
        self.append(1, [], future)
        self.append(2, range(21, 31))
        copies = self.follow(2)
        self.await_windows(30)
        self.append(1, range(31, 40))
        self.append(2, range(31, 40))
        self.assert_correctable(copies, future, 30)

    def test_last_row_can_be_corrected_after_a_commit(self):
        self.check_correction_after_a_commit([self.SOON])

    def test_rows_that_leap_ahead_can_be_corrected_after_a_commit(self):
        self.check_correction_after_a_commit([self.TOMORROW, self.TOMORROW + 1])

    def test_late_successor_reports_incomplete_results_also_after_restarts(self):
        self.append(1, [], [self.TOMORROW])
        self.append(2, range(21, 31))
        copies = self.follow(2)
        wait_until("a window is published without the rest of 1.csv",
                   lambda: self.consume() and "20000,1,1,5" in self.results)
        self.append(1, range(21, 31))
        for copy in copies:
            self.assert_fails(copy, "results may be incomplete")
        self.assert_fails(self.start(self.nodes[0]), "results may be incomplete")

        self.correct([self.TOMORROW], 21)
        for options in ["--follow"], []:
            self.assert_fails(self.start(self.nodes[0], *options), "results may be incomplete")
        self.assertFalse(self.consume())


class Store(Auctions):
    def setUp(self):
        super().setUp()
        self.compile()
        self.generate()
        self.nodes = [self.cluster.node(number, seeds=[]).start() for number in (1, 2)]

    def test_copy_that_wakes_in_an_emptied_store_leaves_the_new_job_alone(self):
        old = self.start(self.nodes[0])
        self.await_work([old])
        self.trap(old, "publish")
        for folder in self.store.iterdir():
            shutil.rmtree(folder)
        self.results.clear()
        new = self.start(self.nodes[1])
        self.await_work([new])
        self.stop(new)
        (self.store / "parts/1-7-0.state").touch()  # A job of release 0.12 names its parts so.
        files = set(self.store.rglob("*"))

        old.send_signal(signal.SIGCONT)
        self.assert_fails(old, "now belongs to another job")
        self.assertEqual(set(self.store.rglob("*")), files)
        self.finish(self.nodes[1:])
        self.assert_exact()

    def test_abandoned_snapshots_are_deleted_behind_a_fence(self):
        sleeper = self.start(self.nodes[0])
        self.await_work([sleeper])
        self.trap(sleeper, "commit")
        for _ in range(2):
            copy = self.start(self.nodes[1])
            self.trap(copy, "commit")
            copy.kill()
        self.assertEqual(len(list(self.store.glob("parts/*.state"))), 4)

        sweeper = self.start(self.nodes[1], rate=1)
        self.await_message(sweeper, "deleted the parts of abandoned snapshots")
        sweeper.kill()
        self.assertLessEqual(len(list(self.store.glob("parts/*.state"))), 2)
        sleeper.send_signal(signal.SIGCONT)
        self.await_message(sleeper, "rolling back: other copies have committed first")
        self.stop(sleeper)
        self.finish(self.nodes[:1])
        self.assert_exact()

    def test_job_runs_without_the_migration(self):
        for name in "migration.c", "migration.h":
            (self.folder / name).unlink()
        self.edit("main.c", '#include "migration.h"', "")
        self.edit("main.c", "migration_run(&job.store, input);", "")
        self.compile()
        self.finish(self.nodes[:1])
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
        self.edit("store.c", FENCE, NO_FENCE)
        self.wake_outdated_commit()
        self.assertGreater(max(self.results.values()), 1)


class Mistakes(Auctions):
    def setUp(self):
        super().setUp()
        self.compile()
        self.node = self.cluster.node(1).start()

    def assert_refused(self, cause):
        self.assert_fails(self.start(self.node), cause)

    def test_compressed_or_rotated_file_among_the_input_is_refused(self):
        (self.input / "1.csv").touch()
        for name in "3.csv.gz", "1.csv.bz2", "3.CSV.XZ", "3.csv.lz4", "3.zip", "3.tsv", "1.csv.12":
            with self.subTest(name=name):
                (self.input / name).touch()
                self.assert_refused(f"input/{name} looks like input")
                (self.input / name).unlink()

    def test_checksums_and_other_files_among_the_input_are_ignored(self):
        (self.input / "1.csv").write_text("0,auction,1,7\n1,bid,1,5\n")
        for name in "README", "1.csv.md5", "1.csv.sha256", "1.csv.bak", "2.csv.1.gz.md5":
            (self.input / name).write_text("2,bid,1,6\n")
        self.finish([self.node])
        self.assertCountEqual(self.results.elements(), ["0,7,1,5"])

    def test_store_that_cannot_sync_directories_works(self):
        (self.folder / "sync.c").write_text(NO_DIRECTORY_SYNC)
        self.compile("-Wl,--wrap=fsync")
        (self.input / "a.csv").write_text("0,auction,1,7\n1,bid,1,5\n")
        copy = self.start(self.node)
        self.assertEqual(copy.wait(LIMIT_S), 0, copy.said())
        self.assertIn("a directory was not synced", copy.said())
        self.consume()
        self.assertCountEqual(self.results.elements(), ["0,7,1,5"])

    def test_expired_row_fails_the_job_also_after_a_restart(self):
        self.edit("query.c", "row->time - row->time % WINDOW_MS", "match->time")
        self.compile()
        path = self.input / "a.csv"
        path.write_text("0,auction,1,7\n1,bid,1,5\n20000,auction,2,7\n")
        copy = self.start(self.node, "--follow")
        wait_until("the copy publishes a result", self.consume)
        self.stop(copy)
        with path.open("a") as file:
            file.write("30000,bid,1,5\n")
        self.assert_refused("a row with the time 0 to a table whose rows before 10001 have expired")

    def test_query_that_replaces_its_rows_is_exact(self):
        self.edit("query.c", """old->sum.total += row->sum.total;
        return;""", """old->sum.total += row->sum.total;
        table_remove(sums, old);
        struct row replacement = *old;
        table_add(sums, &replacement);
        return;""")
        self.compile()
        self.generate()
        self.finish([self.node])
        self.assert_exact()

    def test_query_that_refills_its_table_is_exact(self):
        self.edit("query.c", "#include <inttypes.h>", "#include <inttypes.h>\n#include <stdlib.h>")
        self.edit("query.c", "table_expire(&tables[AUCTION], AUCTION_MS, watermark);", """
            struct table *auctions = &tables[AUCTION];
            struct row *kept = resize(NULL, auctions->count, sizeof(struct row));
            size_t count = 0;

            for (struct row *row = table_first(auctions); row; row = table_next(auctions, row)) {
                if (row->time + AUCTION_MS > watermark) {
                    kept[count++] = *row;
                }
            }
            table_truncate(auctions);
            table_add_all(auctions, kept, count);
            free(kept);""")
        self.compile()
        self.generate()
        self.finish([self.node])
        self.assert_exact()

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

    def test_store_refuses_another_input_or_program(self):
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
        self.edit("query.c", "WINDOW_MS 10000", "WINDOW_MS 20000")
        self.compile()
        self.assert_refused("was written by another executable")
        self.edit("query.c", "WINDOW_MS 20000", "WINDOW_MS 10000")
        self.compile("-g")
        (mark,) = self.store.glob("job/program-*")
        self.assert_refused(f"delete store/job/{mark.name}")
        mark.unlink()
        self.finish([self.node])
        self.assert_exact()
