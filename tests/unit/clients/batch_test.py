"""Reads batch files with the Python client, and compares the result with what was written."""

import csv
import io
import os
import pathlib
import pickle
import random
import re
import signal
import struct
import sys
import tempfile
import threading
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "e2e"))

import support  # noqa: F401  It puts the built library on the path.
from weft import Batch, WeftError
from weft._base.threads import Wakeup

SEED = int(os.environ.get("WEFT_SEED", "1"))


def encode(records):
    return b"".join(struct.pack("<I", len(record)) + record for record in records)


def random_records(chance, alphabet):
    """Returns records whose contents look like lengths, and whose lengths look like line feeds."""
    sizes = chance.choices((0, 1, 2, 4, 10, 11, 255, 256, 266, 2570), k=chance.randrange(30))
    if chance.random() < 0.2:  # A read of the file ends near the end of this record.
        sizes.insert(0, chance.choice((4096, 131072)) - chance.randrange(40))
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

    def test_names_that_differ_in_an_inner_space_are_different_columns(self):
        batch = self.batch([b"id,first name", b"1,a"], [b"id,firstname", b"2,b"])
        self.assertRaisesRegex(WeftError, "different columns", batch.csv)

    def test_batches_can_be_pickled(self):
        for batch in (self.batch([b"a,b", b"1,2"]), Batch.of(["1,2"], "a,b")):
            self.assertEqual(list(pickle.loads(pickle.dumps(batch)).table()), ["a,b", "1,2"])

    def test_batch_without_records_has_no_lines(self):
        for batch in (self.batch([b"a,b"]), Batch.of([], "a,b")):
            self.assertEqual((list(batch), batch.lines().read(), batch.csv().read()),
                             ([], b"", b"a,b\n"))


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
