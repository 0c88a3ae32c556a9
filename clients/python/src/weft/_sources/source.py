"""The blocking source."""

from __future__ import annotations

import contextlib
import math
import threading
import time
from types import TracebackType
from typing import Iterable, Optional

from .._base.threads import Abandoned, Lock, Locked, Wakeup, start_daemon
from .._protocol import Record
from .._streams.blocking import deadline_of, run, wait
from .._streams.connection import Steps
from .._streams.processes import left_to_parent
from .base import BaseSource
from .steps import ENDED, FAILED, SourceSteps

# How often a thread that waits for a commit reads from the node itself. With a reading thread, this
# matters only if an exception from a signal handler has interrupted the handling of a frame.
_CHECK_WITH_READER_S = 0.5
_CHECK_WITHOUT_READER_S = 0.002


class Source(BaseSource):
    """Sends records to a stage.

    A `with` block or `close()` ends the input. If the block raises an exception, the sinks are told
    that the source failed. So are the sinks of a source that is dropped or left open, but its
    records first get ten seconds to be committed. Unless they are, the exit code 0 becomes 1.
    """

    def _open(self, timeout: Optional[float]) -> None:
        steps = self._steps
        # Only the holder of this lock reads from the node. Adding a record needs no lock.
        self._lock = Lock(steps.note_reentry)
        self._has_reader = False
        self._first_wait = threading.Lock()  # The thread that takes it starts the reading thread.
        try:
            self._do(steps.begin(), deadline_of(timeout))
            self._native, self._key = steps.native, steps.key
        except BaseException:
            steps.abort()
            raise

    def _do(self, steps: Steps[None], deadline: float) -> None:
        self._steps.check_process()  # No thread would release the lock in a forked child.
        message = self._steps.timeout_message
        try:
            self._lock.call(lambda _: run(steps, deadline, message), None, deadline)
        except Locked:
            raise TimeoutError(message()) from None

    @property
    def acknowledged(self) -> int:
        """The number of this source's committed records. On an at-most-once stage, it is 0 until
        the source ends, and then the number that sinks have accepted."""
        if not self._steps.has(ENDED | FAILED) and not self._lock.is_owned():
            with contextlib.suppress(Abandoned):
                self._receive_now()
        return self._native.acknowledged

    def send(self, record: Record, timeout: Optional[float] = None) -> None:
        """Queues a copy of the record, which is sent within 0.1 s. Raises `ValueError` if a sink
        would [split it](files.md#separators), even at a trailing line feed."""
        if not self._native.send(record, self._key):
            self._do(self._steps.prepare(), self._deadline(timeout))
            self._steps.add(record, self._key)

    def send_many(self, records: Iterable[Record], timeout: Optional[float] = None) -> None:
        """Sends the records of an iterable. A list is several times faster than an iterator. After
        a timeout, pass the same iterator or list again, and the call continues where it stopped."""
        deadline = self._deadline(timeout)
        with contextlib.closing(self._unfinished.send(records)) as pauses:
            for _ in pauses:
                self._do(self._steps.prepare(), deadline)

    def flush(self, timeout: Optional[float] = None) -> None:
        """Waits until all records have reached the node. Only `wait_for_commit()` and `close()`
        confirm that they are safe."""
        self._do(self._steps.flush(), self._deadline(timeout))

    def wait_for_commit(self, timeout: Optional[float] = None) -> None:
        """Waits until all records sent so far are committed. Other threads can keep sending
        meanwhile. On an at-most-once stage, the call raises `WeftError`.

        After a `TimeoutError`, the source remains usable, and the records may still be committed.
        After a `StreamError`, the source's first `error.records` records are committed, and later
        ones may be too.

        Once you have called this method, `on_mark` and `on_outcome` may run in a background thread.
        """
        deadline, count, wakeup = self._deadline(timeout), self._native.sent, Wakeup()
        self._steps.check_process()
        try:
            self._steps.commit_waiters.add(wakeup.notify)
            while not self._steps.is_committed(count):
                self._receive_now()
                if self._steps.is_committed(count):
                    return
                left = deadline - time.monotonic()
                if left <= 0:
                    raise TimeoutError(self._steps.commit_timeout_message(count))
                wakeup.wait(min(left, _CHECK_WITH_READER_S if self._can_use_reader()
                                else _CHECK_WITHOUT_READER_S))
        finally:
            self._steps.commit_waiters.discard(wakeup.notify)

    def _receive_now(self) -> None:
        left_to_parent.detect_fork()
        with contextlib.suppress(Locked):
            self._lock.call(self._steps.advance, True, deadline=0)

    def _can_use_reader(self) -> bool:
        """Starts the reading thread if necessary. It cannot help a signal handler or a callback
        whose thread holds the lock."""
        if self._lock.is_owned():
            return False
        if self._first_wait.acquire(blocking=False):
            with contextlib.suppress(RuntimeError):  # Too many threads, or the program is exiting.
                start_daemon(_read_until_closed, self._steps, self._lock)
                self._has_reader = True
        return self._has_reader

    def close(self, timeout: Optional[float] = None) -> None:
        """Ends the input, and waits until all records are acknowledged."""
        self._do(self._steps.finish(), self._deadline(timeout))

    def __enter__(self) -> Source:
        return self

    def __exit__(self, kind: Optional[type[BaseException]], error: Optional[BaseException],
                 trace: Optional[TracebackType]) -> None:
        try:
            if error is None:
                self.close()
        except BaseException as raised:
            error = raised
            raise
        finally:
            self._steps.abort(error)

    def _may_have_reader(self) -> bool:
        return self._first_wait.locked()


def _read_until_closed(steps: SourceSteps, lock: Lock) -> None:
    """Runs in a background thread, and handles the node's frames for the threads that wait for a
    commit. It holds the lock only while it handles frames."""
    while steps.link is not None and not steps.link.is_closed and not steps.has(ENDED | FAILED):
        wait(steps.link, math.inf, is_bystander=True)
        with lock.gate:
            lock.call(steps.advance, True)
