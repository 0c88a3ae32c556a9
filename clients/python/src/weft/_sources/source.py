"""The blocking source."""

from __future__ import annotations

import contextlib
import functools
import queue
import threading
import time
import weakref
from types import TracebackType
from typing import (
    Any,
    Callable,
    Iterable,
    Iterator,
    Optional,
    Sequence,
    Union,
)

from .._base.threads import Abandoned, Lock, Locked, Wakeup, start_daemon
from .._protocol import KeyOf, Mark, Outcome, Record
from .._protocol.streams import SourceStream
from .._streams import steps as _steps
from .._streams.blocking import deadline_of, wait_for_input
from .._streams.locked import LockedStream
from .unclosed import Unclosed
from .unfinished import Unfinished

# How often a thread that waits for a commit reads from the node itself. With a reading thread, this
# matters only if an exception from a signal handler has interrupted the handling of a frame.
_CHECK_WITH_READER_S = 0.5
_CHECK_WITHOUT_READER_S = 0.002


class Source(LockedStream):
    """Sends records to a stage.

    A `with` block or `close()` ends the input. If the block raises an exception, the sinks are told
    that the source failed. So are the sinks of a source that is dropped or left open, but its
    records first get ten seconds to be committed. Unless they are, the program exits with 1.
    """

    def __init__(self, path: str, stage: str, key: Optional[KeyOf], sinks: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]], name: Optional[str],
                 to: Union[int, str, None], timeout: Optional[float]) -> None:
        stream = SourceStream(stage, key, sinks, on_mark, on_outcome, name, to)
        self.timeout: Optional[float] = None
        self._stream = stream
        self._steps = _steps.SourceSteps(path, stream)
        super().__init__(self._steps)
        self._unclosed = Unclosed(self._steps, self._lock)
        self._unfinished = Unfinished()
        self._has_reader = False
        self._first_wait = threading.Lock()  # The thread that takes it starts the reading thread.
        # An item in this queue wakes the flushing thread. A signal handler may use a SimpleQueue,
        # whereas it would deadlock on an Event.
        self._must_flush: queue.SimpleQueue[None] = queue.SimpleQueue()
        try:
            self._do(self._steps.begin, deadline_of(timeout))
            self._has_flusher = self._start_flusher()
        except BaseException:
            self._steps.abort()
            raise

    def _start_flusher(self) -> bool:
        try:
            start_daemon(_flush_often, weakref.ref(self), self._must_flush)
        except RuntimeError:  # There are too many threads, or the program is exiting.
            return False
        return True

    @property
    def committed(self) -> int:
        """The number of records that earlier sources with this name have committed."""
        return self._stream.committed

    @property
    def position(self) -> Optional[bytes]:
        """The place in your input at which to resume, or None. It is the last committed position
        that an earlier source with this name passed to `set_position()`."""
        return self._stream.position

    @property
    def skip(self) -> int:
        """The number of records to skip when you resume reading at `position`, because they are
        already committed."""
        return self._stream.skip

    @property
    def sent(self) -> int:
        """The number of records queued so far, including by calls that later failed."""
        return self._stream.count

    @property
    def acknowledged(self) -> int:
        """The number of this source's committed records. On an at-most-once stage, it is 0 until
        the source ends, and then the number that sinks have accepted."""
        if self._steps.link is not None and not self._lock.is_owned():
            with contextlib.suppress(Abandoned):
                self._receive_now()
        return self._stream.acknowledged()

    def _deadline(self, timeout: Optional[float]) -> float:
        return deadline_of(self.timeout if timeout is None else timeout)

    def send(self, record: Record, timeout: Optional[float] = None) -> None:
        """Queues a copy of the record, which is sent within 0.1 s. Raises `ValueError` if a sink
        would [split it](files.md#separators), even at a trailing line feed."""
        if not self._stream.is_collecting:
            self._do(self._steps.prepare, self._deadline(timeout))
        self._lock.call(self._add, record)

    def send_many(self, records: Iterable[Record], timeout: Optional[float] = None) -> None:
        """Sends the records of an iterable. A list is several times faster than an iterator. After
        a timeout, pass the same iterator or list again, and the call continues where it stopped."""
        if isinstance(records, (list, tuple)):
            self._send_list(records, self._deadline(timeout))
        else:
            self._send_each(iter(records), self._deadline(timeout))

    def _send_list(self, records: Sequence[Record], deadline: float) -> None:
        counts: list[int] = []  # The sum is the number of accepted records.
        try:
            self._unfinished.resume_list(records, counts)
            for part in _steps.split_records(records, sum(counts)):
                self._do(self._steps.prepare, deadline)
                self._lock.call(functools.partial(self._add_many, counts), part)
        except BaseException:
            self._unfinished.remember_list(records, sum(counts))
            raise

    def _send_each(self, iterator: Iterator[Record], deadline: float) -> None:
        self._unfinished.check_iterator(iterator)
        record: Any = None  # The record that has been taken and not yet accepted.
        try:
            # Wait for room before taking a record, so that a timeout cannot lose it.
            if not self._stream.is_collecting:
                self._do(self._steps.prepare, deadline)
            for record in iterator:
                self._lock.call(self._add, record)
                record = None
                if not self._stream.is_collecting:
                    self._do(self._steps.prepare, deadline)
        except BaseException as error:
            if record is not None:
                self._unfinished.remember_iterator(iterator, error)
            raise

    def set_position(self, position: bytes) -> None:
        """Declares that you have sent all records before this
        [position](sources.md#resume-from-a-position) in your input. The call never waits. You may
        call it after every record, including the records that you skip when resuming."""
        self._steps.check()
        self._lock.call(self._set_position, position)

    # The next three methods need the lock. They wake the flushing thread before they change
    # anything, so that the change is sent even if the call is interrupted.

    def _set_position(self, position: bytes) -> None:
        if self._must_flush.empty():
            self._must_flush.put(None)
        if self._stream.set_position(position) and not self._has_flusher:
            self.flush()

    def _add(self, record: Record) -> None:
        if self._must_flush.empty():
            self._must_flush.put(None)
        self._stream.add(record)
        if self._stream.output or not self._has_flusher:
            self._send_frames()

    def _add_many(self, counts: list[int], records: Sequence[Record]) -> None:
        if self._must_flush.empty():
            self._must_flush.put(None)
        self._stream.add_many(records, counts)
        self._send_frames()

    def _send_frames(self) -> None:
        if not self._has_flusher:
            self.flush()
        elif self._stream.output:
            self._steps.send_frames()

    def _flush_now(self) -> None:
        with contextlib.suppress(Locked):
            if self._lock.call(_steps.SourceSteps.flush_now, self._steps, deadline=0):
                return
        self._must_flush.put(None)

    def flush(self, timeout: Optional[float] = None) -> None:
        """Waits until all records have reached the node. Only `wait_for_commit()` and `close()`
        confirm that they are safe."""
        self._do(self._steps.flush, self._deadline(timeout))

    def wait_for_commit(self, timeout: Optional[float] = None) -> None:
        """Waits until all records sent so far are committed. Other threads can keep sending
        meanwhile. On an at-most-once stage, the call raises `WeftError`.

        After a `TimeoutError`, the source remains usable, and the records may still be committed.
        After a `StreamError`, the source's first `error.records` records are committed, and later
        ones may be too.

        Once you have called this method, `on_mark` and `on_outcome` may run in a background thread.
        """
        deadline, count, wakeup = self._deadline(timeout), self._stream.count, Wakeup()
        try:
            self._steps.commit_waiters.add(wakeup.notify)
            while not self._steps.is_committed(count):
                self._flush_now()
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
        with contextlib.suppress(Locked):
            self._lock.call(_steps.SourceSteps.receive_now, self._steps, deadline=0)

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
        self._do(self._steps.finish, self._deadline(timeout))
        self._must_flush.put(None)  # This wakes the flushing thread, which then exits.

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
            self._must_flush.put(None)

    def __del__(self) -> None:
        if hasattr(self, "_must_flush"):  # __init__ may have been interrupted.
            self._unclosed.drop()
            self._must_flush.put(None)
            if self._first_wait.locked():
                self._steps.close()  # Otherwise the reading thread would keep running.


def _read_until_closed(steps: _steps.SourceSteps, lock: Lock) -> None:
    """Runs in a background thread, and handles the node's frames for the threads that wait for a
    commit. It holds the lock only while it handles frames."""
    try:
        while (link := steps.link) is not None:
            wait_for_input(link)
            with lock.gate:
                lock.call(_steps.SourceSteps.receive_now, steps)
    finally:
        steps.wake_commit_waiters()


def _flush_often(source_of: Callable[[], Optional[Source]],
                 must_flush: queue.SimpleQueue[None]) -> None:
    """Runs in a background thread, and sends the records that the program does not flush."""
    while True:
        must_flush.get()
        time.sleep(_steps.LINGER_S)
        while not must_flush.empty():
            must_flush.get()
        source = source_of()
        if source is None or source._steps.is_closed:
            return
        with source._lock.gate:
            source._flush_now()
        del source
