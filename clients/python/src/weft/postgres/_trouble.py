"""Logs and reports a worker's progress and the errors that it survives, and chooses the pauses
between retries. A thread of the C library sends the reports."""

from __future__ import annotations

import enum
import itertools
import json
import logging
import math
import random
import time
from typing import Any, Callable, Optional

from .. import _native
from ._inbox import Inbox

FLUSH_S = 1.0
ERROR_BYTES = 1023  # The node keeps only the beginning of an error.
_FATAL = 0  # The activity of the error that ends the worker.

FIRST_PAUSE_S = 0.1
PAUSE_MAX_S = 2.0
STUCK_S = 1.5  # An error is only counted, until its retries have failed for this long.
STUCK_FAILURES = 5  # If other workers do those retries, it takes this many failures in a row too.
DOUBT_S = 10.0  # An error is reported for this long if the failed operation is not repeated.
LOG_AGAIN_S = 60.0  # An error that recurs with the same text is logged this often.

_log = logging.getLogger("weft")


def encode(text: str) -> bytes:
    whole = text.replace("\0", "\\x00").encode(errors="replace")
    return whole[:ERROR_BYTES].decode(errors="ignore").encode()


class Reporter:
    """Any thread may use this object."""

    def __init__(self, storage: _native.Storage, stage: str, inbox: Inbox,
                 progress: Callable[[int], dict[str, Any]]) -> None:
        """`progress` receives the number of committed records, and returns further fields."""
        self.storage = storage
        self.stage = stage
        self._inbox = inbox
        self._progress = progress
        self._records = 0  # The committed records, as of the previous update.
        self.has_finished_batch = False  # The next update passes this on.
        self.activities = itertools.count(_FATAL + 1)  # Each Trouble takes a number.

    def update(self) -> None:
        """Sets the figures of the following reports."""
        inbox, backlog = self._inbox, self._inbox.backlog
        fields, figures = self._progress(self._records), (-1, 0, 0)
        if backlog is not None:
            age_s = max(time.monotonic() - backlog.oldest, 0)
            figures = backlog.batches, backlog.size, int(1000 * age_s)
            fields["failed_records"] = backlog.failed
        self._records = self.storage.report(
            encode(inbox.database.name), inbox.worker, inbox.database.tables_id, *figures,
            json.dumps(fields, ensure_ascii=False).encode(errors="replace"),
            self.has_finished_batch)

    def fail(self, text: str) -> None:
        """Reports the error that ends the worker. Later errors are only its consequences."""
        self.update()
        self.storage.add_failure(_FATAL, encode(text))

    def count_failure(self) -> None:
        """Counts a failure that holds nothing up."""
        self.storage.add_failure(_FATAL)  # Without a text, the activity does not matter.

    def flush(self) -> None:
        """Waits briefly until the node knows of all failures, because the process may crash."""
        until = time.monotonic() + FLUSH_S
        while not self.storage.flush_failures() and time.monotonic() < until:
            time.sleep(FLUSH_S / 20)

    def stop(self, is_final: bool) -> None:
        self.update()
        self.storage.stop_reports(is_final)


class Fault(enum.Enum):
    """The kinds of faults. The node has a remedy for each (docs/internals/local.md)."""

    DATABASE = "database"
    FUNCTION = "function"
    TEMPORARY = "temporary"
    TIMEOUT = "timeout"
    LOCK = "lock"
    CRASH = "crash"
    STATED = "stated"  # The text contains the remedy.


class Trouble:
    """The failures of one activity. Only one thread may use an object."""

    def __init__(self, reporter: Reporter) -> None:
        self._reporter = reporter
        self._activity = next(reporter.activities)
        self.fault: Optional[Fault] = None  # The kind of the latest failure.
        self._failures = 0
        self._pause_s = 0.0
        self._began = 0.0  # The series of failures began at this time.
        self._ends = 0.0  # A failure after this time begins a new series.
        self._logged = ("", 0.0)

    def add(self, fault: Fault, text: str, error: Optional[BaseException] = None) -> float:
        """Returns the pause before the next attempt. It is random, so that workers that have
        deadlocked do not meet again. The traceback of `error` is logged too."""
        now = time.monotonic()
        if now >= self._ends:
            self._began, self._pause_s, self._failures = now, 0.0, 0
        self.fault = fault
        self._failures += 1
        is_retry = self._ends == math.inf or fault is Fault.DATABASE
        if now >= self._began + STUCK_S and (is_retry or self._failures >= STUCK_FAILURES):
            self._report(fault, text)
        else:
            self._reporter.count_failure()
        self._continue_series(text, error)
        self._pause_s = min(2 * self._pause_s or FIRST_PAUSE_S, PAUSE_MAX_S)
        return self._pause_s * _chance.uniform(0.5, 1)

    def show(self, fault: Fault, text: Optional[str]) -> None:
        """Reports a condition that has already lasted, or its end if the text is None."""
        if text is None:
            self.end(is_certain=True)
        elif self._ends < math.inf or text != self._logged[0]:
            self._report(fault, text)
            self._continue_series(text, None)

    def _report(self, fault: Fault, text: str) -> None:
        """Counts a failure, and reports its text until `end` is called."""
        self._reporter.update()
        self._reporter.storage.add_failure(self._activity, encode(text), fault.value)

    def _continue_series(self, text: str, error: Optional[BaseException]) -> None:
        self._ends = math.inf
        if text != self._logged[0] or time.monotonic() >= self._logged[1] + LOG_AGAIN_S:
            self._logged = text, time.monotonic()
            _log.warning("the worker of stage %s is retrying: %s", self._reporter.stage, text,
                         exc_info=error)

    def end(self, is_certain: bool) -> None:
        delay_s = 0 if is_certain else DOUBT_S
        self._ends = min(self._ends, time.monotonic() + delay_s)
        self._reporter.storage.end_failures(self._activity, int(1000 * delay_s))


_chance = random.SystemRandom()  # The program's own random numbers must not be disturbed.
