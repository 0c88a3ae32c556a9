"""`weft forget stage` and `weft forget partition` report what they did, and the batches that they
leave behind."""

import sys

from support.cluster import wait_until
from support.partitions import KEYS, PartitionTest

WORKER = """if True:
    import sys, threading, weft
    socket, directory, index = sys.argv[1:]
    for batch in weft.connect(socket).batches(
            "s", directory, lambda: 0, partition=(int(index), 2), sources=0):
        threading.Event().wait()"""


class Backlog(PartitionTest):
    def stuck_worker(self, node, index):
        return self.start_process([sys.executable, "-B", "-c", WORKER, node.socket,
                                   self.path(f"p{index}"), str(index)])

    def backlogs(self, node):
        (stage,) = node.call("pipeline", stage="s")[1]["stages"]
        return [row["batches"] for row in stage["sink_rows"]]

    def test_each_forgotten_directory_with_batches_is_reported_and_logged(self):
        a, b = self.start_nodes(2)
        workers = [self.stuck_worker(node, index) for index, node in enumerate((a, b))]
        self.wait_for_holders(a, 1, 2)
        keys = {self.owner(a, key)["partition"]: key for key in KEYS}.values()
        a.run("send", "s", input="\n".join(keys), text=True).check_returncode()
        wait_until("both workers report a batch", lambda: self.backlogs(a) == [1, 1])
        for worker in workers:
            worker.kill()
        self.wait_for_holders(a, None, None)

        result = a.run("forget", "partition", "s", "1", text=True)
        self.assertEqual((result.returncode, result.stdout), (0, ""), result.stderr)
        (warning,) = result.stderr.splitlines()
        self.assertIn(f"{self.path('p1')} on node 2 was left with 1 unprocessed batch (", warning)

        result = b.run("forget", "stage", "s", text=True)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn(f"{self.path('p0')} on node 1 was left with 1 unprocessed", result.stderr)

        for index, node in enumerate((a, b)):
            lines = ("partition 1 of stage s was forgotten on request",
                     "  stage s was forgotten on request",
                     f"1 unprocessed batch of stage s in {self.path(f'p{index}')}")
            wait_until("the node logs both commands and its backlog",
                       lambda: all(line in node.log() for line in lines))


class Messages(PartitionTest):
    def test_a_forgotten_stage_is_confirmed_unless_the_output_is_quiet_or_json(self):
        (node,) = self.start_nodes(1)
        confirmation = "weft: forgot any crashes, stopped programs and fixed partitions of stage s"
        for index, flags in enumerate(([], ["-q"], ["-o", "json"])):
            worker = self.worker(node, "0/1", f"p{index}")
            self.wait_for_holders(node, 1)
            worker.kill()
            self.wait_for_holders(node, None)
            result = node.run("forget", "stage", "s", *flags, text=True)
            self.assertEqual(result.returncode, 0, result.stderr)
            self.assertEqual(confirmation in result.stderr, not flags, result.stderr)
            self.assertEqual(bool(result.stdout), "json" in flags, result.stdout)

    def test_a_mistyped_stage_is_reported_as_unknown(self):
        (node,) = self.start_nodes(1)
        said = self.refused(node, "forget", "stage", "typo")
        self.assertIn("the stage typo is unknown", said)
        self.assertNotIn("forgot", said)

    def test_a_node_without_a_disk_reports_a_mistyped_stage_as_unknown(self):
        node = self.cluster.node(1).start()
        self.assertIn("the stage typo is unknown", self.refused(node, "forget", "stage", "typo"))
