"""The sockets of a peer's handle, which share one epoll set. The caller holds the handle's lock."""

from __future__ import annotations

import math
import select
import time
from typing import Callable, Union

from .._base.threads import PollWakeup
from .._streams.link import Link, connect
from .._streams.steps import QUEUE_BYTES
from .protocol import PeerCore, PeerStream

# Enough reads to drain the most data that the node can send without an acknowledgement.
READS_MAX = 64
SWEEP_S = 1
REPORT_S = 1

AnyStream = Union[PeerCore, PeerStream]


class PeerSockets:
    """`on_change` is called when a stream has received input or regained buffer space. `wakeup` is
    notified when the handle's background thread must call `tend`."""

    def __init__(self, path: str, core: PeerCore, on_change: Callable[[AnyStream], None]) -> None:
        self.epoll = select.epoll()
        self.wakeup = PollWakeup()
        self.is_thread_due = False
        self.report_at = math.inf  # When the next progress report is due.
        self.links: dict[AnyStream, Link] = {}
        self.written_bytes = 0  # The bytes written on the streams to peers, excluding the sink.
        self.served_at = 0.0
        self._path = path
        self._core = core
        self._on_change = on_change
        self._by_descriptor: dict[int, AnyStream] = {}
        self._events: dict[AnyStream, int] = {}
        # The streams that need to be served, and those that need a write. A stream stays in its set
        # until the work is done, so that interrupted work is repeated.
        self._ready: set[AnyStream] = set()
        self._unsent: set[AnyStream] = set()
        self._swept_at = 0.0

    def connect(self, stream: AnyStream) -> bool:
        """Connects the stream if necessary. Returns False if the node is not accepting connections
        at the moment."""
        if stream not in self.links and not stream.is_over:
            link = connect(self._path, stream.output)
            if link is None:
                return False
            link.enlarge_send_buffer()
            link.limit_reads()
            self._ready.add(stream)
            self._by_descriptor[link.fileno()] = stream
            self.links[stream] = link
            self.write(stream)
        return True

    def close(self) -> None:
        for stream in reversed(list(self.links)):
            if isinstance(stream, PeerStream):
                stream.release()
                if stream.count == 0:
                    # End an empty stream cleanly, so that it is not reported as lost. It can be
                    # empty if its first send timed out while it was opening.
                    stream.end()
            self.write(stream)
            self._drop(stream)
        # Break the reference cycle, which would keep the epoll descriptor open.
        self._on_change = lambda _: None
        self.wakeup.notify()

    def _watch(self, stream: AnyStream, events: int) -> None:
        if self._events.get(stream) == events:
            return
        self._events.pop(stream, None)
        try:
            # With an empty mask, epoll would report a hang-up repeatedly, so use EPOLLONESHOT.
            self.epoll.modify(self.links[stream], events or select.EPOLLONESHOT)
        except FileNotFoundError:
            self.epoll.register(self.links[stream], events)
        self._events[stream] = events

    def _drop(self, stream: AnyStream) -> None:
        if stream in self.links:
            # Disable events first: a closed socket stays in epoll while a forked child has a copy.
            self._watch(stream, 0)
            link = self.links.pop(stream)
            del self._events[stream], self._by_descriptor[link.fileno()]
            link.close()
            stream.area.close()

    def write(self, stream: AnyStream) -> None:
        link = self.links.get(stream)
        if link is None:
            self._unsent.discard(stream)
            return
        self._unsent.add(stream)
        if isinstance(stream, PeerCore) or stream.has_open_frame:
            stream.flush()
        before = len(stream.output)
        was_full = before >= QUEUE_BYTES and isinstance(stream, PeerStream) and stream.is_full
        link.send()
        if isinstance(stream, PeerStream):
            stream.unwritten_bytes = 0
            self.written_bytes += before - len(stream.output)
            if was_full and not stream.is_full:
                self._on_change(stream)
        events = select.EPOLLIN if stream.may_read else 0
        if link.can_send:
            if not self._events.get(stream, 0) & select.EPOLLOUT:
                self.wake_thread()  # The background thread must now poll for writability too.
            self._watch(stream, events | select.EPOLLOUT)
        else:
            self._watch(stream, events)
            self._unsent.discard(stream)

    def write_at_next_call(self, stream: AnyStream) -> None:
        self._unsent.add(stream)

    def write_soon(self, stream: AnyStream) -> None:
        self._unsent.add(stream)
        self.wake_thread()

    def wake_thread(self) -> None:
        if not self.is_thread_due:
            self.wakeup.notify()
            self.is_thread_due = True

    def tend(self) -> select.poll:
        """Does the background thread's work, like peer_handle_tend in C. Returns the events for
        which the thread must then wait."""
        self.write_all()
        self.serve_events([event for event in self.epoll.poll(0, 64)
                           if self._by_descriptor.get(event[0]) is not self._core])
        now = time.monotonic()
        self.report_at = min(self.report_at, now + REPORT_S)
        if now >= self.report_at:
            # The program reads `inbox.rest` without waking this thread, so schedule another report
            # while `rest` is not empty.
            self.report_at = now + REPORT_S if self._core.inbox.is_in_turn else math.inf
            self.report_progress()
        self.is_thread_due = False
        poll = select.poll()
        poll.register(self.wakeup, select.POLLIN)
        for stream, link in self.links.items():
            events = select.POLLOUT if link.can_send else 0
            if stream is not self._core:
                events |= select.POLLIN
            if events:
                poll.register(link, events)
        return poll

    def report_progress(self) -> None:
        # Acknowledge first, because the node rejects a report of unacknowledged records.
        self._core.flush()
        if self._core.report_progress(repeats_wait=True) and not self._core.is_over:
            self.report_at = time.monotonic() + REPORT_S
        self._core.inbox.was_starved = False
        self.write_all()

    @property
    def is_settled(self) -> bool:
        """True unless a write is due, or an exception has left input unhandled."""
        return not (self._unsent or self._ready)

    def write_all(self) -> None:
        if self._core.must_flush:
            self._unsent.add(self._core)
        for stream in list(self._unsent):
            self.write(stream)

    def serve(self, stream: AnyStream) -> None:
        """Reads and writes one socket."""
        is_open = None
        has_news = stream in self._ready
        self._ready.add(stream)
        if stream in self.links and stream.may_read:
            area = stream.area
            descriptors = area.descriptors if area.is_requested and area.memory is None else None
            is_open = self.links[stream].receive_into(stream.input, descriptors)
            if stream.input or is_open is False:
                stream.receive(time.monotonic(), is_open is not False)
        if is_open is not None or has_news or stream in self._unsent or stream is self._core:
            self.write(stream)
        if stream.is_over:
            self._drop(stream)
            if isinstance(stream, PeerStream):
                self._core.settle(stream)
        if has_news or is_open is not None:
            self._on_change(stream)
        self._ready.discard(stream)

    def serve_events(self, events: list[tuple[int, int]]) -> None:
        for descriptor, _ in events:
            if stream := self._by_descriptor.get(descriptor):
                self.serve(stream)

    def advance(self, rounds: int = 1) -> None:
        """Writes the buffers, and then polls and serves the sockets up to `rounds` times."""
        self.write_all()
        for _ in range(rounds):
            self._ready.update([self._by_descriptor[descriptor]
                                for descriptor, _ in self.epoll.poll(0, 64)
                                if descriptor in self._by_descriptor])
            if not self._ready:
                break
            for stream in list(self._ready):
                self.serve(stream)
        self.served_at = time.monotonic()
        if self.served_at >= self._swept_at + SWEEP_S:
            self._swept_at = self.served_at
            self._sweep()

    def _sweep(self) -> None:
        self._unsent.add(self._core)
        for stream in self._core.sweep(self.served_at):
            self._ready.add(stream)
            stream.end()
            stream.is_over = True
            self.serve(stream)
        self.write(self._core)
