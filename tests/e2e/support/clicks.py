"""A service that divides the clicks of users into sessions: its worker's program, its sources, and
an independent computation of its results.

The program reads a user's state and writes it back without a lock. The state includes a checksum of
all the user's records, so it is wrong for good after one record was lost, repeated or reordered, or
after two workers have processed the same user at once."""

import collections
import itertools
import threading
import time
import zlib

from support.postgres_workers import STAGE

GAP = 1800  # A longer pause between two clicks ends a session.
USERS = 40  # Each source has this many users of its own.
CLICKS_PER_S = 70  # The rate of one source.
TICK_S = 0.1
BAD_SHARE = 0.003  # This share of the records has no valid time.

TABLES = """
CREATE TABLE users (name text PRIMARY KEY, total int, checksum bigint,
                    started int, ended int, clicks int);
CREATE TABLE sessions (name text, started int, ended int, clicks int);
CREATE TABLE calls (route text, is_continued boolean);
"""
# The test creates the file hold-PID to stop a worker in the middle of a batch. The worker renames
# the file to holding-PID, and continues when the test has removed it. The file run-PID holds an SQL
# statement that the worker runs once, after it has written its results.
PROGRAM = f"""\
import json, os, sys, time, zlib
import weft.postgres

database, route, part_bytes = sys.argv[1:]
assert weft.postgres._inbox.PART_BYTES
weft.postgres._inbox.PART_BYTES = int(part_bytes)
hold, holding, run = (f"{{word}}-{{os.getpid()}}" for word in ("hold", "holding", "run"))

def add(batch, db):
    clicks = [(record, *record.decode().split()) for record in batch]
    users = {{name: state for name, *state in db.execute(
        "SELECT * FROM users WHERE name = ANY(%s)", ([name for _, name, _ in clicks],))}}
    if os.path.exists(hold):
        with open(hold, "w") as file:
            file.write(db.execute("SELECT pg_current_xact_id()::text").fetchone()[0])
        os.rename(hold, holding)
        while os.path.exists(holding):
            time.sleep(0.02)
    closed = []
    for record, name, at in clicks:
        at = int(at)
        total, checksum, started, ended, count = users.get(name, (0, 0, at, at, 0))
        if at - ended > {GAP}:
            closed.append((name, started, ended, count))
            started, count = at, 0
        users[name] = total + 1, zlib.crc32(record, checksum), started, at, count + 1
    db.execute('''
        WITH called AS (INSERT INTO calls SELECT %s, bool_or(next_byte > 0) FROM weft_batches
                        WHERE xmin = pg_current_xact_id()::xid),
        closed AS (INSERT INTO sessions SELECT s->>0, (s->1)::int, (s->2)::int, (s->3)::int
                   FROM jsonb_array_elements(%s) s)
        INSERT INTO users SELECT name, (u->0)::int, (u->1)::bigint, (u->2)::int, (u->3)::int,
            (u->4)::int FROM jsonb_each(%s) AS _ (name, u)
        ON CONFLICT (name) DO UPDATE SET (total, checksum, started, ended, clicks) = (
            excluded.total, excluded.checksum, excluded.started, excluded.ended,
            excluded.clicks)''',
        (route, json.dumps(closed), json.dumps(users)))
    if os.path.exists(run):
        with open(run) as file:
            os.remove(run)
            db.execute(file.read())

weft.postgres.process("{STAGE}", database, add, commit_interval=0.2, max_failed=100_000,
                      max_records=10 if route == "direct" else None)
"""


class WrongResult(AssertionError):
    """The database contains a result that no correct worker could have stored."""


class Source(threading.Thread):
    """A named source of random clicks. After an error it resumes on the node that `choose_node`
    returns. It ends when `is_ending` is set and all of its records are committed."""

    def __init__(self, name, chance, node, choose_node):
        super().__init__(name=name, daemon=True)
        self.node = node
        self.records = []
        self.by_user = collections.defaultdict(list)
        self.bad = []
        self.errors = []
        self.moves = 0
        self.is_ending = self.is_abandoned = self.is_committed = False
        self._chance = chance
        self._choose_node = choose_node
        self._began = time.monotonic()
        self._clock = 0

    def run(self):
        import weft
        while not self.is_committed and not self.is_abandoned:
            try:
                self._send(weft.connect(self.node.socket, wait=0))
            except (weft.WeftError, OSError) as error:
                self.errors.append(str(error))
                time.sleep(0.2)
                previous, self.node = self.node, self._choose_node()
                self.moves += previous.number != self.node.number

    def _send(self, node):
        with node.source(STAGE, key=lambda record: record.split()[0], name=self.name) as source:
            sent = source.committed
            while sent < len(self.records) or not self.is_ending:
                self._generate()
                source.send_many(self.records[sent:])
                source.flush()
                sent = len(self.records)
                time.sleep(TICK_S)
        self.is_committed = True

    def _generate(self):
        """A few users click much more often than the others, so they occur in every batch."""
        due = 0 if self.is_ending else (time.monotonic() - self._began) * CLICKS_PER_S
        while len(self.records) < due:
            user = f"{self.name}-{int(USERS * self._chance.random() ** 3)}"
            self._clock += self._chance.randrange(100)
            if self._chance.random() < BAD_SHARE and self.records:
                self.bad.append(f"{user} at-{self._clock}".encode())
                self.records.append(self.bad[-1])
                continue
            self.records.append(f"{user} {self._clock}".encode())
            self.by_user[user].append(self.records[-1])


class Judge:
    """Compares the database with the records of the sources. `query` returns a statement's rows."""

    def __init__(self, query, sources):
        self._query = query
        self._sources = {source.name: source for source in sources}

    def check_progress(self):
        """Each user's state must result from a prefix of the user's records. Returns the number of
        records that have been processed or set aside."""
        users = self._query("SELECT name, total, checksum FROM users")
        for name, total, checksum in users:
            records = self._sources[name.rpartition("-")[0]].by_user[name][:total]
            if len(records) < total or checksum != zlib.crc32(b"".join(records)):
                raise WrongResult(f"the {total} records that were processed for user {name} are "
                                  f"not the first {total} that were sent")
        return sum(total for _, total, _ in users) + len(self._query("SELECT id FROM weft_failed")
                                                         if users else [])

    def check_sessions(self):
        """Compares the final results, and returns the number of sessions."""
        failed = sorted(record for (record,) in self._query("SELECT record FROM weft_failed"))
        if failed != sorted(record for source in self._sources.values() for record in source.bad):
            raise WrongResult(f"the failed records differ from the bad ones: {failed}")
        expected = []
        for name, records in itertools.chain(*(s.by_user.items() for s in self._sources.values())):
            times = [int(record.split()[1]) for record in records]
            starts = [i for i in range(len(times)) if i == 0 or times[i] > times[i - 1] + GAP]
            expected += [(name, times[first], times[end - 1], end - first)
                         for first, end in zip(starts, [*starts[1:], len(times)], strict=True)]
        found = self._query("SELECT name, started, ended, clicks FROM users "
                            "UNION ALL SELECT * FROM sessions")
        if sorted(found) != sorted(expected):
            raise WrongResult(f"there are {len(found)} sessions instead of {len(expected)}; the "
                              f"first differences are {sorted({*found} ^ {*expected})[:10]}")
        return len(found)
