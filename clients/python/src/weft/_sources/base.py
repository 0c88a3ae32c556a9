"""The part of a source's interface that is the same for threads and asyncio."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import threading
import time
import weakref
from typing import Callable, Optional, Union

from .. import _native
from .._protocol import KeyOf, Mark, Outcome, WeftError
from .._streams.blocking import deadline_of
from .._streams.processes import BoundToProcess, left_to_parent
from .steps import SourceSteps
from .unfinished import Unfinished

WAIT_S = 10.0
_PAUSE_S = 0.002


class BaseSource(BoundToProcess):
    # The subclass defines these two methods. The first gets the initial timeout.
    _open: Callable[..., None]
    _may_have_reader: Callable[..., bool]

    def __init__(self, path: str, stage: str, key: Optional[KeyOf], sinks: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]], name: Optional[str],
                 to: Union[int, str, None], timeout: Optional[float]) -> None:
        self.timeout: Optional[float] = None
        self._steps = SourceSteps(path, stage, key, sinks, on_mark, on_outcome, name, to)
        self._unfinished = Unfinished(self._steps)
        self._open(timeout)
        self._awaited = -1  # The number of records that `_await_records` has awaited.
        _sources.add(self)
        _watch_child_process()

    def _resumption(self, attribute: str) -> tuple[int, bytes, int]:
        if self._steps.resumption is None:
            raise WeftError(f"`{attribute}` is not known before the source is attached: use "
                            "`async with`")
        return self._steps.resumption

    @property
    def committed(self) -> int:
        """The number of records that earlier sources with this name have committed."""
        return self._resumption("committed")[0]

    @property
    def position(self) -> Optional[bytes]:
        """The place in your input at which to resume, or None. It is the last committed position
        that an earlier source with this name passed to `set_position()`."""
        return self._resumption("position")[1] or None

    @property
    def skip(self) -> int:
        """The number of records to skip when you resume reading at `position`, because they are
        already committed."""
        return self._resumption("skip")[2]

    @property
    def sent(self) -> int:
        """The number of records queued so far, including by calls that later failed."""
        return self._steps.native.sent

    def _deadline(self, timeout: Optional[float]) -> float:
        return deadline_of(self.timeout if timeout is None else timeout)

    def set_position(self, position: bytes) -> None:
        """Declares that you have sent all records before this
        [position](sources.md#resume-from-a-position) in your input. The call never waits. You may
        call it after every record, including the records that you skip when resuming."""
        self._steps.set_position(position)

    def _await_records(self, deadline: float) -> bool:
        """Awaits the records of a source that the program drops, or leaves open at exit. Returns
        False if further records may be lost. The C library then turns the exit code 0 into 1 after
        Python has finished. It polls, because another thread or an event loop may be reading.

        The source is not finished, because nothing tells `sys.exit(1)` from success. It also stays
        usable, because a later exit function or a `__del__` method may still close it."""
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

    def __del__(self) -> None:
        """The connection is closed when it is freed, unless a reading thread or task would keep it
        alive."""
        if not hasattr(self, "_awaited"):  # __init__ has failed.
            return
        steps = self._steps
        if not self._await_records(time.monotonic() + WAIT_S) and not sys.is_finalizing():
            import logging  # noqa: PLC0415

            logging.getLogger("weft").error(
                "a source of stage %s was never closed, and its last records may be lost: %s; call "
                "close(), or use a `with` block", steps.stage, steps.native.error())
        if self._may_have_reader() and steps.link is not None and not sys.is_finalizing():
            with contextlib.suppress(RuntimeError):  # A task waits in an event loop that is closed.
                steps.link.close()


def _is_crashing() -> bool:
    """True if an uncaught exception already makes the program fail."""
    return (getattr(sys, "last_value", None) is not None and not hasattr(sys, "ps1")
            and not threading.main_thread().is_alive())


_sources: weakref.WeakSet[BaseSource] = weakref.WeakSet()
_watched_children: set[int] = set()


# Python does not finalize every object when it exits. This function runs after the program's own
# exit functions, which were registered later and may close a source.
@atexit.register
def _await_all() -> None:
    deadline = time.monotonic() + WAIT_S
    for source in list(_sources):
        source._await_records(deadline)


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
            # The child is about to call this function, and only that call reveals its exit code.
            vars(os)["_exit"] = lambda code, end=os._exit: end(code & 0xFF or 1)
