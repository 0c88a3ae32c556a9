"""Batches and pipes at the limit of their directory, and on a full disk: the sink detaches until
there is room, and each record counts once."""

import contextlib
import os

from support.batches import BusyWorker
from support.c_programs import CLIENT
from support.cluster import wait_until
from support.disks import on_small_disk
from support.files import lines_in
from support.machine import needs
from support.pipes import Piped
from support.programs import lines_of

PART_BYTES = 20_000
MAX_BYTES = 50_000
PARTS_MAX = 30


def size_of(directory):
    size = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                size += os.path.getsize(os.path.join(folder, name))
    return size


class Room(Piped):
    """The program is at node 1, and the source at node 3."""

    def setUp(self):
        super().setUp()
        self.sent = []

    def says(self, text):
        return any(text in status for status in self.status(1))

    def committed(self):
        """Records of the source "parts"."""
        names = self.nodes[2].info().get("commits", {}).get("names", ())
        return sum(row["records"] for row in names if row["name"] == "parts")

    def send_part(self, source):
        lines = [b"%096d" % (len(self.sent) + n) for n in range(PART_BYTES // 100)]
        self.sent += lines
        source.write(lines)

    def send_until(self, text, source=None):
        """Each part is in an epoch of its own. Returns the source, which goes on."""
        source = source or self.source(self.nodes[2], "--name", "parts")
        for _ in range(PARTS_MAX):
            self.send_part(source)
            wait_until("a part is committed, or waits",
                       lambda: self.committed() == len(self.sent) or self.says(text))
            if self.says(text):
                return source
        raise AssertionError(f"no status has {text}")


class RoomOfBatches(Room, BusyWorker):
    def results(self):
        with open(self.path("results"), "rb") as f:
            return lines_of(f.read())

    def check_end(self, source, program, others=()):
        self.end_input(source)
        self.assertEqual(program.wait(60), 0)
        self.assertEqual(sorted([*self.results(), *others]), sorted(self.sent))
        self.assertEqual(self.status(1), [])

    def test_source_waits_at_the_limit(self):
        """A source without a name has ended before, and still counts."""
        program = self.start(2, MAX_BYTES, self.path("batches"))
        self.send_well(self.nodes[1], b"first\n")
        source = self.send_until("the sink is detached, because its unprocessed batches have "
                                 "reached the limit of")
        self.send_part(source)
        wait_until("the source's node says why", lambda: b"waiting for a new sink: the sink on node"
                   in self.nodes[2].run("info").stdout)
        wait_until("the stage names the limit",
                   lambda: b"have reached the limit of" in self.nodes[2].run("stages").stdout)
        self.assertLessEqual(size_of(self.path("batches")), MAX_BYTES + PART_BYTES)
        self.go_on()
        self.sent.append(b"first")
        self.check_end(source, program)

    def test_other_sink_gets_the_keys(self):
        program = self.start(1, MAX_BYTES // 2, self.path("batches"))
        other = self.recv(self.nodes[1], "--commit-to", self.dirs[1])
        self.placed(1, 2)
        source = self.send_until("the sink is detached")
        self.send_part(source)
        self.end_input(source, other)
        self.go_on()
        self.check_end(source, program, lines_in(self.dirs[1]))

    def test_batch_above_the_limit_passes(self):
        program = self.start(1, 1, self.path("batches"))
        source = self.send_until("the sink is detached")
        self.go_on()
        self.check_end(source, program)

    @needs("namespaces")
    def test_source_waits_for_a_full_disk(self):
        """The sink goes on when another file is removed, while the program is still busy."""
        disk = self.path("disk")
        program = self.start(1, 2**30, f"{disk}/batches", on_small_disk(disk, MAX_BYTES))
        source = self.send_until("the sink is detached, because the disk that holds "
                                 f"{disk}/batches is full")
        os.unlink(f"/proc/{program.pid}/root{disk}/filler")
        wait_until("all is committed", lambda: self.committed() == len(self.sent), timeout=90)
        self.go_on()
        self.check_end(source, program)

    def test_status_is_reported_to_a_node_that_restarts(self):
        self.start(1, 1, self.path("batches"))
        self.send_until("the sink is detached")
        self.nodes[0].restart()
        wait_until("the node has the status", lambda: self.says("the sink is detached"))


class RoomOfBatchesOfC(RoomOfBatches):
    is_release_check = True
    command = [CLIENT, "batches"]


class RoomOfPipes(Room):
    def check_end(self, source, pipe):
        sink = self.sink(2, self.dirs[0])
        self.end_input(source, pipe, sink)
        self.assertEqual(sorted(self.lines()), self.sent)

    def test_output_for_a_stage_without_sinks_is_limited(self):
        max_bytes = 3 * (PART_BYTES + 1000)
        pipe = self.pipe(1, "cat", flags=["--max-bytes", str(max_bytes)])
        source = self.send_until(
            f"cat is paused, because its unsent output for {self.stage()}.out has reached 20.5 "
            "KiB, a third of")
        self.send_until("the sink is detached", source)
        self.assertLessEqual(size_of(self.path("pipe1")), max_bytes + PART_BYTES)
        self.check_end(source, pipe)

    def test_pipe_says_that_it_may_have_missed_an_end(self):
        self.pipe(1, "cat", flags=["--max-bytes", str(3 * (PART_BYTES + 1000))])
        source = self.send_until("the sink is detached")
        source.process.kill()
        self.nodes[2].kill()
        self.sink(2, self.dirs[0])
        wait_until("it says so", lambda: self.says("finished while the sink was detached"), 60)

    @needs("namespaces")
    def test_program_runs_again_when_the_disk_has_room(self):
        disk = self.path("pipe1")
        launcher = on_small_disk(disk, PART_BYTES * 3 // 2)
        node = self.nodes[0]
        command, node.command = node.command, lambda *args: [*launcher, *command(*args)]
        pipe = self.pipe(1, "cat")
        node.command = command
        source = self.send_until("cannot write the output of cat: No space left on device; "
                                 "retrying")
        os.unlink(f"/proc/{pipe.process.pid}/root{disk}/filler")
        self.check_end(source, pipe)
