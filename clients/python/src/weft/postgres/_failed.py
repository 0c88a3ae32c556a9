"""Finds the records on which the user's function fails, sets them aside, and retries them."""

from __future__ import annotations

import contextlib
import itertools
import struct
from typing import Optional

import psycopg

from .._encoded import decode
from .._protocol import WeftError
from . import _transaction
from ._database import Database, Session, fetch
from ._inbox import Part
from ._transaction import BadBatch, Function, Temporary, Transaction

_LENGTH = struct.Struct("<I")


def describe(database: Database, error: BaseException) -> str:
    return f"{type(error).__name__}: {database.describe(error)}".removesuffix(": ")


def describe_fatal(database: Database, error: BaseException) -> str:
    """Returns the text of an error that ends the worker. Weft's own errors need no type."""
    return str(error) if isinstance(error, WeftError) else describe(database, error)


def _storable(session: Session, error: Exception) -> str:
    """Returns the text of an error without the characters that the database would reject."""
    text = describe(session.database, error).replace("\0", "\\x00")
    encoding = session.connection.info.encoding
    return text.encode(encoding, "backslashreplace").decode(encoding)


class Bisection:
    """Processes the parts of one batch. If the function fails on some records, their two halves are
    processed in turn, until the bad records stand alone. The order of the records is kept."""

    def __init__(self, session: Session, transaction: Transaction, stage: str,
                 max_failed: int) -> None:
        self._session = session
        self._transaction = transaction
        self._stage = stage
        self._max_failed = max_failed
        self._failed: Optional[int] = None  # The stage's failed records, once they are counted.
        self.errors: list[str] = []  # The error of each record that this batch has set aside.

    def process(self, part: Part) -> None:
        try:
            return self._transaction.try_call(part)
        except BadBatch as bad:
            error = bad.error
        sizes = [_LENGTH.size + len(record) for record in decode(part.records)[0]]
        if len(sizes) == 1:
            return self._set_aside(part, error)
        middle = sum(itertools.islice(sizes, len(sizes) // 2))
        del sizes, error  # The error's traceback may hold a decoded copy of all the records.
        self.process(Part(part.header, part.records[:middle]))
        self.process(Part(part.header, part.records[middle:]))

    def _set_aside(self, part: Part, error: Exception) -> None:
        """A function that fails on too many records is probably wrong itself, so the whole batch is
        then left in its place."""
        session, text = self._session, _storable(self._session, error)
        if self._failed is None:
            (self._failed,) = session.fetch("SELECT count(*) FROM weft_failed WHERE stage = %s",
                                            (self._stage,))
        if self._failed >= self._max_failed:
            raise WeftError(
                f"more than {self._max_failed:,} records of stage {self._stage} have failed, the "
                f"latest with {text}; correct the function and call weft.postgres.retry_failed, "
                "delete rows from weft_failed, or raise max_failed") from error
        session.fetch("INSERT INTO weft_failed (stage, epoch, header, record, error) "
                      "VALUES (%s, %s, %b, %b, %s)",
                      (self._stage, self._transaction.epoch, part.header,
                       part.records[_LENGTH.size:], text))
        self._failed += 1
        self.errors.append(text)


def retry(stage: str, database: Database, function: Function) -> int:
    """Implements `retry_failed`."""
    with contextlib.closing(Session(database, _transaction.configure)) as session:
        try:
            return _retry(stage, session, function)
        except psycopg.Error as error:
            raise database.failure(error) from error
        except Temporary as error:
            raise WeftError(f"cannot use {database.name}: "
                            f"{database.describe(error.__cause__ or error)}") from error.__cause__


def _retry(stage: str, session: Session, function: Function) -> int:
    last = failed = 0
    while True:
        last, epoch, header, record, number = _transaction.begin(session, "weft_take_failed",
                                                                 stage, last)
        if last is None:
            return failed
        transaction = Transaction(session.connection, number, epoch, function)
        try:
            transaction.call(Part(header, _LENGTH.pack(len(record)) + record))
            transaction.commit()
        except BadBatch as bad:
            failed += 1
            session.connection.rollback()
            fetch(session.connection, "SET TRANSACTION READ WRITE")
            session.fetch("UPDATE weft_failed SET error = %s, failed = now() "
                          "WHERE stage = %s AND id = %s",
                          (_storable(session, bad.error), stage, last))
            session.connection.commit()
