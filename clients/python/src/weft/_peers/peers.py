"""The blocking handle of a peer."""

from __future__ import annotations

import builtins
import itertools
import select
import threading
from time import monotonic
from typing import Iterable, Optional, SupportsIndex, Union

from .._base.threads import PollWakeup, Wakeup
from .._peer_messages import (
    EndOfMessagesError,
    Message,
    NodeId,
    encode_barrier,
    node_id,
    node_ids,
    owner_of,
    view_record,
)
from .._protocol import WeftError
from .._protocol.wire import FRAME_BYTES
from .._streams.blocking import deadline_of
from .protocol import PeerCore
from .siblings import owner_for_thread
from .steps import PeerSteps
from .waits import Call, Caller, Kind, Waits

# How long a receive waits on the single-threaded fast path, `await_briefly`. Other threads cannot
# end that wait, so this limits the delay if a second thread starts using the handle.
BRIEF_S = 0.05


class _Thread(threading.local):
    def __init__(self, threads: set[int]) -> None:
        self.caller = Caller(owner_for_thread())
        threads.add(threading.get_ident())


class _Sleeper(PollWakeup):
    """Lets one call sleep until a descriptor is readable, or until another thread wakes it."""

    def __init__(self, descriptor: int) -> None:
        super().__init__()
        self._queued_poll = select.poll()
        self._queued_poll.register(self, select.POLLIN)
        self._poll = select.poll()
        self._poll.register(descriptor, select.POLLIN)
        self._poll.register(self, select.POLLIN)

    def sleep(self, seconds: float, is_queued: bool) -> None:
        self.wait(self._queued_poll if is_queued else self._poll, min(seconds, Wakeup.SLEEP_MAX_S))


class Peers:
    """The handle of a [peer](peers.md). Iterating over it yields each [`Message`](#weftmessage),
    until a [planned stop](#weftpeersleave) completes or the handle is closed. Pass node ids as
    integers or strings of digits.

    The end of a `with` block flushes and closes the handle. An exception, including `sys.exit(0)`,
    skips the flush. If the flush times out, the handle still closes, and messages may be lost.

    The handle remains usable after a `PeerError` or `TimeoutError`. Even without a timeout, a send
    or flush can raise `TimeoutError` [to avoid a deadlock](peers.md#sending-before-receiving).
    """

    def __init__(self, path: str, core: PeerCore, timeout: Optional[float],
                 open_timeout: float) -> None:
        self.timeout = timeout
        self._steps = PeerSteps(self, path, core)
        self._threads: set[int] = set()  # The threads that have used the handle.
        self._thread = _Thread(self._threads)
        self._sleepers: builtins.list[_Sleeper] = []  # Idle sleepers, kept for reuse.
        try:
            self._run(self._call("list", open_timeout), self._steps.open())
        except BaseException:
            self.close()
            raise

    def _call(self, kind: Kind, timeout: Optional[float]) -> Call:
        return Call(kind, self._thread.caller, self.timeout if timeout is None else timeout)

    def _run(self, call: Call, waits: Waits) -> None:
        try:
            sleeper = self._sleepers.pop()
        except IndexError:
            sleeper = _Sleeper(self._steps.descriptor)
        call.waits, call.wake = waits, sleeper.notify
        try:
            while (seconds := self._steps.step(call)) is not None:
                sleeper.sleep(seconds, call.is_queued)
        except BaseException:
            self._steps.cancel(call)
            raise
        finally:
            self._sleepers.append(sleeper)

    @property
    def id(self) -> int:
        """The id of the local node."""
        return self._steps.core.id

    def list(self, wait: SupportsIndex = 0, timeout: Optional[float] = None) -> builtins.list[int]:
        """Returns the sorted node ids of all peers, including this one, once there are at least
        `wait` peers."""
        found: builtins.list[int] = []
        self._run(self._call("list", timeout), self._steps.await_peers(wait, found))
        return found

    @staticmethod
    def owner(nodes: Iterable[NodeId], key: Union[bytes, str]) -> int:
        """Returns the node in `nodes` that [owns the key](peers.md#owners-of-keys)."""
        return owner_of(nodes, key)

    def send_to(self, node: NodeId, record: object, timeout: Optional[float] = None) -> None:
        """Queues a copy of the record for the peer on `node`. A call that fails has sent nothing.
        The record may be any buffer of up to 16 MiB, such as a NumPy array, but not a masked array
        or an array of objects."""
        steps, caller = self._steps, self._thread.caller
        if steps.append(caller, node, record):
            return
        to, body = node_id(node), view_record(record)
        try:
            if to is not node or body is not record:
                if len(body) < FRAME_BYTES // 2 and steps.append(caller, to, bytes(body)):
                    return
            if not steps.send_at_once(caller, to, body):
                call = self._call("send", timeout)
                self._run(call, steps.send(call, [to], body))
        finally:
            if isinstance(body, memoryview):
                # If a traceback kept the view alive, the program could not resize its buffer.
                body.release()

    def fan_out_barrier(self, nodes: Iterable[NodeId], checkpoint: SupportsIndex,
                        epoch: SupportsIndex = 0, flags: SupportsIndex = 0,
                        timeout: Optional[float] = None) -> None:
        """Sends a barrier to each of the nodes, even if some sends fail.

        If any send failed, the call raises `PeerError`. If sends only timed out, it raises
        `SendTimeoutError`. Repeat the call only for the nodes in the error's attributes `failed`
        and `timed_out`, because the others would get the barrier twice.
        """
        call, body = self._call("send", timeout), encode_barrier(checkpoint, epoch, flags)
        self._run(call, self._steps.send(call, node_ids(nodes), body, is_barrier=True))

    def _fill(self, timeout: Optional[float]) -> None:
        caller = self._thread.caller
        if self._steps.fill(caller):
            return
        deadline = deadline_of(self.timeout if timeout is None else timeout)
        until = min(deadline, monotonic() + BRIEF_S)
        if len(self._threads) > 1 or not self._steps.await_briefly(caller, until, deadline):
            call = self._call("receive", timeout)
            call.deadline = deadline
            self._run(call, self._steps.receive())

    def recv(self, timeout: Optional[float] = None) -> Message:
        """Waits for the next [`Message`](#weftmessage)."""
        if monotonic() >= self._steps.fresh_until:
            self._fill(timeout)
        while True:
            for message in self._steps.inbox.rest:
                return message
            self._fill(timeout)

    def drain(self) -> builtins.list[Message]:
        """Returns the messages that have arrived, without waiting. With `align=True`, the list ends
        with the first message that is not a record."""
        count = self._steps.drain(self._thread.caller)
        return [*itertools.islice(self._steps.inbox.rest, count)]

    def resume(self, node: Optional[NodeId] = None) -> None:
        """Resumes a sender that [a barrier has paused](peers.md#aligning-barriers), or by default
        all senders."""
        self._threads.add(threading.get_ident())
        self._steps.resume(0 if node is None else node_id(node, 0))

    def leave(self) -> None:
        """Begins a [planned stop](peers.md#leaving). Keep receiving until the iteration ends. A
        signal handler can always call this method, even on a closed handle:

            with node.peers("mesh") as peers:
                signal.signal(signal.SIGTERM, lambda *_: peers.leave())
                for message in peers:
                    print(message)
        """
        self._steps.leave()

    def flush(self, timeout: Optional[float] = None) -> None:
        """Waits until all sent messages have reached the receivers' handles. Raises
        `LostMessagesError` if any may have been lost since the last flush. Every thread or task
        that has sent messages gets this error from its own flush."""
        call = self._call("flush", timeout)
        self._run(call, self._steps.flush(call))

    def close(self) -> None:
        """Closes the handle without waiting. Call `flush()` first, or receivers get a "lost"
        message."""
        self._steps.close()

    def __iter__(self) -> Peers:
        return self

    def __next__(self) -> Message:
        is_fresh = monotonic() < self._steps.fresh_until
        while True:
            if is_fresh:
                for message in self._steps.inbox.rest:
                    return message
            try:
                self._fill(None)
            except WeftError as error:
                if self._steps.is_closed or isinstance(error, EndOfMessagesError):
                    raise StopIteration from None
                raise
            is_fresh = True

    def __enter__(self) -> Peers:
        return self

    def __exit__(self, kind: object, error: Optional[BaseException], trace: object) -> None:
        try:
            if error is not None:
                self._steps.abort(error)
            elif not (self._steps.is_closed or self._steps.is_inherited):
                # Do not raise again for a loss that was already reported to any thread.
                self._thread.caller.known_losses = None
                self.flush()
        finally:
            self.close()
