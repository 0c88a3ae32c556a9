"""The base class of the blocking sources and sinks."""

from __future__ import annotations

from typing import (
    Callable,
    Optional,
    TypeVar,
)

from .._base.threads import Lock, Locked
from .._streams import steps as _steps
from .blocking import run
from .link import BoundToProcess
from .steps import Steps

_Result = TypeVar("_Result")


class LockedStream(BoundToProcess):
    """Lets one thread at a time use a stream."""

    def __init__(self, steps: _steps.Attached) -> None:
        self._attached = steps
        self._lock = Lock(steps.note_reentry)

    def _timeout_message(self) -> str:
        return f"timed out: {self._attached.waits_for}"

    def _do(self, steps: Callable[[], Optional[Steps[_Result]]],
            deadline: float) -> Optional[_Result]:
        # Check for a fork first, because no thread would release the lock in a child.
        self._attached.check()

        def perform(_: None) -> Optional[_Result]:
            waiting = steps()
            return None if waiting is None else run(waiting, deadline, self._timeout_message)

        try:
            return self._lock.call(perform, None, deadline)
        except Locked:
            raise TimeoutError(self._timeout_message()) from None
