"""`weft pipe` continues in the directories that earlier releases have left."""

import pathlib

from support.cluster import wait_until
from support.files import lines_in
from support.programs import DONE, NO, Program, joined
from support.recordings import STAGE, StoredTest, recorded, records


class Pipes(StoredTest):
    usual_seconds = 20

    def sink(self, node):
        sink = self.recv(node, "--commit-to", self.out, stage="piped")
        self.sinks_on(node, [node], "piped", key="weft:commits")
        return sink

    def pipe(self, node, *args):
        return Program(self, node, "pipe", STAGE, "piped", "--dir", self.path("pipe"), *args)

    def failed(self):
        return sorted(pathlib.Path(self.path("pipe")).glob("failed/*"))

    def listed_job(self, node, **inputs):
        """Runs the job of the sources "a" and "b", and returns the exit codes of pipe and sink."""
        sink = self.sink(node)
        pipe = self.pipe(node, "--sources", "a,b", "--max-failures", "1", "--", "cat")
        for name, lines in inputs.items():
            self.send_well(node, joined(lines), "--name", name)
        codes = pipe.wait(), sink.wait()
        wait_until("the sink has detached", lambda: "piped" not in (node.get("weft:commits") or ""))
        return codes

    @recorded("pipes/blocked-*")
    def check_waiting_output_and_input_are_passed_on(self, _):
        """Records 10 to 19 wait as output, so the new program must not see them."""
        node = self.start_node(1)
        sink, pipe = self.sink(node), self.pipe(node, "--", "tr", "a-z", "A-Z")
        self.send_well(node, joined(records(0, 40)), "--name", "import")
        self.end_well(pipe, sink)
        self.assert_settled(records(0, 20) + [record.upper() for record in records(20, 40)])

    @recorded("pipes/blocked-*")
    def check_blocking_input_is_set_aside(self, _):
        node = self.start_node(1)
        sink, pipe = self.sink(node), self.pipe(node, "--max-failures", "1", "--", "false")
        self.send_well(node, joined(records(0, 30)), "--name", "import")
        self.assertEqual(pipe.wait(), NO, pipe.said())
        self.fails_with(sink, "the output is incomplete")
        self.assertEqual(lines_in(self.out), records(0, 20))
        self.assertEqual(b"".join(path.read_bytes() for path in self.failed()),
                         joined(records(20, 30)))

    @recorded("pipes/begun-*")
    def check_job_that_has_set_input_aside_stays_incomplete(self, _):
        node = self.start_node(1)
        self.assertEqual(self.listed_job(node, b=records(0, 10)), (NO, NO))
        self.assertEqual(self.listed_job(node), (NO, NO))
        self.assertEqual(lines_in(self.out), records(0, 10))
        self.assertEqual([path.read_bytes() for path in self.failed()], [joined(records(25, 26))])

    @recorded("pipes/failed-*")
    def check_retry_fails_until_the_failed_input_is_removed(self, _):
        node = self.start_node(1)
        self.assertEqual(self.listed_job(node), (NO, NO))
        (failed,) = self.failed()
        self.assertEqual(failed.read_bytes(), joined(records(25, 26)))
        failed.unlink()
        self.assertEqual(self.listed_job(node), (DONE, DONE))
        self.assertEqual(lines_in(self.out), records(0, 10))
