"""The Python handle of a peer at real nodes: its calls, failures, threads, tasks and signals."""

import asyncio
import contextlib
import itertools
import os
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import weft
import weft.aio
from support import PYTHON_LIBRARY
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.peers import Handles, records
from support.process import areas
from support.programs import FAST, Shared, words
from weft import Barrier, Message

RETURNING = "recv", "__getitem__", "__del__"


class Basics(Shared, Handles):
    def test_records_and_barriers_arrive_in_order_with_their_sender(self):
        one, two = self.open_all(self.nodes[:2])
        self.assertEqual((two.id, two.list(), two.drain()), (2, [1, 2], []))
        one.send_to(2, "before")
        one.fan_out_barrier([1, 2], 7, 8, 9)
        one.send_to(2, bytearray(b"after"))
        barrier = Message("barrier", 1, b"", Barrier(7, 8, 9))
        self.assertEqual(list(itertools.islice(two, 3)),
                         [Message("record", 1, b"before"), barrier, Message("record", 1, b"after")])
        one.flush()
        self.assertEqual(one.drain(), [barrier])
        self.assertRaises(TimeoutError, two.recv, timeout=0)

    def test_only_a_clean_end_of_the_block_flushes(self):
        one, two = self.open_all(self.nodes[:2])
        with ThreadPoolExecutor() as pool, one:
            received = pool.submit(records, two, 1)
            one.send_to(2, "flushed")
        self.assertEqual(received.result(), [b"flushed"])
        with contextlib.suppress(KeyError), self.open(self.nodes[0]) as one:
            one.send_to(2, "dropped")
            self.assertEqual(records(two, 1), [b"dropped"])
            raise KeyError
        self.assertEqual(two.recv()[:2], ("lost", 1))

    def test_cancelled_tasks_lose_nothing(self):
        async def send(peers):
            for word in words(300):
                await peers.send_to(peers.id, word * 1000)
            await peers.fan_out_barrier(await peers.list(1), 1)

        async def main():
            node, received = await weft.aio.connect(self.nodes[0].socket), []
            async with node.peers(self.stage(), LIMIT_S) as peers:
                sending = asyncio.create_task(send(peers))
                for turns in range(100):
                    task = asyncio.create_task(peers.recv())
                    for _ in range(turns % 5):
                        await asyncio.sleep(0)
                    task.cancel()
                    with contextlib.suppress(asyncio.CancelledError):
                        received.append((await task).record)
                async for message in peers:
                    if message.kind == "barrier":
                        await peers.close()
                    else:
                        received.append(message.record)
                await sending
            return received

        self.assertEqual(asyncio.run(main()), [word * 1000 for word in words(300)])


class Limits(Shared, Handles):
    def test_longest_record_may_need_an_escape(self):
        one, two = self.open_all(self.nodes[:2])
        record = b"\xffWEFT\xfe\0\1".ljust(16 << 20)
        self.assertRaisesRegex(ValueError, "16 MiB", one.send_to, 2, record + b"x")
        one.send_to(2, record)
        self.assertTrue(records(two, 1) == [record])

    def test_fan_out_tells_absent_slow_and_healthy_peers_apart(self):
        one, _ = self.open_all(self.nodes[:2])
        with self.assertRaises(weft.PeerError) as raised:
            one.fan_out_barrier([99, 3, 2, 1], 1)
        self.assertEqual(set(raised.exception.failed), {3, 99})
        self.assertEqual(one.recv().barrier.checkpoint, 1)
        with self.assertRaisesRegex(weft.SendTimeoutError, "nothing was sent to node 2") as raised:
            for _ in range(100):
                one.send_to(2, bytes(16 << 20), timeout=1)
        self.assertEqual((raised.exception.failed, raised.exception.timed_out), ({}, [2]))
        with self.assertRaises(weft.PeerError) as raised:
            one.fan_out_barrier([3, 2, 1], 2, timeout=0)
        self.assertEqual((list(raised.exception.failed), raised.exception.timed_out), ([3], [2]))
        self.assertEqual(one.recv().barrier.checkpoint, 2)

    def test_program_that_only_sends_is_told_to_receive(self):
        peers, sent = self.open(self.nodes[0]), 0
        with self.assertRaisesRegex(TimeoutError, "receive them first"):
            while sent < 500:
                peers.send_to(1, bytes(1 << 20))
                sent += 1
        self.assertEqual(len(records(peers, sent)), sent)
        peers.flush()
        self.assertEqual(peers.drain(), [])


class Sharing(Shared, Handles):
    def test_threads_send_and_flush_while_one_receives(self):
        peers = self.open(self.nodes[0])

        def send(thread):
            for number in range(3000):
                peers.send_to(1, b"%d %500d" % (thread, number))
            peers.flush()

        with ThreadPoolExecutor(4) as pool:
            results = pool.map(send, range(4))
            received = [tuple(map(int, record.split())) for record in records(peers, 12000)]
            list(results)
        self.assertEqual(sorted(received, key=lambda pair: pair[0]),
                         list(itertools.product(range(4), range(3000))))

    def test_signal_handler_ends_the_loop_by_closing(self):
        peers = self.open(self.nodes[0])
        self.addCleanup(signal.signal, signal.SIGUSR1,
                        signal.signal(signal.SIGUSR1, lambda *_: peers.close()))
        threading.Timer(0.1, os.kill, (os.getpid(), signal.SIGUSR1)).start()
        self.assertEqual(list(peers), [])
        self.assertRaisesRegex(weft.WeftError, "closed", peers.send_to, 1, "late")

    def test_ctrl_c_at_any_line_neither_loses_nor_repeats_a_message(self):
        self.interrupt_each_line(0, weft.Peers.flush)

    def test_ctrl_c_at_any_line_is_as_harmless_with_shared_memory(self):
        self.interrupt_each_line(100_000, lambda _: None)
        self.assertGreater(areas(os.getpid()), 0)

    def interrupt_each_line(self, size, flush):
        peers, interrupted = self.open(self.nodes[0]), set()

        def interrupt_once(frame, event, _):
            # A signal as a message is returned is the same as one in the program. Python ignores
            # an exception in a finalizer.
            code = frame.f_code
            if PYTHON_LIBRARY not in code.co_filename or code.co_name in RETURNING:
                return None
            place = code, frame.f_lineno, frame.f_back.f_lineno
            if event == "line" and place not in interrupted:
                interrupted.add(place)
                raise KeyboardInterrupt
            return interrupt_once

        for number in range(2000):
            record, before = b"%*d" % (size, number), len(interrupted)
            received, is_sent = [], False
            with contextlib.suppress(KeyboardInterrupt):
                sys.settrace(interrupt_once)
                peers.send_to(*((1, record) if number % 2 else ("1", memoryview(record))))
                is_sent = True
                received.append(peers.recv())
                flush(peers)
            sys.settrace(None)
            peers.fan_out_barrier([1], number)
            flush(peers)
            received += itertools.takewhile(lambda message: message.kind != "barrier", peers)
            if is_sent or received:
                self.assertEqual(received, [Message("record", 1, record)])
            if len(interrupted) == before and number > 100:
                break
        self.assertGreater(len(interrupted), 10)

    def test_forked_child_is_refused_and_disturbs_nothing(self):
        peers = self.open(self.nodes[0])
        peers.send_to(1, "before")
        if (child := os.fork()) == 0:
            try:
                with peers:
                    self.assertRaisesRegex(weft.WeftError, "fork", peers.send_to, 1, "child")
                    self.assertRaisesRegex(weft.WeftError, "fork", peers.recv)
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        peers.send_to(1, "after")
        self.assertEqual(records(peers, 2), [b"before", b"after"])


class Restarts(ClusterTest, Handles):
    def test_next_send_reaches_a_peer_that_has_moved(self):
        nodes = self.start_nodes(2, **FAST)
        node = weft.connect(nodes[0].socket)
        for wrong in "nowhere", "", "x" * 1000:
            self.assertRaisesRegex(weft.WeftError, "address", node.register_peer, 2, wrong)
        node.register_peer(2, nodes[1].get("shuffle:addr"))
        one, two = self.open_all(nodes)
        one.send_to(2, "first")
        self.assertEqual(records(two, 1), [b"first"])
        one.send_to(2, "unread")
        nodes[1].restart()
        node.register_peer(2, nodes[1].get("shuffle:addr"))
        self.assertRaisesRegex(weft.StreamError, "local node has stopped", list, two)
        self.assertEqual(one.recv()[:2], ("reset", 2))
        self.assertRaisesRegex(weft.PeerError, "node 2 may have been lost", one.flush)
        two = self.open(nodes[1])
        wait_until("node 2 is a peer again", lambda: one.list() == two.list() == [1, 2])
        one.send_to(2, "second")
        self.assertEqual(two.recv()[:2], ("lost", 1))
        self.assertEqual(records(two, 1), [b"second"])
        one.flush()
