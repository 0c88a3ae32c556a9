"""The blocking client: requests, KV entries, sources and sinks."""

from __future__ import annotations

import contextlib
import functools
import os
import queue
import threading
import time
import weakref
from types import TracebackType
from typing import Any, Callable, Iterable, Iterator, Optional, Sequence, TypeVar, Union

from . import _steps
from ._argument_order import TIMEOUT_FIRST, TIMEOUT_LAST, either_order
from ._arguments import INTERVAL_S, MAX_BYTES
from ._batches import Batches, BatchReader
from ._blocking import deadline_of, run, wait_for_input
from ._link import socket_path
from ._protocol import (
    KeyOf,
    Mark,
    Outcome,
    Record,
    SinkStream,
    SourceStream,
    check_text,
    owner_fields,
)
from ._steps import Steps
from ._threads import Lock, Locked, Wakeup
from ._unfinished import Unfinished

_Result = TypeVar("_Result")

# How often a thread that waits for a commit reads from the node itself. With a reading thread, this
# matters only if an exception from a signal handler has interrupted the handling of a frame.
_CHECK_WITH_READER_S = 0.5
_CHECK_WITHOUT_READER_S = 0.002


def connect(path: Optional[str] = None, timeout: float = 30.0, wait: float = 10.0) -> Node:
    """Connects to the node that listens at `path`. By default the socket is found as the `weft`
    command finds it: from WEFT_NODE_SOCKET, from WEFT_CONFIG, or at the default path.

    `timeout` limits each request, and `wait` limits the wait for a node that is still starting.
    Both are in seconds."""
    node = Node(path or socket_path(), timeout)
    run(_steps.wait_for_node(node.path, min(wait, timeout)), deadline_of(timeout),
        lambda: f"the node at {node.path} is not responding")
    return node


# --- requests ---

class Node:
    """A handle for the local node. Each request uses its own connection, so the node may restart
    between two requests.

    Threads and processes may share this object."""

    def __init__(self, path: str, timeout: float) -> None:
        self.path = path
        self.timeout = timeout
        self.kv = Keys(self)

    def call(self, command: str, timeout: Optional[float] = None, **fields: Any) -> Any:
        """Sends any request of docs/reference/requests.md, and returns the decoded answer."""
        return run(_steps.call(self.path, command, fields),
                   deadline_of(self.timeout if timeout is None else timeout),
                   lambda: f"the node did not answer {command} in time")

    def info(self, timeout: Optional[float] = None) -> dict[str, Any]:
        """Returns the node's identity and state. [JSON requests](requests.md) lists the fields."""
        return dict(self.call("info", timeout))

    def health(self, timeout: Optional[float] = None) -> dict[str, Any]:
        """Returns the node's health. [JSON requests](requests.md) lists the fields."""
        return dict(self.call("health", timeout))

    def members(self, wait: int = 0, timeout: Optional[float] = None) -> list[dict[str, Any]]:
        """Returns the members of the cluster, as soon as at least `wait` of them are active."""
        return list(self.call("members", timeout, wait=wait))

    def checkpoint(self, timeout: Optional[float] = None) -> dict[str, Any]:
        """Requests a checkpoint, and returns its outcome."""
        return dict(self.call("barrier", timeout))

    def owner(self, stage: str, key: Union[bytes, str],
              timeout: Optional[float] = None) -> dict[str, Any]:
        """Returns the `partition` of a key and the `node` that holds it. `partition` is None if the
        stage has no fixed partitions, and `node` is None while nobody holds the key."""
        return dict(self.call("owner", timeout, **owner_fields(stage, key)))

    def events(self, timeout: Optional[float] = None) -> Changes:
        """Returns an iterator over the changes of members, KV entries and checkpoints."""
        return Changes(_steps.Changes(self.path, "events", {}), timeout)

    def watch(self, prefix: str = "", timeout: Optional[float] = None) -> Changes:
        """Returns an iterator over the KV entries of all nodes, followed by each change. A deleted
        entry has the value None."""
        return Changes(_steps.Changes(self.path, "kv_watch", {"prefix": prefix}), timeout)

    @either_order(TIMEOUT_FIRST, TIMEOUT_LAST)
    def source(self, stage: str, key: Optional[KeyOf] = None, sinks: int = 1,
               timeout: Optional[float] = None,
               on_mark: Optional[Callable[[Mark], None]] = None,
               on_outcome: Optional[Callable[[Outcome], None]] = None,
               name: Optional[str] = None) -> Source:
        """Opens a source. Waits for up to `timeout` seconds until the stage has `sinks` sinks. To
        limit later waits, including the end of a `with` block, set `source.timeout`.

        Records with the same key go to the same sink. `key` receives a record as bytes and
        returns its key as bytes or str. Without `key`, the key is the whole record, except for a
        byte-order mark at its beginning and a carriage return at its end.

        A source with a `name` can resume: the program skips the first `source.committed` records,
        or uses `source.position` and `source.skip`. The stage needs committing sinks."""
        return Source(self.path, SourceStream(stage, key, sinks, on_mark, on_outcome, name),
                      timeout)

    def sink(self, stage: str, sources: int = 1,
             on_mark: Optional[Callable[[Mark], None]] = None,
             on_outcome: Optional[Callable[[Outcome], None]] = None,
             timeout: Optional[float] = None, workers: int = 1) -> Sink:
        """Opens a sink, which yields the records whose keys this node owns. Its input ends after
        `sources` sources have ended, or never if that is 0. `timeout` limits the wait for each
        record.

        Several sinks of a node share its keys. If `workers` is above 1, the node accepts records
        only while exactly that many sinks are attached.

        `on_mark` is called between the records before and after a checkpoint. The checkpoint waits
        for it to return."""
        return Sink(self.path, SinkStream(stage, sources, on_mark, on_outcome, workers=workers),
                    timeout)

    def batches(self, stage: str, directory: Union[str, os.PathLike[str]],
                after: Union[int, Callable[[], int], None], sources: int = 1,
                timeout: Optional[float] = None, max_bytes: int = MAX_BYTES,
                partition: Optional[tuple[int, int]] = None,
                commit_interval: float = INTERVAL_S) -> Batches:
        """Reads a stage in batches, for exactly-once delivery. The program stores the number of
        each batch in the same transaction as its results, and passes the stored number as `after`
        when it restarts. At its first start it passes 0. `after` may also be a function that reads
        the number. It is called once the directory is locked, by the thread that requests the
        first batch, and the sink attaches after that.

        With `partition=(2, 3)`, the program always receives the same third of the keys, and the
        stage waits while the program is away. A second program with the same directory waits as a
        standby. With a partition, `after` must therefore be a function, or None if the program
        stores no number. It is called again whenever another program may have had the partition.

        The batches are stored in `directory`, which belongs to this stage and to one program at a
        time. At `max_bytes` the sink detaches until there is room. `timeout` limits the wait for
        each batch.

        `commit_interval` is the time between two commits in seconds, up to an hour. 0 selects the
        shortest interval, which is 1 ms. A stage uses the longest interval of its sinks."""
        reader = BatchReader(self.path, stage, directory, after, sources, max_bytes, partition,
                             commit_interval)
        return Batches(reader, timeout)

    def committing_sink(self, stage: str, on_mark: Callable[[Mark], None],
                        on_outcome: Callable[[Outcome], None], sources: int = 1,
                        on_header: Optional[Callable[[str], None]] = None,
                        timeout: Optional[float] = None, since: Optional[int] = None) -> Sink:
        """Opens a sink for a program that implements exactly-once delivery itself, as `batches`
        does. `on_mark` must store all earlier records durably, and the program may use them once
        `on_outcome` reports "committed". After a LeftOutError, open a new sink. `on_header`
        receives the header of CSV records.

        A program that restarts before its sources have ended passes `since`: the value of `decided`
        that the request "outcome" returned before its first start. Named sources that have ended
        since that epoch count towards `sources`."""
        return Sink(self.path, SinkStream(stage, sources, on_mark, on_outcome, on_header,
                                          is_committing=True, since=since), timeout)


class Keys:
    """The KV store. A node can change only its own entries, but can read the entries of every node.
    Keys and values are text."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def get(self, key: str, node: Optional[int] = None,
            timeout: Optional[float] = None) -> Optional[str]:
        """Returns the value, or None if there is no such entry. `node` is the id of the entry's
        owner, which by default is this node."""
        rows = self._node.call("kv_ls", timeout, prefix=check_text(key),
                               node=None if node is None else str(node))
        return next((row["value"] for row in rows if row["key"] == key), None)

    def set(self, key: str, value: str, timeout: Optional[float] = None,
            keep: bool = False) -> None:
        """Sets an entry of this node. With `keep`, the entry survives a restart of the node."""
        self._node.call("kv_set", timeout, key=check_text(key), value=check_text(value),
                        **{"keep": True} if keep else {})

    def delete(self, key: str, timeout: Optional[float] = None) -> None:
        """Deletes an entry of this node."""
        self._node.call("kv_del", timeout, key=check_text(key))

    def list(self, prefix: str = "", node: Optional[int] = None,
             timeout: Optional[float] = None) -> list[dict[str, Any]]:
        """Returns the entries of one node, or of all live nodes if `node` is None."""
        return list(self._node.call("kv_ls", timeout, prefix=check_text(prefix),
                                    all=node is None, node=None if node is None else str(node)))


class Changes:
    """Iterates over changes. After a timeout, the next call resumes without missing a change."""

    def __init__(self, steps: _steps.Changes, timeout: Optional[float]) -> None:
        self.timeout = timeout
        self._steps = steps
        self._lock = Lock()

    def __iter__(self) -> Changes:
        return self

    def __next__(self) -> dict[str, Any]:
        while True:
            try:
                for change in self._steps.rest:
                    return change
            except BaseException as error:
                self._steps.interrupt(error)
                raise
            self._lock.call(self._fill, self.timeout)

    def _fill(self, timeout: Optional[float]) -> None:
        run(self._steps.fill(), deadline_of(timeout), lambda: "no KV entry changed")

    def close(self) -> None:
        """Closes the connection to the node. The end of a `with` block does the same."""
        self._steps.close()

    def __enter__(self) -> Changes:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


# --- streams ---

class _Stream:
    """Lets one thread at a time use a stream."""

    def __init__(self, steps: _steps.Attached) -> None:
        self._attached = steps
        self._lock = Lock(steps.note_reentry)

    def _timeout_message(self) -> str:
        return f"timed out: {self._attached.waits_for}"

    def _do(self, steps: Callable[[], Optional[Steps[_Result]]],
            deadline: float) -> Optional[_Result]:
        # Check for a fork first, because no thread would release the lock in a child.
        self._attached.check()

        def perform(_: None) -> Optional[_Result]:
            waiting = steps()
            return None if waiting is None else run(waiting, deadline, self._timeout_message)

        try:
            return self._lock.call(perform, None, deadline)
        except Locked:
            raise TimeoutError(self._timeout_message()) from None


class Source(_Stream):
    """Writes records to a stage. The end of a `with` block waits until all records are
    acknowledged. An exception in the block fails the source. A source that is never closed drops
    its unacknowledged records, and issues a RuntimeWarning.

    Threads and signal handlers may share a source. It remains usable after a timeout, and after an
    exception from a signal handler. The attribute `timeout`, which is None at first, applies to the
    end of the block, and to calls that have no timeout of their own."""

    def __init__(self, path: str, stream: SourceStream, timeout: Optional[float]) -> None:
        self.timeout: Optional[float] = None
        self._stream = stream
        self._steps = _steps.SourceSteps(path, stream)
        super().__init__(self._steps)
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
            threading.Thread(target=_flush_often, args=(weakref.ref(self), self._must_flush),
                             name="weft", daemon=True).start()
        except RuntimeError:  # There are too many threads, or the program is exiting.
            return False
        return True

    @property
    def committed(self) -> int:
        """The number of records that earlier sources with this name have committed."""
        return self._stream.committed

    @property
    def position(self) -> Optional[bytes]:
        """The last position that an earlier source of this name committed, or None. The program
        reads its input from there, or from the beginning if there is no position."""
        return self._stream.position

    @property
    def skip(self) -> int:
        """The number of records after `position` that are committed and must not be sent again."""
        return self._stream.skip

    @property
    def sent(self) -> int:
        """The number of records accepted so far, including by calls that later failed."""
        return self._stream.count

    @property
    def acknowledged(self) -> int:
        """The number of acknowledged records, which is final once the source has ended. On an
        exactly-once stage, it is the number of this source's records that are committed so far. On
        an at-most-once stage, it is 0 until the end. Reading it never waits."""
        if self._steps.link is not None and not self._lock.is_owned:
            self._receive_now()
        return self._stream.acknowledged()

    def _deadline(self, timeout: Optional[float]) -> float:
        return deadline_of(self.timeout if timeout is None else timeout)

    def send(self, record: Record, timeout: Optional[float] = None) -> None:
        """Queues a copy of the record, which is sent within 0.1 s. If the call times out, the
        record was not queued."""
        if not self._stream.is_collecting:
            self._do(self._steps.prepare, self._deadline(timeout))
        self._lock.call(self._add, record)

    def send_many(self, records: Iterable[Record], timeout: Optional[float] = None) -> None:
        """Sends records as the iterable yields them. Passing a list is several times faster.

        A call that times out may have accepted some records. If the program repeats the call with
        the same iterator or an equal list, it resumes after those records."""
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
        """Declares that all records before this place in the input have been sent. A position is
        1 to 64 bytes of the program's choice, and is committed together with those records.
        Reading from it must always yield the same records in the same order.

        This method does not wait for the node, and may be called after every record. While the
        program skips committed records, positions are ignored until the first record is sent."""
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
        """Waits until all records are sent to the node."""
        self._do(self._steps.flush, self._deadline(timeout))

    def wait_for_commit(self, timeout: Optional[float] = None) -> None:
        """Waits until all records that were sent before this call are committed. The source stays
        open, and other threads may send and wait meanwhile.

        After a TimeoutError the records may still be committed, and the source remains usable. If
        the source fails, the StreamError's `records` is the number that are known to be committed.
        On an at-most-once stage, the call raises WeftError without failing the source.

        The first call starts a thread that reads from the node, and that may call `on_mark` and
        `on_outcome` from then on."""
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
        if self._lock.is_owned:
            return False
        if self._first_wait.acquire(blocking=False):
            with contextlib.suppress(RuntimeError):  # Too many threads, or the program is exiting.
                threading.Thread(target=_read_until_closed, args=(self._steps, self._lock),
                                 name="weft", daemon=True).start()
                self._has_reader = True
        return self._has_reader

    def close(self, timeout: Optional[float] = None) -> None:
        """Ends the input, and waits for the last acknowledgement. A signal handler may call this
        method, and the `send` that it has interrupted then either succeeds or raises WeftError."""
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
            self._must_flush.put(None)
            if self._first_wait.locked():
                self._steps.close()  # Otherwise the reading thread would keep running.
            self._steps.warn_if_unclosed()


def _read_until_closed(steps: _steps.SourceSteps, lock: Lock) -> None:
    """Runs in a background thread, and handles the node's frames for the threads that wait for a
    commit. It holds the lock only while it handles frames."""
    try:
        while (link := steps.link) is not None:
            wait_for_input(link)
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
        source._flush_now()
        del source


class Sink(_Stream):
    """Iterates over records. Records are acknowledged when the program requests more. If the
    program leaves a loop early, its next loop resumes with the following record.

    Threads may share a sink, and each record then goes to one of them. If a source was lost, the
    end of the input raises StreamError."""

    def __init__(self, path: str, stream: SinkStream, timeout: Optional[float]) -> None:
        self.timeout = timeout
        self._steps = _steps.SinkSteps(path, stream)
        super().__init__(self._steps)
        self._do(self._steps.open, deadline_of(timeout))

    @property
    def lost(self) -> list[str]:
        """One message for each source that has failed, and whose records may be incomplete."""
        return self._steps.stream.lost

    def _next_batch(self) -> list[bytes]:
        while self._do(self._steps.fill, deadline_of(self.timeout)):
            try:
                # There are no records if the sink was closed, or another thread has taken them.
                if records := self._steps.take_rest():
                    return records
            except BaseException as error:
                self._lock.call(self._steps.interrupt, error)
                raise
        return []

    def batches(self) -> Iterator[list[bytes]]:
        """Yields lists of records as they arrive."""
        return iter(self._next_batch, [])

    def __iter__(self) -> Sink:
        return self

    def __next__(self) -> bytes:
        while True:
            try:
                for record in self._steps.rest:
                    return record
            except BaseException as error:
                self._lock.call(self._steps.interrupt, error)
                raise
            if not self._do(self._steps.fill, deadline_of(self.timeout)):
                raise StopIteration

    def close(self) -> None:
        """Acknowledges the processed records and closes the sink. If another thread is waiting for
        records, or a signal handler calls this method, the call that reads records fails."""
        try:
            self._lock.call(_steps.SinkSteps.close, self._steps, deadline=0)
        except Locked:
            self._steps.shut()  # The waiting thread has already acknowledged the records.

    def __enter__(self) -> Sink:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
