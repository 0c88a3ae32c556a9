"""The function of a PostgreSQL worker: polars adds up a batch of orders, and one statement stores
the totals."""

import array
import time
from typing import Any, BinaryIO

import polars
import psycopg
from totals import COLUMNS

UPSERT = """INSERT INTO totals SELECT * FROM unnest(%s::text[], %s::bigint[], %s::bigint[])
    ON CONFLICT (customer)
    DO UPDATE SET orders = totals.orders + excluded.orders, cents = totals.cents + excluded.cents"""
APPEND = "INSERT INTO sums VALUES (%s, %s)"


class Connection(psycopg.Connection[Any]):
    """Appends two numbers to a file for each timed order, as soon as its transaction is over: the
    time at which it was sent, and the current time."""

    times: BinaryIO
    sent_us: list[int] = []

    def wait(self, *arguments: Any, **options: Any) -> Any:
        result = super().wait(*arguments, **options)
        if self.sent_us and self.pgconn.transaction_status == psycopg.pq.TransactionStatus.IDLE:
            now_us = time.monotonic_ns() // 1000
            self.times.write(array.array("q", [n for us in self.sent_us for n in (us, now_us)]))
            self.sent_us = []
        return result


def connect(url: str, name: str) -> Connection:
    connection = Connection.connect(url)
    connection.times = open(f"{name}.times", "ab", buffering=0)
    return connection


def _array(values: polars.Series) -> str:
    """Formats an array without a loop in Python. No value in this job needs quotes."""
    return "{" + values.cast(polars.String).str.join(",").item() + "}"


def add(db: Connection, file: BinaryIO, mode: str) -> None:
    """The mode "timed" also times the orders. So does the mode "appended", which updates no row, so
    that the function itself does not suffer from an old snapshot."""
    if mode == "appended":
        fields = [line.split(b",") for line in file]
        db.execute(APPEND, (len(fields), sum(int(order[2]) for order in fields)))
        db.sent_us = [int(order[3]) for order in fields]
        return
    orders = polars.read_csv(file, has_header=False, schema=COLUMNS,
                             columns=[1, 2, 3] if mode else [1, 2])
    sums = orders.group_by("customer").agg(polars.len(), polars.sum("cents")).sort("customer")
    db.execute(UPSERT, list(map(_array, sums)))
    if mode:
        db.sent_us = orders["sent_us"].to_list()
