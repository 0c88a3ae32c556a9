"""Describes the errors of the user's function, and retries the records that were set aside."""

from __future__ import annotations

import contextlib
import logging
import traceback
from typing import Optional

import psycopg

from .._protocol import WeftError
from . import _transaction
from ._database import Database, Session, causes, fetch, has_state
from ._transaction import (
    BadBatch,
    Failure,
    Function,
    Misuse,
    Rules,
    Temporary,
    TimeLimit,
    Transaction,
)
from ._trouble import Fault

_log = logging.getLogger("weft")


def describe(database: Database, error: BaseException) -> str:
    return f"{type(error).__name__}: {database.describe(error)}".removesuffix(": ")


def describe_fatal(database: Database, error: BaseException) -> str:
    """Returns the text of an error that ends the worker. Weft's own errors need no type."""
    return str(error) if isinstance(error, WeftError) else describe(database, error)


def fault_of(failure: Failure) -> Fault:
    error = failure.error
    if isinstance(failure, BadBatch):
        return Fault.FUNCTION
    if isinstance(failure, TimeLimit):
        return Fault.TIMEOUT
    if isinstance(error, WeftError):
        return Fault.STATED
    if has_state(error, "55P03"):
        return Fault.LOCK
    is_database = any(isinstance(cause, psycopg.Error) for cause in causes(error))
    return Fault.DATABASE if is_database else Fault.TEMPORARY


def storable(session: Session, error: BaseException) -> str:
    """Returns the text of an error without the characters that the database would reject."""
    text = describe(session.database, error).replace("\0", "\\x00")
    encoding = session.connection.info.encoding
    return text.encode(encoding, "backslashreplace").decode(encoding)


def too_many(stage: str, rules: Rules, latest: str, cause: Optional[BaseException]) -> Misuse:
    return Misuse(f"more than {rules.max_failed:,} records of stage {stage} have failed, the "
                  f"latest with {latest}; correct the function and call "
                  "weft.postgres.retry_failed, delete rows from weft_failed, or raise max_failed",
                  cause)


def retry(stage: str, database: Database, function: Function) -> int:
    """Implements `retry_failed`."""
    with contextlib.closing(Session(database, _transaction.configure)) as session:
        try:
            return _retry(stage, session, function)
        except psycopg.Error as error:
            raise database.failure(error) from error
        except Misuse as failure:
            raise failure.error from failure.error.__cause__
        except Temporary as failure:
            raise WeftError(f"cannot use {database.name}: "
                            f"{database.describe(failure.error)}") from failure.error


def _log_once(stage: str, error: BaseException, logged: set[str]) -> None:
    """Logs each traceback only once, because one bug can fail thousands of records."""
    place = "".join([type(error).__name__, *traceback.format_tb(error.__traceback__)])
    if place not in logged:
        logged.add(place)
        _log.warning("a record of stage %s has failed again", stage, exc_info=error)


def _retry(stage: str, session: Session, function: Function) -> int:
    last = failed = 0
    logged: set[str] = set()
    while True:
        last, epoch, header, record, number = _transaction.begin(
            session.connection, "weft_take_failed", stage, last)[0]
        if last is None:
            return failed
        transaction = Transaction(session.connection, number, epoch, Rules(function))
        try:
            transaction.call(header, [record])
            transaction.commit()
        except (BadBatch, Temporary) as failure:
            # A record that was set aside for a timeout must not block the records after it.
            if isinstance(failure, Temporary) and not has_state(failure, ("55P03", "57014")):
                raise
            failed += 1
            _log_once(stage, failure.error, logged)
            session.connection.rollback()
            fetch(session.connection, "SET TRANSACTION READ WRITE")
            session.fetch("UPDATE weft_failed SET error = %s, failed = now() "
                          "WHERE stage = %s AND id = %s",
                          (storable(session, failure.error), stage, last))
            session.connection.commit()
