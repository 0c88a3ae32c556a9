#!/usr/bin/env python3
"""Runs the Compose tutorial in a copy of its files, and compares the output with the page.

usage: [COMPOSE=COMMAND] compose_test.py

It needs Compose 2 or later, and the image `weft`. tests/docker/faults provides both.
"""

import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

from commands_test import ROOT, TIMEOUT_S, read_steps, run

PAGE = ROOT / "docs/learn/compose.md"
COMPOSE = os.environ.get("COMPOSE", "docker compose")


def main() -> int:
    steps = read_steps(PAGE)
    environment = {**os.environ, "COMPOSE_PROJECT_NAME": f"weft-tutorial-{os.getpid()}",
                   "CONSOLE_PORT": "",  # Docker chooses the port.
                   "BASH_FUNC_docker%%": f'() {{ command {COMPOSE} "${{@:2}}"; }}'}
    with tempfile.TemporaryDirectory(prefix="weft-docs-") as directory:
        scratch = pathlib.Path(directory)
        work = scratch / "work"
        shutil.copytree(ROOT / "docker", work / "docker", ignore=shutil.ignore_patterns("secret"))
        shutil.copy(ROOT / "compose.yaml", work)
        try:
            problems = run(steps, scratch, environment, TIMEOUT_S, is_isolated=False)
        finally:
            subprocess.run(["bash", "-c", "docker compose down --volumes"], cwd=work,
                           env=environment, capture_output=True, check=False)
        if problems:
            print(*problems, (scratch / "stderr").read_text(encoding="utf-8"), sep="\n")
            return 1
    print(f"{PAGE}: {len(steps)} blocks behave as shown")
    return 0


if __name__ == "__main__":
    sys.exit(main())
