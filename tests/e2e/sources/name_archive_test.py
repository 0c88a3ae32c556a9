"""Finished source names that the table of names has evicted."""

import concurrent.futures
import hashlib
import json
import os

import weft
from support.files import Files, lines_in
from support.programs import DONE, NO

TABLE_NAMES = 1024
USAGE = 2


class Reruns(Files):
    def archived(self, node):
        return node.info()["commits"].get("archived_names", 0)

    def fill_table(self, node):
        """Finishes enough sources without records to evict all earlier names."""
        client = weft.connect(node.socket)

        def finish(number):
            with client.source("filler", name=f"filler-{number}"):
                pass

        sink = self.recv(node, "--commit-to", self.path("filler"), "--commit-interval", "1ms",
                         "--follow", stage="filler")
        with concurrent.futures.ThreadPoolExecutor(32) as threads:
            list(threads.map(finish, range(TABLE_NAMES)))
        sink.stop()

    def test_an_archived_name_resumes_verifies_its_input_and_can_be_forgotten(self):
        node = self.nodes[1]
        checksum = hashlib.md5(b"a file", usedforsecurity=False).hexdigest()
        names = ["same", "longer", "changed", "forgotten", checksum]
        self.sink(1, None, "--follow")
        for name in names:
            self.send_well(node, f"{name}\n".encode(), "--name", name)
        os.mkdir(self.path("spool"))
        self.path("spool/file", "spooled\n")
        self.send_well(node, b"", "--from", self.path("spool"))
        self.fill_table(node)
        kept = [row["name"] for row in node.info()["commits"]["names"]
                if row["stage"] == self.stage()]
        self.assertEqual(len(kept), 1)
        self.assertTrue(kept[0].endswith("3ef7d15b"), "the spool's name is not disposable")

        self.send_well(node, b"same\n", "--name", "same")
        self.send_well(node, f"{checksum}\n".encode(), "--name", checksum)
        self.send_well(node, b"longer\nmore\n", "--name", "longer")
        refused = self.send(node, b"another\n", "--name", "changed")
        self.assertEqual(refused.returncode, NO)
        self.assertIn(b"not the one that was committed", refused.stderr)
        self.assertEqual(node.json("forget", "source", self.stage(), "forgotten")["records"], 1)
        self.send_well(node, b"anew\n", "--name", "forgotten")
        self.assertCountEqual(lines_in(self.dirs[0]),
                              [line.encode() for line in [*names, "spooled", "more", "anew"]])

        self.assertGreater(self.archived(node), 0)
        self.assertEqual(node.run("forget", "source", "filler").returncode, USAGE)
        self.assertEqual(node.run("forget", "source", "filler", "a", "--all").returncode, USAGE)
        forgotten = node.run("forget", "source", "filler", "--all", "-o", "json")
        self.assertEqual(forgotten.returncode, DONE, forgotten.stderr)
        self.assertEqual(json.loads(forgotten.stdout), {"stage": "filler", "names": TABLE_NAMES})
        self.assertCountEqual([row["name"] for row in node.info()["commits"]["names"]],
                              names + kept)
        self.assertEqual(self.archived(node), 0)
        self.assertEqual(node.run("forget", "source", "filler", "--all").returncode, NO)

    def test_a_listed_job_sees_the_end_of_an_archived_name(self):
        node = self.nodes[0]
        first = self.sink(1, None, "--sources", "a,")
        self.send_well(node, b"once\n", "--name", "a")
        self.end_well(first)
        self.fill_table(node)
        self.assertEqual(self.archived(node), 1)
        self.end_well(self.sink(1, None, "--sources", "a,"))
        self.fails_with(self.sink(1, self.path("new"), "--sources", "a,"), "had already finished")
