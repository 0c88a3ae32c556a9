"""Calls the user's function inside the transaction that consumes its records.

The function must leave that transaction open. Three checks keep a function that does not from
storing anything: the trigger weft_guard fails its COMMIT, any transaction that it begins afterwards
is read-only, and weft_finish verifies the transaction's id."""

from __future__ import annotations

import inspect
from typing import Any, Callable

import psycopg
from psycopg import adapt, errors, generators, pq, sql

from .._batch import Batch, MemoryBatch
from ._database import Connection, causes, fetch, has_state, has_temporary_state
from ._inbox import Part

Function = Callable[[Batch, Connection], object]

# The guard's error, and a write in a read-only transaction.
_ENDED_STATES = ("WF001", "25006")
_ENDED = ("the function has ended the transaction of its batch, so nothing was stored; it must not "
          "commit, roll back, close the connection, or run SET CONSTRAINTS ALL IMMEDIATE")
_SWALLOWED = ("the function has ignored an SQL error, so nothing was stored; to recover from an "
              "error, put the statement into a `with db.transaction():` block")


class Temporary(Exception):
    """The function has met a temporary error, which is this exception's cause."""


class BadBatch(Exception):
    """The function has failed, or its changes violate a constraint."""

    def __init__(self, error: Exception) -> None:
        super().__init__()
        self.error = error


class Misuse(Exception):
    """The function itself is wrong, so no record is to blame. The user receives a WeftError."""


def configure(connection: Connection) -> None:
    """Prepares a connection for `begin`."""
    connection.autocommit = False
    connection.read_only = True


def literals(connection: Connection, *values: object) -> str:
    return ", ".join(sql.quote(value, connection) for value in values)


def begin(connection: Connection, function: str, *values: object) -> tuple[Any, ...]:
    """Begins a transaction that may write, and returns the result of an SQL function in it. A
    cursor would spend a round trip on a BEGIN of its own."""
    encoding = connection.info.encoding
    connection.pgconn.send_query(
        "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; "
        "SELECT set_config('weft.role', current_setting('role'), true); "
        f"SELECT * FROM {function}({literals(connection, *values)})".encode(encoding))
    results = connection.wait(generators.execute(connection.pgconn))
    for result in results:
        if result.status == pq.ExecStatus.FATAL_ERROR:
            error = errors.error_from_result(result, encoding)
            raise error if error.sqlstate else psycopg.OperationalError(str(error))
    loader = adapt.Transformer(connection)
    loader.set_pgresult(results[-1])
    return tuple(loader.load_row(0, list) or ())


class Transaction:
    """An open transaction that has taken records of an epoch. After any exception but BadBatch, the
    caller must close the connection."""

    def __init__(self, connection: Connection, number: str, epoch: int, function: Function,
                 temporary: tuple[type[Exception], ...] = ()) -> None:
        self.connection = connection
        self.epoch = epoch
        self._number = int(number)
        self._function = function
        self._temporary = temporary

    def call(self, part: Part) -> None:
        try:
            result = self._function(MemoryBatch(self.epoch, *part), self.connection)
        except Exception as error:
            raise self._classify(error) from error
        if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise TypeError("the function must do its work before it returns, so it cannot be a "
                            "coroutine or a generator")
        status = self.connection.pgconn.transaction_status
        if self.connection.broken:
            raise Temporary from psycopg.OperationalError("the connection was lost")
        if status != pq.TransactionStatus.INTRANS:
            raise Misuse(_SWALLOWED if status == pq.TransactionStatus.INERROR else _ENDED)

    def check_and_roll_back(self) -> None:
        """Raises what `commit` would raise, but changes nothing."""
        self._run(f"SELECT weft_check_constraints('{self._number}'); ROLLBACK")

    def commit(self, *statements: str) -> None:
        """The statements run as the worker, even if the function has set another role."""
        finish = (f"SELECT weft_finish('{self._number}'), "
                  "set_config('role', current_setting('weft.role'), true)")
        self._run("; ".join([finish, *statements, "COMMIT"]))

    def _run(self, statements: str) -> None:
        """Runs statements that may fail because of something that the function has done."""
        try:
            fetch(self.connection, statements)
        except psycopg.Error as error:
            raise self._classify(error) from error

    def _classify(self, error: Exception) -> Exception:
        if (self.connection.broken or has_temporary_state(error)
                or any(isinstance(cause, self._temporary) for cause in causes(error))):
            return Temporary()
        if self.connection.closed or has_state(error, _ENDED_STATES):
            return Misuse(_ENDED)
        if has_state(error, "25P02"):
            return Misuse(_SWALLOWED)
        return BadBatch(error)
