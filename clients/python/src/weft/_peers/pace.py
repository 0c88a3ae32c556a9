"""The pacing window of one sender, which limits how much data it may queue at the receiver.
clients/c/peers/peer_pace.h explains the rules and the fields, and a test keeps the two versions
equal."""

from __future__ import annotations

PERIOD_MS = 200
START_BYTES = 16 << 10  # The initial pacing window, divided equally among the peers.

_WINDOW_MAX_BYTES = 64 << 20


class Pace:
    def __init__(self, window_bytes: int) -> None:
        self.window_bytes = window_bytes
        self.limit = 0
        self.period_start = 0

    def grow(self, taken: int) -> None:
        size = 2 * (taken - self.period_start)
        if size > self.window_bytes:
            self.window_bytes = min(size, _WINDOW_MAX_BYTES)

    def resize(self, taken: int, worked_ms: int, mean_bytes: int) -> None:
        share = (7 * (taken - self.period_start) + mean_bytes) // 8
        self.window_bytes = min(max(2 * share * PERIOD_MS // worked_ms, 1), _WINDOW_MAX_BYTES)
        self.period_start = taken

    def is_outdated(self, taken: int) -> bool:
        window = self.window_bytes
        return window > 0 and abs(taken + window - self.limit) > window // 4
