"""Helpers for threads. The lock and the way to wake a thread are safe in signal handlers.

A handler runs between any two bytecodes of the main thread. It would deadlock on the lock inside a
`threading.Event` or `Condition` if the code that it has interrupted holds that lock."""

from __future__ import annotations

import atexit
import contextlib
import math
import os
import queue
import sys
import threading
import time
import weakref
from typing import Any, Callable, TypeVar, cast

_Argument = TypeVar("_Argument")
_Result = TypeVar("_Result")


def start_daemon(function: Callable[..., None], *arguments: object) -> None:
    """Raises RuntimeError if there are too many threads, or if the program is exiting."""
    if sys.is_finalizing():  # Before Python 3.12, start() would wait forever.
        raise RuntimeError("cannot start a thread, because the program is exiting")
    threading.Thread(target=function, args=arguments, name="weft", daemon=True).start()


class Wakeup:
    """Any thread may call `notify`, but only one may wait."""

    # The kernel may deliver a signal to any thread, but its Python handler runs only when the main
    # thread is awake. A wait therefore never sleeps for longer than this at a time.
    SLEEP_MAX_S = 0.5

    def __init__(self) -> None:
        self._queue: queue.SimpleQueue[None] = queue.SimpleQueue()

    def notify(self) -> None:
        """Ends the current wait, or else the next one."""
        if self._queue.empty():
            self._queue.put(None)

    def wait(self, seconds: float = math.inf) -> None:
        """`SimpleQueue.get` blocks forever if its timeout expires while it is taking the queue's
        internal lock. A call that does not block leaves that lock taken, so it comes first."""
        while True:
            with contextlib.suppress(queue.Empty):
                return self._queue.get_nowait()
            if seconds <= 0:
                return
            began = time.monotonic()
            with contextlib.suppress(queue.Empty):
                return self._queue.get(timeout=min(seconds, self.SLEEP_MAX_S))
            seconds -= time.monotonic() - began


class Lock:
    """A lock that an exception from a signal handler cannot leave locked, as it can with a `with`
    statement. The thread that holds the lock may enter it again, as a handler or callback does.

    At exit, Python stops daemon threads wherever they are, and then runs `__del__` methods, which
    may need the lock. A source's reading thread therefore holds `gate` whenever it uses the lock,
    and the exiting thread takes the gate before Python stops it. A daemon thread of the program can
    still abandon the lock. Nobody may then take over its work, because it may have written to a
    socket without recording that."""

    def __init__(self, on_reentry: Callable[[], None] = lambda: None) -> None:
        self.inner = cast(Any, threading.RLock())
        self._on_reentry = on_reentry
        # Returns True if the calling thread holds the lock.
        self.is_owned: Callable[[], bool] = self.inner._is_owned
        self.gate = threading.Lock()
        _locks.add(weakref.ref(self, _locks.discard))

    def wait(self, deadline: float = math.inf) -> None:
        """Acquires `inner` after an attempt without blocking has failed."""
        if sys.is_finalizing():
            raise Abandoned("the program is exiting, and Python has stopped a daemon thread that "
                            "was using this object; end that thread before the program exits")
        if not self.inner.acquire(timeout=_lock_timeout(deadline)):
            raise Locked

    def call(self, function: Callable[[_Argument], _Result], argument: _Argument,
             deadline: float = math.inf) -> _Result:
        """Calls the function with the lock held. Raises Locked at the deadline."""
        lock = self.inner
        if self.is_owned():
            self._on_reentry()
            return function(argument)
        try:
            if not lock.acquire(False):
                self.wait(deadline)
            result = function(argument)
            lock.release()
        except BaseException:
            # A second signal could arrive in any call before this one, and leave the lock held.
            try:
                lock.release()
            except RuntimeError:
                pass  # This thread does not hold the lock.
            raise
        return result


class Locked(Exception):
    """Another thread holds the lock."""


class Abandoned(RuntimeError):
    """The thread that holds the lock will never run again."""


def _lock_timeout(deadline: float) -> float:
    if deadline == math.inf:
        return -1
    return min(max(deadline - time.monotonic(), 0), threading.TIMEOUT_MAX)


class _GateCloser:
    """Takes the gates of all locks when `atexit` discards its arguments. That happens after the
    last exit function, so all exit functions can rely on the background threads."""

    WAIT_S = 2.0  # A background thread may be blocked in a callback, or by a daemon thread.

    def __del__(self) -> None:
        deadline = time.monotonic() + self.WAIT_S
        for reference in _locks.copy():
            if lock := reference():
                lock.gate.acquire(timeout=_lock_timeout(deadline))


# Unlike a WeakSet, this set can be copied while another thread adds to it.
_locks: set[weakref.ref[Lock]] = set()
os.register_at_fork(after_in_child=_locks.clear)
atexit.register(lambda _: None, _GateCloser())


def uncaught_exception() -> Exception | None:
    """Returns the exception that is ending the program, if there is one."""
    error = getattr(sys, "last_value", None)
    is_interactive = hasattr(sys, "ps1")  # An interactive interpreter survives its exceptions.
    return error if isinstance(error, Exception) and not is_interactive else None
