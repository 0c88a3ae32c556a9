"""An *area* is memory that one connection shares with the node (shuffle/wire/area_frames.h).

A source writes its frames into a ring, which the node frees in order. A sink copies the records out
of each frame as it arrives, so no object of the program ever points into an area. Methods that
return `Changes` leave it to the caller to apply them atomically (see atomic.py)."""

from __future__ import annotations

import contextlib
import mmap
import os
from functools import partial
from typing import Iterable, Optional

from .._base.atomic import Changes, assigning
from .._base.buffers import Buffer
from .._protocol import wire

SHARED_MIN_BYTES = 8 << 10
SHARED_QUEUE_BYTES = 768 << 10  # A send waits while the ring holds this many bytes.


class Area:
    def __init__(self, output: bytearray) -> None:
        self.memory: Optional[mmap.mmap] = None
        self.is_requested = False
        self.descriptors: list[int] = []  # File descriptors received from the node.
        self.used_bytes = 0
        self._frames: list[tuple[int, int]] = []  # The offset and size of each frame in the ring.
        self._output = output

    def _replying(self, code: int) -> Changes:
        return [partial(self._output.extend, wire.frame(wire.AREA, wire.AREA_FIELDS.pack(code, 0)))]

    def requesting(self, frame_bytes: int) -> Changes:
        """Requests an area at the first large frame."""
        if self.is_requested or frame_bytes < SHARED_MIN_BYTES:
            return []
        return [*self._replying(wire.WANT), assigning(self, "is_requested", True)]

    def close(self) -> None:
        self.memory = None
        while self.descriptors:
            os.close(self.descriptors.pop())

    def handling(self, tag: int, payload: bytes) -> Changes:
        """Handles AREA or FREE."""
        if tag == wire.FREE:
            return self._freeing(len(payload) // 4)
        code, size = wire.AREA_FIELDS.unpack_from(payload)
        memory, reply = None, wire.WANT if code == wire.RECALL else wire.DECLINED
        if code == wire.OFFER and self.descriptors:
            with contextlib.suppress(OSError, ValueError):
                memory, reply = mmap.mmap(self.descriptors[0], size), wire.MAPPED
        self.close()
        return [assigning(self, "memory", memory), *self._freeing(len(self._frames)),
                *self._replying(reply)]

    def _freeing(self, count: int) -> Changes:
        used = sum([size for _, size in self._frames[count:]])
        return [partial(self._frames.__delitem__, slice(count)),
                assigning(self, "used_bytes", used)]

    def _find_room(self, size: int, capacity: int) -> Optional[int]:
        if not self._frames:
            return 0 if size <= capacity else None
        first, end = self._frames[0][0], sum(self._frames[-1])
        if end <= first:  # The ring has wrapped around.
            return end if end + size <= first else None
        if end + size <= capacity:
            return end
        return 0 if size <= first else None

    def sending(self, parts: Iterable[Buffer], size: int) -> Changes:
        """Sends a frame that consists of these parts, through the area if it has room."""
        memory, offset = self.memory, None
        if memory is not None and size >= SHARED_MIN_BYTES:
            offset = self._find_room(size, len(memory))
        if memory is None or offset is None:
            return [partial(self._output.extend, part) for part in parts]
        memory.seek(offset)
        for part in parts:
            memory.write(part)
        frame = wire.frame(wire.SHARED, wire.SHARED_FIELDS.pack(offset, size))
        return [partial(self._output.extend, frame),
                partial(self._frames.append, (offset, size)),
                assigning(self, "used_bytes", self.used_bytes + size)]
