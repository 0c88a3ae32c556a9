"""Messages state the current cause, and the troubleshooting page quotes messages that exist."""

import glob
import os
import re
import subprocess
import unittest

from support import ROOT
from support.cluster import ClusterTest, agree, wait_until
from support.sources import read_source

PRODUCT = ("api", "base", "cli", "clients", "commit", "conf", "connectors", "embedded", "gossip",
           "node", "shuffle", "sim")


class Causes(ClusterTest):
    def test_a_waiting_source_reports_each_sink_that_arrives(self):
        a, b = self.cluster.start(2)
        source = self.spawn_logged(a, "send", "late", self.path("input", "x\n"), "--sinks", "2")
        wait_until("no sink is reported", lambda: "no node has one" in source.said())
        self.assertEqual(source.said(), "weft: waiting for 2 sinks of stage late: no node has one; "
                         "start one with: weft recv late\n")
        self.spawn(b, "recv", "late")
        wait_until("one sink is reported", lambda: "only 1 is running, on node 2" in source.said())
        self.spawn(a, "recv", "late")
        self.assertEqual(source.wait(30), 0, source.said())

    def test_a_waiting_source_reports_sinks_of_the_wrong_delivery_mode(self):
        a, b = self.start_node(1), self.start_node(2)
        agree([a, b], [1, 2])
        self.spawn(a, "recv", "words", "--commit-to", self.path("a"))
        wrong = self.spawn(b, "recv", "words")
        source = self.spawn_logged(a, "send", "words", self.path("input", "x\n"), "--sinks", "2")
        advice = "at-most-once sinks on node 2 (n2) do not count; restart them with --commit-to"
        wait_until("the mode is reported", lambda: advice in source.said())
        wrong.kill()
        wait_until("the sink is gone", lambda: not any(s["sinks"] for s in b.info()["stages"]))
        self.spawn(b, "recv", "words", "--commit-to", self.path("b"))
        self.assertEqual(source.wait(30), 0, source.said())

    def test_a_pipe_explains_that_its_program_dropped_the_header(self):
        a = self.start_node(1)
        sink = self.spawn(a, "recv", "errors", "--commit-to", self.path("out"), "--follow")

        def pipe(key):
            return self.spawn_logged(a, "pipe", "logs", "errors", "--dir", self.path("pipe"),
                                     "--follow", "--csv", "--key-field", key, "--", "grep", "ERROR")

        first = pipe("svc")
        self.spawn(a, "send", "logs", self.path("input", "svc,level\napi,ERROR\n"), "--csv",
                   "--key-field", "svc")
        self.assertEqual(first.wait(30), 1)
        self.assertIn("that file holds the program's output", first.said())
        self.assertIn("use a column number instead", first.said())
        pipe("1")
        wait_until("the output is committed", lambda: glob.glob(self.path("out/errors-*")))
        self.assertIsNone(sink.poll())

    def test_a_named_source_reports_the_node_that_is_missing(self):
        a = self.start_node(1)
        self.spawn(a, "recv", "first", "--commit-to", self.path("first"), "--follow")
        self.assertEqual(a.run("send", "first", "--name", "a", input=b"x\n").returncode, 0)
        b = self.start_node(2)
        agree([a, b], [1, 2])
        self.assertEqual(b.run("send", "first", "--name", "b", input=b"x\n").returncode, 0)
        a.kill()
        source = self.spawn_logged(b, "send", "second", self.path("input", "x\n"), "--name", "a")
        wait_until("node 1 is reported", lambda: (
            "waiting for node 1 (n1), the only voter, which may just be out of reach; "
            "start it with its "
            "data, or if that is lost, run: weft forget node 1 --force") in source.said())
        a.seeds = [b.gossip_addr()]
        a.start()
        self.spawn(b, "recv", "second", "--commit-to", self.path("second"))
        self.assertEqual(source.wait(30), 0, source.said())

    def test_a_source_whose_node_is_killed_reports_what_was_committed(self):
        a = self.start_node(1)
        self.spawn(a, "recv", "words", "--commit-to", self.path("out"))
        source = self.spawn_logged(a, "send", "words", "--name", "a", stdin=subprocess.PIPE)
        for part in range(1, 3):  # The second commit proves that the source heard of the first.
            source.stdin.write(b"x\n" * 3)
            source.stdin.flush()
            wait_until("the part is committed", lambda: any(
                row["records"] == 3 * part for row in a.info().get("commits", {}).get("names", [])))
        a.kill()
        self.assertEqual(source.wait(30), 1)
        self.assertRegex(source.said(),
                         r"last 3 of the 6 records .*\(at least 3 were committed\)\n|"
                         r"before the source had finished.*\(at least 6 were committed\)\n")

    def test_a_killed_node_is_shown_as_dead_and_not_blamed_on_its_key(self):
        a, b = self.start_keyed(2)
        self.spawn(b, "recv", "words", "--follow")
        self.assertEqual(a.run("send", "words", input=b"x\n").returncode, 0)
        b.kill()
        wait_until("node 2 is dead", lambda: not a.members()["2"]["live"])
        self.assertRegex(a.run("members").stdout.decode(), r"(?m)^ *2 +n2 +dead +no ")
        self.assertNotIn("lack this cluster key", a.log() + a.run("info").stdout.decode())


class Troubleshooting(unittest.TestCase):
    def sources(self):
        """The text of the product, with adjacent string literals joined."""
        for folder in PRODUCT:
            for path in glob.glob(f"{ROOT}/{folder}/**/*.[ch]", recursive=True):
                yield re.sub(r'(?<!\\)"[\s\\]*"', "", read_source(path)).replace('\\"', '"')

    def test_quoted_messages_exist_in_the_sources(self):
        """Messages are in bold. Words in capitals and ellipses stand for values."""
        with open(os.path.join(ROOT, "docs/operate/troubleshooting.md"), encoding="utf-8") as f:
            messages = re.findall(r"\*\*`([^`]+)`\*\*", f.read())
        self.assertGreater(len(messages), 30)
        text = "\n".join(self.sources())
        missing = [part for message in messages for part in re.split(r"\b[A-Z]+\b|…", message)
                   if part.strip(" :;,") not in text]
        self.assertEqual(missing, [])
