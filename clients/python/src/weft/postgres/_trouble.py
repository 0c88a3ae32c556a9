"""Logs and reports the errors that a worker survives, and chooses the pauses between retries."""

from __future__ import annotations

import enum
import logging
import math
import random
import time
from typing import Optional

from ._reporter import Reporter

FIRST_PAUSE_S = 0.1
PAUSE_MAX_S = 2.0
STUCK_S = 1.5  # An error is only counted, until its retries have failed for this long.
STUCK_FAILURES = 5  # If other workers do those retries, it takes this many failures in a row too.
DOUBT_S = 10.0  # An error is reported for this long if the failed operation is not repeated.
LOG_AGAIN_S = 60.0  # An error that recurs with the same text is logged this often.

_log = logging.getLogger("weft")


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

    def __init__(self, reporter: Reporter, activity: str, stage: str) -> None:
        self._reporter = reporter
        self._activity = activity
        self._stage = stage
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
            self._reporter.add_failure(self._activity, text, fault.value)
        else:
            self._reporter.count_failure(self._activity)
        self._continue_series(text, error)
        self._pause_s = min(2 * self._pause_s or FIRST_PAUSE_S, PAUSE_MAX_S)
        return self._pause_s * _chance.uniform(0.5, 1)

    def show(self, fault: Fault, text: Optional[str]) -> None:
        """Reports a condition that has already lasted, or its end if the text is None."""
        if text is None:
            self.end(is_certain=True)
        elif self._ends < math.inf or text != self._logged[0]:
            self._reporter.add_failure(self._activity, text, fault.value)
            self._continue_series(text, None)

    def _continue_series(self, text: str, error: Optional[BaseException]) -> None:
        self._ends = math.inf
        if text != self._logged[0] or time.monotonic() >= self._logged[1] + LOG_AGAIN_S:
            self._logged = text, time.monotonic()
            _log.warning("the worker of stage %s is retrying: %s", self._stage, text,
                         exc_info=error)

    def end(self, is_certain: bool) -> None:
        delay_s = 0 if is_certain else DOUBT_S
        self._ends = min(self._ends, time.monotonic() + delay_s)
        self._reporter.end_failures(self._activity, delay_s)


_chance = random.SystemRandom()  # The program's own random numbers must not be disturbed.
