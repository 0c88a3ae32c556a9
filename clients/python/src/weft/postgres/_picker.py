"""The scheduler of a worker with `key`: picks the keys that are due, one for each free thread.

The picker's thread makes the picks that _pick_policy.py asks for, hands the keys to the calling
threads, and reports the outcomes of all calls."""

from __future__ import annotations

import collections
import logging
import threading
import time
from typing import Any, Callable, Optional

import psycopg

from .._base.threads import Wakeup
from .._protocol import WeftError
from . import _failed, _transaction
from ._database import Session, is_temporary
from ._inbox import Inbox
from ._key_calls import Attempt, Caller, Setback, Verdict
from ._pace import KeyPace
from ._pick_policy import POLL_MAX_S, Phase, Picked, PickPolicy
from ._pool import Pool
from ._record_key import KeyReader, show_key
from ._transaction import BEGIN, BadBatch, Failure, Misuse, Rules
from ._trouble import Fault, Reporter, Trouble

STORING_S = 0.25  # A sink that waits this long for the database may lack a connection of a pool.
# The stage is failing above this number of failing keys, or of failed first attempts in a row.
FEW_KEYS, FEW_FAILURES = 10, 2
BEHIND_S = 10.0  # The node shows a stage as behind when its records have waited this long.
LOG_S = 1.0  # The shortest time between two logged failures.
ABORT_S = 2.0  # How long an aborted worker waits for its threads.

_log = logging.getLogger("weft")


class Picker:
    def __init__(self, stage: str, inbox: Inbox, reporter: Reporter, rules: Rules,
                 read_key: KeyReader, threads: int, on_end: Callable[[], None]) -> None:
        self.error: Optional[BaseException] = None  # It ends the worker after the running calls.
        self.processed = 0  # The number of records.
        self._stage = stage
        self._inbox = inbox
        self._reporter = reporter
        self._rules = rules
        self._on_end = on_end
        self._database = inbox.database
        self._session = Session(self._database, _transaction.configure)
        self._trouble = Trouble(reporter)
        self._thread_trouble = Trouble(reporter)
        self._function_trouble = Trouble(reporter)
        self._crowding_trouble = Trouble(reporter)
        self._latest_failure: Optional[tuple[Fault, str]] = None
        self._thread = threading.Thread(target=self._run, name="weft-picker", daemon=True)
        self._wakeup = Wakeup()
        self._pool = Pool(threads, self._wakeup.notify)
        self._callers = [Caller(self._database, rules, read_key, inbox.lock_waits, self._pool,
                                self._on_done) for _ in range(threads)]
        self._free = list(self._callers)  # The last is used first, so few need a connection.
        self._resting: list[Caller] = []  # They could not use the database, and wait a little.
        self._rest_until = 0.0
        self._running: dict[Caller, Attempt] = {}
        self._done: collections.deque[Caller] = collections.deque()
        self._unrecorded: list[Attempt] = []
        self._policy = PickPolicy(threads)
        self._pace = KeyPace(rules.max_records)
        self._hung = 0
        self._is_failing = False
        self._logged_at = 0.0

    # --- for other threads ---

    def start(self) -> None:
        for caller in self._callers:
            caller.thread.start()
        self._thread.start()

    def count_threads(self) -> dict[str, int]:
        """A thread that waits only for the next shared pick counts as busy."""
        return {"threads": len(self._callers), "busy_threads": len(self._running) + (
            len(self._free) if self._policy.is_gathering(time.monotonic()) else 0)}

    def on_move(self) -> None:
        self._policy.note_activity(time.monotonic())
        self._wakeup.notify()

    def _on_done(self, caller: Caller) -> None:
        self._done.append(caller)
        self.on_move()

    def stop(self, last_epoch: int = -1) -> None:
        """Lets the picker end once no record up to this epoch is due, and no call is running."""
        self._policy.stop(last_epoch)
        self._wakeup.notify()

    def give_up(self, calls: int, error: BaseException) -> None:
        """Ends the worker without waiting for this number of calls."""
        self._hung = calls
        self._end(error)

    def join(self) -> None:
        """Waits for the running calls, but only briefly for the picker's own statements."""
        while self._thread.is_alive() and (len(self._running) > len(self._done) + self._hung
                                           or self._policy.phase is not Phase.STOPPING):
            self._thread.join(POLL_MAX_S)
        if self._thread.is_alive():
            self._thread.join(ABORT_S)

    def close(self) -> None:
        """Rolls back any call that is still running."""
        self.stop()
        self._session.abort()
        deadline = time.monotonic() + ABORT_S
        for caller in self._callers:
            if caller in self._running:
                caller.session.abort()
            caller.stop()
        for thread in (*(caller.thread for caller in self._callers), self._thread):
            if thread.is_alive():
                thread.join(max(deadline - time.monotonic(), 0))

    # --- the loop ---

    def _run(self) -> None:
        while True:
            try:
                pause_s = self._turn()
            except BaseException as error:
                self._session.close()
                pause_s = self._survive(error, self._trouble)
                self._policy.fail_pick(time.monotonic() + pause_s)
            if self._policy.phase is Phase.STOPPING and len(self._running) <= self._hung:
                return self._session.close()
            self._wakeup.wait(pause_s)

    def _survive(self, error: BaseException, trouble: Trouble) -> float:
        """Returns the pause after an error of the database, or ends the worker."""
        if isinstance(error, psycopg.Error) and is_temporary(error):
            return trouble.add(Fault.DATABASE, f"cannot process batches in {self._database.name}: "
                               f"{self._database.describe(error)}")
        self._end(self._database.failure(error) if isinstance(error, psycopg.Error) else error)
        return POLL_MAX_S

    def _end(self, error: BaseException) -> None:
        if self.error is None:
            self.error = error
            self.stop()
            self._on_end()

    def _turn(self) -> float:
        """Returns the time until the next turn."""
        self._pool.answer_questions(lambda: self._session.start(
            lambda: _transaction.execute(self._session.connection, "SELECT")))
        while self._done:
            self._complete(self._done.popleft())
        for attempt in list(self._unrecorded):
            attempt.record_setback(self._session, self._rules, BEGIN)
            if attempt.verdict is not Verdict.LOCKED:
                self._unrecorded.remove(attempt)
                self._judge(attempt)
        now = time.monotonic()
        if self._resting and now >= self._rest_until:
            self._free[:0], self._resting = self._resting, []
            self._thread_trouble.end(is_certain=False)
        self._report_function()
        self._report_crowding(now)
        policy, phase = self._policy, self._policy.phase
        if phase is Phase.STOPPING:
            if policy.is_active(now) and not self._running:
                self._fetch("weft_pick", 0, 0, 0, 0, False)  # This deletes the empty keys.
        elif phase is Phase.FINISHING:
            self._pick(now)
            if not self._running:
                self.stop()
        elif not policy.is_active(now) and not self._inbox.queues.has_keys:
            self._trouble.end(is_certain=True)
        else:
            self._yield_connections()
            self._pick(now)
        return policy.pause_s(now)

    def _yield_connections(self) -> None:
        """Disconnects the free threads while the sink has no connection. The sources wait for the
        sink, so it has the first right to one."""
        if self._inbox.backlog is None:
            for caller in self._free:
                caller.disconnect()

    def _is_storing_well(self, now: float) -> bool:
        return (self._inbox.backlog is not None
                and now < (self._inbox.session.busy_since or now) + STORING_S)

    # --- picking ---

    def _fetch(self, function: str, *values: object) -> list[tuple[Any, ...]]:
        arguments = _transaction.literals(self._session.connection, self._stage, *values)
        return self._session.start(lambda: _transaction.execute(
            self._session.connection, f"{BEGIN}; SELECT * FROM {function}({arguments}); COMMIT"))

    def _pick(self, now: float) -> None:
        self._policy.note_oldest_batch(now, self._inbox.survey.age_s)
        free = min(len(self._free), self._pool.room(now) - len(self._running))
        pick = self._policy.next_pick(now, free, self._is_storing_well(now))
        if pick is None:
            return
        if pick.is_thorough:
            calling = [each for each in self._running.values() if not each.has_hooks]
            own = ",".join(each.key for each in (*calling, *self._unrecorded))
            self._fetch("weft_recover_keys", f"{{{own}}}", self._rules.max_failed)
        rows = [Picked(*row) for row in self._fetch(
            "weft_pick", pick.keys, pick.retries, pick.lost, pick.hint, pick.is_probe)]
        self._trouble.end(is_certain=True)
        self._policy.picked(now, time.monotonic(), pick, rows, len(rows) < free)
        for row in rows:
            caller = self._free.pop()
            records = self._pace.records(row.key) if row.state == "ready" else 1
            self._running[caller] = Attempt(row.key, row.pick, row.state, records, now)
            caller.start_attempt(self._running[caller])

    # --- outcomes ---

    def _complete(self, caller: Caller) -> None:
        attempt, now = self._running.pop(caller), time.monotonic()
        self._policy.end_attempt(attempt.pick, attempt.epoch)
        if attempt.error is None or isinstance(attempt.error, Failure):
            self._free.append(caller)
        else:
            self._resting.append(caller)
            self._rest_until = now + self._survive(attempt.error, self._thread_trouble)
        if attempt.setback is None:
            self._policy.succeed()
            if attempt.state == "ready":
                self._pace.succeed(now, attempt.key, attempt.records)
            self.processed += attempt.records
            self._reporter.has_finished_batch = True
            return None
        if isinstance(attempt.error, Failure):
            self._note_failure(attempt, attempt.error)
            if attempt.records > 1:
                self._pace.fail(now, attempt.key, now - attempt.began, attempt.records)
        if attempt.verdict is Verdict.LOCKED:
            self._unrecorded.append(attempt)
        else:
            self._judge(attempt)

    def _note_failure(self, attempt: Attempt, failure: Failure) -> None:
        is_fatal = isinstance(failure, Misuse) or (
            isinstance(failure, BadBatch) and self._rules.max_failed == 0)
        if is_fatal and not self._rules.is_retrying:
            return self._end(failure.error)
        if attempt.state == "ready" and attempt.setback is not Setback.UNREADABLE:
            self._policy.fail_first_attempt()
        self._reporter.count_failure()
        self._latest_failure = (
            _failed.fault_of(failure), _failed.describe_fatal(self._database, failure.error))
        self._log(attempt, failure.error, isinstance(failure, BadBatch))

    def _report_function(self) -> None:
        """The node lists a few failing keys by itself. Only a wider failure is an error."""
        failing, failures = self._inbox.queues.failing, self._policy.failures
        if not (failing > FEW_KEYS or (failing > FEW_FAILURES and failures > FEW_FAILURES)):
            self._function_trouble.end(is_certain=True)
            self._is_failing = False
        elif self._latest_failure is not None and not self._is_failing:
            self._function_trouble.show(*self._latest_failure)
            self._is_failing = True

    def _report_crowding(self, now: float) -> None:
        """Reports the cause of a backlog if the node's advice, to add threads, would not help."""
        delay_s, text = self._inbox.queues.delay_s or 0, None
        self._inbox.lock_waits.is_watching_all = delay_s > BEHIND_S / 2
        if delay_s > BEHIND_S and self._inbox.lock_waits.is_contended:
            text = ("the calls spend much of their time waiting for locks, so more threads would "
                    "not help; let keys share no rows, or update shared rows at the end of a call")
        elif delay_s > BEHIND_S and self._pool.was_full(now):
            text = (f"the connection pool has no room for all {len(self._callers)} threads of this "
                    "worker; enlarge the pool")
        self._crowding_trouble.show(Fault.STATED, text)

    def _log(self, attempt: Attempt, error: BaseException, has_traceback: bool = False) -> None:
        if time.monotonic() >= self._logged_at + LOG_S:
            self._logged_at = time.monotonic()
            _log.warning("a call for key %s of stage %s has failed: %s", show_key(attempt.name),
                         self._stage, _failed.describe_fatal(self._database, error),
                         exc_info=error if has_traceback and not isinstance(error, WeftError)
                         else None)

    def _judge(self, attempt: Attempt) -> None:
        if attempt.verdict is Verdict.RETRY or not isinstance(attempt.error, Failure):
            return
        text = _failed.describe(self._database, attempt.error.error)
        if attempt.verdict is Verdict.SET_ASIDE:
            _log.warning("moved a record of key %s of stage %s to weft_failed, after %s",
                         show_key(attempt.name), self._stage, text, exc_info=attempt.error.error)
        elif not self._rules.is_retrying:
            self._end(_failed.too_many(self._stage, self._rules, text, attempt.error.error).error)
