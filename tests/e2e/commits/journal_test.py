"""The file `commits` of real nodes: what a commit costs, and what survives a crash or damage."""

import json
import pathlib

from support.cluster import ClusterTest, wait_until
from support.programs import Stories
from support.voters import Voters, commits_of, voters_are

HEADER = b"weft commits 5\n"
SECTOR = 512
SNAPSHOT_HEAD = 32
INCOMPLETE = 'the file "commits" in node.data_dir is incomplete after epoch'


def records_of(node, name):
    return sum(row["records"] for row in commits_of(node).get("names", []) if row["name"] == name)


def bytes_written(node):
    """Returns the bytes that the kernel has charged to the node for writes to a disk, and the bytes
    of its write calls. Only the latter grow on a file system in memory."""
    lines = pathlib.Path(f"/proc/{node.process.pid}/io").read_text(encoding="ascii").splitlines()
    counters = dict(line.split(": ") for line in lines)
    return int(counters["write_bytes"]), int(counters["wchar"])


class Journal(ClusterTest, Stories, Voters):
    def file(self, number):
        return pathlib.Path(self.data_dir(number), "commits")

    def snapshot(self, number):
        data = self.file(number).read_bytes().decode("latin-1")
        return json.JSONDecoder().raw_decode(data, len(HEADER) + SNAPSHOT_HEAD)[0]

    def test_a_small_commit_writes_at_most_8_kib_in_a_cluster_that_remembers_much(self):
        node = self.start_node(1)
        self.commit_record(node, b"first", "--name", "first")
        node.stop()
        node = self.start_node(1)
        self.commit_record(node, b"second")  # The first write after a start is a snapshot.
        node.stop()
        state = self.snapshot(1)
        state["names"] = [{**state["names"][0], "name": f"export-{n}.csv"} for n in range(1000)]
        state["place"] = {f"the-nightly-export-of-day-{n}": state["place"][self.stage()]
                          for n in range(250)}
        self.file(1).write_text(json.dumps(state), encoding="ascii")
        node = self.start_node(1)
        self.recv(node, "--commit-to", self.path("out"), "--commit-interval", "10ms")
        source = self.source(node)

        def commit(count):
            for _ in range(count):
                before = len(list(pathlib.Path(self.path("out")).glob("[!.]*")))
                source.write([b"reading"])
                wait_until("the record is committed", lambda before=before: len(
                    list(pathlib.Path(self.path("out")).glob("[!.]*"))) > before, every=0.01,
                    quiet=True)

        commit(2)
        before = bytes_written(node)
        commit(20)
        for then, now in zip(before, bytes_written(node)):
            self.assertLessEqual(now - then, 20 * 8192)
        self.assertEqual(len(commits_of(node)["names"]), 1000)

    def test_a_crash_and_a_clean_stop_both_leave_a_complete_journal(self):
        node = self.start_node(1)
        self.commit_record(node, b"first", "--name", "first")
        node.kill()
        self.assertTrue(self.file(1).read_bytes().startswith(HEADER))
        self.start_node(1).stop()
        self.assertTrue(self.file(1).read_bytes().startswith(HEADER))
        node = self.start_node(1)
        self.commit_record(node, b"second", "--name", "second")
        self.assertEqual((records_of(node, "first"), records_of(node, "second")), (1, 1))
        self.assertNotIn(INCOMPLETE, node.log())

    def test_a_voter_with_a_gap_in_its_journal_returns_with_another_disk_id(self):
        """A copy has such a gap if the node writes two entries while the file is being read."""
        nodes = self.start_nodes(3)
        self.commit_record(nodes[0], b"first", "--name", "first")
        voters_are(nodes, 1, 2, 3)
        self.commit_record(nodes[2], b"second", "--name", "second")
        self.commit_record(nodes[2], b"third", "--name", "third")
        disk = json.loads(nodes[2].get("weft:epochs"))["disk"]
        nodes[2].kill()
        data = bytearray(self.file(3).read_bytes())
        file_id = data[len(HEADER) + 8:len(HEADER) + 16]
        entries = [at for at in range(SECTOR, len(data), SECTOR)
                   if data[at + 8:at + 16] == file_id]
        data[entries[-2]:entries[-1]] = bytes(entries[-1] - entries[-2])
        self.file(3).write_bytes(data)

        nodes[2] = self.start_node(3)
        wait_until("the damage is reported", lambda: INCOMPLETE in nodes[2].log())
        published = wait_until("the disk id is published", lambda: nodes[2].get("weft:epochs"))
        self.assertNotEqual(json.loads(published)["disk"], disk)
        self.commit_record(nodes[2], b"fourth")
        voters_are(nodes, 1, 2, 3)
        self.assertEqual(records_of(nodes[2], "third"), 1)
