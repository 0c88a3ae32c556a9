"""Python's records that consist of several buffers, are lent, or are kept."""

import array
import asyncio
import ctypes
import gc
import importlib
import os
import random
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import weft
import weft.aio
from support import ROOT
from support.cluster import LIMIT_S
from support.embedded import OnEmbeddedNodes
from support.machine import needs
from support.peers import Handles, records, send_until_held
from support.programs import Shared

LARGE = 100_000  # An embedded node borrows a record of this size.
SIZES = 0, 1, 100, (16 << 10) - 1, 16 << 10, LARGE, 3 << 20


def random_bytes(size):
    return random.Random(size).randbytes(size)


def wipe(buffer):
    buffer[:] = bytes(len(buffer))


class Buffers(Shared, Handles):
    borrows = False

    def open_pair(self):
        return self.open_all(self.nodes[:2], copy=False)

    def open_for_tasks(self):
        """Returns an asyncio handle for node 1."""
        return weft.aio.Node(self.nodes[0].socket, LIMIT_S).peers(self.stage(), LIMIT_S, copy=False)

    def open_receiver(self):
        """Returns a handle for node 2, and a thread for its calls. No sender reads for it."""
        reader = ThreadPoolExecutor(1)
        self.addCleanup(reader.shutdown)
        peers = self.open(self.nodes[1], copy=False)
        reader.submit(peers.drain).result()
        return peers, reader

    def test_parts_of_any_kind_and_size_arrive_joined(self):
        one, two = self.open_pair()
        envelope = bytes.fromhex("ff 57 45 46 54 fe 00")
        for body in map(random_bytes, SIZES):
            for parts in ([], [body], (bytearray(b"head"), body, b""), [bytearray(body), body],
                          [memoryview(body)[1:], memoryview(body)[::2], array.array("H", [1, 2])],
                          [envelope[:3], envelope[3:], body], [b"x"] * 3000 + [body]):
                for node, receiver in (1, one), (2, two):
                    one.send_to(node, parts)
                    self.assertTrue(bytes(*records(receiver, 1)) == b"".join(map(bytes, parts)))
        one.send_to(2, ["naï", b"ve"])
        self.assertEqual(records(two, 1), ["naïve".encode()])

    def test_wrong_parts_are_refused_and_their_buffers_are_released(self):
        one, two = self.open_pair()
        head, objects = bytearray(4), memoryview((ctypes.py_object * 1)())
        for error, text, parts in ((TypeError, "a part of the record must be", [head, 7]),
                                   (TypeError, "not list", [head, [b"x"]]),
                                   (TypeError, "array of objects", [head, objects]),
                                   (ValueError, "too long", [head, bytes(16 << 20)])):
            try:
                one.send_to(2, parts)
                self.fail(f"{text}: the record was sent")
            except error as refusal:
                self.assertIn(text, str(refusal))
                head.append(0)  # This fails while the traceback has a view of the buffer.
        one.send_to(2, "first")
        self.assertEqual(records(two, 1), [b"first"])

    def test_buffers_may_change_while_their_records_are_queued(self):
        two, reader = self.open_receiver()
        one, body, expected = self.open(self.nodes[0]), random_bytes(LARGE), []
        one.send_to(2, "first")
        with self.assertRaises(TimeoutError):  # The latest records are then still queued.
            for number in range(10_000):
                head, large = bytearray(b"head"), bytearray(body)
                read_only = memoryview(large).toreadonly()
                parts = ([head, body], [large], [read_only], [b"head", read_only, body])[number % 4]
                one.send_to(2, parts, timeout=1)
                expected.append(b"".join(parts))
                wipe(head)
                wipe(large)
        received = reader.submit(records, two, 1 + len(expected)).result()
        self.assertTrue([*map(bytes, received)] == [b"first", *expected])

    def test_task_that_waits_sends_what_its_buffers_contained_when_it_began(self):
        two, reader = self.open_receiver()
        body = random_bytes(LARGE)
        before = sys.getrefcount(body)

        async def send():
            async with self.open_for_tasks() as one:
                await one.list(2)
                count, is_cancelled = 0, False
                while not is_cancelled and count < 10_000:
                    head, view = bytearray(b"head"), memoryview(body)
                    sending = asyncio.ensure_future(one.send_to(2, [head, view]))
                    await asyncio.sleep(0)
                    wipe(head)
                    view.release()
                    count += 1
                    if not (await asyncio.wait([sending], timeout=0.3))[0]:
                        behind = asyncio.ensure_future(one.send_to(2, [b"head", body]))
                        await asyncio.sleep(0.01)
                        is_cancelled = behind.cancel()
                        count += not is_cancelled
                self.assertTrue(is_cancelled)
                received = asyncio.wrap_future(reader.submit(records, two, count + 1))
                await sending
                await one.send_to(2, "last")
                return [*map(bytes, await received)]

        *received, last = asyncio.run(send())
        self.assertTrue(set(received) == {b"head" + body})
        self.assertEqual(last, b"last")
        gc.collect()
        self.assertEqual(sys.getrefcount(body), before)

    def test_every_loan_ends_with_a_failure_a_flush_or_a_close(self):
        two, reader = self.open_receiver()
        body = random_bytes(LARGE)
        before = sys.getrefcount(body)
        one = self.open(self.nodes[0])
        one.list(2)
        self.assertRaises((TimeoutError, weft.AbsentPeerError), one.send_to, 99, body, 0)
        self.assertEqual(sys.getrefcount(body), before)
        count = send_until_held(one, 2, body)
        self.assertEqual(sys.getrefcount(body) > before, self.borrows)
        reader.submit(records, two, count).result()
        one.flush()
        self.assertEqual(sys.getrefcount(body), before)
        send_until_held(one, 2, body)
        one.close()
        self.assertEqual(sys.getrefcount(body), before)

    def test_threads_lend_and_forward_records_at_once(self):
        one, two = self.open_pair()
        count, started = 100, threading.Barrier(4, timeout=LIMIT_S)

        def send(number):
            started.wait()
            for size in range(LARGE, LARGE + count):  # Only the loan keeps each record alive.
                one.send_to(2, bytes([number]) * size)

        def forward():
            started.wait()
            for _ in range(3 * count):
                two.send_to(1, records(two, 1))

        one.drain()
        with ThreadPoolExecutor(4) as pool:
            calls = [pool.submit(forward), *(pool.submit(send, number) for number in range(3))]
            sizes = [[], [], []]
            for _ in range(3 * count):
                record = bytes(*records(one, 1))
                sizes[record[0]].append(record.count(record[0]))
            for call in calls:
                call.result(LIMIT_S)
        self.assertEqual(sizes, [[*range(LARGE, LARGE + count)]] * 3)

    def test_kept_records_are_read_only_and_outlive_their_handle(self):
        one, two = self.open_pair()
        sent, kept = [*map(random_bytes, SIZES)], []
        for record in sent:
            one.send_to(2, record)
            kept += records(two, 1)
        for record in sent:
            one.send_to(2, record)
        one.flush()
        while len(kept) < 2 * len(sent):
            kept += [message.record for message in two.drain()]
        one.send_to(2, "unflushed")
        one.close()
        while (message := two.recv()).kind != "lost":
            pass
        self.assertIs(type(message.record), bytes)
        two.close()
        self.assertEqual({(type(record), record.readonly) for record in kept}, {(memoryview, True)})
        self.assertTrue([*map(bytes, kept)] == 2 * sent)

    def test_task_receives_and_drains_kept_records(self):
        two, _ = self.open_receiver()
        body = random_bytes(LARGE)

        async def receive():
            async with self.open_for_tasks() as one:
                two.list(2)
                for _ in range(3):
                    two.send_to(1, body)
                messages = [await one.recv(), await one.__anext__()]
                while len(messages) < 3:
                    messages += await one.drain()
                return [message.record for message in messages]

        for record in asyncio.run(asyncio.wait_for(receive(), LIMIT_S)):
            self.assertIs(type(record), memoryview)
            self.assertTrue(bytes(record) == body)

    @needs("readers")
    def test_numpy_and_arrow_wrap_a_kept_record_in_place(self):
        sys.path.insert(0, os.path.join(ROOT, "build/readers"))
        np, pa = map(importlib.import_module, ("numpy", "pyarrow"))
        one, two = self.open_pair()
        for count in 10, LARGE:
            values = np.arange(count)
            one.send_to(2, [values[:5], pa.py_buffer(values[5:])])
            (record,) = records(two, 1)
            wrapped, buffer = np.frombuffer(record, values.dtype), pa.py_buffer(record)
            del record
            self.assertEqual((wrapped.ctypes.data, buffer.address % 64), (buffer.address, 0))
            self.assertFalse(wrapped.flags.writeable or buffer.is_mutable)
            self.assertTrue(np.array_equal(wrapped, values))


class Embedded(OnEmbeddedNodes, Buffers):
    borrows = True
