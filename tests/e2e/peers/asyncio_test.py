"""The peers of weft.aio. Most tests also run on uvloop."""

import asyncio
import collections
import contextlib
import functools
import gc
import itertools
import os
import random
import socket
import sys
import threading
import time
import warnings
import weakref
from unittest import mock

import weft
import weft.aio
from support import ROOT
from support.cluster import LIMIT_S, ClusterTest
from support.machine import needs
from support.peers import Handles
from support.programs import FAST, Shared
from weft._peers import tasks as task_calls

RECORD, RECORDS = bytes(30_000), 600  # These are 18 MB, which is far more than all buffers hold.


def story(test):
    """Runs an asynchronous test in a new event loop, and closes its handles."""
    @functools.wraps(test)
    def run(self):
        async def main():
            self.handles, errors = [], []
            asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))
            try:
                await asyncio.wait_for(test(self), 4 * LIMIT_S)
            finally:
                for peers in self.handles:
                    await peers.close()
            self.assertEqual(errors, [])

        with contextlib.closing(self.new_loop()) as loop:
            loop.run_until_complete(main())
    return run


async def send_many(peers, node, count=RECORDS, record=RECORD):
    for _ in range(count):
        await peers.send_to(node, record)


async def receive(peers, count=RECORDS):
    messages = [await peers.recv() for _ in range(count)]
    assert {message.kind for message in messages} == {"record"}, messages
    return [message.record for message in messages]


async def fill_stream(peers, node, record=RECORD):
    """Returns how many records were accepted before a send waited for half a second."""
    await peers.send_to(node, record)
    for count in itertools.count(1):
        try:
            await peers.send_to(node, record, timeout=0.5)
        except TimeoutError:
            return count


class Tasks(Handles):
    new_loop = staticmethod(asyncio.new_event_loop)

    def handle(self, node, stage="", **options):
        peers = weft.aio.Node(node.socket, LIMIT_S).peers(self.stage() + stage, LIMIT_S, **options)
        self.handles.append(peers)
        return peers

    async def mesh(self, count, stage="", **options):
        handles = [self.handle(node, stage, **options) for node in self.nodes[:count]]
        await asyncio.gather(*(peers.list(count) for peers in handles))
        return handles


@needs("asyncio")
class OnUvloop:
    @staticmethod
    def new_loop():
        sys.path.append(f"{ROOT}/build/asyncio")
        import uvloop

        return uvloop.new_event_loop()


class Flow(Shared, Tasks):
    usual_seconds = 20
    slots = 2

    @story
    async def test_peers_send_18_mb_to_each_other_before_they_read_a_bounded_queue(self):
        async def forward(peers, queue):
            async for message in peers:
                await queue.put(message)

        async def run(peers):
            queue = asyncio.Queue(2)
            receiver = asyncio.create_task(forward(peers, queue))
            for _, node in itertools.product(range(RECORDS), (1, 2, 3)):
                await peers.send_to(node, RECORD)
            senders = collections.Counter([(await queue.get()).sender for _ in range(3 * RECORDS)])
            receiver.cancel()
            return senders

        for senders in await asyncio.gather(*map(run, await self.mesh(3))):
            self.assertEqual(senders, {1: RECORDS, 2: RECORDS, 3: RECORDS})

    @story
    async def test_send_to_an_idle_peer_does_not_wait_for_the_own_busy_receiver(self):
        one, two, three = await self.mesh(3)
        await fill_stream(three, 1)
        await asyncio.gather(send_many(one, 2), receive(two))

    @story
    async def test_waiting_sends_keep_the_order_and_contents_of_their_calls(self):
        one, two = await self.mesh(2)
        count, buffer = await fill_stream(one, 2), bytearray(4)
        sends = []
        for number in range(2000):
            buffer[:] = b"%4d" % number
            sends.append(asyncio.create_task(one.send_to(2, buffer)))
            await asyncio.sleep(0)
        self.assertEqual([*map(int, (await receive(two, count + 2000))[count:])], [*range(2000)])
        await asyncio.gather(*sends)

    @story
    async def test_busy_tasks_let_others_run_and_still_keep_their_order(self):
        (one,), numbers, turns = await self.mesh(1), itertools.count(), []

        async def send(name):
            while (number := next(numbers)) < 100:
                await one.send_to(1, str(number))
                turns.append(name)
                time.sleep(0.003)

        await asyncio.gather(send("a"), send("b"))
        self.assertEqual([*map(int, await receive(one, 100))], [*range(100)])
        self.assertEqual({*turns}, {"a", "b"})

    @story
    async def test_sends_do_not_time_out_only_because_earlier_tasks_have_not_run(self):
        (one,) = await self.mesh(1)

        async def stall():
            time.sleep(0.2)
            await asyncio.sleep(0)
            time.sleep(1.1)  # The sends are overdue by now.

        async def send_without_waiting():
            for _ in range(50):
                await one.send_to(1, "x", timeout=0)
                time.sleep(0.001)

        await one.send_to(1, "opens the stream")
        await asyncio.gather(send_without_waiting(), send_without_waiting())
        time.sleep(0.01)  # This ends the task's turn, so the next sends all wait in line.
        others = asyncio.gather(*(one.send_to(1, "x", timeout=0.1) for _ in range(1000)), stall())
        await one.send_to(1, "x")
        await others
        await receive(one, 1102)

    @story
    async def test_call_from_another_thread_wakes_the_receiver(self):
        (one,) = await self.mesh(1)

        async def send():
            await one.send_to(1, "from a thread")
            await one.flush()

        for _ in range(20):
            pending = asyncio.create_task(one.recv())
            await asyncio.sleep(0)
            thread = threading.Thread(target=asyncio.run, args=(send(),))
            thread.start()
            self.assertEqual((await pending).record, b"from a thread")
            await asyncio.to_thread(thread.join)

    @story
    async def test_tasks_keep_the_pace_of_their_receiver(self):
        (one, two), sent = await self.mesh(2, pace=True), 0

        async def send():
            nonlocal sent
            while True:
                await one.send_to(2, bytes(100), timeout=LIMIT_S)
                sent += 1

        tasks = [asyncio.create_task(send()) for _ in range(8)]
        for _ in range(200):
            await two.recv(timeout=9)  # After ten seconds, the senders would ignore the pace.
            await asyncio.sleep(0.005)
        self.assertLess(sent, 2000)  # Without a pace, the buffers hold over 20,000.
        for task in tasks:
            self.assertTrue(task.cancel())
        await asyncio.wait(tasks)

    @story
    async def test_pending_receive_is_woken_by_a_resume_a_departure_and_its_own_leave(self):
        one, two, three = await self.mesh(3, align=True, watch=True)
        self.assertEqual([(await two.recv()).kind for _ in range(3)], ["joined"] * 3)
        await one.fan_out_barrier([2], 7)
        await one.send_to(2, "after")
        self.assertEqual((await two.recv()).barrier.checkpoint, 7)
        await asyncio.gather(one.flush(), two.list(), self.expect_silence(two))
        for cause, expected in (two.resume, ("record", 1)), (three.leave, ("left", 3)):
            pending = asyncio.create_task(two.recv())
            await asyncio.sleep(0.05)
            await cause()
            self.assertEqual((await pending)[:2], expected)
        asyncio.get_running_loop().call_later(0.05, asyncio.ensure_future, two.leave())
        self.assertLessEqual({message.kind async for message in two}, {"left"})

    async def expect_silence(self, peers):
        with self.assertRaises(TimeoutError):
            await peers.recv(0.5)

    @story
    async def test_relay_through_two_stages_finishes(self):
        first, second = await self.mesh(3), await self.mesh(3, ".next")

        async def relay():
            for _ in range(RECORDS):
                await second[1].send_to(3, (await first[1].recv()).record)

        await asyncio.gather(send_many(first[0], 2), relay(), receive(second[2]))

    @story
    async def test_cycle_through_two_stages_finishes(self):
        first, second = await self.mesh(2), await self.mesh(2, ".next")

        async def cross(outlet, node, inlet):
            early = await inlet.drain()
            await send_many(outlet, node, RECORDS // 3)
            await receive(inlet, RECORDS // 3 - len(early))

        await asyncio.gather(cross(first[0], 2, second[0]), cross(second[1], 1, first[1]))

    @story
    async def test_flush_ends_while_other_tasks_send(self):
        one, two = await self.mesh(2)
        tasks = [asyncio.create_task(send_many(one, 2, 10**9, bytes(1000))) for _ in range(8)]
        received = 0

        async def count():
            nonlocal received
            async for _ in two:
                received += 1

        tasks.append(asyncio.create_task(count()))
        for flushes in itertools.count():
            await one.flush()
            if flushes >= 20 and received >= 10_000:
                break
        for task in tasks:
            self.assertTrue(task.cancel())
        await asyncio.wait(tasks)

    @story
    async def test_each_task_that_has_sent_is_told_once_of_a_loss(self):
        """The receiver's handle is a blocking one, because the event loop could read another."""
        one, two = self.handle(self.nodes[0]), self.open(self.nodes[1])
        is_closed = asyncio.Event()

        async def send_and_flush(turn):
            await one.send_to(2, "unread")
            await is_closed.wait()
            await asyncio.sleep(turn / 50)
            with self.assertRaises(weft.LostMessagesError) as raised:
                await one.flush()
            self.assertEqual([*raised.exception.failed], [2])
            await one.flush()

        await one.list(2)
        await one.send_to(2, "opens the stream")
        tasks = asyncio.gather(*map(send_and_flush, range(8)))
        await asyncio.sleep(0.1)
        two.close()
        is_closed.set()
        await tasks
        await asyncio.create_task(one.flush())


class FlowOnUvloop(OnUvloop, Flow):
    is_release_check = True  # CI runs the example service on uvloop.


class Cancellations(Shared, Tasks):
    usual_seconds = 20
    slots = 3
    count = 10_000

    @story
    async def test_cancelled_calls_lose_repeat_and_deliver_nothing(self):
        (one, two), chance, cancelled = await self.mesh(2), random.Random(1), collections.Counter()

        async def attempt(kind, call):
            """Returns the finished task, or None if it was cancelled after a few passes."""
            task = asyncio.create_task(call)
            for _ in range(1 + chance.randrange(4)):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            cancelled[kind] += task.cancelled()
            return None if task.cancelled() else task

        async def send(name):
            number = 0
            while cancelled["send"] < self.count or cancelled["recv"] < self.count // 10:
                before = cancelled["recv"]
                while cancelled["send"] >= self.count and cancelled["recv"] == before:
                    await asyncio.sleep(0.02)  # The receiver catches up, and has to wait too.
                if chance.randrange(8) == 0:
                    task = await attempt("barrier", one.fan_out_barrier([2], name, number))
                else:
                    task = await attempt("send", one.send_to(2, b"%d %30000d" % (name, number)))
                number += task is not None and task.result() is None
            await one.send_to(2, b"%d %d end" % (name, number))

        async def check():
            expected, stopped = collections.Counter(), 0
            while stopped < 16:
                if task := await attempt("recv", two.recv()):
                    message = task.result()
                    name, number = (message.barrier or [*map(int, message.record.split()[:2])])[:2]
                    self.assertEqual(number, expected[name])
                    expected[name] += 1
                    stopped += message.record.endswith(b"end")

        await asyncio.gather(check(), *map(send, range(16)))
        self.assertGreater(cancelled["barrier"], 100)


class ManyCancellations(Cancellations):
    is_release_check = True
    count = 100_000


class CancellationsOnUvloop(OnUvloop, ManyCancellations):
    pass


class Calls(Shared, Tasks):
    def test_both_interfaces_use_the_same_engine(self):
        self.assertEqual(weft.aio.Peers.engine, weft.Peers.engine)

    @story
    async def test_unread_message_wakes_nobody(self):
        one, two = await self.mesh(2)
        await one.send_to(2, "read")
        await receive(two, 1)
        await one.send_to(2, "unread")
        await asyncio.sleep(0.3)
        selector, passes = asyncio.get_running_loop()._selector, itertools.count()
        select = selector.select
        selector.select = lambda timeout: (next(passes), select(timeout))[1]
        await asyncio.sleep(0.5)
        self.assertLess(next(passes), 5)
        self.assertEqual(await receive(two, 1), [b"unread"])

    @story
    async def test_handle_connects_at_its_first_call(self):
        peers, unused = self.handle(self.nodes[0]), self.handle(self.nodes[1])
        self.assertRaisesRegex(weft.WeftError, "not known", lambda: peers.id)
        await asyncio.gather(*(peers.send_to("1", str(number)) for number in range(50)))
        self.assertEqual(peers.id, 1)
        self.assertEqual([*map(int, await receive(peers, 50))], [*range(50)])
        await unused.flush()
        await unused.resume()
        self.assertEqual(await peers.list(), [1])
        await peers.close()
        self.assertEqual(peers.id, 1)

    @story
    async def test_calls_that_wait_for_a_restart_keep_their_order(self):
        answers = iter([True] * 3)

        def is_stopping(_):
            yield from ()
            return next(answers, False)

        with (mock.patch("weft._streams.requests._is_stopping", is_stopping),
              mock.patch.dict("weft._streams.requests._restart_waits", {self.nodes[0].socket: 10})):
            peers = self.handle(self.nodes[0])
            sends = asyncio.gather(*(peers.send_to(1, str(number)) for number in range(20)))
            await asyncio.sleep(0)
            await peers.flush()
        self.assertEqual([int(message.record) for message in await peers.drain()], [*range(20)])
        await sends

    @story
    async def test_wrong_arguments_and_timeouts_raise_the_usual_errors(self):
        one, _ = await self.mesh(2)
        for error, text, call in [
            (ValueError, "node is 0", one.send_to(0, "x")),
            (TypeError, "must be a str or a buffer", one.send_to(2, 5)),
            (ValueError, "16 MiB", one.send_to(2, bytes((16 << 20) + 1))),
            (TypeError, "list of ids", one.fan_out_barrier("12", 1)),
            (ValueError, "checkpoint is -1", one.fan_out_barrier([1], -1)),
            (TypeError, "must be an integer", one.list("all")),
            (TimeoutError, "which has only 2", one.list(3, timeout=0.01)),
            (TimeoutError, "no message has arrived", one.recv(0)),
            (weft.AbsentPeerError, "nothing was sent to node 3", one.send_to(3, "x")),
        ]:
            with self.subTest(text), self.assertRaisesRegex(error, text):
                await call
        await fill_stream(one, 2)
        with self.assertRaises(weft.PeerError) as raised:
            await one.fan_out_barrier([3, 2, 1], 1, timeout=0.2)
        self.assertEqual(([*raised.exception.failed], raised.exception.timed_out), ([3], [2]))
        self.assertEqual([message.kind for message in [await one.recv()]], ["barrier"])

    @story
    async def test_close_ends_the_pending_calls_and_refuses_later_ones(self):
        one, _ = await self.mesh(2)
        await fill_stream(one, 2)
        calls = one.recv, one.flush, lambda: one.list(3), lambda: one.send_to(2, RECORD)
        pending = asyncio.gather(*(call() for call in calls), return_exceptions=True)
        await asyncio.sleep(0.05)
        await one.close()
        later = await asyncio.gather(one.drain(), *(call() for call in calls),
                                     return_exceptions=True)
        self.assertEqual({repr(error) for error in [*await pending, *later]},
                         {"WeftError('the handle is closed')"})
        await one.leave()
        await one.resume()
        self.assertEqual([message async for message in one], [])

    @story
    async def test_task_that_retries_a_failing_call_lets_the_others_run(self):
        (closed,) = await self.mesh(1)
        await closed.close()
        absent = weft.aio.Node(f"{self.nodes[0].socket}.absent", LIMIT_S).peers(self.stage())
        self.handles.append(absent)
        for call in closed.recv, closed.flush, lambda: closed.send_to(1, RECORD), absent.list:
            other, failures = asyncio.create_task(asyncio.sleep(0)), 0
            while not other.done():
                with self.assertRaises(weft.WeftError):
                    await call()
                failures += 1
                self.assertLess(failures, 100_000)

    def test_handle_moves_to_another_loop_and_closes_when_it_is_dropped(self):
        peers = weft.aio.Node(self.nodes[0].socket, LIMIT_S).peers(self.stage(), LIMIT_S)
        asyncio.run(peers.send_to(1, "first loop"))
        self.assertEqual(asyncio.run(peers.recv()).record, b"first loop")
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            del peers
            gc.collect()
        self.assertIn("ended without a flush", str(warned[0].message))

    def test_handle_does_not_keep_closed_loops(self):
        peers = weft.aio.Node(self.nodes[0].socket, LIMIT_S).peers(self.stage(), LIMIT_S)
        loops = weakref.WeakSet()

        async def ask():
            loops.add(asyncio.get_running_loop())
            await asyncio.gather(peers.recv(), peers.send_to(1, "question"))

        for _ in range(50):
            asyncio.run(ask())
        gc.collect()
        self.assertLessEqual(len(loops), 2)
        asyncio.run(peers.close())

    @story
    async def test_exception_of_a_signal_handler_loses_no_waking(self):
        one, two = await self.mesh(2)
        count, resolve, calls = await fill_stream(one, 2), task_calls._resolve, itertools.count()

        class Interrupt(Exception):
            pass

        def interrupt_every_other_call(waiter):
            if next(calls) % 2 == 0:
                raise Interrupt
            resolve(waiter)

        async def send():
            with contextlib.suppress(Interrupt):
                await one.send_to(2, "x")

        asyncio.get_running_loop().set_exception_handler(lambda *_: None)
        sends = asyncio.gather(*(send() for _ in range(100)))
        await asyncio.sleep(0)
        with mock.patch.object(task_calls, "_resolve", interrupt_every_other_call):
            await asyncio.gather(sends, receive(two, count))
        self.assertGreater(next(calls), 100)

        async def receive_the_rest():
            while (await two.recv()).record != b"end":
                pass

        await one.send_to(2, "end")
        await asyncio.gather(one.flush(), receive_the_rest())

    @story
    async def test_flush_serves_a_handle_whose_receiver_ends_while_it_waits(self):
        one, two = await self.mesh(2)

        async def receive_once_and_linger():
            await two.recv()
            await asyncio.sleep(1.5)

        receiver = asyncio.create_task(receive_once_and_linger())
        for record in "received", "read by the event loop", "unread":
            await one.send_to(2, record)
            await asyncio.sleep(0.1)
        await one.flush(timeout=8)
        await receiver

    @story
    async def test_only_the_first_waiting_task_serves_another_handle(self):
        (one, _), (idle,) = await self.mesh(2), await self.mesh(1, ".idle")
        await asyncio.create_task(idle.drain())
        await fill_stream(one, 2)
        sends = [asyncio.create_task(one.send_to(2, RECORD)) for _ in range(1000)]
        await asyncio.sleep(0.3)
        with mock.patch.object(task_calls, "_resolve", wraps=task_calls._resolve) as resolve:
            await asyncio.sleep(0.5)
        self.assertLess(resolve.call_count, 500)
        for send in sends:
            send.cancel()
        await asyncio.wait(sends)

    @story
    async def test_task_is_not_told_of_a_loss_that_was_reported_before_it_began_to_send(self):
        one, two = self.handle(self.nodes[0]), self.open(self.nodes[1])

        async def lose():
            await one.send_to(2, "unread")
            two.close()
            with self.assertRaises(weft.LostMessagesError):
                await one.flush()

        await one.list(2)
        await one.flush()
        await asyncio.create_task(lose())
        await one.send_to(1, "x")
        await one.flush()

    @story
    async def test_forked_child_is_refused_and_keeps_no_connection(self):
        def count_connections():
            count = 0
            for name in os.listdir("/proc/self/fd"):
                with contextlib.suppress(OSError):
                    if os.readlink(f"/proc/self/fd/{name}").startswith("socket:"):
                        with socket.socket(fileno=os.dup(int(name))) as link:
                            count += link.getpeername() == self.nodes[0].socket
            return count

        for _ in range(20):
            (peers,) = await self.mesh(1, f".{len(self.handles)}")
            await peers.send_to(1, bytes(1 << 20))
            await receive(peers, 1)
            pending = asyncio.create_task(peers.recv())
            await asyncio.sleep(0)
            self.assertEqual(count_connections(), 2)
            if (child := os.fork()) == 0:
                try:
                    kept = count_connections()
                    with self.assertRaisesRegex(weft.WeftError, "after the fork"):
                        asyncio.run(peers.send_to(1, "child"))
                    os._exit(int(kept > 0))
                finally:
                    os._exit(2)
            self.assertEqual(os.waitpid(child, 0)[1], 0)
            await peers.send_to(1, "parent")
            self.assertEqual((await pending).record, b"parent")
            await peers.close()


class DeadNode(ClusterTest, Tasks):
    @story
    async def test_pending_and_later_calls_learn_that_the_node_has_stopped(self):
        self.nodes = [self.start_node(1, **FAST)]
        (peers,) = await self.mesh(1)
        pending = asyncio.gather(peers.recv(), peers.recv(), peers.list(2), return_exceptions=True)
        await asyncio.sleep(0.05)
        self.nodes[0].kill()
        errors = [*await pending, *await asyncio.gather(peers.send_to(1, "x"), peers.drain(),
                                                        return_exceptions=True)]
        self.assertEqual({type(error) for error in errors}, {weft.StreamError})
        await peers.leave()
        await peers.flush()
        with self.assertRaises(weft.NoNodeError):
            await self.handle(self.nodes[0]).list()
