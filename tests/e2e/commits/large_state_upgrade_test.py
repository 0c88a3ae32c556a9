"""Abridged states and tombstones in a cluster that also has nodes of release 0.8."""

import os
import pathlib

from support.cluster import WEFT, ClusterTest, agree, wait_until
from support.files import lines_in
from support.programs import DONE, FAST, Stories, joined
from support.released import V0_8, released_weft
from support.voters import voters_are

# A state with more than 64 entries is abridged.
NAMES = [f"export-{i}" for i in range(66)]


class LargeState(ClusterTest, Stories):
    """Three voters, of which the running one with the lowest number leads."""

    release = V0_8
    usual_seconds = 20

    def setUp(self) -> None:
        super().setUp()
        self.nodes = {}
        self.inputs = {name: [] for name in NAMES}
        self.out, self.job = self.path("out"), self.path("job")

    def start(self, number: int, weft: str) -> None:
        self.nodes[number] = self.start_node(
            number, weft=weft, **FAST, **{"checkpoint.expect": 3, "admin.bind": ""})

    def extend(self, number: int, names: list[str]) -> None:
        """Sends the whole input of each name again, with one more line. A node with an outdated
        table of names would repeat the earlier lines."""
        node = self.nodes[number]
        sink = self.recv(node, "--commit-to", self.out, "--follow")
        sources = [self.source(node, "--name", name) for name in names]
        for name, source in zip(names, sources):
            lines = self.inputs[name]
            lines.append(f"{name} {len(lines)}".encode())
            source.write(lines)
            source.stdin.close()
        self.end_well(*sources)
        sent = [line for lines in self.inputs.values() for line in lines]
        wait_until("all lines are published",
                   lambda: os.path.isdir(self.out) and set(lines_in(self.out)) >= set(sent))
        sink.stop()
        self.assertCountEqual(lines_in(self.out), sent)

    def replace(self, number: int, weft: str) -> None:
        """Kills a node, commits without it, and has its successor resume the same name."""
        self.nodes.pop(number).kill()
        self.extend(max(self.nodes), [NAMES[number]])
        self.start(number, weft)
        voters_are(self.nodes.values(), 1, 2, 3)
        self.extend(number, [NAMES[number]])

    def finish(self, name: str, line: bytes) -> None:
        self.send_well(self.nodes[1], joined([line]), "--name", name, stage="job")

    def job_remembers(self, text: str) -> None:
        path = pathlib.Path(self.job, ".weft", ".job.sources")
        wait_until(f"the job remembers {text}", lambda: path.exists() and path.read_text() == text)

    def test_names_and_a_tombstone_survive_elections_an_upgrade_and_a_rollback(self) -> None:
        old = released_weft(self.release)
        job_flags = ("--commit-to", self.job, "--sources", "a,b")
        for number, weft in ((1, old), (2, WEFT), (3, old)):
            self.start(number, weft)
        agree(self.nodes.values(), (1, 2, 3))
        self.extend(2, NAMES[::2])
        self.extend(3, NAMES[1::2])
        voters_are(self.nodes.values(), 1, 2, 3)

        # Node 1 returns as a lagging leader, with one voter of each release.
        self.replace(1, WEFT)
        self.replace(3, WEFT)

        sink = self.recv(self.nodes[2], *job_flags, stage="job")
        self.finish("a", b"a1")
        self.job_remembers("a+,b")
        sink.kill()
        result = self.nodes[1].run("forget", "source", "job", "a")
        self.assertEqual(result.returncode, DONE, result.stderr)

        # After the rollback, node 2 can get the tombstone only from release 0.8.
        for number in (1, 2, 3):
            self.replace(number, old)
        self.replace(2, WEFT)
        sink = self.recv(self.nodes[2], *job_flags, stage="job")
        self.finish("b", b"b1")
        self.job_remembers("a,b+")
        self.finish("a", b"a2")
        self.end_well(sink)
        self.assertCountEqual(lines_in(self.job), [b"a1", b"a2", b"b1"])
        self.extend(1, NAMES[-3:])
