"""Adaptive batching: chooses how many records the next call gets, and whether it runs alone.

Calls begin with one record, and grow until they take about a second. Their size is measured in
bytes, because counting records would cost more than many functions do. After a failure, the next
call gets half as many records, and successes double that number again.

Waiting batches are merged into one call, but only while that is quicker than processing each epoch
with all workers. Times are monotonic seconds."""

from __future__ import annotations

import dataclasses
import math
from typing import NamedTuple

RECORDS_MAX = 1 << 30  # No part has this many records.
FIRST_BYTES = 1  # A call always gets at least one record.
CALL_S = 1.0
SMALL_BYTES = 2048  # Smaller calls say too little about the cost of a record.
GROWTH_MAX = 64
SLACK = 1.5  # A call may exceed its limit by this factor, rather than leave a small rest.
ALONE_S, ALONE_MAX_S = 30.0, 600.0  # How long calls exclude each other after a deadlock.
# After a merge that did not help, merging pauses for this multiple of its duration.
BACKOFF_MIN, BACKOFF_MAX = 2, 128
KEYS_MAX = 10_000  # KeyPace forgets the oldest limit when it has this many.
KEY_PAUSE_S = 1.0  # The pause of a key after a failed call (weft_next_attempt).


class Success(NamedTuple):
    took_s: float
    size: int
    is_single: bool  # The call had one record.
    is_full: bool  # Only the limit on its size has kept the call from getting more.
    merged_epochs: int  # This is 0 unless further batches were sought.
    is_capped: bool = False  # The call has merged as many batches as it was allowed to.


class Pace:
    def __init__(self, max_records: int) -> None:
        self.records = self._max_records = max_records
        self.size = FIRST_BYTES
        self.batches = RECORDS_MAX  # The most batches that the next call may merge.
        self.is_cautious = False  # A call that was too large may have killed the previous worker.
        self.alone_until = -math.inf
        self._alone_s = 0.0
        self._fixed_s = math.inf  # The estimated part of a call that does not depend on its size.
        self._call_s = 0.0  # The moving average of the successful calls with one batch.
        self._failed_s = 0.0  # The duration of the latest failed call.
        self._grow_at = self._merge_at = -math.inf
        self._backoff = BACKOFF_MIN

    def may_merge(self, now: float) -> bool:
        return self._call_s > 0 and self.records > 1 and now >= self._merge_at

    def fail(self, now: float, took_s: float, records: int) -> None:
        self.records = max(records // 2, 1)
        self._failed_s, self._grow_at = took_s, now + 4 * took_s

    def succeed(self, now: float, call: Success) -> None:
        """A call of twice the size may run into the same time limit as the failed call, so that is
        tried only rarely."""
        if 3 * call.took_s < self._failed_s or now >= self._grow_at:
            self.records = min(2 * self.records, self._max_records)
        is_growing = self._resize(call)
        if call.is_capped:
            self.batches *= 2
        if call.merged_epochs == 0:
            self._call_s = (self._call_s + call.took_s) / 2 if self._call_s else call.took_s
        elif call.merged_epochs > 1 and call.took_s < call.merged_epochs * self._call_s:
            self._backoff = BACKOFF_MIN
        elif not is_growing and not call.is_capped:
            self._stop_merging(now, call.took_s)

    def _resize(self, call: Success) -> bool:
        """Returns True if the next call may be at least twice as large.

        A function with a high fixed cost may spend as much again on its records. Its calls also
        grow faster, because each step takes long."""
        self._fixed_s = call.took_s if call.is_single else min(self._fixed_s, call.took_s)
        budget_s = max(CALL_S - self._fixed_s, self._fixed_s)
        growth = 8 if self._fixed_s > CALL_S / 5 and not call.is_single else 2
        if call.size >= SMALL_BYTES and not self.is_cautious:
            growth = max(growth, min(int(CALL_S / call.took_s), GROWTH_MAX))
        factor = min(budget_s / max(call.took_s - self._fixed_s, 1e-6), growth)
        if factor < 1 / SLACK:
            self.size = max(int(call.size * factor), 1)
        elif call.is_full:
            self.size = max(self.size, int(call.size * factor))
        return call.is_full and factor >= 2

    def fail_merged(self, now: float, took_s: float, batches: int) -> None:
        """Almost every large merge of a backlog may contain a bad record. The next call therefore
        tries fewer batches. Merging pauses only if even two have failed, or if failing is slow."""
        self.batches = max(batches // 4, 2)
        if batches == 2 or took_s > 2 * CALL_S:
            self._stop_merging(now, took_s)

    def _stop_merging(self, now: float, took_s: float) -> None:
        """The pause keeps the time that is wasted on such attempts small."""
        self._merge_at = now + self._backoff * took_s
        self._backoff = min(4 * self._backoff, BACKOFF_MAX)

    def deadlock(self, now: float) -> None:
        """The period doubles if the deadlocks return soon after it."""
        is_repeated = now < self.alone_until + ALONE_S
        self._alone_s = min(2 * self._alone_s, ALONE_MAX_S) if is_repeated else ALONE_S
        self.alone_until = now + self._alone_s


@dataclasses.dataclass
class _KeyLimit:
    records: int
    grow_at: float = -math.inf
    has_failed: bool = True  # The key's latest first attempt has failed.


class KeyPace:
    """Chooses how many records a first attempt gets, for a worker with `key`.

    A key's calls are halved only from the second failure in a row, because an unreliable service
    fails calls of any size. They grow so rarely that failures take a fifth of the key's time."""

    def __init__(self, max_records: int) -> None:
        self._max_records = max_records
        self._limits: dict[str, _KeyLimit] = {}

    def records(self, key: str) -> int:
        return self._limits[key].records if key in self._limits else self._max_records

    def fail(self, now: float, key: str, took_s: float, records: int) -> None:
        limit = self._limits.get(key)
        if limit is None:
            if len(self._limits) >= KEYS_MAX:
                del self._limits[next(iter(self._limits))]
            self._limits[key] = _KeyLimit(self._max_records)
            return
        if limit.has_failed:
            limit.records = max(records // 2, 1)
            limit.grow_at = now + 8 * (took_s + KEY_PAUSE_S)
        limit.has_failed = True

    def succeed(self, now: float, key: str, records: int) -> None:
        limit = self._limits.get(key)
        if limit is None:
            return
        limit.has_failed = False
        if now >= limit.grow_at and records >= limit.records:
            limit.records *= 2
        if limit.records >= self._max_records:
            del self._limits[key]
