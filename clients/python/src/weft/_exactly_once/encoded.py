"""Encoded records: each is a u32 length followed by that many bytes.

DATA frames and batch files share this encoding. A loop in Python over the records would cost more
than a dataframe library needs to parse them, so this module handles many records at a time."""

from __future__ import annotations

import io
import itertools
from typing import Any, Callable, Optional

from .._protocol import wire
from .._protocol.streams import SinkStream
from .._protocol.wire import LENGTH

_COUNTED_BYTES = 2048  # The records of a frame of up to this size are counted at once.


class _Lengths(dict[bytes, int]):
    """Decodes lengths. Few of them are distinct, and looking one up is faster than unpacking it."""

    left_over = 0  # The size of the incomplete length at the end of the data.

    def __missing__(self, head: bytes) -> int:
        if len(head) < LENGTH.size:
            self.left_over = len(head)
            raise StopIteration  # The data has ended, which ends the iterators in `decode`.
        length = self[head] = int.from_bytes(head, "little")
        return length


def decode(data: bytes) -> tuple[list[bytes], int]:
    """Returns the complete records at the start of `data`, and the size of their encoding."""
    # These iterators take turns at reading a length and a record, without running any bytecode.
    read = io.BytesIO(data).read
    lengths = _Lengths()
    records = list(map(read, map(lengths.__getitem__, map(read, itertools.repeat(LENGTH.size)))))
    if not records:
        return records, 0
    # Only the last record can be incomplete, and only if no bytes follow it.
    size = len(data) - lengths.left_over
    start = size - len(records[-1]) - LENGTH.size
    if LENGTH.unpack_from(data, start)[0] != len(records[-1]):
        return records[:-1], start
    return records, size


class EncodedSinkStream(SinkStream):
    """A sink that leaves records encoded: `take` returns all records of a frame as one item.

    Acknowledging records requires their number, which the next DATA or MARK frame reveals. The
    acknowledgement of a large frame therefore waits for the next frame. The node may in turn be
    waiting for the acknowledgement, so the owner must call `count_rest` if no frame arrives."""

    uncounted: Optional[bytes] = None  # Records that were processed but not yet acknowledged.

    def __init__(self, *arguments: Any,
                 on_state: Optional[Callable[[EncodedSinkStream], None]] = None,
                 **options: Any) -> None:
        """`on_state` is called when the sink has attached, or has a new reason to wait. The other
        arguments are those of SinkStream."""
        super().__init__(*arguments, **options)
        self._on_state = on_state

    @property
    def is_standby(self) -> bool:
        """True while the sink is waiting for a partition that another worker holds."""
        return not self.is_attached and self._reason_code == wire.PARTITION_HELD

    @property
    def lacks_source(self) -> bool:
        """True while the sink's job is waiting for a source that is not running."""
        return self._reason_code in wire.JOB_WAITS and self.waits_for != self.default_waits_for

    @property
    def needs_operator(self) -> bool:
        """True while the sink is waiting because the stage has another destination, or because
        its job lacks a source."""
        has_other_destination = not self.is_attached and self._reason_code == wire.OTHER_DESTINATION
        return has_other_destination or self.lacks_source

    def _handle_state(self, payload: bytes) -> None:
        super()._handle_state(payload)
        self._report(self._on_state, self)

    def count_rest(self) -> None:
        """Counts and acknowledges the records of the latest frame."""
        if self.uncounted is not None:
            self._count()
            if not self.is_over:
                self._grant()

    def acknowledged(self) -> int:
        self.count_rest()
        return self._records

    def mark_processed(self, records: list[bytes]) -> None:
        for data in records:
            self.uncounted = data
            self._bytes += len(data)
            if len(data) <= _COUNTED_BYTES or LENGTH.unpack_from(data)[0] > _COUNTED_BYTES:
                self._count()  # The frame probably has few records.
        if self._bytes - self._granted_bytes > wire.WINDOW_BYTES // 4:
            self._grant()

    def _count(self) -> None:
        self._records += len(decode(self.uncounted or b"")[0])
        self.uncounted = None

    def _take_count_from(self, payload: bytes) -> None:
        self._records = wire.DATA_FIELDS.unpack_from(payload)[1]
        self.uncounted = None

    def _split(self, payload: bytes) -> list[bytes]:
        self._take_count_from(payload)
        return [payload[wire.DATA_FIELDS.size:]]

    def _handle(self, tag: int, payload: bytes) -> None:
        if tag == wire.MARK:
            self._take_count_from(payload)
        super()._handle(tag, payload)
