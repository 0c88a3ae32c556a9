"""A node of a release before 0.16 never becomes a member, whichever side starts first."""

import pathlib

from support.cluster import LIMIT_S, ClusterTest, agree, live, wait_until
from support.machine import needs
from support.released import V0_16, released_weft


@needs(V0_16)
class OldRelease(ClusterTest):
    version = "0.15.0"

    def old_weft(self):
        """Nodes refuse a member by the version that it publishes, so no older build is needed."""
        program = pathlib.Path(released_weft(V0_16)).read_bytes()
        self.assertIn(b"0.16.0\0", program)
        return self.path("weft-old", program.replace(b"0.16.0\0", f"{self.version}\0".encode()),
                         mode=0o700)

    def sentence(self, number):
        return f"node {number} (n{number}) runs Weft {self.version}, which cannot work with Weft 0."

    def start_refused(self):
        nodes = self.start_nodes(2)
        old = self.start_node(3, weft=self.old_weft())
        for node in nodes:
            wait_until("the refusal is logged", lambda n=node: self.sentence(3) in n.log())
        return nodes, old

    def test_new_node_exits_instead_of_joining_an_old_cluster(self):
        old = self.start_node(1, weft=self.old_weft())
        new = self.cluster.node(2, **{"node.data_dir": self.data_dir(2)}).start(wait=False)
        self.assertEqual(new.process.wait(LIMIT_S), 1, new.log())
        self.assertEqual(new.log().count(self.sentence(1)), 1, new.log())
        self.assertNotEqual(old.members().get("2", {}).get("state"), "active")

    def test_new_node_waits_for_an_old_member_that_answers_later_than_the_seed(self):
        seed = self.start_node(1, weft=released_weft(V0_16))
        old = self.start_node(2, weft=self.old_weft())
        agree([seed, old], [1, 2])
        old.freeze()
        new = self.start_node(3, seeds=[seed.gossip_addr()], **{"gossip.interval": "2s"})
        wait_until("the seed is live", lambda: 1 in live(new.members()))
        old.thaw()
        self.assertEqual(new.process.wait(LIMIT_S), 1, new.log())
        self.assertIn(self.sentence(2), new.log())

    def test_upgrade_proceeds_only_if_the_previous_release_refuses_the_old_node_too(self):
        previous = self.start_node(1, weft=released_weft(V0_16))
        old = self.start_node(2, weft=self.old_weft())
        agree([previous, old], [1, 2])
        new = self.cluster.node(3).start(wait=False)
        self.assertEqual(new.process.wait(LIMIT_S), 1, new.log())

        old.kill()
        self.version = "0.14.0"
        self.start_node(2, weft=self.old_weft())
        wait_until("the old node is refused", lambda: self.sentence(2) in previous.log())
        new = self.start_node(3)
        agree([previous, new], [1, 3])
        wait_until("the new node refuses it too", lambda: new.members()["2"]["state"] == "refused")

    def test_old_node_gets_no_records_and_is_told_why(self):
        nodes, old = self.start_refused()
        self.assertEqual(nodes[0].members()["3"]["state"], "refused")
        health = nodes[0].run("health")
        self.assertEqual(health.returncode, 0)
        self.assertIn("with 2 live members; " + self.sentence(3), health.stdout.decode())
        wait_until("the old node is told", lambda: "needs Weft 0.16 or later" in old.log())

        self.spawn(old, "recv", "words")
        wait_until("the old sink is published", lambda: nodes[0].get("weft:sinks", node=3))
        sink = self.spawn(nodes[1], "recv", "words")
        lines = b"".join(b"%d\n" % i for i in range(1000))
        self.assertEqual(nodes[0].run("send", "words", input=lines).returncode, 0)
        self.assertEqual(sink.communicate(timeout=LIMIT_S)[0], lines)

    def test_old_node_prevents_no_restart_and_joins_when_it_is_upgraded(self):
        nodes, old = self.start_refused()
        nodes[1].stop()
        nodes[1].start()
        agree(nodes, [1, 2])
        old.kill()
        agree([*nodes, self.start_node(3)], [1, 2, 3])
