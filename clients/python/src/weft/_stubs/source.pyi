"""native/source_posix.c."""

from typing import Optional, Sequence

from .._protocol import KeyOf, Record

class Source:
    """A weft_source with a timeout of 0. Its attributes and `error` remain valid after `close`.

    A send raises ValueError or TypeError for an invalid record or key. It returns False, and has
    added nothing, if the source has failed or its input has ended."""

    flags: int  # A set of enum weft_source_flag.
    sent: int
    acknowledged: int
    has_ended: bool  # An earlier source with this name reached the end of its input.

    def open(self, path: bytes, stage: str, sinks: int, record_format: int, name: str, node: int,
             has_events: bool, is_producer: bool, /) -> int:
        """Connects, and returns an errno or 0."""

    def renew_room(self) -> bool:
        """If the source is ready, lets it accept 256 KiB within the current tick of the clock."""

    def has_room(self) -> bool: ...
    def send(self, record: Record, key: Optional[KeyOf], /) -> bool:
        """Also returns False if there is no room."""

    def send_slice(self, records: Sequence[Record], key: Optional[KeyOf], first: int,
                   end: list[int], /) -> bool:
        """Adds up to 256 KiB of records from the index `first`, even if there is no room. In the
        same step, stores the index of the next record in `end[0]`."""

    def set_position(self, position: bytes, /) -> bool: ...
    def resumption(self) -> tuple[int, bytes, int]:
        """Returns the number of committed records, the position, and the records to skip."""

    def has_event(self) -> bool: ...
    def take_event(self) -> Optional[tuple[int, int, int, Optional[str], str]]:
        """Returns the checkpoint, epoch, records, state and reason. A mark has no state."""

    def advance(self) -> int: ...
    def finish(self) -> int: ...
    def abandon(self) -> int: ...
    def stop(self, error: Optional[str], /) -> int: ...
    def poll(self) -> tuple[int, int]: ...
    def error(self) -> str: ...
    def waits_for(self) -> str: ...
    def close(self) -> None: ...
    @staticmethod
    def await_all() -> int: ...
