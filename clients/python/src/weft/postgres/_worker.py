"""The program's side of a PostgreSQL worker: takes committed batches, and calls the function.

    the program           Worker ─► Transaction ─► weft_take ─┐
                             ▲ held batches                   ▼
    the sink's thread     InboxSink ─► Inbox ─────────────► the tables of schema.sql
    the reporter's thread Reporter
    the watchdog's thread Watchdog

The batches of one epoch have no key in common, so workers process them at the same time. No batch
is started while a committed batch of an earlier epoch remains, which keeps each key's records in
order. The row lock fences a worker that wakes up from a pause, so nobody has to decide whether a
worker is dead.

A worker searches the table only when it holds a batch of its own, or when its sink's survey has
seen committed batches."""

from __future__ import annotations

import contextlib
import logging
import math
import signal
import threading
import time
from types import FrameType
from typing import Any, Iterable, Iterator, NamedTuple, Optional

import psycopg

from .._committing import Options, poll_pause
from .._link import left_to_parent
from .._protocol import WeftError
from .._reporter import Reporter
from .._shared import Shared
from .._threads import Wakeup
from . import _failed, _transaction
from ._database import Database, Session, is_temporary
from ._inbox import Held, Inbox, Part, stopped_error
from ._sink import InboxSink
from ._transaction import BadBatch, Function, Temporary, Transaction
from ._trouble import Trouble
from ._watchdog import Watchdog

SINK_STOP_S = 1.0  # How long the sink may take to stop before its connection is aborted.
_DEFAULT_HANDLERS: dict[int, Any] = {signal.SIGTERM: signal.SIG_DFL,
                                     signal.SIGINT: signal.default_int_handler}

_log = logging.getLogger("weft")


class Limits(NamedTuple):
    max_failed: int
    max_bytes: int
    timeout_s: float


class _Taken(NamedTuple):
    """The result of weft_take."""

    state: str
    epoch: int
    cut: str
    attachment: int
    parts: int
    transaction: str


class _Interrupted(KeyboardInterrupt):
    """A second signal has arrived. As a KeyboardInterrupt, it makes psycopg cancel its query."""


class Worker:
    def __init__(self, options: Options, database: Database, function: Function, limits: Limits,
                 stop: threading.Event) -> None:
        self._stage = options.stage
        self._database = database
        self._function = function
        self._limits = limits
        self._stop = stop
        self._session = Session(database, _transaction.configure)
        self._inbox = inbox = Inbox(database, options.stage, limits.max_bytes, limits.timeout_s)
        self._reporter = Reporter(options.path, options.stage, self._subject, inbox.backlog)
        self._trouble = Trouble(self._reporter, "processing", options.stage)
        self._changed = Wakeup()
        self._shared = Shared(0)
        self._shared.on_change = self._changed.notify
        sink = InboxSink(options, inbox, self._shared, self._reporter)
        self._sink_thread = threading.Thread(target=sink.run, name="weft-batches", daemon=True)
        self._watchdog = Watchdog(options.stage, self._reporter, inbox.session, self._check_stop)
        self._is_stopping = False
        self._batch_began: Optional[float] = None  # This is None between two batches.
        left_to_parent.add(self)

    def _subject(self) -> dict[str, Any]:
        return {"kind": "postgres", "directory": self._database.name, "worker": self._inbox.worker}

    # --- starting and stopping ---

    def run(self) -> None:
        has_failed = False
        with self._handling_signals():
            try:
                self._sink_thread.start()
                self._watchdog.start()
                self._work()
            except _Interrupted:
                pass
            except Exception as error:
                has_failed = True
                self._reporter.fail(_failed.describe_fatal(self._database, error))
                raise
            finally:
                self._batch_began = None
                self._close()
                self._reporter.stop(is_final=not has_failed)

    def _close(self) -> None:
        self._session.close()
        self._shared.stop_sink()
        self._watchdog.stop()
        if self._sink_thread.is_alive():
            self._sink_thread.join(SINK_STOP_S)
            self._inbox.session.abort()
            self._sink_thread.join(SINK_STOP_S)

    @contextlib.contextmanager
    def _handling_signals(self) -> Iterator[None]:
        is_main = threading.current_thread() is threading.main_thread()
        for number, default in _DEFAULT_HANDLERS.items():
            if is_main and signal.getsignal(number) == default:
                signal.signal(number, self._on_signal)
        try:
            yield
        finally:
            self._restore_signals()

    def _restore_signals(self) -> None:
        for number, default in _DEFAULT_HANDLERS.items():
            if signal.getsignal(number) == self._on_signal:
                signal.signal(number, default)

    def leave_to_parent(self) -> None:
        """A forked child, such as one of multiprocessing, must not ignore its first SIGTERM."""
        self._restore_signals()

    def _on_signal(self, number: int, frame: Optional[FrameType]) -> None:
        was_stopping, self._is_stopping = self._is_stopping, True
        self._changed.notify()
        if was_stopping and self._batch_began is not None:
            self._batch_began = None  # If the database hangs, the watchdog now ends the wait.
            raise _Interrupted

    def _check_stop(self) -> None:
        """Called by the watchdog. It ends a wait for the database that belongs to no batch."""
        if self._is_stopping and self._batch_began is None:
            self._session.abort()
        if self._stop.is_set():
            self._is_stopping = True
            self._changed.notify()

    # --- the loop ---

    def _work(self) -> None:
        inbox = self._inbox
        searched = -1  # The value of `inbox.sightings` when a search last found nothing to do.
        progress_at = time.monotonic()
        while not self._is_stopping and not self._stop.is_set():
            if self._shared.result is not None:
                return self._finish_backlog()
            sightings = inbox.sightings
            if not inbox.held and sightings == searched:
                self._changed.wait()
                progress_at = time.monotonic()
                continue
            state = self._try_next(math.inf)
            if state in ("empty", "unresolved"):
                searched = sightings
            elif state == "failed":
                searched = -1
            if state != "unresolved":
                progress_at = time.monotonic()
            elif inbox.held:
                self._changed.wait(poll_pause(time.monotonic() - progress_at))

    def _finish_backlog(self) -> None:
        """Processes the batches that were known to be committed when the sink failed, and then
        raises the sink's error. Later batches are the business of other workers."""
        error = self._shared.result.error if self._shared.result is not None else None
        last = max([self._inbox.survey.epoch or 0, *(batch.epoch for batch in self._inbox.held)])
        while last and not self._is_stopping and self._try_next(last) == "taken":
            pass
        raise error or WeftError("the worker's sink has stopped")

    def _try_next(self, last_epoch: float) -> str:
        """Like `_process_next`, but after a temporary error it pauses and returns "failed"."""
        try:
            state = self._process_next(last_epoch)
            self._trouble.end(is_certain=state in ("taken", "empty"))
            return state
        except BadBatch as bad:
            error: BaseException = bad.error
        except Temporary as temporary:
            return self._recover(temporary.__cause__ or temporary)
        except psycopg.Error as failure:
            if is_temporary(failure):
                return self._recover(failure)
            raise self._database.failure(failure) from failure
        raise error  # Outside the handler, the exception keeps its own context.

    def _recover(self, error: BaseException) -> str:
        began, self._batch_began = self._batch_began, None
        self._session.close()
        if self._is_stopping:
            return "failed"
        text = self._database.describe(error)
        if began is not None and time.monotonic() - began >= self._limits.timeout_s:
            text = f"a batch took longer than the batch_timeout of {self._limits.timeout_s:g} s"
        until = time.monotonic() + self._trouble.add(
            f"cannot process batches in {self._database.name}: {text}")
        while not self._is_stopping and time.monotonic() < until:
            self._changed.wait(until - time.monotonic())
        return "failed"

    # --- one batch ---

    def _process_next(self, last_epoch: float) -> str:
        """Processes one batch if it can. Returns the state that weft_take has reported."""
        held = self._inbox.held
        own = held[0] if held else None
        began = time.monotonic()
        taken = _Taken(*_transaction.begin(self._session, "weft_take", self._stage,
                                           own.epoch if own else 0, own.attachment if own else 0))
        if taken.state == "stopped":
            raise stopped_error(self._stage, self._database)
        if own is not None and (taken.state == "empty" or taken.epoch > own.epoch or (
                taken.epoch == own.epoch and taken.state != "unresolved")):
            held.popleft()  # The batch is being processed here or elsewhere, or it is gone.
        if taken.state != "taken" or taken.epoch > last_epoch:
            self._session.connection.rollback()
            return "empty" if taken.state == "taken" else taken.state
        self._batch_began = began
        self._process(taken, self._parts_of(taken, own))
        self._batch_began = None
        self._reporter.finish_batch()
        return taken.state

    def _parts_of(self, taken: _Taken, own: Optional[Held]) -> Iterable[Part]:
        """Another worker's parts are deleted and read one at a time, which bounds the memory."""
        if own is not None and (own.epoch, own.attachment) == (taken.epoch, taken.attachment):
            return own.parts
        return (Part(*self._session.fetch(
            "SELECT * FROM weft_take_part(%s, %s, %s, %s, %s)",
            (self._stage, taken.epoch, taken.cut, taken.attachment, number), is_binary=True))
            for number in range(taken.parts))

    def _process(self, taken: _Taken, parts: Iterable[Part]) -> None:
        transaction = Transaction(self._session.connection, taken.transaction, taken.epoch,
                                  self._function)
        bisection = _failed.Bisection(self._session, transaction, self._stage,
                                      self._limits.max_failed)
        for part in parts:
            if self._limits.max_failed > 0:
                bisection.process(part)
            else:
                transaction.call(part)
        transaction.commit()
        if bisection.errors:
            _log.warning("moved %d of the records of stage %s to weft_failed, the first with %s",
                         len(bisection.errors), self._stage, bisection.errors[0])
