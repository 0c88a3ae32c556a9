"""Acknowledgements, callbacks and resources of sinks in Python."""

import asyncio
import contextlib
import os
import threading

import weft
import weft.aio
from support.cluster import LIMIT_S, SharedClusterTest, wait_until
from support.groups import staying_level


class Sinks(SharedClusterTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.node = weft.connect(cls.nodes[0].socket)

    def in_thread(self, function, *arguments):
        def run():
            with contextlib.suppress(weft.WeftError):
                function(*arguments)

        thread = threading.Thread(target=run)
        thread.start()
        self.addCleanup(thread.join, LIMIT_S)
        return thread

    def has_sink(self, stage):
        return any(s["name"] == stage and s["sinks"] for s in self.node.info()["stages"])

    def sink_before_mark(self, stage, on_mark):
        """Returns a sink whose next read calls `on_mark`. The checkpoint's outcome closes it."""
        def close(outcome):
            sink.outcome = outcome.state
            sink.close()

        sink = self.node.sink(stage, on_mark=on_mark, on_outcome=close, timeout=LIMIT_S)
        wait_until("the node has the sink", lambda: self.has_sink(stage))
        self.in_thread(self.node.checkpoint)
        return sink

    def test_close_acknowledges_all_but_the_last_record_or_list(self):
        for stage, takes_list in ("last-record", False), ("last-list", True):
            sink = self.node.sink(stage, timeout=LIMIT_S)
            source = self.node.source(stage, timeout=LIMIT_S)
            source.send_many(["a", "b", "c", "d", "e"])
            source.flush()
            self.assertEqual([next(sink), next(sink)], [b"a", b"b"])
            self.assertIn(b"c", next(sink.batches()) if takes_list else next(sink))
            sink.close()
            with self.assertRaisesRegex(weft.StreamError, "the sink is closed") as closed:
                next(sink)
            self.assertEqual((closed.exception.records, sink.sender), (2, 1))
            self.assertRaises(weft.StreamError, source.close)
            self.assertEqual(source.acknowledged, 2)

    def test_checkpoint_does_not_wait_for_the_records_after_its_mark(self):
        source_marks, outcomes = [], []
        with self.node.sink("ahead", timeout=LIMIT_S) as sink:
            source = self.node.source("ahead", on_mark=source_marks.append)
            self.in_thread(lambda: outcomes.append(self.node.checkpoint()["outcome"]))
            wait_until("the source has the mark", lambda: source.flush() or source_marks)
            for _ in range(20):
                source.send("after")
                source.flush()
            self.assertEqual(next(sink), b"after")
            wait_until("the checkpoint ends", lambda: outcomes)
            self.assertEqual(outcomes, ["committed"])
            self.in_thread(source.close)
            self.assertEqual(len(list(sink)), 19)

    def test_callbacks_of_a_source_neither_nest_nor_follow_a_failed_one(self):
        calls = []

        def on_mark(_):
            calls.append("begin")
            source.flush()
            calls.append("end")
            if len(calls) == 4:
                raise KeyError

        self.in_thread(list, self.node.sink("callbacks"))
        source = self.node.source("callbacks", on_mark=on_mark)
        for _ in range(4):
            self.assertEqual(self.node.checkpoint()["outcome"], "committed")
        with self.assertRaises(KeyError):
            wait_until("a callback fails", source.flush)
        self.assertRaises(weft.StreamError, source.flush)
        self.assertEqual(calls, ["begin", "end"] * 2)

    def test_callback_cannot_read_from_its_sink(self):
        sink = self.sink_before_mark("reads", lambda _: next(sink))
        self.assertRaisesRegex(weft.WeftError, "must not read from that sink", next, sink)
        self.assertRaisesRegex(weft.StreamError, "interrupted by WeftError", next, sink)

    def test_callback_can_close_its_sink(self):
        sink = self.sink_before_mark("closes", lambda _: sink.close())
        self.assertRaisesRegex(weft.StreamError, "the sink is closed", next, sink)

    def test_close_does_not_wait_for_the_callback_of_another_thread(self):
        has_begun, may_return = threading.Event(), threading.Event()
        sink = self.sink_before_mark("stuck", lambda _: (has_begun.set(), may_return.wait(LIMIT_S)))
        self.in_thread(list, sink)
        self.addCleanup(may_return.set)
        self.assertTrue(has_begun.wait(LIMIT_S))
        sink.close()
        wait_until("the node has lost the sink", lambda: not self.has_sink("stuck"))

    def test_fork_in_a_callback_leaves_the_sink_to_the_parent(self):
        codes = []

        def fork(_):
            if (child := os.fork()) == 0:
                os._exit(0)
            codes.append(os.waitpid(child, 0)[1])

        sink = self.sink_before_mark("fork", fork)
        self.assertRaisesRegex(weft.StreamError, "the sink is closed", next, sink)
        self.assertEqual((codes, sink.outcome), ([0], "committed"))

    def test_sink_without_references_is_closed(self):
        sink = self.node.sink("dropped")
        wait_until("the node has the sink", lambda: self.has_sink("dropped"))
        del sink
        wait_until("the node has lost the sink", lambda: not self.has_sink("dropped"))

    def test_tasks_share_a_sink(self):
        async def read(sink):
            return [record async for record in sink]

        async def story():
            async with (await weft.aio.connect(self.node.path)).sink("tasks") as sink:
                self.in_thread(self.send, "tasks", records)
                return await asyncio.wait_for(asyncio.gather(read(sink), read(sink)), LIMIT_S)

        records = [b"%06d" % number for number in range(100_000)]
        first, second = asyncio.run(story())
        self.assertTrue(sorted(first + second) == records)

    def send(self, stage, records):
        with self.node.source(stage, timeout=LIMIT_S) as source:
            source.send_many(records)

    def test_memory_and_descriptors_stay_level(self):
        for turn in staying_level(self, 10):
            sender = self.in_thread(self.send, f"level-{turn}", [bytes(20)] * 100_000)
            with self.node.sink(f"level-{turn}", timeout=LIMIT_S) as sink:
                count = sum(map(len, sink.batches())) if turn % 2 else sum(1 for _ in sink)
            sender.join(LIMIT_S)
            self.assertEqual(count, 100_000)
        for _ in staying_level(self, 2000):
            with self.node.sink("reopened", timeout=0) as sink:
                self.assertRaises((TimeoutError, weft.StreamError), next, sink)
