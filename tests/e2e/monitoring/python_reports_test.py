"""What Python workers report about their refusals, their exceptions and their waits."""

import os
import shutil
import subprocess
import sys
import textwrap

from support import PYTHON_LIBRARY
from support.batches import Reports
from support.cluster import wait_until
from support.process import Process

PROLOGUE = """\
import asyncio, os, sys, time, weft, weft.aio
path, stage, directory = sys.argv[1:]

def batches(partition=(0, 1)):
    return weft.connect(path).batches(stage, directory, None, sources=0, partition=partition)
"""
WORKING = "for batch in batches(): pass"


class Workers(Reports):
    def setUp(self):
        super().setUp()
        self.directory = self.path("batches")

    def worker(self, code, directory=None):
        worker = Process(
            [sys.executable, "-c", PROLOGUE + textwrap.dedent(code), self.nodes[0].socket,
             self.stage(), directory or self.directory], stderr=subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": PYTHON_LIBRARY})
        self.addCleanup(worker.communicate)
        self.addCleanup(worker.end)
        return worker

    def feed(self, data):
        self.send_well(self.nodes[0], data)

    def run_worker(self, code):
        """Returns the last line that the worker has printed."""
        return self.worker(code).communicate(timeout=60)[1].decode().strip().split("\n")[-1]


class Refusals(Workers):
    def test_lost_directory_is_reported_until_a_worker_is_accepted(self):
        worker = self.worker(WORKING)
        self.feed(b"a\n")
        self.await_report(self.directory, records=1, batches=0)
        worker.kill()
        shutil.rmtree(self.directory)
        for _ in range(2):
            self.assertIn("weft forget partition", self.run_worker(WORKING))
            report = self.await_report(self.directory, is_stale=True, failures=1)
            self.assertIn("is at epoch 0, but partition 0/1", report["error"])
        self.assertNotIn("has recovered", self.nodes[0].log())
        wait_until("the partition is forgotten", lambda: self.nodes[0].run(
            "forget", "partition", self.stage(), "0").returncode == 0)
        self.worker(WORKING)
        self.await_report(self.directory, is_stale=False, error=None)


class Exceptions(Workers):
    def test_each_kind_of_loop_reports_its_exception(self):
        self.worker("for batch in batches(): break")
        self.feed(b"a\n")
        for name, code in {
            "plain": "for batch in batches(): raise KeyError('plain')",
            "named": "loop = batches()\nfor batch in loop: raise KeyError('named')",
            "caught": """
                try:
                    with batches() as loop:
                        for batch in loop: raise KeyError('caught')
                except KeyError:
                    pass""",
            "asyncio": """
                async def main():
                    node = await weft.aio.connect(path)
                    async with node.batches(stage, directory, None, 0, partition=(0, 1)) as loop:
                        async for batch in loop: raise KeyError('asyncio')
                try:
                    asyncio.run(main())
                except KeyError:
                    pass"""}.items():
            self.run_worker(code)
            self.await_report(self.directory, error=f"KeyError: '{name}'", failures=1, batches=1,
                              is_stale=True)

    def test_deliberate_exits_are_not_errors(self):
        self.worker("for batch in batches(): break")
        self.feed(b"a\n")
        for code in ("for batch in batches(): break", "for batch in batches(): sys.exit(3)",
                     "for batch in batches(): raise KeyboardInterrupt",
                     "with batches() as loop: next(loop); raise KeyboardInterrupt",
                     "with batches() as loop: next(loop)\nraise KeyError"):
            self.run_worker(code)
            self.await_report(self.directory, error=None, batches=1, is_stale=True)
        self.assertNotIn("is failing", self.nodes[0].log())

    def test_error_lasts_until_a_batch_is_finished(self):
        self.worker("for batch in batches(): raise KeyError('bad')")
        self.feed(b"a\n")
        self.await_report(self.directory, error="KeyError: 'bad'", is_stale=True)
        self.worker("""
            for batch in batches():
                while not os.path.exists(directory + ".go"): time.sleep(0.02)""")
        self.await_report(self.directory, error="KeyError: 'bad'", is_stale=False, failures=0)
        self.path("batches.go", "")
        self.await_report(self.directory, error=None, batches=0)


class Standbys(Workers):
    def expect_kinds(self, *kinds):
        def reports():
            rows = [row for row in self.nodes[0].info().get("programs", ()) if "kind" in row]
            return sorted((row["kind"], row["partition"], row["batches"], row["is_stale"])
                          for row in rows)
        wait_until(f"the reports have the kinds {kinds}",
                   lambda: reports() == [(kind, 0, 0, False) for kind in kinds])

    def check_takeover(self, directory):
        active = self.worker(WORKING)
        self.expect_kinds("batches")
        self.worker(WORKING, directory)
        self.expect_kinds("batches", "standby")
        active.kill()
        self.expect_kinds("batches")
        self.await_report(directory, kind="batches", is_stale=False)

    def test_worker_that_waits_for_the_directory_is_a_standby_until_it_takes_over(self):
        self.check_takeover(self.directory)

    def test_worker_that_waits_for_the_partition_is_a_standby_until_it_takes_over(self):
        self.check_takeover(self.path("other"))
