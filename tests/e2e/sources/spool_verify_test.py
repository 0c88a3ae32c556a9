"""`weft send --from` deletes only what it has verified."""

import gzip
import lzma
import os
import pathlib
import re
import zlib

from support.cluster import ClusterTest, wait_until
from support.files import lines_in
from support.machine import needs
from support.programs import DONE, FAST, NO, Program, Stories, joined

ROWS = [b"order %d of customer %d" % (n, n * 7919 % 9973) for n in range(60_000)]


@needs("leases")
class Spooling(ClusterTest, Stories):
    """One node, and a spool directory."""

    def setUp(self):
        super().setUp()
        self.spool = self.path("spool")
        self.out = self.path("out")
        os.mkdir(self.spool)
        os.mkdir(self.out)
        self.node = self.start_node(1, **FAST, **{"checkpoint.expect": 1})

    def sink(self, *args):
        return self.recv(self.node, "--commit-to", self.out, *args)

    def put(self, name, content):
        return self.path(f"spool/{name}", content)

    def left(self, prefix=""):
        return sorted(name for name in os.listdir(self.spool)
                      if name.startswith(prefix) and not name.startswith(".source"))

    def start(self, *args):
        return Program(self, self.node, "send", self.stage(), "--from", self.spool, *args)

    def run_spool(self, code, *args):
        source = self.start(*args)
        self.assertEqual(source.wait(), code, source.said())
        return source.said()

    def arrives(self, lines):
        wait_until("the lines are committed", lambda: len(lines_in(self.out)) >= len(lines))
        self.assertEqual(lines_in(self.out), lines)


class Writers(Spooling):
    def test_link_is_judged_by_the_file_system_of_its_target(self):
        """A lease is granted for this file, but /proc is not among the known file systems."""
        self.sink("--follow")
        os.symlink("/proc/sys/kernel/ostype", os.path.join(self.spool, "link"))
        self.put("local", b"1\n")
        self.assertIn("its writers cannot be detected", self.run_spool(DONE))
        self.assertEqual(self.left(), ["link"])
        self.arrives([b"1"])

    @needs("strace")
    def test_renamed_file_without_a_final_line_feed_passes_a_stalled_upload(self):
        self.sink("--follow")
        paths = [word for name in "abc" for word in ("-P", os.path.join(self.spool, name))]
        self.put("first", b"0\n")
        self.start_process(
            ["strace", "-D", "-o", self.path("trace"), *paths, "-e", "inject=fcntl:error=EINVAL",
             *self.node.command("send", self.stage(), "--from", self.spool, "--follow", "-q")])
        self.arrives([b"0"])
        self.put("a", b"half of a li")
        for name, content in (("b", b"1"), ("c", b"2\n")):
            os.rename(self.put(f"{name}.part", content), os.path.join(self.spool, name))
        self.arrives([b"0", b"1", b"2"])
        self.assertIn("a", self.left())
        self.assertIn("INJECTED", pathlib.Path(self.path("trace")).read_text(encoding="utf-8"))

    def test_file_of_the_same_name_is_kept_in_every_job(self):
        for night in (b"1", b"2"):
            self.put("export", night + b"\n")
            source = self.start()
            wait_until("the file is open", lambda: ".source.sending-0" in os.listdir(self.spool))
            with open(os.path.join(self.spool, self.left(".sent-")[0]), "ab") as late:
                sink = self.sink()
                self.assertEqual(source.wait(), NO, source.said())
                late.write(b"late\n")
            self.assertEqual(sink.wait(), DONE, sink.said())
        self.assertEqual([pathlib.Path(self.spool, name).read_bytes() for name in self.left()],
                         [b"1\nlate\n", b"2\nlate\n"])
        self.assertEqual(self.left(), self.left(".kept-"))


class Contents(Spooling):
    def test_rows_that_end_with_carriage_returns_are_refused_despite_a_line_feed(self):
        self.sink("--follow")
        for content, flags in ((b"k,v\r1,2\n", ("--csv", "--key-field", "k")),
                               (b"a\rb", ()), (b"a\rb\rc\n", ()), (b"row\r" * 200_000 + b"\n", ())):
            self.put("old", content)
            self.assertIn("has carriage returns as line ends", self.run_spool(NO, *flags))
            self.assertEqual(self.left(), ["old"])
        self.put("old", b"1%\r2%\r3%\ndone\n")
        self.run_spool(DONE)
        self.arrives([b"1%\r2%\r3%", b"done"])

    def test_binary_file_is_refused_until_the_flag_allows_it(self):
        self.sink("--follow")
        text = joined(ROWS[:5000])
        small = zlib.compress(text)
        for content in (lzma.compress(text, lzma.FORMAT_ALONE), bytes(4096), gzip.compress(small),
                        bytes(4096) + gzip.compress(text)[4096:], small):
            self.put("data", content)
            self.assertIn("move it out of the directory, or add --binary", self.run_spool(NO))
            self.assertEqual((self.left(), lines_in(self.out)), (["data"], []))
        self.assertEqual(self.run_spool(DONE, "--binary"), "")
        self.arrives(small.removesuffix(b"\n").split(b"\n"))

    def test_binary_input_without_a_spool_is_refused_before_any_record_is_sent(self):
        self.sink("--follow")
        small, large = (zlib.compress(joined(ROWS[:5000])) * times + b"\n" for times in (1, 200))
        text, path = self.put("text", joined(ROWS)), self.put("data", small)
        for data, args in ((small, ()), (large, ()), (b"", (text, path)),
                           (b"", (path, "--follow", "--name", "log"))):
            sent = self.send(self.node, data, *args)
            self.assertEqual(sent.returncode, NO)
            self.assertRegex(sent.stderr, b"(standard input|/data) is not text.*add --binary")
        self.assertEqual(self.send(self.node, small, "--binary").stderr, b"")
        self.arrives(small.split(b"\n")[:-1])

    def test_wide_text_is_refused_however_it_arrives(self):
        self.sink("--follow")
        for encoding, first in (("UTF-16LE", ""), ("UTF-16BE", "1"), ("UTF-32BE", "")):
            content = (first + "上海市浦东新区,上午\n" * 5).encode(encoding)
            advice, path = f"iconv -f {encoding} ", self.put("data", content)
            self.assertIn(advice, self.run_spool(NO))
            self.assertEqual(self.left(), ["data"])
            for data, args in ((content, ()), (gzip.compress(content), ()), (b"", (path,)),
                               (b"", (path, "--follow", "--name", "log"))):
                self.assertIn(advice.encode(), self.send(self.node, data, *args).stderr)
        self.assertEqual(lines_in(self.out), [])

    def test_legacy_encodings_and_a_first_line_of_junk_are_sent(self):
        self.sink("--follow")
        lines = ["Zürich".encode("latin-1"), "上海".encode("gbk"), "東京".encode("shift_jis"),
                 b"rejected \x16\x03\x01\x02\x05\x0f\x11\x04 from a client"]
        for name, line in zip("abcd", lines):
            self.put(name, joined([line]))
        self.run_spool(DONE)
        self.arrives(lines)
        log = self.path("log", joined([lines[-1], b"served"]))
        Program(self, self.node, "send", self.stage(), log, "--follow", "--name", "log")
        self.arrives([*lines, lines[-1], b"served"])

    def test_second_directory_is_refused(self):
        self.assertIn("--from can be used only once", self.run_spool(2, "--from", self.out))

    def test_file_with_content_but_no_record_is_reported_even_if_quiet(self):
        self.sink("--follow")
        flags = ("--csv", "--key-field", "k", "-q")
        for name, content in (("a", b"k,v\n"), ("b", b"\r\nk,v\n1,2\n"), ("c", b"k,v"), ("d", b""),
                              ("e", b"\xef\xbb\xbf\r\n"), ("f", b"\xef\xbb\xbf")):
            self.put(name, content)
        said = self.run_spool(DONE, *flags)
        self.assertEqual(re.findall(r"/(\w) contains no records.*deleted", said), list("acef"))
        self.arrives([b"k,v", b"1,2"])
        for content, more in ((b"k,v\n", ()), (b"title\n", ("--skip-lines", "2"))):
            sent = self.send(self.node, b"", self.put("t", content), *flags, *more)
            self.assertEqual(sent.returncode, DONE)
            self.assertIn(b"/t contains no records", sent.stderr)

    def test_long_header_is_refused_and_can_be_skipped(self):
        table, flags = b"k," + b"x" * 70_000 + b"\n1,2\n", ("--csv", "--key-field", "k")
        self.sink("--follow")
        sent = self.send(self.node, table, *flags)
        self.assertEqual(sent.returncode, NO)
        self.assertIn(b"the header of standard input is larger than 64 KiB", sent.stderr)
        self.put("t", table)
        self.assertIn("/t is larger than 64 KiB", self.run_spool(NO, *flags))
        self.assertEqual(self.left(), ["t"])
        self.send_well(self.node, table, "--csv", "--key-field", "1", "--skip-lines", "1")
        self.arrives([b"1,2"])

    def test_log_in_latin_1_with_nul_bytes_is_sent(self):
        self.sink("--follow")
        lines = [bytes(8192) + b"caf\xe9", b"na\xefve" + bytes(100) + b"restart", b"end"]
        self.put("log", joined(lines))
        self.run_spool(DONE)
        self.arrives(lines)

    def test_nothing_of_a_damaged_compressed_file_is_sent(self):
        self.sink("--follow")
        packed = gzip.compress(joined(ROWS))
        for damaged in (packed[:-5], packed[:-8] + bytes(4) + packed[-4:], packed + b"more"):
            self.put("day.gz", damaged)
            self.run_spool(NO)
            self.assertEqual((self.left(), lines_in(self.out)), (["day.gz"], []))
        self.put("day.gz", packed[:len(packed) // 2])
        self.assertIn("truncated", self.run_spool(NO))
        self.put("day.gz", packed)
        self.run_spool(DONE)
        self.assertEqual(self.left(), [])
        self.arrives(ROWS)


JSON = ("--json", "n")
OBJECTS = [b'{"n":%d}' % n for n in range(30_000)]


class Resuming(Spooling):
    def stop_half_way(self, count):
        """Commits `count` records of a file, and returns the path under which it stays."""
        self.sink("--follow")
        self.put("day", joined([*OBJECTS[:count], b"oops"]))
        said = self.run_spool(NO, *JSON)
        self.arrives(OBJECTS[:count])
        return pathlib.Path(re.search("correct (.*) without changing", said)[1])

    def test_file_is_resumed_only_if_its_committed_part_is_unchanged(self):
        path = self.stop_half_way(20_000)
        for lines, reason in (([b'{"n":9}', *OBJECTS[1:]], "bytes differ"),
                              (OBJECTS[1:], "bytes differ"),
                              (OBJECTS[:19_999], "it is shorter"), ([], "it is shorter")):
            path.write_bytes(joined(lines))
            said = self.run_spool(NO, *JSON)
            self.assertIn(f"cannot resume {self.spool}/day, of which 20,000 records", said)
            self.assertIn(reason, said)
            self.assertIn(f"restore the content of {path}", said)
            self.assertEqual(self.left(), [path.name])
        path.write_bytes(gzip.compress(joined(OBJECTS)))
        self.assertNotIn("cannot verify", self.run_spool(DONE, *JSON))
        self.arrives(OBJECTS)
        self.assertEqual(os.listdir(self.spool), [])

    def test_changed_file_is_sent_as_a_new_one_as_advised(self):
        self.put("before", joined(OBJECTS[:1]))
        self.put("day", joined([*OBJECTS[1:3], b"oops"]))
        self.sink("--follow")
        self.run_spool(NO, *JSON)
        path = self.put(self.left()[0], joined(OBJECTS[3:9]))
        self.assertIn("rename it so that its name does not begin", self.run_spool(NO, *JSON))
        os.rename(path, os.path.join(self.spool, "new"))
        self.run_spool(DONE, *JSON)
        self.arrives(OBJECTS[:9])

    def test_removal_of_a_partly_committed_file_is_reported_before_anything_is_sent(self):
        self.stop_half_way(3).unlink()
        self.put("day", joined(OBJECTS[:5]))
        self.put(f".sent-{4:020}-{2:020}-next", joined(OBJECTS[3:4]))
        said = self.run_spool(NO, *JSON)
        self.assertIn("3 of its records are committed", said)
        self.assertIn("leave out those records", said)
        self.assertEqual(lines_in(self.out), OBJECTS[:3])
        self.put("day", joined(OBJECTS[4:5]))
        self.run_spool(DONE, *JSON)
        self.arrives(OBJECTS[:5])
        self.assertEqual(os.listdir(self.spool), [])

    def test_files_that_are_ahead_of_a_restored_cluster_are_sent_as_advised(self):
        self.sink("--follow")
        self.put("first", b"1\n")
        self.run_spool(DONE, "--name", "n")
        ahead = self.put(f".sent-{10:020}-{4:020}-a", b"2\n3\n")
        self.put(f".sent-{12:020}-{5:020}-b", b"4\n")
        self.put(".source.sending-10", b"")
        self.put("c", b"5\n")
        said = self.run_spool(NO, "--name", "n")
        os.rename(ahead, re.search("rename it to (.*) and run the command again", said)[1])
        self.run_spool(DONE, "--name", "n")
        self.arrives([b"1", b"2", b"3", b"4", b"5"])
        self.assertEqual(os.listdir(self.spool), [])
