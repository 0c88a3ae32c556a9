"""A cluster continues with the full archive of source names that release 0.16 has left."""

import json

from support.cluster import agree, wait_until
from support.machine import needs
from support.programs import DONE, NO, joined
from support.recordings import STAGE, StoredTest, recorded, records
from support.released import V0_16, released_weft

ARCHIVED = 32_000
FILLERS = 33_022


def archived(node):
    return node.info().get("commits", {}).get("archived_names", 0)


class FullArchive(StoredTest):
    """The sources "oldest" and "recent" have sent five records each, and the stage "filler" has all
    other names."""

    @recorded("nodes/archive-*")
    def check_archived_names_resume(self, _):
        node = self.start_nodes(1)[0]
        self.assertEqual(archived(node), ARCHIVED)
        sink = self.recv(node, "--commit-to", self.out, "--follow")
        refused = self.send(node, joined(records(1, 6)), "--name", "recent")
        self.assertIn(b"not the one that was committed", refused.stderr)
        self.send_well(node, joined(records(5, 12)), "--name", "recent")
        self.send_well(node, joined(records(0, 5)), "--name", "oldest")
        self.await_lines(12)
        sink.stop()
        self.assert_settled(records(0, 12))
        forgotten = node.run("forget", "source", "filler", "--all", "-o", "json")
        self.assertEqual(json.loads(forgotten.stdout)["names"], FILLERS)

    @recorded("nodes/archive-*")
    def check_new_name_condenses_the_oldest(self, _):
        node = self.start_nodes(1)[0]
        sink = self.recv(node, "--commit-to", self.out, "--follow")
        self.send_well(node, joined(records(10, 11)), "--name", "new")
        self.assertEqual(archived(node), ARCHIVED + 1)
        self.assertNotIn("archive", node.run("health", text=True).stdout)
        sink.stop()
        node.kill()
        node = self.start_nodes(1)[0]

        refused = self.send(node, joined(records(0, 5)), "--name", "oldest")
        self.assertEqual(refused.returncode, NO)
        self.assertIn(b"finished long ago", refused.stderr)
        self.end_well(self.recv(node, "--commit-to", self.out, "--sources", "oldest,"))
        self.assertEqual(node.json("forget", "source", STAGE, "oldest"),
                         {"stage": STAGE, "name": "oldest"})
        sink = self.recv(node, "--commit-to", self.out, "--follow")
        self.send_well(node, joined(records(11, 12)), "--name", "oldest")
        self.await_lines(12)
        sink.stop()
        self.assert_settled(records(0, 12))


@needs(V0_16)
class RollingUpgrade(StoredTest):
    def start_old(self, number, **start):
        settings = {"node.data_dir": self.data_dir(number), "admin.bind": ""}
        return self.cluster.node(number, weft=released_weft(V0_16), **settings).start(**start)

    @recorded("nodes/archive-0.16")
    def check_new_names_wait_for_the_last_old_node(self, _):
        old, second, third = self.start_old(1), self.start_node(2), self.start_node(3)
        agree([old, second, third], (1, 2, 3))
        self.recv(second, "--commit-to", self.out, "--follow")
        self.send_well(third, joined(records(5, 11)), "--name", "recent")
        self.assertEqual([archived(node) for node in (old, third)], [ARCHIVED] * 2)
        waiting = self.source(third, "--name", "new")
        waiting.write(records(11, 12))
        wait_until("the source names the reason", lambda: "upgrade them" in waiting.said())
        old.stop()
        self.end_input(waiting)
        self.assertEqual(archived(second), ARCHIVED + 1)

        # This node would take the condensed name for a new one.
        old = self.start_old(1)
        wait_until("the old node is reported",
                   lambda: "node 1 takes no part" in third.run("health", text=True).stdout)
        old.kill()
        upgraded = self.start_node(1)
        refused = self.send(upgraded, joined(records(0, 5)), "--name", "oldest")
        self.assertIn(b"finished long ago", refused.stderr)
        self.await_lines(12)

        # The first node has the fingerprint in its snapshot, and the third in a later entry.
        for number, node in ((1, upgraded), (3, third)):
            node.stop()
            downgraded = self.start_old(number, wait=False)
            self.assertNotEqual(downgraded.process.wait(30), DONE)
            self.assertIn('the file "commits"', downgraded.log())
            self.assertEqual(archived(self.start_node(number)), ARCHIVED + 1)
