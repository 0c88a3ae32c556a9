"""The Python client at real nodes."""

import asyncio
import os
import pathlib
import subprocess
import sys
import threading
import time

import weft
import weft.aio
from support import PYTHON_LIBRARY
from support.cluster import (
    LIMIT_S,
    ClusterTest,
    SharedClusterTest,
    agree,
    wait_until,
    with_growing_timeout,
)


class Reader(threading.Thread):
    """A sink that goes on in a thread, and its records."""

    def __init__(self, test, node, stage, pause=0.0, **options):
        super().__init__()
        self.sink = weft.connect(node.socket).sink(stage, **options)
        self.records, self.error, self.pause = [], None, pause
        test.addCleanup(self.join, 60)
        self.start()

    def run(self):
        try:
            for record in self.sink:
                self.records.append(record)
                time.sleep(self.pause)
        except weft.WeftError as error:
            self.error = error


def close_meanwhile(source):
    """Its last records are acknowledged when the sink's loop goes on."""
    thread = threading.Thread(target=source.close)
    thread.start()
    return thread


class PythonClient(SharedClusterTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.node = weft.connect(cls.nodes[0].socket)

    def test_each_record_reaches_the_owner_of_its_key(self):
        readers = [Reader(self, n, "owners") for n in self.nodes]
        lines = [f"{i % 100:02d},{i}".encode() for i in range(20000)]
        with self.node.source("owners", key=lambda line: line[:2], sinks=3, timeout=30) as source:
            source.send(lines[0].decode())
            source.send_many(lines[1:])
        self.assertEqual(source.acknowledged, len(lines))
        for reader in readers:
            reader.join(30)
        self.assertEqual(sorted(r for reader in readers for r in reader.records), sorted(lines))
        keys = [{record[:2] for record in reader.records} for reader in readers]
        self.assertEqual(sum(map(len, keys)), 100)

    def test_records_of_any_size_and_content_arrive(self):
        reader = Reader(self, self.nodes[1], "sizes")
        records = [b"", b"\n", b"\x00\xff", b"x" * 70000, b"y" * (16 << 20), b"z"]
        with self.node.source("sizes", timeout=30) as source:
            with self.assertRaisesRegex(ValueError, "the sinks accept at most 16,777,216"):
                source.send(b"x" * ((16 << 20) + 1))
            source.send_many(records)
        reader.join(30)
        self.assertEqual(reader.records, records)

    def test_checkpoint_waits_for_both_ends(self):
        marks, outcomes = [], []
        reader = Reader(self, self.nodes[1], "marks",
                        on_mark=lambda mark: marks.append((mark, len(reader.records))),
                        on_outcome=outcomes.append)
        with self.node.source("marks", timeout=30, on_outcome=outcomes.append) as source:
            source.send_many([b"before"] * 100)
            source.flush()
            wait_until("the records arrive", lambda: len(reader.records) == 100)
            answer = self.node.checkpoint()
            source.send(b"behind")
        reader.join(30)
        self.assertEqual(answer["outcome"], "committed")
        self.assertEqual([(m.epoch, m.records, seen) for m, seen in marks],
                         [(int(answer["epoch"]), 100, 100)])
        self.assertEqual({o.state for o in outcomes}, {"committed"})

    def test_keys_are_text_and_watched(self):
        changes = self.node.watch("python:")
        self.node.kv.set("python:a b", '"<x>"\n')
        self.assertEqual(next(changes)["value"], '"<x>"\n')
        self.assertEqual(self.node.kv.get("python:a b"), '"<x>"\n')
        self.assertIsNone(self.node.kv.get("python:a"))
        self.node.kv.delete("python:a b")
        self.assertIsNone(next(changes)["value"])
        with self.assertRaisesRegex(weft.WeftError, "node's own"):
            self.node.kv.set("node:name", "x")

    def test_value_that_is_no_text_is_refused(self):
        self.node.kv.set("python:kept", "old")
        for value in (5, 1.5, True, None, b"x", [], "\ud800"):
            with self.assertRaises((TypeError, ValueError)):
                self.node.kv.set("python:kept", value)
            with self.assertRaises((TypeError, ValueError, weft.WeftError)):
                self.node.call("kv_set", key="python:kept", value=value)
        self.assertEqual(self.node.kv.get("python:kept"), "old")

    def test_loop_that_was_left_is_continued(self):
        sink = self.node.sink("left")
        source = self.node.source("left", timeout=30)
        source.send_many(str(i) for i in range(10))
        closing = close_meanwhile(source)
        first = [next(sink), next(iter(sink))]
        for record in sink:
            first.append(record)
            break
        rest = [record for batch in sink.batches() for record in batch]
        self.assertEqual(first + rest, [b"%d" % i for i in range(10)])
        self.assertEqual(list(sink), [])
        closing.join(30)

    def test_socket_may_be_a_path_object(self):
        path = pathlib.Path(self.nodes[0].socket)
        self.assertEqual(weft.connect(path).path, str(path))
        self.assertEqual(asyncio.run(weft.aio.connect(path)).path, str(path))
        with self.node.sink("paths", sources=0):  # The refusal proves that the node was reached.
            with self.assertRaisesRegex(weft.WeftError, "at-most-once"):
                weft.Producer("paths", path=path).send("x")
            with self.assertRaisesRegex(weft.WeftError, "at-most-once"):
                asyncio.run(weft.aio.Producer("paths", path=path).send("x"))

    def test_timeout_of_a_producer_declares_its_attributes(self):
        options = {"path": self.nodes[0].socket, "timeout": 0}
        for send in (lambda: weft.Producer("unread", **options).send("x"),
                     lambda: asyncio.run(weft.aio.Producer("unread", **options).send("x"))):
            with self.assertRaises(weft.SendTimeoutError) as raised:
                send()
            self.assertIs(raised.exception.may_be_committed, False)
            self.assertLessEqual(set(vars(raised.exception)),
                                 set(weft.SendTimeoutError.__annotations__))

    def test_timeout_loses_and_doubles_nothing(self):
        sink = self.node.sink("timeouts", timeout=30)

        def receive_nothing(ms):
            sink.timeout = ms / 1000
            self.assertRaisesRegex(TimeoutError, "waiting for a source", next, sink)

        for _ in range(2):
            with_growing_timeout(receive_nothing)
        source, sent = self.node.source("timeouts", timeout=30), 0

        def fill_the_stream(ms):
            nonlocal sent
            with self.assertRaisesRegex(TimeoutError, "the sinks have not accepted"):
                while True:
                    source.send(b"%d %5000d" % (sent, 0), timeout=ms / 1000)
                    sent += 1
            # The flush succeeds if the send has timed out only because the node was slow.
            self.assertRaises(TimeoutError, source.flush, timeout=0.1)

        with_growing_timeout(fill_the_stream)
        self.assertRaises(TimeoutError, source.close, timeout=0.1)
        self.assertEqual(source.sent, sent)
        sink.timeout = 30
        closing = close_meanwhile(source)
        self.assertEqual([int(record.split()[0]) for record in sink], list(range(sent)))
        closing.join(30)
        self.assertEqual(source.acknowledged, sent)

    def test_rare_record_is_sent_at_once(self):
        sink = self.node.sink("rare", timeout=LIMIT_S)
        source = self.node.source("rare", timeout=30)
        source.send("one")
        self.assertEqual(next(sink), b"one")

        def readings():
            yield from ("two", "three")
            self.assertEqual([next(sink), next(sink)], [b"two", b"three"])

        source.send_many(readings())
        closing = close_meanwhile(source)
        self.assertEqual(list(sink), [])
        closing.join(30)

    def test_threads_share_streams(self):
        sink = self.node.sink("threads")
        got = [[] for _ in range(3)]
        readers = [threading.Thread(target=records.extend, args=(sink,)) for records in got]
        with self.node.source("threads", timeout=30) as source:
            writers = [threading.Thread(
                target=lambda n=n: [source.send(f"{n},{i}") for i in range(2000)])
                for n in range(3)]
            for thread in readers + writers:
                thread.start()
            for thread in writers:
                thread.join(30)
        for thread in readers:
            thread.join(30)
        self.assertEqual(len(set(sum(got, []))), 6000)
        self.assertEqual(sum(map(len, got)), 6000)

    def test_child_process_leaves_streams_to_its_parent(self):
        sink = self.node.sink("forks")
        source = self.node.source("forks", timeout=30)
        source.send_many(["one", "two"])
        source.flush()
        first, (reading, writing) = next(sink), os.pipe()
        child = os.fork()
        if child == 0:
            for call in (lambda: source.send("x"), source.close, lambda: next(sink)):
                try:
                    call()
                except weft.WeftError as error:
                    os.write(writing, b"%d" % ("belongs to the process" in str(error)))
            os.write(writing, self.node.info()["id"].encode())
            time.sleep(60)  # while the parent closes its streams
            os._exit(0)
        try:
            self.assertEqual(b"".join(os.read(reading, 1) for _ in range(4)), b"1111")
            closing = close_meanwhile(source)
            self.assertEqual([first, *sink], [b"one", b"two"])
            closing.join(30)
        finally:
            os.kill(child, 9)
            os.waitpid(child, 0)
            os.close(reading)
            os.close(writing)

    def test_closed_sink_makes_room_for_another(self):
        reader = Reader(self, self.nodes[0], "closed")
        wait_until("the sink waits", lambda: any(
            s["name"] == "closed" and s["sinks"] for s in self.node.info()["stages"]))
        reader.sink.close()
        reader.join(30)
        self.assertRegex(str(reader.error), "the sink is closed")
        next_one = Reader(self, self.nodes[0], "closed")
        with self.node.source("closed", timeout=30) as source:
            source.send("x")
        next_one.join(30)
        self.assertEqual(next_one.records, [b"x"])

    def test_asyncio_has_the_same_functions(self):
        for name in weft.__all__:
            ours, theirs = getattr(weft, name), getattr(weft.aio, name, None)
            if theirs is not None and isinstance(ours, type):
                missing = {m for m in vars(ours) if m[0] != "_"} - set(vars(theirs))
                blocking_only = {"Changes": {"close"}, "Node": {"group"}}
                self.assertLessEqual(missing, blocking_only.get(name, set()), name)

    def test_cancelled_asyncio_calls_leave_nothing_behind(self):
        async def story():
            node = await weft.aio.connect(self.nodes[0].socket)

            async def put():
                async with node.source("cancelled") as source:
                    await source.send("never")

            for _ in range(3):
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(put(), 0.2)
            sink, got = node.sink("cancelled"), []

            async def read():
                while True:
                    try:
                        got.append(await asyncio.wait_for(sink.__anext__(), 0.01))
                    except asyncio.TimeoutError:
                        pass
                    except StopAsyncIteration:
                        return

            reading = asyncio.create_task(read())
            async with node.source("cancelled", timeout=30) as source:
                for i in range(20):
                    await source.send(str(i))
                    await asyncio.sleep(0.015)
            await reading
            await node.kv.set("aio", "x")
            self.assertEqual(await node.kv.get("aio"), "x")
            return got

        self.assertEqual(asyncio.run(story()), [b"%d" % i for i in range(20)])

    def test_asyncio_streams_attach_in_time(self):
        async def story():
            node = await weft.aio.connect(self.nodes[0].socket)
            source = node.source("attached")
            with self.assertRaisesRegex(weft.WeftError, "async with"):
                print(source.committed)
            with self.assertRaises(asyncio.TimeoutError):
                await source.send("never", timeout=0.1)
            async with node.sink("attached") as sink:
                await source.send("now", timeout=30)
                self.assertEqual(await sink.__anext__(), b"now")
                closing = asyncio.create_task(source.close())
                self.assertEqual([record async for record in sink], [])
                await closing

        asyncio.run(asyncio.wait_for(story(), 60))

    def test_asyncio_sink_lets_other_tasks_run(self):
        """The loop is blocked while two frames arrive, so the sink never has to wait."""
        async def story():
            node = await weft.aio.connect(self.nodes[0].socket)
            async with node.sink("busy") as sink, node.source("busy") as source:
                for record in ("1", "2"):
                    await source.send(record)
                    await source.flush()
                    time.sleep(0.2)
                turns = []
                asyncio.get_running_loop().call_soon(turns.append, "another task")
                turns.append(await sink.__anext__())
                self.assertEqual(turns, ["another task", b"1"])
                await asyncio.gather(source.close(), read_all(sink))

        async def read_all(sink):
            return [record async for record in sink]

        asyncio.run(asyncio.wait_for(story(), 60))

    def test_sink_is_closed_while_another_thread_reads(self):
        for turn in range(100):
            reader = Reader(self, self.nodes[0], f"closed{turn}")
            with weft.connect(self.nodes[0].socket).source(f"closed{turn}", timeout=30) as source:
                source.send("x")
            reader.sink.close()
            reader.join(60)
            self.assertEqual(reader.records, [b"x"])

    def test_request_that_is_too_large_is_refused(self):
        with self.assertRaisesRegex(weft.WeftError, "request is too large"):
            weft.connect(self.nodes[0].socket).kv.set("large", "x" * 2_000_000)

    def test_asyncio_does_the_same(self):
        async def story():
            node = await weft.aio.connect(self.nodes[0].socket)
            self.assertEqual(len(await node.members(wait=3)), 3)

            async def read():
                return [record async for record in node.sink("asyncio")]

            reading = asyncio.create_task(read())
            async with node.source("asyncio") as source:
                await source.send_many(str(i) for i in range(10000))
            self.assertEqual(source.acknowledged, 10000)
            return await reading

        self.assertEqual(asyncio.run(story()), [str(i).encode() for i in range(10000)])

    def test_slow_sink_slows_the_source_and_loses_nothing(self):
        reader = Reader(self, self.nodes[1], "slow", pause=0.001)
        with self.node.source("slow", timeout=30) as source:
            source.send_many([b"x" * 20000] * 1000)  # 20 MB, more than all windows
        reader.join(60)
        self.assertEqual(len(reader.records), 1000)

    def test_no_sink_in_time_says_what_is_missing(self):
        with_growing_timeout(lambda ms: self.assertRaisesRegex(
            TimeoutError, "sinks? of stage missing", self.node.source, "missing",
            timeout=ms / 1000))


class PythonClientOfFailingNodes(ClusterTest):
    def test_client_goes_on_with_a_restarted_node(self):
        node = self.cluster.node(1).start()
        client = weft.connect(node.socket)
        node.kill()
        with self.assertRaisesRegex(weft.WeftError, "no node answers"):
            client.info()
        node.start()
        self.assertEqual(client.info()["id"], "1")

    def test_connect_waits_for_a_node_that_is_starting(self):
        node = self.cluster.node(1)
        with self.assertRaisesRegex(weft.NoNodeError, "no node answers"):
            weft.connect(node.socket, wait=0)
        starting = threading.Timer(0.5, node.start)
        starting.start()
        self.assertEqual(weft.connect(node.socket).info()["id"], "1")
        starting.join()

    def test_node_is_found_by_its_configuration(self):
        node = self.cluster.node(1).start()
        file = self.path("weft.ini",
                         f'[cluster]\nname = x\n\n[Node]\n  socket = "{node.socket}"  ; its path\n')
        # The node accepts these line ends, and a comment of any length.
        unusual = self.path("unusual.ini",
                            f"[node]\rsocket = {node.socket}\r#{' ' * 2000}socket = /nowhere\r")
        program = "import weft; print(weft.connect().path)"
        for variable, value in (("WEFT_CONFIG", file), ("WEFT_CONFIG", unusual),
                                ("WEFT_NODE_SOCKET", node.socket)):
            environment = {**os.environ, "PYTHONPATH": PYTHON_LIBRARY}
            for name in ("WEFT_CONFIG", "WEFT_NODE_SOCKET"):
                environment.pop(name, None)
            environment[variable] = value
            found = subprocess.run([sys.executable, "-c", program], env=environment, check=True,
                                   stdout=subprocess.PIPE, timeout=60, text=True)
            self.assertEqual(found.stdout, node.socket + "\n")

    def test_kept_key_survives_a_restart(self):
        node = self.cluster.node(1, **{"node.data_dir": self.path("data")})
        keys = weft.connect(node.start().socket).kv
        keys.set("kept", "x", keep=True)
        keys.set("other", "x")
        node.kill()
        node.start()
        self.assertEqual((keys.get("kept"), keys.get("other")), ("x", None))

    def test_killed_node_fails_its_streams(self):
        nodes = self.cluster.start(2)
        reader = Reader(self, nodes[1], "killed", sources=0)
        source = weft.connect(nodes[0].socket).source("killed", timeout=30)
        source.send(b"x")
        source.flush()
        wait_until("the record arrives", lambda: reader.records == [b"x"])
        for node in nodes:
            node.kill()
        reader.join(30)
        self.assertIsInstance(reader.error, weft.StreamError)
        with self.assertRaises(weft.StreamError):
            source.close()

    def test_source_that_fails_is_reported_to_its_sinks(self):
        nodes = self.cluster.start(2)
        reader = Reader(self, nodes[1], "failing")
        with self.assertRaises(RuntimeError):
            with weft.connect(nodes[0].socket).source("failing", timeout=30) as source:
                source.send(b"x")
                source.flush()
                wait_until("the record arrives", lambda: reader.records == [b"x"])
                raise RuntimeError
        reader.join(30)
        self.assertRegex(str(reader.error), "source 1 of node 1 was lost after 1 record")
        self.assertEqual(len(reader.sink.lost), 1)
        agree(nodes, (1, 2))
