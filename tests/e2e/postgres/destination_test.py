"""A stage with PostgreSQL workers gives no records to other sinks. The simulator's tests in
tests/sim/node/destinations_test.c cover several nodes and the times."""

import os
import pathlib

from support.machine import needs
from support.postgres_workers import PROLOGUE, SharedPostgresTest, Worker
from support.released import FIFTH, released_python

LINES = [str(number) for number in range(100)]
READER = """
with weft.connect().batches(stage, f"{stage}.batches", after=0, sources=0) as batches:
    for batch in batches:
        pass
"""


class Destination(SharedPostgresTest):
    def stray(self, *arguments):
        """Starts a command, and returns a function that waits until it is kept out."""
        log = pathlib.Path(self.cluster.dir, f"{self.name}.{arguments[0]}{len(arguments)}.log")
        with log.open("wb") as file:
            self.spawn(self.nodes[0], *arguments, stderr=file)
        return lambda: self.wait_until(f"{arguments} explains how to move the stage", lambda:
                                       f"weft forget stage {self.name}" in log.read_text())

    def test_other_sinks_wait_whichever_started_first(self):
        directory = os.path.join(self.cluster.dir, self.name)
        strays = [self.stray("recv", self.name, "--follow", "--commit-to", directory)]
        reader = self.worker(READER)
        self.expect_sinks(2)
        self.worker()
        self.expect_log(reader, f"python3 -m weft.postgres waiting {self.name} DATABASE")
        strays += [self.stray("recv", self.name),
                   self.stray("pipe", self.name, "next", "--dir", f"{directory}.pipe", "--", "cat")]
        for expect_waiting in strays:
            expect_waiting()
        self.send(LINES)
        self.expect_lines(LINES)

    def test_worker_of_another_database_waits_until_the_stage_is_forgotten(self):
        self.postgres.query("CREATE DATABASE other")
        first = self.worker(database=self.postgres.url("other"))
        self.expect_sinks(1)
        self.expect_log(self.worker(), "PostgreSQL workers of other tables")
        first.kill()
        self.assertEqual(self.nodes[0].run("forget", "stage", self.name).returncode, 0)
        self.send(LINES)
        self.expect_lines(LINES)

    @needs("releases")
    def test_worker_of_release_0_5_is_admitted(self):
        self.worker()
        self.expect_sinks(1)
        old = Worker(self.cluster.dir, self.nodes[0],
                     f"{PROLOGUE}weft.postgres.process(stage, database, function)", self.name,
                     self.postgres.url(), library=released_python(FIFTH, self.path("released")))
        self.addCleanup(old.kill)
        self.expect_sinks(2)
