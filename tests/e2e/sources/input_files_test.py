"""Input of `weft send` as people have it: compressed files, and quoted fields."""

import gzip
import struct

from support.messages import check_no_error
from support.programs import DONE, Program, Shared, joined


def zstd_frame(data):
    """A frame with one uncompressed block, which needs no zstd library."""
    block_header = struct.pack("<I", len(data) << 3 | 1)[:3]
    return b"\x28\xb5\x2f\xfd\xa0" + struct.pack("<I", len(data)) + block_header + data


class InputFiles(Shared):
    def file(self, name, data):
        return self.path(f"{self.stage()}-{name}", data)

    def send_files(self, *args):
        """Returns the finished `send` and the lines that its sink received."""
        sink = self.recv(self.nodes[0])
        source = Program(self, self.nodes[0], "send", self.stage(), *args)
        source.wait()
        sink.wait()
        return source, sink.lines()

    def test_compressed_files_have_their_own_headers(self):
        paths = [self.file("1.gz", gzip.compress(b"id,city\n1,Ulm\n")),
                 self.file("2.zst", zstd_frame(b"id,city\n2,Rom")),
                 self.file("3.csv", b"id,city\n3,Ulm\n")]
        source, lines = self.send_files(*paths, "--csv", "--key-field", "city")
        self.assertEqual(source.wait(), DONE, source.said())
        self.assertEqual(lines, [b"id,city", b"1,Ulm", b"2,Rom", b"3,Ulm"])

    def test_key_of_two_columns_prints_no_error(self):
        path = self.file("csv", b"id,city\n1,Ulm\n")
        sink = self.recv(self.nodes[0])
        self.send_well(self.nodes[0], b"", path, "--csv", "--key-field", "city,id")
        self.end_well(sink)
        failed = self.send(self.nodes[0], b"", path, "--csv", "--key-field", "city,year",
                           stage="other")
        self.assertRaises(AssertionError, check_no_error, failed.args, failed.stderr)

    def test_compressed_standard_input_may_expand_greatly(self):
        lines = [b"x" * 99] * 50000
        sink = self.recv(self.nodes[0])
        self.send_well(self.nodes[0], gzip.compress(joined(lines)))
        self.end_well(sink)
        self.assertEqual(sink.lines(), lines)

    def test_torn_last_line_of_a_truncated_file_is_not_sent(self):
        path = self.file("cut.zst", zstd_frame(b"ann,100\nbob,2500\n")[:-3])
        source, lines = self.send_files(path)
        self.fails_with(source, "truncated")
        self.assertIn(lines, ([], [b"ann,100"]))

    def test_quoted_delimiter_before_the_key_is_reported(self):
        path = self.file("rows", b'1,Ann,Ulm\n2,"Smith, John",Ulm\n')
        source, lines = self.send_files(path, "--key-field", "3", "--delimiter", ",")
        self.assertEqual((source.wait(), len(lines)), (DONE, 2))
        self.assertRegex(source.said(), "line 2 of .* inside quotes.* add --csv")
