"""Several programs with batches, and several pipes, share the keys of one node."""

import os
import pathlib
import subprocess
import sys

from support.batches import Pipe, query_live
from support.c_programs import CLIENT
from support.cluster import seeded, wait_until
from support.faults import FaultDeck
from support.files import unfinished_names
from support.growing import GrowingInput
from support.pipes import Piped
from support.programs import Program, check_lines, joined, lines_of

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

    def stored_by(self, language):
        path = pathlib.Path(self.path(f"{language}.results"))
        if language == "python":
            return [record for (record,) in query_live(path, "SELECT record FROM records")]
        return lines_of(path.read_bytes()) if path.exists() else []

    def check_results(self, programs, sent):
        self.assertEqual([program.wait(60) for program in programs], [0, 0])
        of_python, of_c = self.stored_by("python"), self.stored_by("c")
        check_lines(sorted(of_python + of_c), sorted(sent))
        self.assertTrue(of_python and of_c)

    def test_each_record_is_counted_once_whatever_is_killed(self):
        chance = seeded()
        programs = {language: self.start(language) for language in COMMANDS}
        self.attached(2)
        log = GrowingInput(lambda number: b"line %d" % number)
        source = log.feed(self.source(self.nodes[2], "--name", "parts"))
        deck = FaultDeck(chance, [*COMMANDS, "node"])
        for kind in deck:
            language = chance.choice(list(COMMANDS)) if kind == "node" else kind
            deck.aim(done=lambda: len(self.stored_by(language)),
                     is_pending=lambda: unfinished_names(self.path(f"{language}.batches")))
            if kind == "node":
                self.nodes[1].restart()
            else:
                programs[language].kill()
                programs[language] = self.start(language)
        self.attached(2)
        written = log.count()
        for language in COMMANDS:
            wait_until(f"the program in {language} has keys again", lambda: any(
                int(line.split()[1]) > written for line in self.stored_by(language)[-1:]))
        sent = log.close()
        self.end_well(source)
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
