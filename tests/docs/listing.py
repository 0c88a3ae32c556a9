"""Lists the pages whose commands commands_test.py runs, for CMake.

usage: listing.py PAGE...

A page is tested if it shows the output of a command. Each line of the output has these fields,
separated by "|": the name for ctest, the set, the page and the tools that it needs.
"""

import pathlib
import sys

from commands_test import ROOT, machine, needs_of, read_steps

OUTSIDE_DOCS = ["README.md", "clients/c/README.md", "clients/python/README.md",
                "tests/docs/procedures.txt"]
# These pages need Rust, a server or Docker. tests/install/rust, ./dev interop, s3_test.py and
# compose_test.py run them.
TESTED_ELSEWHERE = {"rust", "laminardb", "s3", "compose"}


def name_of(page: pathlib.Path) -> str:
    if page.stem == "README" and page.parent != ROOT:
        return page.parent.name
    return page.stem.lower()


def main(pages: list[pathlib.Path]) -> None:
    for page in pages:
        name = name_of(page)
        if name in TESTED_ELSEWHERE or "\n```text\n" not in page.read_text(encoding="utf-8"):
            continue
        steps = read_steps(page)
        if not any(step.expected for step in steps):
            continue
        tools = sorted(machine.NEEDS[need].tool for need in needs_of(steps))
        print(f"docs_{name}", "basic" if name == "readme" else "extended", page, " ".join(tools),
              sep="|")


if __name__ == "__main__":
    main([*map(pathlib.Path, sys.argv[1:]), *(ROOT / page for page in OUTSIDE_DOCS)])
