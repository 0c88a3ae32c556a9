"""Several programs with batches, and several pipes, share the keys of one node."""

import contextlib
import os
import sqlite3
import subprocess
import sys
import time

from support.batches import Pipe
from support.c_programs import CLIENT
from support.cluster import REPEAT, seeded, wait_until
from support.pipes import Piped
from support.programs import Program, joined, lines_of

KILLS = 8 * REPEAT
PART = 2000  # lines

PROGRAM = """if True:
    import os, sqlite3, sys, weft
    path, stage, sources, directory, results = sys.argv[1:]
    with sqlite3.connect(results) as db:
        db.execute("CREATE TABLE IF NOT EXISTS records (batch INT, record BLOB)")
    (last,) = db.execute("SELECT coalesce(max(batch), 0) FROM records").fetchone()
    for batch in weft.connect(path).batches(stage, directory, last, sources=int(sources),
                                            max_bytes=int(os.environ["MAX_BYTES"])):
        print("batch", flush=True)
        with db:
            db.executemany("INSERT INTO records VALUES (?, ?)", ((batch.number, r) for r in batch))
"""
COMMANDS = {"python": [sys.executable, "-c", PROGRAM], "c": [CLIENT, "batches"]}


def part(number):
    return [b"line %d of part %d" % (n, number) for n in range(PART)]


class SharedBatches(Piped):
    """A program in each language at node 2, with a directory and results of its own."""

    def start(self, language, sources=1, max_bytes=2**30, stdout=subprocess.DEVNULL):
        return self.start_process([*COMMANDS[language], self.nodes[1].socket, self.stage(),
                                   str(sources), self.path(f"{language}.batches"),
                                   self.path(f"{language}.results")], stdout=stdout,
                                  env={"MAX_BYTES": str(max_bytes)})

    def attached(self, count):
        wait_until(f"{count} sinks", lambda: count in [
            stage["sinks"] for stage in self.nodes[1].info()["stages"]
            if stage["name"] == self.stage()])

    def check_results(self, programs, sent):
        self.assertEqual([program.wait(60) for program in programs], [0, 0])
        with contextlib.closing(sqlite3.connect(self.path("python.results"))) as db:
            of_python = [record for (record,) in db.execute("SELECT record FROM records")]
        with open(self.path("c.results"), "rb") as f:
            of_c = lines_of(f.read())
        self.assertTrue(sorted(of_python + of_c) == sorted(sent), (len(of_python), len(of_c)))
        self.assertTrue(of_python and of_c)

    def test_each_record_is_counted_once_whatever_is_killed(self):
        chance = seeded()
        programs = {language: self.start(language) for language in COMMANDS}
        self.attached(2)
        source = self.source(self.nodes[2], "--name", "parts")
        sent = []
        for kill in range(KILLS):
            sent += part(kill)
            source.write(part(kill))
            time.sleep(chance.random())
            what = chance.choice([*COMMANDS, *COMMANDS, "node"])
            print(f"    {what}", flush=True)
            if what == "node":
                self.nodes[1].restart()
            else:
                programs[what].kill()
                programs[what] = self.start(what)
        self.attached(2)
        for more in (KILLS, KILLS + 1):  # the second one has its keys with the next epoch
            sent += part(more)
            source.write(part(more))
            time.sleep(1.5)
        self.end_input(source)
        self.check_results(programs.values(), sent)

    def at_its_limit(self, language):
        """A source without a name has ended before. It still counts for both."""
        printed = Pipe(self)
        printed.fill()
        (other,) = set(COMMANDS) - {language}
        programs = [self.start(language, 2, 1, printed.writing), self.start(other, 2)]
        self.attached(2)
        sent = part(0)
        self.send_well(self.nodes[0], joined(sent))
        source = self.source(self.nodes[2], "--name", "parts")

        def is_detached():
            more = part(len(sent))[:50]
            sent.extend(more)
            source.write(more)
            return any("the sink is detached" in status for status in self.status(2))

        wait_until("it detaches", is_detached, every=0.3)
        self.attached(1)
        os.read(printed.reading, 1 << 20)
        self.end_input(source)
        self.check_results(programs, sent)

    def test_python_program_returns_from_its_limit(self):
        self.at_its_limit("python")

    def test_c_program_returns_from_its_limit(self):
        self.at_its_limit("c")

    def test_pipes_share_the_keys(self):
        sink = self.sink(1, None, "--sources", "2")
        pipes = [Program(self, self.nodes[1], "pipe", self.stage(), self.stage() + ".out",
                         "--dir", self.path(name), "--", "sed", f"s/^/{name}/") for name in "ab"]
        self.attached(2)
        self.send_well(self.nodes[0], joined(part(0)))
        self.end_well(*pipes, sink)
        self.assertEqual(sorted(line[1:] for line in self.lines()), sorted(part(0)))
        self.assertEqual({line[:1] for line in self.lines()}, {b"a", b"b"})
