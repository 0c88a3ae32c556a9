"""Awaits the records of a source that the program drops, or leaves open at exit.

The source is not finished, because nothing tells `sys.exit(1)` from success. It also stays usable,
because a later exit function or a `__del__` method may still close it."""

from __future__ import annotations

import atexit
import contextlib
import logging
import os
import sys
import threading
import time
import weakref
from typing import Optional

from .._base import exit_code
from .._base.threads import Lock, Locked
from .._protocol.streams import SourceStream
from .._streams.link import left_to_parent
from .._streams.steps import LINGER_S, SourceSteps

WAIT_S = 10.0


class Unclosed:
    """`lock` protects the source's steps, if threads share them."""

    def __init__(self, steps: SourceSteps, lock: Optional[Lock] = None) -> None:
        self._steps = steps
        self._lock = lock
        self._awaited = 0  # The number of records that have been awaited.
        _sources.add(self)
        _watch_child_process()

    def await_records(self, deadline: float) -> str:
        """Returns the message about a loss, or "" if there is none."""
        left_to_parent.detect_fork()
        steps, count = self._steps, self._steps.stream.count
        if not steps.is_unconfirmed() or count == self._awaited:
            return ""
        self._awaited = count
        if _is_crashing() or not (cause := self._wait(count, deadline)):
            return ""
        message = (f"a source of stage {steps.stream.stage} was never closed, and its last records "
                   f"may be lost: {cause}; call close(), or use a `with` block")
        exit_code.losses[steps.identity] = f"weft: {message}\n"
        return message

    def drop(self) -> None:
        """Called when the program discards the source."""
        message = self.await_records(time.monotonic() + WAIT_S)
        if message and not sys.is_finalizing():
            logging.getLogger("weft").error("%s", message)

    def _wait(self, count: int, deadline: float) -> str:
        """Returns why the records are not committed, or "" if they are. It polls, because another
        thread or an event loop may be reading the connection."""
        steps, stream, lock = self._steps, self._steps.stream, self._lock or Lock()
        while True:
            # The error means that Python has stopped a thread, or that an event loop is closed.
            with contextlib.suppress(Locked, RuntimeError):
                lock.call(SourceStream.hurry_commit, stream, deadline=0)
                lock.call(SourceSteps.flush_now, steps, deadline=0)
                lock.call(SourceSteps.receive_now, steps, deadline=0)
            if stream.acknowledged() >= count:
                return ""
            if not stream.is_exactly_once:
                return "at-most-once sinks confirm records only at the end of the input"
            if stream.reason or time.monotonic() >= deadline:
                return f"{stream.reason or steps.waits_for}; {stream.describe_commits(count)}"
            time.sleep(LINGER_S)


def _is_crashing() -> bool:
    """True if an uncaught exception already makes the program fail."""
    return (getattr(sys, "last_value", None) is not None and not hasattr(sys, "ps1")
            and not threading.main_thread().is_alive())


_sources: weakref.WeakSet[Unclosed] = weakref.WeakSet()
_watched_children: set[int] = set()


# Python does not finalize every object when it exits. This function runs after the program's own
# exit functions, which were registered later and may close a source.
@atexit.register
def _await_all() -> None:
    deadline = time.monotonic() + WAIT_S
    for source in list(_sources):
        source.await_records(deadline)


def _watch_child_process() -> None:
    """A forked child of `multiprocessing` runs only that module's own finalizers."""
    util = sys.modules.get("multiprocessing.util")
    if util and util.process.parent_process() and os.getpid() not in _watched_children:
        _watched_children.add(os.getpid())
        util.Finalize(None, _end_child_process, exitpriority=-1000)


def _end_child_process() -> None:
    """A child that is failing, or whose other threads may still use a source, is left alone."""
    others = set(threading.enumerate()) - {threading.current_thread()}
    if not isinstance(sys.exc_info()[1], Exception) and all(other.daemon for other in others):
        _await_all()
        exit_code.exit_if_lost()
