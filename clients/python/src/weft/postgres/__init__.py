"""[Exactly-once workers](postgres.md) that keep their pending batches and their results in
PostgreSQL 14 or later. This module needs psycopg 3.2 or later."""

from __future__ import annotations

import math
import threading
from typing import Literal, Optional, Union

try:
    import psycopg  # noqa: F401
except ImportError as error:
    raise ImportError("weft.postgres needs psycopg 3; install it with "
                      "`pip install 'psycopg[binary]'`") from error

from .._base.arguments import INTERVAL_S, MAX_BYTES, check_number, check_text, interval_ms_of
from .._client import Node, connect
from .._protocol import KeyOf
from . import _failed, _inspection
from ._database import Address, Database
from ._pace import RECORDS_MAX
from ._record_key import KeyReader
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
    """Calls `function(batch, db)` for each [`Batch`](#weftbatch) of a stage, until the worker is
    stopped.

    `db` is a `psycopg.Connection` inside a transaction, which the function must leave open. Only
    changes made through `db` are committed exactly once. A key's records are processed in the order
    in which their source sent them. Any worker may receive them, so keep all state in the database.

    - `database` is a libpq connection string, or a thread-safe function that returns a new
      connection.
    - `key` gives each key [its own queue](postgres.md#a-queue-for-each-key). It is the name of a
      JSON field or CSV column, or a function `key(record)`. It must select the same key as the
      sources do.
    - `threads` is the number of calls that this worker runs at once. Values above 1 require `key`.
    - `max_failed` is the number of [failed records](postgres.md#failed-records) that the stage's
      workers may skip and set aside in the table `weft_failed`.
    - `on_error="retry"` logs the function's exception and tries again, instead of raising it. The
      worker keeps storing new records meanwhile, so use this in a service.
    - `temporary` is a tuple of exception classes, such as `ConnectionError`, to treat as
      [temporary failures](postgres.md#failures). The call is retried, and no record is set aside.
      Weft also recognizes these exceptions inside an exception chain or `ExceptionGroup`. To retry
      an HTTP 503 response, raise one of them yourself.
    - `max_records` limits the number of records in one call. With `key`, the default is 1.
    - `batch_timeout` is the time after which a call is rolled back and retried with fewer records.
      Give all workers the same `batch_timeout` and the same database user, so that they can abort a
      hung worker's transaction.
    - `max_bytes` limits the stage's backlog. At the limit, sources wait until the backlog falls to
      half the limit.
    - `commit_interval` is the [time between two commits](delivery.md#the-commit-interval).
    - `stop` is a `threading.Event` that makes the worker complete its running calls and return. In
      the main thread, SIGTERM and Ctrl-C do the same, unless you handle them yourself. A second
      signal rolls the calls back.
    - `node` is a result of `weft.connect()`.
    """
    _check(stage, function)
    if batch_timeout is not None and not 0.001 <= batch_timeout <= 86400:
        raise ValueError(f"batch_timeout is {batch_timeout}, and must be None or between 0.001 and "
                         "86400 seconds")
    if on_error not in ("raise", "retry"):
        raise ValueError(f'on_error is {on_error!r}, and must be "raise" or "retry"')
    kinds = tuple(temporary) if isinstance(temporary, (tuple, list)) else (temporary,)
    if not all(isinstance(kind, type) and issubclass(kind, Exception) for kind in kinds):
        raise TypeError(f"temporary is {temporary!r}, and must be a tuple of exception classes")
    read_key = None if key is None else KeyReader(key)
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
    Worker((node or connect()).path, stage, interval_ms, target, rules, max_bytes,
           stop or threading.Event(), read_key, threads).run()


def wait(stage: str, database: Address, timeout: Optional[float] = None) -> None:
    """Waits until the workers have processed the records that are already committed. It needs no
    node, and only reads from the database, which must not be a replica.

    Raises `WeftError` if the stage is unknown, has failed records, or has stopped because
    [the database was restored](postgres.md#if-the-database-is-restored).
    """
    _inspection.wait(stage, database, timeout)


def retry_failed(stage: str, database: Address, function: Function) -> int:
    """Calls `function(batch, db)` for each of the stage's records in the table `weft_failed`,
    oldest first. A record that succeeds is removed in the same transaction. Records that fail again
    stay in the table with their new errors. The call returns how many failed. It needs no node, and
    is safe to repeat.

    You need not stop your workers. If the worker that set a record aside used `key`, the retry
    delays only records with the same key. Otherwise, it delays all workers of this database.
    """
    _check(stage, function)
    return _failed.retry(stage, Database(database), function)


def _check(stage: str, function: Function) -> None:
    if not 0 < len(check_text(stage).encode()) < 256:
        raise ValueError("invalid stage name")
    if not callable(function):
        raise TypeError(f"function is {function!r}, and must be callable")
