#!/usr/bin/env python3
"""Checks the manual against the tree: every link leads to an existing file and heading, the index
lists every page, and every function, table, type and file that the architecture page mentions
exists."""

import collections.abc
import os
import pathlib
import re
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCES = ("api", "base", "cli", "clients", "commit", "conf", "connectors", "embedded", "gossip",
           "kv", "node", "packaging", "shuffle", "sim", "tests")

NAME = re.compile(  # of a file, of a type, or of a function or table
    r"(?<![\w*/.])(?:[\w-]+/[\w./-]+\w|\w+\.[ch]|(?:struct|enum) \w+|[a-z]+_\w+)\b")
FENCED = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
EXCERPT = re.compile(r"<!-- excerpt: (\S+) -->\n```\w*\n(.*?)```", re.DOTALL)
HEADING = re.compile(r"^#+ (.*)", re.MULTILINE)
LINK = re.compile(r"\]\(([^)\s:]*)\)")  # without those of the web
PAGE = re.compile(r"\bdocs/[\w/-]+\.md\b")
DECLARATION = re.compile(r"^(?! )[^\n;/#]*?\b(\w+)(?:\(|\[)", re.MULTILINE)
TYPE = re.compile(r"^(?:static const )?((?:struct|enum) \w+) \{", re.MULTILINE)


def declared_names(root: pathlib.Path) -> set[str]:
    """What the source files declare at their left edge, and the files and folders themselves."""
    names: set[str] = set()
    for folder in SOURCES:
        for path in (root / folder).rglob("*.[ch]"):
            text = path.read_text(encoding="utf-8")
            names.update([path.name, path.parent.name], TYPE.findall(text),
                         DECLARATION.findall(text))
    return names


def wrong_names(page: str, names: set[str], root: pathlib.Path) -> list[str]:
    """What looks like a name of the tree, and is none."""
    return [name for name in NAME.findall(page)
            if name not in names and not (root / name).exists()]


def anchors(page: str) -> set[str]:
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
            for heading in HEADING.findall(FENCED.sub("", page))}


def wrong_links(path: pathlib.Path) -> collections.abc.Iterator[str]:
    page = path.read_text(encoding="utf-8")
    for link in LINK.findall(FENCED.sub("", page)):
        file, _, anchor = link.partition("#")
        target = path.parent / file if file else path
        if not target.exists() or (
                anchor and anchor not in anchors(target.read_text(encoding="utf-8"))):
            yield f"{path.name}: {link}"


class Pages(unittest.TestCase):
    def test_links_lead_somewhere(self) -> None:
        pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("clients/*/*.md")]
        self.assertGreater(len(pages), 9)
        self.assertEqual([wrong for path in pages for wrong in wrong_links(path)], [])

    def test_links_of_the_installed_manual_lead_somewhere(self) -> None:
        with tempfile.TemporaryDirectory() as staging:
            subprocess.run(["cmake", f"-DSOURCE={ROOT}", "-Ddocdir=/the manual",
                            "-P", ROOT / "packaging/manual.cmake"],
                           env={**os.environ, "DESTDIR": staging}, stdout=subprocess.DEVNULL,
                           check=True)
            manual = pathlib.Path(staging, "the manual")
            pages = list(manual.rglob("*.md"))
            self.assertEqual([wrong for path in pages for wrong in wrong_links(path)], [])
            text = "".join(path.read_text(encoding="utf-8") for path in pages)
        self.assertIn("](../../examples/sim-racks.ini)", text)
        self.assertIn("`commit/commit.h` in the source tree.", text)
        self.assertEqual(re.findall(r"`docs/\S+\.(?:md|png|svg)` in the source tree", text), [])

    def test_pages_that_code_and_packages_mention_exist(self) -> None:
        folders = (*SOURCES, ".ci", "docker", "docs")
        paths = [*ROOT.iterdir(), *(path for each in folders for path in (ROOT / each).rglob("*")
                                    if "__pycache__" not in path.parts)]
        mentioned = {(path.name, page) for path in paths if path.is_file()
                     for page in PAGE.findall(path.read_text(encoding="utf-8", errors="replace"))}
        self.assertGreater(len(mentioned), 50)
        self.assertEqual([each for each in mentioned if not (ROOT / each[1]).exists()], [])

    def test_index_lists_every_page(self) -> None:
        indexes = [ROOT / "docs" / folder / "README.md"
                   for folder in (".", "internals", "sources-and-sinks")]
        listed = {(index.parent / link).resolve() for index in indexes
                  for link in LINK.findall(index.read_text(encoding="utf-8"))}
        self.assertEqual(set(ROOT.glob("docs/*/*.md")) - listed, set())

    def test_the_recipe_shows_the_python_example_that_is_tested(self) -> None:
        example = (ROOT / "docs/examples/totals.py").read_text(encoding="utf-8")
        code = example.partition("\n\n")[2]  # without the docstring
        self.assertIn(code, (ROOT / "docs/sources-and-sinks/sqlite.md").read_text(encoding="utf-8"))

    def test_each_excerpt_is_a_part_of_its_example(self) -> None:
        excerpts = [found for page in ROOT.glob("docs/**/*.md")
                    for found in EXCERPT.findall(page.read_text(encoding="utf-8"))]
        self.assertGreater(len(excerpts), 3)
        for name, code in excerpts:
            self.assertIn(code, (ROOT / "docs/examples" / name).read_text(encoding="utf-8"))

    def test_every_sqlite_example_makes_its_transactions_durable(self) -> None:
        paths = [ROOT / "README.md", *ROOT.glob("docs/**/*.*"), *ROOT.glob("clients/*/*.md")]
        texts = [path.read_text(encoding="utf-8") for path in paths
                 if path.suffix in (".md", ".py", ".c")]
        opened = [len(re.findall(r"db = sqlite3\.connect|sqlite3_open", text)) for text in texts]
        self.assertGreater(sum(opened), 5)
        self.assertEqual([text.count('"PRAGMA synchronous = EXTRA') for text in texts], opened)

    def test_the_architecture_page_names_what_exists(self) -> None:
        page = (ROOT / "docs/internals/architecture.md").read_text(encoding="utf-8")
        self.assertEqual(wrong_names(page, declared_names(ROOT), ROOT), [])

    def test_a_wrong_name_is_found(self) -> None:
        page = "`node_next` node_nxt, struct node, struct nod, `*_uv.c`, node.h, nod.h, `x/y.h`"
        self.assertEqual(wrong_names(page, declared_names(ROOT), ROOT),
                         ["node_nxt", "struct nod", "nod.h", "x/y.h"])


if __name__ == "__main__":
    unittest.main()
