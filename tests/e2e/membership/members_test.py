"""Membership: nodes join, die, are stopped, continue, and return."""

import os
import pathlib
import signal
import socket

from support.cluster import DEFAULT_PHI, LIMIT_S, ClusterTest, agree, wait_until


class Members(ClusterTest):
    phi = DEFAULT_PHI

    def test_three_nodes_find_each_other(self):
        a, b, c = self.cluster.start(3)
        for node in (a, b, c):
            members = node.members()
            self.assertEqual(sorted(members), ["1", "2", "3"])
            self.assertEqual([m for m in members.values() if m["self"]][0]["id"], str(node.number))
            for m in members.values():
                self.assertEqual(m["name"], "n" + m["id"])
                self.assertIsNotNone(m["shuffle_addr"])
            self.assertEqual(node.run("health").returncode, 0)
        self.assertEqual(a.run("members", "--wait", "3").returncode, 0)
        self.assertEqual(a.run("members", "--wait", "4", "--timeout", "300ms").returncode, 5)

    def test_keys_reach_all_nodes_and_are_deleted(self):
        nodes = self.cluster.start(3)
        a, b, c = nodes
        self.assertEqual(a.run("kv", "set", "colour", "madder").returncode, 0)
        wait_until("b and c read it", lambda: b.get("colour", 1) == c.get("colour", 1) == "madder")
        self.assertEqual(b.run("kv", "set", "empty", "").returncode, 0)
        wait_until("an empty value arrives", lambda: a.get("empty", 2) == "")
        self.assertEqual(a.run("kv", "del", "colour").returncode, 0)
        wait_until("it is gone", lambda: b.get("colour", 1) is None and c.get("colour", 1) is None)
        self.assertEqual(a.run("kv", "del", "colour").returncode, 1)

    def test_kept_keys_survive_a_kill(self):
        values = {"colour": "madder", "empty": "", "text": "a\"b\\\n\u00e9\u2028\x01",
                  "long": "x" * 8192}
        data_dir = self.path("data")
        node = self.cluster.node(1, **{"node.data_dir": data_dir}).start()
        for key, value in values.items():
            result = node.run("kv", "set", key, value, "--keep")
            self.assertEqual(result.returncode, 0, result.stderr)
        node.run("kv", "set", "passing", "cloud")
        node.kill()
        node.start()
        self.assertEqual({key: node.get(key) for key in values}, values)
        self.assertIsNone(node.get("passing"))
        self.assertEqual(node.run("kv", "del", "long").returncode, 0)
        self.assertEqual(node.run("kv", "set", "colour", "blue").returncode, 0)
        node.kill()
        node.start()
        self.assertEqual([node.get(key) for key in values], [None, "", values["text"], None])

    def test_kept_key_that_is_deleted_while_the_disk_fails_stays_deleted(self):
        data_dir = pathlib.Path(self.cluster.dir, "data")
        node = self.cluster.node(1, **{"node.data_dir": str(data_dir)}).start()
        self.assertEqual(node.run("kv", "set", "colour", "madder", "--keep").returncode, 0)
        (data_dir / "values.new").mkdir()
        self.assertIn(b"could not be saved to disk", node.run("kv", "del", "colour").stderr)
        (data_dir / "values.new").rmdir()
        wait_until("it is written", lambda: "colour" not in (data_dir / "values").read_text())

    def test_a_damaged_file_of_kept_keys_stays_as_it_is(self):
        data_dir = self.path("data")
        file = os.path.join(data_dir, "values")
        node = self.cluster.node(1, **{"node.data_dir": data_dir}).start()
        self.assertEqual(node.run("kv", "set", "colour", "madder", "--keep").returncode, 0)
        self.assertEqual(node.stop(), 0)
        os.truncate(file, os.path.getsize(file) - 3)
        with self.assertRaises(AssertionError):
            node.start()
        self.assertIn("in node.data_dir is damaged; move it away", node.log())
        os.rename(file, file + ".old")
        node.start()
        self.assertIsNone(node.get("colour"))

    def test_keys_that_cannot_be_kept_are_refused(self):
        node = self.cluster.node(1).start()
        result = node.run("kv", "set", "colour", "madder", "--keep")
        self.assertEqual(result.returncode, 1)
        self.assertIn(b"set node.data_dir", result.stderr)
        self.assertIsNone(node.get("colour"))

    def test_watch_tells_what_is_there_and_what_changes(self):
        a, b = self.cluster.start(2)
        a.run("kv", "set", "w/1", "x")
        wait_until("b has it", lambda: b.get("w/1", 1) == "x")
        watch = b.spawn("kv", "watch", "w/", "--count", "3")
        self.assertIn(b'"w/1"', watch.stdout.readline())
        a.run("kv", "set", "w/2", "y")
        self.assertIn(b'"y"', watch.stdout.readline())
        a.run("kv", "del", "w/2")
        self.assertIn(b"null", watch.stdout.readline())
        self.assertEqual(watch.wait(LIMIT_S), 0)
        watch.stdout.close()
        watch.stderr.close()

    def test_a_killed_node_is_missed_and_its_return_is_seen(self):
        a, b, c = self.cluster.start(3)
        before = int(a.members()["3"]["generation"])
        c.kill()
        agree([a, b], [1, 2])
        again = self.cluster.node(3, seeds=[a.gossip_addr()]).start()
        agree([a, b, again], [1, 2, 3])
        self.assertGreater(int(a.members()["3"]["generation"]), before)
        self.assertEqual(len(a.json("members")), 3)

    def test_a_stopped_node_is_missed_and_goes_on(self):
        a, b, c = self.cluster.start(3)
        c.freeze()
        agree([a, b], [1, 2])
        c.signal(signal.SIGCONT)
        agree([a, b, c], [1, 2, 3])

    def test_a_node_leaves_with_a_word(self):
        a, b, c = self.cluster.start(3)
        self.assertEqual(c.run("leave").returncode, 0)
        self.assertEqual(c.process.wait(LIMIT_S), 0)
        wait_until("its word arrived", lambda: a.members()["3"]["state"] == "left")
        agree([a, b], [1, 2])
        self.assertEqual(b.stop(), 0)

    def test_two_nodes_that_tell_one_address_are_named(self):
        """As two hosts do whose containers have the same private address."""
        unused = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.addCleanup(unused.close)
        unused.bind(("127.0.0.1", 0))
        shared = f"127.0.0.1:{unused.getsockname()[1]}"
        a = self.cluster.node(1).start()
        seeds = [a.gossip_addr()]
        for i in (2, 3):
            self.cluster.node(i, seeds=seeds, **{"gossip.advertise": shared}).start()
        wait_until("it is told", lambda: "both advertise" in a.log())
        line = next(x for x in a.log().splitlines() if "both advertise" in x)
        for word in ("node 2 (n2)", "node 3 (n3)", shared, "set gossip.advertise"):
            self.assertIn(word, line)

    def test_another_cluster_is_not_joined(self):
        a = self.cluster.node(1).start()
        b = self.cluster.node(2, **{"cluster.name": "other"}).start()
        wait_until(
            "the stranger was counted",
            lambda: sum(a.info()["gossip"]["dropped"].values()) > 0,
        )
        self.assertEqual(a.live(), [1])
        self.assertNotIn("1", b.members())
