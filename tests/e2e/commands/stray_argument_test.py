"""The advice for an argument of `weft run` or `weft dev` that does not follow `--`."""

import os
import subprocess

from support.cluster import LIMIT_S, WEFT, ClusterTest


class StrayArgument(ClusterTest):
    def test_only_a_program_is_offered_as_a_program(self):
        directory = os.path.dirname(self.path("settings", b"[node]\n"))
        for name in "hello", "my job", "a.ini":
            os.chmod(self.path(name, b"#!/bin/sh\n"), 0o755)
        for words, advice in (
                (["run", "a.ini"], "weft run -c a.ini;"),
                (["run", "./a.ini", "--", "true"], "weft run -c ./a.ini;"),
                (["dev", "a.ini"], "weft run -c a.ini;"),
                (["run", "settings"], "usage: weft run -c FILE"),
                (["dev", "."], "must be executable"),
                (["dev", "5"], "[-- PROGRAM"),
                (["dev", "hello"], "put -- before it: weft dev -- ./hello;"),
                (["dev", "sh", "-u", "hello"], "weft dev -- sh;"),
                (["run", "./hello", "--wait", "3"], "weft run -- ./hello;"),
                (["run", "./my job"], "weft run -- './my job';")):
            with self.subTest(words):
                result = subprocess.run([os.path.abspath(WEFT), *words], cwd=directory, text=True,
                                        capture_output=True, timeout=LIMIT_S, check=False)
                self.assertEqual(result.returncode, 2, result)
                self.assertIn(advice, result.stderr)
                self.assertEqual("as a program" in result.stderr, " -- " in advice, result)
