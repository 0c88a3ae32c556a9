#!/usr/bin/env python3
"""`weft sim`, as an operator types it: scenarios, mistakes, and what is printed."""

import json
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import time
import unittest

import support
from support.cluster import REPEAT, WEFT
from support.machine import release_check
from support.process import Process, children

ROOT = pathlib.Path(support.ROOT)
SAMPLES = sorted((ROOT / "conf").glob("sim-*.ini"))
USAGE, CONFIG = 2, 78
SMALL = """[scenario]
nodes = 3
duration = 1m
runs = 3
seed = 5
[load]
keys = 1
[events]
at = 20s lose 2
at = 40s restart 2
"""


class SimTest(unittest.TestCase):
    usual_seconds = 70

    measured = {}

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)

    def file(self, text, name="small.ini"):
        path = self.folder / name
        path.write_text(text, encoding="utf-8")
        return str(path)

    def sim(self, *words, code=0, env=None):
        done = subprocess.run(
            [WEFT, "sim", *words],
            capture_output=True,
            text=True,
            timeout=500,
            env=env,
            check=False,
        )
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done

    def told(self, *words):
        return json.loads(self.sim("-o", "json", *words).stdout)

    def sample(self, name):
        """What one run of a sample measures. It takes long: each is run once, and but
        for `./dev soak` with a tenth of its records."""
        if name not in self.measured:
            text = (ROOT / "conf" / name).read_text(encoding="utf-8")
            if REPEAT == 1:
                text = re.sub(r"0/s\b", "/s", text)
            self.measured[name] = self.told(self.file(text, name), "--runs", "1")
        return self.measured[name]

    @release_check
    def test_every_sample_runs(self):
        self.assertEqual(len(SAMPLES), 3)
        for sample in SAMPLES:
            with self.subTest(sample.name):
                told = self.sample(sample.name)
                measures = told["measures"]
                self.assertEqual(measures["false_deaths"]["samples"], 1)
                self.assertGreater(measures["sent_bytes_per_s"]["max"], 0)
                self.assertGreater(len(told["moments"]), 5)
                print(sample.name, {k: v["max"] for k, v in measures.items()})

    @release_check
    def test_a_cut_between_racks_makes_them_two_and_then_one_again(self):
        told = self.sample("sim-racks.ini")
        texts = [m["text"] for m in told["moments"]]
        self.assertIn("node 1 leads nodes 1-7, node 8 leads nodes 8-12", texts)
        self.assertTrue(any("nodes 8-12 are declared dead by nodes 1-7" in t for t in texts))
        self.assertEqual(told["measures"]["false_deaths"]["max"], 0)
        self.assertLess(told["measures"]["one_again_ms"]["max"], 20000)
        self.assertGreater(told["measures"]["stale_ms"]["max"], 170000)

    def test_a_rolling_restart_loses_no_record(self):
        told = self.sample("sim-rolling.ini")
        self.assertEqual(told["measures"]["dead_known_ms"]["samples"], 0)
        self.assertEqual(told["measures"]["records_lost"]["max"], 0)

    def test_the_same_seed_prints_the_same(self):
        small = self.file(SMALL)
        # One run in a hundred, the leak check says that it "could not get registers".
        first = self.sim(small, env={**os.environ, "ASAN_OPTIONS": "detect_leaks=0"})
        self.assertEqual(first.stdout, self.sim(small).stdout)
        self.assertEqual(first.stderr, "")
        self.assertNotEqual(first.stdout, self.sim(small, "--seed", "6").stdout)

    def test_the_environment_and_the_time_change_nothing(self):
        small = self.file(SMALL)
        env = {"WEFT_SEED": "9", "WEFT_UNTIL": "1", "WEFT_GOSSIP_INTERVAL": "1s",
               "TZ": "Asia/Tokyo"}
        self.assertEqual(self.sim(small).stdout, self.sim(small, env=env).stdout)

    def test_text_tells_the_first_run_and_then_all(self):
        text = self.sim(self.file(SMALL)).stdout
        self.assertIn("3 nodes for 1m 00s, gossip every 500 ms; 3 runs, seeds 5 to 7", text)
        self.assertRegex(text, r"0:20\.000  lose 2\n")
        self.assertRegex(
            text, r"node 2 is declared dead by nodes 1,3: first by node \d after \d\.\d s")
        self.assertRegex(text, r"until all nodes know of a death( +\d\.\d s){3} +3\n")
        self.assertNotIn("checkpoint", text)

    def test_a_seed_is_drawn_and_said(self):
        small = self.file(SMALL.replace("seed = 5\n", ""))
        first = self.sim(small, "--runs", "1").stdout
        seed = re.search(r"seed (\d+)\n", first).group(1)
        self.assertEqual(first, self.sim(small, "--runs", "1", "--seed", seed).stdout)

    def test_ones_own_settings_count(self):
        small = self.file(SMALL)
        own = self.file(
            "[node]\ndata_dir = /var/lib/weft\nsocket = /run/x\n"
            "[gossip]\ninterval = 1s\nbind = 0.0.0.0:1\n",
            "weft.ini",
        )
        slow = self.told(small, "-c", own)
        self.assertEqual(slow["interval_ms"], 1000)
        self.assertGreater(slow["measures"]["dead_known_ms"]["p50"], 6000)
        quick = self.told(small, "-c", own, "-s", "gossip.interval=100ms")
        self.assertEqual(quick["interval_ms"], 100)
        self.assertLess(quick["measures"]["dead_known_ms"]["p50"], 2000)

    def test_a_run_ends_early_and_says_what_each_node_is(self):
        text = self.sim(self.file(SMALL), "--until", "30s").stdout
        self.assertIn("30000.000 ms  node 2 is down\n", text)
        self.assertIn("node 1 is active", text)
        self.assertNotIn("restart 2", text)

    def test_a_trace_says_all_that_happens(self):
        text = self.sim(self.file(SMALL), "--trace", "--until", "25s", "--only", "3").stdout
        self.assertRegex(text, r"\d+\.\d{3} ms  node 3 ")
        self.assertNotIn("ms  node 1 s", text)
        self.assertNotIn("declared dead", text)

    def test_json_stands_alone_beside_a_story(self):
        done = self.sim(self.file(SMALL), "--until", "30s", "--trace", "-o", "json")
        self.assertEqual(json.loads(done.stdout)["runs"], 1)
        self.assertIn("ms  node 1 ", done.stderr)

    def test_a_run_that_aborts_is_our_bug_and_can_be_seen_again(self):
        endless = self.file(SMALL.replace("1m", "168h").replace("runs = 3", "runs = 1"), "it's.ini")
        command = [WEFT, "sim", endless, "--seed", "9", "-s", "gossip.phi=9"]
        with Process(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                     text=True) as sim:
            os.kill(self.child_of(sim.pid), signal.SIGABRT)
            stdout, stderr = sim.communicate(timeout=60)
        self.assertEqual(sim.returncode, 1)
        self.assertEqual(stdout, "")
        quoted = endless.replace("'", "'\\''")
        self.assertIn("run 1 violated an invariant, which is a bug in Weft", stderr)
        self.assertIn(f"weft sim '{quoted}' --seed 9 --runs 1 --set gossip.phi=9\n", stderr)

    @staticmethod
    def child_of(pid):
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            found = children(pid)
            if found:
                return found[0]
            time.sleep(0.02)
        raise AssertionError("weft sim has started no run")

    def test_every_mistake_is_named(self):
        wrong = self.file("[scenario]\nnodes = 3\nduration = 1m\n"
                          "[events]\nat = 1s klil 2\nat = 1s kill 4\n")
        said = self.sim(wrong, code=CONFIG)
        self.assertEqual(said.stdout, "")
        self.assertEqual(
            said.stderr,
            f'{wrong}:5: events.at: there is no event "klil"; the nearest is kill\n'
            f'{wrong}:6: events.at: "4": the nodes are 1 to 3\n',
        )
        self.assertIn("cannot be opened", self.sim("/nowhere.ini", code=CONFIG).stderr)

    def test_wrong_usage_is_refused(self):
        small = self.file(SMALL)
        self.assertIn("4", self.sim(small, "--only", "4", code=USAGE).stderr)
        self.assertIn("seeds", self.sim(small, "--seed", str(2**64 - 1), code=USAGE).stderr)
        self.assertIn("argument is missing", self.sim(code=USAGE).stderr)

    def test_the_example_of_its_help_works_as_printed(self):
        text = self.sim("--help").stdout
        example = re.search(r"\nexample: (.*)\n", text).group(1)
        done = subprocess.run(
            ["bash", "-c", f'weft() {{ "$WEFT" "$@"; }}; {example}'],
            capture_output=True,
            text=True,
            timeout=300,
            env={"WEFT": WEFT, "PATH": "/usr/bin:/bin"},
            check=False,
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("until all nodes know of a death", done.stdout)
