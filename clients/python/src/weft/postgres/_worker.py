"""The program's side of a PostgreSQL worker: takes committed batches, and calls the function.

    the program           Worker ─► Calls ─► Claims ──────────┐
                             ▲ new commits                    ▼
    the sink's thread     InboxSink ─► Inbox ─────────────► the tables (schema/)
    the watchdog's thread Worker ─► Reporter ─► the reporting thread of the C library

With `key`, Moves takes the place of Calls, and a Picker hands the queued keys to Caller threads.

The batches of one epoch have no key in common, so workers process them at the same time. No batch
is started while a committed batch of an earlier epoch remains, which keeps each key's records in
order. The row lock fences a worker that wakes up from a pause, so nobody has to decide whether a
worker is dead.

A worker searches the table only when its sink has stored a batch, or when the sink's survey has
seen committed batches."""

from __future__ import annotations

import contextlib
import functools
import math
import os
import signal
import threading
import time
from types import FrameType
from typing import Any, Iterator, Optional, Union

import psycopg

from .. import _native
from .._base.threads import Wakeup
from .._protocol import WeftError
from .._streams.processes import left_to_parent
from . import _failed, _transaction
from ._calls import Calls, Result
from ._claim import Found
from ._database import Database, Session, is_temporary
from ._inbox import Inbox, stopped_error
from ._interrupts import HUNG, Interrupts
from ._moves import Moves
from ._picker import Picker
from ._progress import Rate, poll_pause
from ._record_key import KeyReader, show_key
from ._sink import InboxSink
from ._transaction import Failure, Rules, Temporary, call_in_parent
from ._trouble import Fault, Reporter, Trouble

SINK_STOP_S = 1.0  # How long the sink may take to stop before its connection is aborted.
LEAVE_S = 3.0  # How long a worker that stops waits for its last survey.
NO_KEY_S = 5.0  # A worker without `key` gives other workers this long to process a queued record.
_NO_KEY = ("this worker has no key, so it processes nothing while the stage has queued records; "
           "run a worker with the argument key until the queues are empty")
_BUSY = (Result.FINISHED, Result.ADVANCED, Result.SEARCHING)
_DEFAULT_HANDLERS: dict[int, Any] = {signal.SIGTERM: signal.SIG_DFL,
                                     signal.SIGINT: signal.default_int_handler}

TICK_S = 0.2  # The interval of the watchdog.
SLOW_S = 5.0
_CONSEQUENCE = "after about 7 s, the node evicts the worker and its records are sent again"


class _Interrupted(KeyboardInterrupt):
    """A second signal has arrived. As a KeyboardInterrupt, it makes psycopg cancel its query."""


class Worker:
    def __init__(self, path: str, stage: str, interval_ms: int, database: Database, rules: Rules,
                 max_bytes: int, stop: threading.Event, read_key: Optional[KeyReader],
                 threads: int) -> None:
        self._stage = stage
        self._database = database
        self._is_retrying = rules.is_retrying
        self._stop = stop
        self._interrupts = Interrupts(functools.partial(call_in_parent, rules.function),
                                      rules.timeout_s)
        rules = rules._replace(function=self._interrupts.function)
        self._session = Session(database, _transaction.configure)
        # The wait for other workers does not count towards the batch_timeout.
        self._inbox = inbox = Inbox(database, stage, max_bytes,
                                    rules.timeout_s + 2 * rules.patience_s)
        storage = _native.Storage(os.fsencode(path), stage, interval_ms)
        self._reporter = Reporter(storage, stage, inbox, self._progress)
        self._stored, self._processed = Rate(), Rate()
        self._trouble = Trouble(self._reporter)
        self._queue_trouble = Trouble(self._reporter)
        self._hang_trouble = Trouble(self._reporter)
        self._changed = Wakeup()
        self._picker: Optional[Picker] = None
        self._calls: Union[Calls, Moves]
        if read_key is None:
            self._calls = Calls(self._session, stage, inbox, rules, self._reporter)
        else:
            self._picker = Picker(stage, inbox, self._reporter, rules, read_key, threads,
                                  self._begin_stopping)
            self._calls = Moves(self._session, stage, inbox, read_key, rules,
                                self._picker.on_move)
        self._sink = InboxSink(path, stage, storage, inbox, self._reporter, self._changed.notify)
        self._sink_thread = threading.Thread(target=self._sink.run, name="weft-batches",
                                             daemon=True)
        self._is_closed = threading.Event()
        self._is_stopping = False
        self._signals: list[int] = []
        self._is_aborting = False  # A signal has arrived while the worker was stopping.
        self._is_calling = False
        left_to_parent.add(self)

    def _progress(self, stored: int) -> dict[str, Any]:
        """Returns the fields of the worker's report."""
        inbox, picker = self._inbox, self._picker
        counter = self._calls if isinstance(self._calls, Calls) else picker
        assert counter is not None
        fields: dict[str, Any] = {
            "pid": os.getpid(), "stored_per_minute": self._stored.per_minute(stored),
            "processed_per_minute": self._processed.per_minute(counter.processed),
            **(picker.count_threads() if picker else {})}
        queues, batched = inbox.queues, inbox.batched_records
        if inbox.backlog is not None and batched is not None:
            fields.update(waiting_records=batched + queues.records, estimated_records=batched,
                          delay_ms=int(1000 * max(inbox.survey.age_s, queues.delay_s or 0, 0)),
                          failing_keys=queues.failing)
        if queues.failing:
            fields["failing_key"] = f"{show_key(queues.name)[:60]}, with {queues.error}"[:300]
        return fields

    # --- starting and stopping ---

    def run(self) -> None:
        has_failed = False
        with self._handling_signals(), self._interrupts.enabled():
            try:
                self._reporter.update()
                self._sink_thread.start()
                threading.Thread(target=self._watch, name="weft-watchdog", daemon=True).start()
                with self._picking():
                    self._work()
            except _Interrupted:
                pass
            except (KeyboardInterrupt, SystemExit):
                raise
            except BaseException as error:
                has_failed = True
                self._reporter.fail(_failed.describe_fatal(self._database, error))
                raise
            finally:
                self._is_calling = False
                self._close()
                self._reporter.stop(is_final=not has_failed)

    @contextlib.contextmanager
    def _picking(self) -> Iterator[None]:
        """Runs the picker during the block, if the worker has a `key`. The running calls are
        completed afterwards, unless the program is interrupted."""
        picker = self._picker
        if picker is None:
            yield
            return
        with contextlib.closing(picker):
            picker.start()
            try:
                yield
            except Exception:
                self._finish_calls(picker)
                raise
            self._finish_calls(picker)
        if picker.error is not None:
            raise picker.error

    def _finish_calls(self, picker: Picker, last_epoch: int = -1) -> None:
        self._session.close()
        picker.stop(last_epoch)
        self._is_calling = True
        if not self._is_aborting:
            picker.join()
        self._is_calling = False

    def _begin_stopping(self) -> None:
        self._is_stopping = True
        self._changed.notify()
        if self._picker is not None:
            self._picker.stop()

    def _close(self) -> None:
        self._session.close()
        self._sink.stop()
        self._is_closed.set()
        if self._sink_thread.is_alive():
            self._sink_thread.join(SINK_STOP_S)
            self._inbox.session.abort()
            self._sink_thread.join(SINK_STOP_S)
        if not self._sink_thread.is_alive() and self._inbox.backlog is not None:
            thread = threading.Thread(target=self._inbox.measure_last, daemon=True)
            thread.start()
            thread.join(LEAVE_S)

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
        """Restores the signal handlers in a forked child, such as one of multiprocessing, which
        would otherwise ignore its first SIGTERM."""
        self._restore_signals()

    def _on_signal(self, number: int, frame: Optional[FrameType]) -> None:
        """The handler of a second signal may interrupt this one anywhere, even before it has begun
        to stop the worker. Each signal is therefore counted first, in one atomic step."""
        self._signals.append(number)
        if self._is_stopping or len(self._signals) > 1:
            self._is_aborting = True
        self._begin_stopping()
        if self._is_aborting and self._is_calling:
            self._is_calling = False  # If the database hangs, the watchdog now ends the wait.
            raise _Interrupted

    # --- the watchdog ---

    def _watch(self) -> None:
        """Notices when the worker is too slow for its node, or waits for a lock.

        The node evicts a sink that needs about seven seconds for a mark, and the sources then send
        their records again. If that happens for every mark, the stage makes no progress, so the
        cause must be reported. The sink's thread cannot report it, because that thread is blocked
        at the time."""
        stalls, waits, locks = (Trouble(self._reporter) for _ in range(3))
        ticked_at = time.monotonic()
        explained: Optional[float] = None  # Identifies the statement whose delay has been reported.
        while not self._is_closed.is_set():
            self._on_tick()
            self._is_closed.wait(TICK_S)
            now, busy_since = time.monotonic(), self._inbox.session.busy_since
            if now - ticked_at >= SLOW_S:
                stalls.show(
                    Fault.STATED, f"the worker's threads could not run for {now - ticked_at:.0f} s"
                    ", because its function held Python's global interpreter lock or its process "
                    f"was paused; {_CONSEQUENCE}; run long computations in another process")
                stalls.end(is_certain=False)
                explained = busy_since
            if busy_since is None or now - busy_since < SLOW_S:
                waits.end(is_certain=False)
            elif busy_since != explained:
                waits.show(Fault.DATABASE, f"{self._database.name} needs more than {SLOW_S:.0f} s "
                           f"to answer; {_CONSEQUENCE}")
                explained = busy_since
            holder = self._inbox.lock_waits.long_holder()
            locks.show(Fault.LOCK, None if holder is None else
                       f"the function is waiting for a lock behind PostgreSQL process {holder}, "
                       "which you can look up in pg_stat_activity")
            ticked_at = now

    def _on_tick(self) -> None:
        """Reacts to a request to stop and to hung calls. While the worker is stopping, it ends a
        wait for the database that belongs to no batch."""
        if self._is_stopping and not self._is_calling:
            self._session.abort()
        if self._stop.is_set():
            self._begin_stopping()
        if self._interrupts.hung and self._picker is not None:
            self._picker.give_up(len(self._interrupts.hung), WeftError(HUNG))
        self._hang_trouble.show(Fault.STATED, HUNG if self._interrupts.hung else None)
        queues = self._inbox.queues
        problem = self._calls.problem if isinstance(self._calls, Moves) else None
        if self._picker is None and queues.has_keys and (
                self._inbox.survey.batches or queues.age_s > NO_KEY_S):
            problem = _NO_KEY
        self._queue_trouble.show(Fault.STATED, problem)
        self._reporter.update()

    # --- the loop ---

    def _work(self) -> None:
        inbox = self._inbox
        searched = -1  # The value of `inbox.sightings` when a search last found nothing to do.
        progress_at = time.monotonic()
        while not self._is_stopping and not self._stop.is_set():
            if self._sink.error is not None:
                return self._finish_backlog(self._sink.error)
            sightings = inbox.sightings
            if inbox.latest[1] <= inbox.reached and sightings == searched:
                self._changed.wait()
                progress_at = time.monotonic()
                continue
            state = self._try_next(math.inf)
            if state in (Found.EMPTY, Found.UNRESOLVED):
                searched = sightings
            elif state in (Result.FAILED, Result.ADVANCED, Result.SEARCHING):
                searched = -1
            if state is not Found.UNRESOLVED:
                progress_at = time.monotonic()
            elif inbox.latest[1] > inbox.reached:
                self._changed.wait(poll_pause(time.monotonic() - progress_at))

    def _last_known_epoch(self) -> int:
        return max(self._inbox.survey.epoch or 0, self._inbox.latest[1])

    def _finish_backlog(self, error: BaseException) -> None:
        """Processes the batches that were known to be committed when the sink failed, and then
        raises the sink's error. Later batches are the business of other workers."""
        last = self._last_known_epoch()
        while last and not self._is_stopping and self._try_next(last) in _BUSY:
            pass
        if last and self._picker is not None:
            self._finish_calls(self._picker, last)
        raise error

    def _try_next(self, last_epoch: float) -> Union[Found, Result]:
        """Like `_process_next`, but after an error that it survives, it returns FAILED."""
        try:
            state = self._process_next(last_epoch)
            # An empty table proves that the database works, but not that the function does, because
            # another worker may have taken over the failed batch.
            self._trouble.end(is_certain=state in (Result.FINISHED, Result.ADVANCED) or (
                state is Found.EMPTY and self._trouble.fault is Fault.DATABASE))
            return state
        except Failure as caught:
            failure = caught
        except psycopg.Error as error:
            if not is_temporary(error):
                raise self._database.failure(error) from error
            failure = Temporary(error)
        if not isinstance(failure, Temporary) and not self._is_retrying:
            if self._picker is not None:  # Queued records would hold up a worker without `key`.
                self._finish_calls(self._picker, self._last_known_epoch())
            raise failure.error  # Outside the handler, the exception keeps its own context.
        return self._pause(failure)

    def _pause(self, failure: Failure) -> Result:
        database, fault, error = self._database, _failed.fault_of(failure), failure.error
        text = (f"cannot process batches in {database.name}: {database.describe(error)}"
                if fault is Fault.DATABASE else _failed.describe_fatal(database, error))
        self._is_calling = False
        self._session.close()
        until = 0 if self._is_stopping else time.monotonic() + self._trouble.add(
            fault, text, None if isinstance(failure, Temporary) else error)
        while not self._is_stopping and time.monotonic() < until:
            self._changed.wait(until - time.monotonic())
        return Result.FAILED

    def _process_next(self, last_epoch: float) -> Union[Found, Result]:
        """Makes one call if it can. Returns its result, or else what it has found."""
        inbox, latest = self._inbox, self._inbox.latest[1]
        found, epoch = self._session.start(self._calls.lock)
        if found is Found.STOPPED:
            raise stopped_error(self._stage, self._database)
        if found is Found.EMPTY:
            inbox.reached = latest
        elif epoch > 0:
            inbox.reached = min(latest, epoch - 1 if found is Found.UNRESOLVED else epoch)
        if found is not Found.TAKEN or epoch > last_epoch:
            self._session.connection.rollback()
            return Found.EMPTY if found is Found.TAKEN else found
        self._is_calling = True
        result = self._calls.call()
        self._is_calling = False
        if result is not Result.SEARCHING:
            self._reporter.has_finished_batch = True
        return result
