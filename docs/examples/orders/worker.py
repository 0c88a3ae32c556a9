"""Adds up the orders of one partition's customers, each exactly once. Usage: worker.py I/N"""

import json
import signal
import sqlite3
import sys

import weft

ADD = """INSERT INTO totals VALUES (:customer, 1, :cents)
    ON CONFLICT (customer) DO UPDATE SET orders = orders + 1, cents = cents + :cents"""

signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # Process 1 has no default handler.
i, n = map(int, sys.argv[1].split("/"))
db = sqlite3.connect("totals.db")
db.execute("PRAGMA synchronous = EXTRA")  # Transactions must survive a power cut.
db.executescript("""
    PRAGMA journal_mode = WAL; -- so that queries do not block the worker
    CREATE TABLE IF NOT EXISTS totals (customer TEXT PRIMARY KEY, orders INT, cents INT);
    CREATE TABLE IF NOT EXISTS done (batch INT)""")


def last_batch() -> int:
    return int(db.execute("SELECT coalesce(max(batch), 0) FROM done").fetchone()[0])


# With sources=0, the worker keeps running after its sources have finished.
for batch in weft.connect().batches("orders", "batches", last_batch, partition=(i, n), sources=0):
    with db:  # one transaction: the totals, and the number of the batch
        db.executemany(ADD, map(json.loads, batch))
        db.execute("DELETE FROM done")
        db.execute("INSERT INTO done VALUES (?)", (batch.number,))
