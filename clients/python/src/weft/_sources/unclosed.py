"""Awaits the records of a source that the program drops, or leaves open at exit. If they remain
unconfirmed, the C library makes the process exit with 1 after Python has finished.

The source is not finished, because nothing tells `sys.exit(1)` from success. It also stays usable,
because a later exit function or a `__del__` method may still close it."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import threading
import time
import weakref

from .. import _native
from .._streams.processes import left_to_parent
from .steps import SourceSteps

WAIT_S = 10.0
_PAUSE_S = 0.002


class Unclosed:
    def __init__(self, steps: SourceSteps) -> None:
        self._steps = steps
        self._awaited = -1  # The number of records that have been awaited.
        _sources.add(self)
        _watch_child_process()

    def await_records(self, deadline: float) -> bool:
        """Returns False if further records may be lost. It polls, because another thread or an
        event loop may be reading the connection."""
        left_to_parent.detect_fork()
        link, native = self._steps.link, self._steps.native
        if link is None or link.is_closed or native.sent == self._awaited:
            return True
        self._awaited = native.sent
        while ((result := native.abandon(self._awaited)) == _native.AGAIN
               and time.monotonic() < deadline and not _is_crashing()):
            time.sleep(_PAUSE_S)
        self._steps.note_reentry()
        return result == _native.OK

    def drop(self, has_reader: bool) -> None:
        """Called when the program discards the source. The connection is closed when it is freed,
        unless a reading thread or task would keep it alive."""
        steps = self._steps
        if not self.await_records(time.monotonic() + WAIT_S) and not sys.is_finalizing():
            import logging  # noqa: PLC0415

            logging.getLogger("weft").error(
                "a source of stage %s was never closed, and its last records may be lost: %s; call "
                "close(), or use a `with` block", steps.stage, steps.native.error())
        if has_reader and steps.link is not None and not sys.is_finalizing():
            with contextlib.suppress(RuntimeError):  # A task waits in an event loop that is closed.
                steps.link.close()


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
        if _native.await_sources() != _native.OK:
            try:
                sys.stdout.flush()
                sys.stderr.flush()
            finally:
                os._exit(1)
