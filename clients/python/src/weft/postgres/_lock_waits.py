"""Notices when a call of the function waits for a lock in the database.

The calling thread is blocked at that time, so it only registers its call. The sink's thread asks
the server about the registered calls, and the watchdog reports a long wait. The picker reports
many short waits."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from typing import Callable, Iterator, Optional, Sequence

UNWATCHED_S = 1.0  # A shorter call is not worth the query that looks for its lock waits.
LONG_WAIT_S = 3.0  # Shorter waits for one lock are normal.
# A lock is contended if this share of the calls is blocked, in the mean of the recent updates.
CONTENDED_SHARE, RECENT_UPDATES = 1 / 3, 8


@dataclasses.dataclass(eq=False)
class Watch:
    pid: int  # The server's process for the call.
    begins: float
    was_blocked: bool = False
    holder: int = 0  # The server's process that blocks the call at present, or 0.
    since: float = 0.0


class LockWaits:
    def __init__(self) -> None:
        self.is_watching_all = False  # Short calls are watched too.
        self._watches: set[Watch] = set()
        self._blocked_share = 0.0

    @contextlib.contextmanager
    def watching(self, pid: int, at_once: bool) -> Iterator[Watch]:
        watch = Watch(pid, time.monotonic() + (0 if at_once else UNWATCHED_S))
        self._watches.add(watch)
        try:
            yield watch
        finally:
            self._watches.discard(watch)

    def update(self, find_holders: Callable[[list[int]], Sequence[int]]) -> None:
        """`find_holders` returns a blocking process, or 0, for each of the given processes."""
        now = time.monotonic()
        watches = [watch for watch in self._watches.copy()
                   if self.is_watching_all or now >= watch.begins]
        holders = find_holders([watch.pid for watch in watches]) if watches else []
        for watch, holder in zip(watches, holders):
            watch.was_blocked |= holder != 0
            if holder != watch.holder:
                watch.since, watch.holder = now, holder
        share = sum(map(bool, holders)) / max(len(holders), 1)
        self._blocked_share += (share - self._blocked_share) / RECENT_UPDATES
        if not self.is_watching_all or self.long_holder() is not None:
            self._blocked_share = 0.0

    @property
    def is_contended(self) -> bool:
        """Many calls wait for locks, although no single wait is long."""
        return self._blocked_share >= CONTENDED_SHARE

    def long_holder(self) -> Optional[int]:
        """Returns a process that has been blocking a call for long."""
        return min((watch.holder for watch in self._watches.copy()
                    if watch.holder and time.monotonic() - watch.since >= LONG_WAIT_S),
                   default=None)
