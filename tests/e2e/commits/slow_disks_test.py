"""Commits with syncs that really are slow, because strace delays them."""

import re
import subprocess

from support.admin import ask, served
from support.cluster import ClusterTest, agree, wait_until
from support.disks import slow_syncs
from support.files import lines_in
from support.machine import needs
from support.programs import Stories
from support.voters import Voters

TIMEOUT_S = 180


class SlowDisks(ClusterTest, Stories, Voters):
    def start_slow_sink(self, node, directory):
        command = node.command("recv", self.stage(), "--follow", "--commit-to", directory)
        self.start_process([*slow_syncs(2.4), *command], stdin=subprocess.DEVNULL,
                           stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    @needs("strace")
    def test_slow_leader_and_slow_sink_commit_and_are_reported(self):
        # The sink needs longer for a commit than align_timeout allows.
        settings = served(self.cluster, **{"checkpoint.align_timeout": "2s"})
        nodes = [self.start_node(1, launcher=slow_syncs(1.2), **settings),
                 self.start_node(2, **settings), self.start_node(3, **settings)]
        agree(nodes, (1, 2, 3))
        directory = self.path("out")
        self.start_slow_sink(nodes[2], directory)
        self.send_well(nodes[1], b"first\n", timeout=TIMEOUT_S)
        wait_until("the record is in a file", lambda: lines_in(directory) == [b"first"], TIMEOUT_S)

        wait_until("weft health names the disk", lambda: re.search(
            r"^healthy: .*the disks? of nodes? 1\b.* slow",
            nodes[1].run("health", text=True).stdout))
        wait_until("weft health names the sink", lambda: (
            f"the sink of stage {self.stage()} is slow" in nodes[2].json("health")["reason"]))
        wait_until("weft stages names both disks", lambda: re.search(
            r"(?s)a sink is slow to write to its disk.*Node: n3.*the disks? of nodes? 1\b",
            nodes[1].run("stages", text=True).stdout))
        metrics = dict(re.findall(r"^weft_disk_(\w+) (\S+)$", ask(nodes[0], "GET", "/metrics").text,
                                  re.M))
        self.assertEqual(metrics["slow"], "1")
        self.assertGreater(float(metrics["sync_duration_seconds_sum"]),
                           float(metrics["sync_duration_seconds_count"]))
