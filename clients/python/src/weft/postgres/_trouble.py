"""Logs and reports the errors that a worker survives, and chooses the pauses between retries."""

from __future__ import annotations

import logging
import random
import time
from typing import Optional

from .._reporter import Reporter

FIRST_PAUSE_S = 0.1
PAUSE_MAX_S = 2.0
LINGER_S = 2.0  # An error is reported for this long after it has ended, so that it is seen at all.
DOUBT_S = 10.0  # The same, if the operation that failed has not been repeated yet.
LOG_AGAIN_S = 60.0  # An error that recurs with the same text is logged this often.

_log = logging.getLogger("weft")


class Trouble:
    """The failures of one activity. Only one thread may use an object."""

    def __init__(self, reporter: Reporter, activity: str, stage: str) -> None:
        self._reporter = reporter
        self._activity = activity
        self._stage = stage
        self._pause_s = 0.0  # This is 0 unless the activity is failing.
        self._logged = ("", 0.0)

    def add(self, text: str, error: Optional[BaseException] = None) -> float:
        """Returns the pause before the next attempt. It is random, so that workers that have
        deadlocked do not meet again. The traceback of `error` is logged too."""
        self._reporter.add_failure(self._activity, text)
        if text != self._logged[0] or time.monotonic() >= self._logged[1] + LOG_AGAIN_S:
            self._logged = text, time.monotonic()
            _log.warning("the worker of stage %s is retrying: %s", self._stage, text,
                         exc_info=error)
        self._pause_s = min(2 * self._pause_s or FIRST_PAUSE_S, PAUSE_MAX_S)
        return self._pause_s * _chance.uniform(0.5, 1)

    def show(self, text: Optional[str]) -> None:
        """Reports a lasting condition, or its end if the text is None."""
        if text is None:
            self.end(is_certain=True)
        elif not self._pause_s or text != self._logged[0]:
            self.add(text)

    def end(self, is_certain: bool) -> None:
        if self._pause_s:
            self._reporter.end_failures(self._activity, LINGER_S if is_certain else DOUBT_S)
        if is_certain:
            self._pause_s = 0.0


_chance = random.SystemRandom()  # The program's own random numbers must not be disturbed.
