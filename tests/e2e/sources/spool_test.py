"""`weft send --from`: the files of a directory, each record once."""

import concurrent.futures
import lzma
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time

from support.cluster import REPEAT, WEFT, seeded, wait_until
from support.faults import FaultDeck
from support.files import Files, count_lines, lines_in
from support.machine import needs
from support.process import Process, freeze
from support.programs import DONE, NO, Program, check_lines, joined, lines_of


@needs("leases")
class Spool(Files):
    usual_seconds = 55

    def setUp(self):
        super().setUp()
        self.spool = self.path("spool")
        os.mkdir(self.spool)

    def put(self, name, lines):
        path = self.path(name, joined(lines))
        os.rename(path, os.path.join(self.spool, name))

    def left(self):
        return [name for name in os.listdir(self.spool)
                if name != ".source" and not name.startswith((".source.sending-", ".held-"))]

    def send_from(self, number, *args):
        return Program(self, self.nodes[number - 1], "send", self.stage(), "--from", self.spool,
                       *args)

    def test_files_are_sent_and_removed(self):
        sink = self.sink(2)
        self.placed(2)
        for name, lines in (("b", [b"3"]), ("a", [b"1", b"2"]), ("empty", [])):
            self.put(name, lines)
        source = self.send_from(1)
        self.end_well(source, sink)
        self.assertEqual(lines_in(self.dirs[1]), [b"1", b"2", b"3"])
        self.assertEqual(self.left(), [])

    def records_read(self, number):
        return sum(stage["records_in"] for stage in self.nodes[number - 1].info()["stages"])

    def test_each_line_is_sent_once_whatever_is_killed(self):
        """The source is killed when none, a part or all of a file is committed, and before it has
        removed that file. A frozen sink holds it back, because a file takes only milliseconds."""
        def put_file(count):
            more = [b"%01000d" % (len(lines) + n) for n in range(count)]
            self.put(f"file{len(lines):09}", more)
            lines.extend(more)

        chance, lines = seeded(), []
        sink = self.sink(2, None, "--follow")
        self.placed(2)
        deck = FaultDeck(chance, ["none", "a part", "all"], rounds=1 + REPEAT)
        for committed in deck:
            number = chance.randint(1, 3)
            source = self.send_from(number, "--follow")
            put_file(10)
            wait_until("the source has caught up", lambda: not self.left()
                       and count_lines(self.dirs[1]) >= len(lines))
            before, read = len(lines), self.records_read(number)
            freeze(sink.process)
            put_file(12000 if committed == "a part" else 10)
            wait_until("the file is being sent", lambda: self.records_read(number) >= read + 10)
            freeze(source.process)
            if committed != "none":
                sink.process.send_signal(signal.SIGCONT)
                wait_until("lines are committed", lambda: count_lines(self.dirs[1]) > before)
            source.kill()
            found = {before: "none", len(lines): "all"}.get(count_lines(self.dirs[1]), "a part")
            deck.judge(found == committed and bool(self.left()))
            sink.process.send_signal(signal.SIGCONT)
        self.end_well(self.send_from(1))
        wait_until("all lines are published", lambda: count_lines(self.dirs[1]) >= len(lines))
        check_lines(lines_in(self.dirs[1]), lines)
        self.assertEqual(self.left(), [])

    def test_missing_directory_is_created_and_reported(self):
        sink = self.sink(2)
        os.rmdir(self.spool)
        source = self.send_from(1)
        self.end_well(source, sink)
        self.assertIn(f"created the directory {self.spool}", source.said())
        self.assertIn("contains no files to send", source.said())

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
        source = self.send_from(1)
        self.end_well(source, sink)
        for name in self.left():
            self.assertEqual(source.said().count(f"{self.spool}/{name}"), 1, source.said())
        self.assertEqual(lines_in(self.dirs[1]), [b"2"])
        self.assertEqual(sorted(self.left()), [".hidden", "directory", "fifo", "link"])

    def test_open_file_waits_without_blocking_the_others(self):
        self.sink(2, None, "--follow")
        with open(os.path.join(self.spool, "a"), "wb", buffering=0) as f:
            f.write(b"1\nhalf")
            self.put("b", [b"b"])
            for _ in range(2):
                self.assertIn("/a is still being written", self.fails())
                self.assertEqual(self.left(), ["a"])
            source = self.send_from(1, "--follow")
            self.put("c", [b"c"])
            wait_until("the other file is sent", lambda: self.left() == ["a"])
            f.write(b" a line\n")
        wait_until("it is sent", lambda: self.left() == [])
        wait_until("it is in a file", lambda: len(lines_in(self.dirs[1])) == 4)
        self.assertEqual(lines_in(self.dirs[1]), [b"b", b"c", b"1", b"half a line"])
        self.assertEqual(source.said().count("/a is still being written"), 1)

    def test_file_that_was_removed_half_way_takes_no_lines_of_the_next(self):
        self.sink(2, None, "--follow")
        self.send_well(self.nodes[0], b"1\n2\n", "--name", "n")
        self.put(f".sent-{0:020}-{1:020}", [b"1"])  # the file with "2" is gone
        self.put("next", [b"3", b"4"])
        source = self.send_from(1, "--name", "n")
        self.fails_with(source, "1 of its records are committed; run the command again")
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
        self.assertIn(f"{self.spool}/tuesday has different columns", self.fails(*keys))
        self.assertEqual(self.left(), ["tuesday"])
        other = self.recv(self.nodes[2], "--commit-to", self.dirs[2], stage="other")
        self.end_well(Program(self, self.nodes[0], "send", "other", "--from", self.spool, *keys),
                      other)
        self.assertEqual(lines_in(self.dirs[1]), [b"id,price", b"1,2"])
        self.assertEqual(lines_in(self.dirs[2]), [b"id,weight", b"5,6"])

    def test_xz_file_is_replaced_as_advised(self):
        self.sink(2, None, "--follow")
        path = os.path.join(self.spool, "two lines.xz")
        with lzma.open(path, "wb") as f:
            f.write(b"1\n2\n")
        command = self.fails().split("convert it with: ")[1].split(";")[0]
        self.put("converted", lines_of(subprocess.check_output([*command.split(), path])))
        os.unlink(path)
        self.end_well(self.send_from(1))
        self.assertEqual(lines_in(self.dirs[1]), [b"1", b"2"])

    def test_file_that_is_partly_sent_is_corrected_as_advised(self):
        self.sink(2, None, "--follow")
        lines = [b'{"a":1}', b'{"a":2}', b'{"a":3}']
        self.put("n" * 255, lines[:1])
        self.put("second", [lines[1], b"oops"])
        said = self.fails("--json", "a")
        self.assertIn(f"line 2 of {self.spool}/second has no JSON object", said)
        with open(re.search("correct (.*) without changing the lines before the "
                            "error", said)[1], "wb") as f:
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

    def arrives(self, lines):
        wait_until("the lines are committed",
                   lambda: os.path.isdir(self.dirs[1]) and lines_in(self.dirs[1]) == lines)

    def traced(self, options, *args):
        """Runs `send --from` under strace, and returns the result and the traced calls."""
        trace = self.path("trace")
        result = subprocess.run(
            ["strace", "-o", trace, *options, WEFT, "send", self.stage(), "--from", self.spool,
             "-S", self.nodes[0].socket, *args], capture_output=True, text=True, timeout=120,
            check=False, env={**os.environ, "ASAN_OPTIONS": "detect_leaks=0"})
        with open(trace, encoding="utf-8") as f:
            return result, f.read()

    def test_temporary_names_are_sent_only_if_the_pattern_spells_them_out(self):
        self.sink(2, None, "--follow")
        temporary = ["o.FilePart", "o.part", "o.tmp", "o~", "~$o", "\x1b[2J\n.swp"]
        for name in (*temporary, "o.csv", "p.csv"):
            self.put(name, [name.encode()])
        for pattern, sent in (("o*", "o.csv"), ("*.p*", None), ("*.tmp", "o.tmp"),
                              ("*.*", "p.csv"), ("~$*", "~$o")):
            before = set(self.left())
            source = self.send_from(1, "--include", pattern)
            self.end_well(source)
            self.assertEqual(before - set(self.left()), {sent} - {None})
            self.assertNotIn("\x1b", source.said())
        source = self.send_from(1)
        self.end_well(source)
        self.assertEqual(source.said().count("has a temporary name"), 4)
        self.assertEqual(lines_in(self.dirs[1]), [b"o.csv", b"o.tmp", b"p.csv", b"~$o"])

    @needs("strace")
    def test_many_files_share_listings_syncs_and_messages(self):
        self.sink(2, None, "--follow")
        lines = [b"%04d" % n for n in range(600)]
        for line in lines:
            self.put(line.decode(), [line])
            self.put(line.decode() + ".part", [])
        result, calls = self.traced(["-y", "-e", "trace=getdents64,fsync"])
        self.assertEqual(result.returncode, DONE, result.stderr)
        self.arrives(lines)
        self.assertEqual(len(self.left()), len(lines))
        self.assertLess(calls.count("getdents64("), 100)
        self.assertLess(calls.count(f"{self.spool}>)"), len(lines) / 2)
        self.assertEqual(result.stderr.count(".part"), 6)
        self.assertIn("595 more files with temporary names", result.stderr)

    @needs("strace")
    def test_rename_that_a_power_failure_undid_is_repeated_from_the_plan(self):
        self.sink(2, None, "--follow")
        lines = [b"%02d" % n for n in range(20)]
        for line in lines:
            self.put(line.decode(), [line])
        # The command is killed at the 11th rename, which belongs to a plan for files 10 to 18.
        self.traced(["-e", "trace=/rename", "-e", "inject=/rename:signal=KILL:when=11"],
                    "--name", "n")
        # Now the cluster gets ahead of the directory, as if later renames had been lost.
        ahead = self.path("ahead")
        shutil.copytree(self.spool, ahead, ignore=shutil.ignore_patterns("1[3-9]"))
        self.end_well(Program(self, self.nodes[0], "send", self.stage(), "--from", ahead,
                              "--name", "n"))
        self.put("0-new", [b"new"])
        self.end_well(self.send_from(1, "--name", "n"))
        self.arrives([*lines[:13], b"new", *lines[13:]])
        self.assertEqual(self.left(), [])

    @needs("strace")
    def test_files_settle_together_where_leases_fail(self):
        self.sink(2, None, "--follow")
        for number, skew in enumerate((-86400, 0, 86400)):
            self.put(str(number), [b"%d" % number])
            os.utime(os.path.join(self.spool, str(number)), (0, time.time() + skew))
        self.put("empty", [])
        self.put("old and empty", [])
        os.utime(os.path.join(self.spool, "old and empty"), (0, time.time() - 2 * 86400))
        with open(os.path.join(self.spool, "growing"), "wb") as f:
            f.write(b"x\n")
            f.flush()
            self.start_process(["sh", "-c", "for i in $(seq 600); do echo x; sleep 0.2; done"],
                               stdout=f)
        paths = [word for name in self.left()
                 for word in ("-P", os.path.join(self.spool, name))]
        result, _ = self.traced([*paths, "-e", "inject=fcntl:error=EINVAL"])
        self.assertEqual(result.returncode, NO, result.stderr)
        self.assertIn("/0 will be sent once it has not changed", result.stderr)
        self.assertIn("/growing is still being written", result.stderr)
        self.assertIn("/empty until it has contents or is a day old", result.stderr)
        self.assertEqual(sorted(self.left()), ["empty", "growing"])
        self.arrives([b"0", b"1", b"2"])

    def without_leases(self, *names):
        """Runs the command as if the writers of these files, which are sent in this order and have
        one record each, could not be detected."""
        taken = [f".sent-{at:020}-{at + 1:020}-{name}" for at, name in enumerate(names)]
        paths = [word for name in (*names, *taken)
                 for word in ("-P", os.path.join(self.spool, name))]
        return self.traced([*paths, "-e", "inject=fcntl:error=EINVAL"])[0]

    @needs("strace")
    def test_file_that_may_be_open_is_held_for_a_day_and_kept_if_it_grows(self):
        self.sink(2, None, "--follow")
        self.put("whole", [b"3"])
        with open(os.path.join(self.spool, "stalled"), "wb", buffering=0) as upload:
            upload.write(b"1\n")
            self.assertEqual(self.without_leases("stalled", "whole").returncode, DONE)
            upload.write(b"2\n")
        self.fails_with(self.send_from(1),
                        "/stalled was modified after it was sent, and only its first 2 bytes")
        held, kept = sorted(pathlib.Path(self.spool).glob(".*-*"))
        self.assertEqual((kept.name[:6], kept.read_bytes()), (".kept-", b"1\n2\n"))
        prefix, seconds, rest = held.name.split("-", 2)
        held.rename(held.with_name(f"{prefix}-{int(seconds) - 86400}-{rest}"))
        self.end_well(self.send_from(1))
        self.assertEqual(os.listdir(self.spool), [kept.name])
        self.arrives([b"1", b"3"])

    @needs("strace")
    def test_file_that_may_be_open_and_ends_inside_a_line_delays_later_files(self):
        self.sink(2, None, "--follow")
        self.placed(2)
        self.put("a", [b"1"])
        self.put("c", [b"3"])
        with open(os.path.join(self.spool, "b"), "wb", buffering=0) as upload:
            upload.write(b"2")
            with concurrent.futures.ThreadPoolExecutor() as pool:
                run = pool.submit(self.without_leases, "a", "b", "c")
                wait_until("the first file is sent", lambda: lines_in(self.dirs[1]))
                self.assertEqual(lines_in(self.dirs[1]), [b"1"])
                upload.write(b"2\n")
        self.assertIn("/b ends inside a line", run.result().stderr)
        self.end_well(self.send_from(1))
        self.arrives([b"1", b"3", b"22"])  # A file that is seen to change delays no other.

    @needs("strace")
    def test_file_that_cannot_be_read_or_renamed_is_reported(self):
        self.sink(2, None, "--follow")
        for name in "abc":
            self.put(name, [name.encode()])
        for options, message, left in (
                (["-e", "inject=/rename:error=EROFS"], "cannot rename {}/a", ["a", "b", "c"]),
                (["-P", "a", "-e", "inject=openat:error=EACCES"], "cannot read {}/a", ["a"])):
            result, _ = self.traced(options, "--name", "n")
            self.assertEqual(result.returncode, NO, result.stderr)
            self.assertIn(message.format(self.spool), result.stderr)
            self.assertEqual(sorted(self.left()), left)
        result, _ = self.traced(["-e", "inject=flock:error=ENOLCK"], "--name", "n")
        self.assertEqual(result.returncode, DONE, result.stderr)
        self.assertIn("cannot lock", result.stderr)
        self.arrives([b"b", b"c", b"a"])

    def test_error_before_the_first_file_is_reported_when_the_sink_is_ready(self):
        self.sink(2, None, "--follow")
        self.placed(2)
        self.put(f".sent-{7:020}-{1:020}", [b"1"])
        for _ in range(3):
            self.assertIn("follows record 7", self.fails())

    def test_file_that_grows_after_it_was_taken_is_kept(self):
        self.put("a", [b"1"])
        other_name = self.path("link")
        os.link(os.path.join(self.spool, "a"), other_name)
        source = self.send_from(1)
        wait_until("the file is taken", lambda: "a" not in self.left())
        wait_until("the source waits", lambda: "sink" in source.said())
        with open(other_name, "ab") as f:
            f.write(b"2\n")
        self.sink(2, None, "--follow")
        self.fails_with(source, "/a was modified while it was being sent")
        self.assertEqual([name[:6] for name in self.left()], [".kept-"])

    def test_file_that_is_overwritten_or_opened_after_it_was_taken_is_kept(self):
        for number, overwrites in enumerate((True, False), 1):
            self.put("a", [b"1"])
            os.utime(os.path.join(self.spool, "a"), (0, 0))
            source = self.send_from(1)
            wait_until("the source waits", lambda: "sink" in source.said())
            wait_until("the file is taken", lambda: "a" not in self.left())
            (taken,) = (name for name in self.left() if name.startswith(".sent-"))
            with open(os.path.join(self.spool, taken), "r+b") as f:
                if overwrites:
                    f.write(b"2")
                    f.close()
                sink = self.sink(2)
                self.assertEqual(source.wait(), NO, source.said())
            sink.end()
            self.assertIn("/a was modified while it was being sent", source.said())
            (kept,) = self.left()
            os.rename(os.path.join(self.spool, kept), self.path(f"kept{number}"))

    @needs("strace")
    def test_file_that_is_opened_just_before_its_rename_is_left_to_its_writer(self):
        self.sink(2, None, "--follow")
        self.put("a", [b"1"])
        path = os.path.join(self.spool, "a")
        trace = self.path("trace", "")
        writer = Process(
            ["timeout", "60", "sh", "-c",
             'until grep -q ^fsync "$0"; do sleep 0.02; done; exec sleep 60 >> "$1"', trace, path])
        self.addCleanup(writer.wait)
        self.addCleanup(writer.terminate)
        result, _ = self.traced(["-e", "trace=fsync", "-e", "inject=fsync:delay_exit=2s:when=1"],
                                "--name", "n")
        self.assertEqual(result.returncode, NO, result.stderr)
        self.assertIn("/a is still being written", result.stderr)
        self.assertEqual(self.left(), ["a"])

    def leave_taken(self, *files):
        """Creates what a killed command leaves: files with (RECORDS, SERIAL, lines)."""
        paths = []
        for begin, serial, lines in files:
            self.put(name := f".sent-{begin:020}-{serial:020}-f{serial}", lines)
            paths.append(os.path.join(self.spool, name))
        return paths

    def test_uncommitted_files_may_change_between_two_commands(self):
        """First a file has lost records and another is gone, and then a file has grown."""
        self.sink(2, None, "--follow")
        self.leave_taken((0, 1, [b"1"]), (5, 2, [b"2"]), (9, 4, [b"3"]))
        for _ in range(2):
            self.end_well(self.send_from(1, "--name", "n"))
            self.assertEqual((lines_in(self.dirs[1]), self.left()), ([b"1", b"2", b"3"], []))
        self.leave_taken((3, 1, [b"4", b"5", b"6"]), (4, 2, [b'"7']), (5, 3, [b"8"]))
        said = self.fails("--name", "n", "--csv", "--key-field", "1")
        with open(re.search("correct (.*) without changing the lines before the "
                            "error", said)[1], "wb") as f:
            f.write(b"7\n")
        self.end_well(self.send_from(1, "--name", "n"))
        self.arrives([b"%d" % n for n in range(1, 9)])

    def test_committed_file_that_grows_between_two_commands_is_kept(self):
        self.sink(2, None, "--follow")
        self.send_well(self.nodes[0], b"1\n2\n", "--name", "n")
        first, second = self.leave_taken((0, 1, [b"1"]), (1, 2, [b"2", b"3"]))
        while os.stat(first).st_mtime_ns <= os.stat(second).st_ctime_ns or \
                os.stat(first).st_size == 2:
            with open(first, "ab") as f:
                f.write(b"late\n")
        self.assertIn("/f1 was modified while it was being sent, and only its first 1 records",
                      self.fails("--name", "n"))
        self.arrives([b"1", b"2", b"3"])
        self.assertEqual([name[:6] for name in self.left()], [".kept-"])

    def test_replacement_with_partly_sent_files_is_resumed_as_advised(self):
        self.sink(2, None, "--follow")
        source = self.send_from(1, "--follow", "--name", "n")
        wait_until("it waits", lambda: "contains no files yet" in source.said())
        os.mkdir(self.path("new"))
        self.path(f"new/.sent-{0:020}-{1:020}", "1\n")
        os.rename(self.path("new"), self.spool)
        self.fails_with(source, "run the command again to resume them")
        self.send_from(1, "--follow", "--name", "n")
        self.arrives([b"1"])

    def test_follower_moves_to_a_directory_that_replaces_its_own(self):
        self.sink(2, None, "--follow")
        source = self.send_from(1, "--follow")
        lines = []
        for replace in (shutil.rmtree, lambda path: os.rename(path, path + ".old"), None):
            lines.append(b"%d" % len(lines))
            self.put("file", lines[-1:])
            self.arrives(lines)
            wait_until("the file is removed", lambda: self.left() == [])
            if replace is not None:
                replace(self.spool)
                os.mkdir(self.spool)
        self.assertEqual(os.listdir(self.spool + ".old"), [])
        self.assertEqual(source.said().count("was removed or renamed"), 2)
        self.put("last", [b"last"])
        source.kill()
        self.end_well(self.send_from(1))
        self.arrives([*lines, b"last"])

    def test_one_command_at_a_time(self):
        first = self.send_from(1, "--follow")
        wait_until("it has begun", lambda: ".source" in os.listdir(self.spool))
        second = self.send_from(2)
        self.fails_with(second, "another command is already sending the files")
        self.assertIsNone(first.process.poll())
