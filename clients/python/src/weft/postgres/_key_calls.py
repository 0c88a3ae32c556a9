"""A thread that calls the user's function for the keys that its worker has picked.

Each call has a transaction that holds the lock on its key (schema/keys.sql). The function runs in a
savepoint, so the lock outlasts an SQL error, and the failure is recorded before the key is
released. If that is impossible, the picker records it on its own connection.

An ORM's hooks run after the commit, when the lock is gone. Such a call leaves its key in the state
`picked` until they have returned. After HOOKS_S, any worker recovers the key as a lost one."""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import queue
import threading
from typing import Callable, Optional

import psycopg

from .._protocol import WeftError
from . import _calls, _failed, _moves, _transaction
from ._database import Database, Session, is_temporary
from ._lock_waits import LockWaits
from ._pool import Pool
from ._record_key import KeyReader
from ._transaction import (
    BEGIN,
    BadBatch,
    Failure,
    Misuse,
    Rules,
    TimeLimit,
    Transaction,
    call_in_parent,
)

HOOKS_S = 30  # weft_recover_keys takes more than 35 seconds for a clock that was set back.
_UNDO = "ROLLBACK TO weft_call"
_HOLD = """UPDATE weft_keys SET state = 'picked', due = clock_timestamp() + interval '{seconds}s'
    WHERE key = '{key}'"""
_RELEASE = """
    SELECT weft_begin_write(false);
    UPDATE weft_keys k SET due = clock_timestamp(), state = CASE
        WHEN EXISTS (SELECT FROM weft_queue WHERE key = k.key AND id > k.done)
        THEN 'ready' ELSE 'empty' END
    WHERE key = '{key}' AND done = {done} AND state = 'picked' AND pick IS NULL"""
# Each running call holds the advisory lock of its key (weft_claim_key).
_IS_ONLY_CALL = """
    SELECT NOT EXISTS (SELECT FROM pg_locks, weft_keys other JOIN weft_keys own USING (stage)
        WHERE own.key = '{}' AND other.state = 'picked' AND pid <> pg_backend_pid()
        AND uuid_hash_extended(other.key, 0) = (classid::bigint << 32 | objid::bigint))"""


class Setback(enum.Enum):
    """Why an attempt has consumed nothing."""

    UNTRIED = "untried"  # The function was not called.
    TEMPORARY = "temporary"  # The record is not to blame.
    SLOW = "slow"  # The record has run into a time limit without waiting for a lock.
    EXCEPTION = "exception"
    UNREADABLE = "unreadable"  # The record has no readable key.


class Verdict(enum.Enum):
    """The answers of weft_fail_key."""

    RETRY = "retry"
    SET_ASIDE = "set aside"
    NO_ROOM = "no room"  # The record is bad, but weft_failed has reached max_failed.
    LOCKED = "locked"  # The setback is not recorded yet.


@dataclasses.dataclass(eq=False)
class Attempt:
    """A pick, which a thread completes with its outcome."""

    key: str
    pick: str
    state: str  # The key's state before the pick.
    max_records: int
    began: float
    name: Optional[bytes] = None
    epoch: int = 0
    records: int = 0  # The number of records that the function has received.
    setback: Optional[Setback] = Setback.UNTRIED  # None after a success.
    # A `Failure` of the call, a temporary error of the database, or an error that ends the worker.
    error: Optional[BaseException] = None
    verdict: Verdict = Verdict.LOCKED
    has_hooks: bool = False  # The function has returned, and its hooks will hold the key.

    def record_setback(self, session: Session, rules: Rules, beginning: str,
                       reason: str = "") -> None:
        """`beginning` is the statement that provides a usable transaction. `reason` explains a
        setback without an error."""
        assert self.setback is not None
        error = self.error.error if isinstance(self.error, Failure) else self.error
        values = _transaction.literals(
            session.connection, self.key, self.pick, self.setback.value,
            reason if error is None else _failed.storable(session, error), rules.max_failed,
            _calls.TIME_LIMIT_S)
        self.verdict = Verdict(_transaction.execute(
            session.connection, f"{beginning}; SELECT weft_fail_key({values}); COMMIT")[0][0])


class Caller:
    """Its connection is opened for its first call."""

    def __init__(self, database: Database, rules: Rules, read_key: KeyReader, lock_waits: LockWaits,
                 pool: Pool, on_done: Callable[[Caller], None]) -> None:
        self.session = Session(database, _transaction.configure)
        self.thread = threading.Thread(target=self._run, name="weft-calls", daemon=True)
        self._rules = rules
        self._read_key = read_key
        self._lock_waits = lock_waits
        self._pool = pool
        self._on_done = on_done
        self._tasks: queue.SimpleQueue[Optional[Callable[[], None]]] = queue.SimpleQueue()

    # --- for the picker ---

    def start_attempt(self, attempt: Attempt) -> None:
        self._tasks.put(lambda: self._attempt(attempt))

    def disconnect(self) -> None:
        self._tasks.put(self.session.close)

    def stop(self) -> None:
        self.disconnect()
        self._tasks.put(None)

    # --- the thread ---

    def _run(self) -> None:
        while (task := self._tasks.get()) is not None:
            task()

    def _attempt(self, attempt: Attempt) -> None:
        try:
            self._claim_and_call(attempt)
        except Failure as failure:
            attempt.error = failure
            if not isinstance(failure, Misuse):
                with contextlib.suppress(psycopg.Error):
                    attempt.record_setback(self.session, self._rules, _UNDO)
        except psycopg.Error as error:
            attempt.error = error if is_temporary(error) else self.session.database.failure(error)
        except BaseException as error:
            attempt.error = error
        finally:
            if attempt.error is not None and attempt.verdict is Verdict.LOCKED:
                self.session.close()
            self._pool.release(attempt)
            self._on_done(self)

    def _claim_and_call(self, attempt: Attempt) -> None:
        is_first = attempt.state == "ready"
        rows = self.session.start(lambda: _transaction.begin(
            self.session.connection, "weft_claim_key", attempt.key, attempt.pick,
            attempt.max_records, then="SAVEPOINT weft_call"))
        connection = self.session.connection
        if not rows:
            return connection.rollback()
        number, pid, attempt.name, done, _, attempt.epoch, header, record = rows[0]
        # A pool reports a process id of its own when a client connects.
        if pid != connection.info.backend_pid and not self._pool.admit(attempt, lambda: (
                _transaction.execute(connection, _IS_ONLY_CALL.format(attempt.key))[0][0])):
            return attempt.record_setback(self.session, self._rules, _UNDO, "the pool is full")
        if attempt.name is None:
            attempt.setback = Setback.TEMPORARY
            # With max_failed, each record has an attempt of its own.
            if _moves.read_again(self.session, attempt.key, self._read_key, self._rules,
                                 1 if self._rules.max_failed else _moves.RECORDS_MAX):
                attempt.setback = Setback.UNTRIED
                return None
            attempt.setback = Setback.UNREADABLE
            raise BadBatch(self._explain_unreadable(header, record))
        attempt.setback, attempt.records = Setback.TEMPORARY, len(rows)
        transaction = Transaction(connection, number, attempt.epoch, self._rules)
        with self._lock_waits.watching(pid, at_once=not is_first) as watch:
            try:
                transaction.call(header, [row[-1] for row in rows])
                statements = ["SET CONSTRAINTS ALL IMMEDIATE", "RELEASE weft_call",
                              f"SELECT weft_consume_key('{attempt.key}', {done}, {rows[-1][4]})"]
                attempt.has_hooks = transaction.after.has_user_hooks
                if attempt.has_hooks:
                    statements.append(_HOLD.format(key=attempt.key, seconds=HOOKS_S))
                call_in_parent(transaction.commit, *statements)  # The hooks may fork too.
            except (BadBatch, TimeLimit) as failure:
                if len(rows) == 1 and isinstance(failure, BadBatch):
                    attempt.setback = Setback.EXCEPTION
                elif len(rows) == 1 and not watch.was_blocked:
                    attempt.setback = Setback.SLOW
                raise
        attempt.setback = None
        if attempt.has_hooks:
            self._release(attempt.key, rows[-1][4])

    def _release(self, key: str, done: int) -> None:
        """The call has succeeded even if this fails. The key then waits for its deadline."""
        statements = f"{BEGIN}; {_RELEASE.format(key=key, done=done)}; COMMIT"
        try:
            self.session.start(lambda: _transaction.execute(self.session.connection, statements))
        except psycopg.Error:
            self.session.close()

    def _explain_unreadable(self, header: bytes, record: bytes) -> WeftError:
        try:
            self._read_key(header, record)
            cause = "the argument key was different when it was queued"
        except Exception as error:
            cause = _failed.describe(self.session.database, error)
        return WeftError(f"cannot read the key of a record ({cause}); to move such records to "
                         "weft_failed, set max_failed, or run: python3 -m weft.postgres keys STAGE "
                         "DATABASE '(unreadable)' --set-aside")
