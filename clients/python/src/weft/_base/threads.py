"""Helpers for threads. The lock and the way to wake a thread are safe in signal handlers.

A handler runs between any two bytecodes of the main thread. It would deadlock on the lock inside a
`threading.Event` or `Condition` if the code that it has interrupted holds that lock."""

from __future__ import annotations

import _thread
import collections
import contextlib
import math
import queue
import select
import socket
import sys
import threading
import time
import weakref
from typing import Any, Callable, Optional, TypeVar, cast

_Argument = TypeVar("_Argument")
_Result = TypeVar("_Result")


def overlap(first: Callable[[], None], second: Callable[[], None]) -> None:
    """Runs two blocking calls at the same time, and returns or raises when both have ended."""
    errors: queue.SimpleQueue[Optional[BaseException]] = queue.SimpleQueue()

    def run_first() -> None:
        try:
            first()
            errors.put(None)
        except BaseException as failure:
            errors.put(failure)

    try:
        _thread.start_new_thread(run_first, ())  # A `Thread` would wait until it has started.
    except RuntimeError:
        run_first()
    try:
        second()
    finally:
        error = errors.get()
    if error is not None:
        raise error


class OverlapIfSlow:
    """Runs a recurring pair of blocking calls, which overlap only while the first call is slow.
    Starting a thread and passing the interpreter's lock to it costs more than a quick call."""

    QUICK_S = 0.001
    SLOW_S = 0.005  # A single call of this length makes the next pair overlap.

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        # The shortest of these times is the most accurate, because each may include waits for the
        # interpreter's lock or for a processor.
        self._recent_s = collections.deque([math.inf], maxlen=16)

    def run(self, first: Callable[[], None], second: Callable[[], None]) -> None:
        def time_first() -> None:
            began = self._clock()
            first()
            self._recent_s.append(self._clock() - began)

        if min(self._recent_s) < self.QUICK_S and self._recent_s[-1] < self.SLOW_S:
            time_first()
            second()
        else:
            overlap(time_first, second)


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


class PollWakeup:
    """Lets any thread end another thread's `poll`, which must include this object."""

    def __init__(self) -> None:
        self._reader, self._writer = socket.socketpair()
        for end in self._reader, self._writer:
            end.setblocking(False)
            weakref.finalize(self, end.close).atexit = False

    def fileno(self) -> int:
        return self._reader.fileno()

    def notify(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self._writer.send(b"!", socket.MSG_NOSIGNAL)

    def wait(self, poll: select.poll, seconds: float) -> None:
        timeout_ms = None if seconds == math.inf else math.ceil(max(seconds, 0) * 1000)
        if self.fileno() in dict(poll.poll(timeout_ms)):
            self._reader.recv(4096)


class Lock:
    """A lock that an exception from a signal handler cannot leave locked, as it can with a `with`
    statement. The thread that holds the lock may enter it again, as a handler or callback does."""

    def __init__(self, on_reentry: Callable[[], None] = lambda: None) -> None:
        self.inner = cast(Any, threading.RLock())
        self._on_reentry = on_reentry
        # Returns True if the calling thread holds the lock.
        self.is_owned: Callable[[], bool] = self.inner._is_owned

    def call(self, function: Callable[[_Argument], _Result], argument: _Argument,
             deadline: float = math.inf) -> _Result:
        """Calls the function with the lock held. Raises Locked at the deadline."""
        lock = self.inner
        if self.is_owned():
            self._on_reentry()
            return function(argument)
        try:
            if deadline == math.inf:
                lock.acquire()
            elif not lock.acquire(False) and not lock.acquire(
                    timeout=min(max(deadline - time.monotonic(), 0), threading.TIMEOUT_MAX)):
                raise Locked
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


def uncaught_exception() -> Exception | None:
    """Returns the exception that is ending the program, if there is one."""
    error = getattr(sys, "last_value", None)
    is_interactive = hasattr(sys, "ps1")  # An interactive interpreter survives its exceptions.
    return error if isinstance(error, Exception) and not is_interactive else None
