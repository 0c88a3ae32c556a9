"""A thread that notices when a worker is too slow for its node, or waits for a lock.

The node evicts a sink that needs about seven seconds for a mark, and the sources then send their
records again. If that happens for every mark, the stage makes no progress, so the cause must be
reported. The sink's thread cannot report it, because that thread is blocked at the time."""

from __future__ import annotations

import threading
import time
from typing import Callable, Optional

from .._base.threads import Wakeup
from ._inbox import Inbox
from ._trouble import Fault, Reporter, Trouble

TICK_S = 0.2
SLOW_S = 5.0
_CONSEQUENCE = "after about 7 s, the node evicts the worker and its records are sent again"


class Watchdog:
    def __init__(self, stage: str, reporter: Reporter, inbox: Inbox,
                 on_tick: Callable[[], None]) -> None:
        self._inbox = inbox
        self._session = inbox.session
        self._on_tick = on_tick
        self._stalls = Trouble(reporter)
        self._waits = Trouble(reporter)
        self._locks = Trouble(reporter)
        self._wakeup = Wakeup()
        self._is_stopped = False

    def start(self) -> None:
        threading.Thread(target=self._run, name="weft-watchdog", daemon=True).start()

    def stop(self) -> None:
        self._is_stopped = True
        self._wakeup.notify()

    def _run(self) -> None:
        ticked_at = time.monotonic()
        explained: Optional[float] = None  # Identifies the statement whose delay has been reported.
        while not self._is_stopped:
            self._on_tick()
            self._wakeup.wait(TICK_S)
            now, busy_since = time.monotonic(), self._session.busy_since
            if now - ticked_at >= SLOW_S:
                self._stalls.show(
                    Fault.STATED, f"the worker's threads could not run for {now - ticked_at:.0f} s"
                    ", because its function held Python's global interpreter lock or its process "
                    f"was paused; {_CONSEQUENCE}; run long computations in another process")
                self._stalls.end(is_certain=False)
                explained = busy_since
            if busy_since is None or now - busy_since < SLOW_S:
                self._waits.end(is_certain=False)
            elif busy_since != explained:
                self._waits.show(Fault.DATABASE, f"{self._session.database.name} needs more than "
                                 f"{SLOW_S:.0f} s to answer; {_CONSEQUENCE}")
                explained = busy_since
            self._report_lock_wait()
            ticked_at = now

    def _report_lock_wait(self) -> None:
        holder = self._inbox.lock_waits.long_holder()
        self._locks.show(Fault.LOCK, None if holder is None else
                         f"the function is waiting for a lock behind PostgreSQL process {holder}"
                         ", which you can look up in pg_stat_activity")
