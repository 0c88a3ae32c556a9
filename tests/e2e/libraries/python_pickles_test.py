"""Pickles contain the names of private modules, and must still pass between releases."""

import os
import subprocess
import sys
import tempfile
import unittest

from support import PYTHON_LIBRARY
from support.machine import needs
from support.released import V0_10, released_python

VALUES = """
import pickle, sys, weft

def with_subclasses(kind):
    return [kind, *(found for child in kind.__subclasses__() for found in with_subclasses(child))]

def make_error(kind):
    if issubclass(kind, weft.PeerError):
        return kind("text", {2: "reason"})
    return kind("text", 3) if issubclass(kind, weft.StreamError) else kind("text")

def describe(values):
    return [(type(value).__name__, repr(value), getattr(value, "__dict__", {})) for value in values]

values = [*map(make_error, with_subclasses(weft.WeftError)), weft.Mark(1, 2, 3),
          weft.Outcome(1, 2, "aborted", "reason"), weft.Message("record", 1, b"record"),
          weft.Message("barrier", 1, b"", weft.Barrier(1, 2, 3))]
"""
DUMP_VALUES = VALUES + "pickle.dump((values, describe(values)), sys.stdout.buffer)"
LOAD_VALUES = VALUES + """
loaded, description = pickle.load(sys.stdin.buffer)
assert describe(loaded) == description, loaded
assert set(map(type, loaded)) == set(map(type, values)), loaded
"""

DUMP_OTHERS = """
import pickle, sys, weft
public = {name: getattr(weft, name) for name in weft.__all__}
pickle.dump((public, weft.Batch.of(["1,2"], "a,b"), weft.Node("socket", 5)), sys.stdout.buffer)
"""
LOAD_OTHERS = """
import pickle, sys
public, batch, node = pickle.load(sys.stdin.buffer)  # This must import the library by itself.
import weft
assert public == {name: getattr(weft, name) for name in public}, public
assert isinstance(batch, weft.Batch) and list(batch.table()) == ["a,b", "1,2"]
assert isinstance(node, weft.Node) and node.timeout == 5
"""


class Pickles(unittest.TestCase):
    def old_library(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return released_python(V0_10, folder.name)

    def run_with(self, library, program, data=b""):
        result = subprocess.run([sys.executable, "-c", program], input=data, capture_output=True,
                                env={**os.environ, "PYTHONPATH": library})
        self.assertEqual(result.returncode, 0, result.stderr.decode())
        return result.stdout

    @needs(V0_10)
    def test_errors_and_messages_pass_in_both_directions(self):
        old = self.old_library()
        for writer, reader in (old, PYTHON_LIBRARY), (PYTHON_LIBRARY, old):
            self.run_with(reader, LOAD_VALUES, self.run_with(writer, DUMP_VALUES))

    @needs(V0_10)
    def test_old_pickles_of_batches_nodes_classes_and_functions_load(self):
        self.run_with(PYTHON_LIBRARY, LOAD_OTHERS, self.run_with(self.old_library(), DUMP_OTHERS))
