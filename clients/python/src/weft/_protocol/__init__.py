"""The protocol of the local socket (docs/internals/local.md). This module performs no I/O."""

from __future__ import annotations

import bisect
import dataclasses
import itertools
import json
import mmap
import struct
from collections import deque
from functools import partial
from typing import Any, Callable, Iterable, Iterator, Optional, Sequence, TypeVar, Union

from .._base.arguments import check_number, check_text, to_bytes
from .._base.atomic import Transactions, assigning, at_once, commit
from .._base.xxh3 import fastest_xxh3
from .legacy_texts import (
    FORMAT,
    OLDER_NODE,
    PARTITION_COUNT,
    PARTITIONS_FULL,
    SHUTTING_DOWN,
    UNPARTITIONED_SINK,
    is_invalid_name,
    refusal_code,
)

Record = Union[bytes, str]
KeyOf = Callable[[bytes], Union[bytes, str]]
_Event = TypeVar("_Event")

DATA, GRANT, MARK, DONE, FAIL = 0x32, 0x33, 0x34, 0x35, 0x36
CALL, RESULT, ATTACH, STATE, OUTCOME, HEADER = 0x40, 0x41, 0x42, 0x43, 0x44, 0x45
WORKER, POSITION, REASON, SOURCES, SENDER, PEERS = 0x46, 0x47, 0x48, 0x49, 0x4D, 0x4E
ROSTER, CREDIT, AREA, SHARED, FREE, PROGRESS = 0x4F, 0x50, 0x51, 0x52, 0x53, 0x54
ATTACHED, WAITING, REFUSED = 0, 1, 2
SOURCE, SINK, COMMITTING_SINK, SHARED_SINK, PARTITION_SINK = 1, 2, 3, 4, 5
FRAME_BYTES_MAX = 1 << 20  # The size limit of a request, including its tag.
WHOLE, KEYED, HASHED = 1, 2, 4
AT_MOST_ONCE, EXACTLY_ONCE = 1, 2  # The delivery modes in a source's GRANT.
INVALID_REQUEST = 2  # The exit code in a RESULT frame.
COMMITTED = 1  # The code of an OUTCOME frame.
MARKS_MAX = 16  # A source remembers this many marks.
DRAIN = 2  # The flag of the MARK frame that ends the input.
# The codes of a FAIL frame. For a committing sink, NODE_LOST means that it was left out.
NODE_LOST, SOURCE_LOST = 3, 5

FRAME_BYTES = 60 * 1024  # The size limit of a DATA frame that holds several records.
RECORD_BYTES = 16 * 1024 * 1024  # The size of the longest record, without its head.
SAFE_RECORD_BYTES = 256 * 1024  # Every sink accepts a record of this size, including its head.
LENGTH_BYTES = 4  # The size of the head of a record in the format WHOLE.
DATA_HEAD_BYTES = 12  # The part of the payload of a DATA frame that precedes its records.
POSITION_BYTES = 64  # The size of the longest position of a named source.
WINDOW_BYTES = 4 * 1024 * 1024  # How many unacknowledged bytes the node may send to a sink.

_HEAD = struct.Struct(">IB")
_DATA = struct.Struct("<IQ")
_GRANT = struct.Struct("<IQQBI")
_SOURCE_GRANT = struct.Struct("<IQQBIII")
_OWN_MARKS = 2  # With this flag, a source hears only of the epochs that commit something of it.
_REPORTS_END = 8  # With this flag, the rerun of a finished name promises to report its end.
_MARK = struct.Struct("<IQQQQ")
_FAIL = struct.Struct("<IQB")
_RESULT = struct.Struct("<IBB")
_OUTCOME = struct.Struct("<QQB")
_POSITION = struct.Struct("<Q")
_WORKER = struct.Struct("<IQ")
_LENGTH = struct.Struct("<I")
_KEYED = struct.Struct("<III")
_HASHED = struct.Struct("<QI")
_ATTACH = struct.Struct("<BBIB")

_PERMANENT_REFUSALS = (PARTITION_COUNT, PARTITIONS_FULL, UNPARTITIONED_SINK, OLDER_NODE)
_AFTER_END = "a record cannot be sent after the end of the input"


class WeftError(Exception):
    """The node has refused a request, or cannot be reached. This is the base class of Weft's other
    errors."""

    may_be_committed: bool  # Only the errors of `Producer.send` have this attribute.

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling passes `args` to __init__, whose parameters differ in subclasses.
        return _restore_error, (type(self), self.args), vars(self)


def _restore_error(kind: type[WeftError], args: tuple[object, ...]) -> WeftError:
    return kind.__new__(kind, *args)


class NoNodeError(WeftError):
    """No node answers, because it has exited or has not started yet."""


class StreamError(WeftError):
    """A source or sink has failed. `records` is the number of its acknowledged records."""

    def __init__(self, text: str, records: int) -> None:
        super().__init__(text)
        self.records = records


class LeftOutError(StreamError):
    """A `StreamError` which reports that the node has given the uncommitted records of a
    `committing_sink()` to other sinks. The program must open a new sink."""


@dataclasses.dataclass(frozen=True)
class Mark:
    """The argument of an `on_mark` callback: the place of a checkpoint or commit in a stream.

    - `checkpoint` and `epoch` identify the checkpoint. Its `Outcome` has the same values.
    - `records` is the number of the stream's records before this place."""

    checkpoint: int
    epoch: int
    records: int


@dataclasses.dataclass(frozen=True)
class Outcome:
    """The argument of an `on_outcome` callback: the result of a checkpoint or commit.

    - `checkpoint` and `epoch` identify the checkpoint, as in its `Mark`.
    - `state` is "committed", "aborted" or "unknown". A source also gets "aborted" if a checkpoint
      was committed [without one of its sinks](delivery.md#suspended-nodes).
    - `reason` is the node's explanation, and may be empty."""

    checkpoint: int
    epoch: int
    state: str
    reason: str


def frame(tag: int, payload: bytes) -> bytes:
    return _HEAD.pack(len(payload) + 1, tag) + payload


def hash_key(key: Union[bytes, str]) -> int:
    return fastest_xxh3()(to_bytes(key, "a key"))


def owner_fields(stage: str, key: Union[bytes, str]) -> dict[str, Any]:
    """Returns the fields of the request "owner". It takes a hash, because a key may be binary."""
    return {"stage": check_text(stage), "hash": str(hash_key(key))}


def request(command: str, fields: dict[str, Any]) -> bytes:
    # With ensure_ascii off, an unpaired surrogate fails here instead of being altered by the node.
    text = json.dumps({"cmd": command, **fields}, ensure_ascii=False).encode()
    if 1 + _LENGTH.size + len(text) > FRAME_BYTES_MAX:
        raise WeftError(f"the {command} request is too large: {len(text):,} bytes")
    return frame(CALL, _LENGTH.pack(1) + text)


class Frames:
    """Splits the bytes of a connection into frames."""

    def __init__(self) -> None:
        self._data = bytearray()

    def feed(self, data: bytes) -> Iterator[tuple[int, bytes]]:
        """Adds received bytes, and yields the tag and payload of each complete frame."""
        self._data += data
        held, at = self._data, 0
        while len(held) - at >= _HEAD.size:
            length, tag = _HEAD.unpack_from(held, at)
            end = at + 4 + length
            if len(held) < end:
                break
            yield tag, bytes(held[at + _HEAD.size:end])
            at = end
        del held[:at]


class Answers:
    """Reassembles answers, which the node may split into several frames."""

    def __init__(self, command: str) -> None:
        self._command = command
        self._frames = Frames()
        self._parts: list[bytes] = []

    def feed(self, data: bytes, is_endless: bool = False) -> Iterator[Any]:
        """Adds received bytes, and yields each complete answer. With `is_endless`, every frame is a
        complete answer."""
        for tag, payload in self._frames.feed(data):
            if tag == STATE:
                raise WeftError(payload[1:].decode())
            if tag != RESULT:
                continue
            _, code, is_last = _RESULT.unpack_from(payload)
            self._parts.append(payload[_RESULT.size:])
            if is_last or is_endless:
                text = b"".join(self._parts).decode()
                self._parts.clear()
                yield self._check(code, text)

    def _check(self, code: int, text: str) -> Any:
        if self._command == "metrics" and code == 0:
            return text
        if self._command == "register_peer" and code == INVALID_REQUEST:
            raise WeftError("the local node runs a release before 0.9, and cannot register a peer; "
                            "upgrade it, or use the setting shuffle.peer")
        answer = json.loads(text)
        if code != 0 and isinstance(answer, dict) and "error" in answer:
            raise WeftError(answer["error"])
        return answer


class Stream:
    """The protocol state that sources and sinks have in common. `output` holds the bytes that must
    be sent to the node."""

    role = ""  # "source" or "sink", for messages.
    default_waits_for = ""  # What the stream is waiting for if the node reports no other reason.

    def __init__(self, role: int, stage: str, record_format: int, want: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]], name: str = "") -> None:
        stage_name = check_text(stage).encode()
        if not 0 < len(stage_name) < 256 or want < 0:
            raise ValueError("invalid stage name, or invalid number of sources or sinks")
        self._attach_as: Callable[[int], bytes] = lambda chosen: frame(
            ATTACH, _ATTACH.pack(role, chosen, want, len(stage_name)) + stage_name + name.encode())
        self.output = bytearray(self._attach_as(record_format))
        self.stage = stage
        self.is_attached = False
        self.is_over = False
        self.reason = ""  # Why the stream has failed, or "" if it has not.
        self.is_refused = False  # The node has refused to attach the stream.
        self.is_rejected = False  # The refusal is permanent, so attaching again would not help.
        self.waits_for = "the node has not answered yet"
        # The code in the latest REASON frame. A node sends one before each refusal, or never.
        self._reason_code: Optional[int] = None
        self._on_mark = on_mark
        self._on_outcome = on_outcome

    def fail(self, text: str) -> StreamError:
        # The reason comes first, because a stream that is over without a reason has succeeded.
        self.reason = self.reason or text
        self.is_over = True
        return StreamError(self.reason, self.acknowledged())

    def interrupt(self, error: BaseException) -> None:
        """Fails the stream, because the exception may have left its state half changed."""
        self.fail(f"the {self.role} was interrupted by {type(error).__name__} while it handled a "
                  f"message from the node; open a new {self.role}")

    def check(self) -> None:
        """Raises StreamError if the stream has failed. A failure is permanent."""
        if self.reason:
            raise self.fail(self.reason)

    def acknowledged(self) -> int:
        raise NotImplementedError

    def _report(self, function: Optional[Callable[[_Event], None]], event: _Event) -> None:
        if function is None:
            return
        try:
            function(event)
        except BaseException as error:
            self.fail(f"a callback of the program raised an exception, {type(error).__name__}, "
                      f"which interrupted the {self.role}")
            raise

    def _refusal_code(self, state: bytes) -> int:
        return refusal_code(state[1:]) if self._reason_code is None else self._reason_code

    def _handle_state(self, payload: bytes) -> None:
        text = payload[1:].decode()
        if payload[0] == ATTACHED:
            self.is_attached = True
            self.waits_for = self.default_waits_for
        elif payload[0] == WAITING:
            self.waits_for = text
        else:
            self.is_refused = True
            self.is_rejected = self._refusal_code(payload) in _PERMANENT_REFUSALS
            raise self.fail(text)

    def _report_mark(self, payload: bytes) -> None:
        _, records, checkpoint, epoch, _ = _MARK.unpack_from(payload)
        self._report(self._on_mark, Mark(checkpoint, epoch, records))

    def _report_outcome(self, payload: bytes) -> None:
        checkpoint, epoch, code = _OUTCOME.unpack_from(payload)
        state = {1: "committed", 2: "aborted"}.get(code, "unknown")
        self._report(self._on_outcome,
                     Outcome(checkpoint, epoch, state, payload[_OUTCOME.size:].decode()))


def data_head(size: int, first: int) -> bytes:
    return _HEAD.pack(1 + _DATA.size + size, DATA) + _DATA.pack(0, first)


def _data_frames(parts: list[bytes], first: int, estimate: int) -> list[bytes]:
    """Encodes records, each given as its head and its body, as DATA frames of up to FRAME_BYTES. A
    longer record has a frame of its own. `first` is the number of earlier records, and `estimate`
    is the probable size of `parts`. Returns pieces, because joining them would be another copy."""
    if len(parts) == 2 and estimate > FRAME_BYTES:
        return [data_head(len(parts[0]) + len(parts[1]), first) + parts[0], parts[1]]
    if estimate <= FRAME_BYTES and len(data := b"".join(parts)) <= FRAME_BYTES:
        return [data_head(len(data), first) + data]
    starts = list(itertools.accumulate(map(len, parts), initial=0))[::2]
    frames: list[bytes] = []
    at = 0
    while at < len(starts) - 1:
        end = max(at + 1, bisect.bisect_right(starts, starts[at] + FRAME_BYTES, at) - 1)
        frames += data_head(starts[end] - starts[at], first + at), b"".join(parts[2 * at:2 * end])
        at = end
    return frames


def split_data(data: Union[bytes, mmap.mmap], start: int = 0, end: int = 0) -> list[bytes]:
    """Returns the records of a DATA frame in the format WHOLE. Its payload is `data[start:end]`,
    or by default all of `data`."""
    records = []
    at, end, unpack = start + _DATA.size, end or len(data), _LENGTH.unpack_from
    while at < end:
        body = at + 4
        at = body + unpack(data, at)[0]
        records.append(data[body:at])
    return records


def sink_grant(records: int, size: int, interval_ms: int = 0, flags: int = 0) -> bytes:
    """Returns the GRANT that acknowledges these totals of records and bytes."""
    fields = 0, records, size + WINDOW_BYTES, 0, RECORD_BYTES + _KEYED.size
    if flags:
        return frame(GRANT, _SOURCE_GRANT.pack(*fields, interval_ms, flags))
    grant = _GRANT.pack(*fields)
    return frame(GRANT, grant + (_LENGTH.pack(interval_ms) if interval_ms else b""))


def sink_done(records: int) -> bytes:
    return frame(DONE, _DATA.pack(0, records))


def granted_record_bytes(payload: bytes) -> int:
    """Returns the size of the longest record, including its head, that a GRANT allows."""
    return max(int(_GRANT.unpack_from(payload.ljust(_GRANT.size, b"\0"))[4]), SAFE_RECORD_BYTES)


def decode_failure(payload: bytes) -> tuple[int, str]:
    """Returns the code and the text of a FAIL frame."""
    return _FAIL.unpack_from(payload)[2], payload[_FAIL.size:].decode()


class SourceStream(Stream):
    """Packs records into frames, and learns how many were acknowledged.

    A source's format is fixed when it attaches, before any key is known. A source with a key
    function therefore uses HASHED, which can carry any key. If that format is refused, the source
    attaches again with KEYED, which is limited to keys that occur literally in their records.

    A signal handler may raise an exception or call this object at any moment. Each change that must
    not be lost or repeated is therefore made in one step (see atomic.py)."""

    role = "source"
    default_waits_for = "the sinks have not accepted the records yet"

    def __init__(self, stage: str, key: Optional[KeyOf], sinks: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]],
                 name: Optional[str] = None, to: Union[int, str, None] = None) -> None:
        if isinstance(to, str) and to.isascii() and to.isdigit():
            to = int(to)  # Requests such as members() return ids as strings.
        suffix = "" if to is None else f"\0{check_number('to', to, 1)}"
        super().__init__(SOURCE, stage, WHOLE if key is None else HASHED, sinks,
                         on_mark, on_outcome, ("" if name is None else check_text(name)) + suffix)
        self._is_direct = to is not None
        if name == "":
            raise ValueError("the name of a source must not be empty")
        self._key = key
        self._hash = None if key is None else fastest_xxh3()  # Only HASHED needs it.
        self.must_reconnect = False  # `output` holds the ATTACH for a new connection.
        self.input = bytearray()  # The bytes from the node that have not been handled.
        self._receiving = Transactions()
        self._flushing = Transactions()
        self._packed: list[bytes] = []  # The head and the body of each record of the open frame.
        self._packed_bytes = 0  # An estimate, which only decides when to close the frame.
        self.is_collecting = False  # The next record does not begin a frame.
        self.is_ending = False  # No record may follow.
        self._has_end_mark = False  # The end of the input has been moved to `output`.
        # The size of the longest record that the sinks accept.
        self.record_bytes = SAFE_RECORD_BYTES - _KEYED.size
        self.sent = 0
        self.committed = 0  # The records that earlier sources with this name have committed.
        self.has_ended = False  # An earlier source with this name reached the end of its input.
        self._sent_flags = 0  # The flags of the latest GRANT to the node.
        self.position: Optional[bytes] = None  # The last committed position.
        self._position_records = 0  # The number of committed records before `position`.
        # The newest position that has not been sent, preceded by the number of records before it.
        self._unsent_position: Optional[tuple[int, bytes]] = None
        self.name = name or ""
        self.has_grant = False
        self._node_stores_positions = False
        self._acknowledged = 0
        self._mode = AT_MOST_ONCE  # A node always sends GRANT for an exactly-once stage.
        # The checkpoint of each recent mark, and the number of records before it.
        self._marks: deque[tuple[int, int]] = deque(maxlen=MARKS_MAX)

    def acknowledged(self) -> int:
        return self._acknowledged

    @property
    def is_exactly_once(self) -> bool:
        return bool(self.name) or self._mode == EXACTLY_ONCE

    @property
    def must_report_end(self) -> bool:
        """True if the source's name had finished, but is unfinished until this source has ended."""
        return bool(self._sent_flags & _REPORTS_END)

    @property
    def is_node_stopping(self) -> bool:
        """True if the node has announced its shutdown, or has refused the source because of it."""
        return self._reason_code == SHUTTING_DOWN

    def check_exactly_once(self) -> None:
        """Raises an error, without failing the source, if it cannot learn of commits."""
        if self.is_exactly_once:
            return
        if self._mode == AT_MOST_ONCE:
            raise WeftError(f"cannot wait for a commit, because stage {self.stage} has "
                            "at-most-once sinks, which do not commit records")
        raise WeftError("cannot wait for a commit, because the node is too old to report whether "
                        f"stage {self.stage} is exactly-once; upgrade the node, or give the source "
                        "a name")

    def describe_commits(self, count: int) -> str:
        return f"{self._acknowledged:,} of {count:,} records are known to be committed"

    def add(self, record: Record) -> None:
        """Adds a copy of the record to the open frame. Full frames move to `output`."""
        if self.is_ending:
            raise WeftError(_AFTER_END)
        body = record if type(record) is bytes else to_bytes(record)
        head = self._head(body)
        size = len(head) + len(body)
        if self._packed_bytes + size > FRAME_BYTES:
            self.flush()  # A long record has a frame of its own.
        self._packed_bytes += size
        self._packed += head, body
        self.is_collecting = True
        if self._has_end_mark:
            self._reject_late_records()

    def add_many(self, records: Sequence[Record], counts: list[int]) -> None:
        """Works like `add`, but faster, for several records of up to 256 KiB in total. Adds either
        all records or none, and appends their number to `counts` in the same step."""
        if self.is_ending:
            raise WeftError(_AFTER_END)
        bodies = [r if type(r) is bytes else to_bytes(r) for r in records]
        heads = self._heads(bodies)
        size = sum(map(len, bodies), len(heads[0]) * len(heads))
        if size > self.record_bytes:
            self._check_length(max(bodies, key=len))
        if self._packed_bytes + size > FRAME_BYTES:
            self.flush()
        parts = heads + bodies
        parts[::2], parts[1::2] = heads, bodies
        self._packed_bytes += size
        at_once(partial(self._packed.extend, parts), partial(counts.append, len(bodies)))
        self.is_collecting = True
        if self._has_end_mark:
            self._reject_late_records()

    def _reject_late_records(self) -> None:
        """A signal handler has ended the input during this call. Records that were added before the
        end have left the open frame."""
        if self._packed:
            self._packed.clear()
            raise WeftError(_AFTER_END)

    def _heads(self, bodies: list[bytes]) -> list[bytes]:
        """Does not check sizes, because `add_many` does so for all records at once."""
        if self._key is None:
            return list(map(_LENGTH.pack, map(len, bodies)))
        if self._hash is None:
            return list(map(self._head, bodies))
        keys = [k if type(k) is bytes else to_bytes(k, "a key") for k in map(self._key, bodies)]
        return list(map(_HASHED.pack, map(self._hash, keys), map(len, bodies)))

    def _check_length(self, body: bytes) -> None:
        if len(body) > self.record_bytes:
            raise ValueError(f"a record of {len(body):,} bytes is too long; the sinks accept at "
                             f"most {self.record_bytes:,}")

    def _head(self, body: bytes) -> bytes:
        if len(body) > self.record_bytes:
            self._check_length(body)
        if self._key is None:
            return _LENGTH.pack(len(body))
        key = self._key(body)
        if type(key) is not bytes:
            key = to_bytes(key, "a key")
        if self._hash is not None:
            return _HASHED.pack(self._hash(key), len(body))
        at = body.find(key)
        if at < 0:
            raise ValueError(
                f"the key {key[:100]!r} does not occur literally in its record; such a key needs a "
                "node of release 0.2 or later, and sinks that do not ask for the format WEFT_KEYED")
        return _KEYED.pack(len(body), at, len(key))

    @property
    def count(self) -> int:
        """The number of records added so far."""
        while True:
            sent = self.sent
            packed = 0 if self._has_end_mark else len(self._packed) // 2
            if sent == self.sent:  # Otherwise the frame was closed between the two readings.
                return sent + packed

    @property
    def skip(self) -> int:
        """The number of committed records after `position`."""
        return self.committed - self._position_records

    def set_position(self, position: bytes) -> bool:
        """Keeps the position until the next frame is closed. Returns False if it is ignored."""
        if not self.name:
            raise WeftError("only a named source can set a position: open the source with `name=`")
        if not isinstance(position, (bytes, bytearray, memoryview)):
            raise TypeError(f"a position must be bytes, not {type(position).__name__}")
        position = bytes(position)
        if not 0 < len(position) <= POSITION_BYTES:
            raise ValueError(f"the position has {len(position):,} bytes, and must have between 1 "
                             f"and {POSITION_BYTES}")
        if self.is_ending or self.is_over:
            raise WeftError("a position cannot be set after the end of the input")
        # A position that the program passes while it skips committed records would be stored as
        # if all of those records came before it. The next run would then send some of them again.
        may_be_skipping = self.count == 0 and (not self.has_grant or self.skip > 0)
        if may_be_skipping or not self._node_stores_positions:
            return False
        self._unsent_position = self.count, position
        return True

    def flush(self) -> None:
        """Moves the open frame to `output`, followed by the newest position, and by the end of the
        input once `is_ending` is set."""
        while not self._try_flush():
            pass
        self._packed_bytes = 0
        self.is_collecting = False

    def _try_flush(self) -> bool:
        ticket = self._flushing.begin()
        if self._has_end_mark:
            return True
        # These two are read first, so that `parts` includes every record that precedes them.
        is_ending, position = self.is_ending, self._unsent_position
        parts, first = self._packed[:], self.sent
        sent = first + len(parts) // 2
        changes: list[partial[Any]] = [partial(self._packed.__delitem__, slice(len(parts))),
                                       assigning(self, "sent", sent)]
        frames = _data_frames(parts, first, self._packed_bytes) if parts else []
        if position is not None and self.is_attached:
            frames.append(frame(POSITION, _POSITION.pack(position[0]) + position[1]))
            changes.append(assigning(self, "_unsent_position", None))
        if is_ending:
            frames.append(frame(MARK, _MARK.pack(0, sent, 0, 0, DRAIN)))
            changes.append(assigning(self, "_has_end_mark", True))
        for piece in frames:
            changes.append(partial(self.output.extend, piece))
        return commit(ticket, *changes)

    def end(self) -> None:
        """Ends the input. A second call does nothing."""
        self.is_ending = True
        self.flush()

    def _handle_position(self, payload: bytes) -> None:
        """The node sends POSITION before the GRANT that gives the source its name."""
        self._node_stores_positions = True
        self.position = payload[_POSITION.size:] or None
        self._position_records = _POSITION.unpack_from(payload)[0] if self.position else 0

    def _handle_grant(self, payload: bytes) -> None:
        """The node sends GRANT before the source is attached. Its last fields may be missing."""
        self.has_grant = True
        _, self.committed, self._mode, has_ended, _, _, flags = _SOURCE_GRANT.unpack(
            payload[:_SOURCE_GRANT.size].ljust(_SOURCE_GRANT.size, b"\0"))
        has_callbacks = self._on_mark is not None or self._on_outcome is not None
        flags &= _REPORTS_END if has_callbacks else _REPORTS_END | _OWN_MARKS
        if flags and not (self.is_attached or self.is_ending):
            self._sent_flags |= flags
            self.output.extend(frame(GRANT, _SOURCE_GRANT.pack(0, 0, 0, 0, 0, 0, self._sent_flags)))
        # GRANT does not report the earlier end if a rerun has failed since.
        self.has_ended = self.has_ended or bool(has_ended or self._sent_flags & _REPORTS_END)
        self.record_bytes = min(granted_record_bytes(payload) - _KEYED.size, RECORD_BYTES)

    def _refuses_hashes(self, tag: int, payload: bytes) -> bool:
        """Returns True if the frame refuses the format HASHED and the source may attach again,
        which it may only while its program cannot have seen `committed`."""
        return (self._hash is not None and not self.is_attached and not self.has_ended
                and tag == STATE and payload[0] == REFUSED
                and self._refusal_code(payload) == FORMAT)

    def _fall_back_to_keyed(self) -> None:
        at_once(assigning(self, "_hash", None), partial(self.input.clear),
                partial(self.output.clear), partial(self.output.extend, self._attach_as(KEYED)),
                assigning(self, "must_reconnect", True))

    def handle_input(self) -> bool:
        """Handles the complete frames in `input`. Returns False if there were none."""
        has_handled = False
        while self.input:
            ticket = self._receiving.begin()
            end = 4 + int.from_bytes(self.input[:4], "big")
            data = bytes(self.input[:end])
            if ticket and len(data) < end:
                break
            if ticket:
                remove = partial(commit, ticket, partial(self.input.__delitem__, slice(end)))
                self._handle(data[_HEAD.size - 1], data[_HEAD.size:], remove)
            has_handled = True
        return has_handled

    def _handle(self, tag: int, payload: bytes, remove: Callable[..., bool]) -> None:
        """A frame that only sets state is removed after it was handled, because handling it twice
        does no harm. A callback must be called exactly once, or else the source must fail."""
        if tag in (MARK, OUTCOME) and self.is_exactly_once:
            remove = partial(remove, *self._commit_changes(tag, payload))
        if tag == MARK and self._on_mark is not None:
            self._report_once(self._report_mark, payload, remove)
        elif tag == OUTCOME and self._on_outcome is not None:
            self._report_once(self._report_outcome, payload, remove)
        else:
            self._set_state(tag, payload)
            remove()

    def _commit_changes(self, tag: int, payload: bytes) -> list[partial[Any]]:
        """Returns the changes that a MARK or OUTCOME causes. They are made in the step that removes
        the frame, so that a signal handler cannot make the number of committed records decrease."""
        if tag == MARK:
            _, records, checkpoint, _, _ = _MARK.unpack_from(payload)
            return [partial(self._marks.append, (checkpoint, records))]
        checkpoint, _, code = _OUTCOME.unpack_from(payload)
        records = dict(self._marks).get(checkpoint, 0)
        if code != COMMITTED or records <= self._acknowledged:
            return []
        return [assigning(self, "_acknowledged", records)]

    def _report_once(self, report: Callable[[bytes], None], payload: bytes,
                     remove: Callable[[], bool]) -> None:
        try:
            if remove():
                report(payload)
        except BaseException as error:
            self.interrupt(error)
            raise

    def _set_state(self, tag: int, payload: bytes) -> None:
        if self._refuses_hashes(tag, payload):
            self._fall_back_to_keyed()
        elif tag == STATE and self._is_direct and is_invalid_name(payload):
            raise self.fail("the local node runs a release before 0.8, which cannot send to one "
                            "node; upgrade it")
        elif tag == STATE:
            self._handle_state(payload)
        elif tag == REASON:
            self._reason_code = payload[0]
        elif tag == POSITION:
            self._handle_position(payload)
        elif tag == GRANT:
            self._handle_grant(payload)
        elif tag == DONE:
            self._acknowledged = _DATA.unpack_from(payload)[1]
            if self._acknowledged != self.sent:
                raise self.fail(f"only {self._acknowledged:,} of {self.sent:,} records were "
                                "confirmed")
            self.is_over = True
        elif tag == FAIL:
            self._acknowledged = _FAIL.unpack_from(payload)[1]
            raise self.fail(payload[_FAIL.size:].decode())


class SinkStream(Stream):
    """Splits frames into records, and acknowledges records once they have been processed."""

    role = "sink"
    default_waits_for = "no record has arrived yet"

    def __init__(self, stage: str, sources: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]],
                 on_header: Optional[Callable[[str], None]] = None,
                 is_committing: bool = False, since: Optional[int] = None,
                 workers: int = 1, is_shared: bool = False, ended: int = 0,
                 partition: Optional[tuple[int, int]] = None,
                 on_claim: Optional[Callable[[int], None]] = None, interval_ms: int = 0,
                 destination: Optional[str] = None, listed: str = "",
                 on_sources: Optional[Callable[[str], None]] = None) -> None:
        """With `is_shared`, several programs of a node may each have a committing sink. `ended` is
        then the number of sources that had ended when this sink last detached, and
        `interval_ms` is the commit interval that the sink wants, or 0 for the node's default.
        Only a PostgreSQL worker has a `destination`, which identifies its tables or is empty.

        A sink with a `partition` calls `on_claim` before its first record, with the last epoch that
        committed records to the partition.

        `listed` is the text of a job's list of sources (source_list.py), and `on_sources` receives
        that text whenever the node reports it."""
        if isinstance(sources, Iterable):
            raise TypeError(f"sources is {sources!r}, but this sink needs their number; only "
                            "batches() accepts a list of names")
        number = since if workers == 1 else workers
        role = COMMITTING_SINK if is_committing else SINK
        name = "" if number is None else str(number)
        if is_shared:
            role, name = SHARED_SINK, f"{name}.+{ended}" if name or ended else ""
        if destination is not None:
            # The node takes ".+0" for a PostgreSQL worker without an id, as in release 0.5.
            name = f"@{destination}" if destination else ".+0"
        if partition is not None:
            role, name = PARTITION_SINK, f"{partition[0]}/{partition[1]}:{name}"
        if listed:
            name += f"={listed}"
        super().__init__(role, stage, WHOLE, sources, on_mark, on_outcome, name)
        self._on_sources = on_sources
        self._on_claim = None if partition is None else on_claim
        self._frames = Frames()
        # Frames that have been received but not yet handled.
        self._waiting: deque[tuple[int, bytes]] = deque()
        self.lost: list[str] = []
        self.sender: Optional[int] = None  # The node that sent the latest DATA frame.
        self._next_sender: Optional[int] = None  # A SENDER frame may also precede a loss.
        self._on_header = on_header
        self._is_committing = is_committing
        self._records = self._bytes = 0
        self._granted_bytes = 0
        self._interval_ms = interval_ms
        self._grant()

    def set_interval(self, interval_ms: int) -> None:
        """Tells the node if the commit interval has changed."""
        if interval_ms != self._interval_ms and not self.is_over:
            self._interval_ms = interval_ms
            self._grant()

    def acknowledged(self) -> int:
        return self._records

    def _grant(self) -> None:
        self._granted_bytes = self._bytes
        self.output += sink_grant(self._records, self._bytes, self._interval_ms)

    def receive(self, data: bytes) -> None:
        """Queues the frames in `data`. Empty data means that the node closed the connection."""
        if not data:
            raise self.fail("the node closed the connection")
        self._waiting.extend(self._frames.feed(data))

    def take(self) -> Optional[list[bytes]]:
        """Returns the records of the next DATA frame, or None if there is no such frame yet."""
        while self._waiting and not self.is_over:
            tag, payload = self._waiting.popleft()
            if tag == DATA:
                self.sender = self._next_sender
                return self._split(payload)
            self._handle(tag, payload)
        self.grant_rest()
        return None

    def grant_rest(self) -> None:
        if self._bytes > self._granted_bytes and not self.is_over:
            self._grant()

    def mark_processed(self, records: list[bytes]) -> None:
        """Counts the records as processed, so that the next GRANT acknowledges them."""
        self._records += len(records)
        self._bytes += sum(map(len, records)) + _LENGTH.size * len(records)
        if self._bytes - self._granted_bytes > WINDOW_BYTES // 4:
            self._grant()

    def _split(self, payload: bytes) -> list[bytes]:
        """A subclass overrides this method to keep the records encoded."""
        return split_data(payload)

    def _handle(self, tag: int, payload: bytes) -> None:
        if tag == STATE:
            self._handle_state(payload)
        elif tag == REASON:
            self._reason_code = payload[0]
        elif tag == OUTCOME:
            self._report_outcome(payload)
        elif tag == MARK and _MARK.unpack_from(payload)[4] & DRAIN:
            self._grant()
            self.output += sink_done(self._records)
            self.is_over = True
        elif tag == MARK:
            self._report_mark(payload)
            self._grant()
            self.output += frame(MARK, payload)
        elif tag == SENDER:
            self._next_sender = int.from_bytes(payload[:8], "little")
        elif tag == HEADER:
            self._report(self._on_header, payload.decode(errors="surrogateescape"))
        elif tag == SOURCES:
            self._report(self._on_sources, payload.decode())
        elif tag == WORKER and self._on_claim is not None:
            # The node omits an epoch of 0.
            self._report(self._on_claim, _WORKER.unpack_from(payload.ljust(_WORKER.size, b"\0"))[1])
        elif tag == FAIL:
            self._handle_fail(payload)

    def _handle_fail(self, payload: bytes) -> None:
        code, text = decode_failure(payload)
        if code == SOURCE_LOST:
            self.lost.append(text)
        elif code == NODE_LOST and self._is_committing:
            self.fail(text)
            raise LeftOutError(text, self.acknowledged())
        else:
            raise self.fail(text)
