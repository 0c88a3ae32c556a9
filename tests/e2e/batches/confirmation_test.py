"""When a reader asks for its stored number, and what it does without a function that reads it."""

import asyncio
import contextlib
import glob

import weft
import weft.aio
from support.batches import Reports
from support.cluster import LIMIT_S, wait_until


class Reader(Reports):
    def setUp(self):
        super().setUp()
        self.directory = self.path("batches")
        self.node = weft.connect(self.nodes[0].socket)

    def open(self, after, **options):
        batches = self.node.batches(self.stage(), self.directory, after, 0, LIMIT_S, **options)
        self.addCleanup(batches.close)
        return batches

    def put(self, *records):
        for record in records:
            with self.node.source(self.stage(), timeout=LIMIT_S) as source:
                source.send(record)

    def expect_timeout(self, batches):
        batches.timeout = 0.01
        self.assertRaises(TimeoutError, next, batches)
        batches.timeout = LIMIT_S


class FunctionAsAfter(Reader):
    stored = 0
    reads = 0

    def read_number(self):
        self.reads += 1
        return self.stored

    def process_first(self, record, **options):
        batches = self.open(self.read_number, **options)

        def has_read():
            self.expect_timeout(batches)
            return self.reads

        wait_until("the reader has read its number", has_read)
        self.put(record)
        self.stored = next(batches).number
        return batches

    def test_idle_reader_neither_reads_its_number_nor_has_a_backlog(self):
        batches = self.process_first(b"one")
        self.await_report(self.directory, batches=1)
        self.expect_timeout(batches)
        self.await_report(self.directory, batches=0, bytes=0)
        self.assertEqual(self.reads, 1)
        self.put(b"two")
        self.assertEqual((list(next(batches)), self.reads), ([b"two"], 2))
        self.assertEqual(len(glob.glob(f"{self.directory}/*")), 1)

    def test_released_batch_does_not_detach_the_sink_of_a_full_directory(self):
        batches = self.process_first(b"one" * 100, max_bytes=10)
        self.expect_timeout(batches)
        self.put(b"two" * 100)  # A sink that detached would wait for the reader's next call.
        self.assertEqual(list(next(batches)), [b"two" * 100])

    def test_reader_makes_room_for_a_sink_that_has_detached(self):
        batches = self.process_first(b"one" * 100, max_bytes=10)
        self.spawn(self.nodes[0], "send", self.stage(), self.path("input", "two\n"))
        wait_until("the sink has detached", lambda: "detached" in str(self.status(1)))
        self.assertEqual(list(next(batches)), [b"two"])


class NumberAsAfter(Reader):
    def test_new_loop_after_an_exception_keeps_the_batch(self):
        batches = self.open(1)
        self.put(b"one")
        with contextlib.suppress(KeyError):
            for _ in enumerate(batches):
                raise KeyError
        for _ in range(2):
            self.assertRaisesRegex(weft.WeftError, "is kept, because KeyError", list, batches)
        batches.close()
        self.assertEqual(list(next(self.open(1))), [b"one"])

    def test_new_asyncio_loop_after_an_exception_keeps_the_batch(self):
        async def fail(batches):
            async for _ in batches:
                raise KeyError

        async def work():
            node = await weft.aio.connect(self.nodes[0].socket)
            async with node.batches(self.stage(), self.directory, 1, 0, LIMIT_S) as batches:
                await asyncio.to_thread(self.put, b"one")
                with contextlib.suppress(KeyError):
                    await fail(batches)
                with self.assertRaisesRegex(weft.WeftError, "is kept, because KeyError"):
                    await fail(batches)

        asyncio.run(work())

    def test_new_loop_continues_after_a_break_or_a_timeout(self):
        batches = self.open(1)
        self.put(b"one", b"two", b"three")
        seen = []
        for loop in (lambda: batches, lambda: (batch for batch in batches)):
            for batch in loop():
                seen += batch
                break
        with self.assertRaises(TimeoutError):
            for batch in batches:
                seen += batch
                batches.timeout = 0.01
        batches.timeout = LIMIT_S
        self.put(b"four")
        self.assertEqual([*seen, *next(iter(batches))], [b"one", b"two", b"three", b"four"])
