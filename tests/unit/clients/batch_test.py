"""Reads batch files with the Python client, and compares the result with what was written."""

import csv
import io
import os
import pathlib
import random
import re
import signal
import struct
import sys
import tempfile
import threading
import time
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "clients/python/src"))

from weft import Batch, WeftError
from weft._base.threads import Wakeup
from weft._batches import batches
from weft._exactly_once import directory as _directory
from weft._exactly_once import files as _files
from weft._exactly_once.encoded import EncodedSinkStream
from weft._protocol.streams import Losses
from weft._protocol.wire import DATA, FAIL, FAIL_FIELDS, GRANT, MARK, SOURCE_LOST, Frames, frame

SEED = int(os.environ.get("WEFT_SEED", "1"))


def encode(records):
    return b"".join(struct.pack("<I", len(record)) + record for record in records)


def random_records(chance, alphabet):
    """Returns records whose contents look like lengths, and whose lengths look like line feeds."""
    sizes = chance.choices((0, 1, 2, 4, 10, 11, 255, 256, 266, 2570), k=chance.randrange(30))
    return [bytes(chance.choices(alphabet, k=size)) for size in sizes]


def spell(chance, value, escape):
    """Returns one of the ways to write a CSV field that `weft send` accepts."""
    escaped = re.sub(r'([",\n\\])', r"\\\1", value)
    quoted = escaped if escape else value.replace('"', '""')
    ways = [f'"{quoted}"', f' "{quoted}"', f'\t"{quoted}"  ']
    if escape:
        ways.append(escaped)
    elif not re.search(r'[,\n]|^ *"', value):
        ways.append(value)
    return chance.choice(ways)


class Readers(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = pathlib.Path(directory.name)

    def batch(self, *files):
        """Each file is a list of its header and its records."""
        paths = [self.directory / str(number) for number in range(len(files))]
        for path, parts in zip(paths, files):
            path.write_bytes(b"\x89WB\x01" + encode(parts))
        return Batch(7, list(map(str, paths)))

    def test_random_batches_are_read_exactly_or_rejected(self):
        print(f"WEFT_SEED={SEED}")
        chance = random.Random(SEED)
        for _ in range(300):
            alphabet = chance.choice((b"\0", b"\0\0\0\1\4", b"ab,\r\xff", b"\0\nabcdefgh"))
            files = [random_records(chance, alphabet) for _ in range(chance.randint(1, 3))]
            records = sum(files, [])
            batch = self.batch(*([b"h", *file] for file in files))
            with mock.patch.object(_files, "_BLOCK_BYTES", chance.choice((1, 5, 17, 300, 9999))):
                self.assertEqual(list(batch), records)
                if any(b"\n" in record for record in records):
                    self.assertRaisesRegex(WeftError, "batch 7 contains a line feed", batch.lines)
                    self.assertRaisesRegex(WeftError, "outside double quotes", batch.csv)
                    continue
                lines = b"".join(record + b"\n" for record in batch)
                self.assertEqual(batch.lines().read(), lines)
                if any(b"\r" in record[:-1] for record in records):
                    self.assertRaisesRegex(WeftError, "outside double quotes", batch.csv)
                    continue
                lines = lines.replace(b"\r\n", b"\n")
                self.assertEqual(batch.csv(header=False).read(), lines)
                self.assertEqual(batch.csv().read(), b"h\n" + lines)

    def test_largest_record_is_read(self):
        records = [b"a", b"x" * (16 << 20), b"", b"b"]
        self.assertTrue(self.batch([b"", *records]).lines().read().split(b"\n")[:-1] == records)

    def test_only_csv_accepts_quoted_line_feeds(self):
        batch = self.batch([b"a,b", b'1,"x ""\n"" y"', b"2,z\r"])
        self.assertEqual(list(csv.reader(io.TextIOWrapper(batch.csv(), "ascii", newline=""))),
                         [["a", "b"], ["1", 'x "\n" y'], ["2", "z"]])
        self.assertRaisesRegex(WeftError, "line feed", batch.lines)
        for record in (b'1,"x"\n2,"y"', b'1,"x\n', b"1,x\n"):
            self.assertRaisesRegex(WeftError, "line feed", self.batch([b"a,b", record]).csv)

    def test_csv_rejects_records_that_would_merge_or_split(self):
        for delimiter in (b",", b";", b"\t", b":", b" ", b"\1"):
            for records in ([b'a,"x', b"b,2", b'c,y"'], [b'a,5" x\nb,6" y'], [b"a,1\rb,2"],
                            [b'a,"x""'], [b"a,1\r\r"]):
                for header in (b"k,v", b""):
                    batch = self.batch([part.replace(b",", delimiter)
                                        for part in (header, *records)])
                    self.assertRaisesRegex(WeftError, "one CSV row", batch.csv, bool(header))

    def test_csv_accepts_rows_with_any_delimiter(self):
        rows = (b"k,v", b'a,5" disk', b'"a,""",""\r', b'a,"1\r\n2"', b"a,1\r")
        for byte in set(range(256)) - set(b'"\r\n5'):
            parts = [row.replace(b",", bytes([byte])) for row in rows]
            is_inferred = byte < 128 and not chr(byte).isalnum()
            file = self.batch(parts).csv(delimiter=None if is_inferred else chr(byte))
            self.assertEqual(file.read(), b"".join(part.rstrip(b"\r") + b"\n" for part in parts))
        self.assertRaises(ValueError, self.batch(rows).csv, delimiter='"')

    def test_all_rows_get_the_line_end_of_the_first_line(self):
        rows = [b'1,"x\r\ny"', b"2,z\r", b"\xef\xbb\xbf3,"]
        self.assertEqual(self.batch([b"a,b\r", *rows]).csv().read(),
                         b'a,b\r\n1,"x\r\ny"\r\n2,z\r\n3,\r\n')
        self.assertEqual(self.batch([b"", *rows]).csv(header=False).read(),
                         b'1,"x\r\ny"\n2,z\n3,\n')

    def test_lines_have_no_byte_order_marks(self):
        records = [b"\xef\xbb\xbf1\r", b'\xef\xbb\xbf"\xef\xbb\xbf"']
        batch = self.batch([b"", *records])
        self.assertEqual((batch.lines().read(), list(batch)), (b'1\r\n"\xef\xbb\xbf"\n', records))

    def test_quoting_is_converted_only_on_request(self):
        for header, record, expected in (
                (b"k,v", b'1,5" disk', b'1,"5"" disk"'),
                (b"k;v", b' 1; "a;b" ', b' 1;"a;b"'),
                (b"k\tv", b'\t "a"', b'\t"a"'),
                (b"k,v", b'1,"a"b', b'1,"ab"'),
                (b"k,v", b'1, "Hi" she said', b'1," ""Hi"" she said"'),
                (b"k,v", b'c:\\,"d:\\"', b'c:\\,"d:\\"'),
                (b"part_name", b'5" disk', b'"5"" disk"'),
                (b"k v", b'1 "a b"', b'1 "a b"'),
                (b"k;v,w", b'1;5" disk,2', b'1;5" disk,2')):  # The delimiter is ambiguous.
            batch = self.batch([header, record])
            self.assertEqual(batch.csv().read().splitlines(), [header, record])
            self.assertEqual(batch.csv(requote=True).read().splitlines(), [header, expected])

    def test_backslash_escapes_are_converted_or_reported(self):
        for record, expected in ((rb'1,"say \"hi\""', b'1,"say ""hi"""'), (rb"1,a\,b", b'1,"a,b"'),
                                 (b"\\N,a\\\nb\\\\", b'\\N,"a\nb\\"'), (rb'1,"5\""', b'1,"5"""')):
            batch = self.batch([b"k,v", record])
            self.assertEqual(batch.csv(escape="\\").read(), b"k,v\n" + expected + b"\n")
            self.assertRaisesRegex(WeftError, "backslash escapes", batch.csv, requote=True)

    def test_random_rows_keep_their_values_when_they_are_requoted(self):
        print(f"WEFT_SEED={SEED}")
        chance = random.Random(SEED)
        for escape in (None, "\\"):
            rows = [["".join(chance.choices('ab ,"\n\\' if escape else 'ab ,"\n',
                                            k=chance.randrange(6))) for _ in range(3)]
                    for _ in range(1000)]
            records = [",".join(spell(chance, value, escape) for value in row).encode()
                       for row in rows]
            file = self.batch([b"a,b,c", *records]).csv(requote=True, escape=escape)
            reader = csv.reader(io.TextIOWrapper(file, "ascii", newline=""), strict=True)
            self.assertEqual(list(reader)[1:], rows)

    def test_csv_has_one_header_for_all_files(self):
        batch = self.batch([b"", b"1,2"], [b"\xef\xbb\xbfa,b", b"3,4"], [b'"a","b"', b"5,6"])
        self.assertEqual(batch.csv().read(), b"a,b\n1,2\n3,4\n5,6\n")

    def test_csv_rejects_missing_and_different_headers(self):
        self.assertRaisesRegex(WeftError, "has no CSV header", self.batch([b"", b"1,2"]).csv)
        batch = self.batch([b"a,b", b"1,2"], [b"b,a", b"3,4"])
        self.assertRaisesRegex(WeftError, "different columns", batch.csv, header=False)
        self.assertRaisesRegex(WeftError, "different columns", list, batch.table())

    def test_table_needs_a_header(self):
        self.assertRaisesRegex(WeftError, r"no CSV header.*text\(\)", list,
                               Batch.of(["1,2"]).table())

    def test_file_that_ends_within_a_record_is_rejected(self):
        parts = [b"h", b"one", b"", b"\0\0\0\0\0"]
        ends = {4 + len(encode(parts[:count])): parts[1:count] for count in range(1, 5)}
        for size in range(max(ends) + 1):
            batch = self.batch(parts)
            os.truncate(self.directory / "0", size)
            if size in ends:
                self.assertEqual(list(batch), ends[size])
            else:
                self.assertRaises(WeftError, list, batch)
                self.assertRaises(WeftError, batch.lines)


class LostSources(unittest.TestCase):
    def test_sink_keeps_all_messages(self):
        stream = EncodedSinkStream("s", 0, None, None, is_committing=False)
        stream.receive(2500 * frame(FAIL, FAIL_FIELDS.pack(0, 0, SOURCE_LOST) + b"lost"))
        self.assertIsNone(stream.take())
        self.assertEqual(len(stream.lost), 2500)

    def test_batch_reader_keeps_the_latest_messages_and_counts_all(self):
        lost = Losses()
        for number in range(2500):
            lost.append(str(number))
        self.assertEqual(lost, [str(number) for number in range(1500, 2500)])
        lost.clear()
        self.assertEqual(lost.summarize(), "0; and 2499 more")


class Acknowledgements(unittest.TestCase):
    def test_records_are_acknowledged_by_the_next_frame_or_by_counting(self):
        stream = EncodedSinkStream("s", 1, None, None, is_committing=True)

        def deliver(first, records):
            stream.receive(frame(DATA, struct.pack("<IQ", 0, first) + encode(records)))
            taken = stream.take()
            self.assertEqual(taken, [encode(records)])
            stream.mark_processed(taken)

        def granted():
            self.assertIsNone(stream.take())
            grants = [body for tag, body in Frames().feed(stream.output) if tag == GRANT]
            return struct.unpack_from("<IQ", grants[-1])[1]

        many = [b"x" * 100] * 100
        deliver(0, [b"", b"a"])
        self.assertEqual(granted(), 2)
        deliver(2, many)
        self.assertEqual(granted(), 2)
        deliver(102, many)
        self.assertEqual(granted(), 102)
        stream.count_rest()
        self.assertEqual(granted(), 202)
        deliver(202, many)
        stream.receive(frame(MARK, struct.pack("<IQQQQ", 0, 302, 1, 1, 0)))
        self.assertEqual(granted(), 302)
        deliver(302, [b"x" * 100000])
        self.assertEqual(granted(), 303)
        deliver(303, many)
        self.assertEqual(stream.acknowledged(), 403)


class Markers(unittest.TestCase):
    def test_marker_only_advances_even_if_it_is_deleted_in_between(self):
        with tempfile.TemporaryDirectory() as path:
            directory = _files.Directory(path, "a-1-2")
            for epoch, expected in ((3, 3), (5, 5), (4, 5), (6, 6), (None, 0), (7, 7), (8, 8)):
                if epoch is None:
                    os.unlink(os.path.join(path, *os.listdir(path)))
                else:
                    directory.advance(_files.REMOVED, _files.File(epoch, 1))
                    self.assertEqual(len(os.listdir(path)), 1)
                self.assertEqual(directory.marker(_files.REMOVED).epoch, expected)

    def test_files_of_similar_stages_are_not_listed(self):
        with tempfile.TemporaryDirectory() as path:
            for name in ("a-1-000000000007-2", "a-000000000008-2", "a-1-2-000000000009-2",
                         "a-1-7-2", ".a-1-000000000010-2.55", ".a-1-000000000007-2.55.latest"):
                pathlib.Path(path, name).touch()
            directory = _files.Directory(path, "a-1")
            self.assertEqual(directory.batches(), [_files.File(7, 2)])
            self.assertEqual(directory.unfinished(), [_files.File(10, 2, 55)])


class Ages(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.batch = pathlib.Path(directory.name, _files.File(1, 1).final_name("s"))
        self.meter = _directory._Meter(directory.name, "s")

    def oldest(self, step_s):
        with mock.patch("time.time", return_value=time.time() + step_s):
            return self.meter.read(is_last=True).oldest

    def test_steps_of_the_clock_do_not_change_the_time_of_a_commit(self):
        for step_s in (3600, -3600):
            before = time.monotonic()
            self.oldest(0)
            self.batch.touch()
            committed = self.oldest(step_s)
            self.assertTrue(before <= committed <= time.monotonic())
            self.assertEqual(self.oldest(-step_s), committed)
            self.batch.unlink()

    def test_inherited_batch_has_the_age_of_its_file(self):
        self.batch.touch()
        self.assertLess(self.oldest(3600), time.monotonic() - 3500)


class Removals(unittest.TestCase):
    def setUp(self, after=lambda: 0):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        with mock.patch("threading.Thread"):  # The test takes the place of the sink.
            self.reader = batches.BatchReader("node", "s", directory.name, after, 1, 100, None, 1)
        self.directory = self.reader.shared.directory = _files.Directory(directory.name, "s")
        self.synced = []  # The names in the directory at each sync.
        self.directory.sync = lambda: self.synced.append(sorted(os.listdir(directory.name)))

    def process_first_of(self, count):
        for epoch in range(1, count + 1):
            pathlib.Path(self.directory.final_path(_files.File(epoch, 1))).touch()
        self.reader.shared.ready = count
        self.assertEqual(self.reader.next().number, 1)
        self.reader.remove_previous()

    def test_removal_is_synced_if_the_next_batch_is_waiting(self):
        self.process_first_of(2)
        self.assertEqual(self.synced, [[".s-000000000001-1.0.removed", "s-000000000002-1"]])

    def test_removal_is_synced_if_the_program_may_store_no_number(self):
        self.setUp(after=0)
        self.process_first_of(1)
        self.assertEqual(self.synced, [[".s-000000000001-1.0.removed"]])

    def test_last_removal_is_synced_only_before_the_run_ends(self):
        marker = ".s-000000000000-1.5" + _files.SINCE
        self.directory.create_marker(marker)
        self.process_first_of(1)
        self.assertEqual(self.synced, [])
        self.directory.end_run()
        self.assertEqual(self.synced[0], [marker, ".s-000000000001-1.0.removed"])


class Wakeups(unittest.TestCase):
    def test_wait_with_a_tiny_timeout_returns(self):
        def wait_often():
            for _ in range(500):
                for seconds in (0, 1e-7, 1e-6, 3e-6):
                    Wakeup().wait(seconds)

        thread = threading.Thread(target=wait_often, daemon=True)
        thread.start()
        thread.join(120)
        self.assertFalse(thread.is_alive())

    def test_handler_runs_during_a_wait_if_another_thread_receives_its_signal(self):
        wakeup, is_handled, is_late = Wakeup(), threading.Event(), threading.Event()

        def receive():
            time.sleep(0.1)  # The main thread falls asleep meanwhile.
            signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
            if not is_handled.wait(30):
                is_late.set()
            wakeup.notify()

        self.addCleanup(signal.signal, signal.SIGUSR1,
                        signal.signal(signal.SIGUSR1, lambda *_: is_handled.set()))
        threading.Thread(target=receive, daemon=True).start()
        wakeup.wait()
        self.assertFalse(is_late.is_set())


if __name__ == "__main__":
    unittest.main()
