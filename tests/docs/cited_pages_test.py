#!/usr/bin/env python3
"""The help and the man page cite each page by a path that exists, both in the source tree and in
the installed manual. An end-to-end test checks that help.txt is what the program prints."""

import os
import pathlib
import re
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
CITING = ("tests/e2e/commands/help.txt", "cli/commands.mdoc", "docs/weft.1.in")


class CitedPages(unittest.TestCase):
    def check_pages_exist_in(self, directory):
        for name in CITING:
            text = (ROOT / name).read_text(encoding="utf-8").replace("@DOCDIR@/", "")
            pages = re.findall(r"[\w/-]+\.md\b", text)
            self.assertGreater(len(pages), 3, name)
            self.assertEqual([page for page in pages if not (directory / page).is_file()], [], name)

    def test_cited_pages_are_in_the_source_tree(self):
        self.check_pages_exist_in(ROOT)

    def test_cited_pages_are_installed(self):
        with tempfile.TemporaryDirectory() as staging:
            subprocess.run(["cmake", f"-DSOURCE={ROOT}", "-Ddocdir=/manual",
                            "-P", ROOT / "packaging/manual.cmake"],
                           env={**os.environ, "DESTDIR": staging}, stdout=subprocess.DEVNULL,
                           check=True)
            self.check_pages_exist_in(pathlib.Path(staging, "manual"))


if __name__ == "__main__":
    unittest.main()
