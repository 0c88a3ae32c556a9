"""Fair queuing and barrier alignment, by the rules of clients/c/peers/peer_inbox.h.

A whole turn moves to the iterator `rest` at once, from which the program takes messages without a
lock. An exception from a signal handler may end any method, so each change is either harmless to
repeat, or made in one step (see `_atomic`)."""

from __future__ import annotations

import itertools
import mmap
from collections import deque
from functools import partial
from operator import length_hint
from typing import Iterator, Optional, Union

from . import _protocol as wire
from ._atomic import Changes, at_once
from ._peer_messages import Message, decode

INBOX_BYTES = 64 << 20
WINDOW_BYTES = 1 << 20
CREDIT_STEP_BYTES = WINDOW_BYTES // 4
TURN_MESSAGES = 32

_OBJECT_BYTES = 128  # The memory that a chunk or a message needs in addition to its content.
_CHANGES = "joined", "left"


class Chunk:
    """The messages of DATA frames, or one notice, whose `size` is 0."""

    def __init__(self, arrival: int, size: int, messages: list[Message], events_end: int) -> None:
        self.arrival = arrival
        self.size = size
        self.messages = messages
        self.events_end = events_end
        self.at = 0  # The index of the next message.
        self.records = 0  # The number of records in the frames, including envelopes.
        # The payload and its `has_envelopes`, if the messages have been dropped to save memory.
        self.encoded: Optional[tuple[bytes, bool]] = None


class Queue:
    def __init__(self, node: int) -> None:
        self.node = node
        self.chunks: deque[Chunk] = deque()
        self.received_bytes = self.taken_bytes = self.credited_bytes = 0
        self.turn = 0
        self.is_stopped = False  # Its barrier is in `rest`, or has been returned.

    @property
    def is_full(self) -> bool:
        return self.received_bytes - min(self.taken_bytes, self.credited_bytes) >= WINDOW_BYTES

    def waiting_since(self) -> int:
        return max(self.chunks[0].arrival, self.turn)


class Inbox:
    def __init__(self, align: bool, watch: bool) -> None:
        self.aligns, self.watches, self.has_options = align, watch, align or watch
        self.queues: dict[int, Queue] = {}
        self.changes: list[Message] = []
        self.rest: Iterator[Message] = iter(())
        self.received = 0, 0  # The numbers of records and of bytes.
        self.taken_bytes = 0
        self.queued_bytes = 0
        self.queued_notices = 0
        self.owed: set[Queue] = set()  # These queues may have earned credit.
        self.alerts = 0  # Counts the arrivals that can matter to a call that does not receive.
        self._batch: list[Message] = []  # The list that `rest` iterates over.
        self._clock = itertools.count(1)

    @property
    def is_full(self) -> bool:
        return self.queued_bytes >= INBOX_BYTES

    def _unreturned(self) -> list[Message]:
        return self._batch[len(self._batch) - length_hint(self.rest):]

    def has_unread_data(self) -> bool:
        return (any(chunk.size for queue in self.queues.values() for chunk in queue.chunks)
                or any(message.kind in ("record", "barrier") for message in self._unreturned()))

    @property
    def is_in_turn(self) -> bool:
        return length_hint(self.rest) > 0

    def taken_records(self) -> int:
        """Returns how many of the received records the program has read."""
        unread = sum(message.kind in ("record", "barrier") for message in self._unreturned())
        for queue in self.queues.values():
            unread += sum(chunk.records - chunk.at for chunk in queue.chunks)
        return self.received[0] - unread

    def has_event(self) -> bool:
        """True if the program can receive a message that is not a record."""
        return bool(self.changes) or self._has_unreturned_event() or any(
            chunk.at < chunk.events_end
            for queue in self.queues.values() if not queue.is_stopped for chunk in queue.chunks)

    def _has_unreturned_event(self) -> bool:
        """With alignment, only the first and the last messages of `rest` can be events."""
        left = length_hint(self.rest)
        return left > 0 and not self._batch[-left].kind == self._batch[-1].kind == "record"

    # --- arrivals, which return the changes for the step that consumes their cause ---

    def _queue_of(self, node: int) -> Queue:
        return self.queues.get(node) or self.queues.setdefault(node, Queue(node))

    def _pushing(self, queue: Queue, chunk: Chunk) -> Changes:
        if chunk.events_end and self.aligns:
            self.alerts += 1
        queued = self.queued_bytes + _OBJECT_BYTES + chunk.size
        return [partial(queue.chunks.append, chunk), partial(setattr, self, "queued_bytes", queued)]

    def pushing_data(self, sender: int, has_envelopes: bool, data: Union[bytes, mmap.mmap],
                     payloads: list[tuple[int, int]]) -> Changes:
        """`payloads` has the start and the end of one or more DATA frames, which become a chunk."""
        queue, records, size = self._queue_of(sender), [], 0
        for start, end in payloads:
            records += wire.split_data(data, start, end)
            size += end - start - wire.DATA_HEAD_BYTES
        chunk = Chunk(next(self._clock), size, *decode(records, sender, has_envelopes))
        chunk.records = len(records)
        # Small records need many times their size once they are decoded.
        if self.queued_bytes > WINDOW_BYTES and len(records) * _OBJECT_BYTES > size:
            parts = [data[start + wire.DATA_HEAD_BYTES:end] for start, end in payloads]
            chunk.encoded = b"".join([bytes(wire.DATA_HEAD_BYTES), *parts]), has_envelopes
            chunk.messages = []
        total = queue.received_bytes + size
        if total - min(queue.taken_bytes, queue.credited_bytes) >= WINDOW_BYTES:
            self.alerts += 1
        received = self.received[0] + len(records), self.received[1] + size
        return [*self._pushing(queue, chunk), partial(setattr, queue, "received_bytes", total),
                partial(setattr, self, "received", received)]

    def pushing_notice(self, notice: Message) -> Changes:
        chunk = Chunk(next(self._clock), 0, [notice], 1)
        return [*self._pushing(self._queue_of(notice.sender), chunk),
                partial(setattr, self, "queued_notices", self.queued_notices + 1)]

    # --- turns ---

    def _replacing_rest(self, batch: list[Message]) -> Changes:
        return [partial(setattr, self, "_batch", batch),
                partial(setattr, self, "rest", iter(batch))]

    def _end_of_turn(self, chunk: Chunk) -> int:
        if not self.has_options:
            return len(chunk.messages)
        end = min(chunk.at + TURN_MESSAGES, len(chunk.messages))
        if self.aligns and chunk.at < chunk.events_end:
            for at in range(chunk.at, end):
                if chunk.messages[at].kind != "record":
                    return at + 1
        return end

    def _consuming(self, queue: Queue, chunk: Chunk, end: int) -> Changes:
        changes: Changes = [partial(setattr, chunk, "at", end)]
        if chunk.at == 0:
            taken = queue.taken_bytes + chunk.size
            changes += [partial(setattr, queue, "taken_bytes", taken),
                        partial(setattr, self, "taken_bytes", self.taken_bytes + chunk.size)]
            if taken >= queue.credited_bytes + CREDIT_STEP_BYTES:
                changes.append(partial(self.owed.add, queue))
        if end == len(chunk.messages):
            queued = self.queued_bytes - _OBJECT_BYTES - chunk.size
            changes += partial(queue.chunks.popleft), partial(setattr, self, "queued_bytes", queued)
        if chunk.size == 0:
            changes.append(partial(setattr, self, "queued_notices", self.queued_notices - 1))
        return changes

    def _take_turn(self) -> bool:
        """Appends the messages of the next turn to `rest`. Returns False if no queue is ready."""
        ready = [queue for queue in self.queues.values() if queue.chunks and not queue.is_stopped]
        if not ready:
            return False
        queue = ready[0] if len(ready) == 1 else min(ready, key=Queue.waiting_since)
        chunk = queue.chunks[0]
        if chunk.encoded is not None:
            payload, has_envelopes = chunk.encoded
            chunk.messages = decode(wire.split_data(payload), queue.node, has_envelopes)[0]
            chunk.encoded = None
        if self.has_options:
            queue.turn = next(self._clock)
        end = self._end_of_turn(chunk)
        messages, changes = chunk.messages[chunk.at:end], self._consuming(queue, chunk, end)
        if self.aligns and messages and messages[-1].kind == "barrier":
            changes.append(partial(setattr, queue, "is_stopped", True))
        if length_hint(self.rest):
            at_once(*changes, partial(self._batch.extend, messages))
        else:
            at_once(*changes, *self._replacing_rest(messages))
        return True

    def fill(self) -> bool:
        """Makes `rest` begin with the next message. Returns False if there is none."""
        if self.changes:
            batch = sorted(self._unreturned() + self.changes, key=lambda m: m.kind not in _CHANGES)
            at_once(partial(self.changes.clear), *self._replacing_rest(batch))
        while not length_hint(self.rest):
            if not (self.queued_bytes and self._take_turn()):
                return False
        return True

    def fill_for_drain(self) -> int:
        """Returns how many messages of `rest` the drain takes."""
        if not self.fill():
            return 0
        while not (self.aligns and self._has_unreturned_event()) and self._take_turn():
            pass
        left = length_hint(self.rest)
        return 1 if self.aligns and self._batch[-left].kind != "record" else left

    def is_paused(self, queue: Queue) -> bool:
        """A pause begins only when the program has the barrier."""
        return queue.is_stopped and not (length_hint(self.rest) > 0
                                         and self._batch[-1][:2] == ("barrier", queue.node))

    def resume(self, queue: Queue) -> bool:
        """Ends the queue's pause. Returns False if it had none."""
        if not self.is_paused(queue):
            return False
        queue.is_stopped = False
        return True
