"""`weft dev`, the default socket, and the examples in the help.

These tests need the default ports and sockets, so they run in new network and mount namespaces,
with an empty /run.
"""

import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import unittest

from support import PYTHON_LIBRARY, machine
from support.admin import ask_at
from support.cluster import LIMIT_S, WEFT, wait_until
from support.machine import needs
from support.process import Process, is_running

PROGRAM = os.path.abspath(WEFT)
# An ordinary user for a user namespace. Its /tmp/weft-UID is unique to this process.
UID = 1_000_000 + os.getpid()
AS_USER = ["unshare", f"--map-user={UID}", f"--map-group={UID}"]


def setUpModule():
    if not machine.has("network"):
        machine.isolate_user()
    machine.isolate_network()
    machine.isolate_mounts()
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)


@needs("namespaces")
class DevTest(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="weft-dev-"))
        self.addCleanup(shutil.rmtree, self.dir)
        self.addCleanup(self.await_nodes)
        self.env = {name: value for name, value in os.environ.items()
                    if not name.startswith(("WEFT_", "XDG_"))}
        self.env["PATH"] = os.path.dirname(PROGRAM) + os.pathsep + self.env["PATH"]
        self.env["PYTHONPATH"] = PYTHON_LIBRARY

    def await_nodes(self):
        """The nodes of a killed `weft dev` need a moment to release the sockets and ports."""
        pids = [int(path.read_text()) for path in self.dir.glob("weft-dev/*.pid")]
        wait_until("the nodes have exited", lambda: not any(map(is_running, pids)), LIMIT_S)

    def spawn(self, *command, **variables):
        """Starts a command. Its `said()` returns what it has printed so far."""
        fd, path = tempfile.mkstemp(dir=self.dir)
        process = Process(command, cwd=self.dir, env={**self.env, **variables},
                          stdin=subprocess.DEVNULL, stdout=fd, stderr=fd)
        os.close(fd)
        process.said = pathlib.Path(path).read_text
        self.addCleanup(process.end)
        return process

    def finish(self, process, code=0):
        self.assertEqual(process.wait(LIMIT_S), code, f"{process.args}: {process.said()}")
        return process.said()

    def shell(self, script, code=0):
        return self.finish(self.spawn("bash", "-o", "pipefail", "-c", script), code)

    def await_text(self, process, text):
        wait_until(text, lambda: text in process.said() or process.poll() is not None, LIMIT_S)
        self.assertIn(text, process.said())

    def dev(self, *flags, launcher=(), **variables):
        process = self.spawn(*launcher, "weft", "dev", *flags, **variables)
        self.await_text(process, "Read its log")
        return process

    def stop(self, dev, number=signal.SIGINT):
        dev.send_signal(number)
        self.assertIn("The cluster has stopped", self.finish(dev))

    def pid(self, node):
        return int((self.dir / f"weft-dev/{node}.pid").read_text())

    def assert_commits(self, stage, flags=""):
        sink = self.spawn("bash", "-c", f"exec weft recv {stage} --commit-to {stage} {flags}")
        self.shell(f"seq 10 | weft send {stage}")
        self.finish(sink)
        self.assertEqual(self.shell(f"sort -n {stage}/*"), self.shell("seq 10"))


class DevCluster(DevTest):
    def test_cluster_gets_a_key_and_a_token_where_users_cannot_be_told_apart(self):
        # The user 65534 of this namespace looks the same as all the users that it does not map.
        dev = self.dev("-S", "/run/weft/weft.sock",
                       launcher=["unshare", "--map-user=65534", "--map-group=65534"])
        self.assertIn("cat weft-dev/dev.token", dev.said())
        self.assertIn("encrypted with key", (self.dir / "weft-dev/2.log").read_text())
        self.assert_commits("numbers", "-c weft-dev/2.ini")
        token = (self.dir / "weft-dev/dev.token").read_text().strip()
        self.assertEqual(ask_at(7743, "GET", "/v1/members", token=token).status, 200)
        self.stop(dev)

    def test_repeated_hangups_stop_the_nodes_normally(self):
        dev = self.dev(launcher=["env", "--default-signal=HUP"])
        wait_until("the command exits",
                   lambda: dev.send_signal(signal.SIGHUP) or dev.poll() is not None, every=0.005)
        self.assertNotIn("killed", self.finish(dev))

    def test_seed_that_does_not_resolve_is_an_error_only_on_request(self):
        check = "weft check-config -s 'cluster.seed=localhost:7741 127.0.0.2:7741"
        self.shell(f"{check}' --resolve && {check} mistyped.invalid:7741'")
        said = self.shell(f"{check} mistyped.invalid:7741' --resolve", 78)
        self.assertIn('cannot resolve "mistyped.invalid"', said)

    def test_socket_variable_must_not_contradict_an_explicit_file(self):
        self.dev()
        second = self.shell("sed -n 's/^socket *= *//p' weft-dev/2.ini").strip()
        ask = f"WEFT_NODE_SOCKET={second} weft info -o json -c "
        for command in (ask + "weft-dev/3.ini", ask + "weft-dev/3.ini -q -s log.level=info",
                        f"cat weft-dev/3.ini | {ask}/dev/stdin"):
            self.assertIn(f"but WEFT_NODE_SOCKET names {second}", self.shell(command, 2))
        self.assertIn("mistyped.ini", self.shell(ask + "mistyped.ini", 78))
        for rest in ("weft-dev/2.ini", "/dev/null", f"weft-dev/3.ini -S {second}",
                     f"weft-dev/3.ini -s node.socket={second}"):
            self.assertIn('"id":"2"', self.shell(ask + rest))

    def test_socket_variable_must_not_contradict_the_file_variable(self):
        self.dev()
        second = self.shell("sed -n 's/^socket *= *//p' weft-dev/2.ini").strip()
        python = f"PYTHONPATH={PYTHON_LIBRARY} {sys.executable} -Bc 'import weft; weft.connect()'"
        for command, code in (("weft info", 2), (python, 1)):
            ask = f"WEFT_NODE_SOCKET={second} WEFT_CONFIG=weft-dev/%s.ini {command}"
            self.assertIn(f"but WEFT_NODE_SOCKET names {second}", self.shell(ask % 3, code))
            self.assertIn("mistyped.ini, which does not exist", self.shell(ask % "mistyped", code))
            self.shell(ask % 2)

    def test_a_killed_node_can_be_restarted_and_stops_with_the_others(self):
        dev = self.dev()
        self.assertIn("http://127.0.0.1:7743/", dev.said())
        self.shell(re.search(r"Kill node 2 +(.*)", dev.said())[1])
        self.await_text(dev, "Node 2 was killed. To start it again: weft run -c weft-dev/2.ini")
        self.assertFalse((self.dir / "weft-dev/2.pid").exists())
        self.assert_commits("without")

        node = self.spawn("weft", "run", "-c", "weft-dev/2.ini")
        self.await_text(dev, "Node 2 is running again")
        self.assertEqual(self.pid(2), node.pid)
        self.assert_commits("with", "-c weft-dev/2.ini")

        pids = [self.pid(1), self.pid(3)]
        self.stop(dev)
        self.finish(node)
        self.assertFalse(any(map(is_running, pids)))
        self.assertEqual(list(self.dir.glob("weft-dev/*.pid")), [])

    def test_quiet_cluster_prints_no_summary(self):
        dev = self.spawn("weft", "dev", "-q")
        self.shell("weft members --wait 3 --timeout 1m")
        dev.send_signal(signal.SIGTERM)
        self.assertNotIn("is running", self.finish(dev))

    def test_a_command_waits_for_a_cluster_that_is_starting(self):
        dev = self.spawn("weft", "dev")
        wait_until("the settings", (self.dir / "weft-dev/1.ini").exists, LIMIT_S)
        members = json.loads(self.shell("weft members -o json -c weft-dev/3.ini"))
        self.assertEqual([member["state"] for member in members], ["active"] * 3)
        self.stop(dev, signal.SIGTERM)

    def test_the_state_and_the_size_survive_sigkill(self):
        dev = self.dev("--nodes", "2")
        self.assert_commits("before")
        self.shell("weft kv set colour blue --keep")
        pids = [self.pid(1), self.pid(2)]
        dev.kill()
        wait_until("no node is left", lambda: not any(map(is_running, pids)), LIMIT_S)

        for count in (1, 3):
            self.assertIn("created with --nodes 2", self.shell(f"weft dev --nodes {count}", 1))
        dev = self.dev()
        self.assertIn("of 2 nodes", dev.said())
        self.assertEqual(self.shell("weft kv get colour"), "blue\n")
        self.assert_commits("after")
        self.stop(dev)


class DevSurroundings(DevTest):
    def test_a_second_cluster_needs_its_own_directory_and_socket(self):
        first = self.dev("--nodes", "1")
        self.assertIn("already running", self.shell("weft dev", 1))
        self.assertIn("-S PATH", self.shell("weft dev --dir other", 1))
        second = self.dev("--nodes", "1", "--dir", "my cluster", "-S", "second.sock")
        self.assertIn("http://127.0.0.1:7943/", second.said())
        self.shell(re.search(r"Use node 1 +(.*)", second.said())[1])
        self.stop(second)
        self.assert_commits("first")
        self.stop(first)

    def test_variables_and_a_used_port_do_not_prevent_the_start(self):
        with socket.create_server(("127.0.0.1", 7743)):
            dev = self.dev("--nodes", "1", WEFT_NODE_ID="9", WEFT_GOSIP_BIND="x", WEFT_HOME="x")
        self.assertIn("ignores WEFT_NODE_ID", dev.said())
        self.assertNotIn("WEFT_HOME", dev.said())
        self.assertEqual(json.loads(self.shell("weft info -o json"))["id"], "1")
        self.stop(dev)

    def test_unusable_directories_are_refused(self):
        self.assertIn("limited to 180 bytes", self.shell("weft dev --dir " + "d" * 200, 1))
        self.assertIn("another path with -S", self.shell("weft dev -S missing/socket", 1))
        self.assertIn("cannot contain", self.shell("weft dev --dir 'a #b'", 1))
        self.assertIn("Read-only file system", self.shell(
            "mkdir ro && unshare -m sh -c 'mount -t tmpfs -o ro none ro && weft dev --dir ro'", 1))
        (self.dir / "2.ini").write_text("[node]\nid = 7\n")
        self.assertIn("not written by weft dev", self.shell("weft dev --dir .", 1))
        self.assertEqual((self.dir / "2.ini").read_text(), "[node]\nid = 7\n")

    def test_a_node_that_was_left_running_must_be_stopped_first(self):
        self.stop(self.dev("--nodes", "1"))
        node = self.spawn("weft", "run", "-c", "weft-dev/1.ini")
        self.shell("weft members --wait 1 --timeout 60s")
        self.shell(re.search("stop it with `(.*)`", self.shell("weft dev", 1))[1])
        self.finish(node)
        self.stop(self.dev())

    def test_a_node_that_cannot_start_is_explained(self):
        self.shell("mkdir weft-dev && touch weft-dev/2")
        self.assertRegex(self.shell("weft dev", 1), "node 2 did not start.*Not a directory")
        self.assertEqual(list(self.dir.glob("weft-dev/*.pid")), [])

    def test_clients_without_a_runtime_directory_find_the_node_of_the_user(self):
        def found():
            python = self.spawn(*AS_USER, sys.executable, "-B", "-c",
                                "import weft; print(weft.connect().path)")
            command = self.spawn(*AS_USER, "weft", "kv", "get", "shuffle:addr")
            return self.finish(python).strip(), self.finish(command).strip()

        runtime = f"/run/user/{UID}"
        os.makedirs(runtime, 0o700)
        self.addCleanup(shutil.rmtree, f"/tmp/weft-{UID}", ignore_errors=True)
        of_login = self.dev("--nodes", "1", launcher=AS_USER, XDG_RUNTIME_DIR=runtime)
        self.assertEqual(found(), (f"{runtime}/weft.sock", "127.0.0.1:7742"))

        in_tmp = self.dev("--nodes", "1", "--dir", "other", launcher=AS_USER)
        self.assertEqual(found(), (f"/tmp/weft-{UID}/weft.sock", "127.0.0.1:7942"))

        self.shell("kill -9 $(cat other/1.pid)")  # leaves a stale socket
        self.await_text(in_tmp, "Node 1 was killed")
        self.assertEqual(found(), (f"{runtime}/weft.sock", "127.0.0.1:7742"))
        self.stop(in_tmp)
        self.stop(of_login)


class HelpExamples(DevTest):
    """The example of `weft sim` runs in sim_test.py."""

    def example(self, command):
        return re.search(r"\nexample: (.*)", self.shell(f"weft {command} --help"))[1]

    def spawn_example(self, command, **variables):
        return self.spawn("bash", "-c", f"exec {self.example(command)}", **variables)

    def test_the_examples_for_a_cluster(self):
        dev = self.spawn_example("dev")
        self.await_text(dev, "Read its log")
        for command in ("members", "info", "health", "kv get", "kv set", "kv del", "kv ls",
                        "kv watch", "barrier", "check-config", "version"):
            self.shell(self.example(command))
        sink = self.spawn_example("recv")
        self.shell(self.example("send"))
        self.assertRegex(self.finish(sink), r"1 green\n +2 red\n")

        programs = []
        for node in (1, 2):
            config = f"weft-dev/{node}.ini"
            pipe = self.example("pipe").replace("--dir ", f"--sinks 2 --dir {node}-")
            programs.append(self.spawn("bash", "-c", f"exec {pipe}", WEFT_CONFIG=config))
            programs.append(self.spawn("weft", "recv", "totals", "--sources", "2",
                                       "--commit-to", f"out{node}", WEFT_CONFIG=config))
        (self.dir / "orders").write_text("".join(f"{n},c{n % 20},1.25\n" for n in range(200)))
        self.shell("weft send orders orders --sinks 2 --name import")
        for program in programs:
            self.finish(program)
        add_up = "awk -F, '{ n[$1] += $2 } END { for (c in n) print c, n[c] }'"
        totals = self.shell(f"{add_up} out1/*; {add_up} out2/*").splitlines()
        self.assertCountEqual(totals, [f"c{n} 12.5" for n in range(20)])

        self.shell(self.example("forget source"))
        self.shell(self.example("forget node"))
        self.shell(self.example("leave"))
        self.await_text(dev, "Node 1 has stopped")
        self.stop(dev)

    def test_the_examples_for_partitions(self):
        dev = self.spawn_example("dev")
        self.await_text(dev, "Read its log")
        workers = [self.spawn("weft", "recv", "orders", "--commit-to", f"out{i}", "--partition",
                              f"{i}/3") for i in range(3)]
        self.shell("echo alice | weft send orders")
        for worker in workers:
            self.finish(worker)
        owner = re.match(r"partition (\d)/3", self.shell(self.example("owner")))[1]
        self.assertEqual(self.shell(f"cat out{owner}/*"), "alice\n")
        self.shell(self.example("forget partition"))
        self.shell(self.example("forget stage"))
        self.stop(dev)

    def test_the_examples_for_an_encrypted_node(self):
        def fingerprints():
            return re.findall(r"\b[0-9a-f]{16}\b", self.shell(self.example("keys list")))

        def run_with(command, fingerprint):
            self.shell(re.sub(r"[0-9a-f]{16}", fingerprint, self.example(command)))

        self.shell(self.example("keys gen") + " && weft keys gen > new.key")
        node = self.spawn_example("run", WEFT_SECURITY_KEY_FILE="weft.key", WEFT_HOME="/opt")
        self.shell("weft members --wait 1 --timeout 60s")
        self.assertIn("ignoring the environment variable WEFT_HOME", node.said())
        [old] = fingerprints()
        self.shell(self.example("keys add"))
        [new] = set(fingerprints()) - {old}
        run_with("keys use", new)
        run_with("keys remove", old)
        self.assertEqual(fingerprints(), [new])
        self.shell(self.example("keys rotate"))
        self.assertNotIn(new, fingerprints())
        self.shell("weft leave")
        self.finish(node)
