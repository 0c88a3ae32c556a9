"""A service that divides the clicks of users into sessions: its sources, and an independent
computation of its results. clicks_worker.py is its worker.

A user's state includes a checksum of all the user's records, so it is wrong for good after one
record was lost, repeated or reordered."""

import collections
import itertools
import pathlib
import threading
import time
import zlib

from support import clicks_worker
from support.clicks_worker import GAP
from support.postgres_workers import STAGE

USERS = 40  # Each source has this many users of its own.
TICK_S = 0.1

TABLES = """
CREATE TABLE users (name text PRIMARY KEY, total int, checksum bigint,
                    started int, ended int, clicks int);
CREATE TABLE sessions (name text, started int, ended int, clicks int);
CREATE TABLE calls (route text, records int, is_continued boolean);
"""
PROGRAM = pathlib.Path(clicks_worker.__file__).read_text(encoding="utf-8")


class WrongResult(AssertionError):
    """The database contains a result that no correct worker could have stored."""


class Source(threading.Thread):
    """A named source of random clicks. After an error it resumes on the node that `choose_node`
    returns. It ends when `is_ending` is set and all of its records are committed.

    `quirks` maps each kind of unusual record to its share. A bad record has no valid time, and the
    worker acts out the other kinds."""

    def __init__(self, name, chance, node, choose_node, clicks_per_s, quirks):
        super().__init__(name=name, daemon=True)
        self.node = node
        self.clicks_per_s = clicks_per_s
        self.next_quirks = [""]  # These replace the random quirks of the next records.
        self.records = []
        self.by_user = collections.defaultdict(list)
        self.bad = []
        self.errors = []
        self.moves = 0
        self.rate_share = 1  # The test lowers this while the workers are far behind.
        self.is_ending = self.is_abandoned = self.is_committed = False
        self._chance = chance
        self._choose_node = choose_node
        self._quirks = {**quirks, "": 1 - sum(quirks.values())}
        self._generated_at = time.monotonic()
        self._clock = self._due = 0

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
        previous, self._generated_at = self._generated_at, time.monotonic()
        self._due += (self._generated_at - previous) * self.clicks_per_s * self.rate_share
        while len(self.records) < self._due and not self.is_ending:
            user = f"{self.name}-{int(USERS * self._chance.random() ** 3)}"
            self._clock += self._chance.randrange(100)
            (quirk,) = self._chance.choices(list(self._quirks), self._quirks.values())
            if self.next_quirks:
                quirk = self.next_quirks.pop()
            text = f"at-{self._clock}" if quirk == "bad" else f"{self._clock} {quirk}".strip()
            self.records.append(f"{user} {text}".encode())
            (self.bad if quirk in ("bad", "crash") else self.by_user[user]).append(self.records[-1])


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
