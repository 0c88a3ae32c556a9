"""Adds up the orders per customer, each exactly once, in the database that DATABASE_URL names."""

import json
import os
import signal
import sys
import time
from typing import Any

import psycopg
import weft.postgres

CREATE = """CREATE TABLE IF NOT EXISTS totals (
    customer text PRIMARY KEY, orders bigint NOT NULL, cents bigint NOT NULL)"""
ADD = """INSERT INTO totals VALUES (%(customer)s, 1, %(cents)s) ON CONFLICT (customer)
    DO UPDATE SET orders = totals.orders + 1, cents = totals.cents + excluded.cents"""


def create_table(url: str) -> None:
    """Waits for the database. The lock keeps workers that start together from colliding."""
    while True:
        try:
            with psycopg.connect(url, connect_timeout=5) as db:
                db.execute("SELECT pg_advisory_xact_lock(hashtext('totals'))")
                db.execute(CREATE)
            return
        except psycopg.OperationalError as error:
            print(f"waiting for the database: {error}", file=sys.stderr)
            time.sleep(1)


def add_orders(batch: weft.Batch, db: Any) -> None:
    db.cursor().executemany(ADD, map(json.loads, batch))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # Process 1 has no default handler.
    create_table(os.environ["DATABASE_URL"])
    node = weft.connect()
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # This lets `process` install its own handler.
    weft.postgres.process("orders", os.environ["DATABASE_URL"], add_orders, node=node,
                          on_error="retry")
