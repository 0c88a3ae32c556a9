"""A job whose sink commits the lines of its sources to a directory."""

import os

from support.cluster import ClusterTest, wait_until
from support.files import lines_in
from support.programs import DONE, FAST, Program, Stories, joined


class JobTest(ClusterTest, Stories):
    """The sink runs on `node` and writes to `out`. The sources run on `sender`."""

    def setUp(self) -> None:
        super().setUp()
        self.start_cluster()
        self.out = self.path("out")

    def start_cluster(self) -> None:
        self.node = self.sender = self.start_node(1, **FAST)

    def stored(self) -> list[bytes]:
        return lines_in(self.out) if os.path.isdir(self.out) else []

    def begin(self, line: bytes, *flags: str) -> Program:
        """Starts a source, and waits until its first line is in the output."""
        source = self.source(self.sender, *flags)
        source.write([line])
        wait_until("the line is stored", lambda: line in self.stored())
        return source

    def complete(self, name: str, *lines: bytes) -> None:
        self.send_well(self.sender, joined(lines), "--name", name)

    def forget(self, name: str) -> None:
        result = self.sender.run("forget", "source", self.stage(), name)
        self.assertEqual(result.returncode, DONE, result.stderr)
