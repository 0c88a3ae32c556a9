"""The advice for an argument of `weft run` or `weft dev` that does not follow `--`."""

import os
import subprocess

from support.cluster import LIMIT_S, WEFT, ClusterTest


class StrayArgument(ClusterTest):
    def test_program_is_not_run_and_both_remedies_are_named(self):
        directory = os.path.dirname(self.path("hello", b"#!/bin/sh\n"))
        os.chmod(self.path("hello"), 0o755)
        for words in (["run", "a.ini"], ["run", "./a.ini", "--", "true"], ["dev", "5"],
                      ["dev", "sh", "-u", "hello"], ["run", "./hello", "--wait", "3"]):
            with self.subTest(words):
                result = subprocess.run([os.path.abspath(WEFT), *words], cwd=directory, text=True,
                                        capture_output=True, timeout=LIMIT_S, check=False)
                self.assertEqual(result.returncode, 2, result)
                self.assertIn(f'"{words[1]}"; put -- before a program', result.stderr)
                self.assertIn("weft run -c FILE", result.stderr)
