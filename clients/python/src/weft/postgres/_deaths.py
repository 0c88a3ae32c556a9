"""Crash-loop detection for workers without `key`.

A worker's first call gets one record. If that record is older than the worker, the worker notes the
call in the database beforehand, and deletes the notes when the call has ended in any way. A later
worker therefore learns how many workers have died at the same record. The notes are counters in
weft_inserts, whose negative ids no worker has."""

from __future__ import annotations

import contextlib
import threading
import zlib
from typing import Iterator

import psycopg

from ._claim import Place
from ._database import Database, Session
from ._trouble import Fault, Reporter, Trouble

DEATHS_MIN = 2  # One death may have had any cause.
NOTE_S = 2.0  # A full pool must not hold up the call for longer.
_NOTE = ("INSERT INTO weft_inserts SELECT {0}, coalesce(max(number), 0) + 1 FROM weft_inserts "
         "WHERE worker = {0} RETURNING number - 1")


@contextlib.contextmanager
def counting(database: Database, reporter: Reporter, stage: str, place: Place) -> Iterator[None]:
    counter = -1 - zlib.crc32(repr((stage, *place)).encode())
    trouble = Trouble(reporter)
    if (deaths := _run(database, _NOTE.format(counter))) >= DEATHS_MIN:
        trouble.show(Fault.CRASH,
                     f"{deaths} workers in a row have died during the call for the same record, "
                     "which is among the first that `python3 -m weft.postgres waiting` prints")
        reporter.flush()
    try:
        yield
    finally:
        trouble.end(is_certain=True)
        _run(database, f"DELETE FROM weft_inserts WHERE worker = {counter}")


def _run(database: Database, statement: str) -> int:
    """The worker's own connection holds the batch. The notes only inform, so errors are ignored."""
    with contextlib.closing(Session(database, lambda connection: None)) as session:
        timer = threading.Timer(NOTE_S, session.abort)
        timer.start()
        try:
            return int(*session.fetch(statement))
        except psycopg.Error:
            return 0
        finally:
            timer.cancel()
