"""Waiting for a commit on an open source, in Python, asyncio and C."""

import asyncio
import signal
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import weft
import weft.aio
from support.c_programs import Program
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.process import freeze

THREADS, ROUNDS = 8, 5
MAY_STILL = "1 of 2 records are known to be committed, and the others may still be committed"
MAY_HAVE = "1 of 2 records are known to be committed, and the others may have been committed too"
AT_MOST_ONCE = "cannot wait for a commit, because .* has at-most-once sinks"


class WaitTest(ClusterTest):
    """One node, with an exactly-once sink for the stage `events`."""

    def setUp(self):
        super().setUp()
        self.node, = self.start_nodes(1)
        self.sink = self.spawn(self.node, "recv", "events", "--follow", "--commit-to",
                               self.path("out"), "--commit-interval", "50ms")

    def start_at_most_once_sink(self):
        self.spawn(self.node, "recv", "plain")


class BlockingWait(WaitTest):
    def source(self, stage="events", **options):
        source = weft.connect(self.node.socket).source(stage, timeout=30, **options)
        source.timeout = 30
        return source

    def test_threads_share_commits(self):
        commits = set()

        def send(number):
            for i in range(ROUNDS):
                before = source.sent
                source.send(f"{number}-{i}")
                source.wait_for_commit()
                self.assertGreater(source.acknowledged, before)

        # A waiting thread must be woken, and must not depend on its periodic check.
        with (mock.patch("weft._sources.source._CHECK_WITH_READER_S", 2 * LIMIT_S),
              self.source(on_mark=lambda mark: commits.add(mark.records)) as source,
              ThreadPoolExecutor(THREADS) as pool):
            source.timeout = 2 * LIMIT_S
            list(pool.map(send, range(THREADS), timeout=LIMIT_S))
            self.assertEqual(source.acknowledged, THREADS * ROUNDS)
        self.assertLess(len(commits), THREADS * ROUNDS / 2)

    def test_a_wait_blocks_no_send_and_a_timeout_leaves_the_source_usable(self):
        with self.source() as source, ThreadPoolExecutor(1) as pool:
            source.send("one")
            source.wait_for_commit()
            freeze(self.sink)
            source.send("two")
            waiting = pool.submit(source.wait_for_commit)
            with self.assertRaisesRegex(TimeoutError, MAY_STILL):
                source.wait_for_commit(0.2)
            source.send("three")
            source.flush(5)
            self.assertFalse(waiting.done())
            self.sink.send_signal(signal.SIGCONT)
            waiting.result()

    def test_acknowledged_advances_without_a_send(self):
        with self.source(name="gateway") as source:
            source.send("one")
            wait_until("the record is acknowledged", lambda: source.acknowledged == 1)

    def test_an_at_most_once_stage_is_an_error_that_does_not_fail_the_source(self):
        self.start_at_most_once_sink()
        with self.source("plain") as source:
            source.send("one")
            source.flush()
            weft.connect(self.node.socket).checkpoint()
            with self.assertRaisesRegex(weft.WeftError, AT_MOST_ONCE):
                source.wait_for_commit()
            self.assertEqual(source.acknowledged, 0)
        self.assertEqual(source.acknowledged, 1)

    def test_a_killed_node_fails_every_waiting_thread(self):
        with self.assertRaises(weft.StreamError), self.source() as source:
            source.send("one")
            source.wait_for_commit()
            freeze(self.sink)
            source.send("two")
            with ThreadPoolExecutor(3) as pool:
                waiting = [pool.submit(source.wait_for_commit) for _ in range(3)]
                wait_until("the threads wait", lambda: len(source._steps.commit_waiters) == 3)
                self.node.kill()
        for each in waiting:
            self.assertIn(MAY_HAVE, str(each.exception()))
            self.assertEqual(each.exception().records, 1)

    def test_a_key_function_can_wait_for_a_commit(self):
        def key(record):
            source.wait_for_commit()
            return record

        with self.source(key=key) as source:
            source.send("one")
            source.send("two")
            self.assertGreaterEqual(source.acknowledged, 1)

    def test_a_caller_that_holds_the_lock_reads_from_the_node_itself(self):
        with self.source() as source:
            source.send("one")
            source._lock.call(source.wait_for_commit, None)
            self.assertEqual(source.acknowledged, 1)

    def test_the_wait_works_if_no_thread_can_be_started(self):
        with (mock.patch("threading.Thread.start", side_effect=RuntimeError),
              self.source() as source):
            source.send("one")
            source.wait_for_commit()
            self.assertEqual(source.acknowledged, 1)

    def test_the_threads_of_a_discarded_source_exit(self):
        before = set(threading.enumerate())
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            source = self.source()
            source.send("one")
            source.wait_for_commit()
            del source
            wait_until("the threads exit", lambda: set(threading.enumerate()) <= before)


class AsyncioWait(WaitTest):
    def run_with_source(self, function, stage="events", **options):
        async def main():
            node = await weft.aio.connect(self.node.socket)
            async with node.source(stage, timeout=30, **options) as source:
                source.timeout = 30
                await function(source)

        asyncio.run(main())

    def test_tasks_share_commits(self):
        commits = set()

        async def send(source, number):
            for i in range(ROUNDS):
                await source.send(f"{number}-{i}" * 30000)  # This fills the socket.
                sent = source.sent
                await source.wait_for_commit()
                self.assertGreaterEqual(source.acknowledged, sent)

        self.run_with_source(
            lambda source: asyncio.gather(*(send(source, n) for n in range(THREADS))),
            on_mark=lambda mark: commits.add(mark.records))
        self.assertLess(len(commits), THREADS * ROUNDS / 2)

    def test_a_timeout_and_then_a_killed_node_report_what_is_committed(self):
        async def send(source):
            await source.send("one")
            await source.wait_for_commit()
            freeze(self.sink)
            await source.send("two")
            with self.assertRaisesRegex(asyncio.TimeoutError, MAY_STILL):
                await source.wait_for_commit(0.2)
            asyncio.get_running_loop().call_later(0.05, self.node.kill)
            await source.wait_for_commit()

        with self.assertRaisesRegex(weft.StreamError, MAY_HAVE):
            self.run_with_source(send)

    def test_an_at_most_once_stage_is_an_error_that_does_not_fail_the_source(self):
        async def send(source):
            await source.send("one")
            with self.assertRaisesRegex(weft.WeftError, AT_MOST_ONCE):
                await source.wait_for_commit()

        self.start_at_most_once_sink()
        self.run_with_source(send, "plain")


class CWait(WaitTest):
    def step(self, program, command):
        """Runs a command of the program `commits`, and returns its output."""
        count = len(program.lines())
        program.write(f"{command}\n".encode())
        return wait_until(command, lambda: program.lines()[count:], timeout=60)[0]

    def test_threads_share_commits(self):
        lines = Program(self, self.node, "threads", "events", THREADS, ROUNDS).wait()
        self.assertEqual(lines[0], f"acknowledged {THREADS * ROUNDS}")
        self.assertLess(int(lines[1].split()[1]), THREADS * ROUNDS / 2)

    def check_timeout_and_killed_node(self, mode):
        program = Program(self, self.node, "commits", "events", mode)
        self.step(program, "send")
        self.assertEqual(self.step(program, "wait 30000"), "0 1")
        freeze(self.sink)
        self.step(program, "send")
        self.assertRegex(self.step(program, "wait 200"), f"^2 1 .*; {MAY_STILL}$")
        timer = threading.Timer(0.2, self.node.kill)
        timer.start()
        failure = self.step(program, "wait 30000")
        timer.join()
        self.assertRegex(failure, f"^-1 1 the node closed .*; {MAY_HAVE}$")
        self.assertEqual(self.step(program, "wait 30000"), failure)

    def test_a_timeout_and_then_a_killed_node_report_what_is_committed(self):
        self.check_timeout_and_killed_node("alone")

    def test_a_shared_source_reports_a_timeout_and_a_killed_node_likewise(self):
        self.check_timeout_and_killed_node("shared")

    def test_acknowledged_advances_without_a_send(self):
        program = Program(self, self.node, "commits", "events", "alone")
        self.step(program, "send")
        wait_until("the record is acknowledged", lambda: self.step(program, "advance") == "0 1")

    def test_an_at_most_once_stage_is_an_error_that_does_not_fail_the_source(self):
        self.start_at_most_once_sink()
        program = Program(self, self.node, "commits", "plain", "alone")
        self.assertRegex(self.step(program, "wait 30000"), f"^-1 0 {AT_MOST_ONCE}")
        self.step(program, "send")
        self.assertEqual(self.step(program, "finish"), "0 1")
