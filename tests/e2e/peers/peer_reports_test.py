"""What the nodes conclude from the progress reports of C and Python peers."""

import signal
import subprocess

import weft
from support.c_programs import build
from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.peers import Handles

# The name of the stage selects what the program does after it has sent itself a message.
PEER = """
#include <string.h>
#include <weft.h>

int main(int count, char **arguments)
{
    const char *stage = arguments[count - 1];
    struct weft_peers *peers = weft_peers_open_with(arguments[1], stage, WEFT_PEERS_ALIGN);
    const struct weft_barrier barrier = {1, 0, 0};
    struct weft_message message;
    uint64_t nodes[2];
    size_t found;
    int rc = weft_peers_list(peers, strcmp(stage, "c-list") == 0 ? 2 : 1, nodes, 2, &found);

    rc |= weft_peers_fan_out_barrier(peers, nodes, 1, &barrier, NULL);
    rc |= weft_peers_recv(peers, &message);
    if (strcmp(stage, "c-flushed") == 0) {
        rc |= weft_peers_flush(peers);
    } else if (strcmp(stage, "c-closed") == 0) {
        weft_peers_close(peers);
    } else if (strcmp(stage, "c-paused") == 0) {
        rc |= weft_peers_send_to(peers, nodes[0], "x", 1);
        rc |= weft_peers_recv(peers, &message);
    }
    return rc != WEFT_OK;
}
"""


def shown(node, field):
    """Returns a field of all peers, by stage and in the order of their nodes."""
    return {stage["name"]: [row[field] for row in sorted(rows, key=lambda row: row["node"])]
            for stage in node.json("stages")["stages"] if (rows := stage.get("peer_rows"))}


def metrics(node):
    return weft.connect(node.socket).call("metrics")


class Crashes(ClusterTest, Handles):
    def test_only_unplanned_ends_are_counted_and_outlast_their_node(self):
        first, second = self.cluster.start(2)
        program = build(self.path("peer"), PEER)
        for stage in "c-flushed", "c-closed", "c-unflushed":
            subprocess.run([program, second.socket, stage], check=True, timeout=LIMIT_S)
        for code in ("pass", "peers.close()", "with peers: sys.exit()",
                     "raise KeyError", "with peers: raise KeyError", "os.kill(os.getpid(), 9)"):
            self.start_peer(second, code).communicate(timeout=LIMIT_S)
        second.stop()
        wait_until("the crashes are shown", lambda: {
            stage: counts for stage, counts in shown(first, "crashes").items() if any(counts)
        } == {"c-unflushed": [1], self.stage(): [3]})
        self.assertRegex(metrics(first), r'weft_stage_peer_crashes.*name="n2"} 3\n')


class Waits(ClusterTest, Handles):
    usual_seconds = 20

    def test_cause_of_each_wait_is_named(self):
        nodes = self.cluster.start(2)
        program = build(self.path("peer"), PEER)
        for stage in "c-list", "c-paused":
            self.start_process([program, nodes[0].socket, stage])
        lister = self.start_peer(nodes[0], "peers.list(2)")
        idle = [weft.connect(node.socket).peers("idle", LIMIT_S, align=True) for node in nodes]
        for peers in idle:
            self.addCleanup(peers.close)
            peers.list(2)
            peers.fan_out_barrier([1], 1)
        for _ in nodes:
            idle[0].recv()

        wait_until("all waits are shown", lambda: shown(nodes[1], "state") == {
            "c-list": ["waiting"], "c-paused": ["blocking"], self.stage(): ["waiting"],
            "idle": ["running", "running"]})
        idle[0].resume()
        wait_until("the alignment is counted", lambda:
                   'weft_stage_alignment_seconds_count{stage="idle"} 1\n' in metrics(nodes[0]))
        lister.send_signal(signal.SIGSTOP)
        self.open(nodes[1]).send_to(1, b"x")
        wait_until("the frozen peer is no longer excused",
                   lambda: shown(nodes[1], "state")[self.stage()][0] == "unresponsive")
        wait_until("the culprit is exported", lambda:
                   'stage="c-paused",id="1",name="n1",state="blocking"} 1' in metrics(nodes[0]))
