"""More kept KV entries and cluster keys arrive at once than a node can hold."""


from support.cluster import ClusterTest, agree, wait_until


class FullTables(ClusterTest):
    def test_node_that_is_full_of_kept_entries_restarts_with_all_of_them(self):
        data_dir = self.path("data")
        node = self.cluster.node(1, **{"node.data_dir": data_dir}).start()
        kept, refusals = {}, []
        # Ever smaller values fill the last bytes. JSON needs six bytes for each character.
        for size, count in ((8192, 140), (256, 40), (0, 20)):
            value = "\x01" * size
            calls = {key: node.begin_call("kv_set", key=key, value=value, keep=True)
                     for key in (f"{size}/{i}" for i in range(count))}
            for key, wait in calls.items():
                code, answer = wait()
                if code == 0:
                    kept[key] = value
                else:
                    refusals.append(str(answer))
        self.assertGreater(len(kept), 100)
        self.assertTrue(refusals)
        for refusal in refusals:
            self.assertRegex(refusal, "kv.max_node_state|1024 KiB")
        node.kill()
        node.start()
        self.assertEqual({key: node.get(key) for key in kept}, kept)
        self.assertEqual(node.run("kv", "del", next(iter(kept))).returncode, 0)
        self.assertEqual(node.run("kv", "set", "colour", "madder", "--keep").returncode, 0)

    def test_lowered_limit_that_excludes_kept_entries_is_named(self):
        settings = {"node.data_dir": self.path("data"), "kv.max_value": "32KiB"}
        node = self.cluster.node(1, **settings).start()
        for key in "abc":
            self.assertEqual(node.call("kv_set", key=key, value="x" * 30000, keep=True)[0], 0)
        self.assertEqual(node.stop(), 0)
        for setting, low, high in (("kv.max_value", "8KiB", "32KiB"),
                                   ("kv.max_node_state", "64KiB", "1MiB")):
            node.settings[setting] = low
            with self.assertRaises(AssertionError):
                node.start()
            self.assertRegex(node.log(), f"set with --keep: .*{setting}.*raise that setting")
            node.settings[setting] = high
        self.assertNotIn("damaged", node.log())
        self.assertEqual(node.start().get("c"), "x" * 30000)

    def test_cluster_keys_beyond_the_limit_are_refused_until_one_is_removed(self):
        nodes = self.start_keyed(2)
        files = [self.key_file(f"{i}.key") for i in range(10)]
        commands = [self.spawn(nodes[i % 2], "keys", "add", file) for i, file in enumerate(files)]
        errors = [command.communicate(timeout=90)[1] for command in commands]
        refused = [error for command, error in zip(commands, errors) if command.returncode != 0]
        self.assertGreaterEqual(len(refused), 3)
        for error in refused:
            self.assertIn(b"8 keys", error)
        nodes[1].kill()
        agree([nodes[0], nodes[1].start()], [1, 2])
        wait_until("node 1 knows the keys of node 2", lambda: sum(
            "2" in key["held_by"] for key in nodes[0].call("keys")[1]) == 7)
        for key in nodes[0].call("keys")[1]:
            if not key["used_by"]:
                removed = nodes[0].run("keys", "remove", key["fingerprint"])
                self.assertEqual(removed.returncode, 0, removed.stderr)
        added = nodes[0].run("keys", "add", self.key_file("last.key"))
        self.assertEqual(added.returncode, 0, added.stderr)
