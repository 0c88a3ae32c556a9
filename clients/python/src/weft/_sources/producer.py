"""The producer: a source for servers, which confirms each record and reconnects by itself.

One background thread owns the connection. Callers only queue their records and wait, so that no
timeout, signal or cancellation can leave the connection in an unknown state.

    queued ──the thread takes it──► written ──► committed, or unknown if the connection fails
       └──the caller gives up, or the record is refused──► never sent

The thread and the caller both remove a record from the queue in one atomic step, so exactly one of
them gets it. A record never returns to the queue, and is therefore never sent twice. The queue has
one record for each waiting call, and the node's flow control bounds the written records."""

from __future__ import annotations

import atexit
import contextlib
import os
import select
import socket
import threading
import time
import weakref
from collections import OrderedDict, deque
from typing import Any, Callable, Iterator, Optional, Union

from .._base.arguments import to_bytes
from .._base.threads import Wakeup, start_daemon
from .._protocol import NoNodeError, Record, SendTimeoutError, StreamError, WeftError
from .._streams.blocking import check_can_poll, deadline_of
from .._streams.connection import Connection, Steps
from .._streams.processes import left_to_parent
from .._streams.requests import socket_path
from .steps import ENDED, FAILED, NODE_STOPPING, REFUSED, STARTED, SourceSteps

_RECONNECT_S = 0.05  # The pause after a connection has failed.
_EXIT_S = 5.0  # How long an exiting program waits for its producers to end their input.
_CLOSED = "the producer is closed"


def _outcome(error: Exception, *, may_be_committed: bool) -> Exception:
    """Adds the attribute that tells the caller of `send` what has happened to the record."""
    vars(error)["may_be_committed"] = may_be_committed
    return error


class Call:
    """One call of `send`. The background thread calls `notify` once the outcome is known."""

    def __init__(self, record: Record, key: Optional[Record], notify: Callable[[], None]) -> None:
        try:
            check_can_poll()
            self.record = to_bytes(record)
            self.key = None if key is None else to_bytes(key, "a key")
        except (TypeError, ValueError, WeftError) as error:
            _outcome(error, may_be_committed=False)
            raise
        self.is_done = False
        self.error: Optional[Exception] = None
        self._notify = notify

    def key_of(self, _: bytes) -> bytes:
        return self.key or b""

    def finish(self, error: Optional[Exception] = None) -> None:
        self.error = error
        self.is_done = True
        self._notify()


def _nonblocking_pair() -> tuple[socket.socket, ...]:
    pair = socket.socketpair()
    for end in pair:
        end.setblocking(False)  # The sockets of gevent ignore SOCK_NONBLOCK.
    return pair


class Sender:
    """The queue and the thread of a producer in one process."""

    def __init__(self, stage: str, path: Union[str, os.PathLike[str], None]) -> None:
        self._stage = stage
        self._path = path
        self._is_closed = False
        self._queued: OrderedDict[Call, bool] = OrderedDict()
        self._written: deque[Call] = deque()
        self._source = self._new_source("")
        self._failure = ""  # Why the last connection failed, until another one is made.
        self._running = threading.Lock()  # The thread that takes it serves the queue.
        self._thread: Optional[threading.Thread] = None
        # A byte that is sent to the second socket of this pair wakes the thread.
        self._wakeup: tuple[socket.socket, ...] = ()
        _senders.add(self)

    def _new_source(self, path: str) -> SourceSteps:
        return SourceSteps(path, self._stage, None, is_producer=True)

    def replace_in_child(self) -> Sender:
        """Returns a new sender for a forked child, which must not send the records of its parent.
        This sender cannot be reused, because under gevent its thread survives the fork."""
        successor = Sender(self._stage, self._path)
        successor._is_closed, self._is_closed = self._is_closed, True
        _senders.discard(self)
        self._queued.clear()
        for end in self._wakeup:
            end.close()
        return successor

    # --- the callers ---

    def submit(self, call: Call) -> None:
        """Queues the record. The caller must finally call `withdraw`, even if this raises."""
        self._queued[call] = True
        if self._is_closed:
            self._refuse_queued(_CLOSED)
        elif self._running.locked():
            self._wake()
        else:
            start_daemon(self._run)

    def withdraw(self, call: Call) -> bool:
        """Returns True if the record was still queued, in which case it is never sent."""
        return self._queued.pop(call, False)

    def conclude(self, call: Call, timeout_error: type[Exception]) -> None:
        """Ends a call that has stopped waiting. Raises an error unless its record is committed."""
        if self.withdraw(call):
            reason = ("the node is shutting down" if self._source.has(NODE_STOPPING) else
                      self._source.native.waits_for())
            text = f"timed out: {self._failure or reason}; the record was not sent"
            raise _outcome(timeout_error(text), may_be_committed=False)
        if not call.is_done:
            text = (f"{self._source.timeout_message()}; the record was sent, and may still be "
                    "committed")
            raise _outcome(timeout_error(text), may_be_committed=True)
        if call.error is not None:
            raise call.error

    def close(self) -> None:
        """Tells the thread to end the input, and does not wait for that."""
        self._is_closed = True
        self._refuse_queued(_CLOSED)
        self._wake()

    def join(self, seconds: float, timeout_error: type[Exception] = TimeoutError) -> None:
        """Waits for the thread of a closed sender."""
        if self._thread is not None:
            self._thread.join(min(seconds, threading.TIMEOUT_MAX))
            if self._thread.is_alive():
                raise timeout_error(self._source.timeout_message())

    def _wake(self) -> None:
        for end in self._wakeup[1:]:
            with contextlib.suppress(BlockingIOError):
                end.send(b"\0", socket.MSG_NOSIGNAL)

    def _take_queued(self) -> Iterator[Call]:
        with contextlib.suppress(KeyError):
            while True:
                yield self._queued.popitem(last=False)[0]

    def _refuse_queued(self, reason: str) -> None:
        for call in self._take_queued():
            error = WeftError(f"{reason}; the record was not sent")
            call.finish(_outcome(error, may_be_committed=False))

    def __del__(self) -> None:
        for end in getattr(self, "_wakeup", ()):  # __init__ may have failed.
            end.close()

    # --- the thread ---

    def _run(self) -> None:
        if not self._running.acquire(blocking=False):
            return  # Several first calls have each started a thread.
        self._thread = threading.current_thread()
        while not self._is_closed:
            try:
                if not self._wakeup:
                    self._wakeup = _nonblocking_pair()
                elif self._queued:
                    self._use_connection()
                else:
                    self._wait(None)
            except Exception as error:
                self._failure = str(error) or type(error).__name__
                is_refused = self._source.has(REFUSED) and not self._source.has(NODE_STOPPING)
                if is_refused or not isinstance(error, (NoNodeError, StreamError)):
                    self._refuse_queued(self._failure)
                time.sleep(_RECONNECT_S)
        if self not in _senders:
            # This is a greenlet in a forked child. `threading` has forgotten it, and would print a
            # KeyError if it returned.
            Wakeup().wait()

    def _wait(self, link: Optional[Connection[Any]]) -> None:
        """Waits until a caller wakes the thread, or the link is ready."""
        poll = select.poll()
        poll.register(self._wakeup[0], select.POLLIN)
        if link is not None:
            poll.register(link, select.POLLIN | (select.POLLOUT if link.can_send else 0))
        poll.poll()
        with contextlib.suppress(BlockingIOError):
            self._wakeup[0].recv(4096)

    def _use_connection(self) -> None:
        """Runs one source from its start to its end, and finishes each call that it has taken."""
        source = self._source = self._new_source(socket_path(self._path))
        try:
            for link in self._serve(source):
                self._failure = ""
                self._confirm()
                if self._is_closed and not source.has(STARTED):
                    break
                if link is None:
                    time.sleep(_RECONNECT_S)
                else:
                    self._wait(link)
        finally:
            self._confirm()
            reason = source.native.error() if source.has(FAILED) else "the connection failed"
            while self._written:
                error = StreamError(f"{reason}; the record may have been committed, and is not "
                                    "sent again", 0)
                self._written.popleft().finish(_outcome(error, may_be_committed=True))
            source.abort()

    def _serve(self, source: SourceSteps) -> Steps[None]:
        yield from source.begin()
        source.check_exactly_once()
        while True:
            # Reading comes first, so that no record is written to a node that is known to be gone.
            source.advance()
            source.check()
            if self._is_closed or source.has(NODE_STOPPING):
                break
            sent = source.native.sent
            if source.native.renew_room():
                self._write_queued()
            self._confirm()
            if source.native.sent == sent:
                yield source.link
        if self._is_closed:
            yield from source.finish()
        # Only the program ends its input, so a job must not take a stopping node for that end.
        self._confirm()
        while self._written and not source.has(ENDED | FAILED):
            yield source.link
            source.advance()
            self._confirm()

    def _write_queued(self) -> None:
        for call in self._take_queued():
            try:
                self._source.add(call.record, None if call.key is None else call.key_of)
            except ValueError as error:
                call.finish(_outcome(error, may_be_committed=False))
                continue
            call.record = call.key = b""
            self._written.append(call)
            if not self._source.native.has_room():
                return

    def _confirm(self) -> None:
        uncommitted = self._source.native.sent - self._source.native.acknowledged
        while len(self._written) > uncommitted:
            self._written.popleft().finish()


class SenderPerProcess:
    """Gives each process its own sender, which is closed when `owner` is discarded."""

    def __init__(self, owner: object, stage: str, path: Union[str, os.PathLike[str], None]) -> None:
        self._sender = Sender(stage, path)
        left_to_parent.add(self)
        weakref.finalize(owner, self.close).atexit = False

    def get(self) -> Sender:
        left_to_parent.detect_fork()
        return self._sender

    def close(self) -> None:
        self.get().close()

    def leave_to_parent(self) -> None:
        self._sender = self._sender.replace_in_child()


_senders: weakref.WeakSet[Sender] = weakref.WeakSet()


@atexit.register
def _close_all() -> None:
    """Ends the input of each producer, so that its sinks do not report a lost source."""
    left_to_parent.detect_fork()
    deadline, senders = deadline_of(_EXIT_S), list(_senders)
    for sender in senders:
        sender.close()
    for sender in senders:
        with contextlib.suppress(TimeoutError):
            sender.join(deadline - time.monotonic())


class Producer:
    """Sends a server's records to an exactly-once stage, and confirms each record. Create one
    producer, which threads or gevent's greenlets can share:

        clicks = weft.Producer("clicks")

        def handle(user, click):
            clicks.send(click, key=user, timeout=5)

    `Producer(stage, *, path=None, timeout=30)` connects to the node's socket, `path`, on the first
    `send()`. If the node stops, new calls wait until it is back. Calls in progress can fail if the
    node crashes, or if the cluster's only node shuts down.

    Whenever the producer reconnects, the sinks see a new source, and a job fails. Run the sinks as
    a [service](delivery.md#when-a-sink-exits), which keeps running when sources stop.
    """

    def __init__(self, stage: str, *, path: Union[str, os.PathLike[str], None] = None,
                 timeout: float = 30.0) -> None:
        self.timeout = timeout
        self._sender = SenderPerProcess(self, stage, path)

    def send(self, record: Record, key: Optional[Record] = None,
             timeout: Optional[float] = None) -> None:
        """Sends one record, and returns when it is committed. The default key is the whole record.
        If the node or the workers are not running, the call waits for them.

        The producer never resends a record by itself, and remains usable after any exception. A
        timeout raises `SendTimeoutError`, and a broken connection raises `StreamError`. If the
        record had already been sent, the error's attribute `may_be_committed` is true. A call that
        Ctrl-C interrupts may also have sent its record. **Repeating a call that has sent its record
        can create a duplicate**, so give each record
        [an idempotency key](http-endpoint.md).
        """
        deadline, wakeup = deadline_of(self.timeout if timeout is None else timeout), Wakeup()
        sender, call = self._sender.get(), Call(record, key, wakeup.notify)
        try:
            sender.submit(call)
            wakeup.wait(deadline - time.monotonic())
            sender.conclude(call, SendTimeoutError)
        finally:
            sender.withdraw(call)

    def close(self, timeout: Optional[float] = None) -> None:
        """Waits for the commit of the records already sent. Any `send()` that has not yet sent its
        record raises `WeftError`. Producers close automatically at exit, which can take up to 5
        seconds."""
        self._sender.close()
        self._sender.get().join(self.timeout if timeout is None else timeout)
