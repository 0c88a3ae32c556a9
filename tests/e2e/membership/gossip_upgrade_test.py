"""Gossip during a rolling upgrade from release 0.8, which lacks compact digests, and a rollback."""

from support.cluster import WEFT, ClusterTest, Node, agree, wait_until
from support.machine import needs
from support.released import V0_8, released_weft


def syns_received(node: Node) -> int:
    return int(node.info()["gossip"]["syns_received"]["v1"])


def rejected(node: Node) -> int:
    dropped = node.info()["gossip"]["dropped"]
    return int(dropped["type"] + dropped["digest"])


@needs(V0_8)
class GossipUpgrade(ClusterTest):
    def check_gossip(self, nodes: list[Node], newest: Node, strays_max: int) -> None:
        agree(nodes, (1, 2, 3))
        newest.set("home", newest.dir)
        wait_until("all nodes have the entry",
                   lambda: all(node.get("home", newest.number) == newest.dir for node in nodes))
        self.assertLessEqual(rejected(newest), strays_max)
        before = list(map(rejected, nodes))
        enough = syns_received(newest) + 16
        wait_until("several rounds have passed", lambda: syns_received(newest) >= enough)
        self.assertEqual(list(map(rejected, nodes)), before)

    def test_node_that_is_known_to_be_old_gets_no_compact_digest(self) -> None:
        old = released_weft(V0_8)
        settings = {"admin.bind": "", "security.key_file": self.key_file()}
        nodes = self.start_nodes(3, weft=old, **settings)
        for program in WEFT, old:
            for i, node in enumerate(nodes):
                settings["gossip.bind"] = node.gossip_addr()
                self.assertEqual(node.stop(), 0)
                nodes[i] = self.start_node(node.number, weft=program, **settings)
                # Each new node may send one compact Syn before it learns of a rollback.
                self.check_gossip(nodes, nodes[i], len(nodes) - 1 - i if program == old else 0)
                if program == WEFT:
                    self.assertEqual(list(map(rejected, nodes)), [0, 0, 0])
