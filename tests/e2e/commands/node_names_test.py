"""Commands accept the names of nodes, and tables, waits and logs show them."""

import os

from support.cluster import ClusterTest, agree, wait_until
from support.programs import DONE

USAGE = 2


class Names(ClusterTest):
    def test_a_name_selects_a_node_only_if_it_is_unique(self):
        a, b = self.start_nodes(2)
        self.assertEqual(a.json("info", "--node", "n2")["id"], "2")
        self.assertEqual(a.json("kv", "get", "node:name", "--node", "n2")["value"], "n2")
        self.assertIn(b"node 2 is listed twice", a.run("forget", "node", "n2", "2").stderr)
        record = bytes(8)  # An empty record for vnode 0.
        self.assertIn(b"node 2 is a Weft node",
                      a.run("send", "laminar", "--raw", "--to", "n2", input=record).stderr)
        agree([a, b, self.start_node(3, **{"node.name": "n2"})], [1, 2, 3])
        for name, message in (("n2", b"several nodes"), ("n", b"name of a known member")):
            for command in (("kv", "ls", "--node"), ("forget", "node")):
                result = a.run(*command, name)
                self.assertEqual((result.returncode, result.stdout), (USAGE, b""))
                self.assertIn(message, result.stderr)

    def test_tables_show_names_and_json_keeps_ids(self):
        a, _ = self.start_nodes(2)
        wait_until("a checkpoint commits", lambda: a.run("barrier").returncode == DONE)
        self.assertRegex(a.run("info").stdout, rb"PEER .*\n *2 \(n2\) ")
        self.assertEqual(a.json("info")["shuffle"]["peers"][0]["id"], "2")
        self.assertNotIn(b"(n1)", a.run("info", "--checkpoints").stdout)
        screen, terminal = (self.enterContext(open(fd, "r+b", 0)) for fd in os.openpty())
        self.assertEqual(self.spawn(a, "info", "--checkpoints", stdout=terminal).wait(60), DONE)
        self.assertIn(b"LEADER", screen.readline())
        self.assertIn(b" 1 (n1) ", screen.readline())

    def test_a_wait_and_the_table_of_sources_name_the_holder(self):
        a, b = self.start_nodes(2)
        self.spawn(a, "recv", "s", "--follow", "--commit-to", self.path("out"))
        send = ("send", "s", self.path("log", "x\n"), "--follow", "--name", "import")
        self.spawn(a, *send)
        wait_until("the table lists the source", lambda: (
            "import  1 (n1)" in a.run("stages", "s", text=True).stdout))
        second = self.spawn_logged(b, *send)
        wait_until("the holder is named", lambda: "on node 1 (n1)" in second.said())
        b.kill()
        wait_until("the log names the dead node", lambda: any(
            "node-2 (n2) at" in line and "is dead" in line for line in a.log().splitlines()))
