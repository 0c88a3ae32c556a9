"""Exactly-once workers that keep their pending batches and their results in PostgreSQL.

This module needs psycopg 3.2 or later, and PostgreSQL 14 or later.
See [an example](../../clients/python/README.md#process-records-with-postgresql) and [the rules for
workers](postgres.md)."""

from __future__ import annotations

import math
import threading
from typing import Literal, Optional, Union

try:
    import psycopg  # noqa: F401
except ImportError as error:
    raise ImportError("weft.postgres needs psycopg 3; install it with "
                      "`pip install 'psycopg[binary]'`") from error

from .._base.arguments import INTERVAL_S, MAX_BYTES, check_number, interval_ms_of
from .._client import Node, connect
from .._exactly_once.committing import Options
from .._protocol import KeyOf
from .._protocol.streams import SinkStream
from . import _failed, _inspection
from ._database import Address, Database
from ._pace import RECORDS_MAX
from ._record_key import reader_of
from ._transaction import Function, Rules
from ._worker import Worker

__all__ = ["process", "retry_failed", "wait"]

_THREADS_MAX = 1000


def process(stage: str, database: Address, function: Function, *,
            key: Union[str, KeyOf, None] = None, threads: int = 1, max_failed: int = 0,
            on_error: Literal["raise", "retry"] = "raise",
            temporary: tuple[type[Exception], ...] = (), max_records: Optional[int] = None,
            batch_timeout: Optional[float] = None, max_bytes: int = MAX_BYTES,
            commit_interval: float = INTERVAL_S, stop: Optional[threading.Event] = None,
            node: Optional[Node] = None) -> None:
    """Calls `function(batch, db)` for the batches of a stage, until the worker is stopped.

    `batch` is a [`Batch`](#weftbatch). `db` is a `psycopg.Connection` inside a transaction, which
    the function must not end. Only changes made through `db` are committed exactly once. A key's
    records are processed in the order in which their source sent them. Any worker may receive them,
    so keep all state in the database. [Temporary errors](postgres.md#failures) are retried, and any
    other exception rolls the call back and is raised here.

    - `database` is a libpq connection string, or a function that returns a new connection and may
      be called from any thread.
    - `key` gives each key [its own queue](postgres.md#a-queue-for-each-key), so that a slow or
      failing record delays only its own key. It is the name of a JSON field or CSV column, or a
      function that receives a record as bytes and returns bytes or a str. **It must select the same
      key as the sources do**, or a key's records can be processed out of order.
    - `threads` is the number of calls that this worker runs at once. It needs `key`.
    - `max_failed` is the number of [failed records](postgres.md#failed-records) that the stage may
      set aside.
    - `on_error="retry"` logs and reports the function's exception instead of raising it, and tries
      again. The worker keeps storing new records meanwhile, so use this in a service.
    - `temporary` lists further exceptions, such as `(ConnectionError, TimeoutError)`, after which
      the call is retried without counting any record as failed. An exception also matches if it was
      raised while a listed exception was being handled, or if it is an `ExceptionGroup` that
      contains a listed exception. `ConnectionError` and `TimeoutError` do not cover [HTTP
      statuses](../recipes/remote-calls.md#write-the-worker) such as 503.
    - `max_records` limits the number of records in one call. With `key`, the default is 1.
    - `batch_timeout` is the number of seconds after which a call is interrupted, rolled back and
      tried again with fewer records. If a worker freezes, the other workers end its transaction.
      For that to work, give all workers the same `batch_timeout` and the same database user.
    - `max_bytes` limits the size of the stage's unprocessed records, by default to 4 GiB. Above the
      limit, sources wait until the backlog falls to half the limit, and `weft info` shows why.
    - `commit_interval` is the [time between two commits](delivery.md#the-commit-interval) in
      seconds.
    - `stop` is a `threading.Event`. When it is set, the worker completes the running calls and
      returns. If `process()` runs in the main thread, SIGTERM and Ctrl-C do the same, unless the
      program handles them itself. A second signal rolls the calls back.
    - `node` is a result of `weft.connect()`, and by default the local node."""
    _check(stage, function)
    if batch_timeout is not None and not 0.001 <= batch_timeout <= 86400:
        raise ValueError(f"batch_timeout is {batch_timeout}, and must be None or between 0.001 and "
                         "86400 seconds")
    if on_error not in ("raise", "retry"):
        raise ValueError(f'on_error is {on_error!r}, and must be "raise" or "retry"')
    kinds = tuple(temporary) if isinstance(temporary, (tuple, list)) else (temporary,)
    if not all(isinstance(kind, type) and issubclass(kind, Exception) for kind in kinds):
        raise TypeError(f"temporary is {temporary!r}, and must be a tuple of exception classes")
    read_key = None if key is None else reader_of(key)
    if check_number("threads", threads, 1) > _THREADS_MAX:
        raise ValueError(f"threads is {threads}, and must be at most {_THREADS_MAX}, because each "
                         "thread needs a connection")
    if threads > 1 and key is None:
        raise ValueError("threads needs the argument key, which tells the worker which records "
                         "may be processed at the same time")
    if max_records is None:
        max_records = RECORDS_MAX if key is None else 1
    records = min(check_number("max_records", max_records, 1), RECORDS_MAX)
    rules = Rules(function, check_number("max_failed", max_failed, 0), records,
                  batch_timeout or math.inf, kinds, on_error == "retry")
    max_bytes = check_number("max_bytes", max_bytes, 1)
    interval_ms, target = interval_ms_of(commit_interval), Database(database)
    options = Options((node or connect()).path, stage, 0, interval_ms)
    Worker(options, target, rules, max_bytes, stop or threading.Event(), read_key, threads).run()


def wait(stage: str, database: Address, timeout: Optional[float] = None) -> None:
    """Waits until the workers have processed the records that are already committed. It does not
    wait for later records. It needs no node, and only reads from the database.

    Raises `TimeoutError` after `timeout` seconds. Raises `WeftError` if the stage has failed
    records or is stopped, if no worker has ever stored the stage's batches in this database, or if
    the database is a replica or cannot be reached."""
    _inspection.wait(stage, database, timeout)


def retry_failed(stage: str, database: Address, function: Function) -> int:
    """Calls `function(batch, db)` once for each record of the stage in the table `weft_failed`,
    oldest first. Returns the number of records that failed again. Those records stay in the table
    with their new error, and the others are removed in the function's transaction. Each distinct
    traceback is logged once.

    The call needs no node, and you need not stop your workers. If a record was set aside by a
    worker with `key`, retrying it delays only its own key. Retrying any other record delays every
    worker that uses this database. A database error raises WeftError, and you can then repeat the
    call."""
    _check(stage, function)
    return _failed.retry(stage, Database(database), function)


def _check(stage: str, function: Function) -> None:
    SinkStream(stage, 0, None, None)  # This only validates the name.
    if not callable(function):
        raise TypeError(f"function is {function!r}, and must be callable")
