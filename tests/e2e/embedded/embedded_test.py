"""Nodes inside a program, alone and in one cluster with separate nodes."""

import errno
import os
import pathlib
import subprocess
import time

import weft
from support import BUILD
from support.cluster import LIMIT_S, ClusterTest, agree, wait_until
from support.embedded import environment_of, unstarted_nodes
from support.machine import needs
from support.peers import records
from support.ports import free_port

EXACT_HEAP = {"GLIBC_TUNABLES": "glibc.malloc.tcache_count=0:glibc.malloc.arena_max=1"}


class Programs(ClusterTest):
    def run_file(self, program, name, timeout=10 * LIMIT_S, **env):
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("WEFT_")}
        subprocess.run([f"{BUILD}/tests/{program}", name], env={**inherited, **env},
                       cwd=self.cluster.dir, check=True, timeout=timeout)

    def run_peers(self, name, embedded, **settings):
        """Runs a file of tests/e2e/peers/c on three nodes, of which the last ones are embedded."""
        nodes = unstarted_nodes(self.cluster, 3, **settings)
        for node in nodes[:3 - embedded]:
            node.start()
        self.run_file("peers_c", name, **environment_of(*nodes[3 - embedded:]),
                      **{f"SOCKET_{node.number}": node.socket for node in nodes})


class InC(Programs):
    def test_life_cycle(self):
        self.run_file("embedded_c", "life_cycle", **EXACT_HEAP)

    def test_zero_copy(self):
        self.run_file("embedded_c", "zero_copy")

    def test_visits(self):
        self.run_file("embedded_c", "visits")

    def test_groups(self):
        self.run_file("embedded_c", "groups")

    def test_example(self):
        seed = f"127.0.0.1:{free_port()}"
        copies = [self.start_process(
            [f"{BUILD}/tests/embedded_example", f"node.id={number}", f"gossip.bind={address}",
             "shuffle.bind=127.0.0.1:0", f"cluster.seed={seed}", "log.level=error"],
            stdout=subprocess.PIPE) for number, address in ((1, seed), (2, "127.0.0.1:0"))]
        self.assertEqual([(copy.communicate(timeout=LIMIT_S)[0], copy.wait()) for copy in copies],
                         [(b"hello from node 2\n", 0), (b"hello from node 1\n", 0)])


@needs("locales", "users", "network")
class InAnyProcess(Programs):
    def test_host(self):
        os.mkdir(self.path("locales"))
        subprocess.run(["localedef", "-i", "de_DE", "-f", "ISO-8859-1", self.path("locales/de_DE")],
                       check=True)
        self.run_file("embedded_c", "host", LOCPATH=self.path("locales"))


class ManyStarts(Programs):
    is_release_check = True
    usual_seconds = 300

    def test_thousand_starts_and_stops_leak_nothing(self):
        self.run_file("embedded_c", "life_cycle", 30 * LIMIT_S, ROUNDS="1000", **EXACT_HEAP)


class PeersOnEmbeddedNodes(Programs):
    usual_seconds = 40
    slots = 2

    def check(self, name):
        self.run_peers(name, 3)

    def test_bindings(self):
        self.check("bindings")

    def test_calls(self):
        self.check("calls")

    def test_limits(self):
        self.check("limits")

    def test_loans(self):
        self.check("loans")

    def test_options(self):
        self.check("options")

    def test_tasks(self):
        self.check("tasks")


class PeersOnBothKinds(PeersOnEmbeddedNodes):
    is_release_check = True

    def check(self, name):
        self.run_peers(name, 2, **{"security.key_file": self.key_file()})


class BesideSeparateNode(ClusterTest):
    """Node 1 is separate, and its peer is the test. Node 2 is inside servant.c."""

    style = "threads"

    def start_pair(self, env=None, **settings):
        self.separate = self.start_node(1, **settings)
        self.embedded = self.cluster.node(2, **settings, **{"node.data_dir": self.data_dir(2)})
        self.peers = weft.connect(self.separate.socket).peers("orders", LIMIT_S)
        self.addCleanup(self.peers.close)
        self.start_servant(env)

    def start_servant(self, env=None):
        node = self.embedded
        with open(node.log_path, "ab") as log:
            node.process = self.start_process(
                [f"{BUILD}/tests/servant", self.style], stdin=subprocess.PIPE, stderr=log,
                env={**environment_of(node), "WEFT_NODE_SOCKET": node.socket, **(env or {})},
                stdout=subprocess.PIPE, bufsize=0)
        self.addCleanup(node.process.stdin.close)
        self.addCleanup(node.process.stdout.close)
        wait_until("the embedded node answers", node.answers)
        agree([self.separate, node], [1, 2])
        self.peers.list(2)

    def order(self, text):
        self.peers.send_to(2, text)
        self.assertEqual(self.peers.recv(LIMIT_S).record, text)

    def receive_until(self, kind):
        while self.peers.recv(LIMIT_S).kind != kind:
            pass

    @staticmethod
    def count_sleeps(node):
        statuses = pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/status")
        return sum(int(path.read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0])
                   for path in statuses)

    def test_node_answers_and_gossips_while_its_program_computes(self):
        self.start_pair()
        self.order(b"compute")
        self.embedded.set("busy", "yes")
        wait_until("the entry has spread", lambda: self.separate.get("busy", 2))
        self.assertEqual(self.separate.live(), [1, 2])
        self.embedded.process.stdin.write(b"\n")
        self.order(b"hello")

    def test_idle_program_wakes_about_as_often_as_an_idle_node(self):
        """A program that woke every 2 ms would do so twenty times as often."""
        self.start_pair(**{"gossip.interval": "500ms"})
        self.order(b"hello")
        nodes = self.separate, self.embedded
        before = list(map(self.count_sleeps, nodes))
        time.sleep(2)
        separate, embedded = (self.count_sleeps(n) - count for n, count in zip(nodes, before))
        self.assertLess(embedded, 2 * separate + 20)

    def test_buffered_records_wait_quietly_and_leave_while_their_program_computes(self):
        self.start_pair(**{"gossip.interval": "500ms"})
        self.order(b"fill")
        count = int(self.embedded.process.stdout.readline())
        before = self.count_sleeps(self.embedded)
        time.sleep(0.5)
        self.assertLess(self.count_sleeps(self.embedded) - before, 100)
        self.assertGreater(count, 10)
        self.assertEqual(records(self.peers, count), [bytes(10000)] * count)
        self.embedded.process.stdin.write(b"\n")

    def test_killed_program_is_reached_after_its_restart(self):
        self.start_pair()
        self.order(b"hello")
        self.embedded.kill()
        self.receive_until("reset")
        self.start_servant()
        self.peers.send_to(2, b"again")
        self.receive_until("record")

    def test_program_survives_the_death_of_the_node_to_which_it_writes(self):
        self.start_pair()
        self.order(b"flood")
        self.receive_until("record")
        self.separate.kill()
        self.assertEqual(int(self.embedded.process.stdout.readline()), errno.ENOENT)
        self.assertTrue(self.embedded.answers())

    def test_exit_without_a_stop_sends_what_was_buffered(self):
        self.start_pair({"EXIT_WITHOUT_STOP": "1"})
        self.order(b"exit")
        self.assertEqual([self.peers.recv(LIMIT_S).record for _ in range(10)], [b"last"] * 10)
        self.assertEqual(self.embedded.process.wait(LIMIT_S), 0)
        self.assertFalse(os.path.exists(self.embedded.socket))

    def test_source_that_is_open_at_the_exit_commits_its_records(self):
        self.start_pair({"EXIT_WITHOUT_STOP": "1"}, **{"checkpoint.expect": 1})
        sink = self.spawn(self.embedded, "recv", "rows", "--commit-to", self.path("rows"),
                          "--follow")
        self.order(b"commit")
        self.assertEqual(self.embedded.process.wait(LIMIT_S), 0, self.embedded.log())
        sink.communicate(timeout=LIMIT_S)
        self.assertFalse(os.path.exists(self.embedded.socket))

    def test_exit_in_the_middle_of_a_call_does_not_hang(self):
        self.start_pair({"EXIT_WITHOUT_STOP": "1", "LSAN_OPTIONS": "detect_leaks=0"})
        self.order(b"hello")
        self.peers.send_to(2, b"die")
        self.assertEqual(self.embedded.process.wait(LIMIT_S), 7)

    def test_forked_child_can_exit(self):
        self.start_pair({"LSAN_OPTIONS": "detect_leaks=0"})
        self.order(b"fork")
        self.assertEqual(self.embedded.process.stdout.readline(), b"0\n")
        self.order(b"hello")

    def test_changed_keys_are_stored(self):
        self.start_pair(**{"security.key_file": self.key_file()})
        self.order(b"hello")
        self.assertEqual(self.separate.run("keys", "rotate", timeout=2 * LIMIT_S).returncode, 0)
        self.embedded.kill()
        self.start_servant()
        self.assertEqual(self.embedded.call("keys"), self.separate.call("keys"))


class EventLoopBesideSeparateNode(BesideSeparateNode):
    style = "loop"
