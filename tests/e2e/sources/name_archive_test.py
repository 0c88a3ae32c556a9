"""Finished source names that the table of names has evicted."""

import concurrent.futures
import hashlib
import json
import os

import weft
from support.cluster import agree, wait_until
from support.files import Files, lines_in
from support.machine import needs
from support.programs import DONE, NO
from support.released import V0_16, released_weft

TABLE_NAMES = 1024
USAGE = 2


class Archive(Files):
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


class Reruns(Archive):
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
        self.fails_with(self.sink(2, None, "--sources", "a,"), "had already finished")


@needs(V0_16)
class EarlierRelease(Archive):
    def old_node(self, number):
        return self.cluster.node(number, weft=released_weft(V0_16), **{
            **self.settings, "node.data_dir": self.data_dir(number), "admin.bind": ""})

    def check_refused_by_old_node(self, number):
        node = self.old_node(number).start(wait=False)
        self.assertNotEqual(node.process.wait(30), DONE)
        self.assertIn('the file "commits"', node.log())

    def test_a_node_that_missed_the_first_archived_name_takes_no_part_until_it_is_upgraded(self):
        self.nodes[0].stop()
        old = self.old_node(1).start()
        _, second, third = self.nodes
        agree([old, second, third], (1, 2, 3))
        self.sink(2, None, "--follow")
        self.send_well(old, b"once\n", "--name", "import")
        old.kill()
        agree([second, third], (2, 3))
        self.fill_table(second)
        self.assertEqual(self.archived(second), 1)

        old = self.old_node(1).start()
        wait_until("the old node is reported",
                   lambda: "node 1 takes no part" in third.run("health", text=True).stdout)
        waiting = self.send(old, b"once\n", "--name", "import", "--timeout", "4s")
        self.assertNotEqual(waiting.returncode, DONE)
        self.send_well(third, b"once\nlater\n", "--name", "import")
        old.kill()
        upgraded = self.start_node(1, **self.settings)
        self.send_well(upgraded, b"once\nlater\n", "--name", "import")
        self.assertEqual(lines_in(self.dirs[1]), [b"once", b"later"])

        # The first node has the archive in its snapshot, and the third in its journal's entries.
        for number, node in ((1, upgraded), (3, third)):
            node.stop()
            self.check_refused_by_old_node(number)
            self.assertEqual(self.archived(self.start_node(number, **self.settings)), 1)
