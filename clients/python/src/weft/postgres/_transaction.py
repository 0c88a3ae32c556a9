"""Calls the user's function inside the transaction that deletes its batch.

The function must leave that transaction open. Three checks keep a function that does not from
storing anything: the trigger weft_guard fails its COMMIT, any transaction that it begins afterwards
is read-only, and weft_finish verifies the transaction's id."""

from __future__ import annotations

import inspect
import io
import itertools
from typing import Any, Callable, Iterator

import psycopg
from psycopg import pq, sql

from .._batch import Batch
from .._files import read_records
from .._protocol import WeftError
from ._database import Connection, Session, fetch, has_state, has_temporary_state
from ._inbox import Part

Function = Callable[[Batch, Connection], object]

# The guard's error, a write in a read-only transaction, and the loss of the library's savepoint.
_ENDED_STATES = ("WF001", "25006", "3B001")
_ENDED = ("the function has ended the transaction of its batch, so nothing was stored; it must not "
          "commit, roll back, close the connection, or run SET CONSTRAINTS ALL IMMEDIATE")
_SWALLOWED = ("the function has ignored an SQL error, so nothing was stored; to recover from an "
              "error, put the statement into a `with db.transaction():` block")


class Temporary(Exception):
    """The function has met a temporary error of the database, which is this exception's cause."""


class BadBatch(Exception):
    """The function has failed, or its changes violate a constraint."""

    def __init__(self, error: Exception) -> None:
        super().__init__()
        self.error = error


class _MemoryBatch(Batch):
    def __init__(self, number: int, part: Part) -> None:
        super().__init__(number, [])
        self._part = part

    def _read_files(self) -> list[Iterator[list[bytes]]]:
        records = read_records(io.BytesIO(self._part.records), f"batch {self.number}")
        return [itertools.chain([[self._part.header]], records)]


def configure(connection: Connection) -> None:
    """Prepares a connection for `begin`."""
    connection.autocommit = False
    connection.read_only = True


def begin(session: Session, function: str, *values: object) -> tuple[Any, ...]:
    """Begins a transaction that may write, and returns the result of an SQL function in it."""
    statement = sql.SQL("SET TRANSACTION READ WRITE; SELECT * FROM {}({})").format(
        sql.Identifier(function), sql.SQL(", ").join(map(sql.Literal, values)))
    return session.fetch(statement)


class Transaction:
    """An open transaction that has taken records of an epoch. After any exception but BadBatch, the
    caller must close the connection."""

    def __init__(self, connection: Connection, number: str, epoch: int, function: Function) -> None:
        self.connection = connection
        self.epoch = epoch
        self._number = int(number)
        self._function = function

    def call(self, part: Part) -> None:
        try:
            result = self._function(_MemoryBatch(self.epoch, part), self.connection)
        except Exception as error:
            raise self._classify(error) from error
        if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise TypeError("the function must do its work before it returns, so it cannot be a "
                            "coroutine or a generator")
        status = self.connection.pgconn.transaction_status
        if self.connection.broken:
            raise Temporary from psycopg.OperationalError("the connection was lost")
        if status != pq.TransactionStatus.INTRANS:
            raise WeftError(_SWALLOWED if status == pq.TransactionStatus.INERROR else _ENDED)

    def try_call(self, part: Part) -> None:
        """Like `call`, but also checks deferred constraints, and leaves the transaction as it was
        if it raises BadBatch."""
        fetch(self.connection, "SAVEPOINT weft")
        try:
            self.call(part)
            self._run(f"SELECT weft_check_constraints('{self._number}'); RELEASE weft")
        except BadBatch:
            self._run("ROLLBACK TO weft; RELEASE weft")
            raise

    def commit(self) -> None:
        self._run(f"SELECT weft_finish('{self._number}'); COMMIT")

    def _run(self, statements: str) -> None:
        """Runs statements that may fail because of something that the function has done."""
        try:
            fetch(self.connection, statements)
        except psycopg.Error as error:
            raise self._classify(error) from error

    def _classify(self, error: Exception) -> Exception:
        if self.connection.broken or has_temporary_state(error):
            return Temporary()
        if self.connection.closed or has_state(error, _ENDED_STATES):
            return WeftError(_ENDED)
        if has_state(error, "25P02"):
            return WeftError(_SWALLOWED)
        return BadBatch(error)
