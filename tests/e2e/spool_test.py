"""`weft send --from`: the files of a directory, each record once."""

import gzip
import os
import re
import subprocess
import time
import unittest

from commit_files_test import Files, lines_in
from support.cluster import REPEAT, seeded, wait_until
from support.programs import DONE, NO, Program, joined, lines_of

KILLS = 6 * REPEAT
LINES = 50000  # of each file


class Spool(Files):
    def setUp(self):
        super().setUp()
        self.spool = os.path.join(self.cluster.dir, "spool")
        os.mkdir(self.spool)

    def put(self, name, lines):
        path = os.path.join(self.cluster.dir, name)
        with open(path, "wb") as f:
            f.write(joined(lines))
        os.rename(path, os.path.join(self.spool, name))

    def left(self):
        return [name for name in os.listdir(self.spool) if name != ".source"]

    def send_from(self, number, *args):
        return Program(self, self.nodes[number - 1], "send", self.stage(), "--from", self.spool,
                       *args)

    def test_files_are_sent_and_removed(self):
        sink = self.sink(2)
        self.placed(2)
        for name, lines in (("b", [b"3"]), ("a", [b"1", b"2"]), ("empty", [])):
            self.put(name, lines)
        source = self.send_from(1)
        self.assertEqual(source.wait(), DONE, source.said())
        self.assertEqual(sink.wait(), DONE, sink.said())
        self.assertEqual(lines_in(self.dirs[1]), [b"1", b"2", b"3"])
        self.assertEqual(self.left(), [])

    def test_each_line_is_sent_once_whatever_is_killed(self):
        chance = seeded()
        self.sink(2, None, "--follow")
        self.placed(2)
        lines = []
        for kill in range(KILLS):
            more = [b"line %d of %d" % (n, kill) for n in range(LINES)]
            self.put(f"file{kill}", more)
            lines += more
            source = self.send_from(1 + chance.randrange(3), "--follow")
            time.sleep(chance.random())
            source.process.kill()
            source.wait()
        source = self.send_from(1)
        self.assertEqual(source.wait(), DONE, source.said())
        self.assertEqual(lines_in(self.dirs[1]), lines)
        self.assertEqual(self.left(), [])

    def test_empty_directory_is_an_empty_input(self):
        sink = self.sink(2)
        self.end_well(self.send_from(1), sink)

    def test_each_run_is_a_source_even_without_files(self):
        sink = self.sink(2, None, "--sources", "3")
        for lines in ([b"1"], [b"2"], []):
            if lines:
                self.put("today", lines)
            self.end_well(self.send_from(1))
        self.end_well(sink)
        self.assertEqual(lines_in(self.dirs[1]), [b"1", b"2"])

    def test_hidden_files_and_other_entries_stay(self):
        sink = self.sink(2)
        os.mkdir(os.path.join(self.spool, "directory"))
        os.mkfifo(os.path.join(self.spool, "fifo"))
        os.symlink("nothing", os.path.join(self.spool, "link"))
        self.put(".hidden", [b"1"])
        self.put("z", [b"2"])
        self.end_well(self.send_from(1), sink)
        self.assertEqual(lines_in(self.dirs[1]), [b"2"])
        self.assertEqual(sorted(self.left()), [".hidden", "directory", "fifo", "link"])

    def test_file_that_is_being_written_waits(self):
        self.sink(2, None, "--follow")
        with open(os.path.join(self.spool, "a"), "wb", buffering=0) as f:
            f.write(b"1\nhalf")
            source = self.send_from(1)
            self.assertEqual(source.wait(), NO)
            self.assertIn("a is still being written; start again when it is complete",
                          source.said())
            self.send_from(1, "--follow")
            time.sleep(1)
            self.assertEqual(self.left(), ["a"])
            f.write(b" a line\n")
        wait_until("it is sent", lambda: self.left() == [])
        wait_until("it is in a file", lambda: lines_in(self.dirs[1]) == [b"1", b"half a line"])

    def test_file_that_was_removed_half_way_takes_no_lines_of_the_next(self):
        self.sink(2, None, "--follow")
        self.assertEqual(self.send(self.nodes[0], b"1\n2\n", "--name", "n").returncode, DONE)
        self.put(f".sent-{0:020}-{1:020}", [b"1"])  # the file with "2" is gone
        self.put("next", [b"3", b"4"])
        source = self.send_from(1, "--name", "n")
        self.assertEqual(source.wait(), NO)
        self.assertIn("1 of its records are committed; start again for the next", source.said())
        self.end_well(self.send_from(1, "--name", "n"))
        self.assertEqual(lines_in(self.dirs[1]), [b"1", b"2", b"3", b"4"])

    def fails(self, *args):
        source = self.send_from(1, *args)
        self.assertEqual(source.wait(), NO, source.said())
        return source.said()

    def test_file_with_other_columns_can_go_to_another_stage(self):
        self.sink(2, None, "--follow")
        self.put("monday", [b"id,price", b"1,2"])
        self.put("tuesday", [b"id,weight", b"5,6"])
        keys = ("--csv", "--key-field", "id")
        self.assertIn(f"{self.spool}/tuesday has other columns", self.fails(*keys))
        self.assertEqual(self.left(), ["tuesday"])
        other = self.recv(self.nodes[2], "--commit-to", self.dirs[2], stage="other")
        self.end_well(Program(self, self.nodes[0], "send", "other", "--from", self.spool, *keys),
                      other)
        self.assertEqual(lines_in(self.dirs[1]), [b"id,price", b"1,2"])
        self.assertEqual(lines_in(self.dirs[2]), [b"id,weight", b"5,6"])

    def test_compressed_file_is_replaced_as_advised(self):
        self.sink(2, None, "--follow")
        path = os.path.join(self.spool, "two lines.gz")
        with gzip.open(path, "wb") as f:
            f.write(b"1\n2\n")
        command = self.fails().split("replace it by the output of ")[1].split(";")[0]
        self.put("converted", lines_of(subprocess.check_output(command, shell=True)))
        os.unlink(path)
        self.end_well(self.send_from(1))
        self.assertEqual(lines_in(self.dirs[1]), [b"1", b"2"])

    def test_file_that_is_partly_sent_is_corrected_as_advised(self):
        self.sink(2, None, "--follow")
        lines = [b'{"a":1}', b'{"a":2}', b'{"a":3}']
        self.put("n" * 255, lines[:1])
        self.put("second", [lines[1], b"oops"])
        said = self.fails("--json", "a")
        self.assertIn(f"line 2 of {self.spool}/second is no JSON", said)
        with open(re.search("correct (.*), but not its lines before the error", said)[1], "wb") as f:
            f.write(joined(lines[1:]))
        self.end_well(self.send_from(1, "--json", "a"))
        self.assertEqual((lines_in(self.dirs[1]), self.left()), (lines, []))

    def test_warning_names_its_file(self):
        self.sink(2)
        self.put("first", [b'{"a":1}', b"{}"])
        self.put("second", [b'{"a":2}'])
        source = self.send_from(1, "--json", "a")
        self.end_well(source)
        self.assertIn(f"the first is line 2 of {self.spool}/first", source.said())

    def test_one_command_at_a_time(self):
        first = self.send_from(1, "--follow")
        wait_until("it has begun", lambda: ".source" in os.listdir(self.spool))
        second = self.send_from(2)
        self.assertEqual(second.wait(), NO)
        self.assertIn("another command sends the files", second.said())
        self.assertIsNone(first.process.poll())


if __name__ == "__main__":
    unittest.main()
