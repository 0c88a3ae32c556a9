"""`weft pipe` when its batches end with an error."""

import pathlib

from support.cluster import wait_until
from support.pipes import OneNode
from support.programs import NO


class InputErrors(OneNode):
    def test_output_of_earlier_batches_is_committed_before_the_pipe_exits(self):
        pipe = self.pipe(1, "false", flags=["--follow"])
        self.feed(b"intact\n")
        self.feed(b"damaged\n")
        batches = pathlib.Path(self.path("pipe1/in"))
        wait_until("both batches are waiting", lambda: len(list(batches.glob("[!.]*"))) == 2)
        pipe.end()
        max(batches.glob("[!.]*")).write_bytes(b"not a batch")
        pipe = self.pipe(1, "cat", flags=["--follow"])
        self.says(pipe, "is damaged")
        self.output()
        self.assertEqual(pipe.wait(), NO)
        self.arrives(b"intact")
        self.assertEqual(list(pathlib.Path(self.path("pipe1/out")).glob("*0000*")), [])
