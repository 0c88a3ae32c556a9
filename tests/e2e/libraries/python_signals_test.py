"""A signal handler may raise an exception or call the Python client between any two bytecodes.

A trace function stands in for the signal, and interrupts each bytecode of the client in turn,
except where the effect is the same as at the previous bytecode. These thousands of runs use a
scripted node, which checks every frame. The last tests use real signals and a real node."""

import asyncio
import collections
import contextlib
import dis
import functools
import itertools
import json
import os
import queue
import signal
import socket
import struct
import sys
import tempfile
import threading
import traceback
import unittest
import warnings

import weft
import weft.aio
from support import PYTHON_LIBRARY
from support.cluster import ClusterTest, seeded
from support.frames import frame as encode

WAIT_S = 60
# These numbers are from docs/internals/local.md.
DATA, GRANT, MARK, DONE = 0x32, 0x33, 0x34, 0x35
CALL, RESULT, ATTACH, STATE, POSITION = 0x40, 0x41, 0x42, 0x43, 0x47
SOURCE, DRAIN = 1, 2
LARGE = b"L" * 250_000  # A socket accepts only a part of this record at a time.
MEDIUM = [b"a" * 40_000, b"b" * 40_000, b"c"]  # These records need two frames.
# These bytecodes neither read nor change anything that a handler can change or see.
INERT = {"LOAD_FAST", "LOAD_CONST", "LOAD_GLOBAL", "LOAD_METHOD", "PUSH_NULL", "KW_NAMES",
         "PRECALL", "BUILD_TUPLE", "BUILD_LIST", "BUILD_SLICE", "IS_OP"}
# Python runs no signal handler at these bytecodes, so a `try` statement need not cover them.
UNGUARDED = {"NOT_TAKEN", "PUSH_EXC_INFO"}


class Signal:
    """Calls `handler` before one execution of one bytecode of the client. Without a `place`, it
    counts the executions of all bytecodes."""

    def __init__(self, place=None, executions=0, handler=None):
        self.place, self.executions, self.handler = place, executions, handler
        self.counts = collections.Counter()
        self.has_arrived = False
        self._finalizing = None

    def __enter__(self):
        sys.settrace(self._on_call)

    def __exit__(self, *_):
        sys.settrace(None)

    def _on_call(self, frame, event, argument):
        code = frame.f_code
        if code.co_name == "__del__":
            self._finalizing = frame  # Python ignores an exception in a finalizer.
        if not (code is self.place[0] if self.place
                else code.co_filename.startswith(PYTHON_LIBRARY)):
            return None
        if self._finalizing and any(f is self._finalizing for f, _ in traceback.walk_stack(frame)):
            return None
        frame.f_trace, frame.f_trace_lines = self._on_bytecode, False
        frame.f_trace_opcodes = True
        return self._on_bytecode

    def _on_bytecode(self, frame, event, argument):
        if event == "opcode" and dis.opname[frame.f_code.co_code[frame.f_lasti]] not in UNGUARDED:
            place = frame.f_code, frame.f_lasti
            self.counts[place] += 1
            if place == self.place and self.counts[place] == self.executions:
                self.has_arrived = True
                sys.settrace(None)  # The rest of the story is faster without tracing.
                self.handler()
        return self._on_bytecode

    @property
    def is_after_delivery(self):
        """True if an iterator has left its `try` block in order to return an item. An exception
        there is the same as one in the program, just before it stores that item."""
        if not self.place or self.place[0].co_name not in ("__next__", "__anext__"):
            return False
        code, offset = self.place
        names = (i.opname for i in dis.get_instructions(code) if i.offset >= offset)
        return next(n for n in names if n not in ("SWAP", "POP_TOP", "POP_BLOCK")) == "RETURN_VALUE"

    @property
    def is_storing_item(self):
        """True between the two bytecodes in which a `for` loop takes an item and stores it. No
        program can keep that item, and Python 3.10 and later run no handler there."""
        if not self.place or self.place[0].co_name != "_send_each":
            return False
        code, offset = self.place
        return [i.opname for i in dis.get_instructions(code) if i.offset < offset][-1:] == [
            "FOR_ITER"]


@functools.cache
def equivalent_offsets(code):
    """Maps the offset of each bytecode to the first one of its line at which a signal has the same
    effect, because only INERT bytecodes lie in between."""
    offsets, previous = {}, None
    line_starts = dict(dis.findlinestarts(code))
    for this in dis.get_instructions(code):
        is_same = (previous and previous.opname in INERT and not this.is_jump_target
                   and this.offset not in line_starts)
        offsets[this.offset] = offsets[previous.offset] if is_same else this.offset
        previous = this
    return offsets


def ctrl_c():
    raise KeyboardInterrupt


def alarm():
    raise TimeoutError("the alarm rang")


class Connection:
    """What the scripted node has learned from one client."""

    def __init__(self):
        self.records, self.positions = [], []
        self.acknowledged = 0
        self.has_ended = False
        self.error = None


class ScriptedNode(threading.Thread):
    """Serves one connection at a time, and puts a Connection into `finished` after each. It
    ignores the connections on which a source reports its status, which a signal may leave empty."""

    FRAMES = [[b"0", b"1", b"2"], [b"3"], [b"4", b"5"]]  # What a sink receives.
    RECORDS = sum(FRAMES, [])
    CHECKPOINT = encode(MARK, struct.pack("<IQQQQ", 0, 0, 7, 7, 0))

    def __init__(self, path):
        super().__init__(daemon=True)
        self.finished = queue.SimpleQueue()
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(path)
        self.listener.listen()
        self.start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.join(WAIT_S)
        self.listener.close()

    def run(self):
        with contextlib.suppress(OSError):
            while True:
                self.serve(self.listener.accept()[0])

    def serve(self, client):
        seen = Connection()
        start = client.recv(64, socket.MSG_PEEK)
        if not start or b"source_status" in start:
            client.close()
            return
        try:
            with client, client.makefile("rb") as stream, contextlib.suppress(ConnectionError):
                while len(head := stream.read(5)) == 5:
                    size, tag = struct.unpack(">IB", head)
                    if len(payload := stream.read(size - 1)) == size - 1:
                        with contextlib.suppress(BrokenPipeError):
                            client.sendall(self.answer(seen, tag, payload))
        except Exception as error:
            seen.error = error
        self.finished.put(seen)

    def answer(self, seen, tag, payload):
        assert not seen.has_ended, "a frame follows the end"
        attached = encode(STATE, b"\0")
        if tag == CALL:
            return b"".join(encode(RESULT, struct.pack("<IBB", 1, 0, 0)
                                   + json.dumps({"key": record.decode()}).encode())
                            for record in self.RECORDS)
        if tag == ATTACH and payload[0] == SOURCE:
            return encode(POSITION, bytes(8)) + encode(GRANT, bytes(25)) + attached
        if tag == ATTACH:
            return attached + self.input_of_sink()
        if tag == POSITION:
            seen.positions.append((struct.unpack_from("<Q", payload)[0], payload[8:]))
            assert seen.positions[-1][0] <= len(seen.records)
            return b""
        count = struct.unpack_from("<IQ", payload)[1]
        if tag in (GRANT, DONE):
            assert count >= seen.acknowledged
            seen.acknowledged, seen.has_ended = count, tag == DONE
            return b""
        assert count == len(seen.records), f"frame {tag} follows {len(seen.records)}, not {count}"
        if tag == DATA:
            return self.take_records(seen, payload)
        assert tag == MARK
        seen.has_ended = bool(payload[-8] & DRAIN)
        return encode(DONE, payload[:12]) if seen.has_ended else b""

    def take_records(self, seen, payload):
        at, first = 12, len(seen.records)
        while at < len(payload):
            end = at + 4 + struct.unpack_from("<I", payload, at)[0]
            seen.records.append(payload[at + 4:end])
            at = end
        assert at == len(payload) > 12 and (at < 65536 or len(seen.records) == first + 1)
        return self.CHECKPOINT if first == 0 else b""

    def input_of_sink(self):
        data, count = b"", 0
        for records in self.FRAMES:
            encoded = b"".join(struct.pack("<I", len(record)) + record for record in records)
            data += encode(DATA, struct.pack("<IQ", 0, count) + encoded)
            data += self.CHECKPOINT if count == 0 else b""
            count += len(records)
        return data + encode(MARK, struct.pack("<IQQQQ", 0, count, 0, 0, DRAIN))


class Sweep(unittest.TestCase):
    """A story is a coroutine that uses either client, through `call`."""

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.path = os.path.join(directory.name, "s")
        self.node = ScriptedNode(self.path)
        self.addCleanup(self.node.close)
        self.loop = asyncio.new_event_loop()
        self.addCleanup(self.loop.close)
        self.loop.set_exception_handler(lambda *_: None)
        warnings.filterwarnings("ignore", "coroutine .* was never awaited|unclosed <socket")

    def sweep(self, story, client, *arguments, share=1.0):
        """Runs the story once for each bytecode, with a signal at one of its executions. If another
        sweep covers the code that both clients use, this one tries only a `share` of that code."""
        chance, survey, arrived = seeded(), Signal(), 0
        self.tell(story(client.Node(self.path, WAIT_S), survey, *arguments), client)
        places = [place for place in survey.counts if chance.random() < share
                  or place[0].co_filename.endswith(("aio.py", "_client.py"))]
        places = dict.fromkeys((code, equivalent_offsets(code)[offset]) for code, offset in places)
        for code, offset in places:
            count = survey.counts[code, offset]
            interruption = Signal((code, offset), chance.randint(1, count))
            try:
                self.tell(story(client.Node(self.path, WAIT_S), interruption, *arguments), client)
            except Exception as error:
                raise AssertionError(f"after a signal at offset {offset} of {code}") from error
            arrived += interruption.has_arrived
        print(f"    interrupted {arrived} of {len(places)} bytecodes", flush=True)
        self.assertGreater(arrived, len(places) / 10)  # The path of a run depends on its timing.

    def tell(self, story, client):
        if client is weft:
            with contextlib.suppress(StopIteration):
                story.send(None)
            return
        task = self.loop.create_task(story)
        while not task.done():
            with contextlib.suppress(KeyboardInterrupt):  # It has hit another task or a callback.
                self.loop.run_until_complete(task)
        task.result()

    def seen(self):
        seen = self.node.finished.get(timeout=WAIT_S)
        self.assertIsNone(seen.error)
        return seen


async def call(function, *arguments):
    result = function(*arguments)
    return await result if asyncio.iscoroutine(result) else result


class InterruptedSource(Sweep):
    async def open(self, node, **options):
        source = node.source("s", name="n", timeout=WAIT_S, **options)
        source.timeout = WAIT_S
        await call(source.flush)
        return source

    def calls_of(self, source):
        """Returns each call of the story, and the records that it sends."""
        return [(lambda: source.send(b"one"), [b"one"]),
                (lambda: source.set_position(b"%d" % source.sent), []),
                (source.flush, []),
                (lambda: source.send(LARGE), [LARGE]),
                (lambda: source.send_many(MEDIUM), MEDIUM),
                (lambda: source.send_many(iter([b"last"])), [b"last"]),
                (source.close, [])]

    async def raise_and_resume(self, node, interruption, handler):
        source, expected, raised = await self.open(node), [], 0
        interruption.handler = handler
        with interruption:
            for function, records in self.calls_of(source):
                try:
                    await call(function)
                except (KeyboardInterrupt, TimeoutError):
                    raised += 1
                    records = records[:source.sent - len(expected)]
                expected += records
        await call(source.close)
        seen = self.seen()
        self.assertTrue(seen.has_ended and seen.records == expected)
        self.assertEqual((source.sent, source.acknowledged), (len(expected), len(expected)))
        self.assertTrue(all(b"%d" % count == position for count, position in seen.positions))
        if isinstance(node, weft.Node):
            self.assertEqual(raised, interruption.has_arrived)
            self.assertFalse(source._lock.is_owned())

    def test_blocking_source_resumes_after_an_exception(self):
        self.sweep(self.raise_and_resume, weft, alarm)

    def test_asyncio_source_resumes_after_an_exception(self):
        self.sweep(self.raise_and_resume, weft.aio, ctrl_c, share=0.1)

    async def use_in_handler(self, node, interruption, closes):
        source, expected, from_handler = await self.open(node), [], []

        def handler():
            with contextlib.suppress(weft.WeftError):  # The input may have ended.
                source.send(b"handler")
                from_handler.append(b"handler")
            source.close() if closes else source.flush()
            self.assertTrue(not closes or source.acknowledged == source.sent)

        interruption.handler = handler
        with interruption:
            for function, records in self.calls_of(source):
                try:
                    function()
                    expected += records
                except weft.WeftError as error:
                    self.assertTrue(closes and "after the end of the input" in str(error), error)
        seen = self.seen()
        self.assertTrue(seen.has_ended)
        self.assertTrue([record for record in seen.records if record != b"handler"] == expected)
        count = len(expected + from_handler)
        self.assertEqual((len(seen.records), source.sent, source.acknowledged), (count,) * 3)

    def test_handler_sends_and_closes(self):
        self.sweep(self.use_in_handler, weft, True)

    def test_handler_sends_and_flushes(self):
        self.sweep(self.use_in_handler, weft, False, share=0.2)

    async def repeat_send_many(self, node, interruption, kind):
        source, expected = await self.open(node), [b"%d" % n * 140_000 for n in range(5)]
        records, interruption.handler = kind(expected), ctrl_c
        await call(source.send, b"first")
        try:
            with interruption:
                await call(source.send_many, records)
        except KeyboardInterrupt:
            try:
                # A call that had already left its `try` block has finished.
                if source.sent <= len(expected):
                    await call(source.send_many, records)
            except weft.WeftError as error:
                self.assertIn("send_many() was interrupted", str(error))
                await call(source.send_many, expected[source.sent - 1:])
        await call(source.close)
        received = self.seen().records
        if not interruption.is_storing_item:
            self.assertTrue(received == [b"first", *expected])

    def test_repeated_send_many_leaves_no_duplicate_and_no_gap(self):
        for client, kind in itertools.product((weft, weft.aio), (list, iter)):
            self.sweep(self.repeat_send_many, client, kind, share=0.1)

    async def raise_near_callback(self, node, interruption):
        marks = []
        source = await self.open(node, on_mark=marks.append)
        source.send(b"one")
        interruption.handler = ctrl_c
        with contextlib.suppress(KeyboardInterrupt), interruption:
            source.close()
        try:
            source.close()
            self.assertEqual(marks, [weft.Mark(7, 7, 0)])
        except weft.StreamError as error:
            self.assertRegex(str(error), "interrupted by KeyboardInterrupt")
        self.assertIn(self.seen().records, ([], [b"one"]))

    def test_callback_is_called_once_or_the_source_fails(self):
        self.sweep(self.raise_near_callback, weft)


async def read(iterator, received, limit=None):
    """Appends what the iterator yields to `received`, until its end or the limit."""
    with contextlib.suppress(StopIteration, StopAsyncIteration):
        while len(received) != limit:
            item = await iterator.__anext__() if hasattr(iterator, "__anext__") else next(iterator)
            received += item if isinstance(item, list) else [item]


class InterruptedSink(Sweep):
    async def raise_and_resume(self, node, interruption, in_lists, handler):
        marks, received, has_failed = [], [], False
        sink = node.sink("s", on_mark=marks.append, timeout=WAIT_S)
        if not isinstance(node, weft.Node):
            await sink.__aenter__()
        iterator = sink.batches() if in_lists else sink
        interruption.handler = handler
        try:
            with interruption:
                await read(iterator, received)
            # An event loop only logs an exception in one of its callbacks.
            self.assertFalse(interruption.has_arrived and isinstance(node, weft.Node))
        except (KeyboardInterrupt, TimeoutError):
            try:
                await read(iterator, received)
            except weft.StreamError as error:
                self.assertIn("interrupted", str(error))
                has_failed = True
        await call(sink.close)
        seen = self.seen()
        if interruption.is_after_delivery:
            return
        self.assertEqual(received, ScriptedNode.RECORDS[:len(received)])
        self.assertLessEqual(seen.acknowledged, len(received))
        if not has_failed:
            self.assertEqual((len(received), seen.acknowledged, len(marks)), (6, 6, 1))
            self.assertTrue(seen.has_ended)

    def test_sink_resumes_after_an_exception_or_names_it(self):
        self.sweep(self.raise_and_resume, weft, False, alarm)
        self.sweep(self.raise_and_resume, weft, True, ctrl_c, share=0.5)
        for in_lists in (False, True):
            self.sweep(self.raise_and_resume, weft.aio, in_lists, ctrl_c, share=0.1)

    async def close_in_handler(self, node, interruption, in_lists):
        sink, received = node.sink("s", timeout=WAIT_S), []
        interruption.handler = sink.close
        try:
            with interruption:
                await read(sink.batches() if in_lists else sink, received)
            self.assertEqual(received, ScriptedNode.RECORDS)
        except weft.StreamError as error:
            self.assertEqual(str(error), "the sink is closed")
        self.assertEqual(received, ScriptedNode.RECORDS[:len(received)])
        self.assertLessEqual(self.seen().acknowledged, len(received))

    def test_handler_closes_sink(self):
        self.sweep(self.close_in_handler, weft, False)
        self.sweep(self.close_in_handler, weft, True, share=0.1)

    async def interrupt_watch(self, node, interruption, closes):
        changes, received = node.watch(timeout=WAIT_S), []
        interruption.handler = changes.close if closes else ctrl_c
        limit = len(ScriptedNode.RECORDS)
        if interruption.is_after_delivery and not closes:
            limit -= 1
        try:
            with contextlib.suppress(KeyboardInterrupt), interruption:
                await read(changes, received, limit)
            await read(changes, received, limit)
        except weft.WeftError as error:
            self.assertIn("is closed" if closes else "interrupted by KeyboardInterrupt", str(error))
        await call(getattr(changes, "aclose", None) or changes.close)
        self.seen()
        if limit == len(ScriptedNode.RECORDS):
            keys = [change["key"].encode() for change in received]
            self.assertEqual(keys, ScriptedNode.RECORDS[:len(keys)])

    def test_watch_resumes_after_an_exception_or_names_it(self):
        self.sweep(self.interrupt_watch, weft, False)
        self.sweep(self.interrupt_watch, weft.aio, False, share=0.1)

    def test_handler_closes_watch(self):
        self.sweep(self.interrupt_watch, weft, True)


class RealSignals(ClusterTest):
    def setUp(self):
        super().setUp()
        node = self.start_node(1)
        self.node = weft.connect(node.socket)
        self.addCleanup(signal.signal, signal.SIGALRM, signal.getsignal(signal.SIGALRM))

    def check_commits(self, interrupted_run):
        """Runs 20 sources, each of which returns how many records it has sent."""
        chance, expected = seeded(), []
        with self.node.batches("s", self.path("batches"), 0, sources=0, timeout=WAIT_S) as batches:
            for run in range(20):
                padding = b"x" * chance.choice((0, 100, 100_000))
                with self.node.source("s", timeout=WAIT_S) as source:
                    source.timeout = WAIT_S
                    records = (b"%d %d %s" % (run, n, padding) for n in range(10**9))
                    interrupted_run(source, records, chance.uniform(0.0001, 0.003))
                self.assertEqual(source.acknowledged, source.sent)
                expected += (b"%d %d %s" % (run, n, padding) for n in range(source.sent))
            received = itertools.islice(itertools.chain.from_iterable(batches), len(expected))
            self.assertTrue(sorted(received) == sorted(expected))

    def test_ctrl_c_in_the_block_commits_exactly_the_accepted_records(self):
        def run(source, records, seconds):
            signal.signal(signal.SIGALRM, signal.default_int_handler)
            with contextlib.suppress(KeyboardInterrupt):
                signal.setitimer(signal.ITIMER_REAL, seconds)
                for record in records:
                    source.send(record)
                    source.flush()

        self.check_commits(run)

    def test_close_in_a_handler_commits_exactly_the_accepted_records(self):
        def run(source, records, seconds):
            signal.signal(signal.SIGALRM, lambda *_: source.close())
            accepted = 0
            with self.assertRaisesRegex(weft.WeftError, "after the end of the input"):
                signal.setitimer(signal.ITIMER_REAL, seconds)
                for record in records:
                    source.send(record)
                    accepted += 1
            self.assertEqual(source.acknowledged, accepted)

        self.check_commits(run)
