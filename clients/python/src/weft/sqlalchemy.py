"""PostgreSQL workers for [SQLAlchemy](orms-and-testing.md#use-sqlalchemy) 2.0 or later.
They need an engine for `postgresql+psycopg://`, and use its settings but not its pool."""

from __future__ import annotations

import contextlib
import copy
import functools
import os
import socket
import threading
import weakref
from typing import Any, Callable, Optional, Union

try:
    import sqlalchemy
    from psycopg.pq import TransactionStatus
    from sqlalchemy import Engine, event, exc
    from sqlalchemy.orm import Session, SessionTransaction, attributes, sessionmaker
    from sqlalchemy.sql import expression
except ImportError as error:
    raise ImportError("weft.sqlalchemy needs SQLAlchemy 2 and psycopg 3; install them with "
                      "`pip install 'sqlalchemy>=2' 'psycopg[binary]'`") from error

from . import postgres
from ._batches.batch import Batch
from .postgres._database import DEFAULTS, Connection, check_isolation, fetch, has_state
from .postgres._orm import Adaptor
from .postgres._transaction import ENDED, AfterCommit, Function, ListenerError, Misuse

__all__ = ["process", "retry_failed", "wait"]

_SWALLOWED = ("the function has ignored an SQL error, so nothing was stored; to recover from an "
              "error, put the statement into a `with session.begin_nested():` block")
_DISCARDED = ("the function has ended the transaction of its session with a rollback or by closing "
              "it, so nothing was stored; leave the session open, and to undo the changes of one "
              "record, put them into a `with session.begin_nested():` block")
_UNCOMMITTED = ("the function has bound its session to another connection, and left changes there "
                "uncommitted, so nothing was stored; commit the session and then that connection")
_SAVEPOINT_CLAUSES = (expression.SavepointClause, expression.ReleaseSavepointClause,
                      expression.RollbackToSavepointClause)

# A dialect's first connection registers types such as hstore, and the others must wait for that.
_first_connections: weakref.WeakKeyDictionary[sqlalchemy.Dialect, Optional[threading.Lock]] = (
    weakref.WeakKeyDictionary())


def process(stage: str, engine: Union[Engine, sessionmaker[Any]],
            function: Callable[[Batch, Session], object], **options: Any) -> None:
    """Like [`weft.postgres.process`](#weftpostgresprocess), but calls `function(batch, session)`.
    `engine` may also be a bound `sessionmaker`.

    Each call gets a new session, which Weft commits when the function returns. `session.commit()`
    only releases a savepoint inside Weft's transaction, and a rollback is an error. `after_commit`
    listeners run after Weft's commit. With `key`, the key's next call waits up to 30 seconds for
    them. They have no timeout, and their exceptions are only logged.
    """
    postgres.process(stage, *_adapt(engine, function), **options)


def wait(stage: str, engine: Union[Engine, sessionmaker[Any]],
         timeout: Optional[float] = None) -> None:
    """Like [`weft.postgres.wait`](#weftpostgreswait)."""
    postgres.wait(stage, _adaptor_of(engine, has_function=False).connect, timeout)


def retry_failed(stage: str, engine: Union[Engine, sessionmaker[Any]],
                 function: Callable[[Batch, Session], object]) -> int:
    """Like [`weft.postgres.retry_failed`](#weftpostgresretry_failed)."""
    return postgres.retry_failed(stage, *_adapt(engine, function))


def _adapt(engine: Union[Engine, sessionmaker[Any]], function: Callable[[Batch, Session], object]
           ) -> tuple[Callable[[], Connection], Function]:
    """Returns the arguments `database` and `function` of weft.postgres."""
    adaptor = _adaptor_of(engine, has_function=True)
    maker: Any = copy.copy(engine) if isinstance(engine, sessionmaker) else sessionmaker()
    with maker() as sample:
        if sample.twophase or "isolation_level" in getattr(sample, "execution_options", ()):
            raise ValueError("the sessionmaker sets twophase or an isolation_level, but Weft "
                             "begins and commits the transaction of each call; remove that option")
    maker.class_ = type(maker.class_.__name__, (_Session, maker.class_), {})
    event.listen(maker, "after_transaction_create", _Session.redirect_commit)
    event.listen(maker, "after_transaction_end", _Session.note_end)
    return adaptor.connect, adaptor.adapt(function, functools.partial(_call, maker))


def _adaptor_of(source: Union[Engine, sessionmaker[Any]],
                has_function: bool) -> Adaptor[_Connection]:
    engine = source().bind if isinstance(source, sessionmaker) else source
    advice = 'use sqlalchemy.create_engine("postgresql+psycopg://...")'
    if not isinstance(engine, Engine):
        raise TypeError("engine must be an Engine, or a sessionmaker that is bound to one, and not "
                        f"{type(engine).__name__}; {advice}")
    if (engine.name, engine.driver) != ("postgresql", "psycopg") or engine.dialect.is_async:
        raise ValueError(f"engine uses {engine.name}+{engine.driver}, but Weft needs PostgreSQL "
                         f"and psycopg 3 without asyncio; {advice}")
    return Adaptor(lambda: _connect(engine, has_function))


def _connect(engine: Engine, has_function: bool) -> tuple[Connection, _Connection]:
    """A copy of the pool has the same connection arguments and event listeners."""
    lock = _first_connections.setdefault(engine.dialect, threading.Lock())
    with lock or contextlib.nullcontext():
        pooled: Any = _Pooled(engine.pool.recreate().connect())
        _first_connections[engine.dialect] = None
    wrapper, db = _Connection(engine, pooled), pooled.driver_connection
    wrapper.detach()
    _set_keepalives(db)
    with wrapper.get_transaction() or wrapper.begin():  # A listener may set the isolation level.
        (level,) = fetch(db, "SHOW transaction_isolation")
    if has_function:
        check_isolation(level)
    (wrapper.search_path,) = fetch(db, "SHOW search_path")
    return db, wrapper


def _set_keepalives(db: Connection) -> None:
    """Applies Weft's TCP settings to an open connection, except for those that the user has set."""
    options = {"keepalives_idle": socket.TCP_KEEPIDLE, "keepalives_interval": socket.TCP_KEEPINTVL,
               "keepalives_count": socket.TCP_KEEPCNT, "tcp_user_timeout": socket.TCP_USER_TIMEOUT}
    with socket.socket(fileno=os.dup(db.fileno())) as duplicate:
        if duplicate.family != socket.AF_UNIX:
            for name in options.keys() - db.info.get_parameters().keys():
                duplicate.setsockopt(socket.IPPROTO_TCP, options[name], int(DEFAULTS[name]))


class _Pooled:
    """Stands in for a pool's connection, which forgets its driver_connection when it is detached.
    It also lets SQLAlchemy end a transaction that the worker will end on the server."""

    def __init__(self, pooled: sqlalchemy.PoolProxiedConnection) -> None:
        self._pooled = pooled
        self._is_muted = False
        self.driver_connection = pooled.driver_connection

    def __getattr__(self, name: str) -> Any:
        if self._is_muted and name in ("commit", "rollback"):
            return lambda: None
        return getattr(self._pooled, name)

    def run_muted(self, end: Callable[[], None]) -> None:
        self._is_muted = True
        try:
            end()
        finally:
            self._is_muted = False


class _Phases:
    """A session's transaction on one connection, which is a savepoint on the worker's."""

    def __init__(self, transaction: sqlalchemy.Transaction) -> None:
        self._transaction = transaction
        self.is_active = True

    def prepare(self) -> None:
        """SQLAlchemy 2.0 would hide an error in this method, so run_first_phase does the work."""

    def commit(self) -> None:
        if self.is_active:
            self._transaction.commit()
            self.is_active = False

    def rollback(self) -> None:
        if self.is_active:
            self.is_active = False
            self._transaction.rollback()

    close = rollback


class _Connection(sqlalchemy.Connection):
    """A connection that Weft has opened. One object serves many calls, because a new one would run
    the engine_connect listeners, which cannot configure a connection inside a transaction."""

    search_path: str  # The path through which the worker finds its tables.

    def __init__(self, engine: Engine, pooled: Any = None) -> None:
        super().__init__(engine, pooled)
        self._initial_options = self._execution_options
        self._initial_listeners = self.dispatch
        self.reset()

    def reset(self) -> None:
        """Drops all options and listeners that were added after the connection was opened."""
        self._execution_options = self._initial_options
        del self.dispatch  # SQLAlchemy creates an empty set of listeners at the next access.
        self.dispatch = self.dispatch._join(self._initial_listeners)

    def execute(self, statement: Any, parameters: Any = None, *,
                execution_options: Any = None) -> Any:
        """Savepoints stand in for BEGIN and COMMIT, which never use a server-side cursor."""
        if isinstance(statement, _SAVEPOINT_CLAUSES):
            execution_options = {"stream_results": False, "yield_per": None}
        return super().execute(statement, parameters, execution_options=execution_options)


def _has_uncommitted_changes(connection: sqlalchemy.Connection) -> bool:
    """Only PostgreSQL and SQLite can tell a transaction that has written from one that has read."""
    if not connection.in_transaction():
        return False
    if connection.dialect.name == "postgresql":
        return connection.scalar(sqlalchemy.text("SELECT txid_current_if_assigned()")) is not None
    return connection.dialect.name == "sqlite" and connection.connection.in_transaction


class _Session(Session):
    """A session that commits in two phases, with the worker's real commit between them. The first
    phase runs before_commit, flushes and releases a savepoint. The second runs after_commit."""

    def __init__(self, *, bind: _Connection, **options: Any) -> None:
        self.weft_connections = {bind.engine: bind}  # The connections that Weft has opened.
        self.weft_binds: set[sqlalchemy.Connection] = set()  # All connections that were used.
        self.weft_phases: dict[sqlalchemy.Connection, _Phases] = {}  # Their latest transactions.
        self.weft_options: dict[sqlalchemy.Connection, Any] = {}  # Options that will be restored.
        self.weft_expired: list[tuple[Any, dict[str, Any]]] = []  # States and their former values.
        self.weft_committed: Optional[SessionTransaction] = None  # The function's latest commit.
        self.has_discarded_changes = False
        super().__init__(bind=bind, **options)

    def __setattr__(self, name: str, value: Any) -> None:
        """After `session.bind = session.bind.execution_options(...)`, the options outlast the
        transaction, as those of an engine do."""
        if name == "bind":
            self.weft_options.pop(value, None)
        super().__setattr__(name, value)

    def get_bind(self, *arguments: Any, **options: Any) -> sqlalchemy.Connection:
        """Other engines and connections get an ordinary transaction, or a savepoint if they are in
        a transaction already. The first phase commits it."""
        bind = super().get_bind(*arguments, **options)
        if isinstance(bind, Engine):
            if bind not in self.weft_connections:
                self.weft_connections[bind] = _Connection(bind)
            bind = self.weft_connections[bind]
        if bind not in self.weft_binds:
            self.weft_binds.add(bind)
            vars(bind)["begin_twophase"] = functools.partial(self._begin_phases, bind)
        return bind

    def connection(self, bind_arguments: Any = None, execution_options: Any = None
                   ) -> sqlalchemy.Connection:
        bind = self.get_bind(**bind_arguments or {})
        self.weft_options.setdefault(bind, bind.get_execution_options())
        return super().connection({"bind": bind}, execution_options)

    def _begin_phases(self, bind: sqlalchemy.Connection) -> _Phases:
        self.weft_options.setdefault(bind, bind.get_execution_options())
        transaction = bind.begin_nested() if bind.in_transaction() else bind.begin()
        self.weft_phases[bind] = _Phases(transaction)
        return self.weft_phases[bind]

    def note_end(self, transaction: SessionTransaction) -> None:
        if transaction.parent is not None:
            return
        # An ordinary session takes a new connection from its engine for each transaction.
        for bind in self.weft_connections.values():
            bind._execution_options = self.weft_options.pop(bind, bind._execution_options)
        # Any end other than a commit may discard the changes of records that have succeeded.
        if transaction is not self.weft_committed:
            self.has_discarded_changes = True

    def release_connections(self, wrapper: _Connection) -> None:
        self.bind = None  # A session that the function has kept must not join a later call.
        for bind in self.weft_binds:
            vars(bind).pop("begin_twophase", None)
        del self.weft_connections[wrapper.engine]
        for other in self.weft_connections.values():
            other.close()

    def redirect_commit(self, transaction: Any) -> None:
        """The function's commits, also through `with session.begin()`, omit the second phase."""
        if transaction.parent is None:
            transaction.commit = lambda **options: self._commit_savepoint(transaction)

    def _commit_savepoint(self, transaction: SessionTransaction) -> None:
        self.run_first_phase(transaction)
        if self.expire_on_commit:
            self.weft_expired += [(state, dict(state.dict))
                                  for state in map(attributes.instance_state, self)
                                  if not state.expired]
            self.expire_all()
        self.weft_committed = transaction
        transaction.close()

    def run_first_phase(self, transaction: SessionTransaction) -> None:
        transaction.prepare()
        for phases in self.weft_phases.values():
            phases.commit()

    def run_second_phase(self, transaction: SessionTransaction) -> None:
        """A listener for after_commit cannot load attributes, so the expired ones are restored."""
        for state, values in reversed(self.weft_expired):
            for name, value in values.items():
                state.dict.setdefault(name, value)
        with contextlib.closing(self):
            SessionTransaction.commit(transaction)

    def discard(self) -> None:
        with contextlib.closing(self), contextlib.suppress(exc.SQLAlchemyError):
            self.rollback()


def _call(maker: sessionmaker[_Session], function: Callable[[Batch, Session], object], batch: Batch,
          db: Connection, wrapper: _Connection) -> AfterCommit:
    pooled: Any = wrapper.connection
    wrapper.reset()
    try:
        outer = wrapper.begin()
    except Exception as error:
        raise ListenerError("a begin listener of the engine has failed, so the function was not "
                            f"called: {type(error).__name__}: {error}", error) from error
    session = maker(bind=wrapper, twophase=True)
    try:
        result = function(batch, session)
        if not session.is_active or db.pgconn.transaction_status == TransactionStatus.INERROR:
            raise Misuse(_SWALLOWED)
        if session.has_discarded_changes:
            raise Misuse(_DISCARDED)
        transaction = session.get_transaction() or session.begin()
        session.run_first_phase(transaction)
        if not outer.is_active or wrapper.in_nested_transaction():
            raise Misuse(ENDED)
        if any(map(_has_uncommitted_changes, session.weft_phases.keys() - {wrapper})):
            raise Misuse(_UNCOMMITTED)
    except BaseException as error:
        with contextlib.suppress(exc.SQLAlchemyError):  # This must not hide the function's error.
            session.discard()
        if wrapper.invalidated or not outer.is_active:
            db.close()
        if isinstance(error, exc.PendingRollbackError) or has_state(error, "25P02"):
            raise Misuse(_SWALLOWED, error) from error
        raise
    else:
        pooled.run_muted(outer.commit)
    finally:
        pooled.run_muted(wrapper.rollback)
        session.release_connections(wrapper)
    return AfterCommit(result, [lambda: session.run_second_phase(transaction)], [session.discard],
                       wrapper.search_path, has_user_hooks=bool(session.dispatch.after_commit))
