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
from typing import (
    Any,
    Callable,
    Iterable,
    Iterator,
    Optional,
    Sequence,
    TypeVar,
    Union,
)

from ._base.argument_order import TIMEOUT_FIRST, TIMEOUT_LAST, either_order
from ._base.arguments import INTERVAL_S, MAX_BYTES, check_text
from ._base.threads import Abandoned, Lock, Locked, Wakeup, start_daemon
from ._batches import Batches
from ._batches.batches import BatchReader
from ._group import Group
from ._peer_messages import NodeId, node_id
from ._peers import Peers
from ._peers.protocol import PeerCore
from ._protocol import KeyOf, Mark, Outcome, Record
from ._protocol.streams import SinkStream, SourceStream
from ._protocol.wire import owner_fields
from ._streams import steps as _steps
from ._streams.blocking import deadline_of, run, wait_for_input
from ._streams.link import socket_path
from ._streams.steps import Steps
from ._streams.unfinished import Unfinished

_Result = TypeVar("_Result")

# How often a thread that waits for a commit reads from the node itself. With a reading thread, this
# matters only if an exception from a signal handler has interrupted the handling of a frame.
_CHECK_WITH_READER_S = 0.5
_CHECK_WITHOUT_READER_S = 0.002


def connect(path: Union[str, os.PathLike[str], None] = None, timeout: float = 30.0,
            wait: float = 10.0) -> Node:
    """Connects to the node on this machine.

    - `path` is the node's socket. If you omit it, Weft uses `$WEFT_NODE_SOCKET`, or else the socket
      configured in the file `$WEFT_CONFIG`, or else the default path.
    - `timeout` is the default time limit of each request.
    - `wait` is the number of seconds to wait for a node that is still starting."""
    node = Node(socket_path(path), timeout)
    run(_steps.wait_for_node(node.path, min(wait, timeout)), deadline_of(timeout),
        lambda: f"the node at {node.path} is not responding")
    return node


# --- requests ---

class Node:
    """The local node, which `connect()` returns.

    Each request uses its own connection, so the node may restart between two requests.

    - `kv` is the [KV store](#weftkeys).
    - `path` is the node's socket.
    - `timeout` limits each request, such as `info()`, that has no timeout of its own."""

    def __init__(self, path: str, timeout: float) -> None:
        self.path = path
        self.timeout = timeout
        self.kv = Keys(self)

    def call(self, command: str, timeout: Optional[float] = None, **fields: Any) -> Any:
        """Sends any [JSON request](requests.md) with the given fields, and returns
        the decoded answer."""
        return run(_steps.call(self.path, command, fields),
                   deadline_of(self.timeout if timeout is None else timeout),
                   lambda: f"the node did not answer {command} in time")

    def info(self, timeout: Optional[float] = None) -> dict[str, Any]:
        """Returns the node's [identity and state](requests.md#info)."""
        return dict(self.call("info", timeout))

    def health(self, timeout: Optional[float] = None) -> dict[str, Any]:
        """Returns the node's [health](requests.md#the-node-and-the-cluster)."""
        return dict(self.call("health", timeout))

    def members(self, wait: int = 0, timeout: Optional[float] = None) -> list[dict[str, Any]]:
        """Waits until at least `wait` cluster members are active, and returns all members. Each
        member is a dict with fields such as `id` (a string), `state` and `live`."""
        return list(self.call("members", timeout, wait=wait))

    def checkpoint(self, timeout: Optional[float] = None) -> dict[str, Any]:
        """Takes a [checkpoint](delivery.md#checkpoints), and returns a dict that describes it.
        **An aborted checkpoint raises no exception**, so check that `outcome` is "committed"."""
        return dict(self.call("barrier", timeout))

    def owner(self, stage: str, key: Union[bytes, str],
              timeout: Optional[float] = None) -> dict[str, Any]:
        """Returns a dict that describes the key's destination.

        - `partition` is the key's partition, and `partitions` is the number of partitions. Both are
          None if the stage has no fixed partitions.
        - `node` and `node_name` identify the node that holds the key. Both are None while no node
          holds it."""
        return dict(self.call("owner", timeout, **owner_fields(stage, key)))

    def events(self, timeout: Optional[float] = None) -> Changes:
        """Returns the [`Changes`](#weftchanges) of members, KV entries and checkpoints."""
        return Changes(_steps.Changes(self.path, "events", {}), timeout)

    def watch(self, prefix: str = "", timeout: Optional[float] = None) -> Changes:
        """Returns [`Changes`](#weftchanges), which yields every node's KV entries whose names begin
        with `prefix`, and then their changes. Each change has the fields `node` ([a
        string](#weftkeys)), `key` and `value`. The value is None when the entry was deleted or has
        expired, or its node has stopped."""
        return Changes(_steps.Changes(self.path, "kv_watch", {"prefix": prefix}), timeout)

    @either_order(TIMEOUT_FIRST, TIMEOUT_LAST)
    def source(self, stage: str, key: Optional[KeyOf] = None, sinks: int = 1,
               timeout: Optional[float] = None,
               on_mark: Optional[Callable[[Mark], None]] = None,
               on_outcome: Optional[Callable[[Outcome], None]] = None,
               name: Optional[str] = None, to: Union[int, str, None] = None) -> Source:
        """Opens a [`Source`](#weftsource), which sends records to a stage.

        - `name` makes this a [named source](sources.md#named-sources), which can resume after a
          crash. Your program must
          [skip its committed records](sources.md#writing-a-source-that-resumes).
        - `key` is a function that receives a record as bytes, and returns its key as bytes or a str
          (encoded as UTF-8). By default, the key is the whole record, without a leading byte-order
          mark or a trailing carriage return. You can compute [the same keys as
          `weft send`](files.md#the-same-keys-in-python).
        - `sinks` is the number of nodes that must have a sink of the stage before the source opens.
        - `timeout` limits [only the wait for sinks](#timeouts).
        - `to` is the id of a node whose at-most-once sink [receives all
          records](delivery.md#sending-to-one-node), whatever their keys are.
        - `on_mark` is called with a [`Mark`](#weftmark) when a
          [checkpoint](delivery.md#checkpoints) passes through the source, and `on_outcome` is
          called with its [`Outcome`](#weftoutcome).

        Hashing the results of `key` is slow without the package `xxhash` or the system's
        libxxhash."""
        return Source(self.path, SourceStream(stage, key, sinks, on_mark, on_outcome, name, to),
                      timeout)

    def sink(self, stage: str, sources: int = 1,
             on_mark: Optional[Callable[[Mark], None]] = None,
             on_outcome: Optional[Callable[[Outcome], None]] = None,
             timeout: Optional[float] = None, workers: int = 1) -> Sink:
        """Opens a [`Sink`](#weftsink), which receives records
        [at most once](delivery.md#at-most-once-delivery).

        - `sources` is the number of sources to wait for. The input ends when that many have
          finished and no other source is still sending. With 0, it never ends.
        - `timeout` limits the wait for each record.
        - `workers` is the number of processes on this node that open a sink of the stage. A value
          above 1 stops keys from moving between the processes, as
          [`--workers`](delivery.md#at-most-once-delivery) does.
        - `on_mark` is called with a [`Mark`](#weftmark) between the records before and after a
          [checkpoint](delivery.md#checkpoints). The checkpoint waits until `on_mark` returns.
        - `on_outcome` is called with the checkpoint's [`Outcome`](#weftoutcome)."""
        return Sink(self.path, SinkStream(stage, sources, on_mark, on_outcome, workers=workers),
                    timeout)

    def batches(self, stage: str, directory: Union[str, os.PathLike[str]],
                after: Union[int, Callable[[], int], None],
                sources: Union[int, Iterable[str]] = 1, timeout: Optional[float] = None,
                max_bytes: int = MAX_BYTES, partition: Optional[tuple[int, int]] = None,
                commit_interval: float = INTERVAL_S) -> Batches:
        """Returns a stage's records in numbered [`Batches`](#weftbatches). To process them exactly
        once, follow [three rules](sinks.md#batches). See [the SQLite recipe](../recipes/sqlite.md).

        - `directory` holds the batches that you have not processed yet. It belongs to this stage,
          and only one program can use it at a time.
        - `after` is a function that returns the stored number of the last batch that you processed,
          or 0 if there is none. You receive only later batches. The function is called in your own
          thread once the directory is locked.
        - `sources` lists the names of the [job's sources](jobs.md), and the loop ends
          after their last batch. With `sources=0`, the loop runs forever, even while its node
          restarts. Any other number is [how many sources must finish](jobs.md#counted-jobs).
        - `timeout` limits the wait for each batch.
        - `max_bytes` limits the [size of the directory](sinks.md#when-a-directory-is-full).
        - `partition=(2, 3)` selects [fixed partition](sinks.md#fixed-partitions) 2 of 3.
        - `commit_interval` is the [time between two commits](delivery.md#the-commit-interval) in
          seconds. 0 selects the shortest interval."""
        reader = BatchReader(self.path, stage, directory, after, sources, max_bytes, partition,
                             commit_interval)
        return Batches(reader, timeout)

    def peers(self, stage: str, timeout: Optional[float] = None, *, align: bool = False,
              watch: bool = False, pace: bool = False) -> Peers:
        """Opens a [`Peers`](#weftpeers) handle, which exchanges messages with the programs that
        have opened this stage on other nodes. See [Peers](peers.md) for an example.

        `timeout` is the default time limit of the handle's calls. With `align`, each barrier
        [pauses its sender](peers.md#aligning-barriers) until `resume()`. With `watch`, the messages
        "joined" and "left" [report each change](peers.md#watching-the-list) of the list of peers.
        With `pace`, senders [cannot get far ahead](peers.md#pacing) of this program, so barriers
        arrive quickly."""
        return Peers(self.path, PeerCore(stage, align, watch, pace), timeout, self.timeout)

    def register_peer(self, node: NodeId, address: str,
                      timeout: Optional[float] = None) -> None:
        """Tells the local node to reach the member `node` at an [address](peers.md#addresses) such
        as "192.0.2.7:7742". The address applies until you replace it or the local node stops."""
        self.call("register_peer", timeout, node=str(node_id(node)),
                  address=check_text(address))

    def group(self, name: str, size: int = 0,
              on_record: Optional[Callable[[int, bytes], object]] = None,
              timeout: Optional[float] = None,
              on_wait: Optional[Callable[[str], object]] = None) -> Group:
        """Opens this program's member of a [`Group`](#weftgroup) of `size` programs.
        See [Groups](groups.md) for an example.

        - A `size` of 0 stands for `$WEFT_GROUP_SIZE`, which `weft dev` sets.
        - `on_record` is called with the sender's rank and the record. It [must not send or
          wait](groups.md#rules), and cannot be `async`. Without this callback, any arriving record
          fails the group. `exchange()` and `allreduce()` do not need it.
        - `timeout` limits only the wait for the other members to join.
        - `on_wait` is called after one second of waiting for a member, with a sentence that names
          the member. When the wait ends, `on_wait` is called again with an empty string, unless the
          wait was for members to join."""
        return Group(self.path, name, size, on_record, on_wait, timeout)

    def committing_sink(self, stage: str, on_mark: Callable[[Mark], None],
                        on_outcome: Callable[[Outcome], None], sources: int = 1,
                        on_header: Optional[Callable[[str], None]] = None,
                        timeout: Optional[float] = None, since: Optional[int] = None) -> Sink:
        """Opens a sink for a program that stores its pending records itself. Most programs should
        use `batches` instead. A node accepts only one such sink per stage, and the program must
        follow [the rules of the local protocol](../internals/local.md#exactly-once-sinks).

        - `on_mark` must store all earlier records durably before it returns.
        - `on_outcome` receives an [`Outcome`](#weftoutcome). Use the stored records only if its
          `state` is "committed".
        - `on_header` is called with the header of CSV records.
        - `sources` and `timeout` have the same meaning as for `sink`.
        - `since` is for a program that restarts before its sources have finished. Before you
          first open the sink, send the JSON request `outcome` with `node.call()`. Its answer
          contains an epoch in the field `decided`. Save that epoch, and pass it as `since` on
          every start. Named sources that have finished since that epoch count towards `sources`."""
        return Sink(self.path, SinkStream(stage, sources, on_mark, on_outcome, on_header,
                                          is_committing=True, since=since), timeout)


class Keys:
    """The [KV store](kv.md), which is available as `node.kv`. The name (`key`) and the value of an
    entry must be str, and any other type raises `TypeError`. **The field `node` of an entry is a
    string**, whereas peers and groups return node ids as integers, so write
    `int(entry["node"]) in peers.list()`."""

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
        """Sets an entry of this node. The entry outlives this program. With `keep=True`, it also
        survives a restart of the node."""
        self._node.call("kv_set", timeout, key=check_text(key), value=check_text(value),
                        **{"keep": True} if keep else {})

    def delete(self, key: str, timeout: Optional[float] = None) -> None:
        """Deletes an entry of this node."""
        self._node.call("kv_del", timeout, key=check_text(key))

    def list(self, prefix: str = "", node: Optional[int] = None,
             timeout: Optional[float] = None) -> list[dict[str, Any]]:
        """Returns the entries whose names begin with `prefix`, as dicts that include `node`, `key`
        and `value`. `node` is the id of one node, or None for all live nodes."""
        return list(self._node.call("kv_ls", timeout, prefix=check_text(prefix),
                                    all=node is None, node=None if node is None else str(node)))


class Changes:
    """The iterator that `node.watch()` and `node.events()` return. Each change is a dict. The
    attribute `timeout` limits the wait for each change."""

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
        """Disconnects from the node. Leaving a `with` block also disconnects."""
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
    """Sends records to a stage. `node.source()` returns it.

    **Always close a source**, with a `with` block or with `close()`. The end of the block waits
    until all records are acknowledged. If the block raises an exception instead, the sinks are told
    that the source failed. A source that is never closed drops its unacknowledged records, and
    causes a `RuntimeWarning`."""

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
        """The last position that an earlier source of this name committed, or None."""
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
        exactly-once stage, it counts this source's committed records. On an at-most-once stage, it
        is 0 until the end. Reading it never waits."""
        if self._steps.link is not None and not self._lock.is_owned():
            with contextlib.suppress(Abandoned):
                self._receive_now()
        return self._stream.acknowledged()

    def _deadline(self, timeout: Optional[float]) -> float:
        return deadline_of(self.timeout if timeout is None else timeout)

    def send(self, record: Record, timeout: Optional[float] = None) -> None:
        """Sends one record, which is bytes, or a str that is encoded as UTF-8. A trailing line feed
        is not removed.

        The call queues a copy of the record, which is sent within 0.1 s. If the call times out, the
        record was not queued."""
        if not self._stream.is_collecting:
            self._do(self._steps.prepare, self._deadline(timeout))
        self._lock.call(self._add, record)

    def send_many(self, records: Iterable[Record], timeout: Optional[float] = None) -> None:
        """Sends records as the iterable yields them. Passing a list is several times faster than
        passing an iterator.

        After a timeout, repeat the call with the same iterator, or with a list of the same records.
        The source sends only the records that it has not accepted yet."""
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
        """Declares that all records before `position` in the input have been sent. The
        [position](sources.md#resume-from-a-position) is committed together with those records.

        This method does not wait for the node, and may be called after every record. A resumed
        source ignores this call until you send a record, so you may call it while you skip
        committed records."""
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
        """Waits until all records that were sent before this call are committed. The source stays
        open. Threads that share a source can send and wait at the same time, and one
        [commit](delivery.md#the-commit-interval) confirms all their records.

        | Exception | Meaning |
        |---|---|
        | `TimeoutError` | The records may still be committed. The source remains usable. |
        | `StreamError` | The source has failed. Its first `error.records` records are committed. |
        | `WeftError` | The stage is at-most-once and has no commits. The source remains usable. |

        After a `StreamError`, records beyond `error.records` may be committed too.

        The first call starts a thread that reads from the node. From then on, that thread may call
        `on_mark` and `on_outcome`."""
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


class Sink(_Stream):
    """Iterates over records, each of which is bytes. `node.sink()` and `node.committing_sink()`
    return it. The sink acknowledges the records that it has yielded when the program requests more.
    If the program leaves a loop early, its next loop resumes with the following record. The
    attribute `timeout` limits the wait for each record.

    If a source was lost, the loop delivers the records that did arrive, and raises `StreamError` at
    the end of the input. A sink with `sources=0` never reaches the end, so check `sink.lost`.

    If threads share a sink, each record goes to one of them. The end of a `with` block closes the
    sink."""

    def __init__(self, path: str, stream: SinkStream, timeout: Optional[float]) -> None:
        self.timeout = timeout
        self._steps = _steps.SinkSteps(path, stream)
        super().__init__(self._steps)
        self._do(self._steps.open, deadline_of(timeout))

    @property
    def lost(self) -> list[str]:
        """One message for each source that has failed, and whose records may be incomplete."""
        return self._steps.stream.lost

    @property
    def sender(self) -> Optional[int]:
        """The id of the node that sent the latest record or list of records. It is None before the
        first record, and on an exactly-once stage. It is meaningful only if a single thread or task
        reads the sink."""
        return self._steps.stream.sender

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
        """Yields lists of records as they arrive. These lists are unrelated to the numbered batches
        of `node.batches()`."""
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
        except (Locked, Abandoned):
            self._steps.shut()  # The waiting thread has already acknowledged the records.

    def __enter__(self) -> Sink:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
