"""Networks that drop IP fragments, and clusters of released and new nodes."""

import base64
import os

from support.cluster import agree, wait_until
from support.hosts import HostsTest
from support.machine import needs
from support.released import V0_1, released_weft

KEYS = 60


def text(size):
    """As long as that, and hard to compress."""
    return base64.b64encode(os.urandom(size))[:size].decode()


class Packets(HostsTest):
    def setUp(self):
        super().setUp()
        for i in self.hosts.names:
            self.hosts.drop_fragments(i)

    def write_keys(self, node):
        values = {f"key{i}": text(7000 if i % 10 == 0 else 300) for i in range(KEYS)}
        for key, value in values.items():
            node.set(key, value)
        return values

    def knows(self, node, owner, values):
        rows = node.json("kv", "ls", "key", "--node", str(owner))
        return {row["key"]: row["value"] for row in rows} == values

    def join(self, i, **settings):
        self.hosts.add(i)
        self.hosts.drop_fragments(i)
        return self.node(i, **settings)

    def test_a_node_that_joins_learns_all(self):
        values = self.write_keys(self.nodes[1])
        late = self.join(4)
        agree([*self.nodes, late], [1, 2, 3, 4])
        wait_until("it has all keys", lambda: self.knows(late, 2, values))
        for node in [*self.nodes, late]:
            self.assertEqual(node.info()["gossip"]["dropped"]["part"], 0)

    @needs(V0_1)
    def test_beside_a_released_node_too(self):
        self.join(5, weft=released_weft(V0_1))
        values = self.write_keys(self.nodes[1])
        late = self.join(4)
        agree([*self.nodes, late], [1, 2, 3, 4, 5])
        wait_until("it has all keys", lambda: self.knows(late, 2, values))


class Upgrade(HostsTest):
    """One cluster, while its nodes are upgraded one after another."""

    def replace(self, number, **settings):
        self.nodes[number - 1].stop()
        self.nodes[number - 1] = self.node(number, **settings)
        agree(self.nodes, [1, 2, 3])
        for node in self.nodes:
            node.set("über", str(node.number))
            node.set("large", text(5000))
        for reader in self.nodes:
            for node in self.nodes:
                value = str(node.number)
                wait_until(
                    f"node {reader.number} reads a key of node {node.number}",
                    lambda r=reader, n=node, v=value: r.get("über", n.number) == v,
                    quiet=True,
                )

    def shows_versions(self):
        """Every node shows which nodes are upgraded, whatever its own version."""
        versions = {str(node.number): node.json("version")["version"] for node in self.nodes}
        for reader in self.nodes:
            wait_until(
                f"node {reader.number} shows the versions {versions}",
                lambda r=reader: {i: m["version"] for i, m in r.members().items()} == versions,
                quiet=True,
            )
        return set(versions.values())

    def send(self, source, sink):
        """Records cross, and a checkpoint commits."""
        taken = sink.spawn("recv", "words", "--timeout", "30s")
        sent = source.run("send", "words", "--timeout", "30s", input=b"a\nb\nc\n")
        self.assertEqual(sent.returncode, 0, sent.stderr)
        self.assertEqual(taken.communicate(timeout=30)[0], b"a\nb\nc\n")
        self.assertEqual(source.run("barrier").returncode, 0)

    @needs(V0_1)
    def test_nodes_are_upgraded_one_after_another(self):
        for number in (1, 2, 3):
            self.replace(number, weft=released_weft(V0_1))
        for number in (1, 2, 3):
            self.replace(number)
            self.assertEqual(len(self.shows_versions()), 1 if number == 3 else 2)
            self.send(self.nodes[0], self.nodes[2])
            self.send(self.nodes[2], self.nodes[0])
