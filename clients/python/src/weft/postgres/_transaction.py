"""Calls the user's function inside the transaction that consumes its records.

The function must leave that transaction open. Three checks keep a function that does not from
storing anything: the trigger weft_guard fails its COMMIT, any transaction that it begins afterwards
is read-only, and weft_finish verifies the transaction's id."""

from __future__ import annotations

import contextlib
import inspect
import logging
import math
import os
import re
import sys
import time
import traceback
from typing import Any, Callable, NamedTuple, NoReturn, Optional, Sequence, TypeVar, Union

import psycopg
from psycopg import adapt, errors, generators, pq, sql

from .._batches.batch import Batch, MemoryBatch
from .._protocol import WeftError
from ._database import Connection, has_state, is_temporary_in_call

Function = Callable[[Batch, Connection], object]

BEGIN = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE"
_PLAIN = re.compile(r"[A-Za-z0-9_.-]*")
# The timeouts for a statement, for an idle transaction, and for a whole transaction.
_TIME_LIMIT_STATES = ("57014", "25P03", "25P04")
# The guard's error, and a write in a read-only transaction.
_ENDED_STATES = ("WF001", "25006")
ENDED = ("the function has ended the transaction of its batch, so nothing was stored; it must not "
         "commit, roll back, close the connection, or run SET CONSTRAINTS ALL IMMEDIATE")
_SWALLOWED = ("the function has ignored an SQL error, so nothing was stored; to recover from an "
              "error, put the statement into a `with db.transaction():` block")

_log = logging.getLogger("weft")

_Result = TypeVar("_Result")


class AfterCommit(NamedTuple):
    """An ORM's adaptor returns this to have hooks run if the call's transaction commits."""

    result: object  # What the user's function has returned.
    hooks: Sequence[Callable[[], object]] = ()
    rollback_hooks: Sequence[Callable[[], object]] = ()  # These run instead if the commit fails.
    search_path: Optional[str] = None  # The path to Weft's tables, if the call may have changed it.
    has_user_hooks: bool = False  # The hooks include some of the application's own.


class Rules(NamedTuple):
    """The arguments of `process` that concern the function."""

    function: Function
    max_failed: int = 0
    max_records: int = 1
    timeout_s: float = math.inf
    temporary: tuple[type[Exception], ...] = ()
    is_retrying: bool = False

    @property
    def patience_s(self) -> float:
        """How long a transaction waits for other workers before it begins again."""
        return min(max(self.timeout_s / 20, 0.01), 0.5)


class Failure(Exception):
    """A call has failed. The subclass says why, and `error` is what the user gets to see."""

    def __init__(self, error: BaseException) -> None:
        super().__init__()
        self.error = error


class Temporary(Failure):
    """The function has met a temporary error."""


class TimeLimit(Temporary):
    """The call has run into a time limit."""


class BadBatch(Failure):
    """The function has failed, or its changes violate a constraint."""


class Misuse(Failure):
    """The function itself is wrong, so no record is to blame."""

    def __init__(self, text: str, cause: Optional[BaseException] = None) -> None:
        super().__init__(WeftError(text))
        self.error.__cause__ = cause


class ListenerError(Misuse):
    """An ORM's listener has failed before the function was called. Its error may be temporary."""


def overdue(timeout_s: float) -> TimeLimit:
    return TimeLimit(WeftError(f"a batch took longer than the batch_timeout of {timeout_s:g} s"))


def configure(connection: Connection) -> None:
    """Prepares a connection for `begin`."""
    connection.autocommit = False
    connection.read_only = True


def literals(connection: Connection, *values: object) -> str:
    """Integers and ids need no escaping, which is a noticeable part of a short call."""
    return ", ".join(str(value) if isinstance(value, int)
                     else f"'{value}'" if isinstance(value, str) and _PLAIN.fullmatch(value)
                     else sql.quote(value, connection) for value in values)


def execute(connection: Connection, statements: str) -> list[tuple[Any, ...]]:
    """Runs statements in one round trip, and returns the rows of the last query among them. A
    cursor would spend another round trip on a BEGIN of its own."""
    encoding = connection.info.encoding
    connection.pgconn.send_query(statements.encode(encoding))
    last = None
    for result in connection.wait(generators.execute(connection.pgconn)):
        if result.status == pq.ExecStatus.FATAL_ERROR:
            error = errors.error_from_result(result, encoding)
            raise error if error.sqlstate else psycopg.OperationalError(str(error))
        last = result if result.nfields else last
    if last is None or last.ntuples == 0:
        return []
    loader = adapt.Transformer(connection)
    loader.set_pgresult(last)
    return loader.load_rows(0, last.ntuples, tuple)


def begin(connection: Connection, function: str, *values: object,
          first: str = "", then: str = "") -> list[tuple[Any, ...]]:
    """Begins a transaction that may write, and returns the result of an SQL function in it. The
    statements `first` and `then` surround that function in the same round trip."""
    return execute(connection, f"{BEGIN}; {first} "
                   "SELECT set_config('weft.role', current_setting('role'), true); "
                   f"SELECT * FROM {function}({literals(connection, *values)}); {then}")


class Transaction:
    """An open transaction that has taken records of an epoch. Its methods raise `Failure`. After
    a `Misuse`, the caller must close the connection."""

    def __init__(self, connection: Connection, number: str, epoch: int, rules: Rules) -> None:
        self.connection = connection
        self.epoch = epoch
        self._number = int(number)
        self._rules = rules
        self._deadline = time.monotonic() + rules.timeout_s
        self.after = AfterCommit(None)

    def call(self, header: bytes, records: Union[bytes, list[bytes]]) -> None:
        try:
            result = self._rules.function(MemoryBatch(self.epoch, header, records), self.connection)
        except ListenerError as misuse:
            failure = self._classify(misuse.error)
            if isinstance(failure, Temporary):
                raise failure from misuse.error
            raise
        except (KeyboardInterrupt, SystemExit, Failure):
            raise
        except BaseException as error:
            raise self._classify(error) from error
        if isinstance(result, AfterCommit):
            self.after, result = result, result.result
        if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise TypeError("the function must do its work before it returns, so it cannot be a "
                            "coroutine or a generator")
        status = self.connection.pgconn.transaction_status
        if self.connection.broken:
            raise self._classify(psycopg.OperationalError("the connection was lost"))
        if status != pq.TransactionStatus.INTRANS:
            raise Misuse(_SWALLOWED if status == pq.TransactionStatus.INERROR else ENDED)

    def check_and_roll_back(self) -> None:
        """Raises what `commit` would raise, but changes nothing."""
        self._run(*self._finish(), f"SELECT weft_check_constraints('{self._number}')", "ROLLBACK")
        _run_hooks(self.after.rollback_hooks)

    def commit(self, *statements: str) -> None:
        """The statements run as the worker, even if the function has set another role."""
        self._run(*self._finish(), *statements, "COMMIT")
        _run_hooks(self.after.hooks)

    def _finish(self) -> list[str]:
        """Returns the statements that disarm the guard, and restore the worker's settings."""
        finish = f"SELECT weft_finish('{self._number}')"
        role = "set_config('role', current_setting('weft.role'), true)"
        if self.after.search_path is None:
            return [f"{finish}, {role}"]
        path = literals(self.connection, self.after.search_path)
        restore = (f"SELECT set_config('search_path', {path}, false) "
                   f"WHERE current_setting('search_path') <> {path}")
        # The application's deferred triggers must still run with the search_path of the call.
        return [f"SELECT {role}, set_config('weft.path', current_setting('search_path'), true)",
                restore, finish,
                "SELECT set_config('search_path', current_setting('weft.path'), true)",
                "SET CONSTRAINTS ALL IMMEDIATE", restore]

    def _run(self, *statements: str) -> None:
        """Runs statements that may fail because of something that the function has done."""
        try:
            execute(self.connection, "; ".join(statements))
        except psycopg.Error as error:
            _run_hooks(self.after.rollback_hooks)
            raise self._classify(error) from error

    def _classify(self, error: BaseException) -> Failure:
        if self.connection.broken and time.monotonic() >= self._deadline:
            return overdue(self._rules.timeout_s)
        if has_state(error, _TIME_LIMIT_STATES):
            return TimeLimit(error)
        if self.connection.broken or is_temporary_in_call(error, self._rules.temporary):
            return Temporary(error)
        if self.connection.closed or has_state(error, _ENDED_STATES):
            return Misuse(ENDED, error)
        if has_state(error, "25P02"):
            return Misuse(_SWALLOWED, error)
        return BadBatch(error)


def _run_hooks(hooks: Sequence[Callable[[], object]]) -> None:
    for hook in hooks:
        try:
            hook()
        except (KeyboardInterrupt, SystemExit):
            raise
        except BaseException:
            _log.exception("an on_commit hook or a listener has failed after the end of its "
                           "transaction, whose outcome is not affected")


def call_in_parent(function: Callable[..., _Result], *arguments: object) -> _Result:
    """Calls the function, but returns or raises only in the process that has made the call.

    A child that the function has forked has a copy of only one thread of the worker, and no
    connections. It would otherwise continue with the worker's loop, or wait for ever for the other
    threads."""
    pid = os.getpid()
    try:
        result = function(*arguments)
    except BaseException as error:
        if os.getpid() != pid:
            _exit(error)
        raise
    if os.getpid() != pid:
        _exit(None)
    return result


def _exit(error: Optional[BaseException]) -> NoReturn:
    """Exits with the code and the output of a Python program that has ended with this error."""
    code = error.code if isinstance(error, SystemExit) else error
    try:
        if isinstance(code, BaseException):
            traceback.print_exception(type(code), code, code.__traceback__)
        elif not isinstance(code, (int, type(None))):
            print(code, file=sys.stderr)
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(Exception):
                stream.flush()
    finally:
        os._exit(code & 0xFF if isinstance(code, int) else int(code is not None))
