"""Python calls that are forgotten, repeated or cancelled lose and duplicate nothing unnoticed."""

import os
import subprocess
import sys
import unittest

from support import ROOT
from support.cluster import ClusterTest

SOURCES = os.path.join(ROOT, "clients", "python", "src")
sys.path.insert(0, SOURCES)
import weft  # noqa: E402
import weft.aio  # noqa: E402

WAIT_S = 60


class PythonCalls(ClusterTest):
    def setUp(self):
        super().setUp()
        self.daemon = self.cluster.node(1, **{"node.data_dir": self.path("data")}).start()
        self.node = weft.connect(self.daemon.socket)

    def test_source_warns_once_if_it_is_never_closed(self):
        self.spawn(self.daemon, "recv", "notes", "--follow", stdout=subprocess.DEVNULL,
                   stderr=subprocess.DEVNULL)
        start = ("import asyncio, atexit, gc, os, sys, threading, time, weft, weft.aio\n"
                 "def opened():\n"
                 "    source = weft.connect().source('notes')\n"
                 "    source.send_many(['a', 'b'])\n"
                 "    return source\n"
                 "async def forget():\n"
                 "    await (await weft.aio.connect()).source('notes').send_many(['a', 'b'])\n")
        for program, warnings in (
                ("source = opened()", 1),
                ("cycle = [opened()]; cycle.append(cycle); del cycle", 1),
                ("threading.Thread(target=lambda s: time.sleep(999), args=(opened(),), "
                 "daemon=True).start()", 1),
                ("asyncio.run(forget())", 1),
                ("source = weft.connect().source('notes')", 0),
                ("atexit.register(lambda: source.close()); source = opened()", 0),
                ("source = opened()\nif os.fork(): os.wait(); source.close()", 0),
                ("try:\n    with opened(): raise KeyError\nexcept KeyError: pass", 0)):
            with self.subTest(program):
                errors = subprocess.run(
                    [sys.executable, "-B", "-c", start + program], stderr=subprocess.PIPE,
                    env={**os.environ, "PYTHONPATH": SOURCES, "WEFT_NODE_SOCKET": self.node.path},
                    text=True, check=True, timeout=WAIT_S).stderr
                self.assertEqual(errors.count(
                    "RuntimeWarning: a source of stage notes was never closed, so records may "
                    "have been dropped (it had accepted 2)"), warnings, errors)
                self.assertNotIn("Traceback", errors)


if __name__ == "__main__":
    unittest.main()
