"""The records of a source that is never closed are committed, or its program fails."""

import pathlib
import signal
import subprocess
import sys

from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest, wait_until

RECORDS = 1000
# Each program sends RECORDS records, prints a line, reads a line, and then leaves its source.
PYTHON = f"""
import asyncio, atexit, multiprocessing, os, sys, threading, time
atexit.register(lambda: late())
late = lambda: None
import weft, weft.aio
log = open("unflushed", "w")
log.write("written")

def pause():
    os.write(1, b"sent\\n")
    os.read(keyboard, 1)

def opened():
    source = weft.connect().source("notes")
    source.send_many(["note"] * {RECORDS - 1})
    pause()
    source.send("last")
    return source

async def opened_in_loop():
    source = (await weft.aio.connect()).source("notes")
    await source.send_many(["note"] * {RECORDS - 1})
    pause()
    await source.send("last")
    return source

def in_child(function):
    child = multiprocessing.get_context("fork").Process(target=function)
    child.start()
    child.join()
    sys.exit(child.exitcode)

class Owner:
    def __del__(self):
        self.source.close()

keyboard = os.dup(0)  # A child of multiprocessing has no standard input.
"""
IN_PYTHON = (
    "source = opened()",
    "opened()",
    "cycle = [opened()]; cycle.append(cycle); del cycle",
    "threading.Thread(target=lambda s: time.sleep(999), args=(opened(),), daemon=True).start()",
    "source = asyncio.run(opened_in_loop())",
    "async def main(): await opened_in_loop()\nasyncio.run(main())",
    "loop = asyncio.new_event_loop(); source = loop.run_until_complete(opened_in_loop())",
    "in_child(lambda: globals().update(source=opened()))",
)
C = r"""
#include <stdio.h>
#include <string.h>
#include <weft.h>

int main(int count, char **arguments)
{
    const char *end = arguments[count - 1];
    struct weft_source *source = weft_source_open(NULL, "notes", 1);
    int rc = WEFT_OK;

    for (int i = 1; i < RECORDS; i++) {
        rc |= weft_source_send(source, "note", 4);
    }
    puts("sent");
    fflush(stdout);
    getchar();
    if (strcmp(end, "loop") == 0) {
        weft_source_set_timeout(source, 0);
    }
    rc |= weft_source_send(source, "last", 4);
    if (strcmp(end, "close") == 0) {
        weft_source_close(source);
    }
    fputs("written", fopen("unflushed", "w"));
    return rc != WEFT_OK ? 2 : strcmp(end, "fail") == 0 ? 3 : 0;
}
"""


class UnclosedSources(ClusterTest):
    def setUp(self):
        super().setUp()
        self.node = self.start_node(1)
        self.folder = pathlib.Path(self.path("output")).parent
        program = compile_sources(self.path("sender"), self.path("sender.c", C),
                                  f"-DRECORDS={RECORDS}")
        self.failing_command = [program, "fail"]
        self.commands = [self.python(code) for code in IN_PYTHON]
        self.commands += [[program, end] for end in ("exit", "loop", "close")]

    def python(self, code):
        return [sys.executable, "-B", "-c", PYTHON + code]

    def start_sink(self, *options):
        return self.spawn(self.node, "recv", "notes", "--follow", *options,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def start_committing_sink(self, interval="20ms"):
        return self.start_sink("--commit-to", self.path("output"), "--commit-interval", interval)

    def start(self, command):
        """Returns the program once it has only its last record left to send."""
        program = self.start_process(
            command, {"WEFT_NODE_SOCKET": self.node.socket}, cwd=self.folder, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.assertEqual(program.stdout.readline(), "sent\n")
        return program

    def assert_exit(self, program, code, message=""):
        errors = program.communicate("\n", LIMIT_S)[1]
        self.assertEqual(program.returncode, code, errors)
        self.assertIn(message, errors)
        self.assertEqual("may be lost" in errors, "may be lost" in message, errors)
        return errors

    def count_committed(self):
        return sum(len(path.read_bytes().splitlines()) for path in self.folder.glob("output/[!.]*"))

    def test_records_are_committed_without_awaiting_the_interval(self):
        self.start_committing_sink("60s")
        for number, command in enumerate(self.commands, 1):
            with self.subTest(command[-1][-80:]):
                self.assertNotIn("Traceback", self.assert_exit(self.start(command), 0))
                wait_until("all records are committed",
                           lambda number=number: self.count_committed() == number * RECORDS)

    def test_daemon_thread_that_is_sending_neither_delays_nor_fails_the_exit(self):
        self.start_committing_sink()
        program = self.start(self.python("""
source = opened()
def send():
    for _ in range(10**6):
        source.send("more")
        time.sleep(0.0001)
threading.Thread(target=send, daemon=True).start()
while source.sent < source.acknowledged + 10:
    time.sleep(0.001)
os.write(2, b"%d\\n" % source.sent)
"""))
        errors = self.assert_exit(program, 0)
        self.assertNotIn("Traceback", errors)
        wait_until("the records from before the exit are committed",
                   lambda: self.count_committed() >= int(errors.split()[0]))

    def test_programs_fail_if_their_commit_does_not_come(self):
        sink = self.start_committing_sink()
        programs = [self.start(command) for command in self.commands]
        sink.send_signal(signal.SIGSTOP)
        for program in programs:
            program.stdin.write("\n")
            program.stdin.flush()
        for command, program in zip(self.commands, programs):
            with self.subTest(command[-1][-80:]):
                self.assert_exit(program, 1, "its last records may be lost")

    def test_at_most_once_source_fails_its_program_after_all_other_work(self):
        self.start_sink()
        for command in self.commands[:-1]:
            with self.subTest(command[-1][-80:]):
                (self.folder / "unflushed").write_text("")
                self.assert_exit(self.start(command), 1, "its last records may be lost")
                if "daemon=True" not in command[-1]:  # Python itself then flushes no file.
                    self.assertEqual((self.folder / "unflushed").read_text(), "written")

    def test_loss_replaces_only_the_exit_code_0(self):
        self.start_sink()
        for command, code in (
                (self.failing_command, 3),
                (self.python("source = opened(); sys.exit(3)"), 3),
                (self.python("source = opened(); sys.exit(256)"), 1),
                (self.python("in_child(lambda: (opened(), sys.exit(3)))"), 3)):
            with self.subTest(command[-1][-80:]):
                self.assert_exit(self.start(command), code, "its last records may be lost")

    def test_program_that_closes_late_or_fails_by_itself_keeps_its_exit_code(self):
        self.start_sink()
        for code, exit_code in (
                ("source = opened(); late = source.close", 0),
                ("owner = Owner(); owner.source = opened()", 0),
                ("source = opened(); owner = Owner(); owner.source = source", 0),
                ("source = opened()\nif os.fork(): assert os.wait()[1] == 0; source.close()", 0),
                ("try:\n    with opened(): raise KeyError\nexcept KeyError: pass", 0),
                ("source = opened(); raise KeyboardInterrupt", -signal.SIGINT)):
            with self.subTest(code):
                self.assert_exit(self.start(self.python(code)), exit_code)

    def test_failure_counts_only_if_the_program_has_not_seen_it(self):
        self.start_committing_sink()
        begin = ("source = weft.connect().source('notes'); pause(); source.send('last'); pause()\n"
                 "source.acknowledged\n")
        handle = "try: source.flush()\nexcept weft.StreamError: pass"
        programs = [self.start(self.python(begin + end)) for end in ("", handle)]
        self.node.freeze()
        for program in programs:
            program.stdin.write("\n")
            program.stdin.flush()
            self.assertEqual(program.stdout.readline(), "sent\n")
        self.node.kill()
        self.assert_exit(programs[0], 1, "may be lost: the node closed the connection")
        self.assert_exit(programs[1], 0)
