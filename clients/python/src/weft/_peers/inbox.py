"""Fair queuing and barrier alignment, by the rules of clients/c/peers/peer_inbox.h.

Senders are served round-robin. At the start of a sender's *turn*, a batch of its messages moves to
the iterator `rest`. The program reads from `rest` without a lock. A signal handler may raise an
exception in any method, so each change is either idempotent or atomic (see atomic.py)."""

from __future__ import annotations

import itertools
import mmap
import time
from collections import deque
from functools import partial
from operator import length_hint
from typing import Iterator, Optional, Union

from .._base.atomic import Changes, assigning, at_once
from .._peer_messages import Message, decode
from .._protocol import wire
from .pace import PERIOD_MS, Cost, Pace, Period

INBOX_BYTES = 64 << 20
WINDOW_BYTES = 1 << 20
CREDIT_STEP_BYTES = WINDOW_BYTES // 4
TURN_MESSAGES = 32

_OBJECT_BYTES = 128  # The memory that a chunk or a message needs in addition to its content.
_LONG_TURN_MS = 1000  # After this much work, pacing limits are renewed even within a turn.
_CHANGES = "joined", "left"


class Chunk:
    """The messages of one or more DATA frames, or a single notice. A notice has `size` 0."""

    def __init__(self, arrival: int, size: int, messages: list[Message], events_end: int) -> None:
        self.arrival = arrival
        self.size = size
        self.messages = messages
        self.events_end = events_end
        self.at = 0  # The index of the next message.
        self.records = 0  # The number of records in the frames, including envelopes.
        self.taken_bytes = self.taken_records = 0
        # The raw payload and its `has_envelopes` flag, if decoding is postponed to save memory.
        self.encoded: Optional[tuple[bytes, bool]] = None


class Queue:
    def __init__(self, node: int, window_bytes: int) -> None:
        self.node = node
        self.chunks: deque[Chunk] = deque()
        self.received_bytes = self.taken_bytes = self.credited_bytes = 0
        self.earned_bytes = self.promised_bytes = 0
        self.turn = 0
        self.received_records = self.taken_records = 0
        self.byte_pace, self.record_pace = Pace(window_bytes), Pace(min(window_bytes, 1))
        self.is_renewal_due = False
        # The sender's barrier has been moved to `rest` or returned to the program.
        self.is_stopped = False
        self.was_resumed = False  # The sender has taken part in an earlier alignment.

    @property
    def is_full(self) -> bool:
        return self.received_bytes - min(self.taken_bytes, self.credited_bytes) >= WINDOW_BYTES

    @property
    def is_at_pace(self) -> bool:
        return self.record_pace.window > 0 and self.received_bytes > 0 and (
            self.received_bytes >= self.byte_pace.limit
            or self.received_records >= self.record_pace.limit)

    @property
    def holds_sender(self) -> bool:
        return self.is_full or self.is_at_pace

    def is_outdated(self, records: int, size: int) -> bool:
        return self.record_pace.is_outdated(records) or self.byte_pace.is_outdated(size)

    def is_credit_due(self, taken: int) -> bool:
        return (max(taken, self.earned_bytes) >= self.credited_bytes + CREDIT_STEP_BYTES
                or self.is_renewal_due)

    def waiting_since(self) -> int:
        return max(self.chunks[0].arrival, self.turn)


class Inbox:
    def __init__(self, align: bool, watch: bool, pace: bool) -> None:
        self.aligns, self.watches, self.paces = align, watch, pace
        self.has_options = align or watch or pace
        self.first_window_bytes = 0  # The initial pacing window of a sender.
        self.receives = 0  # Counts the receive calls, except those that only read from `rest`.
        self.is_idle = True  # The latest receive found no message.
        self._work_began_at: Optional[float] = None
        self._worked_s = 0.0
        self._cost = Cost()
        self.was_emptied = False  # The program has run out of messages since the latest turn.
        self.queues: dict[int, Queue] = {}
        self.changes: list[Message] = []
        self.rest: Iterator[Message] = iter(())
        self.received = 0, 0  # The numbers of records and of bytes.
        self.taken_bytes = 0
        self.queued_bytes = 0
        self.queued_notices = 0
        self.owes_credit = False  # A CREDIT frame may be due to a sender.
        self.alerts = 0  # Counts the arrivals that should wake a blocked list, send or flush call.
        # At least one receive came up empty after the last periodic report.
        self.was_starved = False
        self.alignments = 0, 0.0  # The number of completed alignments, and their total seconds.
        self._alignment_began_at: Optional[float] = None
        self._departed = 0  # An expected sender that has gone since the latest alignment.
        self._batch: list[Message] = []  # The list that `rest` iterates over.
        self._clock = itertools.count(1)

    @property
    def is_full(self) -> bool:
        return self.queued_bytes >= INBOX_BYTES

    def _unreturned(self) -> list[Message]:
        return self._batch[len(self._batch) - length_hint(self.rest):]

    def has_queued_data(self) -> bool:
        """True if any queue contains a record or a barrier. Messages in `rest` are not counted."""
        return any(chunk.size for queue in self.queues.values() for chunk in queue.chunks)

    def has_unread_data(self) -> bool:
        unreturned = itertools.islice(reversed(self._batch), length_hint(self.rest))
        return self.has_queued_data() or any(m.kind in ("record", "barrier") for m in unreturned)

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
        """True if `rest` contains a barrier or notice. With alignment, these can only be at its
        start or end, so only those two messages are checked."""
        left = length_hint(self.rest)
        return left > 0 and not self._batch[-left].kind == self._batch[-1].kind == "record"

    # --- measuring the program's speed, for pacing ---

    @property
    def is_working(self) -> bool:
        """True if the latest receive has returned a record."""
        returned = len(self._batch) - length_hint(self.rest)
        return not self.is_idle and returned > 0 and self._batch[returned - 1].kind == "record"

    def note_result(self, count: int, now: float) -> None:
        """Records whether the program is idle or working. Called before a receive returns."""
        self.is_idle = not count
        self.was_starved |= not count
        if self.paces:
            self._work_began_at = now

    def count_work(self, now: float) -> None:
        """Adds the time worked since the previous receive, and ends the pacing period if it is
        complete. Called at the start of a receive."""
        self.receives += 1
        began_at, self._work_began_at = self._work_began_at, None
        if began_at is not None:
            self._worked_s += now - began_at
            worked_ms = round(1000 * self._worked_s)
            if worked_ms >= PERIOD_MS and not self.is_in_turn:
                self._worked_s = 0
                self._end_period(worked_ms)
                self._renew_limits()
            elif worked_ms >= _LONG_TURN_MS:
                self._renew_limits()

    def _end_period(self, worked_ms: int) -> None:
        """Resizes the senders' pacing windows."""
        queues = self.queues.values()
        sizes = [queue.taken_bytes - queue.byte_pace.period_start for queue in queues]
        count = sum(queue.taken_records - queue.record_pace.period_start for queue in queues)
        if not count:
            return
        records, size = Period(worked_ms, count), Period(worked_ms, sum(sizes))
        target_ms = self._cost.target_ms(records, max(sizes) < WINDOW_BYTES // 2)
        for queue in queues:
            if not self.is_paused(queue):
                senders, is_held = len(queues), queue.is_at_pace
                queue.record_pace.resize(queue.taken_records, records, senders, target_ms, is_held)
                queue.byte_pace.resize(queue.taken_bytes, size, senders, target_ms, is_held)
            queue.record_pace.period_start = queue.taken_records
            queue.byte_pace.period_start = queue.taken_bytes

    def _renew_limits(self) -> None:
        """Marks limits for renewal. peer_inbox_renew_limits() in peer_inbox.c has the reasons."""
        queues = self.queues.values()
        renews_paused = any(q.received_records - q.taken_records > 4 * q.record_pace.window
                            for q in queues if not self.is_paused(q))
        for queue in queues:
            if queue.received_bytes and (renews_paused or not self.is_paused(queue)):
                if queue.holds_sender or queue.is_outdated(queue.taken_records, queue.taken_bytes):
                    self.owes_credit = queue.is_renewal_due = True

    # --- arrivals: the caller applies the returned changes as it consumes the input ---

    def _queue_of(self, node: int) -> Queue:
        return self.queues.get(node) or self.queues.setdefault(
            node, Queue(node, self.first_window_bytes))

    def _pushing(self, queue: Queue, chunk: Chunk) -> Changes:
        if chunk.events_end and self.aligns:
            self.alerts += 1
        queued = self.queued_bytes + _OBJECT_BYTES + chunk.size
        return [partial(queue.chunks.append, chunk), assigning(self, "queued_bytes", queued)]

    def pushing_data(self, sender: int, has_envelopes: bool, data: Union[bytes, mmap.mmap],
                     payloads: list[tuple[int, int]]) -> Changes:
        """Returns the changes that queue DATA frames as one chunk. `payloads` holds the start and
        end offsets of each frame's payload in `data`."""
        queue, records, size = self._queue_of(sender), [], 0
        for start, end in payloads:
            records += wire.split_data(data, start, end)
            size += end - start - wire.DATA_HEAD_BYTES
        chunk = Chunk(next(self._clock), size, *decode(records, sender, has_envelopes))
        chunk.records = len(records)
        # Small records need far more memory once decoded, so keep them encoded during a backlog.
        if self.queued_bytes > WINDOW_BYTES and len(records) * _OBJECT_BYTES > size:
            parts = [data[start + wire.DATA_HEAD_BYTES:end] for start, end in payloads]
            chunk.encoded = b"".join([bytes(wire.DATA_HEAD_BYTES), *parts]), has_envelopes
            chunk.messages = []
        total, count = queue.received_bytes + size, queue.received_records + len(records)
        is_at_pace = self.paces and (total >= queue.byte_pace.limit
                                     or count >= queue.record_pace.limit)
        if is_at_pace or total - min(queue.taken_bytes, queue.credited_bytes) >= WINDOW_BYTES:
            self.alerts += 1
        received = self.received[0] + len(records), self.received[1] + size
        return [*self._pushing(queue, chunk), assigning(queue, "received_bytes", total),
                assigning(queue, "received_records", count), assigning(self, "received", received)]

    def pushing_notice(self, notice: Message) -> Changes:
        chunk = Chunk(next(self._clock), 0, [notice], 1)
        return [*self._pushing(self._queue_of(notice.sender), chunk),
                assigning(self, "queued_notices", self.queued_notices + 1)]

    # --- turns ---

    def _replacing_rest(self, batch: list[Message]) -> Changes:
        return [assigning(self, "_batch", batch), assigning(self, "rest", iter(batch))]

    def _plan_turn(self, queue: Queue, chunk: Chunk) -> tuple[int, int]:
        """Returns the maximum number of messages in the turn, and how many records of the chunk
        will count as taken."""
        if not self.has_options:
            return len(chunk.messages), chunk.records
        if not (self.paces and chunk.size):
            return TURN_MESSAGES, chunk.records
        if self.was_emptied:
            self.was_emptied = False
            for other in self.queues.values():
                other.record_pace.grow(other.taken_records)
                other.byte_pace.grow(other.taken_bytes)
        fitting = queue.record_pace.window // 8
        count = min(fitting + 1, max(fitting // 64, TURN_MESSAGES))
        if chunk.at + count >= len(chunk.messages):
            return count, chunk.records
        return count, max(chunk.at + count, chunk.taken_records)

    def _end_of_turn(self, chunk: Chunk, count: int) -> int:
        end = min(chunk.at + count, len(chunk.messages))
        if self.aligns and chunk.at < chunk.events_end:
            for at in range(chunk.at, end):
                if chunk.messages[at].kind != "record":
                    return at + 1
        return end

    def _sharing_credit(self, size: int) -> Changes:
        """Returns the changes that divide credit equally among the senders that can use it."""
        earned = {q: max(q.earned_bytes, q.taken_bytes) for q in self.queues.values()}
        needy = [q for q in earned
                 if not q.is_stopped and q.received_bytes >= earned[q] + CREDIT_STEP_BYTES]
        self.owes_credit = True
        return [assigning(q, "earned_bytes", min(earned[q] + size // len(needy), q.received_bytes))
                for q in needy]

    def _consuming(self, queue: Queue, chunk: Chunk, end: int, taken_records: int) -> Changes:
        changes: Changes = [assigning(chunk, "at", end)]
        taken_bytes = chunk.size and chunk.size * taken_records // chunk.records
        if more := taken_bytes - chunk.taken_bytes:
            changes += [assigning(chunk, "taken_bytes", taken_bytes),
                        assigning(queue, "taken_bytes", queue.taken_bytes + more),
                        assigning(self, "taken_bytes", self.taken_bytes + more)]
            if (debt := queue.earned_bytes - queue.taken_bytes) > 0:
                changes += self._sharing_credit(min(more, debt) // 2)
        if self.paces and chunk.size:
            records = queue.taken_records + taken_records - chunk.taken_records
            changes += [assigning(chunk, "taken_records", taken_records),
                        assigning(queue, "taken_records", records)]
            # Within a period, a limit is renewed only when its queue runs empty.
            may_renew = records == queue.received_records or not queue.byte_pace.limit
            if may_renew and queue.is_outdated(records, queue.taken_bytes + more):
                self.owes_credit = True
                changes.append(assigning(queue, "is_renewal_due", True))
        if more and queue.is_credit_due(queue.taken_bytes + more):
            self.owes_credit = True
        if end == len(chunk.messages):
            queued = self.queued_bytes - _OBJECT_BYTES - chunk.size
            changes += partial(queue.chunks.popleft), assigning(self, "queued_bytes", queued)
        if chunk.size == 0:
            changes.append(assigning(self, "queued_notices", self.queued_notices - 1))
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
        count, taken_records = self._plan_turn(queue, chunk)
        end = self._end_of_turn(chunk, count)
        messages = chunk.messages[chunk.at:end]
        changes = self._consuming(queue, chunk, end, taken_records)
        if self.aligns and messages and messages[-1].kind == "barrier":
            changes.append(assigning(queue, "is_stopped", True))
            if self._alignment_began_at is None:
                self._alignment_began_at = time.monotonic()
        if length_hint(self.rest):
            at_once(*changes, partial(self._batch.extend, messages))
        else:
            at_once(*changes, *self._replacing_rest(messages))
        return True

    def fill(self) -> bool:
        """Ensures that `rest` yields the next message. Returns False if there is none."""
        if self.changes:
            batch = sorted(self._unreturned() + self.changes, key=lambda m: m.kind not in _CHANGES)
            at_once(partial(self.changes.clear), *self._replacing_rest(batch))
        while not length_hint(self.rest):
            if not (self.queued_bytes and self._take_turn()):
                return False
        return True

    def fill_for_drain(self) -> int:
        """Moves the available messages to `rest`, and returns how many drain() should return."""
        if not self.fill():
            return 0
        while not (self.aligns and self._has_unreturned_event()) and self._take_turn():
            pass
        self.was_emptied = True
        left = length_hint(self.rest)
        return 1 if self.aligns and self._batch[-left].kind != "record" else left

    def is_paused(self, queue: Queue) -> bool:
        """True if the queue is stopped at a barrier that the program has already received."""
        return queue.is_stopped and not (length_hint(self.rest) > 0
                                         and self._batch[-1][:2] == ("barrier", queue.node))

    def resume(self, queue: Queue) -> bool:
        """Resumes the queue. Returns False if it was not paused."""
        if not self.is_paused(queue):
            return False
        queue.was_resumed, queue.is_stopped = True, False
        return True

    def count_alignment(self) -> None:
        """Completes the current alignment, unless a sender is still paused."""
        began_at, (count, seconds) = self._alignment_began_at, self.alignments
        if began_at is not None and not any(queue.is_stopped for queue in self.queues.values()):
            self._alignment_began_at, self._departed = None, 0
            self.alignments = count + 1, seconds + time.monotonic() - began_at

    def awaits_alignment(self) -> bool:
        """True if a sender is paused, and the program is keeping up with the other senders."""
        queues = self.queues.values()
        is_ready = self.is_in_turn or any(queue.chunks and not queue.is_stopped for queue in queues)
        return any(map(self.is_paused, queues)) and (self.was_starved or not is_ready)

    def _expects_barrier(self, queue: Queue) -> bool:
        """After the first alignment, only senders that took part in an earlier one are expected."""
        return not queue.is_stopped and (queue.was_resumed or not self.alignments[0])

    def remove(self, queue: Queue) -> None:
        """Frees the empty queue of a peer that has gone."""
        if self._expects_barrier(queue):
            self._departed = queue.node
        del self.queues[queue.node]

    def find_missing_barrier(self, peers: list[int]) -> int:
        """Returns a peer whose barrier has not been received yet, or 0. A peer that has gone counts
        only if the program has all other barriers, and still tries to receive."""
        returned = self.queues.get(self._departed)
        absent = 0 if returned and returned.is_stopped else self._departed
        for node in sorted(self.queues):
            if self._expects_barrier(self.queues[node]):
                if node in peers:
                    return node
                absent = node
        return absent if self.is_idle else 0
