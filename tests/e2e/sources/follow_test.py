"""`weft send --follow` on real files, in the situations in which log shippers are known to lose or
repeat lines. tests/unit/connectors/follow/follow_test.c has the random rotations and crashes."""

import glob
import gzip
import lzma
import os
import pathlib
import signal
import tarfile
import time

from support.cluster import ClusterTest, wait_until
from support.process import freeze


class Following(ClusterTest):
    def setUp(self):
        super().setUp()
        (self.node,) = self.start_nodes(1)
        self.start_sink("10ms")
        os.mkdir(self.path("l[o]gs"))  # The name must not be taken for a pattern.
        self.log = pathlib.Path(self.path("l[o]gs/app.log"))
        self.follower = None

    def start_sink(self, interval):
        self.sink = self.spawn(self.node, "recv", "s", "--follow", "--commit-to", self.path("out"),
                               "--commit-interval", interval)

    def beside(self, suffix):
        return self.log.with_name(self.log.name + suffix)

    def append(self, text, path=None):
        with open(path or self.log, "ab") as file:
            file.write(text if isinstance(text, bytes) else text.encode())

    def follow(self, *flags, name="n"):
        with open(self.path("messages"), "wb") as messages:
            self.follower = self.spawn(self.node, "send", "s", self.log, "--follow", "--name", name,
                                       *flags, stderr=messages)

    def kill(self):
        self.follower.kill()

    def messages(self):
        return pathlib.Path(self.path("messages")).read_text()

    def received(self):
        return [line for path in sorted(glob.glob(self.path("out/s-*")))
                for line in pathlib.Path(path).read_text().splitlines()]

    def expect(self, *lines):
        wait_until(f"{len(lines)} lines arrive", lambda: len(self.received()) >= len(lines)
                   or self.follower.poll() is not None, quiet=True)
        self.assertEqual(self.received(), list(lines), self.messages())

    def expect_message(self, text):
        wait_until(text, lambda: text in self.messages() or self.follower.poll() is not None,
                   quiet=True)
        self.assertIn(text, self.messages())

    def expect_failure(self, text):
        self.assertEqual(self.follower.wait(60), 1)
        self.assertIn(text, self.messages())

    def send_lines(self, *lines, flags=()):
        self.append("".join(f"{line}\n" for line in lines))
        self.follow(*flags)
        self.expect(*lines)

    def send_and_stop(self, *lines, flags=()):
        self.send_lines(*lines, flags=flags)
        self.kill()


class FollowedFile(Following):
    def test_missing_file_is_awaited_and_only_complete_lines_are_sent(self):
        self.append("old\n", self.beside(".1"))
        self.follow()
        self.expect_message("app.log, which does not exist yet")
        self.append("a\nb")
        self.expect("a")
        self.append("c\n")
        self.expect("a", "bc")
        self.follower.send_signal(signal.SIGINT)
        self.assertEqual(self.follower.wait(30), -signal.SIGINT)
        self.assertEqual(self.log.read_text(), "a\nbc\n")
        self.append("d\n")
        self.follow()
        self.expect("a", "bc", "d")
        self.assertIn("resuming at line 3 of", self.messages())

    def test_renamed_file_is_read_until_the_next_has_a_record_and_later_lines_are_a_gap(self):
        self.send_lines("a")
        self.log.rename(self.beside(".1"))
        self.log.touch()
        time.sleep(1.5)
        self.append("b\nunfinished", self.beside(".1"))
        self.append("c\n")
        self.expect("a", "b", "unfinished", "c")
        self.append("late\n", self.beside(".1"))
        self.expect_message("gap: 5 bytes were appended to the previous file")
        wait_until("the stage shows the loss",
                   lambda: b"gap: 5 bytes" in self.node.run("stages").stdout)
        self.kill()
        self.follow()
        self.expect_message("gap: 5 bytes were appended to the previous file")
        self.expect("a", "b", "unfinished", "c")

    def test_truncation_is_noticed_although_the_file_has_grown_beyond_the_offset(self):
        self.append("banner\na\n")
        self.follow()
        self.expect("banner", "a")
        freeze(self.follower)
        self.append("b\n")
        self.beside(".1").write_bytes(self.log.read_bytes())
        self.log.write_text("banner\nmuch longer\n")
        self.follower.send_signal(signal.SIGCONT)
        self.expect("banner", "a", "b", "banner", "much longer")
        self.assertIn("was truncated, so lines that were written just before", self.messages())

    def test_hole_of_a_writer_that_does_not_append_is_skipped(self):
        with open(self.log, "wb", buffering=0) as writer:
            writer.write(b"a" * 40000 + b"\n")
            self.follow()
            self.expect("a" * 40000)
            os.truncate(self.log, 0)
            writer.write(b"b\n")
            self.expect("a" * 40000, "b")
            self.kill()
            writer.write(b"c\n")
        self.follow()
        self.expect("a" * 40000, "b", "c")

    def test_symbolic_link_is_followed_to_its_next_target(self):
        self.append("a\n", self.beside("-20260301"))
        self.log.symlink_to(self.beside("-20260301"))
        self.follow()
        self.expect("a")
        self.append("b\n", self.beside("-20260302"))
        self.log.unlink()
        self.log.symlink_to(self.beside("-20260302"))
        self.expect("a", "b")
        self.append("c\n")
        self.expect("a", "b", "c")

    def test_pattern_follows_the_newest_of_its_files(self):
        self.append("old\n", self.path("pg-2026-02-28.log"))
        self.append("a\n", self.path("pg-2026-03-01.log"))
        self.log = self.path("pg-*.log")
        self.follow()
        self.expect("a")
        self.append("b\n", self.path("pg-2026-03-02.log"))
        self.expect("a", "b")

    def test_deleted_file_is_read_to_its_end(self):
        self.send_lines("a")
        freeze(self.follower)
        self.append("b\n")
        self.log.unlink()
        self.append("c\n")
        self.follower.send_signal(signal.SIGCONT)
        self.expect("a", "b", "c")
        self.assertIn("the previous file was deleted or moved away", self.messages())


class FollowedFormats(Following):
    def test_each_file_has_its_own_csv_header(self):
        flags = ("--csv", "--key-field", "user", "--skip-lines", "1")
        self.append("title\nuser,n\nada,1\n")
        self.follow(*flags)
        self.expect("user,n", "ada,1")
        self.kill()
        self.append("bob,2\n")
        self.log.rename(self.beside(".2"))
        self.append("title\nuser,n\n", self.beside(".1"))
        self.append("title\nn,user,more\n3,eva,x\n")
        self.follow(*flags)
        lines = ["user,n", "ada,1", "user,n", "bob,2", "n,user,more", "3,eva,x"]
        self.expect(*lines)
        self.log.rename(self.beside(".0"))
        self.append("title\nn,user,more\n4,fay,y\n")
        self.expect(*lines, "n,user,more", "4,fay,y")

    def test_malformed_line_stops_the_follower_until_it_may_skip_it(self):
        self.append('{"k": 1}\n{broken\n' + "x" * (17 << 20) + '\n{"k": 2}\n')
        self.follow("--json", "k")
        self.expect_failure("add --skip-bad")
        self.assertIn("line 2 of", self.messages())
        self.follow("--json", "k", "--skip-bad")
        self.expect('{"k": 1}', '{"k": 2}')
        self.expect_message("(2 since the start)")
        self.kill()
        self.append('{"k": 3}\n{"other": 4}\n')
        self.follow("--json", "k")
        self.expect('{"k": 1}', '{"k": 2}', '{"k": 3}', '{"other": 4}')
        self.expect_message('have no field "k"')

    def test_first_line_that_looks_like_an_array_costs_only_itself(self):
        self.append('[2026-03-01] starting\n{"k": 1}\n')
        self.follow("--json", "k", "--skip-bad")
        self.expect('{"k": 1}')

    def test_cut_first_row_does_not_set_the_number_of_columns(self):
        flags = ("--csv", "--key-field", "2", "--skip-bad")
        self.send_and_stop("x,1", "a,b,2", "c,d,3", flags=flags)
        self.append("too,many,fields,4\ne,f,5\n")
        self.follow(*flags)
        self.expect("x,1", "a,b,2", "c,d,3", "e,f,5")

    def test_stray_quote_costs_only_its_own_line(self):
        self.append('a,1\n"b,2\nc,3\nd,"4"\n')
        self.follow("--csv", "--key-field", "1", "--skip-bad")
        self.expect("a,1", "c,3", 'd,"4"')

    def test_other_flags_and_the_name_of_another_source_are_refused(self):
        self.send_and_stop("a")
        self.follow("--csv")
        self.expect_failure("differ from those of the earlier command")
        self.follow("--csv", name="other")
        self.expect("a", "a")
        self.assertEqual(self.node.run("send", "s", "--name", "o", input=b"x\n").returncode, 0)
        result = self.node.run("send", "s", self.log, "--follow", "--name", "o")
        self.assertIn(b"belongs to a source that did not follow a file", result.stderr)

    def test_wrong_arguments_are_refused(self):
        self.beside(".gz").write_bytes(gzip.compress(b"a\n"))
        for arguments, text in (([self.log], "--follow needs --name"),
                                (["--name", "n"], "exactly one FILE"),
                                ([self.log.parent, "--name", "n"], "not a regular file"),
                                ([self.beside(".gz"), "--name", "n"], "which is compressed")):
            result = self.node.run("send", "s", "--follow", *arguments)
            self.assertNotEqual(result.returncode, 0)
            self.assertIn(text, result.stderr.decode())
        self.assertEqual(self.node.run("send", "s", self.beside(".gz")).returncode, 0)


class CutLines(Following):
    def rotate(self, day, text):
        self.log.rename(self.beside(f"-202603{day:02}"))
        self.append(text)

    def test_cut_line_is_reported_unless_it_is_joined(self):
        self.send_lines("a")
        self.append("b")
        self.rotate(1, "c\nd")
        self.expect("a", "b", "c")
        wait_until("the stage shows the cut",
                   lambda: b"--join-lines" in self.node.run("stages").stdout)
        self.kill()
        self.rotate(2, "e")
        self.rotate(3, "f\ng\n")
        self.follow("--join-lines")
        self.expect("a", "b", "c", "def", "g")

    def test_json_is_joined_unless_its_writer_has_crashed(self):
        self.send_lines('{"k":1}', flags=("--json", "k"))
        self.append('{"k":2,"v":')
        self.rotate(1, '[]}\n{"k":3}')
        self.rotate(2, '\n{"k":4}\n{"k":5,"v":')
        self.rotate(3, '{"k":6}\n')
        self.expect_failure("add --skip-bad")
        self.follow("--json", "k", "--skip-bad")
        self.expect('{"k":1}', '{"k":2,"v":[]}', '{"k":3}', '{"k":4}', '{"k":6}')

    def test_csv_record_is_joined_inside_its_quotes(self):
        flags = ("--csv", "--key-field", "2", "--join-lines")
        self.send_lines("a,1,x", flags=flags)
        self.append('b,"2')
        self.rotate(1, '2",y\n')
        self.expect("a,1,x", 'b,"22",y')
        self.kill()
        self.append("c,3,z\n")
        self.follow(*flags)
        self.expect("a,1,x", 'b,"22",y', "c,3,z")
        self.kill()
        self.follow(*flags, "--header", name="other")
        self.expect_failure("--join-lines cannot be used")

    def test_both_parts_of_an_overlong_line_are_skipped(self):
        self.send_lines("a", flags=("--join-lines", "--skip-bad"))
        self.append("x" * (17 << 20))
        self.rotate(1, "x\nb\n")
        self.expect("a", "b")

    def test_first_start_in_the_middle_of_a_line_is_reported(self):
        self.append("a\nb", self.beside(".1"))
        self.send_lines("c")
        self.expect_message("may lack its beginning")


class RotatedWhileDown(Following):
    def compress_as(self, suffix, text):
        self.beside(suffix).write_bytes(gzip.compress(text.encode()))

    def test_compressed_files_are_sent_in_order_and_other_files_are_left_alone(self):
        self.compress_as(".12.gz", "older\n")
        filler = [f"line {n}" for n in range(30000)]
        self.send_and_stop(*filler)
        self.compress_as(".11.gz", self.log.read_text() + "a\n")
        for number in range(10, 1, -1):
            self.compress_as(f".{number}.gz", f"{number}\n" if number % 2 == 0 else "")
        self.append("1\n", self.beside(".1"))
        self.beside(".1.gz").write_bytes(gzip.compress(b"1\n")[:12])
        self.append("backup\n", self.beside(".bak"))
        self.log.write_text("live\n")
        self.follow()
        self.expect(*filler, "a", "10", "8", "6", "4", "2", "1", "live")

    def test_files_elsewhere_need_a_pattern(self):
        self.send_and_stop("a")
        self.append("b\n")
        os.mkdir(self.path("old"))
        self.log.rename(self.path("old/z"))
        time.sleep(0.05)
        self.append("c\n", self.path("old/y"))
        self.append("d\n")
        self.follow()
        self.expect_failure("add --rotated PATTERN, or add --accept-gap")
        self.follow("--rotated", self.path("old/*"))
        self.expect("a", "b", "c", "d")

    def test_expired_file_is_a_gap_that_must_be_accepted(self):
        self.append("older\n", self.beside(".2"))
        self.send_and_stop("a")
        time.sleep(0.05)
        self.append("b\n", self.beside(".1"))
        self.log.write_text("c\n")
        self.follow("--accept-gap")
        self.expect("a", "b", "c")
        self.assertIn("gap: the committed position is in none of the files", self.messages())

    def test_unreadable_and_missing_files_between_others_are_not_skipped(self):
        self.send_and_stop("a")
        self.log.rename(self.beside(".2"))
        self.beside(".1.xz").write_bytes(lzma.compress(b"b\n"))
        self.append("c\n")
        self.follow()
        self.expect_failure("app.log.1.xz is compressed")
        self.beside(".1.xz").unlink()
        self.follow()
        self.expect_failure("the file with the number 1 is missing")
        self.follow("--accept-gap")
        self.expect("a", "c")

    def test_compressed_archive_is_refused(self):
        self.send_and_stop("a")
        self.log.rename(self.beside(".2"))
        self.append("b\n")
        with tarfile.open(self.beside(".1.gz"), "w:gz") as archive:
            archive.add(self.log, "app.log")
        self.log.write_text("c\n")
        self.follow()
        self.expect_failure("app.log.1.gz is a tar archive")
        self.expect("a")

    def test_file_that_holds_only_the_banner_is_followed_by_the_next(self):
        self.send_and_stop("starting")
        self.log.rename(self.beside(".1"))
        self.append("starting\nb\n")
        self.follow()
        self.expect("starting", "starting", "b")

    def test_copy_of_the_file_must_be_removed(self):
        self.send_and_stop("a")
        self.append("b\n")
        self.beside(".1").write_bytes(self.log.read_bytes())
        self.follow()
        self.expect_failure("remove a file that is a copy")
        self.beside(".1").unlink()
        self.follow()
        self.expect("a", "b")

    def test_counters_may_count_upwards(self):
        self.send_and_stop("a")
        self.log.rename(self.beside(".9"))
        self.append("older\n", self.beside(".8"))
        os.utime(self.beside(".8"), (0, 0))
        self.append("b\n", self.beside(".10"))
        self.append("c\n")
        self.follow()
        self.expect("a", "b", "c")

    def test_file_is_awaited_while_it_is_being_compressed(self):
        self.send_and_stop("a")
        self.log.rename(self.beside(".2026-03-01.0"))
        lines = [str(number) for number in range(100_000)]
        packed = gzip.compress("".join(f"{line}\n" for line in lines).encode())
        self.append(packed[:100_000], self.beside(".2026-03-01.1.gz"))
        self.append("b\n")
        self.follow()
        wait_until("the first half arrives", lambda: len(self.received()) > 1)
        self.append(packed[100_000:], self.beside(".2026-03-01.1.gz"))
        self.expect("a", *lines, "b")

    def test_end_of_a_file_does_not_await_the_commit_interval(self):
        self.send_and_stop("a")
        self.sink.kill()
        self.start_sink("1h")
        self.log.rename(self.beside(".9"))
        for number in range(8, 0, -1):
            self.append(f"{number}\n", self.beside(f".{number}"))
        self.follow()
        self.expect(*"a87654321")
