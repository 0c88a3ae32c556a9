"""PostgreSQL workers whose function uses a SQLAlchemy session.

This module needs SQLAlchemy 2.0 or later, and an engine for `postgresql+psycopg://`. It opens its
own connections with the engine's settings, and takes none from the engine's pool.
[Use SQLAlchemy](../recipes/sqlalchemy.md) has an example."""

from __future__ import annotations

import contextlib
import os
import socket
from typing import Any, Callable, Optional

try:
    import sqlalchemy
    from psycopg.pq import TransactionStatus
    from sqlalchemy import Engine, exc
    from sqlalchemy.orm import Session
except ImportError as error:
    raise ImportError("weft.sqlalchemy needs SQLAlchemy 2 and psycopg 3; install them with "
                      "`pip install 'sqlalchemy>=2' 'psycopg[binary]'`") from error

from . import postgres
from ._batch import Batch
from .postgres._database import DEFAULTS, Connection, has_state
from .postgres._orm import Adaptor
from .postgres._transaction import Misuse

__all__ = ["process", "retry_failed", "wait"]

_SWALLOWED = ("the function has ignored an SQL error, so nothing was stored; to recover from an "
              "error, put the statement into a `with session.begin_nested():` block")
_CLOSED = ("the function has closed its session without committing it, so nothing was stored; "
           "leave the session open")


def process(stage: str, engine: Engine, function: Callable[[Batch, Session], object],
            **options: Any) -> None:
    """Like [`weft.postgres.process`](#weftpostgresprocess), and with the same options, but calls
    `function(batch, session)`.

    Each call gets a new session, which Weft commits when the function returns. `session.commit()`
    and `session.rollback()` affect only a savepoint."""
    adaptor = _adaptor_of(engine)
    postgres.process(stage, adaptor.connect, adaptor.adapt(function, _call), **options)


def wait(stage: str, engine: Engine, timeout: Optional[float] = None) -> None:
    """Like [`weft.postgres.wait`](#weftpostgreswait)."""
    postgres.wait(stage, _adaptor_of(engine).connect, timeout)


def retry_failed(stage: str, engine: Engine, function: Callable[[Batch, Session], object]) -> int:
    """Like [`weft.postgres.retry_failed`](#weftpostgresretry_failed)."""
    adaptor = _adaptor_of(engine)
    return postgres.retry_failed(stage, adaptor.connect, adaptor.adapt(function, _call))


def _adaptor_of(engine: Engine) -> Adaptor[sqlalchemy.Connection]:
    advice = 'use sqlalchemy.create_engine("postgresql+psycopg://...")'
    if not isinstance(engine, Engine):
        raise TypeError(f"engine must be an Engine, and not {type(engine).__name__}; {advice}")
    if (engine.name, engine.driver) != ("postgresql", "psycopg") or engine.dialect.is_async:
        raise ValueError(f"engine uses {engine.name}+{engine.driver}, but Weft needs PostgreSQL "
                         f"and psycopg 3 without asyncio; {advice}")
    return Adaptor(lambda: _connect(engine))


def _connect(engine: Engine) -> tuple[Connection, sqlalchemy.Connection]:
    """A copy of the pool has the same connection arguments and event listeners."""
    wrapper = sqlalchemy.Connection(engine, engine.pool.recreate().connect())
    db = wrapper.connection.driver_connection
    assert db is not None
    wrapper.detach()
    _set_keepalives(db)
    if not wrapper.in_transaction():
        wrapper.begin()  # This sends nothing, but makes each session use a savepoint.
    return db, wrapper


def _set_keepalives(db: Connection) -> None:
    """Applies Weft's TCP settings to an open connection, except for those that the user has set."""
    options = {"keepalives_idle": socket.TCP_KEEPIDLE, "keepalives_interval": socket.TCP_KEEPINTVL,
               "keepalives_count": socket.TCP_KEEPCNT, "tcp_user_timeout": socket.TCP_USER_TIMEOUT}
    with socket.socket(fileno=os.dup(db.fileno())) as copy:
        if copy.family != socket.AF_UNIX:
            for name in options.keys() - db.info.get_parameters().keys():
                copy.setsockopt(socket.IPPROTO_TCP, options[name], int(DEFAULTS[name]))


class _Session(Session):
    """Notices a `close` that may have discarded changes which Weft was expected to commit."""

    was_closed_early = False

    def close(self) -> None:
        self.was_closed_early |= self.in_transaction()
        super().close()


def _call(function: Callable[[Batch, Session], object], batch: Batch, db: Connection,
          wrapper: sqlalchemy.Connection) -> object:
    session = _Session(wrapper, join_transaction_mode="create_savepoint")
    try:
        result = function(batch, session)
        if not session.is_active or db.pgconn.transaction_status == TransactionStatus.INERROR:
            raise Misuse(_SWALLOWED)
        if session.was_closed_early:
            raise Misuse(_CLOSED)
        session.commit()
        return result
    except exc.SQLAlchemyError as error:
        if isinstance(error, exc.PendingRollbackError) or has_state(error, "25P02"):
            raise Misuse(_SWALLOWED, error) from error
        raise
    finally:
        with contextlib.suppress(exc.SQLAlchemyError):  # This must not hide the function's error.
            session.close()
        session.bind = None  # A session that the function has kept must not join a later call.
        if wrapper.invalidated or not wrapper.in_transaction() or wrapper.get_nested_transaction():
            db.close()
