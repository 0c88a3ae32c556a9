"""PostgreSQL workers for [Django](orms-and-testing.md#use-django) 4.2 or later with
psycopg 3. They use the settings in `DATABASES[using]`, but not Django's pool."""

from __future__ import annotations

import contextlib
from typing import Any, Callable, Iterator, Optional

try:
    from django.db import Error, connections, transaction
    from django.db.backends.base.base import BaseDatabaseWrapper
    from psycopg.pq import TransactionStatus
except ImportError as error:
    raise ImportError("weft.django needs Django and psycopg 3; install them with "
                      "`pip install 'django>=4.2' 'psycopg[binary]'`") from error

from . import postgres
from ._batches.batch import Batch
from .postgres._database import DEFAULTS, Connection, fetch, has_state
from .postgres._orm import Adaptor
from .postgres._transaction import ENDED, AfterCommit, Misuse

__all__ = ["process", "retry_failed", "wait"]

_SWALLOWED = ("the function has ignored an SQL error or called set_rollback(), so nothing was "
              "stored; to recover from an error, put the statement into a "
              "`with transaction.atomic():` block")


def process(stage: str, function: Callable[[Batch], object], using: str = "default",
            **options: Any) -> None:
    """Like [`weft.postgres.process`](#weftpostgresprocess), but calls `function(batch)` inside
    `transaction.atomic(using)`.

    `on_commit` hooks run after the commit, on Django's usual connection. With `key`, the key's next
    call waits up to 30 seconds for them. They have no timeout, and their errors are only logged.
    """
    adaptor = _adaptor_of(using)
    postgres.process(stage, adaptor.connect, adaptor.adapt(function, _call), **options)


def wait(stage: str, timeout: Optional[float] = None, using: str = "default") -> None:
    """Like [`weft.postgres.wait`](#weftpostgreswait)."""
    postgres.wait(stage, _adaptor_of(using).connect, timeout)


def retry_failed(stage: str, function: Callable[[Batch], object], using: str = "default") -> int:
    """Like [`weft.postgres.retry_failed`](#weftpostgresretry_failed)."""
    adaptor = _adaptor_of(using)
    return postgres.retry_failed(stage, adaptor.connect, adaptor.adapt(function, _call))


def _adaptor_of(using: str) -> Adaptor[BaseDatabaseWrapper]:
    usual = connections[using]
    if usual.vendor != "postgresql" or usual.Database.__name__ != "psycopg":
        raise ValueError(f"DATABASES[{using!r}] does not use PostgreSQL with psycopg 3; use the "
                         "ENGINE django.db.backends.postgresql of Django 4.2 or later")
    return Adaptor(lambda: _connect(using))


def _connect(using: str) -> tuple[Connection, BaseDatabaseWrapper]:
    """With these settings, Django neither commits nor closes the connection by itself."""
    usual = connections[using]
    options = {**DEFAULTS, **usual.settings_dict["OPTIONS"]}
    options.pop("pool", None)
    wrapper = type(usual)({**usual.settings_dict, "OPTIONS": options, "AUTOCOMMIT": False,
                           "CONN_MAX_AGE": None, "CONN_HEALTH_CHECKS": False}, using)
    with _installed(wrapper):  # Receivers of the signal connection_created may run queries.
        wrapper.ensure_connection()
    (wrapper.weft_search_path,) = fetch(wrapper.connection, "SHOW search_path")
    return wrapper.connection, wrapper


@contextlib.contextmanager
def _installed(wrapper: BaseDatabaseWrapper) -> Iterator[None]:
    """Makes the models use this connection in the current thread."""
    usual = connections[wrapper.alias]
    try:
        connections[wrapper.alias] = wrapper
        yield
    finally:
        connections[wrapper.alias] = usual


def _call(function: Callable[[Batch], object], batch: Batch, db: Connection,
          wrapper: BaseDatabaseWrapper) -> AfterCommit:
    _close_old_connections()
    wrapper.run_on_commit = []
    with _installed(wrapper), transaction.atomic(wrapper.alias, savepoint=False):
        try:
            result = function(batch)
        except transaction.TransactionManagementError as error:
            is_swallowed = wrapper.needs_rollback and not db.closed
            raise Misuse(_SWALLOWED if is_swallowed else ENDED, error) from error
        except Error as error:
            if has_state(error, "25P02"):
                raise Misuse(_SWALLOWED, error) from error
            raise
        if db.closed:
            raise Misuse(ENDED)
        if wrapper.needs_rollback or db.pgconn.transaction_status == TransactionStatus.INERROR:
            raise Misuse(_SWALLOWED)
    hooks = [hook for _, hook, _ in wrapper.run_on_commit]
    if hooks:
        hooks.insert(0, _close_old_connections)
    return AfterCommit(result, [*hooks, _close_old_connections],
                       search_path=wrapper.weft_search_path, has_user_hooks=bool(hooks))


def _close_old_connections() -> None:
    """Treats this thread's usual connections as Django does before and after a request. The caller
    of `retry_failed` may be inside an atomic block, which must stay open."""
    for usual in connections.all(initialized_only=True):
        if not usual.in_atomic_block:
            usual.close_if_unusable_or_obsolete()
