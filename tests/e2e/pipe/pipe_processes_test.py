"""`weft pipe` stops all processes of its program, and reaps orphans as PID 1."""

import os
import pathlib
import pty
import signal

from support.cluster import wait_until
from support.machine import needs
from support.pipes import OneNode
from support.process import is_running
from support.programs import NO

# Each of these processes appends its id to the file "$0", and then sleeps.
SLEEPER = "sh -c 'echo $$ >> \"$0\"; exec sleep 120' \"$0\""
DEAF = "sh -c 'trap \"\" TERM INT HUP; echo $$ >> \"$0\"; exec sleep 120' \"$0\""
FAMILY = f"(setsid {SLEEPER} &); timeout 120 {SLEEPER} | {SLEEPER} | cat"
FAMILY_SIZE = 3


def stat_of(pid):
    """The state and the parent of a process, or None if it does not exist."""
    try:
        fields = pathlib.Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return None
    return fields[0].decode(), int(fields[1])


def children_of(parent):
    return [int(name) for name in os.listdir("/proc")
            if name.isdigit() and (stat_of(name) or (None, None))[1] == parent]


class Processes(OneNode):
    def setUp(self):
        super().setUp()
        self.pids = self.path("pids", "")

    def started(self, count):
        """Waits until the program has written `count` ids, and returns them."""
        def read():
            return [int(word) for word in pathlib.Path(self.pids).read_text("ascii").split()]

        wait_until("the processes have started", lambda: len(read()) >= count)
        return read()

    def run_script(self, script, *flags):
        pipe = self.pipe(1, "sh", "-c", script, self.pids, flags=flags)
        self.feed(b"a\n")
        return pipe

    def launch(self, launcher, script, **kwargs):
        command = self.nodes[0].command("pipe", self.stage(), self.stage() + ".out", "--follow",
                                        "--dir", self.path("pipe1"))
        process = self.start_process([*launcher, *command, "--", "sh", "-c", script, self.pids],
                                     **kwargs)
        self.feed(b"a\n")
        return process

    def all_exit(self, pids):
        wait_until("all processes have exited", lambda: not any(map(is_running, pids)))

    def test_each_signal_stops_all_processes(self):
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGKILL):
            with self.subTest(number):
                self.pids = self.path(f"pids{number}", "")
                pipe = self.pipe(1, "sh", "-c", FAMILY, self.pids, flags=["--follow"])
                if number == signal.SIGTERM:
                    self.feed(b"a\n")  # The later pipes find this record in the directory.
                family = self.started(FAMILY_SIZE)
                pipe.process.send_signal(number)
                self.assertEqual(pipe.wait(), -number)
                if number in (signal.SIGTERM, signal.SIGINT):
                    self.assertFalse(any(map(is_running, family)))
                self.all_exit(family)

    def test_killing_the_process_group_stops_other_sessions(self):
        pipe = self.launch([], FAMILY, start_new_session=True)
        family = self.started(FAMILY_SIZE)
        self.supervisor_of(pipe)
        os.killpg(pipe.pid, signal.SIGKILL)
        self.all_exit(family)

    def supervisor_of(self, pipe):
        (child,) = children_of(pipe.pid)
        title = pathlib.Path(f"/proc/{child}/cmdline")
        wait_until("the supervisor is ready", lambda: title.read_bytes().startswith(b"(super"))
        return child

    def test_program_can_use_the_terminal_and_gets_ctrl_c(self):
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        pipe = self.launch(["setsid", "--ctty"], f"read -r line < /dev/tty && {{ {FAMILY}; }}",
                           stdin=terminal)
        os.write(keyboard, b"password\n")
        family = self.started(FAMILY_SIZE)
        os.write(keyboard, b"\x03")
        self.assertEqual(pipe.wait(60), -signal.SIGINT)
        self.assertFalse(any(map(is_running, family)))

    def test_restarted_pipe_waits_for_the_processes_of_the_killed_one(self):
        sink = self.sink(1)
        pipe = self.run_script(f"{DEAF} | cat")
        (deaf,) = self.started(1)
        self.supervisor_of(pipe.process)
        pipe.kill()
        self.end_well(self.pipe(1, "sh", "-c", f"test -e /proc/{deaf} && echo overlap; cat"), sink)
        self.assertEqual(self.lines(), [b"a"])

    def test_failed_run_is_stopped_before_the_next_one(self):
        """The process that is left also keeps the program's output open."""
        sink = self.sink(1)
        pipe = self.run_script(
            'if test -s "$0"; then test -e /proc/$(cat "$0") && echo overlap; cat; '
            'else setsid sleep 120 & echo $! > "$0"; exit 3; fi')
        self.end_well(pipe, sink)
        self.assertEqual(self.lines(), [b"a"])

    def test_background_process_of_a_successful_run_lives_until_the_pipe_is_stopped(self):
        self.output()
        pipe = self.run_script(f"{SLEEPER} > /dev/null & cat", "--follow")
        wait_until("the run has finished", lambda: self.lines() == [b"a"])
        background = self.started(1)
        self.assertTrue(all(map(is_running, background)))
        pipe.stop()
        self.assertFalse(any(map(is_running, background)))

    def test_background_process_that_holds_the_output_is_reported(self):
        sink = self.sink(1)
        pipe = self.run_script(f"{SLEEPER} & cat")
        wait_until("it is reported", lambda: "start it with >/dev/null" in pipe.said())
        pipe.stop()
        self.all_exit(self.started(1))
        self.end_well(self.pipe(1, "sh", "-c", f"{SLEEPER} >/dev/null & cat", self.pids), sink)
        os.kill(self.started(2)[1], signal.SIGKILL)
        self.assertEqual(self.lines(), [b"a"])

    def test_background_process_may_finish_after_the_end_of_the_input(self):
        sink = self.sink(1)
        self.end_well(self.run_script(f"{SLEEPER} > /dev/null & cat"), sink)
        (background,) = self.started(1)
        self.assertTrue(is_running(background))
        os.kill(background, signal.SIGKILL)

    def test_killed_supervisor_is_reported(self):
        sink = self.sink(1)
        pipe = self.run_script(f"exec {SLEEPER}")
        (program,) = self.started(1)
        try:
            os.kill(self.supervisor_of(pipe.process), signal.SIGKILL)
            self.assertEqual(pipe.wait(), NO)
        finally:
            os.kill(program, signal.SIGKILL)
        self.assertIn("the supervisor process of sh was killed", pipe.said())
        self.end_well(self.pipe(1, "cat"), sink)
        self.assertEqual(self.lines(), [b"a"])

    @needs("namespaces")
    def test_first_process_of_a_container_reaps_orphans(self):
        inside = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child",
                  "--mount-proc"]
        self.output()
        outer = self.launch([*inside, "sh", "-c", 'sleep 120 & exec "$@"', "sh"],
                            "(true &); (sleep 0.1 > /dev/null &); cat")
        wait_until("the run has finished", lambda: self.lines() == [b"a"])
        (pipe,) = children_of(outer.pid)
        wait_until("only the inherited child is left", lambda: len(children_of(pipe)) == 1)
        os.kill(children_of(pipe)[0], signal.SIGKILL)
        wait_until("no zombie is left", lambda: not children_of(pipe))
