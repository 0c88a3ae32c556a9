"""Streams of real nodes: each record reaches its owner once, and each loss is counted.

The tests follow the table in docs/internals/streams.md, "End of a stream": exit codes, messages,
and exact counts on both ends.
"""

import collections
import contextlib
import csv
import io
import json
import re
import signal
import socket
import struct
import subprocess
import threading
import time

from support.cluster import (
    DEFAULT_PHI,
    ClusterTest,
    check_growth,
    memory_kib,
    seeded,
    wait_until,
    with_growing_timeout,
)
from support.faults import FaultDeck
from support.frames import frame
from support.growing import GrowingInput
from support.process import Process, freeze
from support.programs import (
    DONE,
    FAST,
    NO,
    TIMED_OUT,
    Shared,
    Stories,
    joined,
    lines_of,
    words,
)

RECORD_MAX = 16 * 1024 * 1024
GRANT, MARK, DONE_TAG, ATTACH = 0x33, 0x34, 0x35, 0x42


def expect_timeout(test, cause, *flags):
    """Checks that a source on the test's first node times out, and names the cause."""
    def check(ms):
        result = test.send(test.nodes[0], b"a\n", *flags, "--timeout", f"{ms}ms")
        test.assertEqual(result.returncode, TIMED_OUT)
        test.assertRegex(result.stderr.decode(), cause)

    with_growing_timeout(check)


class EveryLineOnce(Shared):
    def spread(self, lines, sources, *args):
        """Sends from several nodes to sinks on all three; the sinks' lines."""
        sinks = [self.recv(n, "--sources", str(len(sources))) for n in self.nodes]
        parts = [lines[i::len(sources)] for i in range(len(sources))]
        senders = [self.source(n, "--sinks", "3", *args) for n in sources]
        for sender, part in zip(senders, parts):
            threading.Thread(target=self.feed, args=(sender, part)).start()
        self.end_well(*senders, *sinks)
        return [sink.lines() for sink in sinks]

    @staticmethod
    def feed(sender, lines):
        sender.write(lines)
        sender.stdin.close()

    def check_owners(self, sent, outputs):
        """Every line once, and no key on two nodes."""
        together = collections.Counter(line for out in outputs for line in out)
        self.assertEqual(together, collections.Counter(sent))
        keys = [set(out) for out in outputs]
        self.assertTrue(all(keys), "every node owns something")
        self.assertEqual(len(keys[0] | keys[1] | keys[2]), sum(map(len, keys)))

    def test_each_line_goes_once_to_its_owner(self):
        sent = words(60000)
        self.check_owners(sent, self.spread(sent, self.nodes[:1]))

    def test_sources_on_different_nodes_agree_on_owners(self):
        sent = words(60000)
        self.check_owners(sent, self.spread(sent, self.nodes))

    def test_three_sources_on_one_node(self):
        sent = words(9000)
        self.check_owners(sent, self.spread(sent, [self.nodes[1]] * 3))

    def test_order_is_kept_on_the_way_to_a_sink(self):
        sink = self.recv(self.nodes[1])
        sent = [b"%d" % i for i in range(50000)]
        self.send_well(self.nodes[0], joined(sent))
        self.assertEqual(sink.wait(), DONE)
        self.assertEqual(sink.lines(), sent)

    def test_the_report_counts_each_sink(self):
        sinks = [self.recv(n) for n in self.nodes]
        self.sinks_on(self.nodes[2], self.nodes)
        sent = words(5000)
        result = self.send_well(self.nodes[2], joined(sent), "--sinks", "3", "-o", "json")
        report = json.loads(result.stdout)
        self.assertEqual(report["records"], 5000)
        self.assertEqual(report["confirmed"], 5000)
        rows = {int(row["node"]): row for row in report["sinks"]}
        for node, sink in zip(self.nodes, sinks):
            self.assertEqual(sink.wait(), DONE)
            self.assertEqual(rows[node.number]["records"], len(sink.lines()))
            self.assertEqual(rows[node.number]["confirmed"], len(sink.lines()))

    def test_a_key_field_decides_the_owner(self):
        sinks = [self.recv(n) for n in self.nodes]
        sent = [b"%d,k%d,%d" % (i, i % 53, i) for i in range(4000)] + [b"no field"]
        self.send_well(self.nodes[0], joined(sent), "--sinks", "3", "--key-field", "2",
                       "--delimiter", ",")
        outputs = []
        for sink in sinks:
            self.assertEqual(sink.wait(), DONE)
            outputs.append(sink.lines())
        self.assertEqual(sorted(line for out in outputs for line in out), sorted(sent))
        keys = [{line.split(b",")[1] for line in out if b"," in line} for out in outputs]
        self.assertEqual(len(set().union(*keys)), sum(map(len, keys)))
        self.assertEqual(len(set().union(*keys)), 53)


class KeysInFiles(Shared):
    """One key has one owner, whatever kind of file it comes from."""

    keys = [f"Stra\u00dfe {i}" for i in range(60)]

    def spread(self, name, data, *args):
        """What each node's sink wrote, and what the source said."""
        stage = f"{self.stage()}-{name}"
        sinks = [self.recv(n, stage=stage) for n in self.nodes]
        result = self.send_well(self.nodes[0], data, "--sinks", "3", *args, stage=stage)
        self.end_well(*sinks)
        return [sink.out().decode(errors="replace") for sink in sinks], result.stderr.decode()

    def owners(self, outputs):
        """The node of each key."""
        found = {}
        for node, output in enumerate(outputs):
            for key in re.findall(r"(?:\u00df|\\u00df)e (\d+)", output):
                self.assertEqual(found.setdefault(int(key), node), node)
        return found

    def test_a_key_has_one_owner_in_every_kind_of_file(self):
        plain = "".join(f"{key}\n" for key in self.keys)
        windows = "\ufeff" + plain.replace("\n", "\r\n")
        fields = "".join(f"{i}\t{key}\r\n" for i, key in enumerate(self.keys))
        table = "\ufeffid; \"Street\"\r\n" + "".join(
            f'"{i};\n""";"{key}"\r\n' for i, key in enumerate(self.keys)
        )
        objects = "".join(
            json.dumps({"id": i, "street": key}) + "\r\n" for i, key in enumerate(self.keys)
        )
        outputs, said = self.spread("plain", plain.encode())
        expected = self.owners(outputs)
        self.assertEqual(len(expected), 60)
        self.assertEqual(set(expected.values()), {0, 1, 2})
        for name, text, args in (
            ("windows", windows, ()),
            ("fields", fields, ("--key-field", "2")),
            ("csv", table, ("--csv", "--key-field", "street", "--delimiter", ";")),
            ("json", objects, ("--json", "street")),
        ):
            with self.subTest(name):
                outputs, said = self.spread(name, text.encode(), *args)
                self.assertEqual(said, "")
                self.assertEqual(self.owners(outputs), expected)
                self.assertEqual(sum(map(len, outputs)), len(text) + 2 * self.header(name, text))

    @staticmethod
    def header(name, text):
        """The length of a line that goes to every sink."""
        return text.index("\n") + 1 if name == "csv" else 0

    def test_what_each_sink_of_a_csv_file_writes_is_one(self):
        text = 'id,name\r\n' + "".join(f'{i},"a, ""b""\nc{i}"\r\n' for i in range(90))
        outputs, _ = self.spread("csv", text.encode(), "--csv", "--key-field", "id")
        rows = []
        for output in outputs:
            header, *others = csv.reader(io.StringIO(output, newline=""))
            self.assertEqual(header, ["id", "name"])
            self.assertTrue(others)
            rows += others
        self.assertEqual(
            sorted(rows, key=lambda row: int(row[0])),
            [[str(i), f'a, "b"\nc{i}'] for i in range(90)],
        )

    def test_output_stops_before_the_rows_of_other_columns(self):
        first, keys = b"customer,cents\nann,100\n", ("--csv", "--key-field", "customer")
        for name, second, is_other in (("same", b'"customer",cents\r\nbob,200\r\n', False),
                                       ("other", b"cents,customer\n200,bob\n", True)):
            with self.subTest(name):
                sink = self.recv(self.nodes[1], "--sources", "2", stage=name)
                self.send_well(self.nodes[0], first, *keys, stage=name)
                sent = self.nodes[1].run("send", name, *keys, input=second)
                self.assertEqual(sent.returncode, NO if is_other else 0)
                if is_other:
                    self.fails_with(sink, "has different columns")
                else:
                    self.end_well(sink)
                self.assertEqual(joined(sink.lines()), first if is_other else first + second)

    def test_a_wrong_column_of_a_file_is_reported_before_any_sink_is_there(self):
        path = self.path("towns.csv", "id,town\n1,a\n")
        result = self.nodes[0].run("send", self.stage(), path, "--csv", "--key-field", "city")
        self.assertEqual(result.returncode, NO)
        self.assertIn('no column "city"; its columns are "id", "town"', result.stderr.decode())

    def test_a_key_in_another_encoding_is_reported_once(self):
        for data, args in ((b"Bonn\nZ\xfcrich\nK\xf6ln\n", ()),
                           (b"id,city\n1,Z\xfcrich\n2,K\xf6ln\n", ("--csv", "--key-field", "city")),
                           (b'{"k":"Bonn"}\n{"k":"Z\xfcrich"}', ("--json", "k"))):
            _, said = self.spread(f"encoding{len(data)}", data, *args)
            self.assertEqual(said.count("line 2 of standard input is not UTF-8"), 1, said)
            self.assertEqual(said.count("\n"), 1, said)

    def test_lines_without_a_key_are_reported(self):
        data = b"a,1\nb\nc,3\n"
        _, said = self.spread("some", data, "--key-field", "2", "--delimiter", ",")
        self.assertIn("1 of 3 lines have no field 2", said)

    def test_a_source_whose_lines_all_lack_the_key_fails(self):
        sink = self.recv(self.nodes[1])
        result = self.send(self.nodes[0], b"a;1\nb;2\n", "--key-field", "2", "--delimiter", ",")
        self.assertEqual(result.returncode, NO)
        self.assertIn("no line contains the key field 2", result.stderr.decode())
        self.assertEqual(sink.wait(), NO)


class Lines(Shared):
    def carried(self, data, *args):
        sink = self.recv(self.nodes[1], *args)
        self.send_well(self.nodes[0], data)
        self.assertEqual(sink.wait(), DONE, sink.said())
        return sink.out()

    def test_empty_lines_are_records(self):
        self.assertEqual(self.carried(b"\n\na\n\n"), b"\n\na\n\n")

    def test_a_last_line_without_its_end_is_a_record(self):
        self.assertEqual(self.carried(b"a\nb"), b"a\nb\n")

    def test_no_line_at_all(self):
        self.assertEqual(self.carried(b""), b"")

    def test_any_byte_goes_through(self):
        data = bytes(range(256)).replace(b"\n", b"") + b"\n"
        sink = self.recv(self.nodes[1])
        self.send_well(self.nodes[0], data, "--binary")
        self.end_well(sink)
        self.assertEqual(joined(sink.lines()), data)

    def test_null_ends_records_in_its_place(self):
        self.assertEqual(self.carried(b"a b\n\nc\n", "--null"), b"a b\0\0c\0")

    def test_the_longest_line(self):
        data = b"short\n" + b"x" * RECORD_MAX + b"\nshort\n"
        self.assertEqual(self.carried(data), data)

    def test_one_byte_more_is_refused_with_its_line(self):
        sink = self.recv(self.nodes[1])
        result = self.send(self.nodes[0], b"a\nb\n" + b"x" * (RECORD_MAX + 1) + b"\nc\n")
        self.assertEqual(result.returncode, NO)
        self.assertIn("line 3 ", result.stderr.decode())
        self.assertEqual(sink.wait(), NO)
        self.assertEqual(sink.lines(), [b"a", b"b"])
        self.assertEqual(self.lost(sink.said()), [(1, 2)])

    def test_files_are_read_in_order(self):
        paths = []
        for i, text in enumerate((b"a\nb", b"", b"c\n")):
            paths.append(self.path(f"file{i}"))
            with open(paths[-1], "wb") as f:
                f.write(text)
        sink = self.recv(self.nodes[2])
        result = self.nodes[0].run("send", self.stage(), *paths)
        self.assertEqual(result.returncode, DONE, result.stderr)
        self.assertEqual(sink.wait(), DONE)
        self.assertEqual(sink.lines(), [b"a", b"b", b"c"])


class Waiting(Shared):
    def test_a_source_waits_for_its_sinks_and_names_them(self):
        first = self.recv(self.nodes[0])
        second = self.recv(self.nodes[1])
        self.sinks_on(self.nodes[0], self.nodes[:2])
        expect_timeout(self, r"3 sinks of stage \S+: only 2 are running, on nodes 1 and 2",
                       "--sinks", "3")
        source = self.source(self.nodes[0], "--sinks", "3")
        source.write([b"a", b"b"])
        source.stdin.close()
        third = self.recv(self.nodes[2])
        self.assertEqual(source.wait(), DONE, source.said())
        self.end_well(first, second, third)
        self.assertEqual(sorted(first.lines() + second.lines() + third.lines()), [b"a", b"b"])

    def test_no_sink_in_time(self):
        expect_timeout(self, "no node has one")
        result = self.nodes[0].run("recv", self.stage(), "--timeout", "300ms")
        self.assertEqual(result.returncode, TIMED_OUT)
        self.assertEqual(result.stdout, b"")

    def test_a_time_limit_ends_with_the_first_source(self):
        source = self.source(self.nodes[0])
        source.write([b"a"])
        sink = self.recv(self.nodes[1], "--timeout", "6s")
        wait_until("a record is there", lambda: sink.lines() == [b"a"])
        time.sleep(6.5)
        source.write([b"b"])
        self.end_input(source, sink)
        self.assertEqual(sink.lines(), [b"a", b"b"])

    def test_a_sink_that_joins_a_service_gets_its_share(self):
        early = self.recv(self.nodes[1], "--follow")
        self.sinks_on(self.nodes[0], self.nodes[1:2])
        source = self.source(self.nodes[0])
        source.write(words(100))
        wait_until("records are there", lambda: len(early.lines()) == 100)
        late = self.recv(self.nodes[2], "--follow")
        place = f"weft:place:{self.stage()}"
        wait_until("both have keys",
                   lambda: '["3",' in (self.nodes[2].get(place, 1) or ""))
        source.write(words(100))
        source.stdin.close()
        self.assertEqual(source.wait(), DONE)
        for sink in (early, late):
            self.assertEqual(sink.said(), "")
        self.assertGreater(len(late.lines()), 0)
        self.assertEqual(sorted(early.lines()[100:] + late.lines()), sorted(words(100)))

    def test_sources_in_turn_end_one_by_one(self):
        sink = self.recv(self.nodes[1], "--sources", "2")
        for line in (b"a", b"b"):
            self.send_well(self.nodes[0], line + b"\n")
        self.assertEqual(sink.wait(), DONE, sink.said())
        self.assertEqual(sink.lines(), [b"a", b"b"])

    def test_a_sink_ends_if_its_source_has_no_input(self):
        """Otherwise it would take the records of the next job."""
        sink = self.recv(self.nodes[1])
        self.sinks_on(self.nodes[0], self.nodes[1:2])
        result = self.nodes[0].run("send", self.stage(), "/no/such/file")
        self.assertEqual(result.returncode, NO)
        self.assertEqual(sink.wait(), NO, sink.said())
        self.assertEqual(self.lost(sink.said()), [(1, 0)])

    def test_a_follower_takes_sources_that_come_at_once(self):
        """Without --follow, the sink would end with the first of them."""
        expect_timeout(self, "no node has one; start one with: weft recv ")
        sink = self.recv(self.nodes[1], "--follow")
        sources = [self.source(node) for node in self.nodes]
        for source in sources:
            source.write([b"a"])
            source.stdin.close()
        self.end_well(*sources)
        self.assertEqual(sink.lines(), [b"a"] * 3)

    def test_a_follower_takes_one_source_after_another(self):
        sink = self.recv(self.nodes[1], "--follow")
        for i in range(3):
            self.send_well(self.nodes[i], b"%d\n" % i)
        self.assertEqual(sink.lines(), [b"0", b"1", b"2"])
        self.assertIsNone(sink.process.poll())


class EndsOfPrograms(Shared):
    def running(self, count=1000, sinks=1):
        """A source whose first lines have come to the sinks."""
        receivers = [self.recv(n) for n in self.nodes[1:1 + sinks]]
        self.sinks_on(self.nodes[0], self.nodes[1:1 + sinks])
        source = self.source(self.nodes[0], "--sinks", str(sinks))
        source.write(words(count))
        wait_until(
            "its lines are there", lambda: sum(len(r.lines()) for r in receivers) == count
        )
        return source, receivers

    def test_a_source_that_is_killed(self):
        source, receivers = self.running(sinks=2)
        source.process.kill()
        self.check_lost(receivers, 1000)

    def test_a_source_that_is_interrupted(self):
        source, receivers = self.running(sinks=2)
        source.process.send_signal(signal.SIGINT)
        self.assertEqual(source.wait(), -signal.SIGINT)
        self.assertIn("interrupted", source.said())
        self.check_lost(receivers, 1000)

    def test_one_lost_source_of_two_spoils_only_the_exit_code(self):
        receiver = self.recv(self.nodes[1], "--sources", "2")
        lost = self.source(self.nodes[0])
        lost.write(words(500))
        wait_until("its lines are there", lambda: len(receiver.lines()) == 500)
        kept = self.source(self.nodes[2])
        kept.write(words(300))
        wait_until("all lines are there", lambda: len(receiver.lines()) == 800)
        lost.process.kill()
        time.sleep(0.3)
        kept.write(words(200))
        kept.stdin.close()
        self.assertEqual(kept.wait(), DONE, kept.said())
        self.assertEqual(receiver.wait(), NO)
        self.assertEqual(len(receiver.lines()), 1000)
        self.assertEqual(self.lost(receiver.said()), [(1, 500)])

    def test_a_sink_that_has_enough_ends_the_source(self):
        head = Process(["head", "-1"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        receiver = self.recv(self.nodes[1], "-q", stdout=head.stdin)
        head.stdin.close()
        self.sinks_on(self.nodes[0], self.nodes[1:2])
        source = self.source(self.nodes[0])
        source.write(words(1000))
        self.assertEqual(head.stdout.read(), b"word-0\n")
        self.assertEqual(head.wait(30), 0)
        head.stdout.close()
        threading.Thread(target=self.write_until_broken, args=(source,), daemon=True).start()
        self.assertEqual(source.wait(), NO)
        self.assertEqual(receiver.wait(), DONE, receiver.said())
        self.assertEqual(receiver.said(), "")
        self.assertIn(f"the sink of {self.stage()} on node 2 exited", source.said())
        missing, sent = self.counts(source.said())
        self.assertLessEqual(missing, sent)
        self.assertGreaterEqual(sent - missing, 1)

    @staticmethod
    def write_until_broken(source):
        try:
            for _ in range(1000):
                source.write(words(1000))
                time.sleep(0.005)
        except (BrokenPipeError, ValueError):
            pass

    def test_a_sink_that_is_killed(self):
        source, (killed, other) = self.running(sinks=2)
        kept = len(killed.lines())
        killed.process.kill()
        self.fails_with(source, "on node 2 exited")
        missing, sent = self.counts(source.said())
        self.assertLessEqual(missing, sent)
        self.assertLessEqual(sent - missing, kept if sent < 1000 else 1000)
        self.assertEqual(other.wait(), NO)
        self.assertEqual(self.lost(other.said()), [(1, len(other.lines()))])
        self.assertEqual(len(other.lines()) + kept, 1000)

    def unread_sink(self, last_words, drains=False):
        """A source of 1,000 lines with a sink that reads none, acknowledges some, and exits
        at once."""
        stage = self.stage().encode()
        with socket.socket(socket.AF_UNIX) as sink:
            sink.connect(self.nodes[1].socket)
            sink.sendall(
                frame(ATTACH, struct.pack("<BBIB", 2, 1, 1, len(stage)) + stage)
                + frame(GRANT, struct.pack("<IQQ", 0, 0, 2**20))
            )
            self.sinks_on(self.nodes[0], self.nodes[1:2])
            source = self.source(self.nodes[0])
            source.write(words(1000))
            if drains:
                source.stdin.close()
            end = frame(MARK, bytes(36))[:5] if drains else b""

            def is_there():
                there = sink.recv(2**20, socket.MSG_PEEK)
                return there.count(b"word-") == 1000 and end in there

            wait_until("its lines are there", is_there)
            sink.sendall(last_words)
        return source

    def test_the_last_words_of_a_sink_count(self):
        source = self.unread_sink(frame(GRANT, struct.pack("<IQQ", 0, 10, 2**20)))
        self.assertEqual(source.wait(), NO)
        self.assertEqual(self.counts(source.said()), (990, 1000))
        source = self.unread_sink(frame(DONE_TAG, struct.pack("<IQ", 0, 1000)), drains=True)
        self.assertEqual(source.wait(), DONE, source.said())

    def test_a_reader_that_sleeps_costs_nothing(self):
        lines = [b"%08d" % i + b"x" * 92 for i in range(200000)]
        out = self.path("slept")
        with open(out, "wb") as f:
            slow = Process(
                ["sh", "-c", "sleep 5; exec cat"], stdin=subprocess.PIPE, stdout=f
            )
        receiver = self.recv(self.nodes[1], stdout=slow.stdin)
        slow.stdin.close()
        self.sinks_on(self.nodes[0], self.nodes[1:2])
        before = {
            "recv": memory_kib(receiver.process),
            "the sink's node": self.nodes[1].memory_kib(),
            "the source's node": self.nodes[0].memory_kib(),
        }
        source = self.source(self.nodes[0])
        threading.Thread(target=EveryLineOnce.feed, args=(source, lines)).start()
        time.sleep(3.5)
        after = {
            "recv": memory_kib(receiver.process),
            "the sink's node": self.nodes[1].memory_kib(),
            "the source's node": self.nodes[0].memory_kib(),
        }
        for name, kib in after.items():
            print(f"    {name}: {before[name]} KiB, then {kib} KiB", flush=True)
            check_growth(kib - before[name], 16 * 1024, name)
        self.assertIsNone(source.process.poll())
        self.end_well(source, receiver)
        self.assertEqual(slow.wait(30), 0)
        with open(out, "rb") as f:
            self.assertEqual(lines_of(f.read()), lines)

    def test_a_slow_sink_slows_its_own_sources_alone(self):
        asleep = self.recv(self.nodes[1], stage="asleep")
        self.sinks_on(self.nodes[0], self.nodes[1:2], stage="asleep")
        freeze(asleep.process)
        blocked = self.source(self.nodes[0], stage="asleep")
        data = [b"%07d" % i + b"x" * 93 for i in range(100000)]
        threading.Thread(target=EveryLineOnce.feed, args=(blocked, data)).start()
        time.sleep(1)
        awake = self.recv(self.nodes[1], stage="awake")
        self.send_well(self.nodes[0], joined(data), stage="awake")
        self.assertEqual(awake.wait(), DONE)
        self.assertEqual(awake.lines(), data)
        self.assertIsNone(blocked.process.poll())
        asleep.process.send_signal(signal.SIGCONT)
        self.end_well(blocked, asleep)
        self.assertEqual(asleep.lines(), data)


class UnderLoad(ClusterTest, Stories):
    """The same ends while records are flowing."""

    usual_seconds = 25
    phi = DEFAULT_PHI

    def setUp(self):
        super().setUp()
        self.enough = threading.Event()
        self.addCleanup(self.enough.set)

    def flowing(self, feed):
        """A source on node 1 that `feed` writes to, sinks on the others."""
        nodes = self.cluster.start(3, **FAST)
        sinks = [self.recv(n) for n in nodes[1:]]
        self.sinks_on(nodes[0], nodes[1:])
        source = self.source(nodes[0], "--sinks", "2", "-o", "json")
        threading.Thread(target=feed, args=(source.stdin,), daemon=True).start()
        wait_until("records flow", lambda: all(s.out_bytes() > 500000 for s in sinks))
        return nodes, source, sinks

    @staticmethod
    def fast(stdin):
        """Numbers, as fast as they are taken."""
        with Process(["seq", "1", "1000000000"], stdout=stdin) as numbers:
            stdin.close()
            numbers.wait()

    def steady(self, stdin):
        """Numbers, 50,000 a second until it is enough."""
        i = 1
        try:
            while not self.enough.is_set():
                stdin.write(joined(b"%040d" % n for n in range(i, i + 1500)))
                stdin.flush()
                i += 1500
                time.sleep(0.03)
            stdin.close()
        except (BrokenPipeError, ValueError):
            pass

    def check_kept(self, sink):
        """What a sink wrote: in order, nothing twice, as many as it says."""
        self.assertEqual(sink.wait(), NO)
        kept = [int(line) for line in sink.lines()]
        self.assertTrue(all(a < b for a, b in zip(kept, kept[1:])), "order")
        self.assertEqual(self.lost(sink.said()), [(1, len(kept))])
        return kept

    def report(self, source, code=NO):
        """Of a source that failed: its report, by sink node."""
        self.assertEqual(source.wait(), code)
        report = json.loads(source.out())
        rows = {int(row["node"]): row for row in report["sinks"]}
        self.assertEqual(sum(r["confirmed"] for r in rows.values()), report["confirmed"])
        print(f"    {report['confirmed']} of {report['records']} confirmed", flush=True)
        return rows

    def test_a_source_is_killed(self):
        _, source, sinks = self.flowing(self.fast)
        source.process.kill()
        first, second = (self.check_kept(sink) for sink in sinks)
        self.assertFalse(set(first) & set(second))

    def test_a_source_is_interrupted(self):
        _, source, sinks = self.flowing(self.fast)
        source.process.send_signal(signal.SIGINT)
        rows = self.report(source, -signal.SIGINT)
        self.assertRegex(source.said(), r"interrupted; [\d,]+ of the [\d,]+ records sent were "
                                        r"confirmed")
        for number_, sink in zip((2, 3), sinks):
            self.assertLessEqual(rows[number_]["confirmed"], len(self.check_kept(sink)))

    def test_a_sink_is_killed(self):
        _, source, (killed, kept) = self.flowing(self.fast)
        killed.process.kill()
        rows = self.report(source)
        self.assertRegex(source.said(), r"the sink of \S+ on node 2 exited")
        missing, sent = self.counts(source.said())
        self.assertEqual((sent, sent - missing), (rows[2]["records"], rows[2]["confirmed"]))
        self.assertLessEqual(rows[2]["confirmed"], killed.out().count(b"\n"))
        self.assertLessEqual(rows[3]["confirmed"], len(self.check_kept(kept)))

    def test_the_node_of_a_sink_is_killed(self):
        (_, b, _), source, (gone, kept) = self.flowing(self.fast)
        b.kill()
        rows = self.report(source)
        self.assertEqual(gone.wait(), NO)
        self.assertLessEqual(rows[2]["confirmed"], gone.out().count(b"\n"))
        self.assertLessEqual(rows[3]["confirmed"], len(self.check_kept(kept)))

    def test_the_node_of_a_source_is_killed(self):
        (a, _, _), source, sinks = self.flowing(self.fast)
        a.kill()
        self.assertEqual(source.wait(), NO)
        for sink in sinks:
            self.check_kept(sink)

    def test_sigterm_at_the_node_of_a_source(self):
        (a, _, _), source, sinks = self.flowing(self.steady)
        self.assertEqual(a.stop(), DONE)
        rows = self.report(source)
        for number_, sink in zip((2, 3), sinks):
            self.assertLessEqual(rows[number_]["confirmed"], len(self.check_kept(sink)))

    def test_a_node_that_stays_stopped_is_given_up(self):
        (_, b, _), source, (stopped, kept) = self.flowing(self.fast)
        b.freeze()
        start = time.monotonic()
        rows = self.report(source)
        print(f"    the source knows: {time.monotonic() - start:.2f} s", flush=True)
        self.assertIn("node 2", source.said())
        self.assertLessEqual(rows[3]["confirmed"], len(self.check_kept(kept)))
        b.signal(signal.SIGCONT)
        self.fails_with(stopped, "node 2 was declared dead")
        self.assertLessEqual(rows[2]["confirmed"], len(stopped.lines()))


class Chance(Shared):
    """Random runs of a few sources and sinks, one of which may be ended."""

    def test_whatever_ends_nothing_comes_twice_and_success_is_true(self):
        chance = seeded()
        deck = FaultDeck(chance, ["none", "source", "sink", "interrupt"])
        for i, fault in enumerate(deck):
            self.one_round(chance, deck, fault, f"chance-{i}")

    def one_round(self, chance, deck, fault, stage):
        """The first source sends until the fault has struck, and the others have a fixed input."""
        on = chance.sample(self.nodes, chance.randint(1, 3))
        count = chance.randint(1, 3)
        lines = [[b"%d %d" % (s, i) for i in range(chance.choice((0, 10, 40000, 200000, 200000)))]
                 for s in range(1, count)]
        sinks = {n.number: self.recv(n, "--sources", str(count), stage=stage) for n in on}
        sources = [
            self.source(chance.choice(self.nodes), "--sinks", str(len(on)),
                        "--timeout", "4s", "-o", "json", stage=stage)
            for _ in range(count)
        ]
        feeders = [threading.Thread(target=self.feed_slowly, args=(source.stdin, part))
                   for source, part in zip(sources[1:], lines)]
        for feeder in feeders:
            feeder.start()
        log = GrowingInput(lambda number: b"0 %d" % number, rate=50000)
        log.feed(sources[0])

        def received():
            return [sink.out().count(b"0 ") for sink in sinks.values()]

        deck.aim(done=lambda: min(received()), is_pending=lambda: sum(received()) < log.count())
        if fault == "sink":
            chance.choice(list(sinks.values())).kill()
        elif fault == "source":
            sources[0].kill()
        elif fault == "interrupt":
            sources[0].process.send_signal(signal.SIGINT)
            self.assertEqual(sources[0].wait(), -signal.SIGINT, sources[0].said())
        lines.insert(0, log.close())
        if fault != "none":
            self.end_late(sources, sinks.values())
        codes = [source.wait() for source in sources]
        for sink in sinks.values():
            sink.wait()
        for feeder in feeders:
            feeder.join()
        print(f"    {count} to {sorted(sinks)}, ended: {fault}; {codes}", flush=True)
        self.check_round(fault, sources, lines, sinks)

    @staticmethod
    def feed_slowly(stdin, lines):
        with contextlib.suppress(BrokenPipeError, ValueError):
            for i in range(0, len(lines), 4000):
                stdin.write(joined(lines[i:i + 4000]))
                time.sleep(0.02)
            stdin.close()

    @staticmethod
    def end_late(sources, sinks):
        """Ends sinks that still wait for a source that ended before it was established."""
        deadline = time.monotonic() + 10
        for program in [*sources, *sinks]:
            with contextlib.suppress(subprocess.TimeoutExpired):
                program.process.wait(max(0.1, deadline - time.monotonic()))
        for sink in sinks:
            sink.end()

    def check_round(self, fault, sources, lines, sinks):
        came = {number_: sink.lines() for number_, sink in sinks.items()}
        for s, (source, part) in enumerate(zip(sources, lines)):
            prefix = b"%d " % s
            of_source = {k: [x for x in v if x.startswith(prefix)] for k, v in came.items()}
            for kept in of_source.values():
                order = [int(line.split()[1]) for line in kept]
                self.assertEqual(order, sorted(set(order)))
            together = sum(map(len, of_source.values()))
            self.assertEqual(len(set().union(*of_source.values())), together)
            code = source.process.returncode
            if code == DONE:
                self.assertEqual(together, len(part))
            if code in (DONE, NO, -signal.SIGINT):
                for row in json.loads(source.out())["sinks"]:
                    self.assertLessEqual(row["confirmed"], len(of_source[int(row["node"])]))
        if fault == "none":
            self.assertEqual({p.process.returncode for p in (*sources, *sinks.values())}, {DONE})


class Crosswise(ClusterTest, Stories):
    def pipe(self, node, takes, gives):
        """`recv takes | cat | send gives` on one node."""
        middle = Process(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.addCleanup(middle.wait)
        receiver = self.recv(node, stage=takes, stdout=middle.stdin)
        middle.stdin.close()
        sender = self.source(node, stage=gives, stdin=middle.stdout)
        middle.stdout.close()
        return receiver, sender

    def test_two_pairs_of_stages_run_crosswise(self):
        a, b = self.cluster.start(2, **{"shuffle.window": "256KiB"}, **FAST)
        pipes = self.pipe(a, "a", "b") + self.pipe(b, "c", "d")
        ends = {"b": self.recv(b, stage="b"), "d": self.recv(a, stage="d")}
        lines = {
            "a": [b"a%08d" % i + b"x" * 90 for i in range(80000)],
            "c": [b"c%08d" % i + b"y" * 90 for i in range(80000)],
        }
        starts = {"a": self.source(b, stage="a"), "c": self.source(a, stage="c")}
        for stage, source in starts.items():
            threading.Thread(target=EveryLineOnce.feed, args=(source, lines[stage])).start()
        for program in [*starts.values(), *pipes, *ends.values()]:
            self.assertEqual(program.wait(90), DONE, program.said())
        self.assertEqual(ends["b"].lines(), lines["a"])
        self.assertEqual(ends["d"].lines(), lines["c"])
