"""Nodes of this release and of 0.16 show the same stages, faults and crashes."""

import re
import subprocess
import sys

from monitoring.stages_test import LINES, QUIET, StagesTest
from support.cluster import LIMIT_S, WEFT, agree, wait_until
from support.released import V0_16, released_weft

PEER = f"""
import os, sys, time, weft
peers = weft.connect(sys.argv[1]).peers(sys.argv[2], {LIMIT_S})
if sys.argv[2].startswith("loop"):
    os.kill(os.getpid(), 9)
time.sleep(600)
"""
COMPARED = {
    "sink_rows": ("node", "kind", "directory", "batches", "error", "is_stale"),
    "source_rows": ("name", "node", "state"),
    "peer_rows": ("node", "name", "state", "crashes", "taken_per_minute", "alignment_ms"),
}


def picked(rows, fields):
    return sorted(str([row[field] for field in fields]) for row in rows)


def report_of(node):
    """Returns the parts of the node's answer that do not change with time."""
    answer = node.call("pipeline")[1]
    return {
        "states": {stage["name"]: stage["state"] for stage in answer["stages"]},
        "rows": [picked(stage.get(rows, []), fields)
                 for stage in answer["stages"] for rows, fields in COMPARED.items()],
        "faults": sorted((re.sub(r"recently .* ago", "", fault["cause"]), fault["remedy"] or "",
                          fault["stages"]) for fault in answer["faults"]),
        "programs": picked(answer["crashed_programs"], ("node", "name", "crashes", "exit_code")),
    }


class MixedReleases(StagesTest):
    release = V0_16
    usual_seconds = 20

    def cause_faults(self, node):
        """Starts a healthy peer, a crash loop, a failing pipe and a source that crashes."""
        number = node.number
        self.start([sys.executable, "-c", PEER, node.socket, "mesh"])
        for _ in range(3):
            peer = self.start_process([sys.executable, "-c", PEER, node.socket, f"loop{number}"])
            self.assertEqual(peer.wait(LIMIT_S), -9)
        self.start(node.command("pipe", f"bad{number}", "out", "--follow",
                                "--dir", self.path(f"bad{number}"), "--", "false"))
        self.send(node, f"bad{number}")
        source = self.start_process(node.command("send", "out", "--name", f"shop{number}"),
                                    stdin=subprocess.PIPE, bufsize=0, **QUIET)
        source.stdin.write(LINES)
        wait_until("the node has published its source", lambda: f"shop{number}" in str(
            node.call("kv_get", key="load:sources")[1]))
        source.kill()

    def check_both_sides(self, programs):
        nodes = [self.start_node(number, weft=weft) for number, weft in enumerate(programs, 1)]
        agree(nodes, [1, 2])
        self.start(self.recv_command(nodes[0], "out", "out", "--follow"))
        for node in nodes:
            node.call("program_started")
            node.call("program_ended", exit_code=7)
            self.cause_faults(node)
        states = dict.fromkeys(["bad1", "bad2", "loop1", "loop2", "out"], "failing")

        def agrees():
            first, second = map(report_of, nodes)
            return (first == second and first["states"].items() >= states.items()
                    and len(first["programs"]) == 2 and self.crashed_sources(nodes[0]) == 2)

        try:
            wait_until("both nodes report the same faults", agrees, every=0.25)
        except AssertionError:
            print(*map(report_of, nodes), sep="\n")
            raise
        # The second node knows this state only from the samples that the first one sends.
        wait_until("the sample has arrived", lambda: nodes[1].call(
            "health", stage="loop1")[1]["stage_state"] == "failing", every=0.25)
        return nodes

    def crashed_sources(self, node):
        rows = self.view(node).get("out", {}).get("source_rows", [])
        return sum(row["state"] == "crashed" and row["name"].startswith("shop") for row in rows)

    def test_new_node_samples_and_the_old_command_asks_it(self):
        old = released_weft(self.release)
        new, _ = self.check_both_sides([WEFT, old])
        shown = subprocess.check_output([old, "-S", new.socket, "stages", "bad2"], text=True)
        self.assertRegex(shown, r"(?m)^ *2 \(n2\) .* pipe +failing ")

    def test_old_node_samples_is_asked_by_the_new_command_and_is_upgraded(self):
        nodes = self.check_both_sides([released_weft(self.release), WEFT])
        shown = subprocess.check_output([WEFT, "-S", nodes[0].socket, "stages", "out"], text=True)
        self.assertRegex(shown, r"(?m)^out +failing ")
        self.assertRegex(shown, r"(?m)^shop1 .* crashed$")
        self.assertRegex(shown, r"(?m)^ *1 \(n1\) .* recv +\? ")

        # Neither node sees the other die, so each crash is stored in only one data directory.
        for node in nodes:
            node.freeze()
        for node in nodes:
            node.kill()
        nodes = self.start_nodes(2)
        wait_until("the crashes are restored", lambda: self.crashed_sources(nodes[1]) == 2)
