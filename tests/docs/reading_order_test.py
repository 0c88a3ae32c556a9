#!/usr/bin/env python3
"""Follows the README, the tutorials and the recipes in one shell, with one database.

usage: reading_order_test.py WEFT

commands_test.py isolates each page, so it cannot notice a table, stage, port or variable that one
page leaves in the way of another. This test follows the order of the index, and between two pages
does only what docs/learn/setup.md tells the reader to do. It follows each tutorial twice: in the
same directory, or after the reset of that page if the tutorial links to it. The build of WEFT
replaces the installation.
"""

import dataclasses
import pathlib
import sys

from commands_test import ROOT, Step, check, read_steps, setup_steps
from pages_test import LINK

TIMEOUT_S = 570  # `./dev test` ends a test after 600 seconds.
RECIPES = {"chained-steps", "http-endpoint", "live-log", "orms-and-testing", "other-languages",
           "remote-calls", "sqlite", "two-steps"}  # These are about sources and sinks.
STOP_TERMINALS = """for terminal in "${terminals[@]}"; do
    kill $terminal
    while kill -0 -- -$terminal 2> /dev/null; do sleep 0.1; done
done
terminals=()
"""


def is_tutorial(page: pathlib.Path) -> bool:
    return page.read_text("utf-8").startswith("# Tutorial")


def pages_in_reading_order() -> list[pathlib.Path]:
    """Returns the tutorials and recipes of both indexes, except for S3 (see s3_test.py)."""
    docs = ROOT / "docs"
    links = list(dict.fromkeys(
        (index.parent / link).resolve()
        for index in (docs / "README.md", docs / "sources-and-sinks/README.md")
        for link in LINK.findall(index.read_text("utf-8")) if link.endswith(".md")))
    recipes = [page for page in links if page.parent.name == "recipes" or page.stem in RECIPES]
    return [ROOT / "README.md", *filter(is_tutorial, links), *recipes,
            *sorted(ROOT.glob("clients/*/README.md"))]


def follow(page: pathlib.Path) -> list[Step]:
    """Returns the steps of a page, and then a step that stops its programs."""
    (stop,) = setup_steps("Run a page")
    # The command fails if the page has left no programs running.
    script = f"{{\n{stop.script}}} || true\n{STOP_TERMINALS}"
    return [*read_steps(page),
            dataclasses.replace(stop, place=f"the end of {page}", script=script)]


def main(weft: str) -> int:
    pages = pages_in_reading_order()
    steps = []
    for page in pages:
        steps += [Step(f"the start of {page}", "", 'cd "$(mktemp -d)"\n', ""), *follow(page)]
        if is_tutorial(page):
            if "setup.md#reset" in page.read_text("utf-8"):
                steps += setup_steps("Reset")
            steps += follow(page)
    return check(weft, f"{len(pages)} pages in reading order", steps, TIMEOUT_S)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(main(sys.argv[1]))
