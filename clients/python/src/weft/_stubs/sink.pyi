"""native/sink_posix.c."""

from typing import Callable, Optional

# The types of events.
WEFT_MARK: int
WEFT_COMMITTED: int
WEFT_ABORTED: int
WEFT_UNKNOWN: int
WEFT_SOURCE_LOST: int
WEFT_LEFT_OUT: int
WEFT_HEADER: int

class Sink:
    """An iterator over the records of the current block. It resumes after `fill`."""

    def __init__(self, path: bytes, stage: str, sources: int, workers: int,
                 since: Optional[int], /) -> None:
        """With `since`, the sink commits. If it cannot connect, it has no descriptor, and `fill`
        returns the error."""

    def fill(self, on_event: Callable[[int, int, int, int, bytes], None], /) -> Optional[int]:
        """Returns OK if there is a record, AGAIN, END or a negated errno. The result is None if a
        callback is running. `on_event` receives the fields of struct weft_event."""

    def __iter__(self) -> Sink: ...
    def __next__(self) -> bytes: ...
    def take_list(self) -> list[bytes]:
        """Returns the rest of the block, which only the next request acknowledges."""

    def status(self) -> tuple[str, int, bool]:
        """Returns the error text, the number of acknowledged records, and whether the sink has
        stopped."""

    def stop(self) -> None:
        """Sends the acknowledgements and ends the connection, but keeps the descriptor open. An
        exception from `on_event` or a lack of memory also stops the sink from returning records."""

    def sender(self) -> int: ...
    def poll(self) -> tuple[int, int]: ...
    def close(self) -> None: ...

class SinkIterator:
    """A base class that iterates over all records of a sink."""

    def _fill(self) -> Optional[Sink]:
        """The subclass defines this method, which returns its filled sink, or None at the end."""

    def _next_list(self) -> Optional[list[bytes]]: ...
    def __iter__(self) -> SinkIterator: ...
    def __next__(self) -> bytes: ...
