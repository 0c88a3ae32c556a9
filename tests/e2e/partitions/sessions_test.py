"""docs/examples/sessions.py finds the same sessions as a single process, although workers, nodes
and the source are killed, and workers move between nodes with their directories.

The test takes about 15 seconds, and five minutes under `./dev soak` (WEFT_REPEAT=20)."""

import collections
import contextlib
import datetime
import glob
import os
import sqlite3
import subprocess
import sys
import threading
import time

from support import ROOT
from support.batches import query_live
from support.cluster import REPEAT, ClusterTest, everything, seeded, wait_until
from support.faults import FaultDeck
from support.files import unfinished_names

EXAMPLE = os.path.join(ROOT, "docs", "examples", "sessions.py")
PARTITIONS = 3
GAP_S = 30 * 60
LINES = 10000 * REPEAT

CLIENTS = [*(f"203.0.113.{n}" for n in range(150)), *(f"2001:db8::{n:x}" for n in range(50)),
           "::1", "crawler.example.org"]
ZONES = [datetime.timezone(datetime.timedelta(minutes=m)) for m in (0, 60, -420, 345)]
MALFORMED = [b"", b"truncated", b"203.0.113.7 - - [01/Mar/2026:10:0", b"\x00\x00\xff\xfe x",
             b'::1 - - [31/Feb/2026:10:00:00 +0000] "GET / HTTP/1.1" 200 5']
REQUESTS = [b'"GET / HTTP/1.0" 200 2326',
            b'"GET /a?b=[1] HTTP/2.0" 304 - "https://example.org/" "Mozilla/5.0 (X11; Linux)"',
            b'"\\x16\\x03\\x01" 400 157 "-" "-"',
            b'"POST /caf\xe9 HTTP/1.1" 201 0 "-" "an \\"agent\\" [en]"\r']


def make_log(chance, count):
    """Returns the lines of a log, the request times of each client, and the malformed lines."""
    lines, times, malformed = [], collections.defaultdict(list), []
    now = 1772323200
    for _ in range(count):
        if chance.random() < 0.005:
            malformed.append(chance.choice(MALFORMED))
            lines.append(malformed[-1] + b"\n")
            continue
        now += chance.randrange(10)
        at = now - (chance.randrange(2 * GAP_S) if chance.random() < 0.05 else 0)  # logged late
        client = chance.choice(CLIENTS)
        times[client].append(at)
        stamp = datetime.datetime.fromtimestamp(at, chance.choice(ZONES))
        user = chance.choice(["-", "ada", "Ada Lovelace"])
        lines.append(f"{client} - {user} [{stamp:%d/%b/%Y:%H:%M:%S %z}] ".encode()
                     + chance.choice(REQUESTS) + b"\n")
    return lines, times, malformed


def sessions_of(times):
    """Computes the sessions in one process, by a method other than the example's."""
    sessions = []
    for client, requests in times.items():
        runs = []
        for at in sorted(requests):
            if not runs or at - runs[-1][-1] > GAP_S:
                runs.append([])
            runs[-1].append(at)
        sessions += [(client, run[0], run[-1], len(run)) for run in runs]
    return sorted(sessions)


class Source(threading.Thread):
    """A named `weft send` that reads the log from its beginning, as fast as the log grows."""

    def __init__(self, test, node):
        super().__init__(daemon=True)
        self.test, self.node = test, node
        with open(test.path("output"), "ab") as output:
            self.process = node.spawn("send", "access", "--delimiter", " ", "--key-field", "1",
                                      "--name", "log", stdin=subprocess.PIPE, stdout=output,
                                      stderr=output)
        test.addCleanup(self.end)
        self.start()

    def run(self):
        lines, sent = self.test.lines, 0
        with contextlib.suppress(BrokenPipeError), self.process.stdin as pipe:
            while sent < len(lines) and self.process.poll() is None:
                written = self.test.written
                pipe.write(b"".join(lines[sent:written]))
                pipe.flush()
                sent = written
                time.sleep(0.02)

    def end(self):
        self.process.end()
        self.join()


class Sessions(ClusterTest):
    def setUp(self):
        super().setUp()
        self.chance = seeded()
        self.nodes = self.start_nodes(3)
        self.places = list(self.nodes)  # The node of each partition's worker.
        self.workers = [self.start_worker(i) for i in range(PARTITIONS)]
        self.lines, self.times, self.malformed = make_log(self.chance, LINES)
        self.written = 0
        self.source = Source(self, self.nodes[0])

    def extend_log(self, count):
        """The last line is held back, so that the job cannot end before the last kill."""
        self.written = min(self.written + count, len(self.lines) - 1)

    def count_batches(self):
        self.extend_log(1)
        return sum(len(query_live(f"{self.home(i)}/sessions.db", "SELECT batch FROM done"))
                   for i in range(PARTITIONS))

    def is_receiving(self):
        self.extend_log(5)
        return any(unfinished_names(path) for i in range(PARTITIONS)
                   for path in glob.glob(f"{self.home(i)}/*/"))

    def home(self, i):
        return os.path.join(self.places[i].dir, f"{i}-of-{PARTITIONS}")

    def start_worker(self, i):
        node = self.places[i]
        environment = {"WEFT_NODE_SOCKET": node.socket}
        with open(self.path("output"), "ab") as output:
            return self.start_process([sys.executable, "-B", EXAMPLE, f"{i}/{PARTITIONS}"],
                                      cwd=node.dir, env=environment, stderr=output)

    def report(self):
        with open(self.path("output"), errors="replace", encoding="utf-8") as output:
            return output.read()[-4000:] + everything()

    def assert_exit(self, process, code):
        wait_until(f"{process.args} exits", lambda: process.poll() is not None, 90, quiet=True)
        if process.returncode != code:
            self.fail(f"{process.args} exited with {process.returncode}:\n{self.report()}")

    def kill_worker(self):
        i = self.chance.randrange(PARTITIONS)
        self.workers[i].kill()
        self.workers[i] = self.start_worker(i)

    def move_worker(self):
        i = self.chance.randrange(PARTITIONS)
        self.workers[i].kill()
        old = self.home(i)
        self.places[i] = self.chance.choice([n for n in self.nodes if n is not self.places[i]])
        subprocess.run(["mkdir", "-p", old], check=True)  # The worker may not have got that far.
        subprocess.run(["cp", "-a", old, self.home(i)], check=True)
        subprocess.run(["rm", "-r", old], check=True)
        self.workers[i] = self.start_worker(i)

    def kill_source(self):
        self.source.process.kill()
        self.source = Source(self, self.chance.choice(self.nodes))

    def kill_node(self):
        """Workers wait for their node, whereas a source exits with it."""
        node = self.chance.choice(self.nodes)
        node.restart()
        if self.source.node is node:
            self.source.end()
            self.source = Source(self, self.chance.choice(self.nodes))

    def query(self, sql):
        rows = []
        for i in range(PARTITIONS):
            with contextlib.closing(sqlite3.connect(f"{self.home(i)}/sessions.db")) as db:
                rows += db.execute(sql)
        return sorted(rows)

    def test_sessions_equal_those_of_a_single_process(self):
        deck = FaultDeck(self.chance,
                         [self.kill_worker, self.move_worker, self.kill_source, self.kill_node])
        for fault in deck:
            self.extend_log(400)
            deck.aim(self.count_batches, self.is_receiving)
            fault()
        self.written = len(self.lines)
        for process in (self.source.process, *self.workers):
            self.assert_exit(process, 0)

        expected = sessions_of(self.times)
        self.assertGreater(len(expected), 2 * len(CLIENTS))
        found = self.query("SELECT * FROM sessions")
        self.assertTrue(found == expected, f"{len(found)} sessions instead of {len(expected)}; "
                        f"differences: {sorted({*found} ^ {*expected})[:10]}")
        self.assertEqual(self.query("SELECT line FROM malformed"),
                         sorted(zip(self.malformed)))
        batches = len(self.query("SELECT batch FROM done"))
        self.assertGreater(batches, PARTITIONS, "nothing was committed between the kills")
        print(f"    {len(self.lines)} lines, {len(found)} sessions, {batches} batches")
