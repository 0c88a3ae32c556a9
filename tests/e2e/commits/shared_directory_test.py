"""A sink succeeds only if no other sink has left a committed file hidden in its directory."""

import fcntl
import pathlib

from support.cluster import ClusterTest, wait_until
from support.files import lines_in
from support.programs import FAST, Stories


class FileOfAnotherSink(ClusterTest, Stories):
    def setUp(self):
        """Names the file that a sink of node 2 leaves if it stops after voting for a commit."""
        super().setUp()
        self.node = self.start_node(1, **FAST)
        self.out = pathlib.Path(self.path("out"))
        self.survivor = self.sink()
        self.send_well(self.node, b"own\n", "--name", "a")
        wait_until("the commit has a marker", lambda: any(self.out.glob(".weft/.*.latest")))
        (marker,) = self.out.glob(".weft/.*.latest")
        self.left = marker.with_name("-2.".join(marker.stem.rsplit("-1.", 1)))

    def sink(self):
        return self.recv(self.node, "--commit-to", str(self.out), "--sources", "a,b")

    def test_file_of_a_crashed_sink_is_published(self):
        self.left.write_bytes(b"left\n")
        self.send_well(self.node, b"", "--name", "b")
        self.end_well(self.survivor)
        self.assertEqual(lines_in(self.out), [b"own", b"left"])

    def test_file_of_a_frozen_sink_fails_the_job_until_it_is_unlocked(self):
        with self.left.open("wb", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.write(b"left\n")
            self.send_well(self.node, b"", "--name", "b")
            self.fails_with(self.survivor, self.left.name + " is still unfinished")
        self.end_well(self.sink())
        self.assertEqual(lines_in(self.out), [b"own", b"left"])
