"""The program of docs/examples/visits/README.md must neither miscount nor stall in silence."""

import pathlib
import sys

import weft
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.pages import saved_file
from support.programs import FAST


class Visits(ClusterTest):
    def setUp(self):
        super().setUp()
        code = saved_file("docs/examples/visits/README.md", "visits.py")
        code = code.replace("REPORT_SECONDS = 5", "REPORT_SECONDS = 0.2")
        self.folder = pathlib.Path(self.path("visits.py", code)).parent
        self.nodes = self.start_nodes(4, **FAST)
        self.programs = {}
        for name in "abc":
            (self.folder / name).write_text("ada\ncarl\neva\n")

    def start(self, **nodes):
        """Starts a peer for each of the named inputs, beside the node with the given id."""
        for name, node in nodes.items():
            with open(self.folder / f"{name}.log", "wb") as log:
                self.programs[name] = self.start_process(
                    [sys.executable, "-u", "visits.py", name],
                    {"WEFT_NODE_SOCKET": self.nodes[node - 1].socket},
                    cwd=self.folder, stdout=log, stderr=log)

    def log(self, name):
        return (self.folder / f"{name}.log").read_text()

    def await_output(self, names, text):
        wait_until(text, lambda: all(text in self.log(name) for name in names))

    def assert_failure(self, name, cause):
        self.assertEqual(self.programs[name].wait(LIMIT_S), 1, self.log(name))
        self.assertIn(cause, self.log(name))

    def open_idle_peer(self, node):
        peers = weft.connect(self.nodes[node - 1].socket).peers("by-user")
        self.addCleanup(peers.close)
        return peers

    def has_no_peers(self):
        return not any("by-user" in (node.get("weft:sinks", other.number) or "")
                       for node in self.nodes for other in self.nodes)

    def test_waits_and_a_further_node_are_reported(self):
        self.start(a=1)
        self.await_output("a", "waiting for 3 peers")
        for node in 2, 3:
            self.open_idle_peer(node)
        self.await_output("a", "waiting for the peers on nodes [2, 3]")
        self.open_idle_peer(4)
        self.assert_failure("a", "node 4 is not one of")

    def test_database_is_refused_if_its_keys_have_changed(self):
        self.start(a=1, b=2, c=3)
        self.await_output("abc", "totals")
        for program in self.programs.values():
            program.end()
        for own, others in (1, (2, 4)), (2, (1, 3)):
            wait_until("the earlier peers have gone", self.has_no_peers)
            handles = [self.open_idle_peer(node) for node in others]
            self.start(a=own)
            self.assert_failure("a", f"1 of [1, 2, 3], not node {own} of {sorted([own, *others])}")
            for handle in handles:
                handle.close()

    def test_database_is_refused_if_the_program_has_changed(self):
        self.start(a=1, b=2, c=3)
        self.await_output("abc", "totals")
        self.programs["a"].end()
        program = self.folder / "visits.py"
        program.write_text(program.read_text().replace("visits[user] += 1", "visits[user] += 2"))
        wait_until("the earlier peer has gone",
                   lambda: "by-" not in (self.nodes[0].get("weft:sinks") or ""))
        self.start(a=1)
        wait_until("the program ends or resumes",
                   lambda: self.programs["a"].poll() is not None or "saved" in self.log("a"))
        self.assertNotIn("saved", self.log("a"))
        self.assert_failure("a", "belongs to another program")

    def test_line_that_exceeds_a_round_is_refused(self):
        (self.folder / "c").write_text("x" * 1023 + "\n" + "x" * 1024 + "\n")
        self.start(a=1, b=2, c=3)
        self.assert_failure("c", "the line at byte 1024 is too long")
