"""The sockets of a peer's handle, and the calls that the blocking and the asyncio client share.

A call is a generator that never blocks, and yields a `Wait` if it cannot finish. `step` resumes it
under the handle's lock after serving all sockets, which is why every call that waits also receives.
The client waits for the epoll set without the lock. Any call may consume the event that another one
waits for, so each change also wakes all `waiters`."""

from __future__ import annotations

import math
import queue
import select
import threading
import time
import weakref
from collections.abc import Callable, Generator, Iterable
from typing import NamedTuple, Optional, SupportsIndex, TypeVar, Union

from ._blocking import deadline_of
from ._link import Link, connect, left_to_parent
from ._peer_protocol import INBOX_BYTES, PeerCore, PeerError, PeerStream, to_u64
from ._protocol import FRAME_BYTES, WeftError
from ._steps import LINGER_S, PAUSE_S, QUEUE_BYTES
from ._threads import Lock, Wakeup

STUCK_S = 10  # With a full inbox, a call gives up after this time without progress.
READS_MAX = 64  # So many reads get through the sink's window.

_Result = TypeVar("_Result")
_Stream = Union[PeerCore, PeerStream]


class Wait(NamedTuple):
    reason: str
    until: float = math.inf  # The call must be resumed at this time even without an event.


Waits = Generator[Wait, None, None]


class Call:
    def __init__(self, waits: Waits, timeout: Optional[float], wake: Callable[[], None],
                 timeout_error: type[TimeoutError] = TimeoutError) -> None:
        self.waits = waits
        self.began = time.monotonic()
        self.deadline = deadline_of(timeout)
        self.wake = wake
        self.timeout_error = timeout_error


class PeerSteps:
    def __init__(self, path: str, stage: str) -> None:
        if not hasattr(select, "epoll"):
            raise WeftError("peers need select.epoll(), which gevent and eventlet remove; use "
                            "threads or asyncio instead")
        self.core = PeerCore(stage)
        self.epoll = select.epoll()
        self.waiters: set[Callable[[], None]] = set()
        self.is_closed = self.is_inherited = False
        self._path = path
        self._lock = Lock()
        self._links: dict[_Stream, Link] = {}
        self._by_descriptor: dict[int, _Stream] = {}
        self._events: dict[_Stream, int] = {}
        # A stream leaves these sets only after its work is done, so an interruption loses nothing.
        self._ready: set[_Stream] = set()
        self._unsent: set[_Stream] = set()
        self._progress_at = 0.0
        self._must_write: queue.SimpleQueue[None] = queue.SimpleQueue()
        left_to_parent.add(self)
        weakref.finalize(self, self._must_write.put, None)
        threading.Thread(target=_write_often, args=(weakref.ref(self), self._must_write),
                         name="weft", daemon=True).start()

    def leave_to_parent(self) -> None:
        self.is_inherited = True
        self.core.rest = iter(())

    def _locked(self, function: Callable[..., _Result], argument: object) -> _Result:
        left_to_parent.detect_fork()
        if self.is_inherited:
            raise WeftError("this handle belongs to the process that opened it; open it after the "
                            "fork")
        if self._lock.is_owned:
            raise WeftError("a signal handler may only close a handle that it has interrupted")
        try:
            return self._lock.call(function, argument)
        finally:
            if self.is_closed:
                self.close()

    def close(self) -> None:
        """If a signal handler calls this during another call, that call completes the work."""
        left_to_parent.detect_fork()
        self.is_closed = True
        if not self.is_inherited and not self._lock.is_owned:
            self._lock.call(PeerSteps._disconnect, self)

    def _disconnect(self) -> None:
        self.core.rest = iter(())
        for stream in list(self._links):
            if isinstance(stream, PeerStream) and stream.count == 0:
                stream.end()  # A source that started after its send gave up must not count as lost.
            self._write(stream)
            self._drop(stream)
        self._must_write.put(None)
        self.wake()

    def wake(self) -> None:
        for waiter in list(self.waiters):
            waiter()

    # --- sockets ---

    def _connect(self, stream: _Stream) -> bool:
        """Returns False if the node is not accepting connections at the moment."""
        if stream not in self._links and not stream.is_over:
            link = connect(self._path, stream.output)
            if link is None:
                return False
            self._ready.add(stream)
            self._by_descriptor[link.fileno()] = stream
            self._links[stream] = link
            self._write(stream)
        return True

    def _watch(self, stream: _Stream, events: int) -> None:
        if self._events.get(stream) == events:
            return
        self._events.pop(stream, None)
        try:
            # Without any events, epoll would still report a hang-up again and again.
            self.epoll.modify(self._links[stream], events or select.EPOLLONESHOT)
        except FileNotFoundError:
            self.epoll.register(self._links[stream], events)
        self._events[stream] = events

    def _drop(self, stream: _Stream) -> None:
        if stream in self._links:
            self._watch(stream, 0)  # The socket stays in the set while a child process has a copy.
            link = self._links.pop(stream)
            del self._events[stream], self._by_descriptor[link.fileno()]
            link.close()

    def _may_read(self, stream: _Stream) -> bool:
        return stream is not self.core or not self.core.is_full

    def _write(self, stream: _Stream) -> None:
        link = self._links.get(stream)
        if link is not None:
            if isinstance(stream, PeerStream) and stream in self._unsent:
                stream.flush()
            before = len(stream.output)
            link.send()
            if len(stream.output) < before:
                self._progress_at = time.monotonic()
            if len(stream.output) < QUEUE_BYTES <= before:
                self.wake()
            events = select.EPOLLIN if self._may_read(stream) else 0
            self._watch(stream, events | select.EPOLLOUT if link.can_send else events)
        if link is not None and link.can_send:
            self._write_soon(stream)
        else:
            self._unsent.discard(stream)

    def _write_soon(self, stream: _Stream) -> None:
        self._unsent.add(stream)
        if self._must_write.empty():
            self._must_write.put(None)

    def _write_all(self) -> None:
        for stream in list(self._unsent):
            self._write(stream)

    def _serve(self, stream: _Stream) -> None:
        self._ready.add(stream)
        if stream in self._links and self._may_read(stream):
            is_open = self._links[stream].receive_into(stream.input)
            stream.receive(time.monotonic(), is_open is not False)
            if is_open is not None:
                self.wake()
        self._write(stream)
        if stream.is_over:
            self._drop(stream)
            if isinstance(stream, PeerStream):
                self.core.settle(stream)
        self._ready.discard(stream)

    def _advance(self, rounds: int) -> None:
        """Writes the buffers, and serves each socket that is ready up to `rounds` times."""
        self._write_all()
        for _ in range(rounds):
            self._ready.update([self._by_descriptor[descriptor]
                                for descriptor, _ in self.epoll.poll(0)
                                if descriptor in self._by_descriptor])
            if not self._ready:
                return
            for stream in list(self._ready):
                self._serve(stream)

    # --- running a call ---

    def step(self, call: Call) -> Optional[float]:
        """Returns None if the call has finished, and otherwise how many seconds it may sleep."""
        return self._locked(self._step, call)

    def _step(self, call: Call) -> Optional[float]:
        self.waiters.discard(call.wake)
        if self.is_closed:
            raise WeftError("the handle is closed")
        # The sockets are read only if necessary, so that a slow program holds back its senders.
        if next(call.waits, None) is None:
            return None
        self._advance(1)
        if (wait := next(call.waits, None)) is None:
            return None
        now, deadline, advice = time.monotonic(), call.deadline, ""
        if self.core.is_full:
            deadline = min(deadline, max(call.began, self._progress_at) + STUCK_S)
            advice = (f"{INBOX_BYTES >> 20} MiB of messages are waiting for this program, so "
                      "receive them first; ")
        if now >= deadline:
            call.waits.throw(call.timeout_error(f"timed out: {advice}{wait.reason}"))
        self.waiters.add(call.wake)
        return max(0, min(deadline - now, wait.until - now, Wakeup.SLEEP_MAX_S))

    # --- the calls ---

    def open(self) -> Waits:
        while not self._connect(self.core):
            yield Wait("the local node is not accepting connections", time.monotonic() + PAUSE_S)
        while self.core.id == 0:
            self.core.check()
            yield Wait(self.core.waits_for)

    def await_peers(self, wanted: SupportsIndex, found: list[int]) -> Waits:
        count, core = to_u64("wait", wanted), self.core
        yield from self.open()
        self._advance(READS_MAX)
        while len(core.peers) < count and not core.reason:
            yield Wait(f"waiting for {count} peers of stage {core.stage}, which has only "
                       f"{len(core.peers)}")
        core.check()
        found += core.peers

    def append(self, node: int, body: bytes) -> bool:
        """The fast path of a send: adds the record to an open frame, or returns False."""
        return self._locked(self._append, (node, body))

    def _append(self, message: tuple[int, bytes]) -> bool:
        stream = self.core.streams.get(message[0])
        if stream is None or not stream.is_collecting or stream.is_ending or self.is_closed:
            return False
        self._add(stream, message[1])
        return True

    def _add(self, stream: PeerStream, body: bytes) -> None:
        self._write_soon(stream)
        framed = stream.sent
        stream.add_message(body)
        if stream.sent > framed or len(body) >= FRAME_BYTES // 2:
            self._write(stream)

    def _try_send(self, node: int, body: bytes, failed: dict[int, str]) -> Optional[Wait]:
        now, stream = time.monotonic(), self.core.streams.get(node)
        if stream is not None:
            self._serve(stream)  # An idle stream may have broken, and the message would vanish.
            if stream.refusal:
                failed[node], stream.refusal = stream.refusal, ""
                return None
        if stream is None or stream.is_over:
            stream = self.core.open_stream(node, now)
        if now >= stream.deadline and stream in self._links:
            failed[node] = stream.waits_for
            return None
        if not self._connect(stream):
            return Wait("the local node is not accepting connections", now + PAUSE_S)
        if not stream.is_attached or stream.is_ending or len(stream.output) >= QUEUE_BYTES:
            return Wait(stream.waits_for, stream.deadline)
        self._add(stream, body)
        return None

    def send(self, nodes: list[int], body: bytes, is_barrier: bool = False) -> Waits:
        """Sends the message to each node as soon as that node's stream has room."""
        failed: dict[int, str] = {}
        try:
            yield from self.open()
            while nodes:
                self.core.check()
                waits = {node: wait for node in nodes
                         if (wait := self._try_send(node, body, failed))}
                if is_barrier:
                    for node in (self.core.streams.keys() & nodes) - waits.keys():
                        self._write(self.core.streams[node])
                nodes = list(waits)
                if nodes:
                    yield Wait(f"nothing was sent to {_name(nodes)}: {waits[nodes[0]].reason}",
                               min(wait.until for wait in waits.values()))
        except TimeoutError as timeout:
            if not failed:
                vars(timeout).update(failed=failed, timed_out=nodes)
                raise
        if failed:
            error = PeerError(f"nothing was sent to {_name([*failed, *nodes])}: "
                              f"{next(iter(failed.values()))}", failed)
            error.timed_out = nodes
            raise error

    def flush(self) -> Waits:
        streams = [stream for stream in self.core.streams.values()
                   if stream.count > 0 and not stream.is_settled]
        for stream in streams:
            self._write_soon(stream)
            stream.end()
        for stream in streams:
            while not stream.is_settled:
                yield Wait(f"waiting for node {stream.node}: {stream.waits_for}")
        losses, self.core.losses = self.core.losses, {}
        if losses:
            raise PeerError(f"messages to {_name(list(losses))} may have been lost: "
                            f"{next(iter(losses.values()))}", losses)

    def _fill(self, is_all: bool) -> bool:
        if self.core.is_full:
            self._write_soon(self.core)  # This resumes reading once there is room.
        if self.core.fill(is_all):
            return True
        self.core.check()
        return False

    def receive(self) -> Waits:
        """Waits until the core's `rest` has a message."""
        yield from self.open()
        while not self._fill(is_all=False):
            yield Wait(self.core.default_waits_for)

    def drain(self) -> None:
        """Moves all messages that have arrived to the core's `rest`."""
        self._locked(PeerSteps._drain, self)

    def _drain(self) -> None:
        if self.is_closed:
            raise WeftError("the handle is closed")
        self._connect(self.core)
        self._advance(READS_MAX)
        self._fill(is_all=True)


def node_ids(nodes: Iterable[SupportsIndex]) -> list[int]:
    return list(dict.fromkeys(to_u64("node", node, 1) for node in nodes))


def _name(nodes: list[int]) -> str:
    return ("node " if len(nodes) == 1 else "nodes ") + ", ".join(map(str, nodes))


def _write_often(steps_of: Callable[[], Optional[PeerSteps]],
                 must_write: queue.SimpleQueue[None]) -> None:
    """Runs in a background thread, and writes the buffers while the program does something else."""
    while True:
        must_write.get()
        time.sleep(LINGER_S)
        steps = steps_of()
        if steps is None or steps.is_closed:
            return
        steps._lock.call(PeerSteps._write_all, steps)
        del steps
