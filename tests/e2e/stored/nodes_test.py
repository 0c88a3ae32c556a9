"""Nodes start on the data directories that earlier releases have left."""


from support.cluster import agree, wait_until
from support.files import lines_in
from support.programs import DONE, NO, joined
from support.recordings import STAGE, StoredTest, recorded, records
from support.voters import Voters, commits_of, trouble_of, voters_are


class Clusters(StoredTest):
    """The recorded cluster has finished the source "whole", and has committed ten records of the
    source "import". Release 0.1 had only checkpoints, and 0.2 had no names or kept entries."""

    usual_seconds = 40

    def assert_identities(self, nodes, facts):
        for node, generation in zip(nodes, facts["generations"]):
            self.assertGreater(int(node.info()["generation"]), generation)
            self.assertNotIn("damaged", node.log())

    def assert_epochs(self, node, facts):
        wait_until("the latest epoch is recovered",
                   lambda: int(commits_of(node)["epoch"]) >= facts["epoch"])
        if facts["history"]:
            self.assertEqual(commits_of(node)["history"], facts["history"])

    def assert_kept_entries(self, node):
        wait_until("the kept entries are back", lambda: [node.get("kept", n) for n in (1, 2, 3)]
                   == ["value 1", "value 2", "value 3"])

    def assert_finished_source(self, node):
        self.recv(node, "--commit-to", self.path("other"), "--follow", stage="finished")
        self.send_well(node, joined(records(0, 6)), "--name", "whole", stage="finished")
        self.await_lines(6, self.path("other"))
        self.assertEqual(lines_in(self.path("other")), records(0, 6))

    def finish_job(self, node, lines, *args):
        sink = self.recv(node, "--commit-to", self.out)
        self.sinks_on(node, [node], key="weft:commits")
        self.send_well(node, joined(lines), *args)
        self.end_well(sink)
        self.assert_settled(records(0, 20))

    @recorded("nodes/killed-*", "nodes/stopped-*", "nodes/expect-*")
    def check_work_continues(self, facts):
        nodes = self.start_nodes(3, **facts["settings"])
        node = nodes[1]
        self.assert_identities(nodes, facts)
        if facts["release"] >= [0, 2]:
            voters_are(nodes, 1, 2, 3)
            self.assert_epochs(node, facts)
        if facts["release"] >= [0, 3]:
            self.assert_kept_entries(node)
            self.finish_job(node, records(0, 20), "--name", "import")
            self.assert_finished_source(node)
        else:
            self.finish_job(node, records(10 if "epoch" in facts else 0, 20))
        voters_are(nodes, 1, 2, 3)
        self.assertGreater(int(node.json("barrier")["epoch"]), facts["checkpoint"])


class Sources(StoredTest):
    @recorded("nodes/killed-0.3")
    def check_name_without_a_position_resumes_by_count_and_is_then_verified(self, _):
        node = self.start_nodes(3)[1]
        self.recv(node, "--commit-to", self.out, "--follow")
        resumed = self.send_well(node, joined(records(0, 20)), "--name", "import")
        self.assertIn("cannot verify", resumed.stderr.decode())
        self.assertEqual(self.send(node, joined(records(1, 30)), "--name", "import").returncode, NO)
        self.await_lines(20)
        self.assertEqual(lines_in(self.out), records(0, 20))

    @recorded("nodes/*ed-0.4", "nodes/*ed-0.1[56]")
    def check_other_input_is_refused(self, _):
        node = self.start_nodes(3)[1]
        self.recv(node, "--commit-to", self.out, "--follow")
        refused = self.send(node, joined(records(1, 30)), "--name", "import")
        self.assertEqual(refused.returncode, NO)
        self.assertIn(f"weft forget source {STAGE} import", refused.stderr.decode())
        self.assertEqual(lines_in(self.out), records(0, 10))

    @recorded("nodes/*ed-0.7", "nodes/*ed-0.1[56]")
    def check_job_waits_for_its_unfinished_source(self, _):
        node = self.start_nodes(3)[1]
        sink = self.recv(node, "--commit-to", self.out)
        self.send_well(node, joined(records(100, 105)), "--name", "another")
        wait_until("the sink names the missing source", lambda: "import" in sink.said())
        self.send_well(node, joined(records(0, 20)), "--name", "import")
        self.end_well(sink)
        self.assert_settled(records(0, 20) + records(100, 105))


class Recovery(StoredTest, Voters):
    @recorded("nodes/killed-0.3")
    def check_lost_leader_is_given_up(self, _):
        nodes = [self.start_node(number) for number in (2, 3)]
        agree(nodes, (2, 3))
        wait_until("the fault is reported",
                   lambda: "node 1, which knows the latest commits" in trouble_of(nodes[0]))
        advice = trouble_of(nodes[0]).partition("run: weft ")[2]
        result = nodes[0].run(*advice.split(), timeout=60, text=True)
        self.assertEqual(result.returncode, DONE, result.stderr)
        self.assertEqual(lines_in(self.commit_record(nodes[0], b"next")), [b"next"])


class OtherFiles(StoredTest):
    @recorded("nodes/keys-*")
    def check_stored_key_replaces_the_key_file(self, facts):
        node = self.start_node(1, **{"security.key_file": self.path("weft.key")})
        self.assertEqual([key["fingerprint"] for key in node.json("keys", "list")],
                         [facts["fingerprint"]])

    @recorded("nodes/destination-*")
    def check_stage_still_belongs_to_its_tables(self, _):
        node = self.start_node(1)
        sink = self.recv(node, "--commit-to", self.out)
        wait_until("the sink is kept out", lambda: f"weft forget stage {STAGE}" in sink.said())
        self.assertEqual(node.run("forget", "stage", STAGE).returncode, DONE)
        self.send_well(node, joined(records(0, 10)))
        self.end_well(sink)
        self.assert_settled(records(0, 10))
