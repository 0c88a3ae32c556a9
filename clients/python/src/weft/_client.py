"""A node, its streams and its keys, for programs without an event loop."""

from __future__ import annotations

import os
import threading
import time
import weakref
from types import TracebackType
from typing import Any, Callable, Iterable, Iterator, Optional, TypeVar, Union

from . import _steps
from ._batches import MAX_BYTES, Batches, BatchSink
from ._blocking import deadline_of as _deadline
from ._blocking import run as _run
from ._link import socket_path
from ._protocol import KeyOf, Mark, Outcome, Record, SinkStream, SourceStream, check_text
from ._steps import Steps

_Result = TypeVar("_Result")


def connect(path: Optional[str] = None, timeout: float = 30.0, wait: float = 10.0) -> Node:
    """The node that listens at `path`. By default it is found as by the command `weft`: with
    WEFT_NODE_SOCKET, WEFT_CONFIG, or at the usual path.

    `timeout` is for each request, and `wait` for a node that is starting, in seconds."""
    node = Node(path or socket_path(), timeout)
    _run(_steps.greet(node.path, min(wait, timeout)), _deadline(timeout),
         lambda: f"the node at {node.path} is not responding")
    return node


# --- requests ---

class Node:
    """Each request has a connection of its own, so a node may restart between two.

    Threads may share a node, and processes too."""

    def __init__(self, path: str, timeout: float) -> None:
        self.path = path
        self.timeout = timeout
        self.kv = Keys(self)

    def call(self, command: str, timeout: Optional[float] = None, **fields: Any) -> Any:
        """Any request of the local socket, and its answer."""
        return _run(_steps.call(self.path, command, fields),
                    _deadline(self.timeout if timeout is None else timeout),
                    lambda: f"the node did not answer {command} in time")

    def info(self, timeout: Optional[float] = None) -> dict[str, Any]:
        return dict(self.call("info", timeout))

    def health(self, timeout: Optional[float] = None) -> dict[str, Any]:
        return dict(self.call("health", timeout))

    def members(self, wait: int = 0, timeout: Optional[float] = None) -> list[dict[str, Any]]:
        """All nodes of the cluster, once `wait` of them are active."""
        return list(self.call("members", timeout, wait=wait))

    def checkpoint(self, timeout: Optional[float] = None) -> dict[str, Any]:
        """Requests a checkpoint, and returns its outcome."""
        return dict(self.call("barrier", timeout))

    def events(self, timeout: Optional[float] = None) -> Changes:
        """Each change of a member, a key or a checkpoint."""
        return Changes(_steps.Changes(self.path, "events", {}), timeout)

    def watch(self, prefix: str = "", timeout: Optional[float] = None) -> Changes:
        """The keys of all nodes, and then each change; a deleted key has the value None."""
        return Changes(_steps.Changes(self.path, "kv_watch", {"prefix": prefix}), timeout)

    def source(self, stage: str, key: Optional[KeyOf] = None, sinks: int = 1,
               timeout: Optional[float] = None,
               on_mark: Optional[Callable[[Mark], None]] = None,
               on_outcome: Optional[Callable[[Outcome], None]] = None,
               name: Optional[str] = None) -> Source:
        """Writes records to a stage, once it has so many sinks: `timeout` is for that.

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
        """The records of the keys that this node owns, until so many sources have ended;
        0: without end. `timeout` is for each record. Several sinks of a node share its keys;
        with `workers` above 1 it takes records only while exactly so many are attached.

        `on_mark` is called between the records before a checkpoint and those behind it. The
        checkpoint waits for it to return."""
        return Sink(self.path, SinkStream(stage, sources, on_mark, on_outcome, workers=workers),
                    timeout)

    def batches(self, stage: str, directory: Union[str, os.PathLike[str]], after: int,
                sources: int = 1, timeout: Optional[float] = None,
                max_bytes: int = MAX_BYTES) -> Batches:
        """The same records in batches, each of which counts once: a program stores its number
        in the transaction that stores its results. It passes the number as `after` when it
        starts again, or 0 at first.

        The batches are in the directory, which belongs to this stage and to one program at a
        time. At `max_bytes` the sink detaches until there is room. `timeout` is for each batch."""
        sink = BatchSink(self.path, stage, os.fspath(directory), after, sources, max_bytes)
        return Batches(sink, timeout)

    def committing_sink(self, stage: str, on_mark: Callable[[Mark], None],
                        on_outcome: Callable[[Outcome], None], sources: int = 1,
                        on_header: Optional[Callable[[str], None]] = None,
                        timeout: Optional[float] = None, since: Optional[int] = None) -> Sink:
        """For programs that commit by themselves, as `batches` does. `on_mark` writes all
        records before it to a safe place, and they count when `on_outcome` gets "committed".
        After a LeftOutError, open another one. `on_header` gets the header of CSV records.

        `since` is for a program that is started again before its sources have ended: the
        `decided` of the request "outcome" before its first start. Sources with names that have
        ended since then count."""
        return Sink(self.path, SinkStream(stage, sources, on_mark, on_outcome, on_header,
                                          is_committing=True, since=since), timeout)


class Keys:
    """The keys that this node owns, and those of others to read. Values are text."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def get(self, key: str, node: Optional[int] = None,
            timeout: Optional[float] = None) -> Optional[str]:
        """None if there is no such key. `node` is the owner's id, by default this node."""
        rows = self._node.call("kv_ls", timeout, prefix=check_text(key),
                               node=None if node is None else str(node))
        return next((row["value"] for row in rows if row["key"] == key), None)

    def set(self, key: str, value: str, timeout: Optional[float] = None,
            keep: bool = False) -> None:
        """With `keep`, the key survives a restart of the node."""
        self._node.call("kv_set", timeout, key=check_text(key), value=check_text(value),
                        **{"keep": True} if keep else {})

    def delete(self, key: str, timeout: Optional[float] = None) -> None:
        self._node.call("kv_del", timeout, key=check_text(key))

    def list(self, prefix: str = "", node: Optional[int] = None,
             timeout: Optional[float] = None) -> list[dict[str, Any]]:
        """The keys of one node, or of all live ones."""
        return list(self._node.call("kv_ls", timeout, prefix=check_text(prefix),
                                    all=node is None, node=None if node is None else str(node)))


class Changes:
    """Iterates over changes. After a timeout the next call goes on."""

    def __init__(self, steps: _steps.Changes, timeout: Optional[float]) -> None:
        self.timeout = timeout
        self._steps = steps
        self._lock = threading.Lock()

    def __iter__(self) -> Changes:
        return self

    def __next__(self) -> dict[str, Any]:
        with self._lock:
            return _run(self._steps.next(), _deadline(self.timeout), lambda: "no KV entry changed")

    def close(self) -> None:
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
        self._lock = threading.RLock()

    def _missing(self) -> str:
        return f"timed out: {self._attached.waits_for}"

    def _do(self, steps: Callable[[], Steps[_Result]], deadline: float) -> _Result:
        self._attached.check()  # in a child, no thread would release the lock
        left = deadline - time.monotonic()
        if not self._lock.acquire(timeout=min(max(left, 0), threading.TIMEOUT_MAX)):
            raise TimeoutError(self._missing())
        try:
            return _run(steps(), deadline, self._missing)
        finally:
            self._lock.release()


class Source(_Stream):
    """Writes records to a stage. The end of a `with` block waits until all are
    acknowledged; an exception in it fails the source.

    Threads may share a source. After a timeout it can still be used. `timeout` is for the end
    of the block, and for calls that name none."""

    def __init__(self, path: str, stream: SourceStream, timeout: Optional[float]) -> None:
        self.timeout: Optional[float] = None
        self._stream = stream
        self._steps = _steps.SourceSteps(path, stream)
        super().__init__(self._steps)
        self._must_flush = threading.Event()
        self._has_flusher = False
        try:
            self._do(self._steps.begin, _deadline(timeout))
        except BaseException:
            self._steps.close()
            raise

    @property
    def committed(self) -> int:
        """The records that earlier sources of this name have sent, and that are committed."""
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
        """The records that were accepted, also by a call that has failed."""
        return self._stream.count

    @property
    def acknowledged(self) -> int:
        """Complete when the source has ended."""
        return self._stream.acknowledged()

    def _deadline(self, timeout: Optional[float]) -> float:
        return _deadline(self.timeout if timeout is None else timeout)

    def send(self, record: Record, timeout: Optional[float] = None) -> None:
        """Sends a copy of the record, within 0.1 s. After a timeout it was not accepted."""
        if not self._stream.is_collecting:
            self._do(self._steps.prepare, self._deadline(timeout))
        self._add(self._stream.add, record)

    def send_many(self, records: Iterable[Record], timeout: Optional[float] = None) -> None:
        """Sends records while the iterator runs. A list takes a fraction of the time."""
        deadline = self._deadline(timeout)
        if isinstance(records, (list, tuple)):
            for part in _steps.divide(records):
                self._do(self._steps.prepare, deadline)
                self._add(self._stream.add_many, part)
            return
        iterator, is_over = iter(records), False
        while not is_over:
            if not self._stream.is_collecting:  # before the iterator gives up a record
                self._do(self._steps.prepare, deadline)
            is_over = True
            for record in iterator:
                self._add(self._stream.add, record)
                is_over = False
                break

    def set_position(self, position: bytes) -> None:
        """Declares that all records before this place in the input have been sent. A position is
        1 to 64 bytes of the program's choice, and is committed together with those records.
        Reading from it must always yield the same records in the same order.

        This method does not wait for the node, and may be called after every record. While the
        program skips committed records, positions are ignored until the first record is sent."""
        self._steps.check()
        with self._lock:
            is_kept = self._stream.set_position(position)
        if is_kept and not self._must_flush.is_set():
            self._flush_soon()

    def _add(self, add: Callable[[_Result], None], records: _Result) -> None:
        with self._lock:
            add(records)
            if self._stream.output:
                self._steps.send_frames()
        if not self._must_flush.is_set():
            self._flush_soon()

    def _flush_soon(self) -> None:
        self._must_flush.set()
        if not self._has_flusher:
            self._has_flusher = True
            try:
                threading.Thread(target=_flush_often, args=(weakref.ref(self), self._must_flush),
                                 name="weft", daemon=True).start()
            except RuntimeError:  # there are too many threads, or the program ends
                self._has_flusher = False
                self._must_flush.clear()
                self.flush()

    def _flush_now(self) -> None:
        is_done = False
        if self._lock.acquire(blocking=False):
            try:
                is_done = self._steps.flush_now()
            finally:
                self._lock.release()
        if not is_done:
            self._must_flush.set()

    def flush(self, timeout: Optional[float] = None) -> None:
        """Waits until all records are sent to the node."""
        self._do(self._steps.flush, self._deadline(timeout))

    def close(self, timeout: Optional[float] = None) -> None:
        """Ends the input, and waits for the last acknowledgement."""
        self._do(self._steps.finish, self._deadline(timeout))
        self._must_flush.set()  # ends the thread

    def __enter__(self) -> Source:
        return self

    def __exit__(self, kind: Optional[type[BaseException]], error: Optional[BaseException],
                 trace: Optional[TracebackType]) -> None:
        try:
            if error is None:
                self.close()
        finally:
            self._steps.close()
            self._must_flush.set()

    def __del__(self) -> None:
        self._must_flush.set()


def _flush_often(source_of: Callable[[], Optional[Source]], must_flush: threading.Event) -> None:
    """A thread for the records that the program does not flush."""
    while True:
        must_flush.wait()
        time.sleep(_steps.LINGER_S)
        must_flush.clear()
        source = source_of()
        if source is None or source._steps.is_closed:
            return
        source._flush_now()
        del source


class Sink(_Stream):
    """Iterates over records. They are acknowledged when the loop asks for more. A loop may
    be left, and another one goes on.

    Threads may share a sink: each record goes to one of them. If a source was lost, the end
    of the input is a StreamError."""

    def __init__(self, path: str, stream: SinkStream, timeout: Optional[float]) -> None:
        self.timeout = timeout
        self._steps = _steps.SinkSteps(path, stream)
        super().__init__(self._steps)
        self._do(self._steps.open, _deadline(timeout))

    @property
    def lost(self) -> list[str]:
        """A sentence for each source that has failed, and with it some of its records."""
        return self._steps.stream.lost

    def _next_batch(self) -> list[bytes]:
        if not self._do(self._steps.fill, _deadline(self.timeout)):
            return []
        return self._steps.take_rest()

    def batches(self) -> Iterator[list[bytes]]:
        """The records as they arrive, many at a time."""
        return iter(self._next_batch, [])

    def __iter__(self) -> Sink:
        return self

    def __next__(self) -> bytes:
        while True:
            for record in self._steps.rest:
                return record
            if not self._do(self._steps.fill, _deadline(self.timeout)):
                raise StopIteration

    def close(self) -> None:
        """Sources learn which records were acknowledged. A thread that waits for more fails."""
        if not self._lock.acquire(blocking=False):
            self._steps.shut()  # that thread has acknowledged them
            return
        try:
            self._steps.close()
        finally:
            self._lock.release()

    def __enter__(self) -> Sink:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
