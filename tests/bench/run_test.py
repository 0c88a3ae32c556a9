"""Tests the verdicts and the exit code of run.py, with a program that prints given results."""

import json
import pathlib
import subprocess
import sys
import tempfile
import unittest

from targets import TARGETS

RATE, LATENCY = "frames of 1 KiB", "C peers, unencrypted, round trip"


def row(name, ratio, value=1000):
    return {"name": name, "value": value, "unit": "", "beside": "raw", "baseline": 1,
            "ratio": ratio}


class Verdicts(unittest.TestCase):
    def expect(self, code, rows, benchmark_code=0):
        """Checks the exit code of run.py for these rows, and returns its output."""
        with tempfile.TemporaryDirectory() as build:
            program = pathlib.Path(build, "tests/frames_bench")
            program.parent.mkdir()
            lines = "".join(f"echo '{json.dumps(each)}'\n" for each in rows)
            program.write_text(f"#!/bin/sh\n{lines}exit {benchmark_code}\n")
            program.chmod(0o755)
            result = subprocess.run(
                [sys.executable, "-B", pathlib.Path(__file__).with_name("run.py"),
                 "--build", build, "frames"], capture_output=True, text=True, check=False)
        self.assertEqual((result.returncode, result.stderr), (code, ""), result.stdout)
        return result.stdout

    def test_results_at_their_goals_pass(self):
        rows = [row(name, TARGETS[name].goal) for name in (RATE, LATENCY)]
        self.assertNotIn("missed", self.expect(0, [*rows, row("no target", 0)]).lower())

    def test_each_missed_goal_is_printed_and_passes(self):
        output = self.expect(0, [row(name, TARGETS[name].limit) for name in (RATE, LATENCY)])
        self.assertIn(f"missed goal: {RATE}", output)
        self.assertIn(f"missed goal: {LATENCY}", output)

    def test_ranges_of_the_rounds_are_printed(self):
        ranged = {**row("no target", 1), "range": [900, 1200], "baseline_range": [0.5, 2]}
        self.assertIn("rounds: 900 to 1,200; raw: 0.500 to 2.00", self.expect(0, [ranged]))

    def test_missed_limit_fails(self):
        for name, factor in ((RATE, 0.99), (LATENCY, 1.01), (LATENCY, float("nan"))):
            output = self.expect(1, [row(name, TARGETS[name].limit * factor)])
            self.assertIn(f"MISSED LIMIT: {name}", output)

    def test_absolute_target_ignores_the_ratio(self):
        name = "share of busy threads after adding workers"
        self.expect(0, [row(name, ratio=0.1, value=1)])
        self.expect(1, [row(name, ratio=1, value=0.1)])

    def test_benchmark_that_crashes_or_prints_nothing_fails(self):
        self.assertIn("FAILED", self.expect(1, [row(RATE, 1)], benchmark_code=3))
        self.assertIn("FAILED", self.expect(1, []))

    def test_no_limit_is_stricter_than_its_goal(self):
        for name, target in TARGETS.items():
            self.assertTrue(target.meets(target.goal, target.limit), name)


if __name__ == "__main__":
    unittest.main()
