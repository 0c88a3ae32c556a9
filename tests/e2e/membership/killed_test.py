"""The system closes the ports of a killed process, so the other nodes need no failure detector.

The detector would need hours here, so it cannot make these tests pass. tests/sim/node/killed_test.c
and tests/sim/commits/voters_test.c check the times.
"""


from support.checkpoints import COMMITTED, Barriers
from support.cluster import ClusterTest, agree, wait_until
from support.files import lines_in

SETTINGS = {"gossip.interval": "500ms", "gossip.min_mean": "1h"}


class Killed(ClusterTest, Barriers):
    def start(self, count):
        nodes = self.start_nodes(count, **SETTINGS)
        self.barrier(nodes[0])
        return nodes

    def next_commit(self, victim):
        nodes = self.start(3)
        others = [n for n in nodes if n.number != victim]
        nodes[victim - 1].kill()
        wait_until("a checkpoint commits", lambda: others[0].call("barrier")[0] == COMMITTED,
                   every=0.02)
        agree(others, [n.number for n in others])

    def test_the_next_commit_after_the_leader_is_killed(self):
        self.next_commit(1)

    def test_the_next_commit_after_a_follower_is_killed(self):
        self.next_commit(3)

    def test_records_of_a_killed_sink_are_in_other_files(self):
        nodes = self.start(4)
        files = [self.path(f"files{n}") for n in (1, 2, 3)]
        for node, directory in zip(nodes, files):
            self.recv(node, "--commit-to", directory)
        self.sinks_on(nodes[3], nodes[:3], key="weft:commits")
        source = self.source(nodes[3], "--sinks", "3")

        def lines():
            return {int(line) for directory in files for line in lines_in(directory)}

        source.write(b"%d" % n for n in range(1000))
        wait_until("the first lines are in files", lambda: len(lines()) == 1000)
        nodes[1].kill()
        source.write(b"%d" % n for n in range(1000, 2000))
        wait_until("all lines are in files", lambda: len(lines()) == 2000, every=0.02)
