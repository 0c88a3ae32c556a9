"""Commands as people use them: on a terminal, in loops, and as the first process
of a container."""

import contextlib
import json
import lzma
import os
import pty
import re
import select
import signal
import subprocess
import time

from support.cluster import LIMIT_S, WEFT, ClusterTest, agree, wait_until
from support.machine import needs
from support.process import children, is_running


class Terminal:
    """A command that has a terminal of its own, and what is shown there."""

    def __init__(self, *command, env=None):
        self.text = ""
        self.code = None
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.execvpe(command[0], command, {**os.environ, "TERM": "xterm", **(env or {})})

    def read(self):
        while self.fd >= 0 and select.select([self.fd], [], [], 0)[0]:
            try:
                self.text += os.read(self.fd, 65536).decode()
            except OSError:  # the command has ended
                os.close(self.fd)
                self.fd = -1
        return self.text

    def shows(self, pattern):
        wait_until(f"the terminal shows {pattern!r}", lambda: re.search(pattern, self.read()))

    def type(self, text):
        os.write(self.fd, text.encode())

    def end(self):
        """The exit code, negative for a signal; after a SIGKILL if it must be."""
        if self.code is None:
            with contextlib.suppress(AssertionError):
                wait_until("it ends", lambda: self.read() is not None and self.fd < 0, 20)
            if self.fd >= 0:
                os.kill(self.pid, signal.SIGKILL)
            self.code = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        return self.code


def caught(outer):
    """The only child of `outer`, when it has a handler for SIGTERM."""
    for pid in children(outer.pid):
        with open(f"/proc/{pid}/status", encoding="ascii") as f:
            mask = int(re.search(r"SigCgt:\s*(\w+)", f.read())[1], 16)
        return pid if mask >> (signal.SIGTERM - 1) & 1 else None
    return None


class OnTerminal(ClusterTest):
    def terminal(self, *command, **kwargs):
        terminal = Terminal(*command, **kwargs)
        self.addCleanup(terminal.end)
        return terminal

    def test_nothing_wipes_what_is_typed(self):
        node = self.cluster.node(1).start()
        terminal = self.terminal(*node.command("send", "keys"))
        terminal.shows("weft: waiting for a sink of stage keys: no node has one; .*\r\n")
        sink = self.spawn(node, "recv", "keys")
        wait_until("it sends", lambda: node.info()["stages"][0]["placement"])
        for letter in "madder":
            terminal.type(letter)
            time.sleep(0.25)  # longer than from one progress line to the next
        terminal.type("\r\x04")
        self.assertEqual(terminal.end(), 0, terminal.text)
        self.assertNotIn("\x1b", terminal.text)
        self.assertEqual(terminal.text.count("waiting for"), 1, terminal.text)
        self.assertEqual(sink.communicate(timeout=30)[0], b"madder\n")

    def test_a_command_in_the_background_leaves_the_line_alone(self):
        node = self.cluster.node(1).start()
        path = self.path("words", b"x\n")
        command = " ".join(node.command("send", "keys", path))
        terminal = self.terminal("bash", "-c", f"set -m; {command} & sleep 4; kill $!; wait $!")
        self.assertEqual(terminal.end(), 128 + signal.SIGTERM, terminal.text)
        self.assertIn("weft: waiting for a sink of stage keys", terminal.text)
        self.assertNotIn("\r\x1b", terminal.text)
        self.assertNotIn("\x1b", terminal.text.replace("\x1b[Kweft: ", ""))

    def test_logs_and_messages_of_other_processes_replace_the_line_until_it_is_redrawn(self):
        node = self.cluster.node(1).start()
        command = " ".join(node.command("recv", "words"))
        terminal = self.terminal("bash", "-c", f"tty; exec {command} > /dev/null")
        line = "waiting for a source of stage words\r"
        terminal.shows(line)
        other = ["run", "-S", self.path("other.sock"), "-s", "gossip.bind=127.0.0.1:0",
                 "-s", "shuffle.bind=127.0.0.1:0", "-s", "admin.bind=", "--", "true"]
        with open(os.open(terminal.text.split()[0], os.O_WRONLY | os.O_NOCTTY), "wb") as screen:
            for words, start in (["nonsense"], "weft: there is no"), (other, r"\d{4}-\d\d-\d\dT"):
                subprocess.run([WEFT, *words], stderr=screen, env={**os.environ, "TERM": "xterm"},
                               timeout=LIMIT_S, check=False)
                terminal.shows(rf"(?s){line}\x1b\[K{start}.*{line}")
        terminal.type("\x03")

    def test_reason_that_exceeds_the_line_is_printed_with_its_remedy(self):
        node = self.cluster.node(1).start()
        terminal = self.terminal(*node.command("send", "inbox", self.path("words", b"x\n"),
                                               "--to", "1"))
        terminal.shows(r"\x1b\[Kweft: waiting [^\r]*weft recv inbox[^\r]*\r\n")
        terminal.type("\x03")

    def test_a_stalled_source_names_the_node_it_waits_for(self):
        nodes = [self.cluster.node(i, **{"node.name": f"loom{i}"}).start() for i in (1, 2)]
        agree(nodes, (1, 2))
        sink = self.spawn(nodes[1], "recv", "slow")  # its output is not read
        path = self.path("words", b"".join(b"%060d\n" % i for i in range(200000)))
        terminal = self.terminal(*nodes[0].command("send", "slow", path))
        terminal.shows(r"[1-9][\d,]* records, .*, 0/s, waiting for node 2 \(loom2\)")
        self.assertEqual(nodes[0].info()["stages"][0]["waits_for"], "2")
        self.assertEqual(len(sink.communicate(timeout=60)[0]), 200000 * 61)
        self.assertEqual(terminal.end(), 0, terminal.text)
        self.assertIsNone(nodes[0].info()["stages"][0]["waits_for"])

    def test_ctrl_c_ends_a_loop(self):
        node = self.cluster.node(1).start()
        path = self.path("words", b"x\n")
        for args in (["send", "nosink", path], ["recv", "words"], ["kv", "watch"],
                     ["members", "--wait", "2"]):
            with self.subTest(args):
                command = " ".join(node.command(*args))
                terminal = self.terminal(
                    "bash", "-c", f"for i in 1 2; do echo begins; {command}; done; echo end")
                terminal.shows("begins")
                time.sleep(0.5)  # bash has no other sign of a command that runs
                terminal.type("\x03")
                self.assertEqual(terminal.end(), -signal.SIGINT, terminal.text)
                self.assertEqual(terminal.text.count("begins"), 1, terminal.text)

    def test_members_fit_the_terminal_and_are_whole_in_a_pipe(self):
        node = self.cluster.node(1, **{"node.name": "weaver-17.myhall"}).start()
        terminal = self.terminal(*node.command("members"))
        self.assertEqual(terminal.end(), 0, terminal.text)
        rows = re.sub(r"\x1b\[\d+m", "", terminal.text).splitlines()
        self.assertIn("weaver-17", rows[1])
        self.assertLessEqual(max(map(len, rows)), 80, rows)
        self.assertNotIn("SHUFFLE", rows[0])
        piped = subprocess.run(node.command("members"), capture_output=True, check=True).stdout
        self.assertIn(b"SHUFFLE", piped)

    def test_a_source_dies_of_the_signal_that_ends_it(self):
        node = self.cluster.node(1).start()
        sink = self.spawn(node, "recv", "words", "--follow")
        for number in (signal.SIGINT, signal.SIGTERM):
            with self.subTest(number):
                source = self.spawn(node, "send", "words", "-q", stdin=subprocess.PIPE)
                source.stdin.write(b"madder\n")
                source.stdin.flush()
                self.assertEqual(sink.stdout.readline(), b"madder\n")
                source.send_signal(number)
                said = source.communicate(timeout=30)[1].decode()
                self.assertEqual(source.returncode, -number)
                self.assertRegex(said, "^weft: interrupted; [01] of the 1 records sent were "
                                       "confirmed\n$")

    def test_a_simulation_leaves_no_process_behind(self):
        path = self.path("words", b"[scenario]\nnodes = 300\nduration = 60m\n")
        sim = self.start_process([WEFT, "sim", path, "--runs", "2"], stderr=subprocess.DEVNULL)
        runs = wait_until("it runs", lambda: children(sim.pid))
        sim.terminate()
        self.assertEqual(sim.wait(LIMIT_S), -signal.SIGTERM)
        wait_until("its runs end", lambda: not any(is_running(pid) for pid in runs))

    def test_the_end_says_how_much_was_sent(self):
        node = self.cluster.node(1).start()
        path = self.path("words", b"a\nbc\n")
        for args, pattern in (([], r"weft: 2 records, 3 B in [\d.]+ m?s, [\d,]+/s\r\n$"),
                              (["-q"], "^$")):
            with self.subTest(args):
                sink = self.spawn(node, "recv", "words")
                terminal = self.terminal(*node.command("send", "words", path, *args))
                self.assertEqual(terminal.end(), 0, terminal.text)
                self.assertRegex(terminal.text.rsplit("\x1b[K", 1)[-1], pattern)
                self.assertEqual(sink.communicate(timeout=30)[0], b"a\nbc\n")

    def test_no_line_where_it_cannot_be_rewritten(self):
        node = self.cluster.node(1).start()
        for before, env in (("", {"TERM": "dumb"}), ("stty -icanon; ", {})):
            with self.subTest(before, env=env):
                command = " ".join(node.command("recv", "words"))
                terminal = self.terminal("bash", "-c", f"{before}{command} > /dev/null", env=env)
                terminal.shows("weft: waiting for a source of stage words\r\n")
                terminal.type("\x03")
                terminal.end()
                self.assertNotIn("\x1b", terminal.text)

    def test_records_end_with_nul_on_both_sides(self):
        node = self.cluster.node(1).start()
        text = b"a\nb\0\0\x1f\x8b\x08\0"
        sink = self.spawn(node, "recv", "words", "-0")
        result = node.run("send", "words", "--null", "-q", input=text)
        self.assertEqual((result.returncode, result.stderr), (0, b""))
        self.assertEqual(sink.communicate(timeout=30)[0], text)

    def test_long_lines_are_skipped_when_that_is_asked_for(self):
        node = self.cluster.node(1).start()
        path = self.path("words", b"a\n" + b"x" * 17_000_000 + b"\nb\n")
        sink = self.spawn(node, "recv", "words")
        result = node.run("send", "words", path, "--skip-long", "-q", "-o", "json")
        self.assertEqual(result.returncode, 0, result)
        self.assertEqual(result.stderr, b"weft: 1 line was longer than 16,777,216 bytes and "
                                        b"skipped\n")
        report = json.loads(result.stdout)
        self.assertEqual((report["records"], report["skipped"]), (2, 1))
        self.assertEqual(sink.communicate(timeout=30)[0], b"a\nb\n")

    def test_an_xz_file_is_refused_before_anything_is_sent(self):
        node = self.cluster.node(1).start()
        text = self.path("words", b"a\n")
        packed = self.path("words.xz", lzma.compress(b"a\n"))
        result = node.run("send", "words", text, packed)  # and waits for no sink
        self.assertEqual(result.returncode, 1, result)
        self.assertRegex(result.stderr.decode(),
                         f"^weft: {re.escape(packed)} is .*; convert it with: xz -dc\n$")
        sink = self.spawn(node, "recv", "words")
        result = node.run("send", "words", input=lzma.compress(b"a\n"))
        self.assertEqual(result.returncode, 1, result)
        self.assertIn(b"convert it with: xz -dc", result.stderr)
        self.assertEqual(sink.communicate(timeout=30)[0], b"")

    @needs("namespaces")
    def test_each_command_ends_as_the_first_process(self):
        """Such a process has no default action for signals."""
        node = self.cluster.node(1).start()
        inside = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child"]
        for args in (["recv", "words", "--follow"], ["kv", "watch"], ["members", "--wait", "2"],
                     ["send", "nosink"]):
            for number in (signal.SIGTERM, signal.SIGINT):
                with self.subTest(args, number=number):
                    outer = self.start_process([*inside, *node.command(*args)],
                                               stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                               stderr=subprocess.DEVNULL)
                    pid = wait_until("it catches the signal", lambda o=outer: caught(o), quiet=True)
                    os.kill(pid, number)
                    self.assertEqual(outer.wait(LIMIT_S), 128 + number)
