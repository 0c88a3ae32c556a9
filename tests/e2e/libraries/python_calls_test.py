"""Python calls that are forgotten, repeated or cancelled lose and duplicate nothing unnoticed."""

import asyncio
import threading
from unittest import mock

import weft
import weft.aio
from support.cluster import ClusterTest

WAIT_S = 60


def numbered(prefix):
    """Returns more records than the buffers between a source and its sink can hold."""
    return [b"%s%05d" % (prefix, n) + bytes(8000) for n in range(4000)]


class PythonCalls(ClusterTest):
    def setUp(self):
        super().setUp()
        self.daemon = self.start_node(1)
        self.node = weft.connect(self.daemon.socket)

    def read_later(self, stage):
        """Returns a thread that reads the beginnings of the stage's records once it is started."""
        sink, received = self.node.sink(stage, timeout=WAIT_S), []
        heads = (record[:6] for record in sink)
        return threading.Thread(target=received.extend, args=(heads,)), received

    def send_until_stuck(self, source, records):
        """Repeats the call until some of the records have been accepted."""
        before = source.sent
        for _ in range(1000):
            with self.assertRaises(TimeoutError):
                source.send_many(list(records), timeout=0.05)
            if source.sent > before:
                return
        self.fail("no record was accepted")

    def test_repeated_list_resumes_and_a_finished_list_is_sent_again(self):
        records = numbered(b"a")
        for stage in ("whole", "rest"):
            reader, received = self.read_later(stage)
            with self.node.source(stage, timeout=WAIT_S) as source:
                source.timeout = WAIT_S
                self.send_until_stuck(source, records)
                with self.assertRaises(TimeoutError):
                    source.send_many(records, timeout=0.05)
                reader.start()
                source.send_many(records if stage == "whole" else records[source.sent:])
                source.send_many(records)
            reader.join(WAIT_S)
            self.assertTrue(received == [record[:6] for record in records] * 2, stage)

    def test_tasks_each_resume_their_cancelled_list(self):
        reader, received = self.read_later("tasks")
        lists = [numbered(b"a"), numbered(b"b")]

        async def story():
            async with (await weft.aio.connect(self.node.path)).source("tasks") as source:
                tasks = [asyncio.create_task(source.send_many(records)) for records in lists]
                while source.sent < 20:
                    await asyncio.sleep(0.001)
                self.assertTrue(all([task.cancel() for task in tasks]))
                await asyncio.wait(tasks)
                reader.start()
                await asyncio.gather(*map(source.send_many, lists))

        asyncio.run(asyncio.wait_for(story(), WAIT_S))
        reader.join(WAIT_S)
        self.assertTrue(sorted(received) == [record[:6] for record in lists[0] + lists[1]])

    def test_source_takes_its_arguments_in_both_orders(self):
        def understood(module, *arguments, **keywords):
            with mock.patch.object(module, "Source") as source:
                module.Node("unused", 1).source("s", None, 1, *arguments, **keywords)
            *_, on_mark, on_outcome, _, _, timeout = source.call_args.args
            return timeout, on_mark, on_outcome

        mark, outcome = mock.Mock(), mock.Mock()
        for module in (weft._client, weft.aio):
            for arguments in ((5, mark, outcome), (mark, outcome, 5), (mark, outcome, 5, "name")):
                self.assertEqual(understood(module, *arguments), (5, mark, outcome))
            self.assertEqual(understood(module, 5, on_mark=mark), (5, mark, None))
            self.assertEqual(understood(module, mark, timeout=5), (5, mark, None))
            self.assertEqual(understood(module, None, None, 5), (5, None, None))
        # These arguments fit both orders, so each client keeps its own.
        self.assertEqual(understood(weft._client, None, mark), (None, mark, None))
        self.assertEqual(understood(weft.aio, None, outcome), (None, None, outcome))

    def test_timeout_attribute_limits_the_end_of_the_block(self):
        with self.node.sink("unread"), self.assertRaisesRegex(TimeoutError, "have not accepted"):
            with self.node.source("unread", timeout=WAIT_S) as source:
                self.assertIsNone(source.timeout)
                source.send("never acknowledged")
                source.timeout = 0.05

    def test_removal_of_a_cancelled_call_never_touches_the_next_batch(self):
        has_begun, may_finish, overlaps = threading.Event(), threading.Event(), []

        def send(record):
            with self.node.source("s", timeout=WAIT_S) as source:
                source.send(record)

        async def story():
            node = await weft.aio.connect(self.node.path)
            async with node.batches("s", self.path("batches"), 0, sources=0) as batches:
                remove = batches._reader.finish

                def remove_slowly():
                    if has_begun.is_set():
                        overlaps.append(not may_finish.is_set())
                    else:
                        has_begun.set()
                        may_finish.wait(WAIT_S)
                    remove()

                await asyncio.to_thread(send, "one")
                self.assertEqual(list(await batches.__anext__()), [b"one"])
                await asyncio.to_thread(send, "two")
                batches._reader.finish = remove_slowly
                cancelled = asyncio.create_task(batches.__anext__())
                await asyncio.to_thread(has_begun.wait, WAIT_S)
                cancelled.cancel()
                second = asyncio.create_task(batches.__anext__())
                await asyncio.wait([second], timeout=0.2)  # It must not overtake the removal.
                may_finish.set()
                self.assertEqual((list(await second), set(overlaps)), ([b"two"], {False}))
                await asyncio.to_thread(send, "three")
                self.assertEqual(list(await batches.__anext__()), [b"three"])

        asyncio.run(asyncio.wait_for(story(), WAIT_S))
