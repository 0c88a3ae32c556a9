"""`weft pipe` with stage names that resemble hidden files or each other."""

import os

from support.cluster import wait_until
from support.pipes import OneNode
from support.programs import Program


class StageNames(OneNode):
    def pipe_of(self, stage, *args):
        return Program(self, self.nodes[0], "pipe", stage, self.stage() + ".out",
                       "--dir", self.path("pipe"), *args)

    def leaves_a_batch(self, stage):
        pipe = self.pipe_of(stage, "--follow", "--", "false")
        self.send_well(self.nodes[0], b"kept\n", stage=stage)
        wait_until("the program has failed", lambda: "retrying" in pipe.said())
        pipe.end()

    def test_directory_of_a_stage_with_a_similar_name_is_refused(self):
        for own, other in (("logs-2", "logs"), (".logs", "logs"), ("log", ".log")):
            with self.subTest(own=own):
                self.leaves_a_batch(own)
                pipe = self.pipe_of(other, "--", "cat")
                self.fails_with(pipe, "is a batch of another stage")
                os.rename(self.path("pipe"), self.path("pipe-of-" + own))

    def test_stage_with_a_leading_dot_resumes_and_reports_what_it_sets_aside(self):
        self.output()
        self.leaves_a_batch(".logs")
        pipe = self.pipe_of(".logs", "--follow", "--max-failures", "1", "--", "grep", "kept")
        wait_until("the batch is passed on", lambda: self.lines() == [b"kept"])
        self.send_well(self.nodes[0], b"bad\n", stage=".logs")
        wait_until("the input is set aside", lambda: "set aside 1" in pipe.said())
        pipe.end()
        pipe = self.pipe_of(".logs", "--follow", "--", "cat")
        wait_until("the file is reported", lambda: "holds 1 file of records" in pipe.said())
