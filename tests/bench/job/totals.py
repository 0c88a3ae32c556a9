"""The part of a worker that is the same for Weft and NATS: polars adds up a batch of orders, and
SQLite stores the totals in one transaction with the number of the batch."""

import json
import sqlite3
import time
from typing import BinaryIO

import polars

COLUMNS = {"id": polars.Int64, "customer": polars.String, "cents": polars.Int64,
           "sent_us": polars.Int64, "article": polars.String, "note": polars.String}
UPSERT = """INSERT INTO totals VALUES (?, ?, ?) ON CONFLICT (customer)
    DO UPDATE SET orders = orders + excluded.orders, cents = cents + excluded.cents"""


class Totals:
    """The database NAME.db. With `is_timed`, `close` also writes NAME.json, which lists for each
    order when it was sent and when its transaction was committed."""

    def __init__(self, name: str, synchronous: str, is_timed: bool) -> None:
        self._name = name
        self._is_timed = is_timed
        self._times: list[tuple[int, int]] = []
        self._db = sqlite3.connect(f"{name}.db")
        self._db.execute("PRAGMA journal_mode = WAL")
        self._db.execute(f"PRAGMA synchronous = {synchronous}")
        self._db.execute("CREATE TABLE totals (customer TEXT PRIMARY KEY, orders INT, cents INT) "
                         "WITHOUT ROWID")
        self._db.execute("CREATE TABLE progress AS SELECT 0 AS batch")
        self.last_batch = 0

    def add(self, number: int, file: BinaryIO) -> None:
        orders = polars.read_csv(file, has_header=False, schema=COLUMNS,
                                 columns=[1, 2, 3] if self._is_timed else [1, 2])
        sums = orders.group_by("customer").agg(polars.len(), polars.sum("cents"))
        with self._db:
            self._db.executemany(UPSERT, sums.sort("customer").rows())
            self._db.execute("UPDATE progress SET batch = ?", (number,))
        self.last_batch = number
        if self._is_timed:
            now_us = time.monotonic_ns() // 1000
            self._times += [(sent_us, now_us) for sent_us in orders["sent_us"].to_list()]

    def close(self) -> None:
        self._db.close()
        if self._is_timed:
            with open(f"{self._name}.json", "w", encoding="ascii") as file:
                json.dump(self._times, file)
