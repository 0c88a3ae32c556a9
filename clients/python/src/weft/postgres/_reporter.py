"""Passes a worker's progress and failures to the C library, whose thread reports them."""

from __future__ import annotations

import collections
import itertools
import json
import time
from typing import Any, Callable

from .. import _native
from ._inbox import Inbox

FLUSH_S = 1.0
ERROR_BYTES = 1023  # The node keeps only the beginning of an error.
_FATAL = 0  # The activity of the error that ends the worker.


def encode(text: str) -> bytes:
    whole = text.replace("\0", "\\x00").encode(errors="replace")
    return whole[:ERROR_BYTES].decode(errors="ignore").encode()


class Reporter:
    """Any thread may use this object."""

    def __init__(self, storage: _native.Storage, inbox: Inbox,
                 progress: Callable[[int], dict[str, Any]]) -> None:
        """`progress` receives the number of committed records, and returns further fields."""
        self._storage = storage
        self._inbox = inbox
        self._progress = progress
        self._records = 0  # The committed records, as of the previous update.
        self.has_finished_batch = False  # The next update passes this on.
        self._activities: dict[str, int] = collections.defaultdict(itertools.count(1).__next__)

    def update(self) -> None:
        """Sets the figures of the following reports."""
        inbox, backlog = self._inbox, self._inbox.backlog
        fields, figures = self._progress(self._records), (-1, 0, 0)
        if backlog is not None:
            age_s = max(time.monotonic() - backlog.oldest, 0)
            figures = backlog.batches, backlog.size, int(1000 * age_s)
            fields["failed_records"] = backlog.failed
        self._records = self._storage.report(
            encode(inbox.session.database.name), inbox.worker, inbox.destination, *figures,
            json.dumps(fields, ensure_ascii=False).encode(errors="replace"),
            self.has_finished_batch)

    def fail(self, text: str) -> None:
        """Reports the error that ends the worker. Later errors are only its consequences."""
        self.update()
        self._storage.add_failure(_FATAL, encode(text))

    def add_failure(self, activity: str, text: str, fault: str) -> None:
        """Counts a failure, and reports its text until `end_failures` is called."""
        self.update()
        self._storage.add_failure(self._activities[activity], encode(text), fault)

    def count_failure(self, activity: str) -> None:
        """Counts a failure that holds nothing up."""
        self._storage.add_failure(self._activities[activity])

    def end_failures(self, activity: str, delay_s: float) -> None:
        """Ends the series of failures after a delay, unless there is another failure by then."""
        self._storage.end_failures(self._activities[activity], int(1000 * delay_s))

    def flush(self) -> None:
        """Waits briefly until the node knows of all failures, because the process may crash."""
        until = time.monotonic() + FLUSH_S
        while not self._storage.flush_failures() and time.monotonic() < until:
            time.sleep(FLUSH_S / 20)

    def stop(self, is_final: bool) -> None:
        self.update()
        self._storage.stop_reports(is_final)
