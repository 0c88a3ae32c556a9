"""Pickles contain the names of private modules, and must load in every later release."""

import sys

from support.cluster import LIMIT_S
from support.recordings import StoredTest, recorded

LOAD = """
import pickle, sys
with open(sys.argv[1], "rb") as file:
    public, batch, node = pickle.load(file)  # This must import the library by itself.
import weft
assert public == {name: getattr(weft, name) for name in public}, public
assert isinstance(batch, weft.Batch) and list(batch.table()) == ["a,b", "1,2"]
assert isinstance(node, weft.Node) and node.timeout == 5
"""


class Pickles(StoredTest):
    @recorded("pickles/*")
    def check_batches_nodes_classes_and_functions_load(self, _):
        loader = self.start_process([sys.executable, "-c", LOAD, self.path("pickle")])
        self.assertEqual(loader.wait(LIMIT_S), 0)
