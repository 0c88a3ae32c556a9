"""A mixed-up operator: one clear sentence and the right exit code each."""

import contextlib
import fcntl
import os
import pathlib
import re
import resource
import signal
import socket
import subprocess
import time

from support import BUILD, ROOT
from support.cluster import LIMIT_S, WEFT, ClusterTest, wait_until, with_growing_timeout

OK, NO, USAGE, NO_NODE, TIMED_OUT, CONFIG = 0, 1, 2, 3, 5, 78


def weft(*args, env=None, **kwargs):
    environment = {k: v for k, v in os.environ.items() if not k.startswith("WEFT_")}
    environment.update(env or {})
    return subprocess.run(
        [WEFT, *args],
        capture_output=True,
        timeout=30,
        check=False,
        stdin=subprocess.DEVNULL,
        env=environment,
        **kwargs,
    )


def cpu_seconds(pid):
    with open(f"/proc/{pid}/stat", encoding="utf-8") as f:
        fields = f.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class MixedUpOperator(ClusterTest):
    def refused(self, code, words, *args, env=None):
        """Exits with `code` and says one sentence with all of `words`."""
        result = weft(*args, env=env)
        said = result.stderr.decode() + result.stdout.decode()
        self.assertEqual(result.returncode, code, said)
        for word in words:
            self.assertIn(word, said)
        return said

    def test_a_wrong_key_names_the_nearest(self):
        path = self.path("weft.ini", "[gossip]\nintervall = 1s\n")
        self.refused(CONFIG, [f"{path}:2", "intervall", "interval"], "check-config", path)
        self.refused(CONFIG, ["intervall"], "run", "-c", path)

    def test_a_wrong_value_gives_the_bound(self):
        self.refused(CONFIG, ["gossip.interval", "5y"], "run", "-s", "gossip.interval=5y")

    def test_every_mistake_in_a_file_is_told(self):
        path = self.path("weft.ini", "[gossip]\ninterval = 0\nfanout = none\n[nodes]\nid = 1\n")
        self.refused(CONFIG, [f"{path}:2", f"{path}:3", f"{path}:4"], "check-config", path)

    def test_an_unreadable_file(self):
        self.refused(CONFIG, ["/nowhere/weft.ini"], "run", "-c", "/nowhere/weft.ini")

    def test_an_open_port_without_a_key(self):
        self.refused(
            CONFIG, ["insecure", "0.0.0.0"], "run", "-s", "gossip.bind=0.0.0.0:0"
        )

    def test_an_unknown_variable(self):
        self.refused(
            CONFIG,
            ["WEFT_GOSSIP_INTERVALL", "WEFT_GOSSIP_INTERVAL"],
            "check-config",
            env={"WEFT_GOSSIP_INTERVALL": "1s"},
        )

    def test_a_line_that_a_variable_overrides_is_named(self):
        path = self.path("weft.ini", "[cluster]\nname = shop\n")
        warning = (f"{path}:2: cluster.name is overridden by the environment variable "
                   "WEFT_CLUSTER_NAME")
        self.assertEqual(weft("check-config", path).stderr, b"")
        checked = weft("check-config", path, env={"WEFT_CLUSTER_NAME": "demo"})
        self.assertEqual(checked.returncode, OK)
        self.assertIn(warning, checked.stderr.decode())
        launcher = ["env", f"WEFT_CONFIG={path}", "WEFT_CLUSTER_NAME=demo"]
        self.assertIn(warning, self.cluster.node(1, launcher=launcher).start().log())

    def test_a_verb_that_does_not_exist(self):
        self.refused(USAGE, ["member", "members"], "member")

    def test_weft_alone_prints_the_help(self):
        alone = weft()
        self.assertEqual(alone.returncode, USAGE)
        self.assertEqual(alone.stdout, weft("--help").stdout)
        self.assertEqual(alone.stderr, b"")

    def test_the_help_of_all_commands_is_as_reviewed(self):
        """A flag can borrow its description, so an edit of the man page can change other help."""
        texts = [weft("--help").stdout.decode()]
        for text in texts:  # The help of a group of commands lists further commands.
            if " COMMAND " in text:
                for command in re.findall(r"^  (?!weft)([a-z-]+(?: [a-z]+)?) +[a-z]",
                                          text.partition("usage:")[2], re.M):
                    texts.append(weft(*command.split(), "--help").stdout.decode())
        texts += [weft("help", topic).stdout.decode() for topic in ("peers", "groups", "settings")]
        reviewed = pathlib.Path(__file__).with_name("help.txt")
        printed = pathlib.Path(BUILD, reviewed.name)
        printed.write_text("\n----\n\n".join(texts), encoding="utf-8")
        self.assertTrue(printed.read_bytes() == reviewed.read_bytes(),
                        f"the help has changed; review {printed}, and copy it to {reviewed}")

    def test_bash_completes_the_common_flags_that_a_command_accepts(self):
        def flags_of(command):
            script = f'weft() {{ "$0" "$@"; }}; source docs/weft.bash; _weft_flags {command}'
            return subprocess.run(["bash", "-c", script, WEFT], cwd=ROOT, capture_output=True,
                                  text=True, check=True).stdout.split()

        self.assertEqual(flags_of("kv get"), ["--node", "--config", "--set", "--socket", "--output",
                                              "--timeout", "--quiet", "--help"])
        self.assertEqual(flags_of("dev")[-3:], ["--socket", "--quiet", "--help"])
        self.assertNotIn("--config", flags_of("dev"))

    def test_v_is_version(self):
        self.assertEqual(weft("-v").returncode, 0)
        self.assertEqual(weft("-v").stdout, weft("version").stdout)

    def test_no_node_at_the_socket(self):
        path = self.path("none")
        for verb in (["members"], ["info"], ["kv", "get", "a"], ["send", "words"],
                     ["recv", "words"]):
            self.refused(NO_NODE, [path, "-c or $WEFT_CONFIG"], *verb, "-S", path)

    def test_a_port_in_use(self):
        taken = socket.socket()
        self.addCleanup(taken.close)
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        addr = f"127.0.0.1:{taken.getsockname()[1]}"
        node = self.cluster.node(1, **{"shuffle.bind": addr}).start(wait=False)
        self.assertEqual(node.process.wait(LIMIT_S), NO)
        self.assertIn(f"shuffle.bind: cannot listen on TCP {addr}", node.log())
        self.assertIn("in use", node.log())

    def test_something_else_at_the_socket_path(self):
        path = self.path("file")
        with open(path, "w", encoding="ascii"):
            pass
        node = self.cluster.node(1, **{"node.socket": path}).start(wait=False)
        self.assertEqual(node.process.wait(LIMIT_S), NO)
        self.assertIn("exists and is not a socket", node.log())
        self.assertTrue(os.path.exists(path))

    def test_a_seed_that_does_not_resolve_ends_nothing(self):
        node = self.cluster.node(1, seeds=["no-such-host.invalid:7741"]).start()
        wait_until("it is told", lambda: "no-such-host.invalid" in node.log())
        self.assertEqual(node.run("info").returncode, OK)

    def test_a_node_without_seeds_says_that_it_is_alone(self):
        first = self.cluster.node(1).start()
        second = self.cluster.node(2).start()
        self.assertIn("listens only on loopback", first.log())
        self.assertNotIn("listens only on loopback", second.log())

    def test_a_second_node_with_our_id(self):
        first = self.cluster.node(1).start()
        second = self.cluster.node(1, seeds=[first.gossip_addr()]).start(wait=False)
        self.assertEqual(second.process.wait(60), NO)
        self.assertIn("set node.id", second.log())
        self.assertIn(first.gossip_addr(), second.log())
        wait_until("the first is well again", lambda: first.run("health").returncode == OK)

    def test_a_socket_that_another_node_has(self):
        first = self.cluster.node(1).start()
        second = self.cluster.node(2, **{"node.socket": first.socket}).start(wait=False)
        self.assertEqual(second.process.wait(LIMIT_S), NO)
        self.assertIn(first.socket, second.log())
        self.assertEqual(first.run("info").returncode, OK)

    def test_the_socket_of_a_stopped_node(self):
        first = self.cluster.node(1).start()
        second = self.cluster.node(2, **{"node.socket": first.socket})
        first.freeze()
        with contextlib.suppress(BlockingIOError):  # the only writer
            while True:
                with socket.socket(socket.AF_UNIX) as program:
                    program.setblocking(False)
                    program.connect(first.socket)
        self.assertEqual(second.start(wait=False).process.wait(LIMIT_S), NO)
        self.assertIn(first.socket, second.log())
        first.thaw()
        wait_until("it answers", lambda: first.run("health").returncode == OK)

    def test_keys_that_are_refused(self):
        node = self.cluster.node(1).start()
        for key, value, word in (
            ("k" * 256, "v", "255"),
            ("", "v", "empty"),
            ("big", "v" * 8193, "max_value"),
            ("shuffle:addr", "v", "shuffle:"),
            ("weft:sinks", "v", "weft:"),
        ):
            result = node.run("kv", "set", key, value)
            self.assertEqual(result.returncode, NO, (key, result))
            self.assertIn(word, result.stderr.decode())

    def shell(self, node, command):
        """What a shell makes of `command`, in which weft asks `node`."""
        return subprocess.run(
            ["sh", "-c", command],
            capture_output=True,
            timeout=30,
            check=False,
            stdin=subprocess.DEVNULL,
            env={**os.environ, "weft": WEFT, "WEFT_NODE_SOCKET": node.socket},
        )

    def test_standard_files_that_are_closed_or_full(self):
        node = self.cluster.node(1).start()
        for command, code, sentence in (
            ("members >&-", NO, "cannot write to standard output: Bad file descriptor"),
            ("members >/dev/full", NO, "cannot write to standard output: No space left"),
            ("kv watch >/dev/full", NO, "cannot write to standard output: No space left"),
            ("version >/dev/full", NO, "cannot write to standard output: No space left"),
            ("send words <&-", NO, "cannot read standard input: Bad file descriptor"),
            ("kv set word - <&-", NO, "cannot read standard input: Bad file descriptor"),
            ("health >/dev/null 2>&-", OK, ""),
            ("check-config /nowhere 2>&-", CONFIG, ""),
        ):
            with self.subTest(command):
                result = self.shell(node, f"$weft {command}")
                self.assertEqual(result.returncode, code, result)
                self.assertIn(sentence, result.stderr.decode())

    def test_a_sink_without_a_standard_output(self):
        node = self.cluster.node(1).start()
        self.spawn(node, "send", "words", self.path("input", "a\n"))
        result = self.shell(node, "$weft recv words >&-")
        self.assertEqual(result.returncode, NO, result)
        self.assertIn("cannot write to standard output", result.stderr.decode())

    def test_a_source_without_a_descriptor_for_signals(self):
        node = self.cluster.node(1).start()
        command = f"ulimit -n 4; exec {WEFT} send words -S {node.socket}"
        source = self.start_process(["sh", "-c", command], stdin=subprocess.DEVNULL)
        wait_until("it waits for a sink", lambda: node.info()["stages"])
        source.terminate()
        self.assertEqual(source.wait(LIMIT_S), -signal.SIGTERM)

    def test_a_directory_has_no_lines(self):
        node = self.cluster.node(1).start()
        for command in (f"send words {self.cluster.dir}", f"send words <{self.cluster.dir}"):
            with self.subTest(command):
                result = self.shell(node, f"$weft {command}")
                self.assertEqual(result.returncode, NO, result)
                self.assertIn("Is a directory", result.stderr.decode())

    def test_words_that_are_no_command_line(self):
        for args, sentence in (
            (["send", "a b"], '"a b" is not a valid stage name'),
            (["send", "words", "--sinks", "0"], '--sinks must be a number from 1 to'),
            (["send", "words", "--delimiter", ","], "used together with --key-field"),
            (["send", "laminar", "--raw"], "--raw needs --to ID"),
            (["recv", "words", "--sources", "2", "--follow"], "cannot be used together"),
            (["members", "--timeout", "0"], "--timeout must be a duration like 250ms"),
            (["members", "--timeout", "-5s"], 'but is "-5s"'),
            (["members", "-o", "xml"], '--output must be text or json, but is "xml"'),
            (["members", "--quiet=yes"], '--quiet does not accept a value, but was given "yes"'),
            (["members", "--", "--wait"], 'unexpected argument "--wait"'),
            (["kv", "ls", "--dead"], "used together with --all"),
            (["kv", "get", "a", "--node", "0"], '--node must be a number from 1 to'),
        ):
            with self.subTest(args):
                self.refused(USAGE, [sentence], *args)

    def test_what_does_not_come_in_time(self):
        node = self.cluster.node(1).start()
        for args, sentence in (
            (["members", "--wait", "2"], "too few members are live and active (timed out after "
                                         "{ms}ms)"),
            (["kv", "watch", "no-such-key"], "stopped watching (timed out after {ms}ms)"),
            (["recv", "words"], "timed out before any source of words started"),
            (["send", "words"], "waiting for a sink of stage words: no node has one"),
        ):
            def check(ms, args=args, sentence=sentence):
                result = node.run(*args, "--timeout", f"{ms}ms")
                self.assertEqual(result.returncode, TIMED_OUT, result)
                self.assertIn(sentence.format(ms=ms), result.stderr.decode())

            with self.subTest(args):
                with_growing_timeout(check)

    def test_a_failed_wait_lists_the_members(self):
        node = self.cluster.node(1).start()

        def check(ms):
            result = node.run("members", "--quiet", "--wait", "2", "--timeout", f"{ms}ms")
            self.assertEqual(result.stdout, b"")
            table = result.stderr.decode().splitlines()[1:]
            self.assertEqual([line.split()[0] for line in table], ["ID", "1"])

        with_growing_timeout(check)

    def test_a_data_dir_in_use(self):
        kept = self.path("kept")
        first = self.cluster.node(1, **{"node.data_dir": kept}).start()
        second = self.cluster.node(2, **{"node.data_dir": kept}).start(wait=False)
        self.assertEqual(second.process.wait(LIMIT_S), NO)
        self.assertIn("data_dir", second.log())
        first.stop()

    def test_a_data_dir_is_free_when_its_node_has_left(self):
        """Also during a write: a FIFO in place of the file blocks the writer, as a faulty
        disk would."""
        kept = self.path("kept")
        node = self.cluster.node(1, **{"node.data_dir": kept}).start()
        os.mkfifo(os.path.join(kept, "decisions.new"))
        self.assertEqual(node.run("barrier", "--timeout", "200ms").returncode, TIMED_OUT)
        self.assertEqual(node.run("leave").returncode, OK)
        with open(os.path.join(kept, "lock"), "r+", encoding="ascii") as lock:
            fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def test_too_few_descriptors_to_start(self):
        for limit in (8, 10):
            result = weft(
                "run",
                *("-s", f"node.socket={self.cluster.dir}/s"),
                *("-s", "gossip.bind=127.0.0.1:0", "-s", "shuffle.bind=127.0.0.1:0"),
                preexec_fn=lambda n=limit: resource.setrlimit(resource.RLIMIT_NOFILE, (n, n)),
            )
            self.assertEqual(result.returncode, NO, result)
            self.assertRegex(result.stderr.decode().lower(),
                             "too many open files|no file descriptors available") # glibc, musl

    def test_a_node_out_of_descriptors_waits_and_goes_on(self):
        node = self.cluster.node(1).start()
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (20, 20))
        programs = []
        for _ in range(30):
            programs.append(socket.socket(socket.AF_UNIX))
            self.addCleanup(programs[-1].close)
            programs[-1].connect(node.socket)
        before = cpu_seconds(node.process.pid)
        time.sleep(1)
        self.assertLess(cpu_seconds(node.process.pid) - before, 0.5)
        for program in programs:
            program.close()
        wait_until("it answers", lambda: node.run("health").returncode == OK)
