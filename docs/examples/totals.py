"""Adds up what each customer has ordered. Each order is counted exactly once."""

import csv
import sqlite3

import weft

ADD = """INSERT INTO totals VALUES (?, ?)
    ON CONFLICT (customer) DO UPDATE SET cents = cents + excluded.cents"""

db = sqlite3.connect("totals.db")
db.execute("PRAGMA synchronous = EXTRA")  # Transactions must survive a power cut.
with db:
    db.execute("CREATE TABLE IF NOT EXISTS totals (customer TEXT PRIMARY KEY, cents INT)")
    db.execute("CREATE TABLE IF NOT EXISTS done (batch INT)")


def last_batch() -> int:
    return int(db.execute("SELECT coalesce(max(batch), 0) FROM done").fetchone()[0])


for batch in weft.connect().batches("orders", "orders.batches", after=last_batch):
    with db:  # one transaction: the totals, and the number of the batch
        for order in csv.DictReader(batch.table()):
            db.execute(ADD, (order["customer"], order["cents"]))
        db.execute("INSERT INTO done VALUES (?)", (batch.number,))
