"""Interrupts a function that exceeds the batch_timeout, as far as Python can.

In the main thread, a signal also ends a blocking system call. Any other thread receives an
asynchronous exception, which arrives only when the thread next runs Python code. Under
gevent, the exception is thrown into the waiting greenlet.

A call is never interrupted at an arbitrary place inside `logging`, where that could leave a lock
held. It is interrupted at its next message instead, before that message takes any lock."""

from __future__ import annotations

import contextlib
import ctypes
import dataclasses
import logging
import math
import os
import select
import signal
import sys
import threading
import time
from types import FrameType
from typing import Any, Iterator, Optional

from .._base.threads import Wakeup
from .._batches.batch import Batch
from ._database import Connection
from ._transaction import Function, overdue

TICK_S = 0.2
AGAIN_S = 2.0  # A careless function may catch the exception, so it is raised repeatedly.
HUNG_S = 5.0  # A call that runs for this long after its deadline cannot be interrupted.
HUNG = ("the function has exceeded the batch_timeout and cannot be interrupted; give its requests "
        "a timeout, and restart the worker")
_STUCK = (b"weft: exiting, because the function has exceeded the batch_timeout and is stuck inside "
          b"logging; give your log handlers a timeout\n")


class _Overdue(KeyboardInterrupt):
    """As a KeyboardInterrupt, it passes `except Exception`, and makes psycopg cancel its query."""


@dataclasses.dataclass
class _Call:
    deadline: float
    greenlet: Any  # None unless gevent has replaced the threads.
    interrupted_at: float = -math.inf
    is_postponed: bool = False  # The interruption waits for the call's next log message.


def _raise_in(thread: int) -> None:
    """Stands for `raise _Overdue` in another thread, which Python offers only in its C interface.

    test_loop_in_another_thread_is_interrupted fails without this."""
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), ctypes.py_object(_Overdue))


def _withdraw_from(thread: int) -> None:
    """Undoes `_raise_in` if the exception has not arrived yet.

    Python 3.11 still expects an exception afterwards, and under a debugger or a coverage tool it
    then spins at the next call of a Python function. Receiving an exception here ends that state.
    test_traced_worker_continues_after_an_interruption fails without this."""
    set_exception = ctypes.pythonapi.PyThreadState_SetAsyncExc
    with contextlib.suppress(_Overdue):
        set_exception(ctypes.c_ulong(thread), None)
        set_exception(ctypes.c_ulong(threading.get_ident()), ctypes.py_object(_Overdue))


def _find_greenlet() -> Any:
    """Stands for `gevent.getcurrent()`, without importing gevent into a program that does not use
    it. Returns None unless gevent has replaced the threads.

    test_waiting_call_is_interrupted fails without this."""
    monkey = sys.modules.get("gevent.monkey")
    is_patched = monkey is not None and monkey.is_module_patched("threading")
    return sys.modules["gevent"].getcurrent() if is_patched else None


def _is_inside(frame: Optional[FrameType], function: Optional[str] = None) -> bool:
    """Returns True if the stack contains this function of `logging`, or by default any of them."""
    while frame is not None:
        if frame.f_globals is vars(logging) and function in (None, frame.f_code.co_name):
            return True
        frame = frame.f_back
    return False


def _is_logging(thread: int, call: _Call) -> bool:
    """Stands for asking whether the call holds a lock of `logging`. A lock does not reveal its
    owner, so this looks for that module in the call's stack.

    test_threads_are_interrupted_and_leave_no_lock_held fails without this."""
    return _is_inside(sys._current_frames().get(thread) if call.greenlet is None
                      else call.greenlet.gr_frame)


def _exit_at_once() -> None:
    """Prints the reason if standard error has room, and ends the process. An ordinary exit would
    wait for the locks of `logging`, and so would any report."""
    with contextlib.suppress(OSError):
        if select.select([], [2], [], 1)[1]:
            os.write(2, _STUCK)
    os._exit(1)


class Interrupts:
    def __init__(self, function: Function, timeout_s: float) -> None:
        self.function = function if timeout_s == math.inf else self._call
        self.hung: set[int] = set()  # The ids of the threads that cannot be interrupted.
        self._function = function
        self._timeout_s = timeout_s
        self._calls: dict[int, _Call] = {}
        self._lock = threading.Lock()
        self._signal: Optional[int] = None
        self._make_record = logging.getLogRecordFactory()
        self._wakeup = Wakeup()
        self._is_enabled = False

    @contextlib.contextmanager
    def enabled(self) -> Iterator[None]:
        """Starts a thread that never logs, so that no lock of the program can stop it. In the main
        thread, this also takes a real-time signal that the program does not use."""
        if self._timeout_s == math.inf:
            yield
            return
        if threading.current_thread() is threading.main_thread():
            self._signal = next((number for number in range(signal.SIGRTMIN + 8, signal.SIGRTMAX)
                                 if signal.getsignal(number) == signal.SIG_DFL), None)
        if self._signal is not None:
            signal.signal(self._signal, self._on_signal)
        logging.setLogRecordFactory(self._on_log_record)
        self._is_enabled = True
        try:
            threading.Thread(target=self._run, name="weft-timeouts", daemon=True).start()
            yield
        finally:
            with self._lock:
                self._is_enabled = False
            self._wakeup.notify()
            if logging.getLogRecordFactory() == self._on_log_record:
                logging.setLogRecordFactory(self._make_record)
            if self._signal is not None:
                signal.signal(self._signal, signal.SIG_DFL)

    def _on_signal(self, number: int, frame: Optional[FrameType]) -> None:
        call = self._calls.get(threading.get_ident())
        if call is not None and time.monotonic() >= call.deadline:
            call.is_postponed = _is_inside(frame)
            if not call.is_postponed:
                raise _Overdue

    def _on_log_record(self, *arguments: Any, **options: Any) -> logging.LogRecord:
        """Stands for `if call.is_postponed: raise _Overdue` before each log message of the program.
        The record factory is the one hook that all loggers call before they lock a handler. A
        handler that logs a message itself already holds its lock, and is not interrupted.

        test_main_thread_is_interrupted fails without this."""
        call = self._calls.get(threading.get_ident())
        if (call is not None and call.is_postponed
                and not _is_inside(sys._getframe(), "callHandlers")):
            call.is_postponed = False
            raise _Overdue
        return self._make_record(*arguments, **options)

    def _call(self, batch: Batch, connection: Connection) -> object:
        """A function that has caught the interruption may have skipped work, so it fails too."""
        call = _Call(time.monotonic() + self._timeout_s, _find_greenlet())
        thread = threading.get_ident()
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
            if call is not None and call.interrupted_at > -math.inf and call.greenlet is None:
                _withdraw_from(thread)

    def _run(self) -> None:
        while self._is_enabled:
            self._check()
            self._wakeup.wait(TICK_S)

    def _check(self) -> None:
        """Interrupts the calls that are overdue. A call is hung only after an interruption has had
        its time, so a process that was merely paused has no hung calls."""
        with self._lock:
            now, calls = time.monotonic(), self._calls.copy() if self._is_enabled else {}
            self.hung = self.hung.intersection(calls)
            for thread, call in calls.items():
                if now < max(call.deadline, call.interrupted_at + AGAIN_S):
                    continue
                if call.interrupted_at >= call.deadline + HUNG_S - AGAIN_S:
                    if call.is_postponed and _is_logging(thread, call):
                        _exit_at_once()
                    self.hung = self.hung | {thread}
                call.interrupted_at = now
                self._interrupt(thread, call)

    def _interrupt(self, thread: int, call: _Call) -> None:
        call.is_postponed = _is_logging(thread, call)
        if call.is_postponed:
            return
        if call.greenlet is not None:
            sys.modules["gevent"].get_hub().loop.run_callback(self._throw, thread, call)
        elif self._signal is not None and thread == threading.main_thread().ident:
            signal.pthread_kill(thread, self._signal)
        else:
            _raise_in(thread)
            if _is_logging(thread, call):  # The thread has run since the first test.
                _withdraw_from(thread)
                call.is_postponed = True

    def _throw(self, thread: int, call: _Call) -> None:
        """Runs in gevent's hub, the only greenlet that may switch to a waiting one."""
        if self._calls.get(thread) is call and not _is_logging(thread, call):
            call.greenlet.throw(_Overdue)
