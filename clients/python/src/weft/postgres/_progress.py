"""Measures how many records wait, and how fast they are stored and processed.

Counting the records of large batches would cost more than many functions do, so their number is
estimated from the size of the first ones."""

from __future__ import annotations

import collections
import datetime
import time
from typing import Callable, Optional, Sequence

from .._native import skip_records
from ._database import Session

SAMPLE_BYTES = 8192
WINDOW_S = 10.0  # A rate is the mean over this time.
# Returns the processed bytes of the oldest batches from an epoch on, and samples of their records.
SAMPLE = f"""
    SELECT coalesce(sum(next_byte + coalesce((
            SELECT sum(octet_length(records)) FROM weft_batches p WHERE p.part < b.next_part
            AND (stage, epoch, cut, attachment) = (b.stage, b.epoch, b.cut, b.attachment)), 0)), 0),
        array_agg(substr(records, 1, {SAMPLE_BYTES}))
    FROM (SELECT * FROM weft_batches WHERE stage = %s AND epoch >= {{epoch}} AND part = 0
          ORDER BY epoch LIMIT 16) b"""


def poll_pause(waited_s: float) -> float:
    """Returns the pause before the next look at the progress of other workers. The pauses grow, so
    that a long wait costs little."""
    return min(0.002 + waited_s / 16, 0.1)


def estimate_records(size: int, samples: Optional[Sequence[bytes]]) -> int:
    """Returns the number of records in `size` bytes. Each sample begins with an encoded record."""
    records = sampled = 0
    for sample in samples or ():
        end, count = skip_records(sample, 0, SAMPLE_BYTES, SAMPLE_BYTES)
        records, sampled = records + count, sampled + end
    return max(round(size * records / sampled), 1) if sampled else 0


class Rate:
    """The recent rate of a counter that begins at 0."""

    def __init__(self) -> None:
        self._samples = collections.deque([(time.monotonic(), 0)])

    def per_minute(self, total: int) -> int:
        now, samples = time.monotonic(), self._samples
        samples.append((now, total))
        while samples[1][0] <= now - WINDOW_S:
            samples.popleft()
        return round(60 * (total - samples[0][1]) / max(now - samples[0][0], 1))


class Countdown:
    """Shows how many records remain up to an epoch. Counting takes at most 10% of the time."""

    def __init__(self, session: Session, stage: str, show: Callable[[str], None]) -> None:
        self._session, self._stage, self._show = session, stage, show
        self._rate = Rate()
        self._initial = 0
        self._due = 0.0

    def update(self, first_epoch: int, last_epoch: int) -> None:
        began, session = time.monotonic(), self._session
        if began < self._due:
            return
        where = "WHERE stage = %s AND epoch BETWEEN %s AND %s"
        values = self._stage, first_epoch, last_epoch
        (size,) = session.fetch(
            f"SELECT sum(octet_length(records)) FROM weft_batches {where}", values)
        sample = SAMPLE.format(epoch="%s")
        processed, samples = session.fetch(sample, values[:2]) if size else (0, None)
        left = estimate_records((size or 0) - int(processed), samples)
        left += session.fetch(f"SELECT count(*) FROM weft_queue {where}", values)[0]
        self._initial = self._initial or left
        rate = max(self._rate.per_minute(self._initial - left) / 60, 0)
        end = f", ends in about {datetime.timedelta(seconds=round(left / rate))}" if rate else ""
        self._show(f"records left: {left:,}{' (est.)' if size else ''}, {rate:,.1f}/s{end}")
        self._due = began + max(1, 10 * (time.monotonic() - began))
