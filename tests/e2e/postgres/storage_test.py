"""The C library's sink for databases, with a storage in memory."""

import errno
import gc
import os
import select
import time

from support.cluster import LIMIT_S, ClusterTest, check_growth, memory_kib
from weft import _native

STAGE = "lines"


class Done(Exception):
    pass


class Memory:
    """Counts the committed records, and stops the sink when it has `wanted` of them."""

    def __init__(self, node, wanted, latest=(0, 0)):
        self.storage = _native.Storage(os.fsencode(node.socket), STAGE, 7)
        self.report()
        self.wanted, self.latest = wanted, latest
        self.written = self.marked = self.committed = 0
        self.is_attaching = False
        self.deadline = time.monotonic() + 10 * LIMIT_S

    def report(self, has_finished_batch=False):
        return self.storage.report(b"memory", 1, 1, 0, 0, 0, b"{}", has_finished_batch)

    def run(self):
        try:
            return self.storage.run(self)
        except Done:
            return None
        finally:
            self.storage.stop_reports(True)

    def prepare(self):
        self.written = self.marked = 0

    def read_latest(self):
        return self.latest

    def begin(self):
        self.is_attaching = True
        return 1, 1

    def settle(self):
        return 100

    def write(self, records):
        self.written += _native.skip_records(records, 0, len(records), len(records))[1]
        return True

    def on_event(self, kind, cut, epoch, records, text):
        if kind == _native.MARK:
            self.on_mark(epoch, cut)
        elif kind in (_native.COMMITTED, _native.ABORTED):
            self.on_outcome(epoch, cut, kind == _native.COMMITTED)

    def on_mark(self, epoch, cut):
        self.marked, self.written = self.marked + self.written, 0

    def on_outcome(self, epoch, cut, is_committed):
        if is_committed and self.marked:
            self.committed, self.marked, self.latest = self.committed + self.marked, 0, (epoch, cut)

    def wait(self, descriptor, events, timeout_ms):
        assert time.monotonic() < self.deadline
        if self.is_attaching and self.committed >= self.wanted:
            raise Done
        poll = select.poll()
        if descriptor >= 0:
            poll.register(descriptor, events)
        poll.poll(timeout_ms)


class Self:
    pid = os.getpid()


class Storage(ClusterTest):
    def setUp(self):
        super().setUp()
        self.node = self.cluster.node(1, **{"node.data_dir": self.data_dir(1)}).start()

    def store(self, count, kind=Memory):
        path = self.path("input", ("x" * 63 + "\n") * count)
        source, memory = self.spawn(self.node, "send", STAGE, "-q", path), kind(self.node, count)
        gc.collect()
        before = memory_kib(Self)
        self.assertIsNone(memory.run())
        self.assertEqual((memory.committed, memory.report()), (count, count))
        self.assertEqual(source.wait(LIMIT_S), 0)
        return memory, memory_kib(Self) - before

    def test_memory_stays_level_over_a_million_records(self):
        check_growth(self.store(1_000_000)[1], 8 << 10)

    def test_memory_and_descriptors_stay_level_over_reopenings(self):
        def reopen(count):
            for _ in range(count):
                memory = Memory(self.node, 0)
                memory.report(has_finished_batch=True)  # This starts the reporter.
                self.assertIsNone(memory.run())
            return memory_kib(Self), len(os.listdir("/proc/self/fd"))

        before, after = reopen(100), reopen(2000)
        self.assertEqual(after[1], before[1])
        check_growth(after[0] - before[0], 2 << 10)

    def test_other_cut_of_the_latest_epoch_is_a_lost_history(self):
        epoch, cut = self.store(1)[0].latest
        self.assertIsNone(Memory(self.node, 0, (epoch, cut)).run())
        kind, text = Memory(self.node, 0, (epoch, cut + 1)).run()
        self.assertEqual(kind, errno.ESTALE)
        self.assertIn("the cluster has a different commit with that number", text)

    def test_records_come_again_after_an_exception_in_a_mark(self):
        class Failing(Memory):
            has_failed = False

            def on_mark(self, epoch, cut):
                if self.written and not self.has_failed:
                    self.has_failed = True
                    raise KeyError
                super().on_mark(epoch, cut)

            def run(self):
                try:
                    return self.storage.run(self)
                except KeyError:
                    return super().run()

        self.assertTrue(self.store(1000, Failing)[0].has_failed)

    def test_running_sink_cannot_be_entered_again(self):
        test = self

        class Entering(Memory):
            def wait(self, *arguments):
                test.assertRaises(RuntimeError, self.storage.run, self)
                test.assertRaises(RuntimeError, self.storage.ask, 0, 0, 0)
                super().wait(*arguments)

        memory = self.store(1, Entering)[0]
        self.assertRaises(RuntimeError, memory.storage.ask, 0, 0, 0)
