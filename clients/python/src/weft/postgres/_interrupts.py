"""Interrupts a function that exceeds the batch_timeout, as far as Python can.

In the main thread, a signal also ends a blocking system call. Any other thread receives an
asynchronous exception, which arrives only when the thread next runs Python code."""

from __future__ import annotations

import contextlib
import ctypes
import dataclasses
import math
import signal
import threading
import time
from types import FrameType
from typing import Iterator, Optional

from .._batch import Batch
from ._database import Connection
from ._transaction import Function, overdue

AGAIN_S = 2.0  # A careless function may catch the exception, so it is raised repeatedly.
HUNG_S = 5.0  # A call that runs for this long after its deadline cannot be interrupted.
HUNG = ("the function has exceeded the batch_timeout and cannot be interrupted; give its requests "
        "a timeout, and restart the worker")


class _Overdue(KeyboardInterrupt):
    """As a KeyboardInterrupt, it passes `except Exception`, and makes psycopg cancel its query."""


@dataclasses.dataclass
class _Call:
    deadline: float
    interrupted_at: float = -math.inf


def _raise_in(thread: int, kind: Optional[type[BaseException]]) -> None:
    """None withdraws an exception that has not arrived yet."""
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread),
                                               kind and ctypes.py_object(kind))


class Interrupts:
    def __init__(self, function: Function, timeout_s: float) -> None:
        self.function = function if timeout_s == math.inf else self._call
        self.hung: set[int] = set()  # The ids of the threads that cannot be interrupted.
        self._function = function
        self._timeout_s = timeout_s
        self._calls: dict[int, _Call] = {}
        self._lock = threading.Lock()
        self._signal: Optional[int] = None

    @contextlib.contextmanager
    def enabled(self) -> Iterator[None]:
        """In the main thread, takes a real-time signal that the program does not use."""
        if self._timeout_s < math.inf and threading.current_thread() is threading.main_thread():
            self._signal = next((number for number in range(signal.SIGRTMIN + 8, signal.SIGRTMAX)
                                 if signal.getsignal(number) == signal.SIG_DFL), None)
        if self._signal is not None:
            signal.signal(self._signal, self._on_signal)
        try:
            yield
        finally:
            if self._signal is not None:
                signal.signal(self._signal, signal.SIG_DFL)

    def _on_signal(self, number: int, frame: Optional[FrameType]) -> None:
        call = self._calls.get(threading.get_ident())
        if call is not None and time.monotonic() >= call.deadline:
            raise _Overdue

    def _call(self, batch: Batch, connection: Connection) -> object:
        """A function that has caught the interruption may have skipped work, so it fails too."""
        call, thread = _Call(time.monotonic() + self._timeout_s), threading.get_ident()
        try:
            try:
                self._calls[thread] = call
                result = self._function(batch, connection)
            finally:
                self._leave(thread)
        except (_Overdue, Exception):
            self._leave(thread)  # The interruption may have hit the first attempt.
            if call.interrupted_at == -math.inf:
                raise
        if call.interrupted_at > -math.inf:
            raise overdue(self._timeout_s)
        return result

    def _leave(self, thread: int) -> None:
        with self._lock:
            call = self._calls.pop(thread, None)
            if call is not None and call.interrupted_at > -math.inf:
                _raise_in(thread, None)

    def check(self) -> None:
        """Called by the watchdog. A call is hung only after an interruption has had its time, so
        a process that was merely paused has no hung calls."""
        with self._lock:
            now, calls = time.monotonic(), self._calls.copy()
            self.hung = self.hung.intersection(calls)
            for thread, call in calls.items():
                if now < max(call.deadline, call.interrupted_at + AGAIN_S):
                    continue
                if call.interrupted_at >= call.deadline + HUNG_S - AGAIN_S:
                    self.hung = self.hung | {thread}
                call.interrupted_at = now
                if self._signal is not None and thread == threading.main_thread().ident:
                    signal.pthread_kill(thread, self._signal)
                else:
                    _raise_in(thread, _Overdue)
