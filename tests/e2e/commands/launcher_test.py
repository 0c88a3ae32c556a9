"""Programs of `weft run` and `weft dev` among shells, terminals, schedulers and pipelines."""

import os
import pathlib
import signal
import sys
import termios
import time

from commands import dev_test
from commands.run_program_test import AS_PROCESS_1, LISTEN, SLEEP, ProgramTest, children
from support.cluster import wait_until
from support.process import is_running

setUpModule = dev_test.setUpModule

# Prints "listening" for each line that it reads.
READER = "while read line; do echo listening; done"
# Its child records its process id, and is in a session of its own.
WRAPPER = "setsid sh -c 'echo $$ > child; echo listening; exec sleep 600' & wait"
# The second copy prints more than the relay's memory holds, while the first shows a prompt.
PROMPT = """
case $WEFT_NODE_SOCKET in
*.2) until [ -s output ]; do sleep 0.05; done
     seq 3000000; head -c 3000000 /dev/zero; echo; touch printed;;
*) printf "name? "; until [ -e printed ]; do sleep 0.05; done; echo me;;
esac"""
# Writes to a node that has closed the connection.
ABANDONED = """
import os, signal, weft
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
with weft.connect().group("job") as group:
    os.system("kill -9 $(cat weft-dev/1.pid); while [ -e weft-dev/1.pid ]; do sleep 0.05; done")
    group.allreduce(1)
"""
TURNS = """
import fcntl, sys, termios, time, weft
with weft.connect().group("turns") as group:
    for turn in range(30):
        if group.rank == turn % 3:
            print(*range(turn * 1000, turn * 1000 + 1000), sep="\\n", flush=True)
        while "wait" in sys.argv and any(fcntl.ioctl(1, termios.FIONREAD, bytes(4))):
            time.sleep(0.001)
        group.barrier(turn)
    group.finish()
open("done", "w").close()
"""


def status(pid):
    return pathlib.Path(f"/proc/{pid}/stat").read_text()


def await_witness(command):
    wait_until("the witness", lambda: any("(witness)" in status(pid) for pid in children(command)))


class Signals(ProgramTest):
    def assert_terminated_once(self, process, command):
        """Signals are forwarded in order, so a second SIGTERM would arrive before the SIGHUP."""
        self.await_text(process, "SIGTERM")
        os.kill(command, signal.SIGHUP)
        self.await_text(process, "SIGHUP")
        os.kill(command, signal.SIGUSR1)
        self.assertEqual(self.finish(process, 7).count("SIGTERM"), 1)

    def test_timeout_asks_the_program_once(self):
        timeout = self.start("timeout", "--preserve-status", "600", "weft", "run", *LISTEN)
        [command] = children(timeout.pid)
        await_witness(command)
        timeout.send_signal(signal.SIGALRM)  # The time is up.
        self.assert_terminated_once(timeout, command)

    def test_signal_to_every_process_arrives_once_and_spares_the_node(self):
        for command in ("run",), ("dev", "--nodes", "1"):
            run = self.start("weft", *command, *LISTEN)
            await_witness(run.pid)
            for pid in *children(run.pid), run.pid:
                os.kill(pid, signal.SIGTERM)
            self.assert_terminated_once(run, run.pid)

    def test_ignored_sigint_is_forwarded_twice_without_a_kill(self):
        run = self.start("env", "--ignore-signal=INT", "weft", "run", *LISTEN)
        for count in 1, 2:
            time.sleep(0.3)  # Two signals in quick succession count as one.
            run.send_signal(signal.SIGINT)
            wait_until("the signal arrives", lambda n=count: run.said().count("SIGINT") == n)
        run.send_signal(signal.SIGUSR1)
        self.finish(run, 7)

    def test_crash_after_a_request_to_stop_is_reported(self):
        run = self.start("weft", "run", "--", "sh", "-c", "ulimit -c 0; trap 'kill -SEGV $$' TERM; "
                         "echo listening; while :; do sleep 0.05; done")
        run.terminate()
        self.assertIn("was ended by signal 11", self.finish(run, 139))

    def test_node_and_cluster_take_two_signals_at_once_as_one_request(self):
        for command, ready in ("run", "active in cluster"), ("dev", "Read its log"):
            process = self.spawn("weft", command)
            self.await_text(process, ready)
            for number in signal.SIGSTOP, signal.SIGINT, signal.SIGTERM, signal.SIGCONT:
                process.send_signal(number)
            self.finish(process)

    def test_command_dies_only_of_a_sigint_to_its_group(self):
        for send, code in (os.killpg, -signal.SIGINT), (os.kill, 130):
            run = self.start("setsid", "weft", "run", *SLEEP)
            await_witness(run.pid)
            send(run.pid, signal.SIGINT)
            self.finish(run, code)

    def test_process_1_exits_with_130_instead(self):
        unshare = self.start(*AS_PROCESS_1, "setsid", "weft", "run", *SLEEP)
        [command] = children(unshare.pid)
        await_witness(command)
        os.killpg(command, signal.SIGINT)
        self.finish(unshare, 130)

    def test_hangup_changes_nothing_under_nohup(self):
        said = self.shell("setsid -w nohup weft dev --nodes 2 -- "
                          "sh -c 'kill -HUP 0 && weft health >/dev/null && echo alive'")
        self.assertEqual(said, "alive\nalive\n")

    def test_program_reads_the_terminal_before_and_after_ctrl_z(self):
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        name = os.ttyname(terminal)
        script = f"weft dev --nodes 2 -- sh -c '{READER}'; echo suspended $?; read; fg >/dev/null"
        os.write(keyboard, b"first\n")
        shell = self.start("sh", "-c", f'exec setsid --ctty bash -mc "$0" <{name} 2>{name}', script)
        [command] = children(shell.pid)
        os.write(keyboard, b"\x1a")
        self.await_text(shell, "suspended 148")
        wait_until("the program is suspended",
                   lambda: any("(sh) T" in status(pid) for pid in children(command)))
        os.write(keyboard, b"\nsecond\n\x04")
        self.assertEqual(self.finish(shell).count("listening"), 2)

    def test_terminal_is_restored_after_the_program_is_killed(self):
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        modes = termios.tcgetattr(terminal)
        for command in "run", "dev --nodes 1":
            self.shell(f"exec setsid --wait --ctty weft {command} -- "
                       f"sh -c 'stty raw -echo && kill -9 $$' <{os.ttyname(terminal)}", 137)
            self.assertEqual(termios.tcgetattr(terminal), modes)

    def test_wait_for_the_node_is_explained(self):
        run = self.spawn("weft", "run", "-s", "cluster.seed=127.0.0.1:9", "--", "true")
        self.await_text(run, "still looking for the cluster; no seed has answered yet")

    def test_request_stops_descendants_but_not_older_children(self):
        run = self.start("sh", "-c", 'sleep 600 & echo $! > older; exec weft run -- sh -c "$0"',
                         WRAPPER)
        older, child = (int((self.dir / name).read_text()) for name in ("older", "child"))
        self.addCleanup(os.kill, older, signal.SIGKILL)
        run.terminate()
        self.finish(run, 143)
        self.assertEqual((is_running(older), is_running(child)), (True, False))


class Copies(ProgramTest):
    def test_each_failure_is_reported_and_descendants_are_stopped(self):
        script = ("case $WEFT_NODE_SOCKET in *.2) until [ -s child ]; do sleep 0.02; done; exit 5;"
                  f" esac; trap 'exit 42' TERM; {WRAPPER}")
        said = self.finish(self.spawn("weft", "dev", "--nodes", "2", "--", "sh", "-c", script), 5)
        self.assertIn("sh on node2 exited with code 5", said)
        self.assertIn("sh on node1 exited with code 42", said)
        self.assertFalse(is_running(int((self.dir / "child").read_text())))

    def test_lines_stay_whole_and_incomplete_ones_come_last(self):
        self.shell("weft dev -- sh -c 'seq 50000; seq 50000 >&2; printf x' 2>errors | cat >output")
        numbers = [str(n) for n in range(1, 50001)] * 3
        for name, rest in ("output", "xxx"), ("errors", ""):
            self.assertCountEqual((self.dir / name).read_text().split("\n"), [*numbers, rest])

    def test_copies_that_take_turns_keep_their_order_for_a_late_reader(self):
        """Each copy waits until its pipe is empty, which the relay must see to without a reader."""
        (self.dir / "turns.py").write_text(TURNS)
        self.shell(f"weft dev -- {sys.executable} turns.py wait | "
                   "{ until [ -e done ]; do sleep 0.05; done; cat; } >relayed")
        self.shell(f"weft dev --direct-output -- {sys.executable} turns.py | cat >direct")
        self.shell("seq 0 29999 | cmp - relayed && cmp relayed direct")

    def test_burst_of_lines_to_a_non_blocking_output_is_complete(self):
        program = ("import os; os.set_blocking(1, False); "
                   "[os.write(1, b'line\\n') for _ in range(1000)]")
        self.shell(f'weft dev -- {sys.executable} -c "{program}" >output')
        self.assertEqual((self.dir / "output").read_text(), "line\n" * 3000)

    def test_prompt_is_shown_while_other_output_is_held_without_blocking(self):
        self.shell(f"weft dev --nodes 2 -- sh -c '{PROMPT}' >output")
        self.shell("{ echo 'name? me'; seq 3000000; head -c 3000000 /dev/zero; echo; } "
                   "| cmp - output")

    def test_output_that_cannot_be_held_is_a_failure(self):
        said = self.shell(f"! TMPDIR=/missing weft dev --nodes 2 -- sh -c '{PROMPT}' >output")
        self.assertIn("cannot keep the output in a temporary file", said)

    def test_incomplete_line_of_a_copy_that_has_exited_spoils_no_other_line(self):
        script = "case $WEFT_NODE_SOCKET in *.2) sleep 1; echo line;; *) printf x; esac"
        self.assertEqual(self.shell(f"weft dev --nodes 2 -- sh -c '{script}'"), "line\nx")

    def test_endless_lines_are_passed_on_until_the_reader_leaves(self):
        self.shell("weft dev --nodes 2 -- cat /dev/zero | head -c 5000000 >output", 141)
        self.assertEqual((self.dir / "output").stat().st_size, 5000000)

    def test_sigpipe_is_reported_only_while_the_output_has_a_reader(self):
        for program in "yes", "sh -c 'yes; exit $?'":
            self.assertEqual(self.shell(f"weft dev --nodes 2 -- {program} | head -1", 141), "y\n")
        self.assertIn("signal 13", self.shell("weft run -q -- sh -c 'kill -PIPE $$' | cat", 141))

    def test_first_failure_decides_even_if_both_are_noticed_together(self):
        script = ("case $WEFT_NODE_SOCKET in *.2) code=5;; *) code=1;; esac; echo $$ >$code;"
                  "echo listening; while [ -e $code ]; do sleep 0.02; done; exit $code")
        dev = self.start("weft", "dev", "--nodes", "2", "--", "sh", "-c", script, copies=2)
        dev.send_signal(signal.SIGSTOP)
        for file in self.dir / "5", self.dir / "1":
            pid = int(file.read_text())
            file.unlink()
            self.await_exit([pid])
        dev.send_signal(signal.SIGCONT)
        self.finish(dev, 5)

    def test_output_that_cannot_be_written_is_a_failure(self):
        said = self.shell("touch file; weft dev --nodes 2 -- sh -c 'printf x' 1<file", 1)
        self.assertIn("cannot write the output", said)

    def test_blocked_output_does_not_block_signals(self):
        os.mkfifo(self.dir / "fifo")
        self.addCleanup(os.close, os.open(self.dir / "fifo", os.O_RDONLY | os.O_NONBLOCK))
        dev = self.spawn("sh", "-c", "exec weft dev --nodes 2 -- "
                         "sh -c 'seq 10000; touch full$$; exec yes' >fifo 2>&1")
        wait_until("the output is full", lambda: len(list(self.dir.glob("full*"))) == 2)
        dev.terminate()
        self.finish(dev, 143)

    def test_background_process_of_a_successful_run_can_still_print(self):
        script = "(while [ -e /proc/$PPID ]; do sleep 0.05; done; echo late) &"
        self.assertEqual(self.shell(f"weft dev --nodes 2 -- sh -c '{script}' | cat"), "late\n" * 2)

    def test_python_member_that_does_not_ignore_sigpipe_gets_its_error(self):
        dev = self.spawn("weft", "dev", "--nodes", "1", "--", sys.executable, "-c", ABANDONED)
        self.assertIn("GroupError", self.finish(dev, 1))

    def test_forming_group_is_reported_and_runs_without_a_warning(self):
        member = "import weft; weft.connect().group('job', 3, print).finish()"
        script = ("case $WEFT_NODE_SOCKET in *.sock) until [ -e go ]; do sleep 0.1; done; esac; "
                  '"$@"')
        dev = self.spawn("weft", "dev", "--", "sh", "-c", script, "sh",
                         sys.executable, "-c", member)
        self.await_text(dev, "job still lacks 1 of its 3 members; it has members on node2, node3")
        (self.dir / "go").touch()
        self.finish(dev)
        for number in 1, 2, 3:
            self.assertNotIn("warn", (self.dir / f"weft-dev/{number}.log").read_text())

    def test_wait_for_peers_is_reported(self):
        peer = "import weft; weft.connect().peers('mesh').list(wait=3)"
        dev = self.spawn("weft", "dev", "--nodes", "2", "--", sys.executable, "-c", peer)
        self.await_text(dev, "waiting for 1 more peer of stage mesh")

    def test_ports_stay_reserved_while_no_node_has_bound_them(self):
        first = self.dev("--nodes", "1")
        os.kill(self.pid(1), signal.SIGTERM)
        self.await_text(first, "Node 1 has stopped")
        said = self.shell("weft dev --nodes 1 --dir other -S s -- weft kv get shuffle:addr")
        self.assertEqual(said, "127.0.0.1:7942\n")

    def test_another_size_gets_another_directory_unless_one_is_given(self):
        self.shell("weft dev --nodes 2 -- true && weft dev --nodes 1 -- test -e weft-dev-1/1.pid")
        self.assertIn("created with --nodes 2",
                      self.shell("weft dev --nodes 1 --dir weft-dev -- true", 1))
        self.assertIn("using --nodes 2", self.shell("weft dev -- true"))
