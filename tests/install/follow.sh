# shellcheck shell=bash
# Follows the tutorial on Rust. That page needs crates.io, so it cannot run in a network of its own
# like the other pages.

# follow DIRECTORY HEADING: runs the commands under the heading, and compares their output. If
# `except` is set, the blocks that contain that text are skipped.
follow() {
    mkdir -p "$1"
    env -C tests/docs python3 -B - "${compose[*]-}" "${except-}" "$@" <<'END'
import subprocess, sys
from commands_test import ROOT, matches, read_steps

compose, skipped, directory, heading = sys.argv[1:]
steps = [step for step in read_steps(ROOT / "docs/learn/rust.md")
         if step.heading == heading and not (skipped and skipped in step.script)]
script = "".join(step.script for step in steps).replace("$HOME/weft", str(ROOT))
script = script.replace("weft dev", f"weft dev -S {directory}/socket")
script = script.replace("docker compose", compose)
expected = "".join(step.expected for step in steps)
output = subprocess.check_output(["bash", "-ec", script], cwd=directory, text=True, timeout=1800)
assert steps and matches(expected, output), output
END
}
