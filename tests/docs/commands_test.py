#!/usr/bin/env python3
"""Runs the commands of a page of the manual, and compares their output with the page.

usage: commands_test.py WEFT PAGE

The `sh` blocks of a page run in order in one bash, in an empty directory, with a network, a /run
and process ids of their own. Every command must succeed. The standard output of a block must equal
the `text` block that directly follows it, or be empty if there is none. In expected output, "..."
matches the rest of a value or line, and the number of spaces between words does not matter.
A page that uses DATABASE_URL gets a PostgreSQL server, on which the commands of docs/learn/setup.md
create the database. `cc` finds the C library that was built with WEFT, and the examples of this
tree replace the installed ones.

An HTML comment on the line above a block, which readers do not see, changes how it is treated:

    <!-- not run: REASON -->        the block is skipped
    <!-- output not shown -->       its output is not compared
    <!-- in another terminal -->    it runs in the background, and `wait` does not wait for it
    <!-- output of the other terminal -->
                                    the `text` block has both outputs of the latest such command
    <!-- file: NAME -->             the block, in any language, is saved under this name
"""

import contextlib
import dataclasses
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/e2e"))
from support import PYTHON_LIBRARY, machine, postgres
from support.cluster import is_sanitized

SETUP = ROOT / "docs/learn/setup.md"
EXAMPLES, OWN_EXAMPLES = "/usr/local/share/doc/weft/examples", shlex.quote(f"{ROOT}/docs/examples")
TIMEOUT_S = 400
SKIPPED = 77
# A page whose commands contain one of these words has that need (tests/e2e/support/machine.py).
NEEDS = {"curl": "curl", "duckdb": "duckdb", "sqlite3": "sqlite3", "DATABASE_URL": "postgresql",
         "gunicorn": "flask", "django": "orms", "sqlalchemy": "orms", ".mjs": "nodejs",
         "pv --": "pv", "import pyarrow": "readers"}
BLOCK = re.compile(r"^(?:<!-- (?P<note>[^\n]*) -->\n)?```(?P<language>\w*)\n(?P<code>.*?)^```\n"
                   r"(?:\n```text\n(?P<output>.*?)^```\n)?", re.MULTILINE | re.DOTALL)

# Ending the first process of the namespace ends everything that the page left running.
ISOLATE = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child",
           "--mount-proc"]
PROLOGUE = "set -e\nip link set lo up\nmount -t tmpfs none /run\n"
# The test provides the packages, and its PostgreSQL server trusts all local users.
SUDO = f"""() {{
    case "$1 $2" in
    "apt-get install") ;;
    "-u postgres") PGUSER={postgres.USER} PGDATABASE=postgres "${{@:3}}" ;;
    *) echo "the test cannot run: sudo $*" >&2; return 1 ;;
    esac
}}"""


@dataclasses.dataclass
class Step:
    place: str  # the page and the line
    heading: str
    script: str
    expected: str | None  # None if the output is not compared


def read_steps(path: pathlib.Path) -> list[Step]:
    page = path.read_text(encoding="utf-8")
    steps = []
    for block in BLOCK.finditer(page):
        line = page.count("\n", 0, block.start("code"))
        place = f"{path}:{line}"
        heading = page[:block.start()].rpartition("\n## ")[2].partition("\n")[0]
        note, code = block["note"] or "", block["code"].replace(EXAMPLES, OWN_EXAMPLES)
        kind, _, name = note.partition(": ")
        if kind == "file":
            script = f"cat > {name} <<'END_OF_FILE'\n{code}END_OF_FILE\n"
            steps.append(Step(place, heading, script, ""))
        elif note == "output of the other terminal":
            terminal = next(step for step in reversed(steps) if step.script.startswith("setsid "))
            terminal.script = f"{{ {terminal.script}}} 2>&1\n"
            terminal.expected = code
        elif block["language"] != "sh" or note.startswith("not run: "):
            continue
        elif note == "in another terminal":
            script = f"setsid bash -ec {shlex.quote(code)} & terminals+=($!); disown\n"
            steps.append(Step(place, heading, script, None))
        elif note == "output not shown":
            steps.append(Step(place, heading, code, None))
        elif note:
            sys.exit(f"{place}: unknown comment above a block: {note}")
        else:
            steps.append(Step(place, heading, code, block["output"] or ""))
    return steps


def setup_steps(heading: str) -> list[Step]:
    """Returns the commands of one section of the set-up, to which the pages link."""
    steps = [step for step in read_steps(SETUP) if step.heading == heading]
    if not steps:
        sys.exit(f"{SETUP} has no commands under the heading {heading}")
    return steps


def needs_of(steps: list[Step]) -> set[str]:
    return {need for word, need in NEEDS.items() if any(word in step.script for step in steps)}


def matches(expected: str, actual: str) -> bool:
    def squeeze(text: str) -> str:
        return "\n".join(" ".join(line.split()) for line in text.splitlines())

    pattern = ".*".join(map(re.escape, squeeze(expected).split("...")))
    return re.fullmatch(pattern, squeeze(actual)) is not None


def run(steps: list[Step], scratch: pathlib.Path, environment: dict[str, str],
        timeout_s: int, is_isolated: bool = True) -> list[str]:
    """Runs the steps, and returns a description of everything that went wrong."""
    outputs = [(step, scratch / f"{number}.out") for number, step in enumerate(steps)]
    launcher, script = (ISOLATE, PROLOGUE) if is_isolated else ([], "set -e\n")
    script += "".join(f"exec > {shlex.quote(str(output))}\n{step.script}"
                      for step, output in outputs)
    (scratch / "script").write_text(script, encoding="utf-8")
    (scratch / "work").mkdir(exist_ok=True)
    with open(scratch / "stderr", "wb") as stderr:
        try:
            code = subprocess.run([*launcher, "bash", "../script"], cwd=scratch / "work",
                                  env=environment, stdin=subprocess.DEVNULL, stderr=stderr,
                                  timeout=timeout_s, check=False).returncode
            failure = f"failed with exit code {code}" if code else None
        except subprocess.TimeoutExpired:
            failure = f"did not finish within {timeout_s} seconds"

    problems = []
    started = [(step, output) for step, output in outputs if output.exists()]
    for step, output in started:
        actual = output.read_text(encoding="utf-8")
        if step.expected is not None and not matches(step.expected, actual):
            problems.append(f"{step.place}:\n{step.script}"
                            f"-- the page shows:\n{step.expected}-- but the output was:\n{actual}")
    if failure:
        problems.append(f"the block at {started[-1][0].place} {failure}" if started
                        else f"setting up the namespaces {failure}")
    return problems


def start_postgres(directory: str, environment: dict[str, str],
                   cleanups: contextlib.ExitStack) -> None:
    """The page reaches the server through its Unix socket, because it has a network of its own."""
    server = postgres.Postgres(directory)
    cleanups.callback(server.close)
    server.start()
    server.query(f"DROP DATABASE {postgres.DATABASE}", database="postgres")
    environment.update(PGHOST=server.dir, PGPORT=str(server.port))
    environment["BASH_FUNC_sudo%%"] = SUDO
    environment["PYTHONPATH"] = os.pathsep.join(postgres.PYTHONPATH)


def provide_c_library(weft: str, environment: dict[str, str]) -> None:
    """Bash imports a function from the environment, which adds the flags that the build needs."""
    build = os.path.dirname(os.path.abspath(weft))
    flags = "-fsanitize=address,undefined -static-libasan" if is_sanitized(weft) else ""
    environment.update(CPATH=str(ROOT / "clients/c"), LIBRARY_PATH=build, LD_LIBRARY_PATH=build)
    environment["BASH_FUNC_cc%%"] = f'() {{ command cc -Wall -Wextra -Werror "$@" {flags}; }}'


def check(weft: str, title: str, steps: list[Step], timeout_s: int) -> int:
    """Runs the steps with everything that they need, and returns the exit code of the test."""
    path = os.pathsep.join([os.path.dirname(os.path.abspath(weft)), os.path.dirname(sys.executable),
                            machine.search_path()])
    needs = needs_of(steps)
    if not machine.can_run({"namespaces", *needs}):
        return SKIPPED

    environment = {name: value for name, value in os.environ.items()
                   if not name.startswith(("WEFT", "XDG_", "PG"))}
    with (tempfile.TemporaryDirectory(prefix="weft-docs-") as directory,
          contextlib.ExitStack() as cleanups):
        scratch = pathlib.Path(directory)
        environment.update(PATH=path, HOME=directory, LC_ALL="C", PYTHONDONTWRITEBYTECODE="1",
                           TMPDIR=directory, PYTHONPATH=PYTHON_LIBRARY)
        if "postgresql" in needs:
            start_postgres(directory, environment, cleanups)
            steps = setup_steps("PostgreSQL") + steps
        if any("-lweft" in step.script for step in steps):
            provide_c_library(weft, environment)
        for need in needs & {"flask", "readers"}:
            environment["PYTHONPATH"] += f"{os.pathsep}{ROOT}/build/{need}"
        problems = run(steps, scratch, environment, timeout_s)
        if problems:
            stderr = (scratch / "stderr").read_text(encoding="utf-8", errors="replace")
            print(title, *problems, f"-- standard error:\n{stderr}", sep="\n")
            return 1
    print(f"{title}: {len(steps)} blocks behave as shown")
    return 0


def main(weft: str, page: str) -> int:
    steps = read_steps(pathlib.Path(page))
    if not any(step.expected for step in steps):
        sys.exit(f"{page} has no command with expected output")
    return check(weft, page, steps, TIMEOUT_S)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    sys.exit(main(*sys.argv[1:]))
