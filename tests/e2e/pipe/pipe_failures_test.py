"""`weft pipe` with programs that fail, or that do not read their input."""

import os
import pathlib
import re
import signal

from support.cluster import wait_until
from support.disks import on_small_disk
from support.machine import needs
from support.pipes import OneNode
from support.programs import DONE, NO, joined

# Copies its input, but fails at a line that contains "bad".
PICKY = ("awk", "/bad/ { exit 2 } { print }")


class ExitCodes(OneNode):
    def test_grep_without_a_match_needs_ok_exit(self):
        self.output()
        pipe = self.pipe(1, "grep", "ERROR", flags=["--follow"])
        self.feed(b"all is well\n")
        self.says(pipe, "add --max-failures")
        self.assertRegex(pipe.said(), r"retrying in 1 s;.* use --ok-exit 1\n")
        pipe.stop()
        pipe = self.pipe(1, "grep", "ERROR", flags=["--follow", "--ok-exit", "3,1"])
        self.feed(b"ERROR 1\n")
        self.arrives(b"ERROR 1")
        self.assertNotIn("exited", pipe.said())

    def test_other_exit_codes_and_signals_still_fail(self):
        self.output()
        pipe = self.pipe(1, "sh", "-c", 'cat; test -e "$0" && exit 2; : > "$0"; kill -HUP $$',
                         self.path("again"), flags=["--ok-exit", "0,1"])
        self.feed(b"a\n")
        self.says(pipe, "sh exited with 2")
        self.assertIn("use --ok-exit 0,1,2;", pipe.said())
        self.assertIn("sh was killed by signal 1; retrying in 1 s\n", pipe.said())
        self.assertEqual(self.lines(), [])

    def test_run_that_leaves_input_unread_fails_and_loses_nothing(self):
        self.output()
        lines = [b"%099d" % n for n in range(20000)]
        pipe = self.pipe(1, "head", "-n", "1", flags=["--follow"])
        self.feed(joined(lines))
        self.says(pipe, "head exited with 0 without reading all of its input")
        pipe.stop()
        self.pipe(1, "cat", flags=["--follow"])
        self.arrives(*lines)

    def test_few_unread_bytes_fail_a_run_unless_the_program_discards_them(self):
        self.output()
        program = 'read -r line; echo "$line"'
        pipe = self.pipe(1, "sh", "-c", program, flags=["--follow"])
        self.feed(b"a\nb\n")
        self.says(pipe, "discard the rest with cat >/dev/null; retrying")
        pipe.stop()
        self.pipe(1, "sh", "-c", f"{program}; cat >/dev/null", flags=["--follow"])
        self.arrives(b"a")


class RetriedJobs(OneNode):
    def listing(self, names):
        return self.pipe(1, *PICKY, flags=["--sources", names, "--max-failures", "1"])

    def job(self, names, **inputs):
        """Runs the chain, and returns the exit codes of the pipe and of the last sink."""
        sink = self.sink(1)
        self.sink_is_attached(True)
        pipe = self.listing(names)
        for name, data in inputs.items():
            self.send_well(self.nodes[0], data, "--name", name)
        codes = pipe.wait(), sink.wait()
        self.sink_is_attached(False)
        return codes

    def sink_is_attached(self, wanted):
        wait_until("the sink has attached or detached", lambda: wanted == (
            self.stage() + ".out" in (self.nodes[0].get("weft:commits", 1) or "")))

    def test_retry_fails_downstream_until_the_files_of_its_list_are_removed(self):
        self.assertEqual(self.job("a,b", a=b"bad\n", b=b""), (NO, NO))
        (first,) = pathlib.Path(self.path("pipe1/failed")).iterdir()
        self.assertEqual(self.job("c", c=b"bad too\n"), (NO, NO))
        self.assertEqual(self.job("b,a"), (NO, NO))
        self.assertEqual(self.job("corrected", corrected=b"good\n"), (NO, DONE))
        first.unlink()
        self.assertEqual(self.job("a,b"), (NO, DONE))
        self.assertEqual(self.job("c"), (NO, NO))
        self.assertEqual(self.lines(), [b"good"])

    def test_retry_fails_after_a_crash_between_the_removals_of_the_markers(self):
        self.assertEqual(self.job("a", a=b"bad\n"), (NO, NO))
        self.path("pipe1/ended", "\0")
        self.path(f"pipe1/in/.{self.stage()}.sources", "a+")
        self.assertEqual(self.job("a"), (NO, NO))


class SettingAside(OneNode):
    def test_input_is_set_aside_with_its_header_and_the_pipe_continues(self):
        self.output()
        csv = ["--csv", "--key-field", "id"]
        pipe = self.pipe(1, *PICKY, flags=["--follow", "--max-failures", "2", *csv])
        data = b'id,text\n1,"two\nlines"\n2,bad\n'
        self.feed(data, *csv)
        self.says(pipe, "set aside 2 unprocessed records in " + self.path("pipe1/failed/"))
        self.assertEqual(pipe.said().count("awk exited with 2"), 2)
        self.feed(b"id,text\n3,good\n", *csv)
        self.arrives(b"id,text", b"3,good")
        self.assertEqual(self.failed(), [data])

    def test_exit_code_is_1_until_the_files_are_removed(self):
        def job(data, code, *flags):
            sink = self.sink(1)
            pipe = self.pipe(1, *PICKY, flags=flags)
            self.feed(data)
            self.assertEqual(pipe.wait(), code, pipe.said())
            self.assertEqual(sink.wait(), NO if "--max-failures" in flags else DONE, sink.said())
            wait_until("the sink has detached", lambda: self.stage() not in
                       (self.nodes[0].get("weft:commits", 1) or ""))
            return pipe.said()

        large = joined(b"bad %099d" % n for n in range(5000))
        self.assertIn("were set aside", job(large, NO, "--max-failures", "1"))
        self.assertEqual(b"".join(self.failed()), large)
        self.assertIn("were set aside", job(b"a\n", NO))
        for path in pathlib.Path(self.path("pipe1/failed")).iterdir():
            path.unlink()
        corrected = large.replace(b"bad", b"good")
        job(corrected, DONE)
        self.assertEqual(joined(self.lines()), b"a\n" + corrected)

    def test_crash_after_the_commit_point_does_not_process_the_input(self):
        """Builds the directory that such a crash leaves. The file's name is already in use."""
        sink = self.sink(1)
        pipe = self.pipe(1, "false")
        self.feed(b"a\n")
        self.says(pipe, "false exited with 1")
        pipe.kill()
        (batch,) = pathlib.Path(self.path("pipe1/in")).glob(self.stage() + "-*")
        epoch = int(batch.name.split("-")[-2])
        self.path(f"pipe1/failed-{epoch:020}-1", "a\n")
        os.mkdir(self.path("pipe1/failed"))
        self.path(f"pipe1/failed/{self.stage()}-{epoch:012}", "older\n")
        pipe = self.pipe(1, "cat")
        self.assertEqual(pipe.wait(), NO)
        self.fails_with(sink, "the output is incomplete")
        self.assertIn("set aside 1 unprocessed record in", pipe.said())
        self.assertEqual((self.lines(), self.failed()), ([], [b"older\n", b"a\n"]))

    def test_files_are_limited_by_max_bytes(self):
        self.output()
        pipe = self.pipe(1, *PICKY,
                         flags=["--follow", "--max-failures", "1", "--max-bytes", "3KiB"])
        first = b"bad" * 400 + b"\n"
        self.feed(first)
        self.says(pipe, "set aside 1")
        for lines in ([b"a"], [b"a", b"b"]):
            self.feed(lines[-1] + b"\n")
            self.arrives(*lines)
        self.feed(b"bad\n")
        self.says(pipe, "a third of --max-bytes; move its files elsewhere")
        self.assertEqual(self.failed(), [first])
        os.rename(self.path("pipe1/failed"), self.path("elsewhere"))
        self.says(pipe, "set aside 1", 2)
        self.assertEqual(self.failed(), [b"bad\n"])

    def test_program_that_cannot_start_sets_nothing_aside(self):
        sink = self.sink(1)
        program = self.path("program", "#!/no/such/interpreter\n", 0o700)
        pipe = self.pipe(1, program, flags=["--max-failures", "1"])
        self.feed(b"a\n")
        self.says(pipe, "cannot start")
        os.rename(self.path("new", "#!/bin/sh\nno-such-command\n", 0o700), program)
        self.says(pipe, "exited with 127")
        os.rename(self.path("new", "#!/bin/sh\ncat\n", 0o700), program)
        self.end_well(pipe, sink)
        self.assertEqual((self.lines(), self.failed()), ([b"a"], []))

    def test_interruption_sets_nothing_aside(self):
        """The program fails just after the pipe has received SIGTERM."""
        self.output()
        pipe = self.pipe(1, "sh", "-c", 'until test -s "$0"; do sleep 0.05; done; '
                         'kill $(cat "$0"); exit 1', self.path("pid"),
                         flags=["--max-failures", "1"])
        self.path("pid", str(pipe.process.pid))
        self.feed(b"a\n")
        self.assertEqual(pipe.wait(), -signal.SIGTERM)
        self.assertEqual(self.failed(), [])

    @needs("namespaces")
    def test_full_disk_sets_nothing_aside(self):
        inside = on_small_disk(self.path("small"), 256 * 1024)
        command = self.nodes[0].command("pipe", self.stage(), "other", "--dir", self.path("small"),
                                        "--max-failures", "1", "--",
                                        "head", "-c", "1M", "/dev/zero")
        log = pathlib.Path(self.path("log"))
        with log.open("wb") as stderr:
            self.start_process([*inside, *command], stderr=stderr)
        self.feed(b"a\n")
        wait_until("it retries", lambda: b"No space left on device; retrying" in log.read_bytes())
        self.assertNotIn(b"aside", log.read_bytes())

    def test_refused_output_is_a_failure_of_the_run(self):
        self.output()
        pipe = self.pipe(1, "cat", flags=["--follow", "--json", "k", "--max-failures", "1"])
        self.feed(b"oops\n")
        self.says(pipe, "set aside 1")
        self.assertIn("line 1 of the output of cat", pipe.said())
        self.feed(b'{"k":1}\n')
        self.arrives(b'{"k":1}')
        self.assertEqual(self.failed(), [b"oops\n"])

    def test_refused_output_can_be_corrected_without_max_failures(self):
        sink = self.sink(1)
        pipe = self.pipe(1, "cat", flags=["--json", "k"])
        self.feed(b"oops\n", "--name", "once")
        self.assertEqual(pipe.wait(), NO)
        (path,) = set(re.findall(re.escape(self.path("pipe1/out/")) + r"[.\w-]*\w", pipe.said()))
        pathlib.Path(path).write_bytes(b'{"k":1}\n')
        self.end_well(self.pipe(1, "false", flags=["--json", "k"]), sink)
        self.assertEqual(self.lines(), [b'{"k":1}'])


class ChangingColumns(OneNode):
    """`weft pipe --max-failures` with a program whose columns change between runs."""

    def start(self, *flags):
        """Each line of the input is a line of the output, with slashes for line feeds."""
        return self.pipe(1, "tr", "/", r"\n", flags=["--follow", "--max-failures", "1", *flags])

    def test_run_with_another_header_is_set_aside(self):
        self.output()
        pipe = self.start("--csv", "--key-field", "k")
        self.feed(b"x,k/0,1,2\n")
        self.says(pipe, "set aside")  # A run that fails does not define the columns.
        self.feed(b"k,v/1,a\n")
        self.arrives(b"k,v", b"1,a")
        self.feed(b"v,k/b,2\n")
        self.says(pipe, "set aside", 2)
        self.assertIn("the output of tr has different columns", pipe.said())
        self.feed(b'"k","v"/3,c\n')
        self.arrives(b"k,v", b"1,a", b"k,v", b"3,c")
        self.assertEqual(self.failed()[1:], [b"v,k/b,2\n"])

    def test_run_with_more_fields_than_earlier_runs_is_set_aside(self):
        self.output()
        pipe = self.start("--csv", "--key-field", "2")
        self.feed(b"a,1\n")
        self.arrives(b"a,1")
        self.feed(b"b,2,extra\n")
        self.says(pipe, "set aside")
        self.feed(b"c,3\n")
        self.arrives(b"a,1", b"c,3")

    def test_output_that_waits_across_a_restart_defines_the_columns(self):
        pipe = self.start("--csv", "--key-field", "k")
        self.feed(b"k,v/1,a\n")
        out = pathlib.Path(self.path("pipe1/out"))
        wait_until("the output is waiting", lambda: list(out.glob("*0000*")))
        pipe.end()
        pipe = self.start("--csv", "--key-field", "k")
        self.feed(b"k,other/2,b\n")
        self.says(pipe, "set aside")
        self.output()
        self.arrives(b"k,v", b"1,a")


class InputErrors(OneNode):
    """`weft pipe` when its batches end with an error."""

    def test_output_of_earlier_batches_is_committed_before_the_pipe_exits(self):
        pipe = self.pipe(1, "false", flags=["--follow"])
        self.feed(b"intact\n")
        self.feed(b"damaged\n")
        batches = pathlib.Path(self.path("pipe1/in"))
        wait_until("both batches are waiting", lambda: len(list(batches.glob("[!.]*"))) == 2)
        pipe.end()
        max(batches.glob("[!.]*")).write_bytes(b"not a batch")
        pipe = self.pipe(1, "cat", flags=["--follow"])
        self.says(pipe, "is damaged")
        self.output()
        self.assertEqual(pipe.wait(), NO)
        self.arrives(b"intact")
        self.assertEqual(list(pathlib.Path(self.path("pipe1/out")).glob("*0000*")), [])
