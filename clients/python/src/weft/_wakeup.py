"""A way to wake a thread that is safe in signal handlers.

A handler runs between any two bytecodes of the main thread. It would deadlock on the lock inside a
`threading.Event` or `Condition` if the code that it has interrupted holds that lock."""

from __future__ import annotations

import contextlib
import math
import queue


class Wakeup:
    """Any thread may call `notify`, but only one may wait."""

    def __init__(self) -> None:
        self._queue: queue.SimpleQueue[None] = queue.SimpleQueue()

    def notify(self) -> None:
        """Ends the current wait, or else the next one."""
        if self._queue.empty():
            self._queue.put(None)

    def wait(self, seconds: float = math.inf) -> None:
        with contextlib.suppress(queue.Empty):
            self._queue.get(timeout=None if seconds == math.inf else max(seconds, 0))
