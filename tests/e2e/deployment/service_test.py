"""A node as a service: its socket, permissions, and commands that wait for it."""

import os
import shutil
import signal
import socket
import subprocess

from support.cluster import ClusterTest, wait_until
from support.machine import needs
from support.users import as_user, public_weft

OK, NO, NO_NODE, CONFIG = 0, 1, 3, 78
OWNER, FRIEND, FAKE_PEER = 45671, 45672, 45673  # users without names
GROUP = 45680


class LocalSocket(ClusterTest):
    def start_in(self, directory, number=1):
        os.mkdir(directory, 0o700)
        return self.cluster.node(number, **{"node.socket": os.path.join(directory, "s")})

    def own(self, node):
        """The commands go where the node's setting says."""
        node.socket = node.settings["node.socket"]
        return node

    def test_it_is_back_when_its_directory_is(self):
        directory = self.path("run")
        node = self.own(self.start_in(directory)).start()
        self.assertEqual(node.run("kv", "set", "w/1", "x").returncode, OK)
        watch = node.spawn("kv", "watch", "w/", "--count", "2")
        self.assertIn(b'"w/1"', watch.stdout.readline())
        shutil.rmtree(directory)
        wait_until("the node says so", lambda: "is gone" in node.log())
        os.mkdir(directory, 0o700)
        wait_until("it answers again", node.answers)
        self.assertEqual(node.run("kv", "set", "w/2", "x").returncode, OK)
        self.assertIn(b'"w/2"', watch.communicate(timeout=30)[0])
        self.assertEqual(watch.returncode, OK)
        self.assertEqual(node.log().count("is gone"), 1)
        self.assertEqual(node.log().count("recreated the local socket"), 1)

    def test_it_is_back_when_only_its_file_was_removed(self):
        node = self.cluster.node(1).start()
        for times in (1, 2):
            os.unlink(node.socket)
            wait_until("it answers again", node.answers)
            wait_until("it is told",
                       lambda: node.log().count("recreated the local socket") == times)
        self.assertEqual(node.stop(), OK)
        self.assertFalse(os.path.exists(node.socket))

    def test_another_nodes_socket_is_not_taken(self):
        first = self.cluster.node(1).start()
        second = self.cluster.node(2).start()

        def replace_first_socket():
            # The second node must keep its path, or it would close this socket and create another.
            os.link(second.socket, self.path("link"))
            os.rename(self.path("link"), first.socket)

        replace_first_socket()
        wait_until("the first has seen it", lambda: "another node is already "
                                                    "running" in first.log())
        self.assertEqual(first.info()["id"], "2")
        os.unlink(first.socket)
        wait_until("the first is back", lambda: first.answers() and first.info()["id"] == "1")
        self.assertEqual(second.info()["id"], "2")
        replace_first_socket()
        self.assertEqual(first.stop(), OK)
        self.assertTrue(os.path.exists(first.socket), "it is the second's")


class Manager(ClusterTest):
    def test_it_hears_that_programs_can_attach_before_others_answer(self):
        silent = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.addCleanup(silent.close)
        silent.bind(("127.0.0.1", 0))
        manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.addCleanup(manager.close)
        manager.bind(f"{self.cluster.dir}/notify")
        manager.settimeout(30)
        seeds = [f"127.0.0.1:{silent.getsockname()[1]}"]
        node = self.cluster.node(
            1, seeds=seeds, launcher=["env", f"NOTIFY_SOCKET={self.cluster.dir}/notify"])
        node.start(wait=False)
        self.assertEqual(manager.recv(100), b"READY=1")
        self.assertIn(b"looking for the cluster", node.run("health").stdout)
        node.signal(signal.SIGTERM)
        self.assertEqual(manager.recv(100), b"STOPPING=1")


class LateNode(ClusterTest):
    def test_a_command_with_a_timeout_waits_for_the_node(self):
        commands = (["members", "--wait", "1"], ["health"], ["recv", "s"])
        node = self.cluster.node(1)
        waiting = [node.spawn(*command, "--timeout", "60s") for command in commands]
        for program in waiting:
            self.addCleanup(program.communicate)
            self.addCleanup(program.end)
        with self.assertRaises(subprocess.TimeoutExpired):
            waiting[0].wait(3)  # longer than a command waits that was told nothing
        self.assertEqual([p.poll() for p in waiting], [None, None, None])
        self.assertRegex(waiting[1].stderr.readline(), b"no node answers .* still trying")
        node.start()
        self.assertEqual(waiting[0].wait(60), OK)
        self.assertIn(waiting[1].wait(60), (OK, NO))
        self.assertEqual(waiting[1].stderr.read(), b"weft: connected to the node\n")
        wait_until("the sink is attached", lambda: node.info()["stages"])

    def test_a_long_wait_names_the_missing_members(self):
        a, b = self.cluster.start(2)
        b.kill()
        wait_until("its death is known", lambda: a.live() == [1])
        waiting = self.spawn(a, "members", "--wait", "2")
        self.assertRegex(waiting.stderr.readline(),
                         rb"1 of 2 members .* node 2 \(n2, .* (is dead|stopped)")
        self.cluster.node(2, seeds=[a.gossip_addr()]).start()
        self.assertEqual(waiting.wait(60), OK)
        for line in waiting.stderr:  # A slow start is reported as a change.
            self.assertRegex(line, rb"1 of 2 members .* node 2 ")

    def test_it_says_where_and_how_long_it_has_waited(self):
        node = self.cluster.node(1)
        for command in (["members", "--wait", "1"], ["kv", "get", "a"], ["send", "s"]):
            result = node.run(*command, "--timeout", "300ms")
            self.assertEqual(result.returncode, NO_NODE, result.stderr)
            self.assertIn(node.socket.encode(), result.stderr)
            self.assertIn(b"(waited ", result.stderr)


@needs("users")
class OtherUsers(ClusterTest):
    def setUp(self):
        super().setUp()
        self.weft = public_weft(self.cluster)

    def start(self, path, *groups, **settings):
        node = self.cluster.node(
            1, weft=self.weft, launcher=["env", "-u", "XDG_RUNTIME_DIR", *as_user(OWNER, *groups)],
            **{"node.socket": path, **settings})
        node.socket = path or f"/tmp/weft-{OWNER}/weft.sock"
        return node

    def health(self, node, *launcher):
        return subprocess.run([*launcher, *node.command("health")], capture_output=True,
                              timeout=30, check=False).returncode

    def expect(self, node, friend):
        self.assertEqual(self.health(node, *as_user(OWNER)), OK)
        self.assertEqual(self.health(node), OK)
        self.assertEqual(self.health(node, *as_user(FRIEND, GROUP)), friend)
        self.assertEqual(self.health(node, *as_user(FAKE_PEER)), NO_NODE)

    def test_programs_of_the_group_may_attach(self):
        directory = self.path("run")
        os.mkdir(directory)
        os.chown(directory, OWNER, OWNER)
        node = self.start(f"{directory}/s", GROUP, **{"node.socket_group": GROUP}).start()
        self.expect(node, OK)
        self.assertEqual(os.stat(node.socket).st_mode & 0o777, 0o660)
        container = [*as_user(FRIEND, GROUP), "unshare", "--user"]  # where neither has a name
        if subprocess.run([*container, "true"], check=False, capture_output=True).returncode == 0:
            self.assertEqual(self.health(node, *container), OK)
        os.unlink(node.socket)
        wait_until("it is back", lambda: self.health(node, *as_user(FRIEND, GROUP)) == OK)

    def test_the_directory_that_the_node_makes_lets_them_through(self):
        self.addCleanup(shutil.rmtree, f"/tmp/weft-{OWNER}", True)
        node = self.start("", GROUP, **{"node.socket_group": GROUP}).start()
        self.expect(node, OK)
        self.assertEqual(node.stop(), OK)
        self.expect(self.start("", GROUP).start(), NO_NODE)

    @needs("mounts")
    def test_a_configuration_that_cannot_be_read_is_no_default(self):
        script = 'mount -t tmpfs etc /etc && mkdir -m "$0" /etc/weft && exec "$@"'
        for mode, code in (("755", OK), ("700", CONFIG)):
            result = subprocess.run(
                ["unshare", "--mount", "sh", "-c", script, mode, *as_user(FAKE_PEER),
                 self.weft, "check-config"],
                capture_output=True, timeout=30, check=False)
            self.assertEqual(result.returncode, code, result)
            self.assertEqual(b"/etc/weft/weft.ini" in result.stdout, code == CONFIG)

    def test_a_limit_that_allows_no_threads_ends_the_start(self):
        node = self.start(f"/tmp/weft-{OWNER}/s", **{"node.data_dir": f"/tmp/weft-{OWNER}/data"})
        self.addCleanup(shutil.rmtree, f"/tmp/weft-{OWNER}", True)
        node.launcher += ["prlimit", "--nproc=1", "--core=0"]
        self.assertEqual(node.start(wait=False).process.wait(30), NO)
        self.assertIn("cannot start threads, because the limit", node.log())

    def test_a_group_that_cannot_be_had_ends_the_start(self):
        for group, words in ((GROUP, "member of that group"), ("no-such", 'group "no-such"')):
            node = self.start(f"/tmp/weft-{OWNER}/s", **{"node.socket_group": group})
            self.addCleanup(shutil.rmtree, f"/tmp/weft-{OWNER}", True)
            self.assertEqual(node.start(wait=False).process.wait(30), NO)
            self.assertIn("node.socket_group", node.log())
            self.assertIn(words, node.log())
