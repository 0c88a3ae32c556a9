"""Encoded records: each is a u32 length followed by that many bytes.

DATA frames and batch files share this encoding. A loop in Python over the records would cost more
than a dataframe library needs to parse them, so this module handles many records at a time."""

from __future__ import annotations

import io
import itertools
import struct

_LENGTH = struct.Struct("<I")


class _Lengths(dict[bytes, int]):
    """Decodes lengths. Few of them are distinct, and looking one up is faster than unpacking it."""

    left_over = 0  # The size of the incomplete length at the end of the data.

    def __missing__(self, head: bytes) -> int:
        if len(head) < _LENGTH.size:
            self.left_over = len(head)
            raise StopIteration  # The data has ended, which ends the iterators in `decode`.
        length = self[head] = int.from_bytes(head, "little")
        return length


def decode(data: bytes) -> tuple[list[bytes], int]:
    """Returns the complete records at the start of `data`, and the size of their encoding."""
    # These iterators take turns at reading a length and a record, without running any bytecode.
    read = io.BytesIO(data).read
    lengths = _Lengths()
    records = list(map(read, map(lengths.__getitem__, map(read, itertools.repeat(_LENGTH.size)))))
    if not records:
        return records, 0
    # Only the last record can be incomplete, and only if no bytes follow it.
    size = len(data) - lengths.left_over
    start = size - len(records[-1]) - _LENGTH.size
    if _LENGTH.unpack_from(data, start)[0] != len(records[-1]):
        return records[:-1], start
    return records, size
