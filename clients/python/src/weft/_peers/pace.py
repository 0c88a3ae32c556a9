"""The pacing windows of a sender, which limit how much data it may queue at the receiver.
clients/c/peers/peer_pace.h explains the rules and the fields, and a test keeps the two versions
equal."""

from __future__ import annotations

from typing import NamedTuple

PERIOD_MS = 100
START_BYTES = 16 << 10  # The initial pacing window, divided equally among the peers.
WINDOW_MAX = 64 << 20

_TARGET_MS = 400
_FIXED_TIMES = 3
_PROBE_PERIODS = 8


class Period(NamedTuple):
    worked_ms: int
    taken: int


def _find_fixed_ms(a: Period, b: Period) -> int:
    ms = (a.worked_ms * b.taken - b.worked_ms * a.taken) // (b.taken - a.taken)
    return min(max(ms, 0), a.worked_ms, b.worked_ms)


class Cost:
    def __init__(self) -> None:
        self._fixed_ms, self._earlier, self._age = 0, Period(0, 0), 0

    def target_ms(self, period: Period, can_double: bool) -> int:
        fewer, more = sorted((self._earlier.taken, period.taken))
        self._age += 1
        if fewer and 4 * more >= 7 * fewer:
            self._fixed_ms = _find_fixed_ms(self._earlier, period)
            self._earlier, self._age = period, 0
        elif not fewer or self._age >= _PROBE_PERIODS:
            steady_ms = period.worked_ms // _FIXED_TIMES
            self._fixed_ms = max(self._fixed_ms, 2 * steady_ms) if can_double else steady_ms // 2
            self._earlier, self._age = period, 0
        return max(_TARGET_MS, _FIXED_TIMES * min(self._fixed_ms, period.worked_ms))


class Pace:
    def __init__(self, window: int) -> None:
        self.window = window
        self.limit = 0
        self.period_start = 0

    def grow(self, taken: int) -> None:
        size = 2 * (taken - self.period_start)
        if size > self.window:
            self.window = min(size, WINDOW_MAX)

    def resize(self, taken: int, period: Period, senders: int, target_ms: int,
               is_held: bool) -> None:
        share = 7 * senders * (taken - self.period_start) + period.taken
        divisor = 8 * senders * period.worked_ms
        parts = 2 if is_held else max(senders, 2)
        scaled = self.window * min(target_ms, period.worked_ms) // period.worked_ms
        least = scaled * (parts - 1) // parts
        self.window = min(max((share * target_ms + divisor // 2) // divisor, least, 1), WINDOW_MAX)

    def is_outdated(self, taken: int) -> bool:
        return not self.window - self.window // 4 <= self.limit - taken <= 4 * self.window
