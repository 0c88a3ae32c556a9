"""Stores in SQLite the counters that this copy of the service owns."""

import sqlite3
import time
from dataclasses import dataclass

REMEMBER_SECONDS = 24 * 3600  # For this long, repeating a request has no effect.


@dataclass
class Request:
    key: str
    amount: int = 0  # A request without an amount only reads the total.
    idempotency_key: str = ""  # All repetitions of a request have the same value.


class Store:
    """The methods block. Any thread may call them, but only one at a time."""

    def __init__(self, path: str) -> None:
        self.db = sqlite3.connect(path, check_same_thread=False)
        self.db.execute("PRAGMA synchronous = EXTRA")
        self.db.executescript("""
            PRAGMA journal_mode = WAL;
            CREATE TABLE IF NOT EXISTS totals (key TEXT PRIMARY KEY, total INTEGER);
            CREATE TABLE IF NOT EXISTS applied (
                key TEXT, amount INTEGER, idempotency_key TEXT, total INTEGER, time REAL,
                PRIMARY KEY (key, amount, idempotency_key));
            CREATE INDEX IF NOT EXISTS applied_by_time ON applied (time);
        """)

    def apply(self, requests: list[Request]) -> list[int]:
        """Returns the total for each request, once all changes are on the disk."""
        with self.db:
            self.db.execute("DELETE FROM applied WHERE time < ?", [time.time() - REMEMBER_SECONDS])
            return [self._add(each) if each.amount else self._read(each.key) for each in requests]

    def _read(self, key: str) -> int:
        row = self.db.execute("SELECT total FROM totals WHERE key = ?", [key]).fetchone()
        return int(row[0]) if row else 0

    def _add(self, request: Request) -> int:
        """A repeated request changes nothing, and gets the same total as the first time."""
        identity = request.key, request.amount, request.idempotency_key
        row = self.db.execute(
            "SELECT total FROM applied WHERE (key, amount, idempotency_key) = (?, ?, ?)",
            identity).fetchone()
        if row:
            return int(row[0])
        total = self._read(request.key) + request.amount
        self.db.execute("REPLACE INTO totals VALUES (?, ?)", [request.key, total])
        self.db.execute("INSERT INTO applied VALUES (?, ?, ?, ?, ?)",
                        [*identity, total, time.time()])
        return total
