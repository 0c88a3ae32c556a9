"""Committed files while a cluster is upgraded from 0.2, node by node."""

import unittest

from commit_files_test import Files, final_names
from support.cluster import agree
from support.released import SECOND, has_commit, released_weft


@unittest.skipUnless(has_commit(SECOND), "this checkout has no history")
class Upgrade(Files):
    """Nodes of 0.2 and of this version decide epochs together, whichever leads, and each
    opens the `data_dir` of the other."""

    def setUp(self):
        self.settings = {**self.settings, "weft": released_weft(SECOND)}
        super().setUp()

    def replace(self, number, **settings):
        old = self.nodes[number - 1]
        settings = {**Files.settings, "node.data_dir": old.settings["node.data_dir"], **settings}
        old.stop()
        node = self.cluster.node(number, **settings)
        node.seeds = self.cluster.seeds()
        self.nodes[number - 1] = node.start()
        agree(self.nodes, (1, 2, 3))

    def next_epochs(self, *numbers):
        for directory in (self.dirs[number - 1] for number in numbers):
            self.commits(directory, len(final_names(directory)))

    def test_nodes_are_replaced_while_records_flow(self):
        sinks = [self.sink(2), self.sink(3)]
        self.placed(2, 3)
        flow = self.flow(1)
        self.commits(self.dirs[1])
        for number in (2, 3):
            self.replace(number)
            sinks[number - 2].wait()
            sinks[number - 2] = self.sink(number)
            self.next_epochs(2, 3)
        self.ends(flow, sinks)
        self.check(flow, self.dirs[1:])

        sinks = [self.sink(1), self.sink(3)]
        self.placed(1, 3)
        flow = self.flow(2)
        self.commits(self.dirs[0])
        for settings in ({}, {"weft": released_weft(SECOND)}, {}):  # and back again
            self.replace(1, **settings)
            sinks[0].wait()
            sinks[0] = self.sink(1)
            self.next_epochs(1, 3)
        self.ends(flow, sinks)
        self.check(flow, self.dirs)


class UpgradeWithMajority(Upgrade):
    settings = {**Files.settings, "checkpoint.expect": 3}


if __name__ == "__main__":
    unittest.main()
