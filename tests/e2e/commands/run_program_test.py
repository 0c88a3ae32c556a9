"""`weft run -- PROGRAM` and `weft dev -- PROGRAM`, in the namespaces of dev_test.py."""

import os
import signal
import socket
import sys
import time

from commands import dev_test
from support.cluster import LIMIT_S, wait_until
from support.process import children, is_running

setUpModule = dev_test.setUpModule

# Prints each signal that it receives, and exits with 7 after SIGUSR1 if its node is still active.
LISTENER = """
import os, signal, subprocess, sys
numbers = {signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGUSR1}
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
os.write(1, b"listening\\n")
while (info := signal.sigwaitinfo(numbers)).si_signo != signal.SIGUSR1:
    sender = "the command" if info.si_pid else "the terminal"
    os.write(1, f"{signal.Signals(info.si_signo).name} from {sender}\\n".encode())
sys.exit(subprocess.run(["weft", "health"], stdout=subprocess.DEVNULL).returncode or 7)
"""
LISTEN = ("--", sys.executable, "-c", LISTENER)
SLEEP = ("--", "sh", "-c", "echo listening; exec sleep 600")
AS_PROCESS_1 = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
# Leaves an orphan behind, and waits until process 1 has reaped it.
ORPHAN = "pid=$(sleep 0.1 >/dev/null & echo $!); while [ -e /proc/$pid ]; do sleep 0.02; done"


class ProgramTest(dev_test.DevTest):
    def start(self, *command, copies=1):
        process = self.spawn(*command)
        wait_until("the programs start", lambda: process.said().count("listening\n") == copies)
        return process

    def await_exit(self, pids):
        wait_until("the processes exit", lambda: not any(map(is_running, pids)))


class Run(ProgramTest):
    def test_program_finds_its_node_although_the_file_names_another_socket(self):
        (self.dir / "other.ini").write_text("[node]\nsocket = other.sock\n")
        for launcher in ("run -S here.sock", "dev --nodes 1"):
            self.shell(f"WEFT_CONFIG=other.ini weft {launcher} -- weft health")

    def test_program_finds_its_active_node_which_then_leaves(self):
        said = self.shell("weft run -S here.sock -- sh -c 'cd / && weft health && exit 9'", 9)
        self.assertIn("draining", said)
        self.assertFalse((self.dir / "here.sock").exists())

    def test_quiet_node_logs_no_information(self):
        self.assertNotIn('"info"', self.shell("weft run -q -- true"))
        self.assertIn('"info"', self.shell("weft run -- true"))

    def test_exit_codes_are_those_of_a_shell(self):
        for script, code in ("true", 0), ("exit 147", 147), ("kill -9 $$", 137):
            said = self.finish(self.spawn("weft", "run", "--", "sh", "-c", script), code)
            self.assertEqual("was ended by signal 9" in said, code == 137)

    def test_no_node_starts_for_a_program_that_cannot_run(self):
        for command in "run", "dev":
            self.assertEqual(self.shell(f"weft {command} -- missing", 127),
                             "weft: cannot start missing: No such file or directory\n")
            self.assertIn("cannot start /", self.shell(f"weft {command} -- /", 126))
        self.assertIn("write ./here", self.shell("cp /bin/true here && weft dev -- here", 127))
        self.assertFalse((self.dir / "weft-dev").exists())

    def test_missing_loader_or_interpreter_is_named(self):
        self.shell("echo 'int main(void) {}' | cc -xc - -o foreign -Wl,--dynamic-linker=/no/ld.so")
        for name, line in ("job", " /no/python -u"), ("dos", "/bin/sh\r"), ("deep", "./foreign"):
            (self.dir / name).write_text(f"#!{line}\n")
            (self.dir / name).chmod(0o700)
        for command, message in (
            ("weft run -- ./foreign", "build the program for this system"),
            ("PATH=$PATH:. weft dev --nodes 1 -- job", "its interpreter /no/python does not"),
            ("weft run -- ./dos", "Unix line endings"),
            ("weft run -- ./deep", "a loader or interpreter that it needs"),
        ):
            self.assertIn(message, self.shell(command, 127))

    def test_program_does_not_start_beside_another_node(self):
        self.start("weft", "run", *SLEEP)
        self.assertIn("did not start touch", self.shell("weft run -- touch started", 1))
        self.assertFalse((self.dir / "started").exists())

    def test_program_inherits_what_the_command_has_inherited(self):
        show = ("sh -c 'ls /proc/self/fd; ulimit -n; cat; unset _ WEFT_NODE_SOCKET; env | sort'; "
                "$run grep '^Sig[BI]' /proc/self/status")
        direct, beside = (self.shell(f"ulimit -Sn 500; exec 7</dev/null 2>log; run='{run}'; "
                                     f"echo input | $run {show}") for run in ("", "weft run --"))
        self.assertEqual(beside, direct)

    def test_command_notifies_the_service_manager(self):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(str(self.dir / "notify"))
            manager.settimeout(LIMIT_S)
            self.shell("NOTIFY_SOCKET=notify weft run -- sh -c 'test -z $NOTIFY_SOCKET'")
            self.assertEqual([manager.recv(99), manager.recv(99)], [b"READY=1", b"STOPPING=1"])

    def test_signals_reach_the_program_while_its_node_stays_active(self):
        run = self.start("weft", "run", *LISTEN)
        for number in signal.SIGHUP, signal.SIGTERM:
            run.send_signal(number)
            self.await_text(run, f"{number.name} from the command")
        run.send_signal(signal.SIGUSR1)
        self.assertIn("draining", self.finish(run, 7))

    def test_second_signal_kills_the_program(self):
        run = self.start("weft", "run", *LISTEN)
        run.terminate()
        self.await_text(run, "SIGTERM")
        time.sleep(0.3)  # Two signals in quick succession count as one.
        run.terminate()
        self.assertIn("draining", self.finish(run, 137))

    def test_ctrl_c_reaches_the_program_once_and_not_the_node(self):
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        run = self.start("sh", "-c", f'exec setsid --ctty "$@" <{os.ttyname(terminal)}', "sh",
                         "weft", "run", *LISTEN)
        os.write(keyboard, b"\x03")
        self.await_text(run, "SIGINT from the terminal")
        run.send_signal(signal.SIGUSR1)
        self.assertEqual(self.finish(run, 7).count("SIGINT"), 1)

    def test_signal_before_the_node_is_active_starts_no_program(self):
        for number in signal.SIGTERM, signal.SIGHUP:
            run = self.spawn("env", "--default-signal=HUP", "weft", "run", "-s",
                             "cluster.seed=127.0.0.1:9", "--", "touch", "started")
            self.await_text(run, "memory limits")
            run.send_signal(number)
            self.finish(run, 128 + number)
        self.assertFalse((self.dir / "started").exists())

    def test_killing_the_command_kills_all_children(self):
        run = self.start("weft", "run", *LISTEN)
        wait_until("node, program, witness and reporter", lambda: len(children(run.pid)) == 4)
        pids = children(run.pid)
        run.kill()
        self.await_exit(pids)

    def test_program_is_terminated_when_the_node_leaves(self):
        run = self.start("weft", "run", *SLEEP)
        self.shell("weft leave")
        self.finish(run, 143)

    def test_killed_node_is_a_failure_even_if_the_program_succeeds(self):
        run = self.start("weft", "run", "--", "sh", "-c",
                         "trap 'exit 0' TERM; echo listening; while :; do sleep 0.05; done")
        os.kill(children(run.pid)[0], signal.SIGKILL)
        self.assertIn("the node was killed by signal 9", self.finish(run, 1))

    def test_program_that_ignores_the_loss_of_its_node_is_killed(self):
        run = self.start("weft", "run", *LISTEN)
        os.kill(children(run.pid)[0], signal.SIGKILL)
        self.assertIn("SIGTERM from the command", self.finish(run, 137))

    def test_process_1_reaps_orphans_and_passes_signals_on(self):
        for command in ("run",), ("dev", "--nodes", "1"):
            unshare = self.start(*AS_PROCESS_1, "weft", *command, "--", "sh", "-c",
                                 f"{ORPHAN}; echo listening; exec sleep 600")
            os.kill(children(unshare.pid)[0], signal.SIGTERM)
            self.finish(unshare, 143)


class Dev(ProgramTest):
    def test_each_copy_has_its_own_node_and_only_copies_write_the_output(self):
        said = self.shell("echo input | weft dev -- "
                          "sh -c 'echo $(weft kv get shuffle:addr) $(cat)'")
        self.assertCountEqual(said.splitlines(),
                              ["127.0.0.1:7742 input", "127.0.0.1:7752", "127.0.0.1:7762"])
        self.assertEqual(list(self.dir.glob("weft-dev/*.pid")), [])

    def test_copies_learn_their_number(self):
        said = self.shell("WEFT_GROUP_SIZE=9 weft dev --nodes 2 -- printenv WEFT_GROUP_SIZE")
        self.assertEqual(said, "2\n2\n")

    def test_failing_copy_stops_the_others(self):
        script = "case $WEFT_NODE_SOCKET in *.2) exit 200; esac; exec sleep 600"
        self.finish(self.spawn("weft", "dev", "--", "sh", "-c", script), 200)

    def test_signal_reaches_each_copy_while_the_nodes_stay_active(self):
        dev = self.start("weft", "dev", *LISTEN, copies=3)
        dev.terminate()
        wait_until("all copies have it", lambda: dev.said().count("SIGTERM") == 3)
        dev.send_signal(signal.SIGUSR1)
        self.finish(dev, 7)

    def test_killing_the_command_kills_all_children(self):
        dev = self.start("weft", "dev", *LISTEN, copies=3)
        wait_until("nodes, copies and three more children", lambda: len(children(dev.pid)) == 9)
        pids = children(dev.pid)
        dev.kill()
        self.await_exit(pids)
