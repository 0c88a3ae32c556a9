"""Chooses how much the next call of the function gets, and whether it runs alone.

After a failure, the next call gets half as many records, and successes double that number again.
A long backlog of small batches is processed several batches at a time, but only while that is
quicker than processing each epoch with all workers. Times are monotonic seconds."""

from __future__ import annotations

import math

RECORDS_MAX = 1 << 30  # No part has this many records.
ALONE_S, ALONE_MAX_S = 30.0, 600.0  # How long calls exclude each other after a deadlock.
MERGED_MIN, MERGED_MAX = 16, 512  # The number of further batches in one call.
QUICK_S = 0.25  # A call that takes longer gains little from further batches.


class Pace:
    def __init__(self, max_records: int) -> None:
        self.records = self._max_records = max_records
        self.call_s = 0.0  # The moving average of the successful calls with one batch.
        self.alone_until = -math.inf
        self._alone_s = 0.0
        self._failed_s = 0.0  # The duration of the latest failed call.
        self._grow_at = -math.inf
        self._merged = MERGED_MIN
        self._merge_at = -math.inf

    def further_batches(self, now: float) -> int:
        """Returns how many more batches of a long backlog the next call may get."""
        is_quick = 0 < self.call_s < QUICK_S
        return min(self._merged, self.records - 1) if is_quick and now >= self._merge_at else 0

    def fail(self, now: float, took_s: float, records: int) -> None:
        self.records = max(records // 2, 1)
        self._failed_s, self._grow_at = took_s, now + 4 * took_s

    def succeed(self, now: float, took_s: float, merged_epochs: int) -> None:
        """A call of twice the size may run into the same time limit as the failed call, so that is
        tried only rarely. `merged_epochs` is 0 unless further batches were sought."""
        if 3 * took_s < self._failed_s or now >= self._grow_at:
            self.records = min(2 * self.records, self._max_records)
        if merged_epochs == 0:
            self.call_s = (self.call_s + took_s) / 2 if self.call_s else took_s
        elif merged_epochs == 1 or took_s > merged_epochs * self.call_s:
            self.stop_merging(now, took_s)
        elif took_s < QUICK_S:
            self._merged = min(2 * self._merged, MERGED_MAX)

    def stop_merging(self, now: float, took_s: float) -> None:
        """The pause keeps the time that is wasted on such attempts small."""
        self._merged, self._merge_at = MERGED_MIN, now + 50 * took_s

    def deadlock(self, now: float) -> None:
        """The period doubles if the deadlocks return soon after it."""
        is_repeated = now < self.alone_until + ALONE_S
        self._alone_s = min(2 * self._alone_s, ALONE_MAX_S) if is_repeated else ALONE_S
        self.alone_until = now + self._alone_s
