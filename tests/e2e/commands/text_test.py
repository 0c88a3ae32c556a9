"""Text in any script, and the longest lines: from a configuration through a node to
the commands. What reads them differs between the versions of json-c and inih."""

import json
import subprocess
import sys

from support.cluster import LIMIT_S, WEFT, ClusterTest, wait_until

NAME = "Zürich"
KEYS = {
    "stadt": "Zürich",
    "город": "Цюрих",
    "πόλη": "Ζυρίχη",
    "都市": "チューリッヒ",
    "مدينة": "زيورخ",
    "emoji 🏔️": "𝄞 😀",
    "escaped": 'a "quoted" \\ back/slash, a\ttab and a\nline',
}
ABORT = """
import weft
with weft.connect().group("g", 2) as group:
    group.barrier(1)
    if group.rank == 1:
        raise RuntimeError("on purpose")
    group.finish()
"""


class Text(ClusterTest):
    def ask(self, node, *args):
        """What a command prints; it must print something, and no complaint."""
        result = node.run(*args)
        self.assertEqual((result.returncode, result.stderr), (0, b""), args)
        self.assertNotEqual(result.stdout, b"", args)
        return result.stdout.decode()

    def test_names_are_shown(self):
        node = self.cluster.node(1, **{"node.name": NAME}).start()
        for args in (["members"], ["info"], ["kv", "ls"]):
            self.assertIn(NAME, self.ask(node, *args))
            self.assertIn(NAME, self.ask(node, *args, "-o", "json"))
        self.assertEqual(node.info()["name"], NAME)
        self.assertIn("healthy", self.ask(node, "health"))
        self.assertIn("committed", self.ask(node, "barrier"))

    def test_keys_and_values_are_kept_and_travel(self):
        node = self.cluster.node(1, **{"node.name": NAME}).start()
        other = self.cluster.node(2, **{"node.name": "Цюрих"}).start()
        for key, value in KEYS.items():
            self.assertEqual(node.run("kv", "set", key, value).returncode, 0, key)
            self.assertEqual(node.get(key), value)
            wait_until(f"{key} arrives", lambda k=key, v=value: other.get(k, 1) == v)
        listed = {row["key"]: row["value"] for row in node.json("kv", "ls")}
        self.assertEqual(listed, {**listed, **KEYS})
        for key, value in KEYS.items():
            change = json.loads(self.ask(other, "kv", "watch", key, "--count", "1"))
            self.assertEqual((change["key"], change["value"]), (key, value))

    def test_characters_that_control_a_terminal_are_escaped(self):
        text = "a\u202eb\u009bc\x7fd\u2066e"
        node = self.cluster.node(1).start()
        node.set("odd", text)
        self.assertIn(r"a\u202eb\x9bc\x7fd\u2066e", self.ask(node, "kv", "ls", "odd"))
        printed = self.ask(node, "kv", "get", "odd", "-o", "json")
        self.assertIn(r"a\u202eb\u009bc\u007fd\u2066e", printed)
        self.assertEqual(json.loads(printed)["value"], text)
        for args in (["send", "s"], ["send", "s", "-o", "json"], ["check-config"],
                     ["check-config", "-o", "json"]):
            result = node.run(*args, self.path(text), text=True)
            self.assertIn(r"a\u202eb", result.stdout + result.stderr, args)
            self.assertTrue((result.stdout + result.stderr).isascii(), args)

    def test_control_characters_of_a_name_reach_neither_the_json_log_nor_an_exception(self):
        node = self.cluster.node(1, **{"log.format": "json"}).start()
        odd = self.cluster.node(2, **{"node.name": "a\u009bb"}).start()
        command = [sys.executable, "-Bc", ABORT]
        members = [self.start_process(command, {"WEFT_NODE_SOCKET": n.socket},
                                      stderr=subprocess.PIPE, text=True) for n in (node, odd)]
        said = [member.communicate(timeout=LIMIT_S)[1] for member in members]
        self.assertIn(r"node 2 is named a\x9bb", said[0])
        self.assertRegex(node.log(), r"a\\(u009b|\\x9b)b")
        self.assertNotIn("\u009b", said[0] + node.log())

    def test_lines_around_the_size_of_inihs_buffer_are_read(self):
        path = self.path("weft.ini")
        for size in (198, 199, 200, 5000):
            line = "data_dir =" + "/a".rjust(size - len("data_dir ="))
            with open(path, "w", encoding="utf-8") as f:
                f.write(f"[node]\n{line}\nname = {NAME}\n")
            result = subprocess.run(
                [WEFT, "check-config", "--show", path],
                capture_output=True, timeout=30, check=False)
            self.assertEqual(result.returncode, 0, result)
            self.assertIn(NAME, result.stdout.decode())
            self.assertIn("/a", result.stdout.decode())
