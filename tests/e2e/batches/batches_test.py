"""Batches: a program counts each record once, whatever is killed."""

import asyncio
import collections
import contextlib
import csv
import json
import os
import resource
import signal
import socket
import socketserver
import sqlite3
import struct
import subprocess
import sys
import threading
import time

import weft
import weft.aio
from support import PYTHON_LIBRARY
from support.batches import EXAMPLE, total_cents
from support.c_programs import CLIENT, TOTALS
from support.cluster import LIMIT_S, ClusterTest, agree, seeded, wait_until, with_growing_timeout
from support.faults import FaultDeck
from support.files import FAST
from support.machine import needs
from support.process import Process, freeze


class Orders(threading.Thread):
    """A source of CSV records that goes on: id, customer, and the id once more as the price."""

    HEADER = b"id,customer,cents"

    def __init__(self, test, node, *args):
        super().__init__()
        self.process = node.spawn("send", "orders", "--csv", "--key-field", "customer", *args,
                                  stdin=subprocess.PIPE)
        self.count = 0
        self.enough = threading.Event()
        test.addCleanup(self.finish)
        self.start()

    def run(self):
        with contextlib.suppress(BrokenPipeError), self.process.stdin as out:
            out.write(self.HEADER + b"\n")
            while not self.enough.wait(0.02):
                out.write(b"".join(map(self.record, range(self.count, self.count + 50))))
                out.flush()
                self.count += 50

    @staticmethod
    def record(number):
        return b"%d,customer %d,%d\n" % (number, number % 97, number)

    def finish(self):
        """Its exit code, when all records are committed."""
        self.enough.set()
        self.join()
        self.process.stdin = None  # communicate() would flush it
        try:
            self.error = self.process.communicate(timeout=60)[1]
        except ValueError:
            pass  # it was read before
        return self.process.returncode

    def totals(self):
        totals = collections.Counter()
        for number in range(self.count):
            totals[f"customer {number % 97}"] += number
        return totals


class Batches(ClusterTest):
    """Three nodes, each with a `data_dir`. The sources are at node 3."""

    def setUp(self):
        super().setUp()
        self.directory = self.path("orders.batches")
        self.nodes = self.start_nodes(3, **FAST)

    def node(self, number=1):
        return weft.connect(self.nodes[number - 1].socket)

    def batches(self, number=1, after=0, timeout=30, **options):
        found = self.node(number).batches("orders", self.directory, after, timeout=timeout,
                                          **options)
        self.addCleanup(found.close)
        return found

    def files(self):
        """The names in the directory, except for the lock and the markers that always remain."""
        return [name for name in os.listdir(self.directory)
                if not name.endswith((".latest", ".removed", ".taken", ".lock"))]

    def send(self, *records, stage="orders"):
        with weft.connect(self.nodes[2].socket).source(stage, timeout=30) as source:
            source.send_many(list(records))


class RandomKills(Batches):
    """The program and its node are killed at any time. It also moves to another node, with its
    directory."""

    command = [sys.executable, EXAMPLE]

    def start_program(self, node):
        return self.start_process(self.command, {"WEFT_NODE_SOCKET": node.socket},
                                  cwd=self.cluster.dir)

    def check(self, orders):
        with contextlib.closing(sqlite3.connect(self.path("totals.db"))) as db:
            self.assertEqual(dict(db.execute("SELECT * FROM totals")), orders.totals())
            self.numbers = [n for (n,) in db.execute("SELECT batch FROM done ORDER BY rowid")]

    def counted(self):
        return total_cents(self.path("totals.db"))

    def test_each_order_is_counted_once(self):
        chance = seeded()
        at = 0
        program = self.start_program(self.nodes[at])
        orders = Orders(self, self.nodes[2])
        deck = FaultDeck(chance, ["program", "node", "both", "move", "stop"])
        for what in deck:
            deck.aim(self.counted, lambda: self.counted() < sum(range(orders.count)))
            if what == "stop":
                freeze(program)
                time.sleep(chance.random() * 4)
                program.send_signal(signal.SIGCONT)
                continue
            if what != "node":
                program.kill()
            if what in ("node", "both"):
                self.nodes[at].restart()
            if what == "move":
                at = 1 - at
            if what != "node":
                program = self.start_program(self.nodes[at])
        agree(self.nodes, (1, 2, 3))
        self.wait_for_sink(self.nodes[at])
        self.assertEqual(orders.finish(), 0, orders.error)
        self.assertEqual(program.wait(60), 0)
        self.check(orders)
        self.assertEqual(self.numbers, sorted(set(self.numbers)))
        self.assertEqual(self.files(), [])

    def wait_for_sink(self, node):
        """The end of the input is for sinks that are attached."""
        def commits():
            return any(stage["name"] == "orders" and stage["sinks"] for stage in
                       node.call("stages")[1])
        wait_until("the program has a sink", commits)


@needs("libsqlite3")
class RandomKillsOfC(RandomKills):
    """The same for the example in C, which CMake builds if there is SQLite."""

    is_release_check = True
    command = [TOTALS]


class Loops(Batches):
    def test_records_are_as_they_were_sent(self):
        records = [b"", b"\n", b"a\nb\x00\xff", b"x" * 300000, b'1,"two\nlines"\r', b"last"]
        batches = self.batches()
        self.send(*records)
        found = []
        for batch in batches:
            self.assertEqual(list(batch), list(batch), "it can be read again")
            self.assertEqual([text.encode("latin-1") for text in batch.text("latin-1")],
                             list(batch))
            self.assertEqual(batch.header, b"")
            found += batch
        self.assertEqual(sorted(found), sorted(records))
        self.assertEqual(list(batches), [])
        with self.assertRaisesRegex(weft.WeftError, "was already processed and removed"):
            list(batch)

    def test_header_of_csv_records_is_no_record(self):
        batches = self.batches(sources=0)
        orders = Orders(self, self.nodes[2])
        first = next(batches)
        self.assertEqual(first.header, Orders.HEADER)
        self.assertEqual(next(csv.DictReader(first.table())),
                         {"id": "0", "customer": "customer 0", "cents": "0"})
        self.assertEqual(list(csv.reader(first.text())),
                         [record.decode().split(",") for record in first])
        self.assertEqual(first.csv().read().splitlines(), [Orders.HEADER, *first])
        count = len(list(first))
        batches.close()
        others = self.batches(after=first.number, sources=0)  # joins a running source
        second = next(others)
        self.assertEqual(second.header, Orders.HEADER)
        self.assertEqual(next(iter(second)).split(b",")[0], b"%d" % count)
        self.assertEqual(orders.finish(), 0)

    def test_header_may_have_another_encoding_and_equal_a_record(self):
        batches = self.batches()
        table = "Größe\n1\nGröße\n"
        sent = self.nodes[2].run("send", "orders", "--csv", "--key-field", "1", "--header",
                                 input=table.encode("cp1252"))
        self.assertEqual(sent.returncode, 0, sent.stderr)
        self.assertEqual([list(batch.table("cp1252")) for batch in batches], [table.split()])

    def test_loop_that_is_closed_meanwhile_does_not_end_normally(self):
        batches = self.batches()
        threading.Timer(0.3, batches.close).start()
        with self.assertRaisesRegex(weft.WeftError, "closed"):
            next(batches)

    def test_sources_that_take_turns_have_their_own_batches(self):
        batches = self.batches(sources=2)
        send = ("send", "orders", "--csv", "--key-field", "k")
        first = self.nodes[2].spawn(*send, stdin=subprocess.PIPE)
        first.stdin.write(b"k,v\n1,a\n")
        first.stdin.flush()
        self.assertEqual(list(next(batches).table()), ["k,v", "1,a"])
        self.assertEqual(self.nodes[1].run(*send, input=b"v,k\nb,2\n").returncode, 0)
        first.communicate(b"3,c\n", timeout=60)
        self.assertEqual([list(batch.table()) for batch in batches],
                         [["v,k", "b,2"], ["k,v", "3,c"]])

    def test_slow_transaction_keeps_its_sink(self):
        """Batches go on while the program has the first one."""
        batches = self.batches()
        orders = Orders(self, self.nodes[2])
        first = next(batches)
        time.sleep(4)
        self.assertGreater(len(self.files()), 3)
        count = len(list(first))
        orders.enough.set()
        for batch in batches:
            count += len(list(batch))
        self.assertEqual(orders.finish(), 0)
        self.assertEqual(count, orders.count)

    def test_loop_goes_on_after_a_timeout(self):
        batches = self.batches(timeout=0.3)
        with self.assertRaisesRegex(TimeoutError, "timed out before the next batch: "):
            next(batches)
        batches.timeout = 30
        self.send(b"one")
        self.assertEqual([list(batch) for batch in batches], [[b"one"]])

    def test_batch_whose_number_is_not_stored_is_kept_for_a_new_loop(self):
        stored = [0]
        batches = self.batches(after=lambda: stored[-1], sources=0)
        sender = threading.Thread(target=self.send, args=[b"one"])
        sender.start()
        first = next(batches)
        sender.join()
        self.send(b"two")
        self.assertRaisesRegex(weft.WeftError, f"batch {first.number} is kept.* pass the number",
                               next, batches)
        self.assertEqual(list(next(iter(batches))), [b"one"])
        self.assertRaisesRegex(weft.WeftError, "is kept", next, batches)
        stored.append(first.number)
        self.assertEqual(list(next(iter(batches))), [b"two"])

    def test_number_of_another_reader_drops_no_batch(self):
        stored = [0]
        batches = self.batches(after=lambda: stored[-1], sources=0)
        sender = threading.Thread(target=self.send, args=[b"one"])
        sender.start()
        first = next(batches).number
        sender.join()
        self.send(b"two")
        stored.append(first + 1)
        self.assertRaisesRegex(weft.WeftError, "is kept, .* own stored number", next, batches)
        batches.close()
        with self.assertRaisesRegex(weft.StreamError, f"handed out no batch after {first}, "):
            next(self.batches(after=first + 1, sources=0))
        self.assertEqual(list(next(self.batches(after=1, sources=0))), [b"one"])

    def test_asyncio_retry_loop_repeats_the_failed_batch_until_the_job_ends(self):
        stored, seen = [0], []

        async def last():
            return stored[-1]

        async def process(batches):
            async for batch in batches:
                seen.extend(batch)
                if len(seen) < 3:
                    raise KeyError
                stored.append(batch.number)

        async def work():
            node = await weft.aio.connect(self.nodes[0].socket)
            async with node.batches("orders", self.directory, last, timeout=30) as batches:
                sender = asyncio.create_task(asyncio.to_thread(self.send, b"one"))
                for _ in range(3):
                    with contextlib.suppress(KeyError):
                        await process(batches)
                await sender

        asyncio.run(work())
        self.assertEqual((seen, self.files()), ([b"one"] * 3, []))

    def test_batches_that_were_not_counted_come_again(self):
        batches = self.batches(sources=0)
        self.send(b"one")
        first = next(batches)
        self.send(b"two")
        second = next(batches)
        batches.close()
        batches = self.batches(after=first.number, sources=0)
        again = next(batches)
        self.assertEqual((again.number, list(again)), (second.number, [b"two"]))
        batches.close()
        batches = self.batches(after=second.number, sources=0)

        def check(ms):
            batches.timeout = ms / 1000
            with contextlib.suppress(TimeoutError):
                repeated.append(next(batches))
            self.assertEqual(self.files(), [])

        repeated = []
        with_growing_timeout(check)
        self.assertEqual(repeated, [])

    def test_lost_source_is_reported_after_the_last_batch(self):
        batches = self.batches()
        orders = Orders(self, self.nodes[2])
        first = next(batches)
        orders.process.kill()
        records = list(first)
        with self.assertRaisesRegex(weft.StreamError, "was lost") as caught:
            for batch in batches:
                records += batch
        self.assertEqual(caught.exception.records, len(records))
        self.assertEqual(len(batches.lost), 1)

    def lose_sources_of_service(self, batches, take):
        """`take` returns the next batch. The sink's node restarts between the two losses."""
        for count in (1, 2):
            orders = Orders(self, self.nodes[2])
            before = take().number
            wait_until("the source is sending", lambda before=before: take().number > before + 2)
            orders.process.kill()
            wait_until("the loss is listed", lambda count=count: len(batches.lost) == count)
            self.assertIn("was lost", batches.lost[-1])
            self.send(b"last")
            wait_until("all batches are read", lambda: b"last" in list(take()))
            if count == 1:
                self.nodes[0].restart()

    def test_lost_source_is_listed_while_a_service_runs(self):
        batches = self.batches(sources=0)
        self.lose_sources_of_service(batches, batches.__next__)

    def test_lost_source_is_listed_while_an_asyncio_service_runs(self):
        async def serve():
            loop = asyncio.get_running_loop()
            node = await weft.aio.connect(self.nodes[0].socket)
            async with node.batches("orders", self.directory, 0, sources=0) as batches:
                await asyncio.to_thread(
                    self.lose_sources_of_service, batches,
                    lambda: asyncio.run_coroutine_threadsafe(batches.__anext__(), loop).result(30))

        asyncio.run(serve())

    def test_dropped_loop_gives_up_its_directory(self):
        for _ in range(3):
            orders = Orders(self, self.nodes[2])
            for batch in self.node().batches("orders", self.directory, 0, sources=0, timeout=30):
                self.assertTrue(list(batch))
                break
            self.assertEqual(orders.process.poll(), None)
            for _ in self.node().batches("orders", self.directory, batch.number, timeout=30):
                orders.enough.set()
            self.assertEqual(orders.finish(), 0)

    def test_wrong_numbers_are_refused(self):
        with self.assertRaisesRegex(TypeError, "after is None, and must be an int"):
            self.batches(after=None)
        with self.assertRaisesRegex(ValueError, "max_bytes is 0, and must be 1 or more"):
            self.batches(max_bytes=0)

    def test_directory_has_one_program(self):
        batches = self.batches(sources=0)
        self.send(b"one")
        next(batches)
        with self.assertRaisesRegex(weft.WeftError, "another program is reading the batches"):
            next(self.batches(number=2))

    def test_child_does_not_keep_the_directory(self):
        """A forked child cannot use the batches, and goes on when its parent is killed."""
        program = """if True:
            import os, sys, time, weft
            batches = weft.connect(sys.argv[1]).batches("orders", sys.argv[2], 0, sources=0)
            next(batches)
            if os.fork() == 0:
                try:
                    next(batches)
                except weft.WeftError as error:
                    print(os.getpid(), error, flush=True)
                time.sleep(60)
            time.sleep(60)"""
        parent = Process([sys.executable, "-c", program, self.nodes[0].socket,
                          self.directory], stdout=subprocess.PIPE, text=True,
                         env={**os.environ, "PYTHONPATH": PYTHON_LIBRARY})
        self.send(b"one")
        with parent.stdout:
            child, error = parent.stdout.readline().split(maxsplit=1)
        self.addCleanup(os.kill, int(child), signal.SIGKILL)
        self.assertIn("belongs to the process", error)
        parent.kill()
        self.assertEqual(list(next(self.batches(sources=0))), [b"one"])

    def test_asyncio_loop_can_be_cancelled(self):
        async def read():
            node = await weft.aio.connect(self.nodes[0].socket)
            found = []
            async with node.batches("orders", self.directory, 0, timeout=30) as batches:
                waiting = asyncio.ensure_future(batches.__anext__())
                await asyncio.sleep(0.3)
                waiting.cancel()
                await asyncio.get_running_loop().run_in_executor(None, self.send, b"one", b"two")
                async for batch in batches:
                    found += batch
            return found

        self.assertEqual(sorted(asyncio.run(read())), [b"one", b"two"])

    def test_asyncio_call_that_is_cancelled_as_it_wakes_does_not_continue(self):
        async def cancel(turns):
            """Cancels the call this many turns of the event loop after the sink has woken it."""
            node = await weft.aio.connect(self.nodes[0].socket)
            async with node.batches("orders", self.directory, 0, timeout=60) as batches:
                call = asyncio.ensure_future(batches.__anext__())
                connection = batches._reader._connection
                await asyncio.get_running_loop().run_in_executor(
                    None, wait_until, "the call is waiting", lambda: connection.waiters)
                connection.wake()
                for _ in range(turns):
                    await asyncio.sleep(0)
                call.cancel()
                await asyncio.wait([call], timeout=30)
                self.assertTrue(call.cancelled())

        for turns in range(6):
            asyncio.run(cancel(turns))

    def test_committing_sink_gets_marks_and_outcomes(self):
        events = []
        sink = weft.connect(self.nodes[0].socket).committing_sink(
            "orders", on_mark=events.append, on_outcome=events.append, timeout=30,
            on_header=events.append)
        orders = Orders(self, self.nodes[2])
        events.append(next(sink))
        orders.enough.set()
        count = 1 + len(list(sink))
        self.assertEqual(orders.finish(), 0)
        self.assertEqual(events[:2], ["id,customer,cents", b"id,customer,cents"])
        self.assertEqual(count, orders.count + 1)
        committed = [event.epoch for event in events
                     if isinstance(event, weft.Outcome) and event.state == "committed"]
        marked = [event.epoch for event in events if isinstance(event, weft.Mark)]
        self.assertTrue(committed and set(committed) <= set(marked), events)


class Languages(Batches):
    """The program starts again in the other language, with the same directory."""

    def setUp(self):
        super().setUp()
        self.results = self.path("results")
        self.last = 0

    def count(self):
        """The number of the last batch, after a new one was counted by the C program."""
        program = self.start_process([CLIENT, "batches", self.nodes[0].socket, "orders", "0",
                                      self.directory, self.results], stdout=subprocess.DEVNULL)

        def last():
            with contextlib.suppress(FileNotFoundError), open(self.results + ".last",
                                                              encoding="ascii") as file:
                number, self.size = map(int, file.read().split())
                return number
            return 0

        wait_until("the C program counts", lambda: last() > self.last)
        program.kill()
        return last()

    def test_each_record_is_counted_once(self):
        orders = Orders(self, self.nodes[2])
        for _ in range(3):
            self.last = self.count()
            with open(self.results, "rb") as file:
                records = file.read(self.size)
            batches = self.batches(after=self.last, sources=0)
            for batch, _ in zip(batches, range(2)):
                self.assertEqual(batch.header, Orders.HEADER)
                records += b"".join(record + b"\n" for record in batch)
                self.last = batch.number
            batches.close()
            with open(self.results, "wb") as file:
                file.write(records)
            with open(self.results + ".last", "w", encoding="ascii") as file:
                file.write(f"{self.last} {len(records)}")
        orders.enough.set()
        for batch in self.batches(after=self.last):
            records += b"".join(record + b"\n" for record in batch)
        self.assertEqual(orders.finish(), 0)
        self.assertEqual(sorted(int(line.split(b",")[0]) for line in records.splitlines()),
                         list(range(orders.count)))


class Failures(Batches):
    usual_seconds = 70

    def test_cluster_that_counts_from_1_again_is_noticed(self):
        with self.assertRaisesRegex(weft.StreamError, r"batches up to 500 were already processed, "
                                                      r"but the cluster is only at epoch \d+, so "
                                                      r"it has lost its commit history"):
            next(self.batches(after=500))
        self.path("results.last", "500 0")
        self.assertIn("it has lost its commit history", self.run_c())
        self.directory += ".new"
        batches = self.batches(after=0)
        self.send(b"a")
        self.assertEqual(list(next(batches)), [b"a"])

    def test_failed_write_is_reported_after_the_batches_before(self):
        """The size of files is limited."""
        program = """if True:
            import sys, weft
            for batch in weft.connect(sys.argv[1]).batches("orders", sys.argv[2], 0):
                print("batch", flush=True)"""
        self.check_too_large([sys.executable, "-c", program, self.nodes[0].socket, self.directory],
                             f"StreamError: cannot write to {self.directory}/.orders-.*: File too")

    def test_failed_write_is_reported_by_the_c_library(self):
        self.check_too_large([CLIENT, "batches", self.nodes[0].socket, "orders", "1",
                              self.directory, self.path("results")],
                             f"error cannot write to {self.directory}/.orders-0+-1.*: File too")

    def check_too_large(self, command, error):
        """The sink writes one batch, and fails with a large record. Another program gets that."""
        large = b"x" * 200_000
        reader = Process(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            env={**os.environ, "PYTHONPATH": PYTHON_LIBRARY},
            restore_signals=False,  # SIGXFSZ is ignored
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000)))
        self.addCleanup(reader.end)
        with reader.stdout, weft.connect(self.nodes[2].socket).source(
                "orders", timeout=30) as source:
            source.send(b"one")
            self.assertRegex(reader.stdout.readline(), "^batch")
            source.send(large)
            source.flush()
            self.assertRegex(reader.stdout.read(), error)
            self.assertEqual(reader.wait(LIMIT_S), 1)
            batches = self.batches()
            self.assertEqual(list(next(batches)), [large])
        self.assertEqual(list(batches), [])

    def run_c(self, socket=None):
        """What the C program prints, which ends with an error."""
        program = subprocess.run([CLIENT, "batches", socket or self.nodes[0].socket, "orders", "1",
                                  self.directory, self.path("results")], capture_output=True,
                                 text=True, timeout=60, check=False)
        self.assertEqual(program.returncode, 1, program)
        return program.stdout

    def test_file_that_no_batch_has_written_is_refused(self):
        os.mkdir(self.directory)
        name = self.path("orders.batches/orders-000000000001-2", "1,a,1\n")
        batches = self.batches()
        with self.assertRaisesRegex(weft.WeftError, f"{name} is damaged or is not a batch file"):
            list(next(batches))
        batches.close()
        self.assertIn(f"{name} is damaged or is not a batch file; move it away",
                      self.run_c())
        os.rename(name, name + ".old")
        batches = self.batches()
        self.send(b"one")
        self.assertEqual([list(batch) for batch in batches], [[b"one"]])

    def test_file_whose_outcome_is_no_longer_known_is_reported(self):
        path = self.path("mock")
        os.mkdir(self.directory)
        name = self.path("orders.batches/.orders-000000000003-2.77",
                         b"\x89WB\x01\0\0\0\0\3\0\0\0one")
        with Mock(path, {"outcome": "unknown", "decided": "9", "node": "1"}):
            advice = "rename it to orders-000000000003-2 if its records are missing"
            self.assertIn(advice, self.run_c(path))
            batches = weft.connect(path).batches("orders", self.directory, 0, timeout=30)
            with self.assertRaisesRegex(weft.StreamError, advice):
                next(batches)
            os.rename(name, os.path.join(self.directory, "orders-000000000003-2"))
            batches = weft.connect(path).batches("orders", self.directory, 0, timeout=30)
            self.assertEqual(list(next(batches)), [b"one"])
            batches.close()

    def test_batch_after_a_file_with_an_unknown_outcome_is_held_back(self):
        """A program that stored the later number would skip the earlier file for good."""
        path = self.path("mock")
        os.mkdir(self.directory)
        for name in (".orders-000000000003-2.77", "orders-000000000005-2"):
            with open(os.path.join(self.directory, name), "wb") as file:
                file.write(b"\x89WB\x01\0\0\0\0\3\0\0\0one")
        with Mock(path, {"outcome": "unknown", "decided": "9", "node": "1"}):
            self.assertIn("if its records are missing", self.run_c(path))
            batches = weft.connect(path).batches("orders", self.directory, 0, timeout=30)
            with self.assertRaisesRegex(weft.StreamError, "if its records are missing"):
                next(batches)
        self.assertFalse(os.path.exists(self.path("results.last")))

    def test_file_of_an_epoch_that_was_counted_is_removed(self):
        """A node that has restarted numbers marks without a cut from 1 again."""
        path = self.path("mock")
        os.mkdir(self.directory)
        name = os.path.join(self.directory, ".orders-000000000001-2.77")
        self.path("results.last", "5 0")
        with Mock(path, {"outcome": "unknown", "decided": "9", "node": "1"}):
            for start in (lambda: weft.connect(path).batches("orders", self.directory, 5).close,
                          lambda: self.start_c(path).kill):
                with open(name, "wb"):
                    pass
                end = start()
                wait_until("the file is removed", lambda: not os.path.exists(name))
                end()

    def start_c(self, path):
        return self.start_process([CLIENT, "batches", path, "orders", "1", self.directory,
                                   self.path("results")])


class Mock(socketserver.ThreadingUnixStreamServer):
    """A node that answers each request of a connection with the same object."""

    daemon_threads = True

    def __init__(self, path, answer):
        super().__init__(path, None)
        self.answer = json.dumps(answer).encode()

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.05,)).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, client_address):
        head = request.recv(5, socket.MSG_WAITALL)
        if len(head) == 5:
            call = request.recv(struct.unpack(">IB", head)[0] - 1, socket.MSG_WAITALL)
            request.sendall(struct.pack(">IB", 7 + len(self.answer), 0x41) + call[:4]
                            + b"\0\1" + self.answer)
