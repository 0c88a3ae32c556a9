"""A program that opens a stage for each query does not fill the list of stages."""

import weft
from support.cluster import LIMIT_S, ClusterTest, wait_until


def listed(node):
    return [stage["name"] for stage in node.json("stages")["stages"]]


class FinishedStages(ClusterTest):
    def test_only_stages_that_are_open_or_have_crashed_are_listed(self):
        nodes = self.cluster.start(2)
        one, two = (weft.connect(node.socket) for node in nodes)
        for number in range(50):
            with one.peers(f"q{number}", LIMIT_S) as sender, two.peers(f"q{number}", LIMIT_S) as to:
                sender.send_to(2, b"row")
                self.assertEqual(to.recv().record, b"row")
                sender.flush()
        with self.assertRaises(KeyError), one.peers("crashed"):
            raise KeyError
        with one.peers("open"):
            two.peers("open").close()
            wait_until("only two stages remain", lambda: listed(nodes[1]) == ["crashed", "open"])
        self.assertEqual(len(nodes[0].json("stages", "q49")["stages"]), 1)
