"""A signal handler may close Python batches, whichever line of the library it interrupts."""

import os
import subprocess
import sys

from support import PYTHON_LIBRARY
from support.cluster import ClusterTest

# A trace function stands in for the handler, because it also runs on the interrupted thread.
PROGRAM = r"""
import faulthandler, itertools, os, shutil, sys, weft
node, directory = weft.connect(sys.argv[1]), sys.argv[2]
faulthandler.dump_traceback_later(100, exit=True)
with node.batches("s", directory, None, 0, 30, partition=(0, 1)) as batches:
    for record in (b"one", b"two"):
        with node.source("s", timeout=30) as source:
            source.send(record)
seen = set()
for attempt in itertools.count():
    copy = shutil.copytree(directory, f"{directory}.{attempt}")
    batches = node.batches("s", copy, lambda: stored[-1], 0, 30, partition=(0, 1))
    interrupted, stored = [], [0]

    def handler(frame, event, _):
        place = frame.f_code.co_filename, frame.f_code.co_name
        if not interrupted and event == "return" and place not in seen:
            interrupted.append(place)
            seen.add(place)
            batches.close()
        return handler

    sys.settrace(handler)
    try:
        for record in (b"one", b"two"):
            batch = next(batches)
            assert list(batch) == [record]
            stored.append(batch.number)
        batches.close()
    except weft.WeftError as error:
        assert interrupted and str(error) == "these batches are closed", error
    sys.settrace(None)
    if not interrupted:
        break
print(*{name for _, name in seen})
"""


class Closing(ClusterTest):
    def test_close_returns_at_the_end_of_every_function(self):
        (node,) = self.start_nodes(1)
        result = subprocess.run(
            [sys.executable, "-B", "-c", PROGRAM, node.socket, self.path("batches")], text=True,
            env={**os.environ, "PYTHONPATH": PYTHON_LIBRARY},
            capture_output=True, timeout=120, check=False)
        self.assertEqual((result.returncode, result.stderr), (0, ""))
        # The signal must have arrived in these functions, which lie between the library's calls.
        self.assertLessEqual({"<lambda>", "finish", "take_events", "close"},
                             set(result.stdout.split()))
