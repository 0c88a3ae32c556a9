"""The blocking handle of a peer."""

from __future__ import annotations

import builtins
import contextlib
import math
import select
import socket
import weakref
from typing import Iterable, Optional, SupportsIndex

from ._peer_protocol import Message, encode_barrier, encode_record, to_u64
from ._peer_steps import Call, PeerSteps, Waits, node_ids
from ._protocol import WeftError


class _Sleeper:
    """Lets one call sleep until a descriptor is readable, or until another thread wakes it."""

    def __init__(self, descriptor: int) -> None:
        self._reader, self._writer = socket.socketpair()
        for end in self._reader, self._writer:
            end.setblocking(False)
            weakref.finalize(self, end.close).atexit = False
        self._poll = select.poll()
        self._poll.register(descriptor, select.POLLIN)
        self._poll.register(self._reader, select.POLLIN)

    def wake(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self._writer.send(b"!")

    def sleep(self, seconds: float) -> None:
        if self._reader.fileno() in dict(self._poll.poll(math.ceil(seconds * 1000))):
            self._reader.recv(4096)


class Peers:
    """The handle of a [peer](peers.md). `node.peers()` returns it. Iterating over it yields each
    [`Message`](#weftmessage) until the handle is closed. The end of a `with` block calls `flush()`
    unless the block has raised an exception, and then closes the handle.

    The attribute `timeout` limits each call that has no timeout of its own. The handle remains
    usable after a [`PeerError`](#weftpeererror), a `TimeoutError` or a `KeyboardInterrupt`. Any
    other `WeftError` means that the handle is closed, or that its own node has stopped.

    Any threads may send while one receives. A signal handler may call only `close()`. A send that a
    signal has interrupted has either sent its whole record or nothing. A forked child cannot use
    its parent's handle, and does not disturb it."""

    def __init__(self, path: str, stage: str, timeout: Optional[float],
                 open_timeout: float) -> None:
        self.timeout = timeout
        self._steps = PeerSteps(path, stage)
        self._sleepers: builtins.list[_Sleeper] = []  # No call is using these.
        try:
            self._run(self._steps.open(), open_timeout)
        except BaseException:
            self.close()
            raise

    def _run(self, waits: Waits, timeout: Optional[float]) -> None:
        try:
            sleeper = self._sleepers.pop()
        except IndexError:
            sleeper = _Sleeper(self._steps.epoll.fileno())
        call = Call(waits, self.timeout if timeout is None else timeout, sleeper.wake)
        try:
            while (seconds := self._steps.step(call)) is not None:
                sleeper.sleep(seconds)
        finally:
            self._steps.waiters.discard(call.wake)
            self._sleepers.append(sleeper)

    @property
    def id(self) -> int:
        """The id of the local node."""
        return self._steps.core.id

    def list(self, wait: SupportsIndex = 0, timeout: Optional[float] = None) -> builtins.list[int]:
        """Returns the ids of the live nodes that read the stage, including the local node, in
        ascending order. Waits until there are at least `wait` of them."""
        found: builtins.list[int] = []
        self._run(self._steps.await_peers(wait, found), timeout)
        return found

    def send_to(self, node: SupportsIndex, record: object, timeout: Optional[float] = None) -> None:
        """Queues a copy of the record for the peer on that node. The record is a str, which is
        encoded as UTF-8, or any buffer of up to 16 MiB, such as bytes or a NumPy array.

        Raises `PeerError` if the peer [is absent](peers.md#when-a-call-waits). A call that fails or
        times out has sent nothing."""
        to, body = to_u64("node", node, 1), encode_record(record)
        if not self._steps.append(to, body):
            self._run(self._steps.send([to], body), timeout)

    def fan_out_barrier(self, nodes: Iterable[SupportsIndex], checkpoint: SupportsIndex,
                        epoch: SupportsIndex = 0, flags: SupportsIndex = 0,
                        timeout: Optional[float] = None) -> None:
        """Sends a barrier with these three numbers to each node, after its earlier records.

        The call tries every node. It then raises `PeerError` if any has failed, or else
        `TimeoutError` if any has timed out. Both errors have the attributes `failed` and
        `timed_out`. Repeat the call only for those nodes, or the others get the barrier twice."""
        body = encode_barrier(checkpoint, epoch, flags)
        self._run(self._steps.send(node_ids(nodes), body, is_barrier=True), timeout)

    def recv(self, timeout: Optional[float] = None) -> Message:
        """Waits for the next [`Message`](#weftmessage)."""
        while True:
            for message in self._steps.core.rest:
                return message
            self._run(self._steps.receive(), timeout)

    def drain(self) -> builtins.list[Message]:
        """Returns the messages that have arrived, without waiting."""
        self._steps.drain()
        return [*self._steps.core.rest]

    def flush(self, timeout: Optional[float] = None) -> None:
        """Waits until everything that was sent has reached the receivers' handles. Raises
        `PeerError` if a stream has broken with unacknowledged messages since the last flush."""
        self._run(self._steps.flush(), timeout)

    def close(self) -> None:
        """Closes the handle without waiting. Call `flush()` first, or the receivers get "lost"."""
        self._steps.close()

    def __iter__(self) -> Peers:
        return self

    def __next__(self) -> Message:
        while True:
            for message in self._steps.core.rest:
                return message
            try:
                self._run(self._steps.receive(), None)
            except WeftError:
                if self._steps.is_closed:
                    raise StopIteration from None
                raise

    def __enter__(self) -> Peers:
        return self

    def __exit__(self, kind: object, error: Optional[BaseException], trace: object) -> None:
        try:
            if error is None and not (self._steps.is_closed or self._steps.is_inherited):
                self.flush()
        finally:
            self.close()
