"""An object of the C library, for whose descriptor threads and tasks wait.

The blocking client and the asyncio client share their operations, which are generators of *steps*.
Such a generator yields a connection whenever it has to wait for one, or None to pause briefly. A
client may abandon it at any yield, as after a timeout, and the next call resumes the operation."""

from __future__ import annotations

import errno
import os
import select
from typing import Any, Callable, Generator, Generic, Optional, Protocol, TypeVar

from .. import _native
from .._protocol import Mark, NoNodeError, Outcome, WeftError
from .processes import left_to_parent

PAUSE_S = 0.02  # The length of the pause when steps yield None.
_STATES = {_native.COMMITTED: "committed", _native.ABORTED: "aborted", _native.UNKNOWN: "unknown"}


class Native(Protocol):
    """An object of the extension. Its descriptor must stay open until `close`."""

    def poll(self) -> tuple[int, int]:
        """Returns the descriptor, and the events to wait for."""

    def close(self) -> None:
        """Frees the C object. It may be called again, and in a forked child."""


_Native = TypeVar("_Native", bound=Native)


def error_of(kind: int, text: str) -> WeftError:
    """Returns the exception for an errno of the C library, other than the failure of a stream."""
    return NoNodeError(text) if kind in (errno.ECONNREFUSED, errno.ENOMEM) else WeftError(text)


def report_event(on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]],
                 kind: int, checkpoint: int, epoch: int, records: int, text: bytes) -> None:
    """Passes a mark or an outcome to the program, and ignores other events."""
    if kind == _native.MARK and on_mark is not None:
        on_mark(Mark(checkpoint, epoch, records))
    elif kind in _STATES and on_outcome is not None:
        on_outcome(Outcome(checkpoint, epoch, _STATES[kind], text.decode(errors="replace")))


class Connection(Generic[_Native]):
    """`waiters` holds a wake-up function for each thread or task that is waiting for the socket.
    The object is freed only after the last waiter has left, because its descriptor could otherwise
    be reused for another file during a wait."""

    is_closed = False
    is_inherited = False
    # A signal handler has used the object, and may have done what the interrupted call waits for.
    was_reentered = False

    def __init__(self, native: _Native) -> None:
        self.native = native
        self.waiters: set[Callable[[], None]] = set()
        self._descriptor = native.poll()[0]
        self._pid = os.getpid()
        left_to_parent.add(self)

    def fileno(self) -> int:
        return self._descriptor

    @property
    def can_send(self) -> bool:
        return bool(self.native.poll()[1] & select.POLLOUT)

    def wake(self) -> None:
        for waiter in list(self.waiters):
            waiter()

    def stop_waiting(self, waiter: Callable[[], None]) -> None:
        self.waiters.discard(waiter)
        if self.is_closed and not self.waiters:
            self.native.close()

    def close(self) -> None:
        """Ends all waits. A second call completes a call that was interrupted."""
        if self._pid != os.getpid():
            self.leave_to_parent()
            return

        def closing() -> None:
            """Keeps the descriptor open while it is shut down."""

        was_closed, self.is_closed = self.is_closed, True
        try:
            self.waiters.add(closing)
            if not was_closed and len(self.waiters) > 1:
                _native.shut_down(self._descriptor)
            self.wake()
        finally:
            self.stop_waiting(closing)

    def leave_to_parent(self) -> None:
        self.is_closed = self.is_inherited = True
        self.native.close()


_Result = TypeVar("_Result")
Steps = Generator[Optional[Connection[Any]], None, _Result]
