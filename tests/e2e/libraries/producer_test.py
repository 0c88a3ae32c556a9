"""weft.Producer and weft.aio.Producer, and the notice with which a node announces its shutdown."""

import asyncio
import glob
import os
import pathlib
import signal
import subprocess
import sys
import textwrap
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from support import PYTHON_LIBRARY
from support.cluster import LIMIT_S, WEFT, ClusterTest, freeze, wait_until
from support.machine import needs
from support.programs import Stories
from support.released import FIFTH, RELEASES, released_python, released_weft

sys.path.insert(0, PYTHON_LIBRARY)
import weft
import weft.aio


class ProducerTest(ClusterTest, Stories):
    def start(self, program=WEFT):
        self.node = self.start_node(1, weft=program, **{"checkpoint.expect": 1})
        self.producer = weft.Producer(self.stage(), path=self.node.socket, timeout=LIMIT_S)
        self.addCleanup(self.producer._sender.close)  # Without a sink, close() would time out.
        self.pool = ThreadPoolExecutor(8)
        self.addCleanup(self.pool.shutdown, wait=False)

    def start_sink(self, *options):
        return self.recv(self.node, "--commit-to", self.path("out"), "--commit-interval", "10ms",
                         *options)

    def expect_records(self, expected):
        def records():
            return [line for path in glob.glob(self.path("out/*"))
                    for line in pathlib.Path(path).read_text("utf-8").splitlines()]

        wait_until("the records are in files", lambda: set(records()) >= set(expected))
        self.assertCountEqual(records(), expected)

    def python(self, code, library=PYTHON_LIBRARY):
        return self.start_process(
            [sys.executable, "-c", f"import os, signal, sys, weft\nstage = {self.stage()!r}\n"
             + textwrap.dedent(code)], stdin=subprocess.PIPE, stderr=subprocess.PIPE,
            env={"PYTHONPATH": library, "WEFT_NODE_SOCKET": self.node.socket})

    def expect_success(self, program):
        self.assertEqual((program.communicate(timeout=LIMIT_S)[1], program.returncode), (b"", 0))


class Calls(ProducerTest):
    def setUp(self):
        super().setUp()
        self.start()

    def test_a_bad_record_fails_only_its_own_thread(self):
        self.start_sink("--follow")
        records = [str(i) for i in range(40)] + ["long" * 200_000]
        too_long = self.pool.submit(self.producer.send, bytes(17 << 20))
        bad_key = self.pool.submit(self.producer.send, "record", key=1)
        list(self.pool.map(lambda record: self.producer.send(record, key="user"), records))
        self.assertRaisesRegex(ValueError, "too long", too_long.result)
        self.assertRaises(TypeError, bad_key.result)
        self.producer.close()
        self.assertRaisesRegex(weft.WeftError, "closed.*not sent", self.producer.send, "late")
        self.expect_records(records)

    def test_a_timeout_tells_whether_the_record_was_sent(self):
        self.assertRaisesRegex(TimeoutError, "not sent", self.producer.send, "early", timeout=0.1)
        sink = self.start_sink("--follow")
        self.producer.send("first")
        freeze(sink.process)

        def is_sent():
            with self.assertRaises(TimeoutError) as caught:
                self.producer.send("slow", timeout=0.1)
            return "may still be committed" in str(caught.exception)

        wait_until("a record times out after it was sent", is_sent)
        sink.process.send_signal(signal.SIGCONT)
        self.producer.send("last")
        self.expect_records(["first", "slow", "last"])

    def test_at_most_once_and_invalid_stages_are_refused(self):
        sink = self.recv(self.node, "--follow")
        self.assertRaisesRegex(weft.WeftError, "at-most-once.*not sent", self.producer.send, "no")
        self.send(self.node, b"other\n")
        self.assertEqual(wait_until("the sink prints", sink.lines), [b"other"])
        with self.assertRaisesRegex(weft.WeftError, "not sent"):
            weft.Producer("not\na stage", path=self.node.socket).send("no")

    def test_it_survives_fork_and_ctrl_c_and_ends_its_input_at_exit(self):
        program = self.python("""
            import warnings
            warnings.simplefilter("ignore", DeprecationWarning)  # It forks with a thread running.
            producer = weft.Producer(stage)
            signal.signal(signal.SIGALRM, signal.default_int_handler)
            try:
                signal.setitimer(signal.ITIMER_REAL, 0.1)
                producer.send("interrupted")
            except KeyboardInterrupt:
                weft.connect().kv.set("interrupted", "yes")
            producer.send("before")
            if os.fork() == 0:
                producer.send("child")
                sys.exit()
            os.wait()
            producer.send("after")""")
        wait_until("the call is interrupted", lambda: self.node.get("interrupted"))
        sink = self.start_sink("--sources", "2")
        self.expect_success(program)
        self.end_well(sink)
        self.expect_records(["before", "child", "after"])

    def test_tasks_share_it_and_can_be_cancelled(self):
        producer = weft.aio.Producer(self.stage(), path=self.node.socket, timeout=LIMIT_S)
        records = [str(i) for i in range(2000)]

        async def give_up():
            task = asyncio.create_task(producer.send("cancelled"))
            with self.assertRaisesRegex(asyncio.TimeoutError, "not sent"):
                await producer.send("early", timeout=0.05)
            task.cancel()

        async def send_all():
            await asyncio.gather(*map(producer.send, records))
            await producer.close()

        asyncio.run(give_up())
        sink = self.start_sink()
        asyncio.run(send_all())
        self.end_well(sink)
        self.expect_records(records)

    def test_tasks_of_a_source_do_not_wake_each_other(self):
        async def confirm(source):
            await source.send("record")
            await source.wait_for_commit(LIMIT_S)

        async def confirm_all():
            async with (await weft.aio.connect(self.node.socket)).source(self.stage()) as source:
                await asyncio.gather(*(confirm(source) for _ in range(500)))

        def counting_wake(link, wake=weft.aio.Link.wake):
            woken.append(len(link.waiters))
            wake(link)

        woken = []
        self.start_sink()
        with mock.patch.object(weft.aio.Link, "wake", counting_wake):
            asyncio.run(confirm_all())
        self.assertLessEqual(max(woken), 2)


class Restarts(ProducerTest):
    def test_a_quiet_producer_ends_its_input_at_a_shutdown(self):
        self.start()
        sink = self.start_sink("--follow")
        self.producer.send("before")
        stream = self.producer._sender._stream
        self.node.signal(signal.SIGTERM)
        wait_until("the input has ended", lambda: stream.is_ending)
        held = self.pool.submit(self.producer.send, "held")
        self.node.stop()  # The second signal skips the rest of the shutdown.
        sink.end()
        self.node.start()
        self.start_sink("--follow")
        held.result()
        self.expect_records(["before", "held"])

    def check_killed_node(self, program):
        self.start(program)
        sink = self.start_sink("--follow")
        self.producer.send("before")
        self.node.freeze()
        unknown = self.pool.submit(self.producer.send, "unknown")
        wait_until("the record is written", lambda: self.producer._sender._written)
        self.node.kill()
        self.assertRaisesRegex(weft.StreamError, "may have been committed", unknown.result)
        sink.end()
        self.node.start()
        self.start_sink("--follow")
        self.producer.send("after")
        self.expect_records(["before", "after"])

    def test_a_written_record_is_not_sent_again(self):
        self.check_killed_node(WEFT)

    @needs("releases")
    def test_it_reconnects_to_a_node_of_release_5(self):
        self.check_killed_node(released_weft(FIFTH))

    @needs("releases")
    def test_released_sources_ignore_the_notice(self):
        self.start()
        sink = self.recv(self.node, "--follow")
        programs = []
        for release in RELEASES[1:]:  # The first release had no Python library.
            programs.append(self.python("""
                with weft.connect().source(stage) as source:
                    for line in sys.stdin:
                        source.send(line.strip())
                        source.flush()""", released_python(release, self.path(release))))
        for release in RELEASES:
            programs.append(self.python(
                f"os.execl({released_weft(release)!r}, 'weft', 'send', '-q', stage)"))
        for program in programs:
            os.write(program.stdin.fileno(), b"before\n")
        wait_until("all sources run", lambda: len(sink.lines()) == len(programs))
        self.node.signal(signal.SIGTERM)
        wait_until("the node drains", lambda: "draining" in self.node.log())
        for program in programs:
            os.write(program.stdin.fileno(), b"after\n")
        list(self.pool.map(self.expect_success, programs))
        self.assertEqual(sink.lines().count(b"after"), len(programs))
