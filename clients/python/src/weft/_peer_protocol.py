"""The protocol of peers (docs/internals/local.md, "Peers"). This module has no socket or clock.

Its counterparts in C are peer_inbox.h and peer_link.h. An exception from a signal handler may end
any method, so each change is either harmless to repeat, or made in one step (see `_atomic`)."""

from __future__ import annotations

import contextlib
import math
import operator
import re
import struct
from collections import deque
from functools import partial
from typing import Any, Iterator, Literal, NamedTuple, Optional, SupportsIndex

from . import _protocol as wire
from ._atomic import at_once
from ._protocol import SourceStream, Stream, StreamError, WeftError

ABSENT_S = 3  # How long sends wait for an absent peer in each outage.
CONNECT_S = 30  # How long sends wait for a live peer that does not answer.
INBOX_BYTES = 64 << 20
STREAMS_MAX = 4096  # A handle that knows so many peers forgets one whose stream has ended.

_CHUNK_BYTES = 128  # The memory that a chunk needs in addition to its payload.
_PREFIX = b"\xffWEFT\xfe\x00"
_ESCAPE, _BARRIER, _LOST = _PREFIX + b"\0", _PREFIX + b"\1", _PREFIX + b"\2"
_NUMBERS = struct.Struct("<QQQ")
_INVALID, _NO_SUCH_NODE, _NO_SINK, _TARGET_NODE = 1, 11, 34, 47  # These are reason codes.
_OLDER_NODE = "runs a release before 0.9, which does not support peers; upgrade it"


class PeerError(WeftError):
    """A message could not be sent to some peers, or may not have reached them. The handle remains
    usable.

    - `failed` is a dict with the id of each such node, and the reason.
    - `timed_out` lists the other nodes for which a fan-out was still waiting at its timeout."""

    def __init__(self, text: str, failed: dict[int, str]) -> None:
        super().__init__(text)
        self.failed = failed
        self.timed_out: list[int] = []


class Barrier(NamedTuple):
    """A named tuple of the numbers `checkpoint`, `epoch` and `flags` that a peer has fanned out."""

    checkpoint: int
    epoch: int
    flags: int


class Message(NamedTuple):
    """A named tuple with a [message](peers.md#messages) that `Peers` has received.

    - `kind` is "record", "barrier", "lost" or "reset".
    - `sender` is the id of the other node.
    - `record` is bytes. For "lost" and "reset", it is the reason in UTF-8.
    - `barrier` is a [`Barrier`](#weftbarrier), or None for the other kinds."""

    kind: Literal["record", "barrier", "lost", "reset"]
    sender: int
    record: bytes
    barrier: Optional[Barrier] = None


def to_u64(name: str, value: SupportsIndex, least: int = 0) -> int:
    try:
        number = operator.index(value)
    except TypeError:
        raise TypeError(f"{name} is {value!r}, and must be an integer") from None
    if not least <= number < 1 << 64:
        raise ValueError(f"{name} is {number}, and must be between {least} and 2**64 - 1")
    return number


def _copy_buffer(record: Any) -> bytes:
    if isinstance(record, str):
        return record.encode()
    with contextlib.suppress(TypeError), memoryview(record) as view:
        if view.format != "O":  # An array of objects contains only their addresses.
            return view.tobytes()
    raise TypeError(f"a record must be a str or a buffer of data, not {type(record).__name__}")


def encode_record(record: object) -> bytes:
    body = record if type(record) is bytes else _copy_buffer(record)
    if len(body) > wire.RECORD_BYTES:
        raise ValueError(f"the record has {len(body):,} bytes, and the limit is 16 MiB")
    return _ESCAPE + body if body.startswith(_PREFIX) and body != _PREFIX else body


def encode_barrier(*numbers: SupportsIndex) -> bytes:
    return _BARRIER + _NUMBERS.pack(*map(to_u64, Barrier._fields, numbers))


def _decode(chunk: Message, has_envelopes: bool) -> Iterator[Message]:
    """Yields the messages of a chunk, and skips envelopes of unknown kinds."""
    if chunk.kind != "record":
        yield chunk
        return
    sender = chunk.sender
    for body in wire.split_data(chunk.record):
        if not (has_envelopes and body.startswith(_PREFIX)) or body == _PREFIX:
            yield Message("record", sender, body)
        elif body.startswith(_ESCAPE):
            yield Message("record", sender, body[len(_ESCAPE):])
        elif body.startswith(_LOST):
            yield Message("lost", sender, body[len(_LOST):])
        elif body.startswith(_BARRIER) and len(body) >= len(_BARRIER) + _NUMBERS.size:
            barrier = Barrier(*_NUMBERS.unpack_from(body, len(_BARRIER)))
            yield Message("barrier", sender, b"", barrier)


class PeerStream(SourceStream):
    """A stream to one peer. It inherits an unreported gap and an outage from its predecessor.

    An outage begins when the node reports that the peer is absent, and ends when a stream starts.
    The source stays attached when sends stop waiting, so it starts as soon as the peer appears."""

    default_waits_for = "its program has not received the earlier messages yet"

    def __init__(self, stage: str, node: int, now: float, previous: Optional[PeerStream]) -> None:
        super().__init__(stage, None, 1, None, None, f"\0{node}:peer")
        self.node = node
        self.waits_for = "the connection has not been made yet"
        self.record_bytes = wire.SAFE_RECORD_BYTES - wire.LENGTH_BYTES
        self.follows_gap: bool = previous is not None and previous.leaves_gap
        self.is_settled = False  # The handle has dealt with the end of this stream.
        self.refusal = ""  # Why the stream could not start, until a send has reported that.
        self._now = now
        self._connect_until = now + CONNECT_S
        self._absent_until: float = math.inf
        self._is_renewed: bool = False
        if previous is not None and not previous.is_attached:
            self._absent_until, self._is_renewed = previous._absent_until, previous._is_renewed

    @property
    def leaves_gap(self) -> bool:
        """Even acknowledged messages are lost if their receiver exits without reading its inbox."""
        return bool(self.reason) if self.count > 0 else self.follows_gap

    @property
    def deadline(self) -> float:
        """The time from which sends fail instead of waiting."""
        if self.is_attached:
            return math.inf
        return self._absent_until if self._is_absent() else self._connect_until

    def _is_absent(self) -> bool:
        return self._reason_code in (_NO_SUCH_NODE, _NO_SINK, _TARGET_NODE)

    def note_sign_of_life(self, now: float) -> None:
        """The first request of a restarted peer can overtake the gossip about its sink. Sends
        therefore wait once more, so that the reply does not fail."""
        if now >= self._absent_until and not self._is_renewed:
            self._absent_until, self._is_renewed = now + ABSENT_S, True

    def add_message(self, body: bytes) -> None:
        if len(body) > self.record_bytes:
            raise ValueError(f"the record has {len(body):,} bytes, but shuffle.max_frame and "
                             f"shuffle.memory_budget of the nodes allow only {self.record_bytes:,}")
        if self.follows_gap and self.count == 0:
            self.add(_LOST + b"an earlier stream from that node has broken")
        self.add(body)

    def receive(self, now: float, is_open: bool) -> None:
        self._now = now
        with contextlib.suppress(StreamError):
            self.handle_input()
        if not is_open and not self.is_over:
            self.fail("the local node closed the connection")
        # An id that has stayed unknown is only an outage, because that member may still join.
        if not self.is_attached and self._reason_code != _NO_SUCH_NODE:
            self.refusal = self.reason

    def _set_state(self, tag: int, payload: bytes) -> None:
        if tag == wire.GRANT:
            self.record_bytes = wire.granted_record_bytes(payload) - wire.LENGTH_BYTES
            return
        if tag == wire.REASON and self._is_absent():
            self._connect_until = self._now + CONNECT_S
        super()._set_state(tag, payload)
        if self._is_absent():
            self._absent_until = min(self._absent_until, self._now + ABSENT_S)
        if self.is_attached and self.is_node_stopping:
            self.end()


class PeerCore(Stream):
    """A handle's sink, its inbox, and the latest stream to each peer.

    The inbox is a queue of chunks. A chunk is a notice, or a message whose `record` is a whole DATA
    frame, because small records need many times their size once they are decoded."""

    default_waits_for = "no message has arrived yet"

    def __init__(self, stage: str) -> None:
        if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", wire.check_text(stage)) or stage == "laminar":
            raise ValueError(f"the stage is {stage!r}, but its name must have 1 to 64 characters "
                             "from A-Z a-z 0-9 . _ - and must not be laminar")
        super().__init__(wire.SINK, stage, wire.WHOLE, 0, None, None, "peer")
        self.output += wire.sink_grant(0, 0)
        self.input = bytearray()
        self.id = 0
        self.peers: list[int] = []
        self.streams: dict[int, PeerStream] = {}
        self.losses: dict[int, str] = {}  # The next flush reports these.
        self.rest: Iterator[Message] = iter(())  # The decoded messages, which precede the chunks.
        self._chunks: deque[tuple[Message, bool]] = deque()
        self._queued_bytes = 0
        self._sender, self._has_envelopes = 0, False
        self._received = 0, 0  # The numbers of records and of bytes.
        self._has_forgotten_gap = False

    def acknowledged(self) -> int:
        return self._received[0]

    @property
    def is_full(self) -> bool:
        return self._queued_bytes >= INBOX_BYTES

    def open_stream(self, node: int, now: float) -> PeerStream:
        previous = self.streams.get(node)
        stream = PeerStream(self.stage, node, now, previous)
        if previous is None:
            stream.follows_gap = self._has_forgotten_gap
            if len(self.streams) >= STREAMS_MAX:
                self._forget_one()
        self.streams[node] = stream
        return stream

    def _forget_one(self) -> None:
        for node, stream in self.streams.items():
            if stream.is_settled:
                self._has_forgotten_gap |= stream.leaves_gap
                del self.streams[node]
                return

    def settle(self, stream: PeerStream) -> None:
        """Reports the end of a stream if it has broken, and frees its buffers."""
        changes = []
        if stream.reason and stream.count > 0 and not stream.is_settled:
            changes = self._pushing(Message("reset", stream.node, stream.reason.encode()))
            if stream.acknowledged() < stream.count:
                self.losses.setdefault(stream.node, stream.reason)
        stream.flush()
        stream.output.clear()
        at_once(*changes, partial(setattr, stream, "is_settled", True))

    def _pushing(self, chunk: Message) -> list[partial[Any]]:
        size = self._queued_bytes + _CHUNK_BYTES + len(chunk.record)
        return [partial(self._chunks.append, (chunk, self._has_envelopes)),
                partial(setattr, self, "_queued_bytes", size)]

    def fill(self, is_all: bool) -> bool:
        """Decodes all chunks, or only enough for one message. Returns False if `rest` is empty."""
        while self._chunks and (is_all or operator.length_hint(self.rest) == 0):
            chunks = list(self._chunks) if is_all else [self._chunks[0]]
            messages = [message for chunk in chunks for message in _decode(*chunk)]
            size = sum(_CHUNK_BYTES + len(chunk.record) for chunk, _ in chunks)
            at_once(partial(messages.__setitem__, slice(0), self.rest),
                    partial(setattr, self, "rest", iter(messages)),
                    partial(setattr, self, "_queued_bytes", self._queued_bytes - size),
                    *[partial(self._chunks.popleft)] * len(chunks))
        return operator.length_hint(self.rest) > 0

    def receive(self, now: float, is_open: bool) -> None:
        """Handles the complete frames in `input`."""
        while not self.reason:
            end = 4 + int.from_bytes(self.input[:4], "big")
            if len(self.input) < end:
                break
            changes = self._handle(self.input[4], bytes(self.input[5:end]), now)
            at_once(*changes, partial(self.input.__delitem__, slice(end)))
        if not is_open and self.id == 0:
            self.fail(f"the local node closed the connection: it has stopped, or {_OLDER_NODE}")
        elif not is_open:
            self.fail("the local node has stopped; open a new handle when it is back")

    def _handle(self, tag: int, payload: bytes, now: float) -> list[partial[Any]]:
        """Returns the changes that must be made in the step that removes the frame."""
        if tag == wire.DATA:
            self._note_signs_of_life([self._sender], now)
            records, size = wire.measure_data(payload)
            received = self._received[0] + records, self._received[1] + size
            return [*self._pushing(Message("record", self._sender, payload)),
                    partial(setattr, self, "_received", received),
                    partial(self.output.extend, wire.sink_grant(*received))]
        if tag == wire.FAIL:
            code, text = wire.decode_failure(payload)
            if code == wire.SOURCE_LOST:
                return self._pushing(Message("lost", self._sender, text.encode()))
            self.fail(text)
        elif tag == wire.SENDER:
            self._sender, self._has_envelopes = struct.unpack_from("<Q?", payload)
        elif tag == wire.PEERS:
            self.id, *self.peers = struct.unpack_from(f"<{len(payload) // 8}Q", payload)
            self._note_signs_of_life(self.peers, now)
        elif tag == wire.REASON:
            self._reason_code = payload[0]
        elif tag == wire.STATE and self._is_older_node(payload[0]):
            self.fail(f"the local node {_OLDER_NODE}")
        elif tag == wire.STATE:
            with contextlib.suppress(StreamError):
                self._handle_state(payload)
        return []

    def _is_older_node(self, state: int) -> bool:
        """The handle's ATTACH is valid, so a node that calls it invalid does not know peers."""
        if state == wire.REFUSED:
            return self._reason_code in (None, _INVALID)
        return state == wire.ATTACHED and self.id == 0

    def _note_signs_of_life(self, nodes: list[int], now: float) -> None:
        for node in self.streams.keys() & nodes:
            self.streams[node].note_sign_of_life(now)
